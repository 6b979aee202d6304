//! What is to be run as a turn, for whom, and why.
//!
//! The trace that a turn belongs to is not a field: it is the task's current span.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use oprc_odgm::{Message, ReadyKey, ReadyMessage};
use oprc_types::catalog::CatalogView;
use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, FieldKey, MethodName, ObjectId};
use oprc_types::wire::{Consistency, Invoke, TurnAge, WriteObject};
use tokio::time::Instant;

use super::idempotency::IdempotencyKey;
use super::mailbox::{MailboxCall, QueuedCall};
use super::turn_queue::QueuePosition;

/// A turn to be run on an object.
pub(crate) struct TurnRequest<'a> {
    pub(super) class: &'a ClassName,
    pub(super) object: &'a ObjectId,
    pub(super) body: TurnBody<'a>,
    /// `None` if the turn needs no stored outcome to take effect once.
    pub(super) key: Option<IdempotencyKey<'a>>,
    /// That of the outermost turn that waits for this one. A run that begins anew keeps it.
    pub(super) age: TurnAge,
}

/// What runs in a turn.
#[derive(Clone, Copy)]
pub(crate) enum TurnBody<'a> {
    /// A guest's method.
    Method(MethodCall<'a>),
    /// A write of fields from outside. It needs no guest: see [`super::external_write`].
    Write {
        write: &'a WriteObject,
        deadline: Instant,
    },
    /// The deletion of a field whose time is over. It needs no guest either.
    FieldExpiry(FieldExpiry<'a>),
}

/// The deletion of a field whose time is over.
#[derive(Clone, Copy)]
pub(crate) struct FieldExpiry<'a> {
    pub(crate) key: &'a FieldKey,
    /// See [`Invoke::class_id`].
    pub(crate) class_id: u64,
    /// The message of the field's timer.
    pub(crate) source: TurnSource,
    pub(crate) deadline: Instant,
}

/// A call of a method or function.
#[derive(Clone, Copy)]
pub(crate) struct MethodCall<'a> {
    pub(crate) method: &'a MethodName,
    /// The arguments, the caller, and the invocation id. Its names are parsed already.
    pub(crate) invoke: &'a Invoke,
    pub(crate) source: TurnSource,
    pub(crate) deadline: Instant,
}

/// Why a method or function runs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum TurnSource {
    /// A client, or another turn, waits for the result.
    #[default]
    Caller,
    /// A message of an object.
    Message {
        delivery: Delivery,
        /// The triggers that led to the message; see [`check_trigger_depth`].
        trigger_depth: u32,
    },
    /// An asynchronous invocation. It is delivered like a message, and its outcome is stored for the client.
    AsyncInvocation {
        delivery: Delivery,
        /// How often it was a dead letter that was retried. Each time the attempts begin at 0 again.
        revived: u32,
        /// When the partition accepted it.
        accepted_ms: u64,
        /// See [`Invoke::is_from_outside`].
        is_from_outside: bool,
    },
}

/// An attempt to deliver a ready message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Delivery {
    pub(crate) ready: ReadyKey,
    /// Failed attempts so far.
    pub(crate) attempts: u32,
    /// See [`ReadyMessage::waiting_since_ms`].
    pub(crate) waiting_since_ms: Option<u64>,
}

impl MethodCall<'_> {
    /// Checks that the method is public if its caller is an outside one, and that it is not quarantined.
    ///
    /// The sender has checked the first too, but a deployment can overtake a call that waits.
    ///
    /// # Errors
    /// `denied`, `suspended`
    pub(super) fn check_allowed(
        &self,
        catalog: &CatalogView,
        class: &ClassName,
        object: Option<&ObjectId>,
    ) -> Result<(), Problem> {
        if self.invoke.is_from_outside {
            catalog.check_public(class, object, self.method)?;
        }
        catalog.check_method(class, self.method)
    }
}

impl<'a> TurnRequest<'a> {
    /// Whether a method runs for a message or an asynchronous call.
    pub(super) fn is_message(&self) -> bool {
        matches!(self.body, TurnBody::Method(call) if call.source.delivery().is_some())
    }

