//! What a turn wants to commit: the object's change, events, messages of the guest and of triggers,
//! and what becomes of the message that the turn was run for. All of it is one commit.

use bytes::Bytes;
use oprc_odgm::{
    Change, CommitOutcome, Connection, Head, LockChange, Message, MessageEffects, MessageKind,
    ObjectWrite, OutgoingMessage, Progress, ReleasedCall, SettleAction, SettleMessage,
    StoredResult, TimerTotals, is_time_record, shortened_problem,
};
use oprc_types::catalog::{Class, ClassAccess, ClassUse};
use oprc_types::error::{Code, Problem};
use oprc_types::id::FieldKey;
use oprc_types::limits::{
    OBJECT_TIMERS_BYTES_MAX, OBJECT_TIMERS_MAX, RELEASED_ARGUMENTS_BYTES_MAX,
};
use oprc_types::wire::{ConnectionStep, Emitted, Invoke, NoticeKind, TaskGroup, TurnEffects};
use oprc_wasm::{CallOutput, GuestMessage, Purpose};
use uuid::Uuid;

use super::deletion;
use super::expiry_timer::renewed_timer;
use super::field_times::FieldTimes;
use super::outgoing::outgoing;
use super::triggers;
use super::triggers::{ReadBudget, TriggeringEvent, event_of, field_events};
use crate::changes::buffered_changes::{BufferedChanges, FieldExpirations};
use crate::changes::write_buffer::ObjectChange;
use crate::components::receiver_checks::{LaterCall, check_once};
use crate::problems::purged;
use crate::turn::message_clients::{add_client, client_of};
use crate::turn::replies;
use crate::turn::request::{MethodCall, TurnBody, TurnRequest, TurnSource};
use crate::turn::retry_policy::{decide_retry, settle};
use crate::turn::snapshot::TurnSnapshot;

/// What a turn wants to commit.
pub(crate) struct WriteSet {
    pub(crate) change: ObjectChange,
    /// The deletion in `change` also erases the history of the object.
    pub(crate) erases: bool,
    pub(crate) events: Vec<Emitted>,
    pub(crate) messages: MessageEffects,
    /// The outcome to store for repetitions of the call.
    pub(crate) outcome: Option<CommitOutcome>,
    /// Ends the lock of the object.
    pub(crate) lock_change: Option<LockChange>,
    /// The call goes on after this commit, so the next turn must not begin.
    pub(crate) keeps_turn: bool,
}

/// Makes the write sets of one turn. Each includes the messages that the triggers of the class send
/// for it.
#[derive(Clone, Copy)]
pub(crate) struct WriteSetBuilder<'a> {
    pub(crate) class: &'a Class,
    pub(crate) snapshot: &'a TurnSnapshot,
    source: TurnSource,
}

impl<'a> WriteSetBuilder<'a> {
    pub(crate) fn new(class: &'a Class, snapshot: &'a TurnSnapshot, source: TurnSource) -> Self {
        Self {
            class,
            snapshot,
            source,
        }
    }

    /// The write set of a method with this result. A method that failed commits none of its
    /// changes, but what its triggers send, and that the message which it was run for has failed.
    ///
    /// # Errors
    /// Those of [`Self::of_changes`]. Then the method has failed.
    pub(crate) fn of_method(
        self,
        call: &MethodCall<'_>,
        changes: BufferedChanges,
        result: &Result<CallOutput, Problem>,
    ) -> Result<WriteSet, Problem> {
        let Err(problem) = result else {
            let mut set = self.of_finished(call, changes, result)?;
            // The calls of other objects and of tasks may be a part of a compensation.
            if self.source == TurnSource::Caller && call.invoke.chain.is_empty() {
                deletion::check_client_turn(self.class, self.snapshot, &set.change, &set.messages)?;
            }
            set.change_connection(self.snapshot, call.invoke);
            return Ok(set);
        };
        let events = Vec::from_iter(event_of(self.class, call, result));
        self.with_triggered(self.settling(problem), &events)
    }

