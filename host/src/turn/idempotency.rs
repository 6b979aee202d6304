//! Deduplication of calls: the key under which a call takes effect once, and the outcome that is
//! stored with its commit.
//!
//! A client that sends its own `Idempotency-Key` gets the same answer again, also if the call wrote
//! nothing or failed. Invocation ids of gateways protect only the gateway's own retries: their
//! outcomes are stored for a short time, and only if the call took effect.
//!
//! Our clients make up [temporary keys](oprc_types::invocation_id). For a synchronous call, such a
//! key ends a minute after its time. Later attempts are refused, so its outcome can expire then.

use bytes::Bytes;
use oprc_odgm::{CommitOutcome, PlannedOutcome, StoredOutcome, StoredResult};
use oprc_types::catalog::ClassLimits;
use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassId;
use oprc_types::invocation_id::{key_until_ms, split_invocation_id};
use oprc_types::limits::{
    IDEMPOTENCY_RETENTION_HOURS, NESTED_CALL_RETENTION_MS, RETENTION_PAST_DEADLINE_MS,
    STORED_RESULT_BYTES_MAX,
};
use oprc_types::loose_names;
use oprc_types::wire::{Invoke, Invoked, Tag, WriteObject, Written};
use oprc_wasm::journal::hash_parts;
use prost::Message as _;
use sha2::Digest as _;
use tokio::time::Instant;

use super::snapshot::TurnSnapshot;
use crate::mailbox::MailboxTicket;

/// How long after its time a temporary key still begins a call. This covers the delay of a request,
/// and a client whose clock is somewhat behind.
const TEMPORARY_KEY_MARGIN_MS: u64 = 60_000;

/// Ends the id of a task's call whose arguments contain the run's readings of the clock.
/// The id already depends on the rest of the arguments, so the fingerprint leaves them out. Such
/// ids need `Feature::TimelessRequestKeys`.
pub(crate) const TIMELESS_ID_SUFFIX: &str = "-timeless";

/// Identifies a call that takes effect once.
pub(crate) struct IdempotencyKey<'a> {
    invocation: &'a str,
    origin: KeyOrigin,
    /// Distinguishes this call from another one under the same key. Empty if its origin never
    /// reuses a key.
    fingerprint: Bytes,
    /// A turn has made the call, whatever its origin.
    is_nested: bool,
    /// The replay of a durable turn waits for the call.
    is_for_replay: bool,
    /// The partition's time from which no attempt begins, if the key is temporary.
    end_ms: Option<u64>,
    deadline: Instant,
}

/// Who chose an idempotency key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum KeyOrigin {
    /// A client. It may repeat the call hours later.
    Client,
    /// A turn that calls this one. It repeats the call if it is run again.
    Turn,
    /// A gateway, for its own retries. It never uses a key twice.
    Gateway,
}

impl<'a> IdempotencyKey<'a> {
    /// The key of a call. `None` if it has no invocation id.
    pub(crate) fn of_call(invoke: &'a Invoke, deadline: Instant) -> Option<Self> {
        let is_nested = !invoke.chain.is_empty();
        let mut key = Self::new(&invoke.invocation, invoke.keyed, is_nested, deadline)?;
        key.is_for_replay = invoke.chain.iter().any(|caller| caller.is_replay);
        if key.origin != KeyOrigin::Gateway {
            let is_timeless = is_nested && invoke.invocation.ends_with(TIMELESS_ID_SUFFIX);
            key.fingerprint = fingerprint(&[
                &loose_names::identity(&invoke.method),
                if is_timeless { &[] } else { &invoke.payload },
                &invoke.form.to_le_bytes(),
                &invoke.result_form.to_le_bytes(),
                invoke.caller.as_bytes(),
            ]);
        }
        Some(key)
    }

    /// The key of a write from outside. `None` if it has no invocation id.
    pub(crate) fn of_write(write: &'a WriteObject, deadline: Instant) -> Option<Self> {
        let mut key = Self::new(&write.invocation, write.keyed, false, deadline)?;
        if key.origin != KeyOrigin::Gateway {
            let own = WriteObject {
                revision: 0,
                invocation: String::new(),
                consistency: 0,
                class_id: ClassId::NONE,
                ..write.clone()
            };
            key.fingerprint = fingerprint(&[b"", &own.encode_to_vec()]);
        }
        Some(key)
    }

