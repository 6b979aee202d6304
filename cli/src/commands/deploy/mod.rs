//! `oprc deploy`: builds the classes of a manifest and deploys them as one, or uploads a component
//! as a class.

mod preview;
mod progress;
mod public_files;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use oprc_gateway::documents::{DeployResult, ProjectPlan};
use oprc_host::without_assets;
use oprc_types::catalog::{CANARY_PERCENT_MAX, EMPTY_COMPONENT};
use oprc_types::error::Problem;
use oprc_types::id::ClassName;
use oprc_types::limits::{COMPONENT_BYTES_MAX, DEPLOY_MS_MAX, MANIFEST_BYTES_MAX};
use oprc_types::manifest::Manifest;
use oprc_types::wire::ClassDeployment;

use super::class::method_table;
use crate::arguments::input_file;
use crate::client::{Client, Response, Upload, parse_json};
use crate::download::{self, DownloadArgs, Reference};
use crate::failure::{Failure, Result};
use crate::project::{
    StaleOutput, add_assets, build_for_deployment, is_development_build, lacks_overflow_checks,
    stale_assets, stale_component,
};
use crate::terminal::output;

pub(crate) const DEFAULT_MANIFEST: &str = "oprc.toml";

/// The server compiles the component before it responds: longer than that can take.
pub(crate) const DEPLOY_TIMEOUT: Duration =
    Duration::from_millis(DEPLOY_MS_MAX).saturating_add(Duration::from_mins(1));

/// The time for the upload, which the server limits to ten minutes, and for the deployment.
const UPLOAD_TIMEOUT: Duration = DEPLOY_TIMEOUT.saturating_add(Duration::from_mins(10));

/// `oprc deploy`.
#[derive(Debug, Default, Args)]
#[command(
    after_help = "Examples:\n  oprc deploy                                # builds and deploys the project in this directory\n  \
    oprc deploy counter.wasm --class Counter\n  oprc deploy oci://ghcr.io/acme/counter:1.2\n  \
    oprc deploy --manifest counter/oprc.toml\n  \
    oprc deploy --dry-run                      # shows what would change\n  \
    oprc deploy --accept Counter.reset:removed # although this breaks callers\n  \
    oprc deploy --canary 10                    # for 10% of the objects"
)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub(crate) struct DeployArgs {
    /// The component: a file, `https://HOST/PATH.wasm` or `oci://HOST/REPOSITORY:TAG` [default: the
    /// one that the manifest names]
    ///
    /// With `@sha256:DIGEST` at the end, a remote component is deployed only if it has this digest.
    /// Downloads from registries are experimental: a later release may change them.
    #[arg(value_name = "FILE.wasm|URL")]
    pub(crate) component: Option<PathBuf>,
    /// Name of the class [default: all classes of the manifest, or the name of the file]
    #[arg(long, value_name = "CLASS")]
    pub(crate) class: Option<ClassName>,
    /// The manifest [default: oprc.toml in the current directory, if it exists]
    ///
    /// Without a manifest, a deployed class keeps the settings of its last manifest.
    #[arg(long, value_name = "FILE")]
    pub(crate) manifest: Option<PathBuf>,
    /// Deploy the files as they are, such as those of an earlier step of a pipeline
    ///
    /// By default, the command runs `build` of the manifest, and refuses a component or assets that
    /// are older than their sources.
    #[arg(long)]
    pub(crate) no_build: bool,
    /// Deploy in spite of this change, whose name a refusal has printed; can be repeated
    ///
    /// Any other change is still refused. A name that matches no change causes a warning.
    #[arg(long, value_name = "CHANGE")]
    pub(crate) accept: Vec<String>,
    /// Accept all changes that break callers of the running version; prefer --accept
    ///
    /// The flag also accepts misspelt classes, rejected triggers and a failing upgrade hook, and
    /// makes the server compile a component again that it has refused before.
    #[arg(long)]
    pub(crate) force: bool,
    /// Deploy even if the stored values of this field are lost or misread; can be repeated
    #[arg(long, value_name = "CLASS.FIELD")]
    pub(crate) lose_state: Vec<String>,
    /// Deploy even if waiting workflows would pause in the new code
    #[arg(long)]
    pub(crate) pause_workflows: bool,
    /// Deploy even if the new code would reject waiting timers or messages
    #[arg(long)]
    pub(crate) fail_messages: bool,
    /// With a key for all classes: take the classes from their team, and give them access to all
    /// classes; otherwise a class of a team keeps its rights
    #[arg(long)]
    pub(crate) unconfine: bool,
    /// Do not ask before a deployment that cannot be rolled back; without a terminal, such a
    /// deployment only prints a warning
    #[arg(long, short)]
    pub(crate) yes: bool,
    /// Deploy as a canary for this percentage of the class's objects, 1 to 99; repeat with another
    /// number to change it
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(1..=i64::from(CANARY_PERCENT_MAX)))]
    pub(crate) canary: Option<u32>,
    /// Check the deployment, show what it would change, and deploy nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) download: DownloadArgs,
}

