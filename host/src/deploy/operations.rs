//! The requests that give classes other versions, each as a sequence of the shared steps.

use std::time::Duration;

use oprc_odgm::ClassChange;
use oprc_telemetry::failpoint::failpoint;
use oprc_types::access::Scopes;
use oprc_types::catalog::Class;
use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, Digest};
use oprc_types::wire::{
    AuditedOperation, Deploy, DeployAnswer, Deployed, DeployedClasses, DeploymentPlan,
    DeploymentStart, DeploymentState, DeploymentStatus, Promotion, ReadDeployment, Rollback,
};
use tokio::time::Instant;

use super::checks::{Checked, check_deployment, check_loads};
use super::consent::Consent;
use super::context::DeployContext;
use super::deployments::{NewDeployment, Progress};
use super::distribution::distribute;
use super::indexes::build_indexes;
use super::message_trial::try_messages;
use super::state_loss::check_rollback;
use super::trigger_targets::rejected_triggers;
use super::unique_indexes::{check_unique_indexes, drop_unique_indexes};
use super::upgrade_trial::{excused_classes, try_upgrades};
use super::workflow_trial::{judge, may_pause_workflows, try_workflows};

/// Time before the deadline for the response that the work is not done yet.
const RESPONSE_MARGIN: Duration = Duration::from_millis(100);
/// The time after which a deployment fails. The component store keeps an unused component for
/// longer.
const DEPLOYMENT_TIME_MAX: Duration = Duration::from_mins(50);
/// How long the answer waits for a deployment with `respond_async`. Most end sooner, and their
/// clients need not poll.
const ASYNC_WAIT: Duration = Duration::from_secs(1);

/// Deploys new versions of classes, or canaries for a percentage of their objects. Returns the
/// result, or with `respond_async` the state. The deployment continues if the future is dropped.
///
/// # Errors
/// `invalid-component` with the reason, `unavailable` if no host stores the component, `no-quorum`,
/// `conflict`, `overloaded`, `unauthenticated` if its key has lost its validity, `deadline` while
/// the deployment continues. For a canary also `not-found` for the class, and `invalid` for the
/// percentage.
pub(crate) async fn deploy(
    host: &DeployContext,
    deploy: Deploy,
    operations: Vec<AuditedOperation>,
    deadline: Instant,
) -> Result<DeployAnswer, Problem> {
    host.odgm.catalog().catch_up().await;

    let respond_async = deploy.respond_async;
    let deployment = NewDeployment::of(&deploy)?;
    let class = deployment.first_class().clone();
    let began_ms = now_ms();
    let starts: Vec<_> = deployment
        .classes()
        .map(|class| host.odgm.catalog().deployment_start(class, began_ms))
        .collect();

    let waiter = host.deployments.begin(deployment, |progress| {
        let host = host.clone();
        Box::pin(async move {
            let steps = Box::pin(prepare(&host, &deploy, starts, &progress));
            let (changes, warnings) = progress.unless_replaced(steps).await?;
            failpoint("before-revision");
            let deployed = commit(&host, changes, &operations).await;
            failpoint("after-revision");

            Ok(with_warnings(deployed?, warnings))
        })
    })?;
    let until = deadline - RESPONSE_MARGIN;
    if !respond_async {
        let result = waiter.result(until).await.ok_or_else(still_running)?;
        return result.map(DeployAnswer::Deployed);
    }
    let read = ReadDeployment {
        class: class.as_str().to_owned(),
        number: waiter.number,
    };
    match waiter.result(until.min(Instant::now() + ASYNC_WAIT)).await {
        // as an error, so that the gateway can try another host
        Some(Err(problem)) => Err(problem),
        _ => status(host, &read).map(DeployAnswer::Accepted),
    }
}

