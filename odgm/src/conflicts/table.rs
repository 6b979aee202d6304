//! The write log, the intents and the sessions of one group, under one mutex. [`super`] has the
//! protocol.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::mem::take;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use oprc_telemetry::planted_bugs::{PlantedBug, is_planted};
use oprc_types::id::PartitionId;
use oprc_types::wire::{ReadSession, SessionMode, TurnAge, Validation};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::intent::{Intent, IntentKind, IntentWrite, PreparedDecoder};
use super::session::{PENDING, Read, ReadView, Reads, Session, SessionState};
use crate::error::OdgmError;
use crate::index::extent::Footprint;
use crate::index::rows::ObjectWrite;
use crate::locks::ObjectLocks as _;
use crate::storage::ReplicaState;
use crate::storage::database_snapshot::DatabaseSnapshot;

/// With more footprints, the sessions are checked against the write log, which is then emptied.
const LOG_MAX: usize = 1 << 16;
/// A session ends this much later than its run can.
const SESSION_MARGIN: Duration = Duration::from_secs(1);
/// A waiting caller looks at the table at least this often.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The partitions of the group, whose object locks hold the intents of prepared transactions.
#[derive(Clone, Copy)]
pub(crate) struct GroupLocks<'a> {
    pub(crate) states: &'a BTreeMap<PartitionId, Arc<ReplicaState>>,
    pub(crate) decode: PreparedDecoder,
}

/// Keeps an intent in the table until it is dropped.
pub struct IntentGuard {
    table: Arc<ConflictTable>,
    number: u64,
}

impl Drop for IntentGuard {
    fn drop(&mut self) {
        let removed = self.table.inner.lock().intents.remove(&self.number);
        drop(removed);
        self.table.notify();
    }
}

/// Counts a caller of [`ConflictTable::wait_until`] until it is dropped.
struct Waiter<'t>(&'t AtomicUsize);

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// The conflict table of one group.
#[derive(Default)]
pub(crate) struct ConflictTable {
    inner: Mutex<Table>,
    /// Notified when an intent or a reservation may have ended.
    changed: Notify,
    /// The callers that wait for `changed`. Without any, a commit need not take its lock.
    waiters: AtomicUsize,
    /// Whether a session may have a reservation. Without one, a writer needs no check.
    has_reservations: AtomicBool,
    /// Grows before and after each entry that changes the definitions of indexes.
    index_epoch: AtomicU64,
}

#[derive(Default)]
struct Table {
    log: VecDeque<Footprint>,
    /// The position of the first footprint in `log`.
    first: u64,
    /// The position after the last entry that is stored. The footprints from there on belong to
    /// the entry that is being applied.
    stored: u64,
    /// In the order of their publication.
    intents: BTreeMap<u64, Arc<Intent>>,
    next_intent: u64,
    /// The object locks that were decoded, by their ids. Those of durable turns have no intent.
    locks: HashMap<u64, Option<Arc<Intent>>>,
    sessions: HashMap<String, Session>,
    /// Whether a task runs [`sweep`].
    is_swept: bool,
    /// Only for [`PlantedBug::NoWaitForApplier`].
    withheld: Vec<Footprint>,
}

/// The applier's part.
impl ConflictTable {
    /// Adds the footprints of an entry, before the entry is stored. From now on, each validation
    /// sees the entry, so none has to wait for the applier.
    pub(crate) fn begin_entry(&self, mut footprints: Vec<Footprint>) {
        if is_planted(PlantedBug::NoWaitForApplier) {
            std::mem::swap(&mut self.inner.lock().withheld, &mut footprints);
        }
        if !footprints.is_empty() {
            self.inner.lock().log.extend(footprints);
        }
    }

    /// Precedes an entry that changes the definitions of indexes, or their builds.
    pub(crate) fn begin_index_change(&self) {
        self.index_epoch.fetch_or(1, Ordering::SeqCst);
    }