/// What to deploy, from flags and manifest.
#[derive(Debug)]
struct Deployment {
    class: ClassName,
    component: ComponentSource,
    /// What the manifest calls the component.
    file_name: String,
    manifest: Option<String>,
    /// The folder of the manifest.
    project: PathBuf,
    /// The class's table in the manifest.
    table: Manifest,
}

impl Deployment {
    /// The folder of the class's assets, relative to `project`.
    fn assets(&self) -> Option<&str> {
        Some(self.table.settings.assets()?.folder.as_str())
    }

    /// Whether the build command of the manifest makes the component. It does not make another
    /// component that the command line names.
    fn is_built_by_manifest(&self, args: &DeployArgs) -> bool {
        let Some(given) = &args.component else {
            return true;
        };
        let absolute = |path: &Path| std::path::absolute(path).ok();
        let named = self.table.component.as_ref();
        named.is_some_and(|named| absolute(&self.project.join(named)) == absolute(given))
    }

    /// The component or the assets, if they are older than their sources.
    fn stale_output(&self) -> Option<StaleOutput> {
        // The folder of the default manifest is an empty path, which cannot be listed.
        let here = Path::new(".");
        let dir = here.join(&self.project);
        let component = match &self.component {
            ComponentSource::File(file) => stale_component(&here.join(file), &dir, &self.table),
            ComponentSource::Remote(_) | ComponentSource::Empty => None,
        };
        component.or_else(|| stale_assets(&dir, self.assets()?))
    }
}

/// Where the component is.
#[derive(Debug, PartialEq, Eq)]
enum ComponentSource {
    File(PathBuf),
    Remote(Reference),
    /// The class has only external functions.
    Empty,
}

/// A deployment whose component has been read or downloaded.
struct LoadedDeployment {
    deployment: Deployment,
    component: Bytes,
    /// The path of the component, or its reference with the digest.
    origin: String,
}

pub(crate) async fn run(client: &Client, args: DeployArgs) -> Result<()> {
    let deployments = resolve_all(&args)?;
    if !args.no_build {
        build(&deployments, &args).await?;
    }
    let classes = load(deployments, &args).await?;
    let is_slow = |class: &&LoadedDeployment| is_development_build(&class.component);
    if let Some(LoadedDeployment { origin, .. }) = classes.iter().find(is_slow) {
        return Err(Failure::Usage(format!(
            "{origin} is a development build of `oprc dev`, whose calls are slow; run the build command of the project, and deploy again"
        )));
    }
    let notes = notes(&classes, args.dry_run)?;
    let print_notes = || {
        for note in &notes {
            client.note(note);
        }
    };
    if args.dry_run {
        let result = show_plan(client, &classes, &args).await;
        print_notes();
        return result;
    }

    let results = deploy(client, &classes, &args).await?;
    print_results(client, &classes, &results)?;
    print_notes();
    Ok(())
}

