//! Replays the waiting workflows in the new versions, while the old ones serve.
//!
//! Without that, a workflow would pause only when it wakes, perhaps days later and after its
//! customer has paid. Workflows that have taken the same path through their code usually fare
//! alike, so a sample of each path is replayed, and the others are only counted.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use oprc_types::catalog::Class;
use oprc_types::consent::change_name;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::DEADLINE_MS_MAX;
use oprc_types::wire::{Deployed, PathTrial, TryWorkflows, WorkflowsTried};
use tokio::time::{Instant, sleep};

use super::consent::{Consent, Objection};
use super::context::DeployContext;
use crate::problems::is_unfinished;

/// The pause after a partition has not answered.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How long a partition may be silent if the deployer accepts pauses anyway, as in an urgent
/// rollback.
const ACCEPTED_SILENCE: Duration = Duration::from_secs(10);
/// The trial of a class ends after this many replays, or after counting this many workflows. Names
/// of steps with a user's words can give each workflow a path of its own.
const REPLAYS_MAX: u64 = 5_000;
const WORKFLOWS_MAX: u64 = 200_000;
/// It also ends after this time, because the replay of a long workflow can take many seconds.
const TIME_MAX: Duration = Duration::from_mins(5);
/// The different failures of a method that a refusal lists.
const LISTED_MAX: usize = 5;

const DECLARE: &str = "declare the change with flow.patched, flow.renamed or flow.removed, or \
                       wait until these workflows have ended";

/// The workflows that would pause for the same reason.
struct Pause {
    workflows: u64,
    /// The number is projected from a sample.
    is_estimate: bool,
    example: Problem,
}

/// Whether a version replaces code that can have waiting workflows.
pub(super) fn may_pause_workflows(host: &DeployContext, next: &Deployed) -> bool {
    let view = host.odgm.catalog().view();
    let has_workflows = |class: &Class| !class.settings.workflows.is_empty();
    let serving = view.class(&next.class.name);
    !next.unchanged
        && serving
            .is_some_and(|class| class.id == next.class.id && class.variants().any(has_workflows))
}

/// What the trial of a class has found.
#[derive(Default)]
pub(super) struct ClassTrial {
    pauses: Vec<Objection>,
    /// Why some workflows were not tried.
    gap: Option<String>,
}

/// Tries each of the `planned` versions. The hosts must have the components.
///
/// # Errors
/// `deadline`, and why a partition cannot try the version, unless the deployer `accepts` pauses.
pub(super) async fn try_workflows(
    host: &DeployContext,
    planned: &[Deployed],
    accepts: bool,
    deadline: Instant,
) -> Result<Vec<ClassTrial>, Problem> {
    let mut trials = Vec::new();
    for next in planned {
        if !may_pause_workflows(host, next) {
            trials.push(ClassTrial::default());
            continue;
        }

        let class = &next.class.name;
        let mut paths = BTreeMap::new();
        let gap = match try_class(host, &next.class, &mut paths, accepts, deadline).await {
            Ok(true) if paths.values().all(is_tried) => None,
            Ok(true) => Some("the replays of the others take too long".to_owned()),
            Ok(false) => Some("there are too many".to_owned()),
            Err(problem) if accepts => Some(problem.detail),
            Err(problem) => return Err(problem.hint(format!("try again later; {}", advice(None)))),
        };
        let count = |path: &PathTrial| {
            if is_tried(path) {
                path.workflows
            } else {
                path.replayed
            }
        };
        let tried: u64 = paths.values().map(count).sum();
        let describe_gap =
            |reason| format!("only {tried} waiting workflows of {class} were tried: {reason}");
        trials.push(ClassTrial {
            gap: gap.map(describe_gap),
            pauses: objections(host, class, paths),
        });
    }
    Ok(trials)
}

