//! Calls one method on many objects, a few at a time, for `oprc class each` and `oprc class
//! upgrade`.

use std::future::ready;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use indicatif::ProgressBar;
use oprc_types::id::ClassName;
use oprc_types::invocation_id::split_invocation_id;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::arguments::address::class_path;
use crate::client::own_key::own_key;
use crate::client::{Client, is_passing, retried};
use crate::failure::{Failure, Result};
use crate::problem::Problem;
use crate::terminal::message;

/// Objects that are called at the same time, by default. Few, so that the calls of users keep most
/// of the hosts.
pub(super) const CONCURRENT_OBJECTS: u16 = 8;
/// How long a request is repeated while the server restarts, elects a leader or is overloaded.
pub(super) const RETRY_TIME: Duration = Duration::from_mins(1);
/// How long after a `call-timeout` further attempts begin. It is short, because each object of a
/// run can need this time.
const TIMEOUT_RETRY_TIME: Duration = Duration::from_secs(3);
const TIMEOUT_RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The object that checks name. It need not exist, and no check creates or changes it.
pub(super) const CHECKED_ID: &str = "oprc-check";

/// What all calls have in common.
pub(super) struct BulkCalls<'a> {
    pub(super) client: &'a Client,
    pub(super) class: &'a ClassName,
    pub(super) method: &'a str,
    pub(super) media_type: &'static str,
    pub(super) arguments: Bytes,
    pub(super) concurrency: usize,
    /// Once it is cancelled, no further call begins.
    pub(super) interruption: CancellationToken,
}

/// The call of one object.
pub(super) struct Call {
    pub(super) id: String,
    /// The idempotency key. Only a method that can safely run twice has none.
    pub(super) key: Option<String>,
    pub(super) condition: Condition,
}

/// When the host runs the method, unless it has stored an outcome under the call's key.
#[derive(Clone)]
pub(super) enum Condition {
    Always,
    /// If the object matches this value of `If-Match`.
    IfMatch(String),
    /// Never. The call only asks for a stored outcome, and checks the method and its arguments.
    Never,
}

/// How the call of one object has ended.
pub(super) enum Outcome {
    Done,
    /// The condition does not hold, so the method has not run.
    Refused,
    /// The member `object` of the problem has the id.
    Failed(Box<Problem>),
    /// A failure that ends all calls has hidden the outcome.
    Undecided,
}

