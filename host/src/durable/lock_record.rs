//! How a durable turn is run again: its call, its code and its random numbers. Stored with the
//! lock; tags never change.

use std::collections::BTreeSet;

use bytes::Bytes;
use oprc_odgm::{Commit, IntentOwner, Odgm, ReadyKey};
use oprc_types::catalog::Class;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, Digest, MethodName, ObjectId, PartitionId};
use oprc_types::wire::{Admission, Invoke, Purpose, Transaction, TurnAge};
use oprc_wasm::CallContext;
use oprc_wasm::journal::Journal;
use prost::Message as _;
use tokio::time::Instant;

use crate::turn::request::{Delivery, MethodCall, TurnSource};

/// The stored form of a turn.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct LockRecord {
    /// The call, with the object.
    #[prost(message, required, tag = "1")]
    pub(crate) invoke: Invoke,
    /// The class at the revision that runs. Its methods are left out.
    #[prost(message, required, tag = "2")]
    pub(crate) class: Class,
    /// The seed of the turn's random numbers.
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) seed: Bytes,
    /// The message that the turn is run for.
    #[prost(message, optional, tag = "4")]
    pub(super) delivery: Option<StoredDelivery>,
    /// The object is not locked for a turn that runs again, but for the transaction of an atomic
    /// method.
    #[prost(oneof = "TransactionRecord", tags = "5, 6")]
    pub(crate) transaction: Option<TransactionRecord>,
    /// The secrets that the turn may still read if its code is replaced. Copies would take up to
    /// 64 KiB in each lock.
    #[prost(fixed64, repeated, tag = "7")]
    pub(crate) secret_ids: Vec<u64>,
    /// Identifies the process that has locked the object.
    #[prost(fixed64, tag = "8")]
    pub(crate) process: u64,
    /// The replays in a row that have begun and not ended: see [`crate::recovery::replays`].
    #[prost(uint32, tag = "9")]
    pub(crate) lost_replays: u32,
}

/// What a partition stores for a transaction between its phases.
#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum TransactionRecord {
    /// A change of the object that waits for the decision.
    #[prost(message, tag = "5")]
    Prepared(PreparedChange),
    /// The decision to commit. It is stored until all branches have followed.
    #[prost(message, tag = "6")]
    Committed(CommittedTransaction),
}

/// A change of an object that takes effect if its transaction commits.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PreparedChange {
    #[prost(message, required, tag = "1")]
    pub(crate) transaction: Transaction,
    /// See [`oprc_odgm::Commit::to_bytes`].
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) commit: Bytes,
}

/// Implements [`oprc_odgm::PreparedDecoder`].
pub(crate) fn decode_prepared(turn: &[u8]) -> Option<(IntentOwner, Commit)> {
    let record = LockRecord::decode(turn).ok()?;
    let TransactionRecord::Prepared(change) = record.transaction? else {
        return None;
    };
    let Transaction { id, age, .. } = change.transaction;
    let commit = Commit::from_bytes(&change.commit).ok()?;
    Some((IntentOwner { id, age }, commit))
}

/// A transaction that has committed.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CommittedTransaction {
    /// The partitions whose branches must commit, too.
    #[prost(message, repeated, tag = "1")]
    pub(crate) partitions: Vec<PartitionId>,
}

/// The stored form of a [`TurnSource`] other than a caller.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredDelivery {
    #[prost(message, required, tag = "1")]
    pub(crate) ready: ReadyKey,
    #[prost(uint32, tag = "2")]
    attempts: u32,
    /// Only for asynchronous invocations.
    #[prost(uint32, optional, tag = "3")]
    revived: Option<u32>,
    #[prost(uint32, tag = "4")]
    triggers: u32,
    /// When the message was sent, or the asynchronous invocation was accepted.
    #[prost(uint64, tag = "6")]
    accepted_ms: u64,
    /// Only for asynchronous invocations.
    #[prost(bool, tag = "7")]
    is_from_outside: bool,
    #[prost(bool, tag = "8")]
    has_reply: bool,
    #[prost(bool, tag = "9")]
    is_step: bool,
}