    /// The write set of a method that has returned, or of the last turn of a workflow, whose
    /// changes stand even after an error.
    ///
    /// # Errors
    /// Those of [`Self::of_changes`]; `payload-too-large` for the reply.
    fn of_finished(
        self,
        call: &MethodCall<'_>,
        changes: BufferedChanges,
        result: &Result<CallOutput, Problem>,
    ) -> Result<WriteSet, Problem> {
        let events = Vec::from_iter(event_of(self.class, call, result));
        let mut set = self.of_changes(changes, events, &mut ReadBudget::default())?;
        self.send_for_client(&mut set, call);
        if let Some(settle) = &mut set.messages.settle
            && self.source.has_reply()
        {
            settle.outcome = Some(match result {
                Ok(output) => replies::returned(output.payload.as_ref(), output.form)?,
                Err(problem) => replies::failed(problem),
            });
        }
        Ok(set)
    }

    /// The write set of the last turn of a workflow. Its reply is never one after which a parent
    /// would start it again.
    ///
    /// # Errors
    /// Those of [`Self::of_finished`].
    pub(crate) fn of_ended_workflow(
        self,
        call: &MethodCall<'_>,
        changes: BufferedChanges,
        result: &Result<CallOutput, Problem>,
        progress: Progress,
    ) -> Result<WriteSet, Problem> {
        let mut set = self.of_finished(call, changes, result)?;
        if let Some(settle) = &mut set.messages.settle {
            if let (Some(reply), Some(end), Err(problem)) =
                (&mut settle.outcome, &progress.end, result)
            {
                replies::check_error_size(problem)?;
                reply.kind = end.outcome.kind;
            }
            settle.progress = Some(Box::new(progress));
        }
        Ok(set)
    }

    /// The write set of a turn after which its workflow waits.
    ///
    /// # Errors
    /// Those of [`Self::of_changes`].
    pub(crate) fn of_suspended(
        self,
        call: &MethodCall<'_>,
        changes: BufferedChanges,
        progress: Progress,
    ) -> Result<WriteSet, Problem> {
        let mut set = self.of_changes(changes, Vec::new(), &mut ReadBudget::default())?;
        self.send_for_client(&mut set, call);
        if let Some(settle) = &mut set.messages.settle {
            settle.set_action(SettleAction::Suspend);
            settle.progress = Some(Box::new(progress));
        }
        Ok(set)
    }

    /// The write set of a failed method whose turn must end. If its triggers cannot send their
    /// messages, it ends without them.
    pub(crate) fn of_failure(self, call: &MethodCall<'_>, problem: &Problem) -> WriteSet {
        self.of_method(call, BufferedChanges::default(), &Err(problem.clone()))
            .unwrap_or_else(|_| self.settling(problem))
    }

    /// The write set of what guests have changed in the object. `events` are those of the methods
    /// that ran.
    ///
    /// # Errors
    /// `write-limit` for too many messages or times of fields, `denied` for a message that the
    /// class may not send, `conflict` for writes after a deletion that must wait for workflows,
    /// `payload-too-large` for a value that is too long for an index.
    pub(crate) fn of_changes(
        self,
        changes: BufferedChanges,
        events: Vec<TriggeringEvent>,
        budget: &mut ReadBudget,
    ) -> Result<WriteSet, Problem> {
        let mut set = WriteSet::unchanged();
        let is_cleared = !changes.fields.shows_committed();
        if let Some(change) = changes.fields.into_change() {
            self.check_indexed_values(&change)?;
            set.change = change;
        }
        set.events = changes.events.items;

        let (messages, cancelled) = changes.messages.into_changes();
        set.messages.cancels = cancelled;
        set.messages.settle = consume(self.source);
        self.send(&mut set, messages, false)?;
        // The last step of a workflow may share its turn with the start of a successor, which the
        // deletion cancels.
        let is_workflow = matches!(
            self.source.kind(),
            Some(MessageKind::Workflow | MessageKind::ResumedWorkflow)
        );
        if set.change.change == Change::Delete && !is_workflow {
            deletion::check_no_own_workflow(&set.messages)?;
        }
        if is_cleared && deletion::must_wait(self.snapshot)? {
            if set.change.writes.is_empty() {
                set.change = ObjectChange::none();
                set.messages
                    .sends
                    .push(deletion::mark(self.snapshot, changes.erases));
            } else if !self.class.settings.workflows.is_empty() {
                return Err(deletion::cannot_recreate());
            }
        }
        set.erases = changes.erases && set.change.change.ends_incarnation();

        let mut fired = self.apply_times(&mut set, changes.expirations, budget)?;
        fired.extend(events);
        let set = self.with_triggered(set, &fired)?;
        self.with_lifetime(set, changes.has_writing_call)
    }