    /// Notes that readers see the entry now.
    pub(crate) fn end_entry(&self) {
        if self.index_epoch.load(Ordering::SeqCst) % 2 == 1 {
            self.index_epoch.fetch_add(1, Ordering::SeqCst);
        }
        let mut table = self.inner.lock();
        table.stored = table.first + table.log.len() as u64;
        table.trim();
        drop(table);
        self.notify();
    }

    /// Forgets all sessions, because the group may get other partitions or another state.
    pub(crate) fn forget_sessions(&self) {
        self.index_epoch.fetch_add(2, Ordering::SeqCst);
        self.inner.lock().sessions.clear();
    }
}

/// The part of readers.
impl ConflictTable {
    /// The snapshot that a session has taken in this term.
    pub(crate) fn view_of(&self, session: &ReadSession, term: u64) -> Option<ReadView> {
        let table = self.inner.lock();
        let session = table.sessions.get(&session.id)?;
        session.view.clone().filter(|_| session.term == term)
    }

    /// Takes a snapshot for a read, and opens its `session` if that remembers reads.
    pub(crate) fn begin_read(
        self: &Arc<Self>,
        group: GroupLocks<'_>,
        state: &ReplicaState,
        session: Option<&ReadSession>,
        term: u64,
    ) -> Result<ReadView, OdgmError> {
        let mut table = self.inner.lock();
        // Before the snapshot: an object lock that has ended is then missing from the intents only
        // if the snapshot has its change.
        let mut serialized = table.intents_for(group, Intent::is_serialized)?;
        serialized.retain(|intent| !session.is_some_and(|own| intent.belongs_to(&own.id)));
        let view = ReadView {
            index_epoch: self.index_epoch.load(Ordering::SeqCst),
            since: table.stored,
            snapshot: Arc::new(DatabaseSnapshot::take(state.db())),
            serialized,
        };
        let Some(request) = session.filter(|session| remembers(session)) else {
            return Ok(view);
        };

        let known = table.sessions.get(&request.id);
        if known.is_none_or(|known| known.term != term) {
            let until = Instant::now() + Duration::from_millis(request.left_ms) + SESSION_MARGIN;
            let session = Session {
                term,
                age: request.age,
                reserved: Reads::default(),
                partitions: BTreeSet::new(),
                answered: HashSet::new(),
                reads: Reads::default(),
                since: view.since,
                view: None,
                state: SessionState::Current,
                until,
                reserved_until: None,
            };
            table.sessions.insert(request.id.clone(), session);
            if !std::mem::replace(&mut table.is_swept, true) {
                tokio::spawn(sweep(Arc::downgrade(self)));
            }
        }
        match table.sessions.get_mut(&request.id) {
            Some(session) if request.mode() == SessionMode::Snapshot => {
                Ok(session.view.get_or_insert(view).clone())
            }
            _ => Ok(view),
        }
    }

    /// Whether the indexes of all partitions are still defined as in `view`.
    pub(crate) fn has_indexes_of(&self, view: &ReadView) -> bool {
        view.index_epoch.is_multiple_of(2)
            && self.index_epoch.load(Ordering::SeqCst) == view.index_epoch
    }

