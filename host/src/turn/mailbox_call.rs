//! What listings show of a call in a mailbox.

use std::sync::atomic::{AtomicBool, Ordering};

use oprc_types::clock::now_ms;
use oprc_types::id::MethodName;
use oprc_types::wire::{InvocationState, Invoke, ListedCall, WaitingCaller};

/// Describes a call while it has a slot in a mailbox.
#[derive(Debug, Default)]
pub(crate) struct MailboxCall {
    invocation: String,
    /// `None` for a write.
    method: Option<MethodName>,
    caller: String,
    sender: Option<WaitingCaller>,
    arrived_ms: u64,
    has_turn: AtomicBool,
}

impl MailboxCall {
    /// A call of a method that arrives now.
    pub(super) fn of_method(method: &MethodName, invoke: &Invoke) -> Self {
        let message_sender = || {
            let class = Some(&invoke.sending_class).filter(|class| !class.is_empty())?;
            Some(WaitingCaller {
                class: class.clone(),
                ..WaitingCaller::default()
            })
        };
        Self {
            method: Some(method.clone()),
            caller: invoke.caller.clone(),
            sender: invoke.chain.last().cloned().or_else(message_sender),
            ..Self::of_write(&invoke.invocation)
        }
    }

    /// A write of fields that arrives now.
    pub(super) fn of_write(invocation: &str) -> Self {
        Self {
            invocation: invocation.to_owned(),
            arrived_ms: now_ms(),
            ..Self::default()
        }
    }

    pub(super) fn set_has_turn(&self, has_turn: bool) {
        self.has_turn.store(has_turn, Ordering::Relaxed);
    }

    /// The call as it is now, without its position and its object.
    pub(crate) fn listed(&self) -> ListedCall {
        let has_turn = self.has_turn.load(Ordering::Relaxed);
        let state = if has_turn {
            InvocationState::Running
        } else {
            InvocationState::Pending
        };
        ListedCall {
            invocation: self.invocation.clone(),
            method: self.method.as_ref().map(ToString::to_string),
            caller: self.caller.clone(),
            sender: self.sender.clone(),
            state: state as i32,
            since_ms: Some(self.arrived_ms),
            ..ListedCall::default()
        }
    }
}
