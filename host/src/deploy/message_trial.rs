//! Checks that new versions accept the timers and messages that wait for them.
//!
//! Without that, a message would fail only when it is due, long after its sender has committed. A
//! timer waits in the partition of its sender, so all partitions are searched. That happens only if
//! a version accepts less than the deployed one, as after a rollback or an accepted change.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use oprc_types::catalog::{Canary, Class, Method};
use oprc_types::consent::{ACCEPTED_MAX, change_name};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::PartitionId;
use oprc_types::limits::DEADLINE_MS_MAX;
use oprc_types::schema::MethodSchema;
use oprc_types::version::Feature;
use oprc_types::wire::{Deployed, MessageStage, MessagesTried, RejectedMessages, TryMessages};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::consent::{Consent, Objection};
use super::context::DeployContext;
use super::trigger_targets::broken_triggers;
use crate::problems::is_unfinished;

/// The pause after a partition has not answered.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How long the search takes at most if the deployer accepts failures anyway, as in an urgent
/// rollback.
const ACCEPTED_SEARCH_MAX: Duration = Duration::from_secs(5);
/// The partitions that are searched at once.
const PARALLEL_PARTITIONS: usize = 8;

const REMEDY: &str = "wait until these messages have run, or deploy a version that accepts them; \
                      `oprc work cancel SENDER KEY` cancels a timer that has a key";

/// The rejected messages of a class so far, by the name of their method.
type Findings = Mutex<BTreeMap<String, RejectedMessages>>;

/// Checks each of the `planned` versions, and returns the warnings for each. Failures are only
/// warnings if the deployer has named them in `consent`, or `accepts` all.
///
/// # Errors
/// `conflict` with the methods whose messages would fail; `deadline` if a partition is silent.
pub(super) async fn try_messages(
    host: &DeployContext,
    planned: &[Deployed],
    consent: &Consent,
    accepts: bool,
    mut deadline: Instant,
) -> Result<Vec<Vec<String>>, Problem> {
    if accepts {
        deadline = deadline.min(Instant::now() + ACCEPTED_SEARCH_MAX);
    }
    let view = host.odgm.catalog().view();
    let grids = view.grids.iter();
    let partitions: Vec<_> = grids
        .flat_map(|it| &it.partitions)
        .map(|it| it.id)
        .collect();

    let mut refusals = Vec::new();
    let mut warnings = vec![Vec::new(); planned.len()];
    for (next, warnings) in planned.iter().zip(&mut warnings) {
        let name = &next.class.name;
        let Some(current) = view.class(name).filter(|it| it.id == next.class.id) else {
            // The messages of these triggers have failed before too, for lack of the class.
            let failing = broken_triggers(&view, planned, None, &next.class);
            warnings.extend(failing.into_iter().map(|it| it.problem.detail));
            continue;
        };
        let after = class_after(current, next);
        if !accepts_less(current, &after) {
            continue;
        }

        let findings = Findings::default();
        let searched = match view.version().require(Feature::MessageTrial, "the check") {
            Ok(()) => match search(host, &after, &partitions, &findings, deadline).await {
                Err(problem) if !accepts => {
                    return Err(problem.hint(format!("try again later; {}", advice(None))));
                }
                searched => searched,
            },
            too_early => too_early,
        };
        warnings.extend(searched.err().map(|problem| {
            let reason = problem.detail;
            format!("not all waiting timers and messages for {name} were checked: {reason}")
        }));

        let mut failures = describe(name, findings.into_inner());
        failures.extend(broken_triggers(&view, planned, Some(current), &after));
        refusals.extend(consent.overrule(failures, accepts, warnings));
    }
    consent.refusal(refusals, advice).map_or(Ok(warnings), Err)
}

/// The last line of a hint, with the `flags` that name each failure.
fn advice(flags: Option<String>) -> String {
    let named = flags.map_or_else(String::new, |flags| format!("{flags}, or for any message "));
    format!(
        "to let the messages fail and become dead letters, add {named}--fail-messages \
         (fail_messages=true)"
    )
}

/// The class with its canary after `next` has taken effect.
fn class_after(current: &Class, next: &Deployed) -> Class {
    if next.canary_percent == 0 {
        return next.class.clone();
    }
    let canary = Canary {
        percent: next.canary_percent,
        class: next.class.clone(),
    };
    Class {
        canary: Some(Box::new(canary)),
        ..current.clone()
    }
}

/// Whether `after` may reject a message that `before` accepts.
fn accepts_less(before: &Class, after: &Class) -> bool {
    before.variants().any(|old| {
        let mut versions = after.variants();
        versions.any(|new| version_accepts_less(old, new))
    })
}