    /// A turn that runs a method.
    pub(crate) fn method(class: &'a ClassName, object: &'a ObjectId, call: MethodCall<'a>) -> Self {
        let key = match call.source {
            // it takes effect once because the turn's commit settles it
            TurnSource::Message { .. } => None,
            TurnSource::Caller | TurnSource::AsyncInvocation { .. } => {
                IdempotencyKey::of_call(call.invoke, call.deadline)
            }
        };
        Self {
            class,
            object,
            body: TurnBody::Method(call),
            key,
            age: age_of(call.invoke),
        }
    }

    /// A call within the transaction of an atomic method, whose commit makes it take effect once.
    pub(super) fn in_transaction(
        class: &'a ClassName,
        object: &'a ObjectId,
        call: MethodCall<'a>,
    ) -> Self {
        Self {
            class,
            object,
            body: TurnBody::Method(call),
            key: None,
            age: age_of(call.invoke),
        }
    }

    /// A turn that writes fields from outside.
    pub(crate) fn write(
        class: &'a ClassName,
        object: &'a ObjectId,
        write: &'a WriteObject,
        deadline: Instant,
    ) -> Self {
        let key = IdempotencyKey::of_write(write, deadline);
        let age = TurnAge {
            begun_ms: now_ms(),
            number: 0,
        };
        Self {
            class,
            object,
            body: TurnBody::Write { write, deadline },
            key,
            age,
        }
    }

    /// A turn that deletes a field whose time is over.
    pub(crate) fn field_expiry(
        class: &'a ClassName,
        object: &'a ObjectId,
        expiry: FieldExpiry<'a>,
    ) -> Self {
        let age = TurnAge {
            begun_ms: now_ms(),
            number: 0,
        };
        Self {
            class,
            object,
            body: TurnBody::FieldExpiry(expiry),
            key: None,
            age,
        }
    }

    /// Checks that the turn may begin: see [`MethodCall::check_allowed`]. The class must not be read-only either.
    ///
    /// # Errors
    /// `denied`, `suspended`
    pub(super) fn check_allowed(&self, catalog: &CatalogView) -> Result<(), Problem> {
        if let TurnBody::Method(call) = self.body {
            call.check_allowed(catalog, self.class, Some(self.object))?;
        }
        catalog.check_writable(self.class)
    }

    /// See [`Invoke::class_id`].
    pub(super) fn class_id(&self) -> u64 {
        match self.body {
            TurnBody::Method(call) => call.invoke.class_id,
            TurnBody::Write { write, .. } => write.class_id,
            TurnBody::FieldExpiry(expiry) => expiry.class_id,
        }
    }

    /// When the caller stops waiting.
    pub(super) fn deadline(&self) -> Instant {
        match self.body {
            TurnBody::Method(MethodCall { deadline, .. })
            | TurnBody::Write { deadline, .. }
            | TurnBody::FieldExpiry(FieldExpiry { deadline, .. }) => deadline,
        }
    }

    /// Why the turn runs. `None` for a write.
    pub(super) fn source(&self) -> Option<TurnSource> {
        match self.body {
            TurnBody::Method(call) => Some(call.source),
            TurnBody::FieldExpiry(expiry) => Some(expiry.source),
            TurnBody::Write { .. } => None,
        }
    }

    /// The end of a wait for the turn that holds the object. `is_own` says whether that is an earlier attempt of this request.
    pub(super) fn held_turn_deadline(&self, is_own: bool) -> Instant {
        /// A message keeps a delivery slot during this wait. Its next delivery waits without one.
        const MESSAGE_WAIT_MAX: Duration = Duration::from_secs(1);
        if is_own || self.source().and_then(TurnSource::delivery).is_none() {
            return self.deadline();
        }
        self.deadline().min(Instant::now() + MESSAGE_WAIT_MAX)
    }

    /// The invocation id. `None` if the turn runs no method.
    pub(super) fn invocation(&self) -> Option<&String> {
        match self.body {
            TurnBody::Method(call) => Some(&call.invoke.invocation),
            TurnBody::Write { .. } | TurnBody::FieldExpiry(_) => None,
        }
    }

    /// How the turn queues up in the mailbox of its object.
    pub(super) fn queued_call(&self) -> QueuedCall {
        let (description, invoke) = match self.body {
            TurnBody::Method(call) => (
                MailboxCall::of_method(call.method, call.invoke),
                Some(call.invoke),
            ),
            TurnBody::Write { write, .. } => (MailboxCall::of_write(&write.invocation), None),
            TurnBody::FieldExpiry(_) => (MailboxCall::of_write(""), None),
        };
        let nested = invoke.filter(|invoke| invoke.age.is_some());
        QueuedCall {
            age: self.age,
            place: if nested.is_some() {
                QueuePosition::ByAge
            } else {
                QueuePosition::Last
            },
            may_yield: nested.is_some_and(|nested| nested.may_yield),
            description: Some(Arc::new(description)),
        }
    }