/// Runs the build commands. Then refuses output that is still older than its sources, because the
/// manifest has no build command, or because that command does not write this output.
async fn build(deployments: &[Deployment], args: &DeployArgs) -> Result<()> {
    let built = deployments
        .iter()
        .filter(|it| it.is_built_by_manifest(args));
    let tables: Vec<_> = built.map(|it| it.table.clone()).collect();
    build_for_deployment(&Path::new(".").join(&deployments[0].project), &tables).await?;

    let Some(stale) = deployments.iter().find_map(Deployment::stale_output) else {
        return Ok(());
    };
    Err(Failure::Unsuccessful(
        format!(
            "{} is a stale build: {} has changed since",
            stale.output.display(),
            stale.source.display()
        ),
        "build it again, or let `build` in oprc.toml write it, which `oprc deploy` runs each time; \
         --no-build deploys the old files",
    ))
}

/// What the user must know of the files: missing overflow checks, and public assets.
fn notes(classes: &[LoadedDeployment], is_dry_run: bool) -> Result<Vec<String>> {
    let mut notes = Vec::new();
    let mut checked = BTreeSet::new();
    for LoadedDeployment {
        deployment,
        component,
        origin,
    } in classes
    {
        if let ComponentSource::File(path) = &deployment.component
            && checked.insert(path)
            && lacks_overflow_checks(path, without_assets(component))
        {
            notes.push(format!(
                "warning: {origin} is built without overflow checks, so an integer that overflows wraps, and is stored\n\
                 hint: set `overflow-checks = true` under [profile.release] in Cargo.toml; in a workspace, only the root's Cargo.toml counts"
            ));
        }
        let Deployment {
            class,
            table,
            project,
            ..
        } = deployment;
        notes.extend(public_files::note(class, table, project, is_dry_run)?);
    }
    Ok(notes)
}

/// Prints what would change in each class. Then fails if the deployment would be refused.
async fn show_plan(client: &Client, classes: &[LoadedDeployment], args: &DeployArgs) -> Result<()> {
    let plan: ProjectPlan = parse_json(&upload(client, classes, args).await?.body)?;
    for (index, class) in plan.classes.iter().enumerate() {
        if index > 0 {
            client.report("")?;
        }
        client.print(class, &preview::text(class))?;
    }
    for warning in &plan.warnings {
        client.note(&format!("warning: {warning}"));
    }
    plan.refusal
        .map_or(Ok(()), |refusal| Err(progress::failure(&refusal)))
}

/// Deploys the classes, and shows the progress. Returns a result for each.
async fn deploy(
    client: &Client,
    classes: &[LoadedDeployment],
    args: &DeployArgs,
) -> Result<Vec<DeployResult>> {
    let accepted = upload(client, classes, args).await?;
    let first = &classes[0].deployment.class;
    let result = Box::pin(progress::follow(client, first, &subject(classes), accepted)).await?;
    Ok(result.classes)
}

/// Sends the manifest and each of its components in one request. `classes` must not be empty.
async fn upload(
    client: &Client,
    classes: &[LoadedDeployment],
    args: &DeployArgs,
) -> Result<Response> {
    let first = &classes[0].deployment;
    let files: BTreeMap<_, _> = classes
        .iter()
        .map(|it| (it.deployment.file_name.clone(), it.component.clone()))
        .collect();
    let manifest = first.manifest.as_deref();
    let bar = output::byte_progress(&format!("uploading {}", subject(classes)));
    let upload = Upload::new(manifest, files.into_iter().collect(), bar.clone());

    let needs_confirmation = !args.yes && !args.dry_run && io::stdin().is_terminal();
    let response = client
        .post(&["deployments"])
        .query("class", (classes.len() == 1).then_some(&first.class))
        .query("accept", &args.accept)
        .switch("force", args.force)
        .query("lose_state", &args.lose_state)
        .switch("pause_workflows", args.pause_workflows)
        .switch("fail_messages", args.fail_messages)
        .switch("unconfine", args.unconfine)
        .switch("reversible", needs_confirmation)
        .switch("dry_run", args.dry_run)
        .query("canary", args.canary)
        .header("prefer", Some("respond-async"))
        .timeout(UPLOAD_TIMEOUT)
        .send_with(|request| upload.attach_to(request))
        .await;
    bar.finish_and_clear();
    response
}

/// Names the classes in a line of progress.
fn subject(classes: &[LoadedDeployment]) -> String {
    match classes {
        [only] => only.deployment.class.to_string(),
        all => format!("{} classes", all.len()),
    }
}