    /// The write set of an upgrade. It changes the form of the values and not their meaning, so it
    /// fires no triggers.
    ///
    /// # Errors
    /// Those of [`Self::of_changes`].
    pub(crate) fn of_upgrade(self, changes: BufferedChanges) -> Result<WriteSet, Problem> {
        let mut class = self.class.without_methods();
        class.settings.triggers.clear();
        // It may replace all fields of an object with workflows, which cannot go on without it.
        class.settings.workflows.clear();

        let builder = WriteSetBuilder::new(&class, self.snapshot, self.source);
        let mut set = builder.of_changes(changes, Vec::new(), &mut ReadBudget::default())?;
        // A hook that rewrites all fields leaves the object its timers, tasks and connections.
        if set.change.change == Change::Recreate && !set.erases {
            set.change.change = Change::Replace;
        }
        set.keeps_turn = true;
        Ok(set)
    }

    /// The write set of a write from outside, or of an expiry.
    ///
    /// # Errors
    /// Those of [`Self::of_changes`].
    pub(crate) fn of_write(
        self,
        change: ObjectChange,
        expirations: FieldExpirations,
    ) -> Result<WriteSet, Problem> {
        self.check_indexed_values(&change)?;
        let mut set = WriteSet::unchanged();
        set.change = change;
        let fired = self.apply_times(&mut set, expirations, &mut ReadBudget::default())?;
        let set = self.with_triggered(set, &fired)?;
        self.with_lifetime(set, false)
    }

    /// Adds the timer that deletes the object, if the turn renews the object's lifetime.
    fn with_lifetime(self, mut set: WriteSet, has_writing_call: bool) -> Result<WriteSet, Problem> {
        let timer = renewed_timer(self.snapshot, &set.change, has_writing_call)?;
        set.messages.sends.extend(timer);
        Ok(set)
    }

    /// Adds the client of `call`, if it has one, to the messages that the call has sent.
    fn send_for_client(self, set: &mut WriteSet, call: &MethodCall<'_>) {
        if !set.messages.sends.is_empty()
            && let Some(client) = client_of(call)
        {
            add_client(&mut set.messages.sends, &client, self.class, self.snapshot);
        }
    }

    fn check_indexed_values(self, change: &ObjectChange) -> Result<(), Problem> {
        let keeps_fields = change.change == Change::Merge;
        let stored = |key: &str| self.snapshot.field(&FieldKey::parse(key)?);
        let mut indexes = self.class.settings.indexes.iter();
        indexes.try_for_each(|index| index.check_writes(&change.writes, keeps_fields, stored))
    }

    /// Only settles the message that a failed method was run for, if there is one.
    fn settling(self, problem: &Problem) -> WriteSet {
        let now_ms = self.snapshot.now_ms();
        let mut set = WriteSet::unchanged();
        set.messages.settle = decide_retry(problem, self.source, &self.class.settings, now_ms);
        set
    }

