//! What is to be run as a turn, for whom, and why.
//!
//! The trace that a turn belongs to is not a field: it is the task's current span.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use oprc_odgm::{Message, MessageKind, ReadyKey, ReadyMessage};
use oprc_types::access::CONNECT_METHOD;
use oprc_types::catalog::{CatalogView, ClassSettings, MethodKind};
use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName, FieldKey, MethodName, ObjectId};
use oprc_types::wire::{
    Admission, ConnectionCall, ConnectionStep, Consistency, Invoke, PayloadForm, Tag, TurnAge,
    WriteObject,
};
use oprc_wasm::value::is_json;
use oprc_wasm::{Authorization, ClientCall};
use tokio::time::Instant;

use super::idempotency::IdempotencyKey;
use super::snapshot::TurnSnapshot;
use crate::mailbox::turn_queue::QueuePosition;
use crate::mailbox::{MailboxCall, QueuedCall};

/// A turn to be run on an object.
pub(crate) struct TurnRequest<'a> {
    pub(crate) class: &'a ClassName,
    pub(crate) object: &'a ObjectId,
    pub(crate) body: TurnBody<'a>,
    /// `None` if the turn needs no stored outcome to take effect once.
    pub(crate) key: Option<IdempotencyKey<'a>>,
    /// That of the outermost turn that waits for this one. A run that is retried keeps it.
    pub(crate) age: TurnAge,
    pub(crate) source: TurnSource,
    /// See [`Invoke::class_id`].
    pub(crate) class_id: ClassId,
    /// How the result is confirmed if the turn commits nothing.
    pub(crate) consistency: Consistency,
    /// When the caller stops waiting.
    pub(crate) deadline: Instant,
}

