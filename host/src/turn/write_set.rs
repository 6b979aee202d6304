//! What a turn wants to commit: the object's change, events, messages of the guest and of triggers, and what becomes of the
//! message that the turn was run for. All of it is one commit.

use bytes::Bytes;
use oprc_odgm::{
    Change, CommitOutcome, Head, HoldChange, Message, MessageEffects, OutgoingMessage,
    ReleasedCall, SettleAction, StoredResult, TimerTotals, is_time_record, shortened_problem,
};
use oprc_types::canary::CallTarget;
use oprc_types::catalog::{CatalogView, Class, ClassAccess, ClassUse};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::{
    OBJECT_TIMERS_BYTES_MAX, OBJECT_TIMERS_MAX, RELEASED_ARGUMENTS_BYTES_MAX,
};
use oprc_types::wire::{Emitted, PayloadForm, Tag, TurnEffects, WaitingCaller};
use oprc_wasm::value::is_json;
use oprc_wasm::{CallOutput, GuestMessage};

use super::expiry_timer::FieldTimes;
use super::idempotency::IdempotencyKey;
use super::object_location::check_class;
use super::problems::purged;
use super::request::{MethodCall, TurnBody, TurnRequest, TurnSource};
use super::retry_policy::{decide_retry, settle};
use super::snapshot::TurnSnapshot;
use super::transaction::buffered_changes::{BufferedChanges, FieldExpirations, MessageChanges};
use super::transaction::write_buffer::ObjectChange;
use super::triggers;
use super::triggers::{ReadBudget, TriggeringEvent, event_of, field_events};
use crate::components::class_registry::find_class;

/// What a turn wants to commit.
pub(super) struct WriteSet {
    pub(super) change: ObjectChange,
    pub(super) events: Vec<Emitted>,
    pub(super) messages: MessageEffects,
    /// The outcome to store for repetitions of the call.
    pub(super) outcome: Option<CommitOutcome>,
    /// Ends the hold of the object.
    pub(super) hold: Option<HoldChange>,
}

impl WriteSet {
    /// The write set of a turn that changes nothing.
    pub(super) fn unchanged() -> Self {
        Self::of_change(ObjectChange::none())
    }

    fn of_change(change: ObjectChange) -> Self {
        Self {
            change,
            events: Vec::new(),
            messages: MessageEffects::default(),
            outcome: None,
            hold: None,
        }
    }

    /// The write set of a method with this result. `None` if there is nothing to commit. A method that failed commits no
    /// changes, but what its triggers send, and that the message which it was run for has failed.
    ///
    /// # Errors
    /// `write-limit` if triggers would send too much, `denied` for a message that the class may not send. Then the
    /// method has failed.
    pub(super) fn of_method(
        class: &Class,
        snapshot: &TurnSnapshot,
        call: &MethodCall<'_>,
        changes: BufferedChanges,
        result: &Result<CallOutput, Problem>,
    ) -> Result<Option<Self>, Problem> {
        let budget = &mut ReadBudget::default();
        let (write_set, events) = match result {
            Ok(_) => Self::of_changes(class, snapshot, call.source, changes, budget)?,
            Err(problem) => (Self::settling(class, snapshot, call, problem), Vec::new()),
        };
        write_set.end_method(class, snapshot, call, result, events)
    }

    /// Adds what triggers send for the changed fields and the method's result. Returns `None` if there is nothing to commit.
    fn end_method(
        mut self,
        class: &Class,
        snapshot: &TurnSnapshot,
        call: &MethodCall<'_>,
        result: &Result<CallOutput, Problem>,
        mut events: Vec<TriggeringEvent>,
    ) -> Result<Option<Self>, Problem> {
        events.extend(event_of(class, call, result));
        self.add_triggered(class, snapshot, call.source, &events)?;
        Ok((!self.is_empty()).then_some(self))
    }

    /// The write set of an object that an atomic method has called. `events` are those of the methods that ran.
    ///
    /// # Errors
    /// `write-limit` if triggers would send too much.
    pub(super) fn of_called(
        class: &Class,
        snapshot: &TurnSnapshot,
        changes: BufferedChanges,
        events: Vec<TriggeringEvent>,
        budget: &mut ReadBudget,
    ) -> Result<Self, Problem> {
        let source = TurnSource::Caller;
        let (mut write_set, mut all_events) =
            Self::of_changes(class, snapshot, source, changes, budget)?;
        all_events.extend(events);
        write_set.add_triggered(class, snapshot, source, &all_events)?;
        Ok(write_set)
    }

