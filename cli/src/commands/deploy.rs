//! `oprc deploy`: uploads a component as a class, or deploys all classes of a manifest.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use oprc_types::limits::{COMPONENT_BYTES_MAX, MANIFEST_BYTES_MAX};
use oprc_types::manifest::Manifest;
use reqwest::StatusCode;
use serde::Deserialize;

use super::deployment_preview::DeploymentPreview;
use super::deployment_progress;
use super::input_file;
use super::method_table::Methods;
use crate::args::{DeployArgs, Format};
use crate::client::{Client, Response, Upload};
use crate::download::{self, Reference};
use crate::failure::Failure;
use crate::project::is_development_build;
use crate::{message, output};

pub(crate) const DEFAULT_MANIFEST: &str = "oprc.toml";

/// What to deploy, from flags and manifest.
#[derive(Debug)]
struct Deployment {
    class: ClassName,
    component: ComponentSource,
    manifest: Option<String>,
}

/// Where the component is.
#[derive(Debug, PartialEq, Eq)]
enum ComponentSource {
    File(PathBuf),
    Remote(Reference),
}

/// A deployment whose component has been read or downloaded.
struct LoadedDeployment {
    deployment: Deployment,
    component: Bytes,
    /// The path of the component, or its reference with the digest.
    origin: String,
}

/// The server's response.
#[derive(Debug, Deserialize)]
struct Deployed {
    version: u64,
    /// The percentage of objects that the version serves, if it is a canary.
    canary: Option<u32>,
    #[serde(flatten)]
    methods: Methods,
}

pub(crate) async fn run(args: DeployArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let classes = load(&args).await?;
    if args.dry_run {
        return preview(&client, &classes, &args).await;
    }
    if let Some(class) = classes
        .iter()
        .find(|class| is_development_build(&class.component))
    {
        return Err(Failure::Usage(format!(
            "{} is a development build of `oprc dev`, whose calls are slow; run the build command of the project, and deploy again",
            class.origin
        )));
    }
    // No class changes before all are checked. The deployment of the first one is its check.
    let check = DeployOptions {
        dry_run: true,
        ..DeployOptions::from(&args)
    };
    for class in classes.iter().skip(1) {
        class.submit(&client, check).await?;
    }
    publish_each(&client, &classes, &args).await
}

/// Prints what the deployments would change. The server checks them, but deploys nothing.
async fn preview(
    client: &Client,
    classes: &[LoadedDeployment],
    args: &DeployArgs,
) -> Result<(), Failure> {
    for (index, class) in classes.iter().enumerate() {
        let body = class.submit(client, args.into()).await?.body;
        separate(index, args.client.output)?;
        match args.client.output {
            Format::Json => output::json_text(&body)?,
            Format::Table => output::line(&client.parse::<DeploymentPreview>(&body)?.text())?,
        }
    }
    Ok(())
}

/// Deploys the classes that the flags and the manifest name, prints the results, and returns the names. Unlike [`run`], it
/// does not check all classes first, which would take further uploads.
pub(crate) async fn publish(args: DeployArgs) -> Result<Vec<ClassName>, Failure> {
    let client = Client::new(&args.client)?;
    let classes = load(&args).await?;
    publish_each(&client, &classes, &args).await?;
    Ok(classes
        .into_iter()
        .map(|class| class.deployment.class)
        .collect())
}

/// The same as [`publish`], but prints nothing on standard output.
pub(crate) async fn publish_silently(args: DeployArgs) -> Result<Vec<ClassName>, Failure> {
    let client = Client::new(&args.client)?;
    let mut names = Vec::new();
    for class in load(&args).await? {
        class.submit(&client, DeployOptions::from(&args)).await?;
        names.push(class.deployment.class);
    }
    Ok(names)
}

