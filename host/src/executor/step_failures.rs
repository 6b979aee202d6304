//! The failures of a workflow's steps, as lines for the log of its class. A step can fail in
//! another class, whose log does not say which workflow is held up.

use oprc_odgm::{JobAddress, Progress};
use oprc_types::wire::JobKind;
use oprc_wasm::{NOTHING_WRITTEN, WorkflowSteps as _};

use crate::turn::snapshot::TurnSnapshot;
use crate::workflows::replay::Replay;

/// A line for each failure that this turn is the first to see.
pub(super) fn new_step_failures(
    replay: &Replay,
    progress: &Progress,
    snapshot: &TurnSnapshot,
) -> Vec<String> {
    let line = |step: &str, how: &str, reason: &str| {
        let reason = reason.trim_end_matches(NOTHING_WRITTEN);
        format!("the step `{step}` failed{how}: {reason}")
    };
    let ended = replay.failed_steps().into_iter();
    let mut lines: Vec<_> = ended.map(|(step, why)| line(&step, "", &why)).collect();

    let Some(failure) = &progress.failure else {
        return lines;
    };
    // Each turn repeats a failed attempt in its progress, until the next attempt has ended.
    let job = snapshot.location.partition.messages().job(JobAddress {
        class: progress.class,
        kind: JobKind::Workflow,
        object: snapshot.object.as_str(),
        name: replay.id(),
    });
    let is_known = job.ok().flatten().is_some_and(|job| {
        let attempts = job.step_failure.map(|earlier| earlier.attempts);
        job.step == progress.step && attempts == Some(failure.attempts)
    });
    if !is_known {
        let how = match failure.retry_at_ms {
            Some(_) => format!(" in attempt {}", failure.attempts),
            None => format!(" in attempt {}, and is paused", failure.attempts),
        };
        lines.push(line(&progress.step, &how, &failure.problem.detail));
    }
    lines
}