    /// How the turn's result is confirmed if the turn commits nothing.
    pub(super) fn consistency(&self) -> Consistency {
        match self.body {
            TurnBody::Method(call) => call.invoke.consistency(),
            TurnBody::Write { write, .. } => write.consistency(),
            TurnBody::FieldExpiry(_) => Consistency::Lease,
        }
    }
}

impl TurnSource {
    /// The source of a call that delivers `message`.
    pub(crate) fn of_message(message: &ReadyMessage) -> Self {
        let delivery = Delivery {
            ready: message.key,
            attempts: message.attempts,
            waiting_since_ms: message.waiting_since_ms,
        };
        let message = &message.message;
        match &message.async_invocation {
            Some(call) => Self::AsyncInvocation {
                delivery,
                revived: message.dead_letter_retries,
                accepted_ms: message.sent_ms,
                is_from_outside: call.is_from_outside,
            },
            None => Self::Message {
                delivery,
                trigger_depth: trigger_depth_of(message),
            },
        }
    }

    /// The message that is delivered. `None` if a caller waits.
    pub(super) fn delivery(self) -> Option<Delivery> {
        match self {
            Self::Caller => None,
            Self::Message { delivery, .. } | Self::AsyncInvocation { delivery, .. } => {
                Some(delivery)
            }
        }
    }

    /// The number of this attempt to deliver a message. No two attempts have the same one, also if the message was a dead
    /// letter in between. `None` if the call delivers no message.
    pub(super) fn attempt_number(self) -> Option<u64> {
        match self {
            Self::Caller => None,
            Self::Message { delivery, .. } => Some(u64::from(delivery.attempts)),
            Self::AsyncInvocation {
                delivery, revived, ..
            } => Some(u64::from(revived) << 32 | u64::from(delivery.attempts)),
        }
    }

    /// The triggers that led to this call; see [`check_trigger_depth`].
    pub(super) fn trigger_depth(self) -> u32 {
        match self {
            Self::Message { trigger_depth, .. } => trigger_depth,
            Self::Caller | Self::AsyncInvocation { .. } => 0,
        }
    }
}

/// The age of the turn that runs a call.
fn age_of(invoke: &Invoke) -> TurnAge {
    invoke.age.unwrap_or_else(|| {
        let mut hasher = DefaultHasher::new();
        invoke.invocation.hash(&mut hasher);
        TurnAge {
            begun_ms: now_ms(),
            number: hasher.finish(),
        }
    })
}

/// The object that a message is for. `None` for a function.
///
/// # Errors
/// `invalid` for an id that is not valid.
pub(crate) fn receiver(message: &Message) -> Result<Option<ObjectId>, Problem> {
    let object = Some(&message.object).filter(|object| !object.is_empty());
    Ok(object.map(|object| ObjectId::parse(object)).transpose()?)
}

/// The error for a caller that expects the method to write although it only reads, or the reverse.
pub(crate) fn readonly_changed() -> Problem {
    Problem::new(
        Code::StaleClass,
        "a deployment changed whether the method only reads",
    )
    .with_execution(Execution::NotRun)
}

/// The number of triggers that led to a message. The retry of a dead letter begins a new chain.
pub(super) fn trigger_depth_of(message: &Message) -> u32 {
    if message.dead_letter_retries > 0 {
        0
    } else {
        message.depth
    }
}

/// Checks that a class with this `call_depth` may run the message.
///
/// # Errors
/// `invalid`
pub(crate) fn check_trigger_depth(message: &Message, call_depth: u64) -> Result<(), Problem> {
    let triggers = trigger_depth_of(message);
    if u64::from(triggers) <= call_depth {
        return Ok(());
    }
    let detail = format!(
        "a chain of {triggers} triggers led to this message; the class allows call_depth = {call_depth}"
    );
    Err(Problem::new(Code::Invalid, detail)
        .with_execution(Execution::NotRun)
        .hint("make sure that the changes of a triggered method do not fire its own trigger"))
}
