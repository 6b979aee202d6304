//! Compiles the components of a deployment, and checks its classes against them and the catalog.

use std::sync::Arc;

use oprc_odgm::{ClassChange, NewRevision};
use oprc_types::catalog::{AssetSettings, Class};
use oprc_types::clock::now_ms;
use oprc_types::consent::{FORCE_FLAG, change_name};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, Digest};
use oprc_types::indexes::fit_indexes_to_state;
use oprc_types::triggers::check_against_methods;
use oprc_types::wire::{ClassDeployment, Deploy, Deployed};
use oprc_wasm::{Assets, LoadPurpose, LoadedComponent};
use tokio::time::{Instant, timeout_at};

use super::callees::{check_callees, import_warnings};
use super::confinement::keep_confinement;
use super::consent::Consent;
use super::context::DeployContext;
use super::shared_components::sharing_warning;
use super::state_loss::{canary_refusal, record_consent};
use super::trigger_targets::rejected_triggers;
use crate::components::class_registry::{component_missing, egress_policy};

/// The result of [`check_deployment`].
pub(super) struct Checked {
    /// The classes that fit their components.
    pub(super) revisions: Vec<NewRevision>,
    /// For each class, the warnings about its component and its state.
    pub(super) warnings: Vec<Vec<String>>,
    /// What the catalog would deploy, without the classes that no consent would make acceptable.
    pub(super) planned: Vec<Deployed>,
    /// All reasons against the deployment.
    pub(super) refusal: Option<Problem>,
}

/// Checks all classes of a deployment, also after one of them has failed.
///
/// # Errors
/// A component does not load: `invalid-component`, `unavailable`, `overloaded` or `deadline`.
pub(super) async fn check_deployment(
    host: &DeployContext,
    deploy: &Deploy,
    consent: &Consent,
    deadline: Instant,
) -> Result<Checked, Problem> {
    let mut revisions = Vec::new();
    let mut refusals = Vec::new();
    let mut objections = Vec::new();
    let mut warnings = Vec::new();
    let mut components = Vec::new();
    for part in &deploy.classes {
        let retries = consent.accepts(&change_name(&[&part.class], &["recompile"])) || deploy.force;
        let component = load_uploaded(host, part, retries, deadline).await?;
        let mut own_warnings = warnings_about(host, &component, deploy, part);
        let view = host.odgm.catalog().view();
        let misspelt = check_callees(&view, deploy, part, &component, &mut own_warnings);
        objections.extend(consent.overrule(misspelt, deploy.force, &mut own_warnings));
        let mut confined = part.clone();
        if !deploy.unconfine {
            match keep_confinement(host, &mut confined) {
                Ok(notice) => own_warnings.extend(notice),
                Err(problem) => refusals.push(problem),
            }
        }
        own_warnings.extend(sharing_warning(&view, deploy, &confined, &component));
        warnings.push(own_warnings);
        let checked = check_revision(host, &component, deploy, confined).await;
        match checked.map_err(|problem| explain_kept_settings(host, part, problem)) {
            Ok(revision) => revisions.push(revision),
            Err(problem) if deploy.classes.len() == 1 => refusals.push(problem),
            Err(problem) => refusals.push(Problem {
                detail: format!("class {}: {}", part.class, problem.detail),
                operation: String::new(),
                ..problem
            }),
        }
        components.push(component);
    }

    let changes = revisions.iter().cloned().map(ClassChange::from).collect();
    let planned = host.odgm.catalog().preview(changes, now_ms());
    let planned = planned.unwrap_or_else(|refusal| {
        refusals.push(refusal);
        let plan = |revision| plan_with_all_consents(host, revision);
        revisions.iter().filter_map(plan).collect()
    });
    for ((part, component), warnings) in deploy.classes.iter().zip(&components).zip(&mut warnings) {
        if let Some(next) = planned.iter().find(|it| it.class.name == part.class) {
            let view = host.odgm.catalog().view();
            warnings.extend(import_warnings(&view, deploy, &planned, part, component));
            consent.mark_matched(&next.accepted);
            refusals.extend(canary_refusal(&view, next, part));
            let rejected = rejected_triggers(&view, &planned, &next.class);
            objections.extend(consent.overrule(rejected, deploy.force, warnings));
        }
        let revision = revisions.iter().find(|it| it.class.as_str() == part.class);
        let Some(reason) = revision.and_then(|it| why_irreversible(host, it)) else {
            continue;
        };
        if deploy.reversible {
            let detail = format!("class {}: {reason}", part.class);
            let hint = "take a backup if you may need the old state, and deploy with --yes \
                        (without reversible=true)";
            refusals.push(Problem::not_run(Code::Conflict, detail).hint(hint));
        }
        warnings.push(reason);
    }

    refusals.extend(consent.refusal(objections, |flags| {
        let flags = flags.as_deref().unwrap_or(FORCE_FLAG);
        format!("to deploy although these calls would fail, add {flags}")
    }));
    Ok(Checked {
        revisions,
        warnings,
        planned,
        refusal: Problem::combine(&refusals),
    })
}

