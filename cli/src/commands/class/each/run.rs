//! Calls the matching objects batch by batch, so that each call takes effect once.
//!
//! The walk never returns to an id, so each object enters [`Progress::batch`] once. Its states are:
//!
//! ```text
//! waiting --(its key is saved)--> in doubt --> called, failed or unknown
//!   |  ^                             |
//!   |  +--(precondition has failed)--+
//!   +--(deleted, or no longer matches)--> skipped
//! ```
//!
//! After a crash, the command asks for the stored outcome of each object in doubt. Its key is a
//! temporary one that ends before the outcome expires. So the host either has the outcome, knows
//! that the call has not run, or answers `key-expired`, and the object is then reported as unknown.
//!
//! A pass that ends with failures keeps its record. The next command begins another pass, in which
//! only the failed objects wait again.
//!
//! [`Progress::batch`]: super::record::Progress::batch

use std::collections::BTreeSet;
use std::time::Duration;

use indicatif::ProgressBar;
use oprc_gateway::documents::ClassDocument;
use oprc_types::clock::now_ms;
use oprc_types::error::Code;
use oprc_types::id::Digest;
use oprc_types::invocation_id::temporary_key;
use oprc_types::limits::IDEMPOTENCY_RETENTION_HOURS;
use serde_json::json;
use tokio::signal::ctrl_c;
use tokio::time::timeout;

use super::effects::with_known_effects;
use super::preconditions;
use super::record::{Counts, Record, is_unknown};
use crate::client::{is_passing, retried};
use crate::commands::class::bulk_calls::{
    BulkCalls, Call, Condition, Outcome, RETRY_TIME, interrupted,
};
use crate::commands::class::describe::read_class;
use crate::commands::selection::Selection;
use crate::failure::{Failure, Result};
use crate::problem::Problem;
use crate::terminal::output::{self, counted};

/// The objects of a batch. A crash leaves at most this many in doubt.
const BATCH_OBJECTS: usize = 200;
/// How often an object may change between the check of the conditions and its call.
const ATTEMPTS_MAX: usize = 20;
/// How long before the expiry of its outcome a key ends. It exceeds the error of the local clock.
const KEY_MARGIN_MS: u64 = 30 * 60_000;
const HOUR_MS: u64 = 3_600_000;
/// How long the calls in flight may take after Ctrl-C.
const INTERRUPTION_GRACE: Duration = Duration::from_secs(10);

/// One pass over the objects that a run has still to call.
struct Pass<'a> {
    calls: &'a BulkCalls<'a>,
    selection: &'a Selection<'a>,
    record: &'a mut Record,
    /// The class at the start of the command.
    class: &'a ClassDocument,
    progress: ProgressBar,
}

/// Begins or continues the run of `record`, and prints its counts.
///
/// # Errors
/// The run is interrupted, or has objects that have failed or are unknown. Its record then stays.
pub(super) async fn run(
    calls: &BulkCalls<'_>,
    selection: &Selection<'_>,
    record: &mut Record,
    class: &ClassDocument,
) -> Result<()> {
    let client = calls.client;
    if record.is_stored() {
        client.note("note: continuing the unfinished run of this command");
    }
    let pass = Pass {
        calls,
        selection,
        record,
        class,
        progress: output::status_line(),
    };
    let interruption = async {
        if ctrl_c().await.is_err() {
            std::future::pending::<()>().await;
        }
        calls.interruption.cancel();
        drop(timeout(INTERRUPTION_GRACE, ctrl_c()).await);
    };
    let result = tokio::select! {
        result = Box::pin(pass.call_all()) => result,
        () = interruption => Err(interrupted()),
    };

    let counts = &record.progress.counts;
    let failure = failure_of(counts);
    let is_complete = result.is_ok() && failure.is_none();
    let text = summary(calls, counts);
    let mut document = json!(counts);
    document["complete"] = is_complete.into();
    match &result {
        Ok(()) if is_complete => _ = record.remove()?,
        Ok(()) => record.end_pass()?,
        Err(_) => {
            record.save()?;
            client.note("note: the progress is saved, and the same command continues the run");
        }
    }
    let printed = client.print(&document, &text);
    result.and(failure.map_or(printed, Err))
}