async fn publish_each(
    client: &Client,
    classes: &[LoadedDeployment],
    args: &DeployArgs,
) -> Result<(), Failure> {
    for (index, class) in classes.iter().enumerate() {
        let response = class.submit(client, args.into()).await?;
        separate(index, args.client.output)?;
        match args.client.output {
            Format::Json => output::json_text(&response.body)?,
            Format::Table => print_deployed(client, class, &response)?,
        }
    }
    Ok(())
}

/// Prints an empty line between the tables of two classes.
fn separate(index: usize, format: Format) -> Result<(), Failure> {
    if index > 0 && format == Format::Table {
        output::line("")?;
    }
    Ok(())
}

fn print_deployed(
    client: &Client,
    class: &LoadedDeployment,
    response: &Response,
) -> Result<(), Failure> {
    let (deployment, origin) = (&class.deployment, &class.origin);
    let deployed: Deployed = client.parse(&response.body)?;
    let result = if response.status == StatusCode::OK {
        "unchanged:"
    } else {
        "deployed"
    };
    let canary = deployed
        .canary
        .map(|share| format!(" as a canary for {share}% of its objects"));
    output::line(&format!(
        "{result} {} version {}{} from {}\n\n{}",
        deployment.class,
        deployed.version,
        canary.unwrap_or_default(),
        origin,
        deployed.methods.table()
    ))?;
    if matches!(&deployment.component, ComponentSource::Remote(reference) if !reference.is_pinned())
    {
        message::print(&format!(
            "hint: to deploy the same component again, name it with its digest: {origin}"
        ));
    }
    Ok(())
}

/// Reads the manifest and the components. Classes with the same source get the same bytes, even if a tag moves meanwhile.
async fn load(args: &DeployArgs) -> Result<Vec<LoadedDeployment>, Failure> {
    let mut classes: Vec<LoadedDeployment> = Vec::new();
    for deployment in resolve_all(args)? {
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
        };
        classes.push(LoadedDeployment {
            deployment,
            component,
            origin,
        });
    }
    Ok(classes)
}

/// Determines the deployment of each class in the manifest. Among several classes, `--class` selects one.
fn resolve_all(args: &DeployArgs) -> Result<Vec<Deployment>, Failure> {
    let default_manifest = || {
        Path::new(DEFAULT_MANIFEST)
            .is_file()
            .then(|| DEFAULT_MANIFEST.into())
    };
    let Some(path) = args.manifest.clone().or_else(default_manifest) else {
        return Ok(vec![resolve(
            args.component.clone(),
            args.class.clone(),
            None,
        )?]);
    };
    let (text, mut classes) = read_manifest(&path)?;
    if let Some(class) = &args.class
        && classes.len() > 1
    {
        let selected = Manifest::select(classes, class)
            .map_err(|problem| Failure::Problem(Box::new(problem.on("deploy", class).into())))?;
        classes = vec![selected];
    }
    let resolve_class = |class| {
        let manifest = (path.as_path(), (text.clone(), class));
        resolve(args.component.clone(), args.class.clone(), Some(manifest))
    };
    classes.into_iter().map(resolve_class).collect()
}

impl LoadedDeployment {
    async fn submit(&self, client: &Client, options: DeployOptions) -> Result<Response, Failure> {
        let (class, manifest) = (&self.deployment.class, self.deployment.manifest.clone());
        Box::pin(deploy(
            client,
            class,
            self.component.clone(),
            manifest,
            options,
        ))
        .await
    }
}

/// Options of a deployment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DeployOptions {
    /// Deploy an incompatible version, too.
    pub(crate) force: bool,
    /// Deploy a canary for this percentage of the objects.
    pub(crate) canary: Option<u32>,
    /// Only check the deployment.
    pub(crate) dry_run: bool,
    /// Show the progress only on a terminal, because a program reads standard error.
    pub(crate) quiet: bool,
}

impl From<&DeployArgs> for DeployOptions {
    fn from(args: &DeployArgs) -> Self {
        Self {
            force: args.force,
            canary: args.canary,
            dry_run: args.dry_run,
            quiet: args.client.output == Format::Json,
        }
    }
}