/// What a refused revision would deploy with each possible consent. With that, the later checks add
/// their reasons to the same refusal, and a dry run shows the changes.
fn plan_with_all_consents(host: &DeployContext, revision: &NewRevision) -> Option<Deployed> {
    let revision = NewRevision {
        force: true,
        lose_state: vec![ClassDeployment::ANY_FIELD.to_owned()],
        ..revision.clone()
    };
    let planned = host.odgm.catalog().preview(vec![revision.into()], now_ms());
    planned.ok()?.pop()
}

/// Why no rollback could undo a revision, and what would.
fn why_irreversible(host: &DeployContext, revision: &NewRevision) -> Option<String> {
    let view = host.odgm.catalog().view();
    let stored = view.class(revision.class.as_str())?.state_version().max(1);
    let next = revision.state.as_ref()?.version;
    (next > stored).then(|| {
        format!(
            "this deployment cannot be rolled back, because the state version {stored} becomes \
             {next}; the way back is a state version {} whose upgrade hook converts the fields again",
            next.saturating_add(1)
        )
    })
}

/// A component is checked once. So a class can get other settings after a release has lowered a
/// limit that its component exceeds.
fn load_purpose(host: &DeployContext, digest: &Digest) -> LoadPurpose {
    if host.odgm.catalog().refers_to(digest) {
        LoadPurpose::Calls
    } else {
        LoadPurpose::Deployment
    }
}

/// Compiles and loads the component of a class. With `retries`, also one that was refused before.
async fn load_uploaded(
    host: &DeployContext,
    deploy: &ClassDeployment,
    retries: bool,
    deadline: Instant,
) -> Result<Arc<LoadedComponent>, Problem> {
    let runtime = &host.classes.runtime;
    let odgm = &host.odgm;
    let class = ClassName::parse(&deploy.class)?;
    let digest = Digest::from_bytes(&deploy.digest)?;
    if retries {
        runtime.compiler().forget_refusal(&digest);
    }
    let team = deploy.settings.team();
    let purpose = load_purpose(host, &digest);
    let load = host.classes.load_component(&digest, &class, team, purpose);
    match load_until(deadline, load).await {
        Ok(component) => Ok(component),
        Err(mut problem) => {
            // an invalid component is deleted, unless a class uses it
            if problem.kind() == Code::InvalidComponent && !odgm.catalog().refers_to(&digest) {
                runtime.remove(digest).await;
            }
            problem.operation.clear();
            Err(problem.on("deploy", &class))
        }
    }
}

/// Adds the declarations of a component to the settings of a class, and checks these against it.
async fn check_revision(
    host: &DeployContext,
    component: &Arc<LoadedComponent>,
    whole: &Deploy,
    mut deploy: ClassDeployment,
) -> Result<NewRevision, Problem> {
    let class = ClassName::parse(&deploy.class)?;
    let digest = Digest::from_bytes(&deploy.digest)?;
    if deploy.keeps_settings {
        check_kept_settings(host, &deploy)?;
    }
    component.check_version(host.odgm.catalog().view().version())?;
    if let Some(access) = &deploy.settings.access {
        access.check_version(host.odgm.catalog().view().version())?;
    }
    let (methods, doc) = component.declare(&class, &mut deploy.settings)?;
    let generic = component.is_generic();
    let serves_http =
        component.serves_http(&class, &deploy.settings) || deploy.settings.assets().is_some();
    if deploy.settings.http.is_some() && !serves_http {
        let detail = "the manifest has [class.http], but the class has no HTTP handler or assets";
        return Err(Problem::new(Code::Invalid, detail).hint(
            "add a handler to the class, or name a folder in http.assets; a class with \
                   `interface` needs `http_handler = true` to use the handler of its component",
        ));
    }
    if let Some(settings) = deploy.settings.assets() {
        let classes = &host.classes;
        let read = || classes.runtime.assets(digest, load_purpose(host, &digest));
        let assets = classes.fetcher.read_or_fetch(digest, read).await?;
        check_assets(settings, &assets)?;
    }
    egress_policy(&deploy.settings)?;
    check_against_methods(&class, &deploy.settings, &methods, generic)?;
    component.check_calls(&class, &deploy.settings)?;
    let mut state = Box::pin(component.describe_state(&class, &deploy.settings)).await?;
    if let Some(state) = &mut state {
        record_consent(host, &class, state, &deploy.lose_state)?;
    }
    let view = host.odgm.catalog().view();
    fit_indexes_to_state(&mut deploy.settings.indexes, state.as_ref(), view.version())?;
    if whole.canary_percent.is_some()
        && let Some(stable) = view.class(class.as_str())
    {
        stable.check_canary_rules(state.as_ref())?;
    }
    Ok(NewRevision {
        class,
        digest,
        settings: deploy.settings,
        methods,
        generic,
        serves_http,
        state,
        doc,
        force: whole.force,
        accepted: whole.accepted.clone(),
        lose_state: deploy.lose_state,
        canary: whole.canary_percent,
        start: None,
    })
}