/// The steps of a deployment before its commit. `starts` has an item for each class. Returns the
/// changes, and [`Checked::warnings`].
async fn prepare(
    host: &DeployContext,
    deploy: &Deploy,
    starts: Vec<DeploymentStart>,
    progress: &Progress,
) -> Result<(Vec<ClassChange>, Vec<Vec<String>>), Problem> {
    let deadline = Instant::now() + DEPLOYMENT_TIME_MAX;
    let consent = Consent::new(host, &deploy.accepted);
    let Checked {
        mut revisions,
        mut warnings,
        planned,
        refusal,
    } = check_deployment(host, deploy, &consent, deadline).await?;
    refusal.map_or(Ok(()), Err)?;

    progress.begin(DeploymentState::Distributing);
    failpoint("before-spread");
    distribute(host, &planned, deadline).await?;

    progress.begin(DeploymentState::TryingWorkflows);
    let pauses = Box::pin(try_workflows(
        host,
        &planned,
        deploy.pause_workflows,
        deadline,
    ))
    .await?;
    add_warnings(
        &mut warnings,
        judge(pauses, &consent, deploy.pause_workflows)?,
    );

    progress.begin(DeploymentState::Indexing);
    let checks = DataChecks {
        consent: &consent,
        forces_upgrades: deploy.force,
        fails_messages: deploy.fail_messages,
        progress: Some(progress),
    };
    let failures = Box::pin(check_data(host, &planned, checks, deadline));
    add_warnings(&mut warnings, failures.await?);
    add_warnings(&mut warnings, consent.unmatched_warnings(&planned));

    for (revision, start) in revisions.iter_mut().zip(starts) {
        revision.start = Some(start);
    }
    let changes = revisions.into_iter().map(ClassChange::from).collect();
    Ok((changes, warnings))
}

/// The options of [`check_data`].
struct DataChecks<'a> {
    consent: &'a Consent,
    forces_upgrades: bool,
    fails_messages: bool,
    progress: Option<&'a Progress>,
}

/// Builds the indexes of the `planned` versions, and checks that these fit the stored objects and
/// the waiting messages. Returns the warnings for each version.
async fn check_data(
    host: &DeployContext,
    planned: &[Deployed],
    checks: DataChecks<'_>,
    deadline: Instant,
) -> Result<Vec<Vec<String>>, Problem> {
    let checked = async {
        build_indexes(host, planned, deadline).await?;
        let (consent, progress) = (checks.consent, checks.progress);
        let excused = excused_classes(planned, consent, checks.forces_upgrades);
        Box::pin(try_upgrades(host, planned, excused, progress, deadline)).await?;
        Box::pin(check_unique_indexes(host, planned, deadline)).await?;
        let accepts = checks.fails_messages;
        Box::pin(try_messages(host, planned, consent, accepts, deadline)).await
    };
    let checked = checked.await;
    // After a timeout, a repeated command continues the build.
    if checked
        .as_ref()
        .is_err_and(|it| it.kind() != Code::Deadline)
    {
        drop_unique_indexes(host, planned).await;
    }
    checked
}

async fn commit(
    host: &DeployContext,
    changes: Vec<ClassChange>,
    operations: &[AuditedOperation],
) -> Result<DeployedClasses, Problem> {
    let catalog = host.odgm.catalog();
    let items = catalog
        .change_classes(changes, now_ms(), operations)
        .await?;
    Ok(DeployedClasses { items })
}

/// Appends to the warnings of each class.
fn add_warnings(warnings: &mut [Vec<String>], more: Vec<Vec<String>>) {
    for (all, more) in warnings.iter_mut().zip(more) {
        all.extend(more);
    }
}

fn with_warnings(mut deployed: DeployedClasses, warnings: Vec<Vec<String>>) -> DeployedClasses {
    for (class, warnings) in deployed.items.iter_mut().zip(warnings) {
        class.warnings = warnings;
    }
    deployed
}

fn still_running() -> Problem {
    Problem::new(Code::Deadline, "the deployment has not ended yet, and continues")
        .with_execution(Execution::Unknown)
        .hint("deploy again with Prefer: respond-async to follow it: the host waits for the same compilation")
}