    /// The changes of a method that succeeded, and the events of its fields.
    ///
    /// # Errors
    /// `denied` if it sends to a class that it may not use, `write-limit` for too many times of fields or events. The database
    /// cannot be read.
    fn of_changes(
        class: &Class,
        snapshot: &TurnSnapshot,
        source: TurnSource,
        changes: BufferedChanges,
        budget: &mut ReadBudget,
    ) -> Result<(Self, Vec<TriggeringEvent>), Problem> {
        let BufferedChanges {
            fields,
            expirations,
            events,
            messages,
        } = changes;
        let mut change = fields
            .into_change(snapshot.head.is_some())
            .unwrap_or_else(ObjectChange::none);
        let times = FieldTimes::new(snapshot, expirations, &mut change)?;
        let (fired, used) = field_events(class, snapshot, &change, *budget)?;
        *budget = used;
        let MessageChanges { sent, cancelled } = messages.into_changes();
        let depth = source.trigger_depth();
        check_receivers(class, snapshot, &sent)?;
        let mut messages = MessageEffects {
            sends: sent
                .into_iter()
                .map(|message| addressed(snapshot, message, depth, false))
                .collect(),
            cancels: cancelled,
            settle: source
                .delivery()
                .map(|delivery| settle(delivery.ready, SettleAction::Consumed)),
            released: None,
        };
        times.add_to(snapshot, &mut change, &mut messages)?;
        let write_set = Self {
            events: events.into_items(),
            messages,
            ..Self::of_change(change)
        };
        Ok((write_set, fired))
    }

    /// The write set of a held turn that is given up: its call fails with `problem`, and its own changes are dropped.
    pub(super) fn of_given_up(
        class: &Class,
        snapshot: &TurnSnapshot,
        call: &MethodCall<'_>,
        key: Option<&IdempotencyKey<'_>>,
        hold: u64,
        problem: &Problem,
    ) -> Self {
        let mut write_set = Self::without_changes(class, snapshot, call, problem);
        write_set.end_hold(hold, Some(problem));
        write_set.store_failure(snapshot, call, key, problem);
        write_set
    }

    /// The write set of a method that could not commit what it wrote. `None` if there is nothing to commit.
    ///
    /// # Errors
    /// `not-found` if the class was removed meanwhile.
    pub(super) fn of_failure(
        request: &TurnRequest<'_>,
        snapshot: &TurnSnapshot,
        problem: &Problem,
    ) -> Result<Option<Self>, Problem> {
        let TurnBody::Method(call) = &request.body else {
            return Ok(None);
        };
        let catalog = snapshot.location.catalog();
        let class = find_class(&catalog, request.class)?;
        check_class(snapshot.location.class, class.id)?;
        let class = class.serving(CallTarget::Object(request.object));
        let mut write_set = Self::without_changes(class, snapshot, call, problem);
        write_set.store_failure(snapshot, call, request.key.as_ref(), problem);
        Ok(Some(write_set))
    }

    /// What a failed method commits, without its changes. Triggers that cannot send their messages must not keep it from ending,
    /// or from settling its message.
    pub(super) fn without_changes(
        class: &Class,
        snapshot: &TurnSnapshot,
        call: &MethodCall<'_>,
        problem: &Problem,
    ) -> Self {
        let failed = Err(problem.clone());
        Self::settling(class, snapshot, call, problem)
            .end_method(class, snapshot, call, &failed, Vec::new())
            .ok()
            .flatten()
            .unwrap_or_else(|| Self::settling(class, snapshot, call, problem))
    }

    /// Only settles the message that a failed method was run for, if there is one.
    fn settling(
        class: &Class,
        snapshot: &TurnSnapshot,
        call: &MethodCall<'_>,
        problem: &Problem,
    ) -> Self {
        let settle = decide_retry(problem, call.source, &class.settings, snapshot.now_ms());
        Self {
            messages: MessageEffects {
                settle,
                ..MessageEffects::default()
            },
            ..Self::unchanged()
        }
    }