fn version_accepts_less(old: &Class, new: &Class) -> bool {
    let rules = |class: &Class, name: &str| {
        let settings = &class.settings;
        let receivers = (settings.is_method(name), settings.is_function(name));
        let marks = (settings.is_atomic(name), settings.is_external(name));
        (settings.kind_of(name), receivers, marks)
    };
    let parameters = |method: &Method| MethodSchema {
        result: None,
        error: None,
        ..method.parsed_schema()
    };
    let is_narrowed = |method: &Method| {
        new.method_like(&method.name).is_none_or(|next| {
            let breaks = || {
                !parameters(method)
                    .breaking_changes(&parameters(next))
                    .is_empty()
            };
            rules(old, &method.name) != rules(new, &next.name)
                || (method.schema != next.schema && breaks())
        })
    };
    // A generic handler has no list of methods, but the settings name its tasks and workflows.
    let is_generic_narrowed = !new.generic
        || old.settings.tasks != new.settings.tasks
        || old.settings.workflows != new.settings.workflows;
    new.settings.limits.payload_kib < old.settings.limits.payload_kib
        || (old.generic && is_generic_narrowed)
        || old.methods.iter().any(is_narrowed)
}

/// Searches the stages in the order in which a message passes them. So a message that moves
/// meanwhile can be counted twice, but is not missed.
async fn search(
    host: &DeployContext,
    class: &Class,
    partitions: &[PartitionId],
    findings: &Findings,
    deadline: Instant,
) -> Result<(), Problem> {
    for stage in MessageStage::ALL {
        let mut searches = Vec::new();
        for &partition in partitions {
            searches.push(search_stage(
                host, class, partition, stage, findings, deadline,
            ));
        }
        futures::stream::iter(searches)
            .buffer_unordered(PARALLEL_PARTITIONS)
            .try_collect::<()>()
            .await?;
    }
    Ok(())
}

async fn search_stage(
    host: &DeployContext,
    class: &Class,
    partition: PartitionId,
    stage: MessageStage,
    findings: &Findings,
    deadline: Instant,
) -> Result<(), Problem> {
    let mut next = Some(Bytes::new());
    while let Some(after) = next {
        let request = TryMessages {
            class: class.clone(),
            partition,
            stage: stage as i32,
            after,
        };
        let tried = send(host, request, deadline).await?;
        next = tried.next;
        let mut findings = findings.lock();
        for (method, more) in tried.rejected {
            let count = more.count;
            let sum = findings.entry(method);
            sum.and_modify(|sum| sum.count += count).or_insert(more);
        }
    }
    Ok(())
}

/// Sends a request until it has an answer.
async fn send(
    host: &DeployContext,
    request: TryMessages,
    deadline: Instant,
) -> Result<MessagesTried, Problem> {
    loop {
        let until = deadline.min(Instant::now() + Duration::from_millis(DEADLINE_MS_MAX));
        let objects = &host.objects;
        let sent = objects.send_to_partition(request.partition, request.clone(), until);
        match sent.await {
            Ok(tried) => return Ok(tried),
            Err(problem) if !is_unfinished(&problem) => {
                return Err(problem.with_execution(Execution::NotRun));
            }
            Err(problem) if Instant::now() + RETRY_PAUSE >= deadline => {
                let reason = problem.detail;
                let detail = format!("a partition cannot check its waiting messages: {reason}");
                return Err(Problem::not_run(Code::Deadline, detail));
            }
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}

/// An objection for each method, beginning with the method that has most rejected messages.
fn describe(class: &str, findings: BTreeMap<String, RejectedMessages>) -> Vec<Objection> {
    let mut findings = Vec::from_iter(findings);
    findings.sort_by_key(|(_, rejected)| std::cmp::Reverse(rejected.count));
    // No request accepts all of these by name, so a further method cannot pass unseen.
    let listed = findings.into_iter().take(ACCEPTED_MAX + 1);
    let objections = listed.map(|(method, RejectedMessages { count, example })| {
        let what = if count == 1 {
            "timer or message"
        } else {
            "timers or messages"
        };
        let detail = format!(
            "{count} waiting {what} for `{method}` of {class} would be rejected, such as {}: {}",
            example.subject, example.detail
        );
        Objection {
            name: change_name(&[class, &method], &["failing-messages"]),
            problem: Problem::not_run(Code::Conflict, detail).hint(REMEDY),
        }
    });
    objections.collect()
}

#[cfg(test)]
mod tests {
    use oprc_types::wit_types::WitType;

    use super::*;

    fn class(params: &[(&str, WitType)], result: Option<&WitType>) -> Class {
        let params = params.iter().map(|(name, ty)| ((*name).into(), ty.clone()));
        Class {
            methods: vec![Method::from_wit("m", &params.collect::<Vec<_>>(), result)],
            ..Class::default()
        }
    }

    #[test]
    fn partitions_are_searched_only_if_a_version_accepts_less() {
        let period = || ("period", WitType::U32);
        let first = class(&[period()], Some(&WitType::Bool));
        let optional = ("due", WitType::Option(Box::new(WitType::U64)));
        let second = class(&[period(), optional], None);

        assert!(!accepts_less(&first, &first) && !accepts_less(&first, &second));
        assert!(accepts_less(&second, &first));
        assert!(accepts_less(&first, &Class::default()));
    }
}