impl Pass<'_> {
    async fn call_all(mut self) -> Result<()> {
        let report = |failure: &Problem| self.calls.report(failure, &self.progress);
        self.record.for_each_failure(report)?;
        self.resolve_doubts().await?;
        self.call_batch().await?;
        self.retry_failures().await?;
        self.progress.finish_and_clear();
        if self.record.progress.is_walked {
            return Ok(());
        }

        let mut walk = self.selection.walk_after(&self.record.progress.walked_to);
        self.progress = walk.progress().clone();
        while let Some(items) = walk.next_items().await? {
            for batch in items.chunks(BATCH_OBJECTS) {
                let progress = &mut self.record.progress;
                for item in batch {
                    progress.batch.insert(item.id.clone(), None);
                    progress.walked_to.clone_from(&item.id);
                }
                self.call_batch().await?;
            }
            self.calls.check_interruption()?;
        }
        self.record.progress.is_walked = true;
        Ok(())
    }

    /// Asks for the outcomes of the calls that an earlier command may have sent. This precedes the
    /// check of the conditions, because a repaired object may no longer match.
    async fn resolve_doubts(&mut self) -> Result<()> {
        let batch = self.record.progress.batch.iter();
        let in_doubt = batch.filter(|(_, key)| key.is_some());
        let questions = in_doubt.map(|(id, key)| Call {
            id: id.clone(),
            key: key.clone(),
            condition: Condition::Never,
        });
        let (questions, calls) = (questions.collect(), self.calls);
        let receive = |id: String, outcome| match outcome {
            // The earlier request can still arrive, so the call keeps its key.
            Outcome::Refused => {}
            outcome => self.settle(&id, outcome),
        };
        calls.send_all(questions, receive).await
    }

    /// Calls the objects that have failed in the previous pass.
    async fn retry_failures(&mut self) -> Result<()> {
        loop {
            let failures = self.record.take_earlier_failures(BATCH_OBJECTS)?;
            if failures.is_empty() {
                return Ok(());
            }
            for failure in failures {
                if is_unknown(&failure) {
                    self.fail(&failure);
                } else {
                    let id = failure.member("object").to_owned();
                    self.record.progress.batch.insert(id, None);
                }
            }
            self.record.save()?;
            self.call_batch().await?;
        }
    }

    /// Calls the objects of the batch until it is empty.
    async fn call_batch(&mut self) -> Result<()> {
        if self.record.progress.batch.is_empty() {
            return Ok(());
        }
        for _ in 0..ATTEMPTS_MAX {
            self.attempt_batch().await?;
            if self.record.progress.batch.is_empty() {
                break;
            }
        }
        for id in std::mem::take(&mut self.record.progress.batch).into_keys() {
            let failure = keeps_changing(self.calls, &id);
            self.fail(&failure);
        }
        let called = self.record.progress.counts.called;
        self.progress.set_message(format!("{called} called"));
        self.record.save()
    }

    /// Checks the conditions again, and calls the objects that match. An object that changes in
    /// between stays in the batch.
    async fn attempt_batch(&mut self) -> Result<()> {
        let calls = self.calls;
        let until_ms = self.end_of_keys().await?;
        let ids = self.record.progress.batch.keys().cloned().collect();
        let preconditions = preconditions::read(self.selection, ids, calls.concurrency).await?;

        let progress = &mut self.record.progress;
        progress.counts.skipped += (progress.batch.len() - preconditions.len()) as u64;
        progress
            .batch
            .retain(|id, _| preconditions.contains_key(id));
        let mut unsent = BTreeSet::new();
        let mut due = Vec::new();
        for ((id, key), if_match) in progress.batch.iter_mut().zip(preconditions.into_values()) {
            if key.is_none() {
                let unique = format!("{}-{}", progress.run, Digest::of(id.as_bytes()));
                *key = Some(temporary_key(until_ms, &unique));
                unsent.insert(id.clone());
            }
            due.push(Call {
                id: id.clone(),
                key: key.clone(),
                condition: Condition::IfMatch(if_match),
            });
        }
        self.record.save()?;

        let receive = |id: String, outcome| {
            unsent.remove(&id);
            self.settle(&id, outcome);
        };
        let result = calls.send_all(due, receive).await;
        let waiting = unsent.into_iter().map(|id| (id, None));
        self.record.progress.batch.extend(waiting);
        result
    }

    /// The time at which new keys end. It reads the class again, because a deployment can shorten
    /// the retention of outcomes.
    async fn end_of_keys(&self) -> Result<u64> {
        let read = || read_class(self.calls.client, self.calls.class);
        let class = retried(RETRY_TIME, is_passing, read).await?;
        if class.identity != self.class.identity {
            return Err(Failure::Unsuccessful(
                format!("{} was purged or restored during the run", class.class),
                "check its objects; the same command would begin a new run",
            ));
        }
        let setting = IDEMPOTENCY_RETENTION_HOURS;
        let hours = class.limits.get(setting.key).filter(|hours| **hours > 0);
        Ok(now_ms() + hours.unwrap_or(&setting.default) * HOUR_MS - KEY_MARGIN_MS)
    }

    /// Moves an object of the batch to its next state.
    fn settle(&mut self, id: &str, outcome: Outcome) {
        let progress = &mut self.record.progress;
        match outcome {
            Outcome::Undecided => {}
            Outcome::Refused if self.selection.has_conditions() => {
                progress.batch.insert(id.to_owned(), None);
            }
            Outcome::Refused => {
                progress.batch.remove(id);
                progress.counts.skipped += 1;
            }
            Outcome::Failed(problem) => {
                progress.batch.remove(id);
                self.fail(&with_known_effects(*problem));
            }
            Outcome::Done => {
                progress.batch.remove(id);
                progress.counts.called += 1;
            }
        }
    }

    fn fail(&mut self, failure: &Problem) {
        self.calls.report(failure, &self.progress);
        self.record.add_failure(failure);
    }
}

