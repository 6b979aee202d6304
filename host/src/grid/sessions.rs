//! The read session of a run on this host. It begins with the run's first read of another object,
//! so a run that uses only its own object pays nothing.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use oprc_mesh::listings::{Contention, Session, end_sessions, new_session_id};
use oprc_odgm::{Change, Read, conflict};
use oprc_types::error::{Code, Problem};
use oprc_types::id::PartitionId;
use oprc_types::indexes::IndexField;
use oprc_types::version::Feature;
use oprc_types::wire::{
    ComparedField, Consistency, EndSession, Invoke, Invoked, QueryObjects, ReadSession,
    SessionMode, TurnAge, Validation,
};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::object_client::ObjectClient;
use super::queries::Leaders;
use crate::changes::write_buffer::ObjectChange;
use crate::durable::lock_record::decode_prepared;
use crate::problems::is_outcome;
use crate::turn::snapshot::TurnSnapshot;

/// The timeout of a request that releases a session. A leader that misses it drops the session when
/// the time of the run is over.
const RELEASE_MAX: Duration = Duration::from_secs(2);

/// Whose session it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionKind {
    /// A read-only method or function, with all that it calls.
    Reader,
    /// An atomic method, with all that it calls.
    Transaction,
    /// Any other writing method. Only its queries and listings are in the session.
    Turn,
}

/// The session that a run gets when it reads others. By default it gets none, and each of its
/// queries then has a session of its own.
#[derive(Default)]
pub(crate) struct LazySession {
    plan: Option<(SessionKind, ReadSession)>,
    /// The session is that of a caller, who ends it.
    is_joined: bool,
    /// The run has read its own object outside the session, and must be consistent with that read.
    checks_own: bool,
    opened: OnceLock<Arc<RunSession>>,
}

impl LazySession {
    /// The session of a turn that has this age.
    pub(crate) fn of_turn(kind: SessionKind, age: TurnAge, snapshot: &TurnSnapshot) -> Self {
        let request = ReadSession {
            age,
            left_ms: snapshot.location.limits.wall_ms,
            reserve_ms: snapshot.reserve_ms,
            ..ReadSession::default()
        };
        Self::planned(kind, request, false)
    }

    /// The session of the next attempt of a read-only method or function that has up to `wall_ms`.
    pub(crate) fn of_reader(invoke: &Invoke, contention: &Contention, wall_ms: u64) -> Self {
        if let Some(request) = &invoke.session {
            return Self::planned(SessionKind::Reader, (**request).clone(), true);
        }
        Self {
            checks_own: invoke.consistency() != Consistency::Stale,
            ..Self::planned(
                SessionKind::Reader,
                contention.reader_session(wall_ms),
                false,
            )
        }
    }

    /// A session with this request. An empty id stands for a new id.
    pub(crate) fn planned(kind: SessionKind, request: ReadSession, is_joined: bool) -> Self {
        Self {
            plan: Some((kind, request)),
            is_joined,
            checks_own: false,
            opened: OnceLock::new(),
        }
    }

    pub(crate) fn kind(&self) -> Option<SessionKind> {
        self.plan.as_ref().map(|(kind, _)| *kind)
    }

    /// The session, if it has begun.
    pub(crate) fn opened(&self) -> Option<&Arc<RunSession>> {
        self.opened.get()
    }

    /// Returns the session, and begins it if necessary. `None` until all hosts know sessions. `id`
    /// is that of a transaction.
    pub(crate) fn open(&self, client: &Arc<ObjectClient>, id: &str) -> Option<&Arc<RunSession>> {
        // A caller that passes its session on may know a later catalog than this host.
        let is_passed_on = self.plan.as_ref().is_some_and(|(_, it)| !it.id.is_empty());
        let is_known = self.opened.get().is_some()
            || is_passed_on
            || client.catalog().version().has(Feature::ReadSessions);
        is_known.then(|| self.open_known(client, id)).flatten()
    }

    /// Like [`Self::open`], if all hosts are known to have sessions.
    pub(crate) fn open_known(
        &self,
        client: &Arc<ObjectClient>,
        id: &str,
    ) -> Option<&Arc<RunSession>> {
        let (kind, request) = self.plan.as_ref()?;
        Some(self.opened.get_or_init(|| {
            let mut request = request.clone();
            if request.id.is_empty() {
                request.id = match id {
                    "" => new_session_id(),
                    _ => id.to_owned(),
                };
            }
            Arc::new(RunSession {
                session: Session::new(request),
                client: client.clone(),
                kind: *kind,
                is_joined: self.is_joined,
                compared: Mutex::default(),
            })
        }))
    }

    /// Like [`Self::open`], for a run that has read its `own` object before.
    ///
    /// # Errors
    /// `yield` if that object has changed since. The next attempt reads it within its session.
    pub(crate) fn open_after(
        &self,
        client: &Arc<ObjectClient>,
        own: Option<&TurnSnapshot>,
    ) -> Result<Option<&Arc<RunSession>>, Problem> {
        let is_new = self.opened.get().is_none();
        let session = self.open(client, "");
        if let Some((session, own)) = session.zip(own).filter(|_| is_new && self.checks_own) {
            session.add_own_read(own)?;
        }
        Ok(session)
    }