/// Whether all workflows of a path, or a whole sample, were replayed to their ends.
fn is_tried(path: &PathTrial) -> bool {
    path.replayed >= path.workflows.min(PathTrial::SAMPLE)
}

/// Turns the result of [`try_workflows`] into a refusal, or into the warnings of each class. Pauses
/// are only warnings if the deployer has named them in `consent`, or `accepts` all.
pub(super) fn judge(
    trials: Vec<ClassTrial>,
    consent: &Consent,
    accepts: bool,
) -> Result<Vec<Vec<String>>, Problem> {
    let mut refused = Vec::new();
    let mut warnings = vec![Vec::new(); trials.len()];
    for (trial, warnings) in trials.into_iter().zip(&mut warnings) {
        refused.extend(consent.overrule(trial.pauses, accepts, warnings));
        warnings.extend(trial.gap);
    }
    consent.refusal(refused, advice).map_or(Ok(warnings), Err)
}

/// The last line of a hint, with the `flags` that name each method.
fn advice(flags: Option<String>) -> String {
    let named = flags.map_or_else(String::new, |flags| {
        format!("{flags}, or for any workflow ")
    });
    format!(
        "to let them pause until `oprc work retry` or `oprc work cancel --force`, add \
         {named}--pause-workflows (pause_workflows=true)"
    )
}

/// Adds the workflows of a class to `paths`. Returns whether these are all. Objects are spread by a
/// hash, so those of the first partitions are a fair sample.
async fn try_class(
    host: &DeployContext,
    class: &Class,
    paths: &mut BTreeMap<u64, PathTrial>,
    accepts: bool,
    deadline: Instant,
) -> Result<bool, Problem> {
    let view = host.odgm.catalog().view();
    let grid = view.grid(&class.grid).into_iter();
    let partitions: Vec<_> = grid.flat_map(|it| &it.partitions).map(|it| it.id).collect();
    drop(view);

    let (mut workflows, mut replays) = (0, 0);
    let end = Instant::now() + TIME_MAX;
    for partition in partitions {
        let mut next = Some(Bytes::new());
        while let Some(after) = next {
            if workflows >= WORKFLOWS_MAX || replays >= REPLAYS_MAX || Instant::now() >= end {
                return Ok(false);
            }
            // If the first replay of a path has taken too long, so would probably the others.
            let sampled = paths
                .iter()
                .filter(|(_, it)| it.replayed >= PathTrial::SAMPLE || it.replayed == 0);
            let request = TryWorkflows {
                class: class.clone(),
                partition,
                after,
                sampled: sampled.map(|(path, _)| *path).collect(),
            };
            let patience = accepts.then(|| Instant::now() + ACCEPTED_SILENCE);
            let until = patience.map_or(deadline, |until| until.min(deadline));
            let tried = send(host, request, until).await?;

            for (path, more) in tried.paths {
                workflows += more.workflows;
                replays += more.replayed;
                let sum = paths.entry(path).or_default();
                sum.workflows += more.workflows;
                sum.replayed += more.replayed;
                sum.failed += more.failed;
                sum.failure = sum.failure.take().or(more.failure);
            }
            next = tried.next;
        }
    }
    Ok(true)
}

/// Sends a request until it has an answer.
async fn send(
    host: &DeployContext,
    request: TryWorkflows,
    deadline: Instant,
) -> Result<WorkflowsTried, Problem> {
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
                let detail = format!(
                    "a partition cannot try its waiting workflows: {}",
                    problem.detail
                );
                return Err(Problem::not_run(Code::Deadline, detail));
            }
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}