    /// Adds the expiry times of fields, and returns the events of all changed fields. Triggers see
    /// the deletion of an expired value, but not the records that store the times.
    fn apply_times(
        self,
        set: &mut WriteSet,
        expirations: FieldExpirations,
        budget: &mut ReadBudget,
    ) -> Result<Vec<TriggeringEvent>, Problem> {
        let times = FieldTimes::new(self.snapshot, expirations, &mut set.change)?;
        let events = field_events(self.class, self.snapshot, &set.change, budget)?;
        times.add_to(self.snapshot, &mut set.change, &mut set.messages)?;
        Ok(events)
    }

    /// Adds the messages that triggers send for these events.
    fn with_triggered(
        self,
        mut set: WriteSet,
        events: &[TriggeringEvent],
    ) -> Result<WriteSet, Problem> {
        let TurnSnapshot { class, object, .. } = self.snapshot;
        let version = version_after(self.snapshot.base().version, set.change.change);
        let is_accepted = |message: &GuestMessage| {
            let catalog = self.snapshot.location.catalog();
            let receiver = catalog.class(message.class.as_str());
            receiver
                .is_none_or(|receiver| check_once(receiver, LaterCall::of_json(message)).is_ok())
        };
        let messages = triggers::messages(self.class, class, object, version, events, is_accepted)?;
        self.send(&mut set, messages, true)?;
        let counts = |sent: &OutgoingMessage| sent.message.due_fields_from().is_none();
        if set.messages.sends.iter().any(counts) {
            check_timers(self.snapshot.timer_totals()?, &set.messages)?;
        }
        Ok(set)
    }

    /// Adds messages, if the rules of both the sender and each receiver allow them.
    fn send(
        self,
        set: &mut WriteSet,
        messages: Vec<GuestMessage>,
        triggered: bool,
    ) -> Result<(), Problem> {
        if messages.is_empty() {
            return Ok(());
        }

        let from = &self.snapshot.class;
        let location = &self.snapshot.location;
        let catalog = location.catalog();
        let partition = &location.partition;
        let unlimited = ClassAccess::default();
        let access = self.class.settings.access.as_ref().unwrap_or(&unlimited);
        let depth = self.source.trigger_depth() + u32::from(triggered);

        for mut message in messages {
            // Access rules go by names, so a purged class must not get the rights of the next class
            // with its name.
            let named = catalog.class(from.as_str());
            if message.class != *from && named.is_some_and(|named| named.id != self.class.id) {
                return Err(purged());
            }
            let object = message.object.as_ref();
            message.method = catalog.exported_name(&message.class, object, &message.method);
            // A workflow may always cancel what it has started.
            if !matches!(message.purpose, Purpose::CancelChild(..)) {
                catalog.check_use(from, access, &message.class, ClassUse::Call)?;
                catalog.check_public_for(from, access, &message.class, object, &message.method)?;
            }

            let mut outgoing = outgoing(&catalog, self.class, self.snapshot, message)?;
            outgoing.message.depth = depth;
            outgoing.message.triggered = triggered;
            partition.bind_to_receiver(&mut outgoing.message, location.class);
            set.messages.sends.push(outgoing);
        }
        Ok(())
    }
}

impl WriteSet {
    /// What it does to the fields of the object in `snapshot`.
    pub(crate) fn object_write<'a>(&'a self, snapshot: &'a TurnSnapshot) -> ObjectWrite<'a> {
        ObjectWrite {
            class: snapshot.location.class,
            object: snapshot.object.as_str(),
            base: snapshot.base(),
            change: self.change.change,
            writes: &self.change.writes,
            cleared: &self.change.cleared,
        }
    }

    /// The write set of a turn that changes nothing.
    pub(crate) fn unchanged() -> Self {
        Self {
            change: ObjectChange::none(),
            erases: false,
            events: Vec::new(),
            messages: MessageEffects::default(),
            outcome: None,
            lock_change: None,
            keeps_turn: false,
        }
    }