fn keeps_changing(calls: &BulkCalls<'_>, id: &str) -> Problem {
    let detail = format!(
        "the object has changed {ATTEMPTS_MAX} times between the check of the conditions and the call"
    );
    let mut problem: Problem = oprc_types::error::Problem::new(Code::Conflict, detail)
        .hint("repeat the command when the object is less busy, or call it with `oprc invoke`")
        .on("invoke", format!("{}/{id}.{}", calls.class, calls.method))
        .into();
    problem.set_member("object", id);
    problem
}

fn summary(calls: &BulkCalls<'_>, counts: &Counts) -> String {
    let objects = counted(counts.called, "object");
    let mut parts = vec![format!(
        "called {} on {objects} of {}",
        calls.method, calls.class
    )];
    let others = [
        (counts.skipped, "skipped (deleted or no longer matching)"),
        (counts.failed, "failed"),
        (counts.unknown, "unknown"),
    ];
    let present = others.iter().filter(|(count, _)| *count > 0);
    parts.extend(present.map(|(count, what)| format!("{count} {what}")));
    parts.join(", ")
}

/// The failure of the command after a pass with these counts.
fn failure_of(counts: &Counts) -> Option<Failure> {
    if counts.failed > 0 {
        return Some(Failure::Unsuccessful(
            format!("{} failed", counted(counts.failed, "call")),
            "remove the causes and repeat the same command, which calls only the failed objects",
        ));
    }
    let calls = counted(counts.unknown, "call");
    (counts.unknown > 0).then(|| {
        Failure::Unsuccessful(
            format!("{calls} may have taken effect, wholly or in part"),
            "the command never repeats such a call; check the objects above, and then end the run by adding --forget",
        )
    })
}