impl LockRecord {
    /// The stored form of a running turn.
    pub(crate) fn new(
        class: &Class,
        object: &ObjectId,
        call: &CallContext,
        source: TurnSource,
        age: TurnAge,
        seed: &[u8],
    ) -> Self {
        // The chain names a caller that waits.
        let sending_class = call.calling_class.clone().filter(|_| call.chain.is_empty());
        // A replay repeats `authorize`, unless an operator has given it code without one.
        let admission = match call.authorization {
            None => Admission::Trusted,
            Some(asked) if asked.is_for_visitor => Admission::Visitor,
            Some(_) => Admission::Client,
        };
        let invoke = Invoke {
            class: call.class.shared(),
            object: Some(object.shared()),
            method: call.method.shared(),
            payload: call.payload.clone(),
            form: call.form as i32,
            result_form: call.accept as i32,
            invocation: call.invocation.clone(),
            caller: call.caller.clone(),
            claims: call.claims.clone(),
            admission: admission as i32,
            client_admission: Some(call.client_admission as i32),
            is_for_client: call.is_for_client,
            headers: call.headers.clone(),
            keyed: call.keyed,
            chain: call.chain.clone(),
            age: Some(age),
            purpose: call.connection.clone().map(Purpose::Connection),
            sending_class: sending_class.unwrap_or_default(),
            ..Invoke::default()
        };
        let seed = Bytes::copy_from_slice(seed);
        Self {
            invoke,
            class: class.without_methods(),
            seed,
            delivery: StoredDelivery::of(source),
            secret_ids: call.config.secret_ids(),
            ..Self::default()
        }
    }

    /// Returns what distinguishes the turn's HTTP requests from those of an earlier call with the
    /// same invocation id.
    ///
    /// A client can use its key again after the outcome has expired. With the old keys, a payment
    /// provider would replay its success for a new turn. A retry needs no equal salt: no request
    /// leaves before the lock, whose end stores the outcome.
    pub(crate) fn key_salt(&self) -> Bytes {
        match self.source() {
            TurnSource::Caller => self.seed.clone(),
            // Not the seed: a dead letter has no outcome, and its retry must keep the keys.
            TurnSource::AsyncInvocation { accepted_ms, .. } => {
                Bytes::copy_from_slice(&accepted_ms.to_le_bytes())
            }
            TurnSource::Message { .. } => Bytes::new(), // the id of a message is unique
        }
    }

    /// What a partition stores for a transaction. `invoke` and `class` describe it to operators.
    pub(crate) fn of_transaction(
        class: &ClassName,
        invoke: Invoke,
        record: TransactionRecord,
    ) -> Self {
        let class = Class {
            name: class.as_str().to_owned(),
            ..Class::default()
        };
        Self {
            invoke,
            class,
            transaction: Some(record),
            ..Self::default()
        }
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// `internal` if it cannot be decoded.
    pub(crate) fn read(bytes: &Bytes) -> Result<Self, Problem> {
        Self::decode(bytes.clone()).map_err(|error| {
            Problem::new(
                Code::Internal,
                format!("the stored call of a durable turn cannot be read: {error}"),
            )
        })
    }

    /// The call for another run or commit of the turn. `method` is its parsed name.
    pub(crate) fn method_call<'a>(
        &'a self,
        method: &'a MethodName,
        deadline: Instant,
    ) -> MethodCall<'a> {
        MethodCall {
            method,
            invoke: &self.invoke,
            client: None,
            source: self.source(),
            deadline,
        }
    }

    /// The journal for another run of the turn, with its stored `inputs`.
    ///
    /// # Errors
    /// Those of [`Journal::replay`].
    pub(crate) fn journal(&self, inputs: &[Bytes]) -> Result<Journal, Problem> {
        let seed = self.seed.first_chunk().copied().unwrap_or_default(); // it has 32 bytes
        Journal::replay(seed, inputs)
    }

    /// Why the turn runs.
    pub(crate) fn source(&self) -> TurnSource {
        let Some(stored) = &self.delivery else {
            return TurnSource::Caller;
        };
        let delivery = Delivery {
            ready: stored.ready,
            sent_ms: stored.accepted_ms,
            attempts: stored.attempts,
            has_reply: stored.has_reply,
            is_step: stored.is_step,
            ..Delivery::default()
        };
        match stored.revived {
            Some(revived) => TurnSource::AsyncInvocation {
                delivery,
                revived,
                accepted_ms: stored.accepted_ms,
                is_from_outside: stored.is_from_outside,
            },
            None => TurnSource::Message {
                delivery,
                trigger_depth: stored.triggers,
            },
        }
    }
}