fn print_results(
    client: &Client,
    classes: &[LoadedDeployment],
    results: &[DeployResult],
) -> Result<()> {
    for (index, (class, result)) in classes.iter().zip(results).enumerate() {
        if index > 0 {
            client.report("")?;
        }
        class.print(client, result)?;
    }
    Ok(())
}

/// For whom [`deploy_project`] works.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// For a development server. Results are printed. Incompatible versions are deployed too, and
    /// state and waiting workflows are given up, because methods and fields come and go while a
    /// class is developed.
    Development,
    /// The same for another server, on which state and waiting workflows are not given up.
    SharedDevelopment,
    /// Nothing is printed on standard output.
    Tests,
}

/// Deploys the classes of the project in `dir`, and returns their names. `configure` runs between
/// the deployment and its report, so that the classes are ready for calls when the user reads it.
pub(crate) async fn deploy_project(
    client: &Client,
    dir: &Path,
    purpose: Purpose,
    configure: impl AsyncFnOnce(&[ClassName]),
) -> Result<Vec<ClassName>> {
    let mut args = DeployArgs {
        manifest: Some(dir.join(DEFAULT_MANIFEST)),
        force: purpose != Purpose::Tests,
        yes: true,
        ..DeployArgs::default()
    };
    let classes = load(resolve_all(&args)?, &args).await?;
    let names: Vec<_> = classes
        .iter()
        .map(|it| it.deployment.class.clone())
        .collect();
    if purpose == Purpose::Development {
        let any_field = |class| format!("{class}.{}", ClassDeployment::ANY_FIELD);
        args.lose_state = names.iter().map(any_field).collect();
        args.pause_workflows = true;
        args.fail_messages = true;
    }

    let results = deploy(client, &classes, &args).await?;
    configure(&names).await;
    if purpose != Purpose::Tests {
        print_results(client, &classes, &results)?;
    }
    Ok(names)
}

/// Reads the components and the assets. Classes with the same source get the same
/// bytes, even if a tag moves meanwhile.
async fn load(deployments: Vec<Deployment>, args: &DeployArgs) -> Result<Vec<LoadedDeployment>> {
    let mut classes: Vec<LoadedDeployment> = Vec::new();
    for deployment in deployments {
        let source = &deployment.component;
        let earlier = classes
            .iter()
            .find(|class| class.deployment.component == *source);
        let (component, origin) = match (earlier, source) {
            (Some(earlier), _) => (earlier.component.clone(), earlier.origin.clone()),
            (None, ComponentSource::File(path)) => {
                let component = input_file::bounded_file(path, COMPONENT_BYTES_MAX)?;
                (component, path.display().to_string())
            }
            (None, ComponentSource::Remote(reference)) => {
                let download = Box::pin(download::download(reference, &args.download)).await?;
                (download.component, download.pinned.to_string())
            }
            (None, ComponentSource::Empty) => (
                Bytes::from_static(EMPTY_COMPONENT),
                "its manifest".to_owned(),
            ),
        };
        classes.push(LoadedDeployment {
            deployment,
            component,
            origin,
        });
    }
    include_assets(&mut classes)?;
    Ok(classes)
}

/// Adds to each component the assets of all its classes.
fn include_assets(classes: &mut [LoadedDeployment]) -> Result<()> {
    let mut by_origin: BTreeMap<_, Vec<&mut LoadedDeployment>> = BTreeMap::new();
    for class in classes {
        by_origin
            .entry(class.origin.clone())
            .or_default()
            .push(class);
    }

    for sharing in by_origin.into_values() {
        let first = &sharing[0];
        let folders = sharing
            .iter()
            .filter_map(|class| class.deployment.assets())
            .collect::<BTreeSet<_>>();
        let component = add_assets(first.component.clone(), &first.deployment.project, &folders)?;
        for class in sharing {
            class.component = component.clone();
        }
    }
    Ok(())
}