/// What runs in a turn.
#[derive(Clone, Copy)]
pub(crate) enum TurnBody<'a> {
    /// A guest's method.
    Method(MethodCall<'a>),
    /// A write of fields from outside. It needs no guest: see [`crate::commit::external_write`].
    Write(&'a WriteObject),
    /// The expiry of fields or of the object. It needs no guest either.
    Expiry(Expiry<'a>),
    /// Adds or removes the connection of this call, without a method.
    Connection(&'a Invoke),
}

/// What a turn of [`TurnBody::Expiry`] does.
#[derive(Clone, Copy)]
pub(crate) enum Expiry<'a> {
    /// Deletes the fields that are due, from this position on.
    DueFields(&'a str),
    /// Deletes a field that has a timer of its own, from before cluster version 33.
    Field(&'a FieldKey),
    /// Makes this write, which deletes the object, if the lifetime in the message is over.
    Object(&'a oprc_odgm::Message, &'a WriteObject),
    /// Adjusts the object's timer to the deployed lifetime.
    Lifetime,
}

/// A call of a method or function.
#[derive(Clone, Copy)]
pub(crate) struct MethodCall<'a> {
    pub(crate) method: &'a MethodName,
    /// The arguments, the caller, and the invocation id. Its names are parsed already.
    pub(crate) invoke: &'a Invoke,
    /// See [`oprc_wasm::CallContext::client`].
    pub(crate) client: Option<&'a Arc<ClientCall>>,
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
    /// An asynchronous invocation. It is delivered like a message, and its outcome is stored for
    /// the client.
    AsyncInvocation {
        delivery: Delivery,
        /// How often it was a dead letter that was retried. Each time the attempts begin at 0
        /// again.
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
    /// When the message was sent, in milliseconds since the Unix epoch.
    pub(crate) sent_ms: u64,
    /// Failed attempts so far.
    pub(crate) attempts: u32,
    /// See [`ReadyMessage::waiting_since_ms`].
    pub(crate) waiting_since_ms: Option<u64>,
    pub(crate) kind: MessageKind,
    /// The sender gets a reply.
    pub(crate) has_reply: bool,
    /// The message is one attempt of a step. Its workflow decides about the next one.
    pub(crate) is_step: bool,
    /// See [`Message::receiver_incarnation`].
    pub(crate) incarnation: Option<u64>,
    /// An erasure of the receiver after `sent_ms` drops the message.
    pub(crate) is_dropped_by_erasure: bool,
}

impl MethodCall<'_> {
    /// See [`ClientCall::yield_to_other_calls`]. The call of a guest or of the host does not pause.
    pub(crate) async fn yield_to_other_calls(&self) {
        if let Some(client) = self.client {
            client.yield_to_other_calls().await;
        }
    }

    /// How the call must run. It fails if its class, which has these `settings`, declares the
    /// method otherwise.
    pub(crate) fn kind(&self, settings: &ClassSettings) -> MethodKind {
        let is_workflow = || settings.kind_of(self.method.as_str()) == MethodKind::Workflow;
        match self.source.kind() {
            Some(MessageKind::Task) => MethodKind::Task,
            Some(MessageKind::ResumedWorkflow) => MethodKind::Workflow,
            Some(_) if self.invoke.object.is_some() && is_workflow() => MethodKind::Workflow,
            _ => MethodKind::Plain,
        }
    }

    /// How the call of a method asks `authorize`, in the version with these `settings`. A user's
    /// call asks even if that has none, and is then refused.
    pub(crate) fn authorization(&self, settings: &ClassSettings) -> Option<Authorization> {
        let is_asked = self.invoke.admission().is_asked(settings.has_authorize);
        if !is_asked || self.invoke.object.is_none() {
            return None;
        }

        let connection = self.invoke.connection();
        let is_connect = connection.is_some_and(|call| call.step() == ConnectionStep::Open);
        Some(Authorization {
            is_for_connection: is_connect || self.method.as_str() == CONNECT_METHOD,
            runs_method: !self.invoke.only_authorizes(),
            is_for_visitor: self.invoke.admission() == Admission::Visitor,
        })
    }

    /// See [`oprc_wasm::CallContext::client_admission`].
    pub(crate) fn client_admission(&self) -> Admission {
        if self.invoke.client_admission.is_some() {
            self.invoke.client_admission()
        } else if self.has_client() {
            self.invoke.admission()
        } else {
            Admission::Visitor
        }
    }

    /// See [`oprc_wasm::CallContext::is_for_client`]. A shared run can serve any subscriber.
    pub(crate) fn is_for_client(&self) -> bool {
        if self.invoke.client_admission.is_some() {
            return self.invoke.is_for_client;
        }
        self.invoke.is_shared()
            || (self.has_client() && self.invoke.admission() != Admission::Trusted)
    }

    /// Whether a client has made this call, which must be an outermost one. The host makes those of
    /// messages, and that for the end of a connection. See also [`super::message_clients`].
    fn has_client(&self) -> bool {
        let connection = self.invoke.connection();
        let is_close = connection.is_some_and(|call| call.step() == ConnectionStep::Close);
        !is_close && !matches!(self.source, TurnSource::Message { .. })
    }

    /// Whether the caller relies on the method being read-only.
    pub(crate) fn is_read(&self) -> bool {
        self.invoke.readonly == Some(true)
    }

    /// Checks that the caller knows whether the method only reads. It decides by that whether it
    /// may repeat the call.
    ///
    /// # Errors
    /// `stale-class` if a deployment has changed it.
    pub(crate) fn check_readonly(&self, is_readonly: bool) -> Result<(), Problem> {
        if self.invoke.readonly == Some(!is_readonly) {
            return Err(readonly_changed());
        }
        Ok(())
    }

    /// Checks that the method is public if its caller is an outside one, and that it is not
    /// quarantined.
    ///
    /// The sender has checked the first too, but a deployment can overtake a call that waits.
    ///
    /// # Errors
    /// `denied`, `suspended`
    pub(crate) fn check_allowed(
        &self,
        catalog: &CatalogView,
        class: &ClassName,
        object: Option<&ObjectId>,
    ) -> Result<(), Problem> {
        let invoke = self.invoke;
        let admission = invoke.admission();
        if admission == Admission::Visitor {
            catalog.check_open(admission, class, object, self.method)?;
        } else if invoke.only_authorizes() && self.method.as_str() == CONNECT_METHOD {
            return Ok(());
        } else if invoke.is_from_outside && admission == Admission::User {
            catalog.check_open(admission, class, object, self.method)?;
        } else if invoke.is_from_outside {
            catalog.check_public(class, object, self.method)?;
        }
        catalog.check_method(class, self.method)
    }
}

impl<'a> TurnRequest<'a> {
    /// A turn that runs a method.
    pub(crate) fn method(class: &'a ClassName, object: &'a ObjectId, call: MethodCall<'a>) -> Self {
        let mut request = Self::in_transaction(class, object, call);
        let key = || IdempotencyKey::of_call(call.invoke, call.deadline);
        request.key = match call.source {
            TurnSource::Caller => key(),
            TurnSource::AsyncInvocation { .. } => key().map(IdempotencyKey::lasting),
            // A message takes effect once because the turn's commit settles it.
            TurnSource::Message { .. } => None,
        };
        request
    }

    /// A call within the transaction of an atomic method, whose commit makes it take effect once.
    pub(crate) fn in_transaction(
        class: &'a ClassName,
        object: &'a ObjectId,
        call: MethodCall<'a>,
    ) -> Self {
        let invoke = call.invoke;
        Self {
            class,
            object,
            body: TurnBody::Method(call),
            key: None,
            age: invoke.age.unwrap_or_else(|| new_age(&invoke.invocation)),
            source: call.source,
            class_id: invoke.class_id,
            consistency: invoke.consistency(),
            deadline: call.deadline,
        }
    }

    /// A turn that writes fields from outside.
    pub(crate) fn write(
        class: &'a ClassName,
        object: &'a ObjectId,
        write: &'a WriteObject,
        deadline: Instant,
    ) -> Self {
        Self {
            class,
            object,
            body: TurnBody::Write(write),
            key: IdempotencyKey::of_write(write, deadline),
            age: new_age(""),
            source: TurnSource::Caller,
            class_id: write.class_id,
            consistency: write.consistency(),
            deadline,
        }
    }

    /// A turn for the expiry of fields or of the object. It settles the message in `source`.
    pub(crate) fn expiry(
        class: &'a ClassName,
        object: &'a ObjectId,
        expiry: Expiry<'a>,
        class_id: ClassId,
        source: TurnSource,
        deadline: Instant,
    ) -> Self {
        Self {
            class,
            object,
            body: TurnBody::Expiry(expiry),
            key: None,
            age: new_age(""),
            source,
            class_id,
            consistency: Consistency::Linearizable,
            deadline,
        }
    }

    /// The connection that the turn runs for, if any.
    pub(crate) fn connection(&self) -> Option<&ConnectionCall> {
        match self.body {
            TurnBody::Method(MethodCall { invoke, .. }) | TurnBody::Connection(invoke) => {
                invoke.connection()
            }
            TurnBody::Write(_) | TurnBody::Expiry(_) => None,
        }
    }

    /// See [`MethodCall::client`].
    pub(crate) fn client(&self) -> Option<&'a Arc<ClientCall>> {
        match self.body {
            TurnBody::Method(call) => call.client,
            _ => None,
        }
    }

    /// The time since the turn, or its outermost caller, arrived. Beyond a second, it has waited
    /// for something other than a busy host, so that does not count.
    pub(crate) fn elapsed(&self) -> Duration {
        Duration::from_millis(now_ms().saturating_sub(self.age.begun_ms).min(1_000))
    }

    /// Whether a method runs for a message or an asynchronous call.
    pub(crate) fn is_message(&self) -> bool {
        matches!(self.body, TurnBody::Method(call) if call.source.delivery().is_some())
    }

    /// Checks that the turn may begin: see [`MethodCall::check_allowed`]. The class must not be
    /// read-only either.
    ///
    /// # Errors
    /// `denied`, `suspended`
    pub(crate) fn check_allowed(&self, catalog: &CatalogView) -> Result<(), Problem> {
        if let TurnBody::Method(call) = self.body {
            call.check_allowed(catalog, self.class, Some(self.object))?;
        }
        catalog.check_writable(self.class)
    }

    /// Checks that the caller is no task of a deleted incarnation of this object. Such a task takes
    /// a moment to stop, and its call would create the object again.
    ///
    /// # Errors
    /// `conflict`
    pub(crate) fn check_task_owner(&self, snapshot: &TurnSnapshot) -> Result<(), Problem> {
        if let TurnBody::Method(call) = self.body
            && let Some(caller) = call.invoke.chain.last()
            && let Some(owner) = &caller.task_owner
            && caller.class == self.class.as_str()
            && owner.object == self.object.as_str()
            && owner.incarnation != snapshot.base().incarnation
        {
            let detail = "the object that has started the task was deleted";
            return Err(Problem::not_run(Code::Conflict, detail));
        }
        Ok(())
    }

    /// How the turn queues up in the mailbox of its object.
    pub(crate) fn queued_call(&self) -> QueuedCall {
        let mut queued = QueuedCall {
            age: self.age,
            ..QueuedCall::default()
        };
        let description = match self.body {
            TurnBody::Method(call) => {
                // Only a nested call brings an age with it.
                if call.invoke.age.is_some() {
                    queued.position = QueuePosition::ByAge;
                    queued.may_yield = call.invoke.may_yield;
                } else if call.invoke.chain.is_empty() {
                    queued.position = QueuePosition::Outermost;
                }
                MailboxCall::of_method(call.method, call.invoke)
            }
            TurnBody::Write(write) => MailboxCall::of_write(&write.invocation),
            TurnBody::Expiry(_) | TurnBody::Connection(_) => MailboxCall::of_write(""),
        };
        queued.description = Some(Arc::new(description));
        queued
    }
}

impl TurnSource {
    /// The source of a call that delivers `message`.
    pub(crate) fn of_message(message: &ReadyMessage) -> Self {
        let of_step = message.message.earlier_attempts();
        let delivery = Delivery {
            ready: message.key,
            sent_ms: message.message.sent_ms,
            attempts: of_step.unwrap_or(message.attempts),
            waiting_since_ms: message.waiting_since_ms,
            kind: message.message.kind(),
            has_reply: message.message.reply_to.is_some(),
            is_step: of_step.is_some(),
            incarnation: message.message.receiver_incarnation(),
            is_dropped_by_erasure: is_dropped_by_erasure(&message.message),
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
    pub(crate) fn delivery(self) -> Option<Delivery> {
        match self {
            Self::Caller => None,
            Self::Message { delivery, .. } | Self::AsyncInvocation { delivery, .. } => {
                Some(delivery)
            }
        }
    }

    /// Whether the call delivers a message for another incarnation than that of `current`.
    pub(crate) fn is_for_deleted(self, current: Tag) -> bool {
        let wanted = self.delivery().and_then(|delivery| delivery.incarnation);
        wanted.is_some_and(|wanted| wanted != current.incarnation)
    }

    /// Whether the call delivers a message that was sent before the last erasure of its receiver.
    /// The two times can be from different hosts, which all follow the latest of their clocks.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn is_for_erased(self, receiver: &TurnSnapshot) -> Result<bool, Problem> {
        let Some(delivery) = self.delivery().filter(|it| it.is_dropped_by_erasure) else {
            return Ok(false);
        };
        let messages = receiver.location.partition.messages();
        let erased_ms = messages.erased_at_ms(receiver.location.class, receiver.object.as_str())?;
        Ok(erased_ms.is_some_and(|erased_ms| delivery.sent_ms < erased_ms))
    }

    /// When the delivered message was created, if all attempts have the same time. Each attempt of
    /// a step is a new message.
    pub(crate) fn begun_ms(self) -> Option<u64> {
        let delivery = self.delivery().filter(|it| !it.is_step)?;
        Some(delivery.sent_ms)
    }

    /// Whether the call delivers a message whose sender gets a reply.
    pub(crate) fn has_reply(self) -> bool {
        self.delivery().is_some_and(|delivery| delivery.has_reply)
    }

    /// The kind of the message that is delivered.
    pub(crate) fn kind(self) -> Option<MessageKind> {
        self.delivery().map(|delivery| delivery.kind)
    }

    /// The number of this attempt to deliver a message. No two attempts have the same one, also if
    /// the message was a dead letter in between. `None` if the call delivers no message.
    pub(crate) fn attempt_number(self) -> Option<u64> {
        match self {
            Self::Caller => None,
            Self::Message { delivery, .. } => Some(u64::from(delivery.attempts)),
            Self::AsyncInvocation {
                delivery, revived, ..
            } => Some(u64::from(revived) << 32 | u64::from(delivery.attempts)),
        }
    }

    /// The triggers that led to this call; see [`check_trigger_depth`].
    pub(crate) fn trigger_depth(self) -> u32 {
        match self {
            Self::Message { trigger_depth, .. } => trigger_depth,
            Self::Caller | Self::AsyncInvocation { .. } => 0,
        }
    }
}

/// The age of a turn that begins now. Its invocation id orders it among those of the same
/// millisecond.
pub(crate) fn new_age(invocation: &str) -> TurnAge {
    let mut hasher = DefaultHasher::new();
    invocation.hash(&mut hasher);
    TurnAge {
        begun_ms: now_ms(),
        number: hasher.finish(),
    }
}

/// Whether a message must not run if its receiver was erased after it was sent. A message for one
/// incarnation has the exact check of [`TurnSource::is_for_deleted`] instead, and an erasure waits
/// for the workflows that have begun.
fn is_dropped_by_erasure(message: &Message) -> bool {
    message.is_call()
        && message.receiver_incarnation().is_none()
        && message.kind() != MessageKind::ResumedWorkflow
}

/// The form of the arguments that a guest passes to a call or message.
pub(crate) fn payload_form(payload: &[u8]) -> PayloadForm {
    if payload.is_empty() || std::str::from_utf8(payload).is_ok_and(is_json) {
        PayloadForm::Json
    } else {
        PayloadForm::Raw
    }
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
    Problem::not_run(
        Code::StaleClass,
        "a deployment changed whether the method only reads",
    )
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
    Err(Problem::not_run(Code::Invalid, detail)
        .hint("make sure that the changes of a triggered method do not fire its own trigger"))
}