/// Returns the warnings about the component of `part`, unless an earlier class has the same one.
fn warnings_about(
    host: &DeployContext,
    component: &LoadedComponent,
    deploy: &Deploy,
    part: &ClassDeployment,
) -> Vec<String> {
    let first = deploy.classes.iter().find(|it| it.digest == part.digest);
    if first.is_some_and(|first| first.class != part.class) {
        return Vec::new();
    }

    let view = host.odgm.catalog().view();
    let is_left_out = |name: &&str| {
        view.class(name).is_none() && deploy.classes.iter().all(|it| it.class != *name)
    };
    let left_out = component.class_names().filter(is_left_out).map(|name| {
        format!(
            "the component also has the class {name}, which is not deployed; give each class a \
             table `[[class]]` in the manifest, in place of `[class]`"
        )
    });
    let sharing = deploy.classes.iter().filter(|it| it.digest == part.digest);
    let choices: Vec<_> = sharing.map(|it| it.settings.exports.as_ref()).collect();
    let mut warnings = component.warnings();
    warnings.extend(left_out.chain(component.handler_warning(&choices)));
    warnings
}

/// Checks that the settings of an upload without a manifest are still those of its class. The
/// gateway has taken them from its copy of the catalog, which can be behind.
fn check_kept_settings(host: &DeployContext, deploy: &ClassDeployment) -> Result<(), Problem> {
    let view = host.odgm.catalog().view();
    let current = view.class(&deploy.class);
    if current.is_none_or(|class| class.settings.of_manifest() == deploy.settings.of_manifest()) {
        return Ok(());
    }
    let detail = "another deployment has just changed the settings that this deployment would keep";
    Err(Problem::not_run(Code::Conflict, detail).hint("deploy again"))
}

/// Tells a deployer without a manifest where the settings come from that do not fit the component.
fn explain_kept_settings(
    host: &DeployContext,
    part: &ClassDeployment,
    problem: Problem,
) -> Problem {
    let is_deployed = host.odgm.catalog().view().class(&part.class).is_some();
    let is_misfit = matches!(problem.kind(), Code::Invalid | Code::InvalidComponent);
    if !(part.keeps_settings && is_deployed && is_misfit) {
        return problem;
    }
    let remedy = "an upload without a manifest keeps the settings of the class, so send a \
                  manifest to change them";
    let hint = match problem.hint.as_str() {
        "" => remedy.to_owned(),
        hint => format!("{hint}; {remedy}"),
    };
    problem.hint(hint)
}

/// Checks that a component has the static files that the manifest names.
fn check_assets(settings: &AssetSettings, assets: &Assets) -> Result<(), Problem> {
    let AssetSettings { folder, fallback } = settings;
    if !assets.has_folder(folder) {
        let detail = format!("the upload lacks the files of http.assets = {folder:?}");
        return Err(Problem::new(Code::Invalid, detail)
            .hint("deploy the project with `oprc deploy`, which adds them to the component"));
    }
    if let Some(path) = fallback
        && assets.get(folder, path).is_none()
    {
        let detail = format!("http.fallback = {path:?} is not a file in {folder}");
        return Err(Problem::new(Code::Invalid, detail)
            .hint("name it relative to that folder, such as \"index.html\""));
    }
    Ok(())
}

/// Checks that the component of a stored version still loads, so that its next call does not fail.
///
/// # Errors
/// `invalid-component`, `unavailable`, `deadline`.
pub(super) async fn check_loads(
    host: &DeployContext,
    version: &Class,
    deadline: Instant,
) -> Result<(), Problem> {
    let class = ClassName::parse(&version.name)?;
    let digest = Digest::from_bytes(&version.digest)?;
    let team = version.settings.team();
    let load = host
        .classes
        .load_component(&digest, &class, team, LoadPurpose::Calls);
    let loaded = load_until(deadline, load).await;
    loaded.map(drop).map_err(component_missing)
}

/// Waits for the load of a component. At the deadline its compilation goes on, so that the same
/// deployment succeeds later.
async fn load_until<T>(
    deadline: Instant,
    load: impl Future<Output = Result<T, Problem>>,
) -> Result<T, Problem> {
    if let Ok(loaded) = timeout_at(deadline, load).await {
        return loaded;
    }
    let detail = "the component is still being compiled, and the compilation continues";
    Err(Problem::not_run(Code::Deadline, detail)
        .hint("deploy it again: the host then waits for the same compilation"))
}