/// Determines the deployment of each class in the manifest. Among several classes, `--class`
/// selects one.
fn resolve_all(args: &DeployArgs) -> Result<Vec<Deployment>> {
    let default = Some(Path::new(DEFAULT_MANIFEST)).filter(|file| file.is_file());
    let Some(path) = args.manifest.as_deref().or(default) else {
        return Ok(vec![resolve(
            args,
            Path::new(""),
            None,
            Manifest::default(),
        )?]);
    };
    let (text, mut classes) = read_manifest(path)?;
    if let Some(class) = &args.class
        && classes.len() > 1
    {
        let selected = Manifest::select(classes, class)
            .map_err(|problem| Failure::Problem(Box::new(problem.on("deploy", class).into())))?;
        classes = vec![selected];
    }
    let folder = path.parent().unwrap_or(Path::new(""));
    let resolve_class = |class| resolve(args, folder, Some(text.clone()), class);
    classes.into_iter().map(resolve_class).collect()
}

/// Whether the project in `dir` has external functions or tasks. An invalid manifest has none; its
/// deployment reports the error.
pub(crate) fn needs_workers(dir: &Path) -> bool {
    let manifest = read_manifest(&dir.join(DEFAULT_MANIFEST));
    manifest.is_ok_and(|(_, classes)| classes.iter().any(|it| !it.settings.external.is_empty()))
}

impl LoadedDeployment {
    fn print(&self, client: &Client, deployed: &DeployResult) -> Result<()> {
        let DeployResult { class, version, .. } = deployed;
        let origin = &self.origin;
        let result = if deployed.unchanged {
            "unchanged:"
        } else {
            "deployed"
        };
        let share = |share| format!(" as a canary for {share}% of its objects");
        let canary = deployed.canary.map(share).unwrap_or_default();
        let methods = method_table::of_deployment(deployed);
        let text = format!("{result} {class} version {version}{canary} from {origin}\n\n{methods}");
        client.print(deployed, &text)?;

        for warning in &deployed.warnings {
            client.note(&format!("warning: {class}: {warning}"));
        }
        for field in &deployed.lost_state {
            client.note(&format!(
                "warning: this version gives up the stored values of {class}.{field}"
            ));
        }
        if matches!(&self.deployment.component, ComponentSource::Remote(at) if !at.is_pinned()) {
            client.note(&format!(
                "hint: to deploy the same component again, name it with its digest: {origin}"
            ));
        }
        Ok(())
    }
}

/// Reads a manifest. Returns its text, which the server gets, and its classes.
pub(crate) fn read_manifest(path: &Path) -> Result<(String, Vec<Manifest>)> {
    let text = input_file::bounded_text(path, MANIFEST_BYTES_MAX)?;
    let invalid = |problem: Problem| {
        let problem = Problem {
            subject: path.display().to_string(),
            operation: "read".to_owned(),
            ..problem
        };
        Failure::Problem(Box::new(problem.into()))
    };
    let classes = Manifest::parse_all(&text).map_err(invalid)?;
    Ok((text, classes))
}

/// Determines the name of the class and the source of the component. Flags override the manifest,
/// which is in `folder`.
fn resolve(
    args: &DeployArgs,
    folder: &Path,
    text: Option<String>,
    manifest: Manifest,
) -> Result<Deployment> {
    let none = if text.is_some() {
        "no component is given: use `oprc deploy FILE.wasm`, or set `component` in oprc.toml"
    } else {
        "there is no oprc.toml in this directory: use `oprc deploy FILE.wasm`, or --manifest"
    };
    let component = match (&args.component, &manifest.component) {
        _ if manifest.declines_component() => ComponentSource::Empty,
        (Some(given), _) => ComponentSource::parse(given, Path::new(""))?,
        (None, Some(named)) => ComponentSource::parse(named, folder)?,
        (None, None) if manifest.needs_component() => return Err(Failure::usage(none)),
        (None, None) => ComponentSource::Empty,
    };
    let class = args.class.clone().or_else(|| manifest.name.clone());
    Ok(Deployment {
        class: class.map_or_else(|| component.class_name(), Ok)?,
        component,
        file_name: manifest
            .component
            .clone()
            .unwrap_or_default()
            .display()
            .to_string(),
        manifest: text,
        project: folder.to_owned(),
        table: manifest,
    })
}