/// Returns the state of a deployment.
///
/// # Errors
/// Those of [`Deployments::status`].
pub(crate) fn status(
    host: &DeployContext,
    read: &ReadDeployment,
) -> Result<Box<DeploymentStatus>, Problem> {
    let is_queued = |digest: &Digest| host.classes.runtime.compiler().is_queued(digest);
    let is_purged = |class| host.odgm.catalog().is_purged(class);
    let status = host.deployments.status(read, is_queued, is_purged)?;
    Ok(Box::new(status))
}

/// Checks a deployment like [`deploy`], without deploying anything.
///
/// # Errors
/// Those of [`check_deployment`] and [`try_workflows`].
pub(crate) async fn preview(
    host: &DeployContext,
    deploy: &Deploy,
    deadline: Instant,
) -> Result<Box<DeploymentPlan>, Problem> {
    host.odgm.catalog().catch_up().await;
    let deadline = deadline - RESPONSE_MARGIN;
    let consent = Consent::new(host, &deploy.accepted);
    let checked = check_deployment(host, deploy, &consent, deadline).await?;
    let planned = checked.planned;
    let mut refusals = Vec::from_iter(checked.refusal);
    let names = deploy.classes.iter().map(|part| &part.class);
    let mut warnings = named_warnings(names, checked.warnings);

    if planned.iter().any(|next| may_pause_workflows(host, next)) {
        distribute(host, &planned, deadline).await?;
        let pauses = Box::pin(try_workflows(
            host,
            &planned,
            deploy.pause_workflows,
            deadline,
        ))
        .await?;
        let names = planned.iter().map(|next| &next.class.name);
        match judge(pauses, &consent, deploy.pause_workflows) {
            Ok(accepted) => warnings.extend(named_warnings(names, accepted)),
            Err(refusal) => refusals.push(refusal),
        }
    }
    let names = planned.iter().map(|next| &next.class.name);
    let accepts = deploy.fail_messages;
    match Box::pin(try_messages(host, &planned, &consent, accepts, deadline)).await {
        Ok(accepted) => warnings.extend(named_warnings(names.clone(), accepted)),
        Err(refusal) => refusals.push(refusal),
    }
    // A dry run tries no upgrade hook, but the names for their failures must count as matched.
    excused_classes(&planned, &consent, false);
    if planned.len() == deploy.classes.len() {
        warnings.extend(named_warnings(names, consent.unmatched_warnings(&planned)));
    }
    Ok(Box::new(DeploymentPlan {
        classes: planned.into_iter().map(|next| next.class).collect(),
        refusal: Problem::combine(&refusals).map(|problem| problem.on("deploy", deploy.subject())),
        warnings,
    }))
}

fn named_warnings<'a>(
    classes: impl Iterator<Item = &'a String>,
    warnings: Vec<Vec<String>>,
) -> Vec<String> {
    let named = classes.zip(warnings).flat_map(|(class, warnings)| {
        let name = move |warning| format!("{class}: {warning}");
        warnings.into_iter().map(name)
    });
    named.collect()
}

/// Deploys earlier versions of classes again.
///
/// # Errors
/// `not-found` for an unknown class or version, `conflict` if there is no earlier version,
/// `denied` if a version can reach more than the caller, and those of [`redeploy`].
pub(crate) async fn roll_back(
    host: &DeployContext,
    request: Rollback,
    operations: &[AuditedOperation],
    deadline: Instant,
) -> Result<DeployedClasses, Problem> {
    let catalog = host.odgm.catalog();
    let targets = catalog.rollback_targets(&request.classes, request.version)?;
    if !request.scopes.is_empty() {
        let scopes = Scopes::from_words(request.scopes.iter().map(String::as_str));
        let checked = targets.iter().try_for_each(|it| it.check_reach(&scopes));
        checked.map_err(|problem| problem.with_execution(Execution::NotRun))?;
    }

    let change = |target: Class| ClassChange::Rollback {
        class: target.name,
        to: target.version,
    };
    let changes: Vec<_> = targets.into_iter().map(change).collect();
    let planned = catalog.preview(changes.clone(), now_ms())?;
    check_rollback(&catalog.view(), &planned, &request.lose_state)?;
    Box::pin(redeploy(
        host,
        changes,
        &request.accepted,
        request.pause_workflows,
        request.fail_messages,
        operations,
        deadline,
    ))
    .await
}