    fn new(invocation: &'a str, keyed: bool, is_nested: bool, deadline: Instant) -> Option<Self> {
        let origin = match (keyed, is_nested) {
            (true, _) => KeyOrigin::Client,
            (false, true) => KeyOrigin::Turn,
            (false, false) => KeyOrigin::Gateway,
        };
        (!invocation.is_empty()).then_some(Self {
            invocation,
            origin,
            fingerprint: Bytes::new(),
            is_nested,
            is_for_replay: false,
            end_ms: end_ms(invocation).filter(|_| keyed && !is_nested),
            deadline,
        })
    }

    /// The same key for an asynchronous call, which may run and be asked for much later.
    pub(crate) fn lasting(self) -> Self {
        Self {
            end_ms: None,
            ..self
        }
    }

    /// Checks that a call without a stored outcome may begin. `now_ms` reads the partition's clock.
    ///
    /// # Errors
    /// `key-expired` if the key has ended, because its outcome may have expired.
    pub(crate) fn check_not_ended(&self, now_ms: impl FnOnce() -> u64) -> Result<(), Problem> {
        if self.end_ms.is_none_or(|end_ms| now_ms() < end_ms) {
            return Ok(());
        }
        let (key, _) = split_invocation_id(self.invocation);
        let detail = format!("the time of the key {key:?} is over, so this attempt was not run");
        let hint = "an earlier attempt may have taken effect; if there was none, check the \
                    client's clock, or send a key that does not begin with `until-`";
        Err(Problem::not_run(Code::KeyExpired, detail)
            .public()
            .hint(hint))
    }

    /// Lets the outcome of a temporary key expire when no attempt can ask for it any more. The
    /// output of tasks is found by their outcome, so that remains.
    pub(crate) fn limit_retention(&self, outcome: &mut CommitOutcome, now_ms: u64) {
        if let Some(end_ms) = self.end_ms.filter(|_| outcome.tasks.is_none()) {
            let needed_ms = end_ms.saturating_sub(now_ms) + RETENTION_PAST_DEADLINE_MS;
            outcome.retention_ms = outcome.retention_ms.min(needed_ms);
        }
    }

    /// The invocation id.
    pub(crate) fn invocation(&self) -> &'a str {
        self.invocation
    }

    /// Distinguishes the call from another one under the same key.
    pub(crate) fn fingerprint(&self) -> &Bytes {
        &self.fingerprint
    }

    /// Whether a client has made the call itself, and has chosen the key.
    pub(crate) fn is_from_client(&self) -> bool {
        self.origin == KeyOrigin::Client && !self.is_nested
    }

    /// Whether the outcome is stored also if the call wrote nothing or failed.
    pub(crate) fn stores_every_outcome(&self) -> bool {
        self.origin != KeyOrigin::Gateway
    }

    /// How long the outcome of the call is stored.
    pub(crate) fn retention_ms(&self, limits: &ClassLimits) -> u64 {
        match self.origin {
            KeyOrigin::Client => client_retention_ms(limits),
            KeyOrigin::Turn => NESTED_CALL_RETENTION_MS,
            KeyOrigin::Gateway => {
                let left = self.deadline.saturating_duration_since(Instant::now());
                left.as_millis() as u64 + RETENTION_PAST_DEADLINE_MS
            }
        }
    }

    /// What the commit stores, for a call with this result.
    pub(crate) fn outcome(&self, result: StoredResult, limits: &ClassLimits) -> CommitOutcome {
        CommitOutcome {
            fingerprint: self.fingerprint.clone(),
            retention_ms: self.retention_ms(limits),
            result: Some(bounded(result)),
            is_nested: self.is_nested,
            tasks: None,
        }
    }

    /// Checks that a stored outcome belongs to this call.
    ///
    /// # Errors
    /// `idempotency-mismatch` if it belongs to another call under the same key.
    pub(crate) fn check(&self, stored: &StoredOutcome) -> Result<(), Problem> {
        if stored.outcome.fingerprint == self.fingerprint {
            return Ok(());
        }
        Err(key_mismatch(self.invocation))
    }
}

/// When the temporary key of an invocation id ends. `None` for any other key.
fn end_ms(invocation: &str) -> Option<u64> {
    Some(key_until_ms(invocation)? + TEMPORARY_KEY_MARGIN_MS)
}

/// Whether the client of a synchronous call can repeat it for longer than nested calls keep their
/// outcomes by default.
pub(crate) fn has_lasting_key(invoke: &Invoke) -> bool {
    // Half of the time covers the differences between clocks.
    let ends_soon = |end_ms| end_ms < now_ms() + NESTED_CALL_RETENTION_MS / 2;
    let is_of_method = invoke.object.is_some() && invoke.chain.is_empty();
    invoke.keyed && !(is_of_method && end_ms(&invoke.invocation).is_some_and(ends_soon))
}