impl ComponentSource {
    /// Parses a reference, or a path relative to `folder`.
    fn parse(text: &Path, folder: &Path) -> Result<Self> {
        match text.to_str().filter(|text| text.contains("://")) {
            Some(text) => {
                let reference = text.parse::<Reference>();
                reference
                    .map(Self::Remote)
                    .map_err(|error| Failure::Usage(error.to_string()))
            }
            None => Ok(Self::File(folder.join(text))),
        }
    }

    /// The name of the component as the name of a class.
    fn class_name(&self) -> Result<ClassName> {
        let name = match self {
            Self::File(path) => path
                .file_stem()
                .and_then(|stem| stem.to_str())
                .unwrap_or_default(),
            Self::Remote(reference) => reference.name(),
            Self::Empty => {
                let text = "the class has no name: set `name` in oprc.toml, or use --class";
                return Err(Failure::usage(text));
            }
        };
        ClassName::parse(name).map_err(|error| {
            Failure::Usage(format!(
                "the name of the component is not a class name: {error}; use --class"
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn resolved(
        component: Option<&str>,
        class: Option<&str>,
        manifest: Option<&str>,
    ) -> Result<Deployment> {
        let class = class.map(|class| ClassName::parse(class).unwrap());
        let args = DeployArgs {
            component: component.map(Into::into),
            class,
            ..DeployArgs::default()
        };
        let parsed = Manifest::parse(manifest.unwrap_or_default()).unwrap();
        resolve(
            &args,
            Path::new("guest"),
            manifest.map(str::to_owned),
            parsed,
        )
    }

    #[test]
    fn class_name_is_from_flag_manifest_or_file() {
        let manifest = Some("[class]\nname = \"FromManifest\"\ncomponent = \"target/c.wasm\"");
        let name =
            |file, class, manifest| resolved(file, class, manifest).unwrap().class.to_string();
        assert_eq!(
            name(Some("a/counter.wasm"), Some("FromFlag"), manifest),
            "FromFlag"
        );
        assert_eq!(name(Some("a/counter.wasm"), None, manifest), "FromManifest");
        assert_eq!(name(Some("a/counter.wasm"), None, None), "counter");
        assert_eq!(name(Some("a/counter.wasm"), None, Some("")), "counter");
    }

    #[test]
    fn component_is_from_argument_or_manifest() {
        let manifest = Some("[class]\nname = \"C\"\ncomponent = \"target/c.wasm\"");
        let component = |file| resolved(file, None, manifest).unwrap().component;
        let file = |path: &str| ComponentSource::File(path.into());
        assert_eq!(component(Some("other.wasm")), file("other.wasm"));
        assert_eq!(
            component(None),
            file("guest/target/c.wasm"),
            "relative to the manifest"
        );
        assert!(matches!(
            resolved(None, None, Some("[class]\nname = \"C\"")),
            Err(Failure::Usage(_))
        ));
    }

    #[test]
    fn argument_and_manifest_can_name_a_remote_component() {
        let reference = "oci://ghcr.io/acme/counter:1.2";
        let manifest = format!("[class]\ncomponent = \"{reference}\"");
        for deployment in [
            resolved(Some(reference), None, None),
            resolved(None, None, Some(&manifest)),
        ] {
            let deployment = deployment.unwrap();
            assert_eq!(
                deployment.component,
                ComponentSource::Remote(reference.parse().unwrap())
            );
            assert_eq!(deployment.class.as_str(), "counter");
        }
        assert!(matches!(
            resolved(Some("ftp://h/c.wasm"), None, None),
            Err(Failure::Usage(_))
        ));
    }

    #[test]
    fn class_with_external_functions_needs_no_component() {
        let absent = "[class]\nname = 'C'\nexternal.functions = ['f']";
        let declined = format!("{absent}\ncomponent = 'none'");
        let is_empty = |file, manifest| {
            resolved(file, None, Some(manifest)).unwrap().component == ComponentSource::Empty
        };
        assert!(is_empty(None, absent));
        assert!(!is_empty(Some("c.wasm"), absent));
        assert!(is_empty(Some("c.wasm"), declined.as_str()));
    }

    #[test]
    fn file_name_that_is_no_class_name_needs_the_flag() {
        assert!(
            matches!(resolved(Some("1.wasm"), None, None), Err(Failure::Usage(why)) if why.contains("--class"))
        );
    }
}