/// Uploads a component and waits until it is deployed. Shows the progress of both.
pub(crate) async fn deploy(
    client: &Client,
    class: &ClassName,
    component: Bytes,
    manifest: Option<String>,
    options: DeployOptions,
) -> Result<Response, Failure> {
    let progress = output::byte_progress(&format!("uploading {class}"));
    let upload = Upload::new(component, manifest, progress.clone());
    let share = options.canary.map(|share| share.to_string());
    let query: Vec<_> = [
        options.force.then_some(("force", "true")),
        options.dry_run.then_some(("dry_run", "true")),
        share.as_deref().map(|share| ("canary", share)),
    ]
    .into_iter()
    .flatten()
    .collect();
    let response = client
        .upload(&["classes", class.as_str()], &query, upload)
        .await;
    progress.finish_and_clear();
    let response = response?;
    // a dry run has no state
    if response.status != StatusCode::ACCEPTED {
        return Ok(response);
    }
    deployment_progress::follow(client, class, response, options.quiet).await
}

/// Reads a manifest. Returns its text, which the server gets, and its classes.
pub(crate) fn read_manifest(path: &Path) -> Result<(String, Vec<Manifest>), Failure> {
    let bytes = input_file::bounded_file(path, MANIFEST_BYTES_MAX)?;
    let invalid = |problem: Problem| {
        let problem = Problem {
            subject: path.display().to_string(),
            operation: "read".to_owned(),
            ..problem
        };
        Failure::Problem(Box::new(problem.into()))
    };
    let text = std::str::from_utf8(&bytes).map_err(|error| {
        invalid(Problem::new(
            Code::Invalid,
            format!("the manifest is not text: {error}"),
        ))
    })?;
    let classes = Manifest::parse_all(text).map_err(invalid)?;
    Ok((text.to_owned(), classes))
}

/// Determines the name of the class and the source of the component. Flags override the manifest.
fn resolve(
    component: Option<PathBuf>,
    class: Option<ClassName>,
    manifest: Option<(&Path, (String, Manifest))>,
) -> Result<Deployment, Failure> {
    let (text, name, named) = match manifest {
        Some((path, (text, manifest))) => {
            let folder = path.parent().unwrap_or(Path::new("")).to_owned();
            (
                Some(text),
                manifest.name,
                manifest.component.map(|component| (folder, component)),
            )
        }
        None => (None, None, None),
    };
    let Some((folder, component)) = component
        .map(|component| (PathBuf::new(), component))
        .or(named)
    else {
        return Err(Failure::Usage(
            "no component is given: use `oprc deploy FILE.wasm`, or set `component` in oprc.toml"
                .into(),
        ));
    };
    let component = ComponentSource::parse(&component, &folder)?;
    let class = match class.or(name) {
        Some(class) => class,
        None => component.class_name()?,
    };
    Ok(Deployment {
        class,
        component,
        manifest: text,
    })
}

impl ComponentSource {
    /// Parses a reference, or a path relative to `folder`.
    fn parse(text: &Path, folder: &Path) -> Result<Self, Failure> {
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
    fn class_name(&self) -> Result<ClassName, Failure> {
        let name = match self {
            Self::File(path) => path
                .file_stem()
                .and_then(|stem| stem.to_str())
                .unwrap_or_default(),
            Self::Remote(reference) => reference.name(),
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
    ) -> Result<Deployment, Failure> {
        let class = class.map(|class| ClassName::parse(class).unwrap());
        let manifest = manifest.map(|text| (text.to_owned(), Manifest::parse(text).unwrap()));
        resolve(
            component.map(Into::into),
            class,
            manifest.map(|manifest| (Path::new("guest/oprc.toml"), manifest)),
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
    fn file_name_that_is_no_class_name_needs_the_flag() {
        assert!(
            matches!(resolved(Some("1.wasm"), None, None), Err(Failure::Usage(why)) if why.contains("--class"))
        );
    }
}