    fn store_failure(
        &mut self,
        snapshot: &TurnSnapshot,
        call: &MethodCall<'_>,
        key: Option<&IdempotencyKey<'_>>,
        problem: &Problem,
    ) {
        if let Some(key) = key.filter(|_| self.decides(call.source)) {
            let result = StoredResult::Failed(problem.clone());
            self.outcome = Some(key.outcome(result, &snapshot.location.limits));
        }
    }

    /// Size of the changed fields, events, messages and cancelled timers, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let MessageEffects {
            sends,
            cancels,
            // A transaction has at most one of each, and their sizes are limited.
            settle: _,
            released: _,
        } = &self.messages;
        let writes = self.change.writes.iter().map(prost::Message::encoded_len);
        let events = self.events.iter().map(prost::Message::encoded_len);
        let sends = sends.iter().map(OutgoingMessage::bytes);
        let cancels = cancels.iter().map(String::len);
        writes.chain(events).chain(sends).chain(cancels).sum()
    }

    /// Number of changed fields, events, messages and cancelled timers.
    pub(super) fn items(&self) -> usize {
        let messages = self.messages.sends.len() + self.messages.cancels.len();
        self.change.writes.len() + self.events.len() + messages
    }

    /// The write set of a write from outside, or of an expiry.
    ///
    /// # Errors
    /// `write-limit` if triggers would send too much, `denied` for a message that the class may not send.
    pub(super) fn of_write(
        class: &Class,
        snapshot: &TurnSnapshot,
        mut change: ObjectChange,
        expirations: FieldExpirations,
    ) -> Result<Self, Problem> {
        let times = FieldTimes::new(snapshot, expirations, &mut change)?;
        let (events, _) = field_events(class, snapshot, &change, ReadBudget::default())?;
        let mut write_set = Self::of_change(change);
        times.add_to(snapshot, &mut write_set.change, &mut write_set.messages)?;
        write_set.add_triggered(class, snapshot, TurnSource::Caller, &events)?;
        Ok(write_set)
    }

    /// Adds the messages that triggers send for these events.
    fn add_triggered(
        &mut self,
        class: &Class,
        snapshot: &TurnSnapshot,
        source: TurnSource,
        events: &[TriggeringEvent],
    ) -> Result<(), Problem> {
        let version = version_after(snapshot.base().version, self.change.change);
        let messages =
            triggers::messages(class, &snapshot.class, &snapshot.object, version, events)?;
        check_receivers(class, snapshot, &messages)?;
        let depth = source.trigger_depth() + 1;
        self.messages.sends.extend(
            messages
                .into_iter()
                .map(|message| addressed(snapshot, message, depth, true)),
        );
        if self.messages.sends.is_empty() {
            return Ok(());
        }
        check_timers(snapshot.timer_totals()?, &self.messages)
    }

    /// Ends the hold with this id. After a failure with effects that stand, the message that the turn was run for is not
    /// retried: a new attempt would repeat the effects.
    pub(super) fn end_hold(&mut self, id: u64, failure: Option<&Problem>) {
        self.hold = Some(HoldChange::End(id));
        let (Some(settle), Some(problem)) = (&mut self.messages.settle, failure) else {
            return;
        };
        if matches!(
            settle.action(),
            SettleAction::Retry | SettleAction::Postpone
        ) {
            settle.set_action(SettleAction::Dead);
            settle.problem = Some(shortened_problem(problem));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.change.change == Change::Keep && self.events.is_empty() && self.messages.is_empty()
    }

    /// Whether a turn of this source decides its call with this commit, so that the outcome may be stored. One that was run
    /// for a message may be run again.
    pub(super) fn decides(&self, source: TurnSource) -> bool {
        let consumes = self
            .messages
            .settle
            .as_ref()
            .map(|settle| settle.action() == SettleAction::Consumed);
        source.delivery().is_none() || consumes == Some(true)
    }

    /// The object after this commit, if the next turn may build on it before it is applied: the head must be foreseen, and
    /// everything that a turn sees must be in the pipeline. Timers are not.
    pub(super) fn next_head(&self, head: Option<Head>) -> Option<Head> {
        let head = head?;
        // The log has the end of a hold before the next turn's commits.
        let continues_hold = self
            .hold
            .as_ref()
            .is_some_and(|hold| !matches!(hold, HoldChange::End(_)));
        match self.change.change {
            _ if self.changes_timers() || continues_hold => None,
            Change::Merge => Some(Head {
                tag: Tag {
                    version: head.tag.version + 1,
                    ..head.tag
                },
                ..head
            }),
            Change::Keep => Some(head),
            Change::Replace | Change::Delete | Change::Recreate => None,
        }
    }

    /// Whether the commit sets or cancels timers of its object, or times of its fields. A deletion cancels all.
    pub(super) fn changes_timers(&self) -> bool {
        self.change.change == Change::Delete
            || self
                .change
                .writes
                .iter()
                .any(|write| is_time_record(&write.key))
            || !self.messages.cancels.is_empty()
            || self.messages.sends.iter().any(|sent| sent.key.is_some())
    }
}