impl StoredDelivery {
    fn of(source: TurnSource) -> Option<Self> {
        let delivery = source.delivery()?;
        let mut stored = Self {
            ready: delivery.ready,
            accepted_ms: delivery.sent_ms,
            attempts: delivery.attempts,
            has_reply: delivery.has_reply,
            is_step: delivery.is_step,
            triggers: source.trigger_depth(),
            ..Self::default()
        };
        if let TurnSource::AsyncInvocation {
            revived,
            accepted_ms,
            is_from_outside,
            ..
        } = source
        {
            stored.revived = Some(revived);
            stored.accepted_ms = accepted_ms;
            stored.is_from_outside = is_from_outside;
        }
        Some(stored)
    }
}

/// The components of the turns that have locked objects on this host.
///
/// # Errors
/// A lock cannot be read.
pub(crate) fn locked_components(odgm: &Odgm) -> Result<BTreeSet<Digest>, Problem> {
    let mut components = BTreeSet::new();
    for partition in odgm.partitions() {
        for (class, object) in partition.locked_ids(None, usize::MAX) {
            let Some(lock) = partition.object_lock(class, &ObjectId::parse(&object)?)? else {
                continue;
            };
            // The lock of a transaction has no code.
            let record = LockRecord::read(&lock.turn)?;
            components.extend(Digest::from_bytes(&record.class.digest).ok());
        }
    }
    Ok(components)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {

    use super::*;
    use crate::tests::support::call;

    #[test]
    fn source_of_a_turn_is_read_as_it_was_stored() {
        let delivery = Delivery {
            ready: ReadyKey {
                at_ms: 1,
                index: 2,
                nth: 3,
            },
            sent_ms: 7,
            attempts: 4,
            has_reply: true,
            is_step: true,
            ..Delivery::default()
        };
        for source in [
            TurnSource::Caller,
            TurnSource::Message {
                delivery,
                trigger_depth: 5,
            },
            TurnSource::AsyncInvocation {
                delivery,
                revived: 0,
                accepted_ms: 7,
                is_from_outside: true,
            },
        ] {
            let object = ObjectId::parse("o").unwrap();
            let context = call("C", "m").unwrap();
            let stored = LockRecord::new(
                &Class::default(),
                &object,
                &context,
                source,
                TurnAge::default(),
                &[1],
            );
            let read = LockRecord::read(&stored.encode_to_vec().into()).unwrap();
            assert_eq!((read.source(), &read), (source, &stored));
        }
    }

    #[test]
    fn key_salt_differs_only_between_calls() {
        let salt = |source, seed| {
            let object = ObjectId::parse("o").unwrap();
            let context = call("C", "m").unwrap();
            let age = TurnAge::default();
            let lock = LockRecord::new(&Class::default(), &object, &context, source, age, &[seed]);
            let stored = lock.encode_to_vec();
            LockRecord::read(&stored.into()).unwrap().key_salt()
        };
        let accepted = |accepted_ms, revived| TurnSource::AsyncInvocation {
            delivery: Delivery::default(),
            revived,
            accepted_ms,
            is_from_outside: true,
        };
        assert_ne!(salt(TurnSource::Caller, 1), salt(TurnSource::Caller, 2));
        assert_ne!(salt(accepted(1, 0), 1), salt(accepted(2, 0), 1));
        assert_eq!(salt(accepted(1, 0), 1), salt(accepted(1, 1), 2));
    }

    #[test]
    fn class_that_sent_the_message_is_stored() {
        let object = ObjectId::parse("o").unwrap();
        let context = CallContext {
            calling_class: Some("Shop".into()),
            ..call("C", "m").unwrap()
        };
        let source = TurnSource::Message {
            delivery: Delivery::default(),
            trigger_depth: 0,
        };
        let stored = LockRecord::new(
            &Class::default(),
            &object,
            &context,
            source,
            TurnAge::default(),
            &[1],
        );
        assert_eq!(stored.invoke.sending_class, "Shop");
    }
}
