//! A run of a turn in the model, and how its inputs are stored.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use oprc_types::wire::Tag;

use super::guest::Answer;
use crate::records::ObjectLock;

/// A call of a method.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Call {
    /// The id of its caller and its number there, such as `2.0` for the first call of the client's
    /// call `2`.
    pub(super) id: Rc<str>,
    pub(super) account: usize,
    pub(super) method: usize,
    /// The number of the client's call that led to it. A lower number is older.
    pub(super) age: usize,
}

/// A call that a run waits for.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct AwaitedCall {
    pub(super) call: Call,
    /// The caller can restart if the call has to wait for another turn.
    pub(super) may_yield: bool,
    /// The callee has aborted, and so must the caller.
    pub(super) is_given_back: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Run {
    pub(super) call: Call,
    pub(super) revision: u64,
    /// The account when the run began.
    pub(super) base: Tag,
    pub(super) balance: i32,
    /// What the guest was given so far.
    pub(super) answers: Vec<Answer>,
    /// Balances that an earlier run has read, by the number of the question.
    pub(super) recorded: BTreeMap<u8, i8>,
    /// Inputs that are not stored yet, as pairs of number and balance.
    pub(super) new_inputs: Vec<u8>,
    /// The id of the lock.
    pub(super) lock_id: Option<u64>,
    pub(super) is_resumed: bool,
    pub(super) awaits: Option<AwaitedCall>,
}

impl Run {
    pub(super) fn new(call: Call, revision: u64, base: Tag, balance: i32) -> Self {
        Self {
            call,
            revision,
            base,
            balance,
            answers: Vec::new(),
            recorded: BTreeMap::new(),
            new_inputs: Vec::new(),
            lock_id: None,
            is_resumed: false,
            awaits: None,
        }
    }

    /// A run that finishes a durable turn with the inputs of the earlier ones.
    pub(super) fn resume(
        account: usize,
        lock: &ObjectLock,
        inputs: &[u8],
        base: Tag,
        balance: i32,
    ) -> Self {
        let [method, age, revision] = lock.turn[..] else {
            panic!("{lock:?}")
        };
        let id = lock.invocation.as_str().into();
        let call = Call {
            id,
            account,
            method: method.into(),
            age: age.into(),
        };
        let recorded = inputs
            .chunks(2)
            .map(|input| (input[0], input[1].cast_signed()))
            .collect();
        Self {
            recorded,
            lock_id: Some(lock.id),
            is_resumed: true,
            ..Self::new(call, revision.into(), base, balance)
        }
    }

    /// How the turn is run again.
    pub(super) fn stored_turn(&self) -> Bytes {
        vec![
            self.call.method as u8,
            self.call.age as u8,
            self.revision as u8,
        ]
        .into()
    }

    /// The next balance that the guest reads. `live` is the current one.
    pub(super) fn read(&mut self, live: i32) {
        let number = self.answers.len() as u8;
        let balance = self.recorded.remove(&number).unwrap_or_else(|| {
            self.new_inputs
                .extend([number, (live as i8).cast_unsigned()]);
            live as i8
        });
        self.answers.push(Answer::Balance(balance.into()));
    }

    /// The next call that the guest makes. Its id is the same in each run.
    pub(super) fn next_call(&self, account: usize, method: usize) -> Call {
        let number = self
            .answers
            .iter()
            .filter(|answer| matches!(answer, Answer::Called(_)))
            .count();
        let id = format!("{}.{number}", self.call.id).into();
        Call {
            id,
            account,
            method,
            age: self.call.age,
        }
    }

    /// Whether nothing that the turn did has taken effect.
    pub(super) fn can_restart(&self) -> bool {
        !self.is_resumed
            && !self
                .answers
                .iter()
                .any(|answer| matches!(answer, Answer::Called(_)))
    }
}

impl Call {
    pub(super) fn is_nested(&self) -> bool {
        self.id.contains('.')
    }
}
