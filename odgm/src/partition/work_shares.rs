//! Limits the work that the waiting commits of one class cause on a log.
//!
//! A small commit can make each replica read much: the timers of its object, or the fields of its indexes. The proposer takes
//! commits in order, so thousands of such commits would delay all other classes. Therefore each class has a share of the
//! proposer's queue, and its further commits wait outside. Commits without such work use no share.
//!
//! A team has a share too, which its commits need before that of their class. It also counts their size and their messages,
//! because no gateway limits the turns of messages. A commit that exceeds this share is a [`LargeCommit`].
//! Asynchronous calls and changes of dead letters use the same share, as a [`PendingCommand`].

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use oprc_types::access::Team;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

/// Bytes that replicas read for the queued commits of one class, besides the commits. A single commit may cause more.
const CLASS_WORK_BYTES_MAX: usize = 1024 * 1024;
/// Bytes of the queued commits of one team, with their work. A single commit may have more.
pub(super) const TEAM_QUEUED_BYTES_MAX: usize = 1024 * 1024;
/// The longest pause after a [`LargeCommit`]. An entry can also be slow because the log has a fault.
const TEAM_PAUSE_MAX: Duration = Duration::from_secs(5);

/// The shares of the classes and teams of one log.
#[derive(Default)]
pub(super) struct WorkShares {
    classes: Mutex<HashMap<u64, Weak<WorkShare>>>,
    teams: Mutex<HashMap<Team, Arc<TeamShare>>>,
    /// Number of [`ClosedShare`]s.
    closed: AtomicUsize,
}

/// The share of one class. It exists while commits of the class use it.
pub(super) struct WorkShare {
    bytes: Arc<Semaphore>,
    /// Size of the largest indexed value that these commits have written.
    largest_write: AtomicUsize,
    /// How often the share was closed.
    closings: AtomicUsize,
}

/// The share of one team. It exists while commits of the team use it, or while it is paused.
pub(super) struct TeamShare {
    bytes: Arc<Semaphore>,
    paused_until: Mutex<Instant>,
}

/// What a commit has of the share of its team.
pub(super) struct TeamPermit {
    share: Arc<TeamShare>,
    is_large: bool,
    _bytes: OwnedSemaphorePermit,
}

/// A proposed commit that exceeds the share of its team. It keeps the whole share until it is dropped, and then pauses the
/// share for as long again. So such commits of one team use about half of the log's time at most.
pub(super) struct LargeCommit {
    permit: TeamPermit,
    proposed: Instant,
}

/// What an entry of its own has of the share of its team. It does not wait in the proposer's queue, which limits the pending
/// entries. So it keeps its part until it is applied, even if it is not large.
pub(super) struct PendingCommand {
    _small: Option<TeamPermit>,
    _large: Option<LargeCommit>,
}

/// What a queued commit has of the shares.
#[derive(Default)]
pub(super) struct QueuedWork {
    /// Kept until the commit leaves the queue.
    pub(super) permit: Option<OwnedSemaphorePermit>,
    /// The same for the share of its team, except for a [`LargeCommit`].
    pub(super) team_permit: Option<TeamPermit>,
    /// The shares of the commit's classes. Kept until it is applied, because of [`WorkShare::largest_write`].
    pub(super) shares: Vec<Arc<WorkShare>>,
}

/// Keeps all commits of a class out of the queue while its indexes change. Otherwise they would be counted for the old indexes,
/// and applied with the new ones.
pub(crate) struct ClosedShare<'s> {
    shares: &'s WorkShares,
    share: Arc<WorkShare>,
    permit: Option<OwnedSemaphorePermit>,
}

impl WorkShares {
    /// The share of a class.
    pub(super) fn of(&self, class: u64) -> Arc<WorkShare> {
        let mut classes = self.classes.lock();
        if let Some(share) = classes.get(&class).and_then(Weak::upgrade) {
            return share;
        }
        classes.retain(|_, share| share.strong_count() > 0);
        let share = Arc::new(WorkShare {
            bytes: Arc::new(Semaphore::new(CLASS_WORK_BYTES_MAX)),
            largest_write: AtomicUsize::new(0),
            closings: AtomicUsize::new(0),
        });
        classes.insert(class, Arc::downgrade(&share));
        share
    }

    /// The share of a team.
    pub(super) fn of_team(&self, team: Team) -> Arc<TeamShare> {
        let mut teams = self.teams.lock();
        if let Some(share) = teams.get(&team) {
            return share.clone();
        }
        teams.retain(|_, share| Arc::strong_count(share) > 1 || share.pause_end().is_some());
        let share = Arc::new(TeamShare {
            bytes: Arc::new(Semaphore::new(TEAM_QUEUED_BYTES_MAX)),
            paused_until: Mutex::new(Instant::now()),
        });
        teams.insert(team, share.clone());
        share
    }