    /// Notes that the result of the run comes from a turn in `partition`, which has a session of
    /// its own. A caller's session then cannot be valid, because it lacks the reads of that turn.
    pub(crate) fn leave(&mut self, partition: PartitionId) {
        match self.opened.get().filter(|_| self.is_joined) {
            Some(opened) => opened.session.invalidate(partition),
            None => *self = Self::default(),
        }
    }

    /// Ends the session of a reader whose run has had this `outcome`. Returns whether the outcome
    /// is valid. The reads of a joined session become a part of the outcome.
    pub(crate) async fn finish(
        self,
        outcome: &mut Result<Invoked, Problem>,
        deadline: Instant,
    ) -> bool {
        let Some(opened) = self.opened.into_inner() else {
            return true;
        };
        if self.is_joined {
            let reads = Invoked::reads_of(outcome).get_or_insert_default();
            reads.session_reads = opened.session.take_reads();
            return true;
        }
        match outcome {
            Err(problem) if problem.kind() == Code::Yield => false,
            Err(problem) if !may_follow_from_reads(problem) => true,
            _ => Box::pin(opened.validate(Validation::Reader, deadline)).await,
        }
    }
}

/// Whether inconsistent reads can have caused the failure of a run.
pub(crate) fn may_follow_from_reads(problem: &Problem) -> bool {
    (is_outcome(problem) && problem.kind() != Code::WallLimit)
        || matches!(problem.kind(), Code::Denied | Code::Unauthenticated)
}

/// A session that has begun. If it is dropped before its end, the leaders are told.
pub(crate) struct RunSession {
    pub(crate) session: Session,
    client: Arc<ObjectClient>,
    pub(crate) kind: SessionKind,
    is_joined: bool,
    /// The keys of the fields by which the run has searched its own class. `None` if it has not.
    compared: Mutex<Option<Vec<String>>>,
}

impl RunSession {
    pub(crate) fn id(&self) -> &str {
        &self.session.request().id
    }

    /// Notes that the run has searched its own class: with `plan`, or with a listing.
    pub(crate) fn add_search(&self, plan: Option<&QueryObjects>) {
        let fields = plan.into_iter().flat_map(|plan| {
            let compared = plan.compared.iter().map(ComparedField::parsed);
            plan.index.parsed_fields().chain(compared)
        });
        let mut compared = self.compared.lock();
        let compared = compared.get_or_insert_default();
        for key in fields.map(IndexField::key) {
            if !compared.iter().any(|known| known == key) {
                compared.push(key.to_owned());
            }
        }
    }

    /// Whether `change` can add the run's own object to the result of one of its searches, or
    /// remove the object from that result. That is the pattern "check, then insert".
    pub(crate) fn has_searched(&self, snapshot: &TurnSnapshot, change: &ObjectChange) -> bool {
        let compared = self.compared.lock();
        compared.as_ref().is_some_and(|keys| match change.change {
            Change::Keep => false,
            Change::Merge if snapshot.head.is_some() => {
                change.writes.iter().any(|write| keys.contains(&write.key))
            }
            _ => true,
        })
    }

    /// Takes the requests that end the session.
    pub(crate) fn end(&self, validation: Validation) -> Vec<EndSession> {
        self.session.end(&self.client.catalog(), validation)
    }

    /// Ends the session, and returns whether its reads are valid.
    pub(crate) async fn validate(&self, validation: Validation, deadline: Instant) -> bool {
        let leaders = Leaders::new(&self.client, deadline);
        end_sessions(&leaders, self.end(validation)).await
    }

    /// Takes the snapshot of the run's own group, which must have the object as the run has read
    /// it.
    fn add_own_read(&self, own: &TurnSnapshot) -> Result<(), Problem> {
        debug_assert_eq!(self.session.request().mode(), SessionMode::Snapshot);
        let (partition, class) = (&own.location.partition, own.location.class);
        let request = self.session.begin_read(partition.id(), false)?;
        let conflicts = partition.conflicts(decode_prepared);
        let view = conflicts.begin_read(Some(&request), own.term)?;
        let head = partition.reader_in(&view).head(class, &own.object)?;

        let read = Read::of_object(class, own.object.as_str());
        let missed = conflicts.end_read(&view, Some(&request), &[partition.id()], read, true)?;
        let is_same = head.map(|head| head.tag) == own.tag();
        if !is_same || missed.is_some() || partition.leader_term().ok() != Some(own.term) {
            return Err(conflict());
        }
        self.session.end_read(partition.id(), request.read);
        Ok(())
    }
}

impl Drop for RunSession {
    fn drop(&mut self) {
        if self.is_joined {
            return;
        }
        for request in self.end(Validation::None) {
            if let Some(partition) = self.client.led_partition(request.partition) {
                partition.conflicts(decode_prepared).release(&request.id);
            } else if let Ok(runtime) = Handle::try_current() {
                let client = self.client.clone();
                runtime.spawn(async move {
                    let leaders = Leaders::new(&client, Instant::now() + RELEASE_MAX);
                    end_sessions(&leaders, vec![request]).await
                });
            }
        }
    }
}
