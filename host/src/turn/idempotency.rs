//! Deduplication of calls: the key under which a call takes effect once, and the outcome that is stored with its commit.
//!
//! A client that sends its own `Idempotency-Key` gets the same answer again, also if the call wrote nothing or failed.
//! Invocation ids of gateways protect only the gateway's own retries: their outcomes are stored for a short time, and only
//! if the call took effect.

use bytes::Bytes;
use oprc_odgm::{CommitOutcome, PlannedOutcome, StoredOutcome, StoredResult};
use oprc_types::catalog::ClassLimits;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::invocation_id::split_invocation_id;
use oprc_types::limits::{
    IDEMPOTENCY_RETENTION_HOURS, NESTED_CALL_RETENTION_MS, RETENTION_PAST_DEADLINE_MS,
    STORED_RESULT_BYTES_MAX,
};
use oprc_types::wire::{Invoke, WriteObject};
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

/// Identifies a call that takes effect once.
pub(crate) struct IdempotencyKey<'a> {
    invocation: &'a str,
    origin: KeyOrigin,
    /// Distinguishes this call from another one under the same key. Empty if its origin never reuses a key.
    fingerprint: Bytes,
    /// A turn has made the call, whatever its origin.
    is_nested: bool,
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

impl KeyOrigin {
    fn of(keyed: bool, nested: bool) -> Self {
        match (keyed, nested) {
            (true, _) => Self::Client,
            (false, true) => Self::Turn,
            (false, false) => Self::Gateway,
        }
    }
}

impl<'a> IdempotencyKey<'a> {
    /// The key of a call. `None` if it has no invocation id.
    pub(crate) fn of_call(invoke: &'a Invoke, deadline: Instant) -> Option<Self> {
        let Invoke {
            invocation,
            keyed,
            method,
            payload,
            form,
            result_form: accept,
            chain,
            caller,
            ..
        } = invoke;
        let is_nested = !chain.is_empty();
        let key = Self::new(
            invocation,
            KeyOrigin::of(*keyed, is_nested),
            deadline,
            || {
                let form = form.to_le_bytes();
                let accept = accept.to_le_bytes();
                let parts = [
                    method.as_bytes(),
                    payload,
                    &form,
                    &accept,
                    caller.as_bytes(),
                ];
                fingerprint(&parts)
            },
        )?;
        Some(Self { is_nested, ..key })
    }

    /// The key of a write from outside. `None` if it has no invocation id.
    pub(crate) fn of_write(write: &'a WriteObject, deadline: Instant) -> Option<Self> {
        Self::new(
            &write.invocation,
            KeyOrigin::of(write.keyed, false),
            deadline,
            || {
                let invocation = String::new();
                let own = WriteObject {
                    revision: 0,
                    invocation,
                    consistency: 0,
                    class_id: 0,
                    ..write.clone()
                };
                fingerprint(&[b"", &own.encode_to_vec()])
            },
        )
    }

    fn new(
        invocation: &'a str,
        origin: KeyOrigin,
        deadline: Instant,
        fingerprint: impl FnOnce() -> Bytes,
    ) -> Option<Self> {
        if invocation.is_empty() {
            return None;
        }
        let fingerprint = if origin == KeyOrigin::Gateway {
            Bytes::new()
        } else {
            fingerprint()
        };
        Some(Self {
            invocation,
            origin,
            fingerprint,
            is_nested: false,
            deadline,
        })
    }

    /// The invocation id.
    pub(super) fn invocation(&self) -> &'a str {
        self.invocation
    }

    /// Distinguishes the call from another one under the same key.
    pub(crate) fn fingerprint(&self) -> &Bytes {
        &self.fingerprint
    }

    /// Whether a client chose the key.
    pub(super) fn is_of_client(&self) -> bool {
        self.origin == KeyOrigin::Client
    }

    /// Whether the outcome is stored also if the call wrote nothing or failed.
    pub(super) fn stores_every_outcome(&self) -> bool {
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
        }
    }

    /// Checks that a stored outcome belongs to this call.
    ///
    /// # Errors
    /// `idempotency-mismatch` if it belongs to another call under the same key.
    pub(super) fn check(&self, stored: &StoredOutcome) -> Result<(), Problem> {
        if stored.outcome.fingerprint == self.fingerprint {
            return Ok(());
        }
        Err(key_mismatch(self.invocation))
    }
}

/// The kind of outcome that the turn of a call will store. `None` if the call has no invocation id.
pub(super) fn planned_outcome(invoke: &Invoke, limits: &ClassLimits) -> Option<PlannedOutcome> {
    // The ids of gateways are in the same space as those of nested calls.
    let retention_ms = if invoke.keyed {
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
    Problem::new(Code::IdempotencyMismatch, detail)
        .with_execution(Execution::NotRun)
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
                "{} (the function's error was too large to be stored)",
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
pub(super) fn fingerprint(parts: &[&[u8]]) -> Bytes {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    Bytes::copy_from_slice(&hash.finalize())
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
                    invocation: String::new(),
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