/// Checks how many messages of the object would wait, and their size. New ones count even if they are due at once, because they may
/// have to wait behind others.
///
/// # Errors
/// `write-limit`
fn check_timers(waiting: TimerTotals, new: &MessageEffects) -> Result<(), Problem> {
    let count = waiting.timers.saturating_sub(new.cancels.len() as u64) + new.sends.len() as u64;
    let bytes = waiting.bytes + new.sends.iter().map(OutgoingMessage::bytes).sum::<usize>() as u64;
    if count <= OBJECT_TIMERS_MAX && bytes <= OBJECT_TIMERS_BYTES_MAX {
        return Ok(());
    }
    let detail = format!(
        "the object would have {count} messages with {bytes} bytes that are not due yet; {OBJECT_TIMERS_MAX} messages and \
         {OBJECT_TIMERS_BYTES_MAX} bytes are allowed"
    );
    Err(Problem::new(Code::WriteLimit, detail)
        .hint("cancel some, or let several objects send them"))
}

fn addressed(
    snapshot: &TurnSnapshot,
    message: GuestMessage,
    depth: u32,
    triggered: bool,
) -> OutgoingMessage {
    let group = snapshot.location.partition.group();
    let sender = MessageSender {
        class: &snapshot.class,
        object: &snapshot.object,
        group,
    };
    let catalog = &snapshot.location.catalog();
    let mut outgoing = sender.address(catalog, message, depth, triggered);
    let partition = &snapshot.location.partition;
    partition.bind_to_receiver(&mut outgoing.message, snapshot.location.class);
    outgoing
}

/// The object's version after a change. 0 if it no longer exists.
fn version_after(before: u64, change: Change) -> u64 {
    match change {
        Change::Keep => before,
        Change::Delete => 0,
        Change::Recreate => 1,
        Change::Merge | Change::Replace => before + 1,
    }
}

/// The object that sends.
pub(super) struct MessageSender<'a> {
    pub(super) class: &'a ClassName,
    pub(super) object: &'a ObjectId,
    /// The Raft group of the sender's partition.
    pub(super) group: u64,
}

impl MessageSender<'_> {
    /// Addresses a message to the partition of its receiver. A message to a function stays in the sender's partition. So
    /// does one to a class that is not deployed: it fails there until the class is.
    pub(super) fn address(
        &self,
        catalog: &CatalogView,
        message: GuestMessage,
        trigger_depth: u32,
        triggered: bool,
    ) -> OutgoingMessage {
        let located = message.object.as_ref().and_then(|object| {
            let class = catalog.class(message.class.as_str())?;
            catalog.locate(class, &message.class, object)
        });
        let to_group = located.map_or(self.group, |info| info.group);
        let json =
            message.payload.is_empty() || std::str::from_utf8(&message.payload).is_ok_and(is_json);
        let due_ms = message.due_ms;
        let key = message.key.map(|key| key.as_str().to_owned());
        let message = Message {
            id: String::new(),
            from_class: self.class.as_str().to_owned(),
            from_object: self.object.as_str().to_owned(),
            class: message.class.as_str().to_owned(),
            object: message
                .object
                .map_or_else(String::new, |object| object.as_str().to_owned()),
            method: message.method.as_str().to_owned(),
            payload: message.payload,
            form: if json {
                PayloadForm::Json
            } else {
                PayloadForm::Raw
            } as i32,
            depth: trigger_depth,
            sent_ms: 0,
            triggered,
            async_invocation: None,
            dead_letter_retries: 0,
            traceparent: String::new(),
            delayed: false,
            sender_number: None,
            class_number: None,
        };
        OutgoingMessage {
            message,
            to_group,
            due_ms,
            key,
        }
    }
}