    /// Whether the share of some class is closed. Then commits without work must use their share too.
    pub(super) fn has_closed(&self) -> bool {
        self.closed.load(Ordering::SeqCst) > 0
    }

    /// Closes the share of a class. Waits until no commit with work uses it.
    pub(super) async fn close(&self, class: u64) -> ClosedShare<'_> {
        self.closed.fetch_add(1, Ordering::SeqCst);
        let mut closed = ClosedShare {
            shares: self,
            share: self.of(class),
            permit: None,
        };
        closed.permit = closed.share.acquire(CLASS_WORK_BYTES_MAX).await;
        closed
    }
}

impl WorkShare {
    /// Waits until the share has room for a commit with this work. Commits get it in the order of their calls.
    pub(super) async fn acquire(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let permits = bytes.clamp(1, CLASS_WORK_BYTES_MAX) as u32;
        self.bytes.clone().acquire_many_owned(permits).await.ok() // The semaphore is never closed.
    }

    /// An upper bound of the size of indexed values in commits that are not applied yet.
    pub(super) fn largest_write(&self) -> usize {
        self.largest_write.load(Ordering::SeqCst)
    }

    pub(super) fn add_write(&self, bytes: usize) {
        self.largest_write.fetch_max(bytes, Ordering::SeqCst);
    }

    /// Changes when the indexes of the class may have changed.
    pub(super) fn closings(&self) -> usize {
        self.closings.load(Ordering::SeqCst)
    }
}

impl TeamShare {
    /// Waits until the share has room for a commit of this size, and is not paused. Commits get it in the order of their calls.
    pub(super) async fn acquire(self: Arc<Self>, bytes: usize) -> Option<TeamPermit> {
        let permits = bytes.min(TEAM_QUEUED_BYTES_MAX) as u32;
        let permit = self.bytes.clone().acquire_many_owned(permits).await.ok()?; // The semaphore is never closed.
        if let Some(end) = self.pause_end() {
            Box::pin(sleep_until(end)).await; // Boxed, because it would make the future of each commit larger.
        }
        Some(TeamPermit {
            share: self,
            is_large: bytes > TEAM_QUEUED_BYTES_MAX,
            _bytes: permit,
        })
    }

    /// The end of the current pause, if there is one.
    fn pause_end(&self) -> Option<Instant> {
        Some(*self.paused_until.lock()).filter(|end| *end > Instant::now())
    }
}

impl TeamPermit {
    /// Frees the share because the commit is proposed, unless it is a large one.
    pub(super) fn proposed(self) -> Option<LargeCommit> {
        self.is_large.then(|| LargeCommit {
            permit: self,
            proposed: Instant::now(),
        })
    }
}

impl PendingCommand {
    /// Call this when the entry is proposed.
    pub(super) fn new(permit: TeamPermit) -> Self {
        if permit.is_large {
            Self {
                _small: None,
                _large: permit.proposed(),
            }
        } else {
            Self {
                _small: Some(permit),
                _large: None,
            }
        }
    }

    /// Keeps the share until the result is dropped, whatever becomes of the caller. Frees it earlier if `can_commit` is false after
    /// an `interval`: without a majority, the next entries of the team must fail too instead of waiting.
    pub(super) fn keep_while(
        self,
        interval: Duration,
        can_commit: impl Fn() -> bool + Send + 'static,
    ) -> oneshot::Sender<()> {
        let (end, mut ended) = oneshot::channel();
        tokio::spawn(async move {
            while timeout(interval, &mut ended).await.is_err() && can_commit() {}
            drop(self);
        });
        end
    }
}

impl Drop for LargeCommit {
    fn drop(&mut self) {
        let pause = self.proposed.elapsed().min(TEAM_PAUSE_MAX);
        *self.permit.share.paused_until.lock() = Instant::now() + pause;
    }
}