impl BulkCalls<'_> {
    /// Sends the calls in their order, and passes the id and the outcome of each sent call to
    /// `receive`.
    ///
    /// # Errors
    /// A failure that is not one object's, or the interruption. The calls in flight end first.
    pub(super) async fn send_all(
        &self,
        calls: Vec<Call>,
        mut receive: impl FnMut(String, Outcome),
    ) -> Result<()> {
        let halt = self.interruption.child_token();
        let mut sent = stream::iter(calls)
            .take_while(|_| ready(!halt.is_cancelled()))
            .map(|call| async move { (self.outcome_of(&call).await, call.id) })
            .buffer_unordered(self.concurrency);
        let mut first_failure = None;
        while let Some((outcome, id)) = sent.next().await {
            let outcome = outcome.unwrap_or_else(|failure| {
                halt.cancel();
                first_failure.get_or_insert(failure);
                Outcome::Undecided
            });
            receive(id, outcome);
        }
        first_failure.map_or_else(|| self.check_interruption(), Err)
    }

    /// Fails if the user has interrupted the command.
    pub(super) fn check_interruption(&self) -> Result<()> {
        if self.interruption.is_cancelled() {
            return Err(interrupted());
        }
        Ok(())
    }

    /// Checks that the class accepts the call, without running it. Returns the name of the caller,
    /// which the server adds to each idempotency key.
    pub(super) async fn check(&self) -> Result<String> {
        let call = Call {
            id: CHECKED_ID.to_owned(),
            key: Some(own_key()),
            condition: Condition::Never,
        };
        match self.send(&call).await {
            Err(Failure::Problem(problem)) if problem.member("code") == "version-mismatch" => {
                let invocation = problem.invocation.unwrap_or_default();
                Ok(split_invocation_id(&invocation).1.to_owned())
            }
            // Wrong arguments concern the method, and the user does not know the checked object.
            Err(Failure::Problem(mut problem)) if problem.member("code") == "invalid" => {
                problem.set_member("subject", &format!("{}.{}", self.class, self.method));
                Err(Failure::Problem(problem))
            }
            Err(failure) => Err(failure),
            Ok(()) => Err(Failure::unexpected("a precondition was ignored")),
        }
    }

    /// Prints the failure of one object above the progress bar.
    pub(super) fn report(&self, problem: &Problem, progress: &ProgressBar) {
        let failure = Failure::Problem(Box::new(problem.clone()));
        progress.suspend(|| message::failure(&failure, self.client.prints_json));
    }

    async fn outcome_of(&self, call: &Call) -> Result<Outcome> {
        let failure = match self.send_until_decided(call).await {
            Ok(()) => return Ok(Outcome::Done),
            Err(failure) if has_only_lost_its_result(&failure) => return Ok(Outcome::Done),
            Err(failure) if failure.code() == "version-mismatch" => return Ok(Outcome::Refused),
            Err(failure) => failure,
        };
        let is_own = !is_passing(&failure) && !self.concerns_class(call, &failure).await;
        match failure {
            Failure::Problem(mut problem) if is_own => {
                problem.object = Some(call.id.clone());
                problem.set_member("object", &call.id);
                Ok(Outcome::Failed(problem))
            }
            failure => Err(failure),
        }
    }

    /// Whether the other objects would fail too. A method can also get a code such as `denied` from
    /// a nested call, and one such object must not block the others for ever.
    async fn concerns_class(&self, call: &Call, failure: &Failure) -> bool {
        let can_check = call.key.is_some() && failure.code() != "disk-full";
        failure.concerns_class() && !(can_check && self.check().await.is_ok())
    }

    /// Sends a call, and repeats it with the same key after a `call-timeout`, because the host can
    /// still replay and commit that turn. Returns the timeout unless a later attempt succeeds: a
    /// later refusal or failure does not undo the nested calls of the first attempt.
    async fn send_until_decided(&self, call: &Call) -> Result<()> {
        let timeout = match self.send(call).await {
            Err(failure) if failure.code() == "call-timeout" && call.key.is_some() => failure,
            result => return result,
        };
        let end = Instant::now() + TIMEOUT_RETRY_TIME;
        while Instant::now() < end {
            sleep(TIMEOUT_RETRY_PAUSE).await;
            match self.send(call).await {
                Err(failure) if failure.code() == "call-timeout" => {}
                Err(failure) if !is_passing(&failure) && !has_only_lost_its_result(&failure) => {
                    break;
                }
                result => return result,
            }
        }
        Err(timeout)
    }

    async fn send(&self, call: &Call) -> Result<()> {
        let (if_match, if_none_match) = match &call.condition {
            Condition::Always => (None, None),
            Condition::IfMatch(etag) => (Some(etag.as_str()), None),
            Condition::Never => (Some("*"), Some("*")),
        };
        let path = class_path(self.class, &["objects", &call.id, "invoke", self.method]);
        let request = (self.client.post(&path))
            .header("Idempotency-Key", call.key.as_deref())
            .header("If-Match", if_match)
            .header("If-None-Match", if_none_match)
            .body(self.media_type, self.arguments.clone());
        let response = retried(RETRY_TIME, is_passing, || request.send()).await;
        response.map(drop)
    }
}

/// Whether the call has succeeded earlier, and its result is not stored. A method that has
/// committed nothing can pass on the same words from a nested call.
fn has_only_lost_its_result(failure: &Failure) -> bool {
    let Failure::Problem(problem) = failure else {
        return false;
    };
    let detail = problem.member("detail");
    detail.starts_with("the call took effect before")
        && !detail.contains("it committed nothing itself")
}

/// The failure of a command that the user has interrupted.
pub(super) fn interrupted() -> Failure {
    Failure::Unsuccessful(
        "the command was interrupted".to_owned(),
        "repeat the same command to continue",
    )
}

#[cfg(test)]
mod tests {
    use oprc_types::error::Code;

    use super::*;

    #[test]
    fn call_that_took_effect_before_is_done_with_any_code() {
        let is_done = |code: Code, detail: &'static str| {
            let problem: Problem = oprc_types::error::Problem::new(code, detail).into();
            has_only_lost_its_result(&Failure::Problem(Box::new(problem)))
        };
        let lost = "the call took effect before; its result is gone";
        assert!(is_done(Code::PayloadTooLarge, lost));
        assert!(is_done(Code::Conflict, lost));
        assert!(!is_done(Code::Conflict, "the call failed before"));
        let nested = "the call took effect before; it committed nothing itself, but a call did";
        assert!(!is_done(Code::NondeterministicReplay, nested));
    }
}