    /// Adds or removes the connection that a successful call opens or closes, if any. The notice
    /// comes first, so a connection gets the messages of `on_connect`, and none of `on_close`.
    pub(crate) fn change_connection(&mut self, snapshot: &TurnSnapshot, invoke: &Invoke) {
        let Some(call) = invoke.connection() else {
            return;
        };
        let kind = match call.step() {
            ConnectionStep::Open => {
                let connection = Connection {
                    id: call.id,
                    caller: invoke.caller.clone(),
                    claims: invoke.claims.clone(),
                    is_closed: false,
                };
                let class = snapshot.class.as_str();
                let timer =
                    OutgoingMessage::connection(class, snapshot.object.as_str(), connection);
                self.messages.sends.push(timer);
                NoticeKind::Opened
            }
            ConnectionStep::Message => return,
            ConnectionStep::Close => NoticeKind::Removed,
        };
        let notice = Emitted::for_connections(Some(call.id), kind, Bytes::new());
        self.events.insert(0, notice);
    }

    /// Stores `reply` for retries of the call, if that has a key and this commit decides it. A
    /// message that the commit does not consume may run again.
    pub(crate) fn store_outcome(
        &mut self,
        request: &TurnRequest<'_>,
        snapshot: &TurnSnapshot,
        reply: Result<&StoredResult, &Problem>,
    ) {
        let action = self.messages.settle.as_ref().map(SettleMessage::action);
        if let Some(key) = &request.key
            && (!request.is_message() || action == Some(SettleAction::Consumed))
        {
            let result = match reply {
                Ok(reply) => reply.clone(),
                Err(problem) => StoredResult::Failed(problem.clone()),
            };
            let mut outcome = key.outcome(result, &snapshot.location.limits);
            if key.is_from_client() {
                outcome.tasks = self.group_tasks(request, snapshot);
                key.limit_retention(&mut outcome, snapshot.now_ms());
            }
            if let TurnBody::Method(call) = request.body {
                let location = &snapshot.location;
                location
                    .shares
                    .add_outcome(location.class, call.invoke, &outcome);
            }
            self.outcome = Some(outcome);
        }
    }

    /// Makes a group of the tasks that the turn starts, if there are any.
    fn group_tasks(
        &mut self,
        request: &TurnRequest<'_>,
        snapshot: &TurnSnapshot,
    ) -> Option<TaskGroup> {
        let TurnBody::Method(call) = request.body else {
            return None;
        };
        let new_group = || TaskGroup {
            id: Uuid::new_v4().as_u64_pair().1,
            after: *snapshot.location.partition.follow_events().borrow(),
            method: call.method.to_string(),
        };
        let mut group = None;
        for OutgoingMessage { message, .. } in &mut self.messages.sends {
            if message.kind() == MessageKind::Task {
                message.group = Some(group.get_or_insert_with(new_group).id);
            }
        }
        group
    }

    /// The write set that drops the message of a turn without a run.
    pub(crate) fn dropping(source: TurnSource) -> Self {
        let mut set = Self::unchanged();
        set.messages.settle = consume(source);
        set
    }

    /// Ends the lock with this id. After a `failure` with effects that stand, the message that the
    /// turn was run for is not retried: a new attempt would repeat the effects.
    pub(crate) fn unlock(&mut self, id: u64, failure: Option<&Problem>) {
        self.lock_change = Some(LockChange::End(id));
        if let (Some(settle), Some(problem)) = (&mut self.messages.settle, failure)
            && let SettleAction::Retry | SettleAction::Postpone = settle.action()
        {
            settle.set_action(SettleAction::Dead);
            let hint = "the message was not retried, because that would repeat its effects: check them first, or make each a step of a workflow";
            settle.problem = Some(shortened_problem(problem).hint(hint));
        }
    }