/// The reasons for which the workflows of each method would pause. A consent names the method.
fn objections(
    host: &DeployContext,
    class: &str,
    paths: BTreeMap<u64, PathTrial>,
) -> Vec<Objection> {
    let view = host.odgm.catalog().view();
    let versions = view.class(class).into_iter().flat_map(Class::variants);
    let workflows: Vec<_> = versions.flat_map(|it| &it.settings.workflows).collect();

    let mut by_name: BTreeMap<String, Vec<PathTrial>> = BTreeMap::new();
    for path in paths.into_values() {
        let Some(failure) = &path.failure else {
            continue;
        };
        // The subject ends with the method. Both its object and the method can contain dots.
        let subject = &failure.subject;
        let mut endings = subject.match_indices('.').map(|(at, _)| &subject[at + 1..]);
        let listed = endings.find(|ending| workflows.iter().any(|name| name.as_str() == *ending));
        let method = listed.or(subject.rsplit('.').next()).unwrap_or_default();
        let name = change_name(&[class, method], &["paused-workflows"]);
        by_name.entry(name).or_default().push(path);
    }
    let of_method = |(name, paths): (String, Vec<PathTrial>)| {
        let problems = describe(class, paths).into_iter();
        problems.map(move |problem| Objection {
            name: name.clone(),
            problem,
        })
    };
    by_name.into_iter().flat_map(of_method).collect()
}

/// A problem for each reason, beginning with the one that stops most workflows.
fn describe(class: &str, paths: Vec<PathTrial>) -> Vec<Problem> {
    let mut by_reason = BTreeMap::new();
    for path in paths {
        let Some(example) = path.failure else {
            continue;
        };
        let pause = by_reason.entry(example.detail.clone()).or_insert(Pause {
            workflows: 0,
            is_estimate: false,
            example,
        });
        pause.workflows += path.failed * path.workflows / path.replayed;
        pause.is_estimate |= path.replayed < path.workflows;
    }

    let mut pauses: Vec<_> = by_reason.into_values().collect();
    pauses.sort_by_key(|pause| std::cmp::Reverse(pause.workflows));
    let others = pauses.split_off(pauses.len().min(LISTED_MAX));
    let mut problems: Vec<_> = pauses
        .into_iter()
        .map(|it| it.into_problem(class))
        .collect();
    if !others.is_empty() {
        let count: u64 = others.iter().map(|pause| pause.workflows).sum();
        let detail = format!("{count} more of {class} would pause for other reasons");
        problems.push(Problem::not_run(Code::Conflict, detail));
    }
    problems
}

impl Pause {
    fn into_problem(self, class: &str) -> Problem {
        let Problem {
            subject, detail, ..
        } = &self.example;
        let about = if self.is_estimate { "about " } else { "" };
        let plural = if self.workflows == 1 { "" } else { "s" };
        let detail = format!(
            "{about}{} waiting workflow{plural} of {class} would pause, such as {subject}: {}",
            self.workflows,
            detail.trim_end_matches(oprc_wasm::NOTHING_WRITTEN)
        );
        let hint = match self.example.kind() {
            Code::NondeterministicReplay => DECLARE,
            _ => "correct the code, or wait until these workflows have ended",
        };
        Problem {
            backtrace: self.example.backtrace,
            ..Problem::not_run(Code::Conflict, detail).hint(hint)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(workflows: u64, replayed: u64, failed: u64, reason: &str) -> PathTrial {
        let failure = Problem::new(Code::NondeterministicReplay, reason).on("invoke", "C/1.m");
        PathTrial {
            workflows,
            replayed,
            failed,
            failure: (failed > 0).then_some(failure),
        }
    }

    #[test]
    fn paths_with_one_reason_are_added_and_samples_are_projected() {
        let paths = [
            path(1, 1, 1, "rare"),
            path(50, 50, 0, ""),
            path(1_000, 200, 100, "common"),
            path(7, 7, 7, "common"),
        ];
        let problems = describe("C", paths.into());
        let details: Vec<_> = problems.iter().map(|it| it.detail.as_str()).collect();
        assert_eq!(
            details,
            [
                "about 507 waiting workflows of C would pause, such as C/1.m: common",
                "1 waiting workflow of C would pause, such as C/1.m: rare"
            ]
        );
    }
}
