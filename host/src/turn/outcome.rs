//! What a turn came to, and how each kind of caller reads it.

use oprc_odgm::{StoredOutcome, StoredResult};
use oprc_types::error::{Code, Problem};
use oprc_types::wire::{Invoked, Tag, Written};

/// The result of a turn that is committed, or that wrote nothing and saw only committed state.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct TurnOutcome {
    pub(super) reply: TurnReply,
    /// The object after the turn. `None` if it does not exist.
    pub(super) tag: Option<Tag>,
    /// The call took effect in an earlier attempt, and this is its stored outcome.
    pub(super) replayed: bool,
}

/// What the body of a turn gave. Versions in it are not set: [`TurnOutcome::tag`] has them.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum TurnReply {
    /// A method's result.
    Invoked(Invoked),
    /// A write from outside.
    Written(Written),
}

impl TurnReply {
    /// The form in which an outcome stores the reply.
    pub(super) fn to_stored(&self) -> StoredResult {
        match self {
            Self::Invoked(invoked) => StoredResult::Invoked(invoked.clone()),
            Self::Written(written) => StoredResult::Written(*written),
        }
    }
}

impl TurnOutcome {
    /// Reads the stored outcome of a call that took effect before.
    ///
    /// # Errors
    /// The problem that the call failed with; `payload-too-large` if its result is not stored, or
    /// `nondeterministic-rerun` if a turn needs it.
    pub(crate) fn replay(stored: StoredOutcome) -> Result<Self, Problem> {
        let reply = match stored.outcome.result {
            Some(StoredResult::Invoked(invoked)) => TurnReply::Invoked(invoked),
            Some(StoredResult::Written(written)) => TurnReply::Written(written),
            Some(StoredResult::Failed(problem)) => {
                return Err(Problem {
                    replayed: true,
                    ..problem
                });
            }
            Some(StoredResult::TooLarge(bytes)) => {
                return Err(no_result(bytes, "was too large to be stored"));
            }
            Some(StoredResult::Dropped(bytes)) if stored.outcome.is_nested => {
                return Err(lost_answer(bytes));
            }
            Some(StoredResult::Dropped(bytes)) => {
                return Err(no_result(
                    bytes,
                    "was not stored, because the disk was full",
                ));
            }
            None => return Err(unexpected_kind()),
        };
        Ok(Self {
            reply,
            tag: stored.tag,
            replayed: true,
        })
    }

    /// The outcome for the caller of a method.
    ///
    /// # Errors
    /// `internal` for the outcome of a write.
    pub(crate) fn into_invoked(self) -> Result<Invoked, Problem> {
        let TurnReply::Invoked(invoked) = self.reply else {
            return Err(unexpected_kind());
        };
        let version = Some(self.tag.map_or(0, |tag| tag.version));
        Ok(Invoked {
            version,
            replayed: self.replayed,
            ..invoked
        })
    }

    /// The outcome for a client that wrote fields.
    ///
    /// # Errors
    /// `internal` for the outcome of a method.
    pub(crate) fn into_written(self) -> Result<Written, Problem> {
        let TurnReply::Written(written) = self.reply else {
            return Err(unexpected_kind());
        };
        Ok(Written {
            tag: self.tag,
            replayed: self.replayed,
            ..written
        })
    }
}

/// The call took effect, but only its id is stored.
fn no_result(bytes: u64, reason: &str) -> Problem {
    let detail = format!("the call took effect before; its result of {bytes} bytes {reason}");
    let problem = Problem::new(Code::PayloadTooLarge, detail).hint(
        "read the object to see the call's effect; a retry under another key would repeat it",
    );
    Problem {
        replayed: true,
        ..problem
    }
}

/// The calling turn has seen the result in an earlier run, and must not go on with another one.
fn lost_answer(bytes: u64) -> Problem {
    let detail =
        format!("the call took effect before, and its answer of {bytes} bytes is no longer stored");
    Problem::new(Code::NondeterministicRerun, detail)
}

fn unexpected_kind() -> Problem {
    Problem::new(
        Code::Internal,
        "the stored outcome of the call is of an unexpected kind",
    )
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use bytes::Bytes;
    use oprc_types::catalog::ClassLimits;
    use oprc_types::limits::STORED_RESULT_BYTES_MAX;
    use oprc_types::wire::Invoke;
    use tokio::time::Instant;

    use super::*;
    use crate::turn::idempotency::IdempotencyKey;

    /// Stores a result as a commit does, and reads it again.
    fn replayed(result: StoredResult) -> Result<Invoked, Problem> {
        let call = Invoke {
            invocation: "k".into(),
            keyed: true,
            ..Invoke::default()
        };
        let key = IdempotencyKey::of_call(&call, Instant::now()).unwrap();
        let outcome = key.outcome(result, &ClassLimits::default());
        let tag = Some(Tag {
            incarnation: 1,
            version: 3,
        });
        TurnOutcome::replay(StoredOutcome { outcome, tag }).and_then(TurnOutcome::into_invoked)
    }

    fn stored(payload: Bytes) -> StoredResult {
        TurnReply::Invoked(Invoked {
            payload: Some(payload),
            ..Invoked::default()
        })
        .to_stored()
    }

    #[test]
    fn replay_gives_the_same_result_with_the_version_of_its_commit() {
        let payload = Bytes::from_static(b"7");
        let again = replayed(stored(payload.clone()));
        let payload = Some(payload);
        assert_eq!(
            again,
            Ok(Invoked {
                payload,
                version: Some(3),
                replayed: true,
                ..Invoked::default()
            })
        );
        let failed = Problem::new(Code::FunctionError, "no");
        let again = replayed(StoredResult::Failed(failed.clone())).unwrap_err();
        assert_eq!(
            again,
            Problem {
                replayed: true,
                ..failed
            }
        );
    }

    #[test]
    fn oversized_result_is_not_stored() {
        let again = |bytes: usize| replayed(stored(vec![1; bytes].into()));
        // tags and lengths of the message and its payload
        let most = STORED_RESULT_BYTES_MAX - 8;
        assert_eq!(again(most).unwrap().payload.unwrap().len(), most);
        let problem = again(STORED_RESULT_BYTES_MAX).unwrap_err();
        assert_eq!(
            (problem.kind(), problem.replayed),
            (Code::PayloadTooLarge, true)
        );
        let failed = Problem {
            error: "x".repeat(STORED_RESULT_BYTES_MAX),
            ..Problem::new(Code::FunctionError, "no")
        };
        let again = replayed(StoredResult::Failed(failed)).unwrap_err();
        assert_eq!(
            (again.kind(), again.error.as_str()),
            (Code::FunctionError, "null")
        );
    }
}