/// The kind of outcome that the turn of a call will store. `None` if the call has no invocation id.
pub(crate) fn planned_outcome(invoke: &Invoke, limits: &ClassLimits) -> Option<PlannedOutcome> {
    // The ids of gateways are in the same space as those of nested calls.
    let retention_ms = if has_lasting_key(invoke) {
        client_retention_ms(limits)
    } else {
        NESTED_CALL_RETENTION_MS
    };
    (!invoke.invocation.is_empty()).then_some(PlannedOutcome {
        retention_ms,
        is_nested: !invoke.chain.is_empty(),
    })
}

/// How long the outcome of a call under a client's key is stored.
pub(crate) fn client_retention_ms(limits: &ClassLimits) -> u64 {
    let hours = match limits.idempotency_retention_hours {
        0 => IDEMPOTENCY_RETENTION_HOURS.default,
        hours => hours,
    };
    hours * 3_600_000
}

/// The error for a key that another call has used.
pub(crate) fn key_mismatch(invocation: &str) -> Problem {
    let (key, _) = split_invocation_id(invocation);
    let detail =
        format!("another call, or the same with another payload, was made under the key {key:?}");
    Problem::not_run(Code::IdempotencyMismatch, detail)
        .public()
        .hint("take a new key for each call, and repeat a key only to retry the same call")
}

/// Limits the size of a stored result. A result that is too large is replaced by its size.
fn bounded(result: StoredResult) -> StoredResult {
    let bytes = result.encoded_len();
    match result {
        result if bytes <= STORED_RESULT_BYTES_MAX => result,
        StoredResult::Invoked(invoked) => {
            StoredResult::TooLarge(invoked.payload.map_or(0, |payload| payload.len()) as u64)
        }
        StoredResult::Failed(problem) => {
            let detail = format!(
                "{} (the method's error was too large to be stored)",
                problem.detail
            );
            StoredResult::Failed(Problem {
                detail,
                error: "null".into(),
                backtrace: String::new(),
                ..problem
            })
        }
        result => result,
    }
}

/// SHA-256 over the parts, each preceded by its length.
pub(crate) fn fingerprint(parts: &[&[u8]]) -> Bytes {
    Bytes::copy_from_slice(&hash_parts(parts).finalize())
}

/// What is known of a call before an attempt.
pub(crate) enum DuplicateCheck {
    /// Nothing: the attempt may begin.
    New,
    /// The call took effect.
    Duplicate(Box<TurnOutcome>),
    /// Check again from a new snapshot: an earlier commit of the same call was in flight and is
    /// decided now, or the snapshot cannot be built on.
    Again,
}

/// Looks whether the call of `key` took effect, and waits for its commit if one is in flight.
///
/// # Errors
/// `idempotency-mismatch`; the stored failure of the call; what ends the wait for a commit in
/// flight.
pub(crate) async fn check_duplicate(
    snapshot: &TurnSnapshot,
    ticket: &mut MailboxTicket,
    key: Option<&IdempotencyKey<'_>>,
) -> Result<DuplicateCheck, Problem> {
    if snapshot.is_of_earlier_term() {
        ticket.pipeline().abort();
        return Ok(DuplicateCheck::Again);
    }

    let Some(key) = key else {
        return Ok(DuplicateCheck::New);
    };
    if let Some(earlier) = ticket.pipeline().find_call(key.invocation()) {
        ticket.release_turn();
        let decided = snapshot.location.while_serving(earlier.succeeded()).await;
        decided.map_err(|problem| problem.with_execution(Execution::Unknown))?; // the earlier commit may take effect
        return Ok(DuplicateCheck::Again);
    }
    stored_outcome(snapshot, key)
}