    /// Ends a read of these `partitions`. If it has to be repeated after some intents, returns
    /// `Some` with these intents.
    ///
    /// With `is_final`, the session remembers the read even then, and cannot become valid.
    pub(crate) fn end_read(
        &self,
        group: GroupLocks<'_>,
        view: &ReadView,
        session: Option<&ReadSession>,
        (partitions, read): (&[PartitionId], Read),
        is_final: bool,
    ) -> Result<Option<Vec<Arc<Intent>>>, OdgmError> {
        if !view.is_checked(session) {
            return Ok(None);
        }
        let request = session.filter(|session| remembers(session));
        let reads = Reads::of(read, view.since);
        let missed = overlapping(&reads, view.serialized.iter().cloned());
        let mut awaited = (!missed.is_empty()).then_some(missed);
        let Some(request) = request else {
            return Ok(awaited);
        };

        let mut table = self.inner.lock();
        let is_reserving = request.reserve_ms > 0;
        if is_reserving && awaited.is_none() {
            let pending = table.intents_against(group, &reads, &request.id, |_| true)?;
            let is_changed = view.since < table.first || table.has_changed(&reads, view.since);
            awaited = (is_changed || !pending.is_empty()).then_some(pending);
        }
        let is_log_short = view.since < table.first;
        // A parallel read can have moved the session to a later snapshot.
        let current = table
            .sessions
            .get(&request.id)
            .and_then(|it| it.view.as_ref());
        let is_overtaken = current.is_some_and(|current| {
            !Arc::ptr_eq(&current.snapshot, &view.snapshot)
                && (is_log_short
                    || table.has_changed(&reads, view.since)
                    || current.serialized.iter().any(|it| touches(&reads, it)))
        });
        let Some(session) = table.sessions.get_mut(&request.id) else {
            return Ok(None); // its validation fails
        };

        if awaited.is_none() || is_final {
            session.partitions.extend(partitions);
            session.answered.insert(request.read);
            session.reads.extend(reads);
            if awaited.is_some() || is_overtaken {
                session.worsen(SessionState::Torn);
            } else if is_log_short {
                session.worsen(SessionState::Overwritten);
            }
        } else if is_reserving {
            session.reserved.extend(reads);
        }
        if is_reserving {
            let until = Instant::now() + Duration::from_millis(request.reserve_ms);
            session.reserved_until = Some(until);
            self.has_reservations.store(true, Ordering::SeqCst);
        }
        Ok(awaited)
    }

    /// Lets the next read of a session take a new snapshot. The session stays valid if its earlier
    /// reads have the same results there.
    pub(crate) fn advance(
        &self,
        group: GroupLocks<'_>,
        state: &ReplicaState,
        id: &str,
    ) -> Result<(), OdgmError> {
        let mut table = self.inner.lock();
        let Some(mut session) = table.sessions.remove(id) else {
            return Ok(());
        };
        if session.view.is_some() {
            let serialized = table.intents_for(group, Intent::is_serialized)?;
            let is_changed = session.state != SessionState::Current
                || table.has_changed(&session.reads, session.since)
                || !overlapping(&session.reads, serialized.iter().cloned()).is_empty();
            if is_changed {
                session.worsen(SessionState::Torn);
            }
            session.view = Some(ReadView {
                index_epoch: self.index_epoch.load(Ordering::SeqCst),
                since: table.stored,
                snapshot: Arc::new(DatabaseSnapshot::take(state.db())),
                serialized,
            });
        }
        table.sessions.insert(id.to_owned(), session);
        Ok(())
    }

    /// Validates a session that has made `reads` in `term`. It ends unless the result is
    /// [`Verdict::Wait`].
    pub(crate) fn validate(
        &self,
        group: GroupLocks<'_>,
        (id, reads): SessionReads<'_>,
        term: u64,
        validation: Validation,
    ) -> Result<Verdict, OdgmError> {
        let mut table = self.inner.lock();
        let verdict = table.verdict(group, (id, reads), term, validation)?;
        if !matches!(verdict, Verdict::Wait(_)) {
            self.close(&mut table, id);
        }
        Ok(verdict)
    }

    /// Ends a session without a validation.
    pub(crate) fn release(&self, id: &str) {
        self.close(&mut self.inner.lock(), id);
    }

    fn close(&self, table: &mut Table, id: &str) {
        let closed = table.sessions.remove(id);
        if closed.is_some_and(|session| session.reserved_until.is_some()) {
            self.notify();
        }
    }

    fn notify(&self) {
        if self.waiters.load(Ordering::SeqCst) > 0 {
            self.changed.notify_waiters();
        }
    }