    /// Adds the dead letter of a durable turn that is given up with `problem`. It lists the turn's
    /// effects. If the turn's message becomes a dead letter already, that one lists them.
    pub(crate) fn add_dead_letter(
        &mut self,
        snapshot: &TurnSnapshot,
        call: &MethodCall<'_>,
        problem: &Problem,
        effects: TurnEffects,
    ) {
        if let Some(settle) = &mut self.messages.settle
            && settle.action() == SettleAction::Dead
        {
            settle.effects = Some(effects);
            return;
        }

        let invoke = call.invoke;
        let caller = invoke.chain.last().cloned().unwrap_or_default();
        let call = Message {
            id: invoke.invocation.to_string(),
            from_class: caller.class,
            from_object: caller.object.unwrap_or_default(),
            class: snapshot.class.as_str().to_owned(),
            class_number: Some(snapshot.location.class),
            object: snapshot.object.as_str().to_owned(),
            method: call.method.as_str().to_owned(),
            payload: kept_arguments(&invoke.payload),
            form: invoke.form,
            sent_ms: invoke.age.map_or(snapshot.now_ms(), |age| age.begun_ms),
            ..Message::default()
        };
        self.messages.released = Some(Box::new(ReleasedCall {
            call,
            problem: shortened_problem(problem),
            effects,
        }));
    }

    /// Size of the changed fields, events, messages and cancelled timers, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        // A transaction settles at most one message and has at most one dead letter. Their sizes
        // are limited.
        let MessageEffects { sends, cancels, .. } = &self.messages;
        let writes = self.change.writes.iter().map(prost::Message::encoded_len);
        let events = self.events.iter().map(prost::Message::encoded_len);
        let sends = sends.iter().map(OutgoingMessage::bytes);
        let cancels = cancels.iter().map(String::len);
        writes.chain(events).chain(sends).chain(cancels).sum()
    }

    /// Number of changed fields, events, messages and cancelled timers.
    pub(crate) fn items(&self) -> usize {
        let messages = self.messages.sends.len() + self.messages.cancels.len();
        self.change.writes.len() + self.change.cleared.len() + self.events.len() + messages
    }

    /// Whether the commit neither changes the object nor emits events.
    pub(crate) fn keeps_object(&self) -> bool {
        self.change.change == Change::Keep && self.events.is_empty()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keeps_object() && self.messages.is_empty()
    }

    /// The object after this commit, if the next turn may build on it before it is applied: the
    /// head must be foreseen, and everything that a turn sees must be in the pipeline. Timers and
    /// cleared collections are not.
    pub(super) fn next_head(&self, head: Option<Head>) -> Option<Head> {
        let mut head = head?;
        // The log has the end of a lock before the next turn's commits.
        let stays_locked = !matches!(self.lock_change, None | Some(LockChange::End(_)));
        match self.change.change {
            _ if self.changes_timers() || stays_locked || self.keeps_turn => None,
            Change::Merge if !self.change.cleared.is_empty() => None,
            Change::Merge => {
                head.tag.version += 1;
                Some(head)
            }
            Change::Keep => Some(head),
            Change::Replace | Change::Delete | Change::Recreate => None,
        }
    }

    /// Whether the commit sets or cancels timers of its object, or times of its fields. A deletion
    /// cancels all. Connections are stored as timers too.
    pub(crate) fn changes_timers(&self) -> bool {
        let ObjectChange { change, writes, .. } = &self.change;
        let mut notices = self.events.iter().filter_map(|item| item.notice);
        change.ends_incarnation()
            || notices.any(|notice| notice.is_change())
            || writes.iter().any(|write| is_time_record(&write.key))
            || !self.messages.cancels.is_empty()
            || self.messages.sends.iter().any(|sent| sent.key.is_some())
    }
}

/// Settles the message that a successful turn was run for, if there is one.
pub(super) fn consume(source: TurnSource) -> Option<SettleMessage> {
    Some(settle(source.delivery()?.ready, SettleAction::Consumed))
}

/// Checks how many messages of the object would wait, and their size. New ones count even if they
/// are due at once, because they may have to wait behind others.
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

/// The object's version after a change. 0 if it no longer exists.
fn version_after(before: u64, change: Change) -> u64 {
    match change {
        Change::Keep => before,
        Change::Delete => 0,
        Change::Recreate => 1,
        Change::Merge | Change::Replace => before + 1,
    }
}

/// The commit is written also on a full disk, and nothing runs with these arguments. So large ones
/// are left out.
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