/// The outcome of the call of `key`, if it has taken effect. A stored failure is the error.
fn stored_outcome(
    snapshot: &TurnSnapshot,
    key: &IdempotencyKey<'_>,
) -> Result<DuplicateCheck, Problem> {
    let partition = &snapshot.location.partition;
    let class = snapshot.location.class;
    let object = &snapshot.object;
    let id = key.invocation;
    let stored = if key.is_for_replay {
        partition.outcome_for_replay(class, object.as_str(), id)?
    } else {
        partition.stored_outcome(class, object.as_str(), id)?
    };
    if let Some(stored) = stored {
        key.check(&stored)?;
        return TurnOutcome::replay(stored)
            .map(|outcome| DuplicateCheck::Duplicate(outcome.into()));
    }

    // An asynchronous invocation with the same key is the same call. If it is a dead letter, its
    // last failure is the outcome. If it still waits, either of the two may run it.
    if key.origin == KeyOrigin::Client
        && let Some(pending) =
            partition
                .messages()
                .pending_invocation(class, object.as_str(), id)?
    {
        if pending.fingerprint != key.fingerprint {
            return Err(key_mismatch(id));
        }
        if let Some(dead) = pending.dead {
            return Err(as_replayed(dead.problem));
        }
    }
    Ok(DuplicateCheck::New)
}

/// Marks a failure as that of an earlier run.
fn as_replayed(mut problem: Problem) -> Problem {
    problem.replayed = true;
    problem
}

/// The result of a turn that is committed, or that wrote nothing and saw only committed state.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct TurnOutcome {
    /// The result of a method or of a write. Versions in it are not set: `tag` has them.
    pub(crate) reply: StoredResult,
    /// The object after the turn. `None` if it does not exist.
    pub(crate) tag: Option<Tag>,
    /// The call took effect in an earlier attempt, and this is its stored outcome.
    pub(crate) replayed: bool,
}