/// Checks the messages that an object of `class` sends, against the rules of both the sender and each receiver.
///
/// # Errors
/// `denied` for a message that the class may not send; `conflict` if the class was purged, and another one has its name.
pub(super) fn check_receivers(
    class: &Class,
    snapshot: &TurnSnapshot,
    messages: &[GuestMessage],
) -> Result<(), Problem> {
    let unlimited = ClassAccess::default();
    let access = class.settings.access.as_ref().unwrap_or(&unlimited);
    let catalog = snapshot.location.catalog();
    let from = &snapshot.class;
    for sent in messages {
        // Access rules go by names, so a purged class must not get the rights of the next class with its name.
        let named = catalog.class(from.as_str());
        if sent.class != *from && named.is_some_and(|named| named.id != class.id) {
            return Err(purged());
        }
        catalog.check_use(from, access, &sent.class, ClassUse::Call)?;
        catalog.check_public_for(
            from,
            access,
            &sent.class,
            sent.object.as_ref(),
            &sent.method,
        )?;
    }
    Ok(())
}

/// Adds the dead letter to the commit of a turn whose call fails with `problem`. If `messages` makes a dead letter of the turn's
/// message already, that one lists the effects.
pub(in crate::turn) fn add_dead_letter(
    messages: &mut MessageEffects,
    snapshot: &TurnSnapshot,
    call: &MethodCall<'_>,
    problem: &Problem,
    effects: TurnEffects,
) {
    if let Some(settle) = &mut messages.settle
        && settle.action() == SettleAction::Dead
    {
        settle.effects = Some(effects);
        return;
    }
    let invoke = call.invoke;
    let WaitingCaller {
        class: from_class,
        object,
        ..
    } = invoke.chain.last().cloned().unwrap_or_default();
    let mut call = Message {
        id: invoke.invocation.clone(),
        from_class,
        from_object: object.unwrap_or_default(),
        class: snapshot.class.as_str().to_owned(),
        object: snapshot.object.as_str().to_owned(),
        method: call.method.as_str().to_owned(),
        payload: kept_arguments(&invoke.payload),
        form: invoke.form,
        sent_ms: invoke
            .age
            .map_or_else(|| snapshot.now_ms(), |age| age.begun_ms),
        ..Message::default()
    };
    let location = &snapshot.location;
    call.class_number = Some(location.class);
    messages.released = Some(Box::new(ReleasedCall {
        call,
        problem: shortened_problem(problem),
        effects,
    }));
}

/// The commit is written also on a full disk, and nothing runs with these arguments. So large ones are left out.
fn kept_arguments(arguments: &Bytes) -> Bytes {
    if arguments.len() <= RELEASED_ARGUMENTS_BYTES_MAX {
        arguments.clone()
    } else {
        Bytes::new()
    }
}

#[cfg(test)]
#[path = "write_set_tests.rs"]
mod tests;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod message_address_tests {
    use super::*;
    use oprc_types::id::MethodName;

    #[test]
    fn message_to_an_unknown_class_stays_in_the_senders_partition() {
        let message = |text: &'static str| GuestMessage {
            class: ClassName::parse("C").unwrap(),
            object: ObjectId::parse("o").ok(),
            method: MethodName::parse("m").unwrap(),
            payload: text.into(),
            due_ms: 0,
            key: None,
        };
        let catalog = CatalogView::default();
        let class = ClassName::parse("S").unwrap();
        let object = ObjectId::parse("s").unwrap();
        let sender = MessageSender {
            class: &class,
            object: &object,
            group: 5,
        };
        let depth = 3;
        let outgoing = sender.address(&catalog, message("{}"), depth, false);
        assert_eq!((outgoing.to_group, outgoing.message.depth), (5, 3));
        assert_eq!(outgoing.message.form, PayloadForm::Json as i32);
        let raw = sender.address(&catalog, message("x"), depth, true);
        assert_eq!(raw.message.form, PayloadForm::Raw as i32);
    }
}

#[cfg(test)]
mod dead_letter_tests {
    use super::*;

    #[test]
    fn large_arguments_are_left_out() {
        let kept = |bytes| kept_arguments(&vec![0; bytes].into()).len();
        assert_eq!(
            kept(RELEASED_ARGUMENTS_BYTES_MAX),
            RELEASED_ARGUMENTS_BYTES_MAX
        );
        assert_eq!(kept(RELEASED_ARGUMENTS_BYTES_MAX + 1), 0);
    }
}