impl Drop for ClosedShare<'_> {
    fn drop(&mut self) {
        self.share.closings.fetch_add(1, Ordering::SeqCst);
        drop(self.permit.take());
        self.shares.closed.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt as _;
    use oprc_types::catalog::ClassSettings;

    use super::*;

    fn try_acquire(share: &WorkShare, bytes: usize) -> Option<OwnedSemaphorePermit> {
        share.acquire(bytes).now_or_never().flatten()
    }

    #[test]
    fn full_share_keeps_out_only_its_own_class() {
        let shares = WorkShares::default();
        let share = shares.of(1);
        let most = try_acquire(&share, CLASS_WORK_BYTES_MAX - 1).unwrap();
        let rest = try_acquire(&share, 1).unwrap();
        assert!(try_acquire(&shares.of(1), 1).is_none());
        assert!(try_acquire(&shares.of(2), CLASS_WORK_BYTES_MAX).is_some());
        drop((most, rest));
        assert!(
            try_acquire(&share, CLASS_WORK_BYTES_MAX + 1).is_some(),
            "a single commit may cause more"
        );
    }

    fn team_share(shares: &WorkShares, team: &str) -> Arc<TeamShare> {
        shares.of_team(ClassSettings::of_team(team).team().unwrap())
    }

    #[test]
    fn large_commit_keeps_the_share_and_then_pauses_it_as_long() {
        for took in [TEAM_PAUSE_MAX / 2, TEAM_PAUSE_MAX * 2] {
            let share = team_share(&WorkShares::default(), "Red*");
            let acquire = |bytes| share.clone().acquire(bytes).now_or_never().flatten();
            let propose = |bytes| acquire(bytes).unwrap().proposed();
            assert!(propose(TEAM_QUEUED_BYTES_MAX).is_none());
            let mut large = propose(TEAM_QUEUED_BYTES_MAX + 1).unwrap();
            assert!(acquire(1).is_none());
            let start = Instant::now();
            large.proposed = start - took;
            drop(large);
            let pause = *share.paused_until.lock() - start;
            let expected = took.min(TEAM_PAUSE_MAX);
            assert!((expected..=expected + 2 * start.elapsed()).contains(&pause));
        }
    }

    #[test]
    fn command_keeps_its_part_of_the_share_and_pauses_it_if_it_is_large() {
        for (bytes, pauses) in [
            (TEAM_QUEUED_BYTES_MAX, false),
            (TEAM_QUEUED_BYTES_MAX + 1, true),
        ] {
            let share = team_share(&WorkShares::default(), "Red*");
            let acquire = |bytes| share.clone().acquire(bytes).now_or_never().flatten();
            let command = PendingCommand::new(acquire(bytes).unwrap());
            assert!(acquire(1).is_none());
            let before = Instant::now() - Duration::from_secs(1);
            *share.paused_until.lock() = before;
            drop(command);
            assert_eq!(*share.paused_until.lock() > before, pauses);
        }
    }

    #[tokio::test]
    async fn command_frees_the_share_at_its_end_or_without_a_majority() {
        let share = team_share(&WorkShares::default(), "Red*");
        let acquire = || share.clone().acquire(TEAM_QUEUED_BYTES_MAX);
        let command = PendingCommand::new(acquire().await.unwrap());
        let (checked, mut checks) = tokio::sync::mpsc::unbounded_channel();
        let entry = command.keep_while(Duration::from_millis(1), move || checked.send(()).is_ok());
        for _ in 0..2 {
            checks.recv().await.unwrap();
        }
        assert!(acquire().now_or_never().is_none());
        drop(entry);
        let command = PendingCommand::new(acquire().await.unwrap());
        let _pending_entry = command.keep_while(Duration::ZERO, || false);
        assert!(acquire().await.is_some());
    }

    #[tokio::test]
    async fn pause_keeps_out_only_its_own_team() {
        let shares = WorkShares::default();
        let admits = |team| {
            let permit = team_share(&shares, team).acquire(1).now_or_never();
            permit.is_some()
        };
        let pause_until = |end| *team_share(&shares, "Red*").paused_until.lock() = end;
        pause_until(Instant::now() + Duration::from_secs(1_000));
        assert!(admits("Blue*") && !admits("Red*"));
        pause_until(Instant::now());
        assert!(admits("Red*"));
    }

    #[test]
    fn share_is_forgotten_after_its_last_commit() {
        let shares = WorkShares::default();
        let share = shares.of(1);
        share.add_write(7);
        share.add_write(3);
        assert_eq!(shares.of(1).largest_write(), 7);
        drop(share);
        drop(shares.of(2));
        assert!(shares.classes.lock().keys().eq([&2]));
        assert_eq!(shares.of(1).largest_write(), 0);
    }

    #[test]
    fn closed_share_keeps_out_commits_without_work() {
        let shares = WorkShares::default();
        let share = shares.of(1);
        let closed = shares.close(1).now_or_never().unwrap();
        assert!(shares.has_closed() && try_acquire(&share, 0).is_none());
        assert!(try_acquire(&shares.of(2), 0).is_some());
        drop(closed);
        assert!(!shares.has_closed() && try_acquire(&share, 0).is_some());
        assert_eq!(share.closings(), 1);
    }
}