impl TurnOutcome {
    /// Reads the stored outcome of a call that took effect before.
    ///
    /// # Errors
    /// The problem that the call failed with; `payload-too-large` if its result is not stored,
    /// `conflict` if it is erased, or `nondeterministic-replay` if a turn needs it.
    pub(crate) fn replay(stored: StoredOutcome) -> Result<Self, Problem> {
        let reply = match stored.outcome.result {
            Some(reply @ (StoredResult::Invoked(_) | StoredResult::Written(_))) => reply,
            Some(StoredResult::Failed(problem)) => return Err(as_replayed(problem)),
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
            Some(StoredResult::Erased(has_succeeded)) => {
                return Err(erased(has_succeeded, stored.outcome.is_nested));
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
        let StoredResult::Invoked(invoked) = self.reply else {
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
        let StoredResult::Written(written) = self.reply else {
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
    let problem = Problem::new(Code::PayloadTooLarge, detail).public().hint(
        "read the object to see the call's effect; a retry under another key would repeat it",
    );
    as_replayed(problem)
}

/// The call ran before its object was erased. A guest that has made it must not take this for the
/// answer of the method.
fn erased(has_succeeded: bool, is_nested: bool) -> Problem {
    let detail = if has_succeeded {
        "the call took effect before; its result was erased with the object"
    } else {
        "the call failed before; its error was erased with the object"
    };
    if is_nested {
        return Problem::new(Code::NondeterministicReplay, detail);
    }
    let hint = "do not retry: under another key, the call would run on a new object";
    as_replayed(Problem::new(Code::Conflict, detail).hint(hint).public())
}

/// The calling turn has seen the result in an earlier run, and must not go on with another one.
fn lost_answer(bytes: u64) -> Problem {
    let detail =
        format!("the call took effect before, and its answer of {bytes} bytes is no longer stored");
    Problem::new(Code::NondeterministicReplay, detail)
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
    use oprc_types::wire::Invoked;

    use super::*;

    fn invoke(payload: &'static [u8]) -> Invoke {
        Invoke {
            invocation: "k".into(),
            keyed: true,
            payload: payload.into(),
            ..Invoke::default()
        }
    }

    #[test]
    fn fingerprints_never_change() {
        let call = Invoke {
            method: "payOut".into(),
            result_form: 1,
            caller: "key:ci".into(),
            ..invoke(b"[5]")
        };
        let key = IdempotencyKey::of_call(&call, Instant::now()).unwrap();
        assert_eq!(
            format!("{:x}", key.fingerprint),
            "b954c0a4a4fc400d2db27f756c7fbf7c3a6c7dcc2c430bda5b9bc3b74534d8b7"
        );

        let write = WriteObject {
            class: "C".into(),
            object: "a".into(),
            fields: vec![oprc_types::wire::FieldWrite {
                key: "n".into(),
                value: Some("1".into()),
            }],
            revision: 7,
            invocation: "k".into(),
            keyed: true,
            class_id: ClassId(3),
            ..WriteObject::default()
        };
        let key = IdempotencyKey::of_write(&write, Instant::now()).unwrap();
        assert_eq!(
            format!("{:x}", key.fingerprint),
            "e79d489104920a32dddefc13f89c3a4fb90c948a9681d3f3b102ec924506b7bf"
        );
    }

    #[test]
    fn different_call_under_the_same_key_is_a_mismatch() {
        let call = invoke(b"1");
        let key = IdempotencyKey::of_call(&call, Instant::now()).unwrap();
        let result = StoredResult::Invoked(Invoked::default());
        let stored = StoredOutcome {
            outcome: key.outcome(result, &ClassLimits::default()),
            tag: None,
        };
        let check = |other: &Invoke| {
            IdempotencyKey::of_call(other, Instant::now())
                .unwrap()
                .check(&stored)
        };
        assert!(check(&call).is_ok());
        assert!(
            check(&Invoke {
                revision: 9,
                ..call.clone()
            })
            .is_ok(),
            "a deployment in between makes no other call"
        );
        for other in [
            Invoke {
                method: "m".into(),
                ..call.clone()
            },
            Invoke {
                form: 1,
                ..call.clone()
            },
            Invoke {
                result_form: 1,
                ..call.clone()
            },
            invoke(b"2"),
        ] {
            assert_eq!(check(&other).unwrap_err().kind(), Code::IdempotencyMismatch);
        }
        assert!(
            IdempotencyKey::of_call(
                &Invoke {
                    invocation: "".into(),
                    ..call
                },
                Instant::now()
            )
            .is_none()
        );
    }

    #[test]
    fn client_keys_are_retained_for_hours_and_gateway_keys_for_their_call() {
        let limits = ClassLimits {
            idempotency_retention_hours: 2,
            ..ClassLimits::default()
        };
        let soon = Instant::now() + std::time::Duration::from_secs(5);
        let keep = |keyed| {
            let invoke = Invoke {
                keyed,
                ..invoke(b"")
            };
            let key = IdempotencyKey::of_call(&invoke, soon).unwrap();
            key.outcome(StoredResult::TooLarge(1), &limits).retention_ms
        };
        assert_eq!(keep(true), 2 * 3_600_000);
        assert!(
            (RETENTION_PAST_DEADLINE_MS..=RETENTION_PAST_DEADLINE_MS + 5_000)
                .contains(&keep(false))
        );
    }

    #[test]
    fn planned_outcome_is_that_of_the_key() {
        let limits = ClassLimits::default();
        for (keyed, callers) in [(true, 0), (true, 1), (false, 1)] {
            let mut invoke = Invoke {
                invocation: "i".into(),
                keyed,
                ..Invoke::default()
            };
            invoke.chain.resize_with(callers, Default::default);
            let key = IdempotencyKey::of_call(&invoke, Instant::now());
            let stored = key.map(|key| PlannedOutcome {
                retention_ms: key.retention_ms(&limits),
                is_nested: key.is_nested,
            });
            assert_eq!(planned_outcome(&invoke, &limits), stored);
        }
        assert_eq!(planned_outcome(&Invoke::default(), &limits), None);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod outcome_tests {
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
        StoredResult::Invoked(Invoked {
            payload: Some(payload),
            ..Invoked::default()
        })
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

    #[test]
    fn outcome_of_a_temporary_key_outlasts_its_last_attempt_and_little_more() {
        let now = now_ms();
        let invoke = Invoke {
            object: Some("o".into()),
            invocation: oprc_types::invocation_id::temporary_key(now + 30_000, "k").into(),
            keyed: true,
            ..Invoke::default()
        };
        let key = || IdempotencyKey::of_call(&invoke, Instant::now()).unwrap();
        let retention_ms = |key: IdempotencyKey<'_>, tasks| {
            let limits = ClassLimits::default();
            let outcome = key.outcome(StoredResult::TooLarge(1), &limits);
            let mut outcome = CommitOutcome { tasks, ..outcome };
            key.limit_retention(&mut outcome, now);
            outcome.retention_ms
        };
        assert_eq!(retention_ms(key(), None), 120_000);
        assert!(key().check_not_ended(|| now + 89_999).is_ok());
        assert!(key().check_not_ended(|| now + 90_000).is_err());
        assert!(!has_lasting_key(&invoke));

        let day_ms = 24 * 3_600_000;
        #[expect(clippy::default_trait_access, reason = "the type is not exported")]
        let tasks = Some(Default::default());
        assert_eq!(retention_ms(key(), tasks), day_ms);
        assert_eq!(retention_ms(key().lasting(), None), day_ms);
        assert!(key().lasting().check_not_ended(|| now + day_ms).is_ok());
    }
}