    /// Whether these intents are applied or withdrawn.
    pub(crate) fn have_ended(
        &self,
        group: GroupLocks<'_>,
        intents: &[Arc<Intent>],
    ) -> Result<bool, OdgmError> {
        let is_awaited = |intent: &Arc<Intent>| intents.iter().any(|it| Arc::ptr_eq(it, intent));
        let mut table = self.inner.lock();
        let prepared = table.prepared(group)?;
        Ok(!table.intents.values().chain(&prepared).any(is_awaited))
    }

    /// Waits until `is_done` holds. It is asked again when an intent or a reservation has ended.
    pub(crate) async fn wait_until<E>(
        &self,
        is_done: impl Fn() -> Result<bool, E>,
    ) -> Result<(), E> {
        self.waiters.fetch_add(1, Ordering::SeqCst);
        let _waiter = Waiter(&self.waiters);
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable(); // before the check, so that no change after it is missed
            if is_done()? {
                return Ok(());
            }
            let _ = timeout(CHECK_INTERVAL, changed).await;
        }
    }

    /// The intents of other runs that change `read`; all of them without a `read`.
    pub(crate) fn intents_against(
        &self,
        group: GroupLocks<'_>,
        read: Option<Read>,
        owner: &str,
    ) -> Result<Vec<Arc<Intent>>, OdgmError> {
        let mut table = self.inner.lock();
        match read {
            Some(read) => table.intents_against(group, &Reads::of(read, 0), owner, |_| true),
            None => table.intents_for(group, |_| true),
        }
    }
}

/// The result of a validation.
pub(crate) enum Verdict {
    Valid,
    Conflict,
    /// The session is older than the owners of these intents, which may still abort for it.
    Wait(Vec<Arc<Intent>>),
}

/// The id of a session, and the ids of its reads in this group.
type SessionReads<'a> = (&'a str, &'a [u64]);

/// A commit that is validated, and has the mutex of the table.
pub(crate) struct Submitting<'t> {
    table: MutexGuard<'t, Table>,
    all: &'t Arc<ConflictTable>,
}

impl Submitting<'_> {
    /// Publishes the intent of the commit. `queue` must pass it on with the commit, and must not
    /// drop it.
    pub(crate) fn finish<T>(
        mut self,
        writes: Vec<IntentWrite>,
        queue: impl FnOnce(IntentGuard) -> T,
    ) -> T {
        queue(
            self.all
                .insert(&mut self.table, IntentKind::Submitted, writes),
        )
    }
}

/// The part of writers.
impl ConflictTable {
    /// Publishes writes that are not submitted yet.
    pub(crate) fn publish(
        self: &Arc<Self>,
        kind: IntentKind,
        writes: Vec<IntentWrite>,
    ) -> IntentGuard {
        self.insert(&mut self.inner.lock(), kind, writes)
    }