/// Deploys the canaries of classes for all their objects.
///
/// # Errors
/// `not-found` or `conflict` if no class has a canary, `denied` if one can reach more than the
/// caller, and those of [`redeploy`].
pub(crate) async fn promote(
    host: &DeployContext,
    request: Promotion,
    operations: &[AuditedOperation],
    deadline: Instant,
) -> Result<DeployedClasses, Problem> {
    let Promotion {
        mut classes,
        scopes,
        pause_workflows,
        fail_messages,
        accepted,
    } = request;
    let has_canary = |name: &String| {
        let view = host.odgm.catalog().view();
        view.class(name).is_some_and(|class| class.canary.is_some())
    };
    if classes.iter().any(has_canary) {
        classes.retain(has_canary);
    }

    let change = |class| ClassChange::Promote {
        class,
        scopes: scopes.clone(),
    };
    let changes = classes.into_iter().map(change).collect();
    Box::pin(redeploy(
        host,
        changes,
        &accepted,
        pause_workflows,
        fail_messages,
        operations,
        deadline,
    ))
    .await
}

/// Switches classes to versions that the catalog has stored, and ends their running deployments.
///
/// # Errors
/// `conflict` if a class is removed meanwhile, or if workflows would pause or messages would fail
/// without a consent; `invalid-component` if a component no longer loads; `deadline`,
/// `unavailable`, `no-quorum`.
async fn redeploy(
    host: &DeployContext,
    changes: Vec<ClassChange>,
    accepted: &[String],
    pause_workflows: bool,
    fail_messages: bool,
    operations: &[AuditedOperation],
    deadline: Instant,
) -> Result<DeployedClasses, Problem> {
    let catalog = host.odgm.catalog();
    let deadline = deadline - RESPONSE_MARGIN;
    let planned = catalog.preview(changes.clone(), now_ms())?;
    for next in &planned {
        check_loads(host, &next.class, deadline).await?;
    }
    distribute(host, &planned, deadline).await?;
    let pauses = Box::pin(try_workflows(host, &planned, pause_workflows, deadline)).await?;
    let consent = Consent::new(host, accepted);
    let mut warnings = judge(pauses, &consent, pause_workflows)?;
    let checks = DataChecks {
        consent: &consent,
        forces_upgrades: true, // objects that are not upgraded have the rows of the present hook
        fails_messages: fail_messages,
        progress: None,
    };
    let failures = Box::pin(check_data(host, &planned, checks, deadline));
    add_warnings(&mut warnings, failures.await?);
    // The targets of the triggers of a stored version may have changed since its deployment.
    for (next, warnings) in planned.iter().zip(&mut warnings) {
        let rejected = rejected_triggers(&catalog.view(), &planned, &next.class);
        consent.overrule(rejected, true, warnings);
    }
    add_warnings(&mut warnings, consent.unmatched_warnings(&planned));

    // That can take long. After a purge, a version number names other code, whose reach was not
    // checked.
    let still_exists = |Deployed { class, .. }: &Deployed| {
        catalog.view().class(&class.name).map(|now| now.id) == Some(class.id)
    };
    if !planned.iter().all(still_exists) {
        return Err(DeploymentStart::replaced());
    }

    let deployed = commit(host, changes, operations).await?;
    for next in &planned {
        host.deployments
            .replace(&ClassName::parse(&next.class.name)?);
    }
    Ok(with_warnings(deployed, warnings))
}
