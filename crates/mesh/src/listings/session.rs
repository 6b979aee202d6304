//! The side of a read session that makes the reads: which groups it has read, and when a run that
//! has had conflicts may try again.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use oprc_types::Backoff;
use oprc_types::catalog::CatalogView;
use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Problem};
use oprc_types::id::PartitionId;
use oprc_types::read_set::SessionRead;
use oprc_types::wire::{EndSession, ReadSession, SessionMode, TurnAge, Validation};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

/// After this many conflicts, a run reserves what it reads.
const CONFLICTS_BEFORE_RESERVING: u32 = 3;
/// A reservation lasts this long, beyond twice the time of the last attempt. The time doubles with
/// each further conflict.
const RESERVATION: Backoff = Backoff::from_millis(40, 1_280);
/// The backoff after a conflict, with full jitter.
const BACKOFF: Backoff = Backoff::from_millis(1, 32);

/// The id of a read that no leader remembers.
const INVALID_READ: u64 = 1;

/// The reads of one attempt of a run.
pub struct Session {
    request: ReadSession,
    /// The first answered read of each partition that a request was sent to, or 0. A leader that
    /// still remembers that read has lost none of the later reads.
    reads: Mutex<BTreeMap<PartitionId, u64>>,
}

impl Session {
    /// A session without reads so far.
    pub fn new(request: ReadSession) -> Self {
        let reads = Mutex::default();
        Self { request, reads }
    }

    /// What the reads of the session have in common.
    pub fn request(&self) -> &ReadSession {
        &self.request
    }

    /// Returns the session of a read that is about to be sent to `partition`. An unchecked read is
    /// not validated.
    ///
    /// # Errors
    /// `yield` for the second read in [`SessionMode::Single`].
    pub fn begin_read(
        &self,
        partition: PartitionId,
        is_unchecked: bool,
    ) -> Result<Box<ReadSession>, Problem> {
        let mut request = Box::new(self.request.clone());
        if is_unchecked && request.mode() == SessionMode::Newest {
            request.set_mode(SessionMode::Unchecked);
            return Ok(request);
        }

        let mut reads = self.reads.lock();
        if request.mode() == SessionMode::Single && !reads.is_empty() {
            let detail = "the query needs several requests";
            return Err(Problem::not_run(Code::Yield, detail));
        }
        reads.entry(partition).or_default();
        request.read = unique_number();
        Ok(request)
    }

    /// Notes that a read has had its answer. `read` is its [`ReadSession::read`].
    pub fn end_read(&self, partition: PartitionId, read: u64) {
        if read != 0 {
            self.add(&[SessionRead { partition, read }]);
        }
    }

    /// Makes the validation of the session fail. `partition` is any partition.
    pub fn invalidate(&self, partition: PartitionId) {
        self.end_read(partition, INVALID_READ);
    }

    /// Adds the reads that a called method has made in this session.
    pub fn add(&self, later: &[SessionRead]) {
        let mut reads = self.reads.lock();
        for SessionRead { partition, read } in later {
            let first = reads.entry(*partition).or_default();
            if *first == 0 || *read == INVALID_READ {
                *first = *read;
            }
        }
    }

    /// Hands the reads over to the caller of the run.
    pub fn take_reads(&self) -> Vec<SessionRead> {
        let reads = take(&mut *self.reads.lock()).into_iter();
        let read = |(partition, read)| SessionRead { partition, read };
        reads.map(read).collect()
    }

    /// Returns the requests that end the session, one for each group. [`Validation::Reader`]
    /// becomes [`Validation::OnlyGroup`] if there is only one.
    pub fn end(&self, catalog: &CatalogView, validation: Validation) -> Vec<EndSession> {
        let mut groups = BTreeMap::new();
        for SessionRead { partition, read } in self.take_reads() {
            let group = catalog.partition(partition).map(|info| info.group);
            let request = groups.entry(group).or_insert_with(|| EndSession {
                id: self.request.id.clone(),
                partition,
                ..EndSession::default()
            });
            if read != 0 {
                request.reads.push(read);
                request.set_validation(validation);
            }
        }

        let mut requests: Vec<_> = groups.into_values().collect();
        if let [only] = &mut requests[..]
            && only.validation() == Validation::Reader
            && self.request.mode() == SessionMode::Snapshot
        {
            only.set_validation(Validation::OnlyGroup);
        }
        requests
    }
}

/// The conflicts that the attempts of one run have had.
#[derive(Debug, Default)]
pub struct Contention {
    conflicts: u32,
    /// Set by the first conflict.
    age: Option<TurnAge>,
    resumed_at: Option<Instant>,
    reserve_ms: u64,
}

impl Contention {
    /// Whether an attempt has had a conflict.
    pub fn has_conflicts(&self) -> bool {
        self.conflicts > 0
    }

    /// The [`ReadSession::reserve_ms`] of the next attempt.
    pub fn reserve_ms(&self) -> u64 {
        self.reserve_ms
    }

    /// The session of the next attempt of a run that only reads, and takes up to `left_ms`. Its id
    /// is not set yet.
    pub fn reader_session(&self, left_ms: u64) -> ReadSession {
        // A reservation protects the newest state, and not a snapshot.
        let mode = match self.reserve_ms {
            0 => SessionMode::Snapshot,
            _ => SessionMode::Newest,
        };
        ReadSession {
            mode: mode as i32,
            age: self.age.unwrap_or_default(),
            left_ms,
            reserve_ms: self.reserve_ms,
            ..ReadSession::default()
        }
    }

    /// Counts a conflict, and waits for the backoff.
    ///
    /// # Errors
    /// `deadline` if there is no time for another attempt.
    pub async fn back_off(&mut self, deadline: Instant) -> Result<(), Problem> {
        let random = Uuid::new_v4().as_u64_pair().0;
        self.age.get_or_insert(TurnAge {
            begun_ms: now_ms(),
            number: random,
        });
        self.conflicts += 1;
        if let Some(doublings) = self.conflicts.checked_sub(CONFLICTS_BEFORE_RESERVING) {
            let attempt_ms = self.resumed_at.map_or(0, |at| at.elapsed().as_millis());
            self.reserve_ms = (2 * attempt_ms + RESERVATION.delay(doublings).as_millis()) as u64;
        }

        let backoff = BACKOFF.jittered_delay(self.conflicts - 1, random >> 32);
        if Instant::now() + backoff >= deadline {
            let detail = "other calls kept changing what this call reads, until its deadline";
            return Err(Problem::not_run(Code::Deadline, detail));
        }
        if self.conflicts == 1 {
            tokio::task::yield_now().await;
        } else {
            sleep(backoff).await;
        }
        self.resumed_at = Some(Instant::now());
        Ok(())
    }
}

/// An id for a session that is no transaction.
pub fn new_session_id() -> String {
    format!("{:x}", unique_number())
}

/// A number above [`INVALID_READ`]. The first number is random, so that the numbers of processes
/// differ.
fn unique_number() -> u64 {
    static NEXT: LazyLock<AtomicU64> =
        LazyLock::new(|| AtomicU64::new(Uuid::new_v4().as_u64_pair().1));
    NEXT.fetch_add(1, Ordering::Relaxed).max(INVALID_READ + 1)
}