    /// Begins to submit a commit, if its `session` is valid in this term. The session ends either
    /// way. No other commit is submitted while the result exists.
    pub(crate) fn begin_submission(
        self: &Arc<Self>,
        session: Option<(GroupLocks<'_>, SessionReads<'_>, u64)>,
    ) -> Result<Option<Submitting<'_>>, OdgmError> {
        let mut table = self.inner.lock();
        if let Some((group, reads, term)) = session {
            let verdict = table.verdict(group, reads, term, Validation::Writer)?;
            self.close(&mut table, reads.0);
            if !matches!(verdict, Verdict::Valid) {
                return Ok(None);
            }
        }
        Ok(Some(Submitting { table, all: self }))
    }

    fn insert(
        self: &Arc<Self>,
        table: &mut Table,
        kind: IntentKind,
        writes: Vec<IntentWrite>,
    ) -> IntentGuard {
        let number = table.next_intent;
        table.next_intent += 1;
        let intent = Arc::new(Intent::new(kind, writes));
        table.intents.insert(number, intent);
        IntentGuard {
            table: self.clone(),
            number,
        }
    }

    /// Whether a session may have a reservation.
    pub(crate) fn has_reservations(&self) -> bool {
        self.has_reservations.load(Ordering::SeqCst)
    }

    /// Whether a session that is older than `age` has reserved something that `writes` touch.
    pub(crate) fn is_reserved(
        &self,
        writes: Vec<IntentWrite>,
        age: TurnAge,
    ) -> Result<bool, OdgmError> {
        let now = Instant::now();
        let table = self.inner.lock();
        let is_reserving = |it: &&Session| it.reserved_until.is_some_and(|until| now < until);
        let reserving: Vec<_> = table.sessions.values().filter(is_reserving).collect();
        self.has_reservations
            .store(!reserving.is_empty(), Ordering::SeqCst);

        let intent = Intent::new(IntentKind::Submitted, writes);
        for session in reserving.iter().filter(|session| session.age < age) {
            intent.compute(table.intents.values())?;
            if touches(&session.reads, &intent) || touches(&session.reserved, &intent) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Table {
    /// Drops the footprints that no session needs.
    fn trim(&mut self) {
        if self.log.len() > LOG_MAX {
            let mut sessions = take(&mut self.sessions);
            for session in sessions.values_mut() {
                if self.has_changed(&session.reads, session.since) {
                    session.worsen(SessionState::Overwritten);
                }
                session.since = self.stored;
            }
            self.sessions = sessions;
        }
        let needed = self.sessions.values().map(|session| session.since).min();
        let needed = needed.unwrap_or(self.stored);
        self.log.drain(..(needed - self.first) as usize);
        self.first = needed;
    }

    /// Whether a write from the position `since` on has changed `reads`.
    fn has_changed(&self, reads: &Reads, since: u64) -> bool {
        let skipped = since.saturating_sub(self.first);
        let writes = self.log.range(skipped as usize..);
        let mut writes = (self.first + skipped..).zip(writes);
        writes.any(|(position, write)| reads.are_changed_by(position, write))
    }

    fn verdict(
        &mut self,
        group: GroupLocks<'_>,
        (id, reads): SessionReads<'_>,
        term: u64,
        validation: Validation,
    ) -> Result<Verdict, OdgmError> {
        let Some((id, session)) = self.sessions.remove_entry(id) else {
            return Ok(Verdict::Conflict);
        };
        let is_known = session.term == term
            && reads.iter().all(|read| session.answered.contains(read))
            && (session.partitions.iter()).all(|it| group.states.contains_key(it));
        let verdict = match (session.state, validation) {
            _ if !is_known => Ok(Verdict::Conflict),
            (SessionState::Torn, _) => Ok(Verdict::Conflict),
            (_, Validation::OnlyGroup) if session.view.is_some() => Ok(Verdict::Valid),
            (SessionState::Overwritten, _) => Ok(Verdict::Conflict),
            _ if self.has_changed(&session.reads, session.since) => Ok(Verdict::Conflict),
            _ => self.verdict_of_intents(group, &id, &session, validation),
        };
        self.sessions.insert(id, session);
        verdict
    }

    fn verdict_of_intents(
        &mut self,
        group: GroupLocks<'_>,
        id: &str,
        session: &Session,
        validation: Validation,
    ) -> Result<Verdict, OdgmError> {
        // A run that writes nothing goes before the commits that have no place in the order yet.
        // But a serialized transaction may depend on such a commit, which then has its place too.
        let counts_all =
            validation == Validation::Writer || self.intents.values().any(|it| it.is_serialized());
        let counts = |intent: &Intent| counts_all || intent.is_serialized();
        let intents = self.intents_against(group, &session.reads, id, counts)?;
        let is_younger = |it: &Arc<Intent>| it.owner().is_some_and(|own| own.age > session.age);
        Ok(if intents.is_empty() || is_planted(PlantedBug::NoIntents) {
            Verdict::Valid
        } else if validation == Validation::Writer && intents.iter().all(is_younger) {
            Verdict::Wait(intents)
        } else {
            Verdict::Conflict
        })
    }

    /// The intents for which `counts` holds, which change `reads`, and do not belong to `owner`.
    fn intents_against(
        &mut self,
        group: GroupLocks<'_>,
        reads: &Reads,
        owner: &str,
        counts: impl Fn(&Intent) -> bool,
    ) -> Result<Vec<Arc<Intent>>, OdgmError> {
        let intents = self.intents_for(group, |intent| {
            counts(intent)
                && !intent.belongs_to(owner)
                && intent.writes_to(|class| reads.has_class(class))
        })?;
        Ok(overlapping(reads, intents.into_iter()))
    }

    /// The intents for which `is_wanted` holds, with their footprints.
    fn intents_for(
        &mut self,
        group: GroupLocks<'_>,
        is_wanted: impl Fn(&Intent) -> bool,
    ) -> Result<Vec<Arc<Intent>>, OdgmError> {
        let mut wanted = self.prepared(group)?;
        wanted.retain(|intent| is_wanted(intent));
        for (number, intent) in self.intents.iter().filter(|(_, it)| is_wanted(it)) {
            intent.compute(self.intents.range(..number).map(|(_, earlier)| earlier))?;
            wanted.push(intent.clone());
        }
        Ok(wanted)
    }

    /// The intents of the prepared transactions, also of those that an earlier leader has prepared.
    fn prepared(&mut self, group: GroupLocks<'_>) -> Result<Vec<Arc<Intent>>, OdgmError> {
        let mut known = take(&mut self.locks);
        for state in group.states.values() {
            for (id, (class, object)) in state.locks.of_transactions() {
                let intent = match known.remove(&id) {
                    Some(intent) => intent,
                    None => match state.object_lock(class, &object)? {
                        Some(lock) => prepared_intent(state, group.decode, &lock.turn)?,
                        None => None,
                    },
                };
                self.locks.insert(id, intent);
            }
        }
        Ok(self.locks.values().flatten().cloned().collect())
    }
}

/// Drops the sessions whose runs are over without an end, and with them their snapshots. Returns
/// when there are no sessions.
async fn sweep(all: Weak<ConflictTable>) {
    loop {
        sleep(SESSION_MARGIN).await;
        let Some(all) = all.upgrade() else { return };
        let mut table = all.inner.lock();
        let now = Instant::now();
        table.sessions.retain(|_, session| now < session.until);
        table.trim();
        table.is_swept = !table.sessions.is_empty();
        if !table.is_swept {
            return;
        }
    }
}

/// The intent in the `turn` of an object lock.
fn prepared_intent(
    state: &Arc<ReplicaState>,
    decode: PreparedDecoder,
    turn: &[u8],
) -> Result<Option<Arc<Intent>>, OdgmError> {
    let Some((owner, commit)) = decode(turn) else {
        return Ok(None);
    };
    let Some(write) = IntentWrite::new(state, ObjectWrite::of(&commit))? else {
        return Ok(None);
    };
    let intent = Intent::new(IntentKind::Serialized(owner), vec![write]);
    intent.compute(std::iter::empty())?; // nothing else writes to a locked object
    Ok(Some(Arc::new(intent)))
}

impl ReadView {
    /// Whether the end of a read in this view looks at the [`Read`]. If not, the reader need not
    /// list the objects that it has seen.
    pub fn is_checked(&self, session: Option<&ReadSession>) -> bool {
        session.is_some_and(remembers) || !self.serialized.is_empty()
    }
}

/// Whether the leader keeps the reads of a session for its validation.
fn remembers(session: &ReadSession) -> bool {
    matches!(session.mode(), SessionMode::Newest | SessionMode::Snapshot)
}

fn touches(reads: &Reads, intent: &Intent) -> bool {
    let mut writes = intent.footprints().iter();
    writes.any(|write| reads.are_changed_by(PENDING, write))
}

fn overlapping(reads: &Reads, intents: impl Iterator<Item = Arc<Intent>>) -> Vec<Arc<Intent>> {
    intents.filter(|intent| touches(reads, intent)).collect()
}
