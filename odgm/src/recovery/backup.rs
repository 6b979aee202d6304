//! Backups: this host keeps the states of the groups that it leads, and clients read them in
//! pieces.
//!
//! Partitions call each other and exchange messages, so their states fit together only if they are
//! of one time. Therefore no host commits while they are taken:
//! 1. Each host that leads a group [pauses](HostBackup::pause).
//! 2. When all have paused, each one [keeps its states](HostBackup::end_pause), and commits again.
//!
//! A restore point of the archive takes the same steps, but keeps nothing.
//! `docs/internals/backup.md` says why they are enough.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use oprc_types::catalog::{CATALOG_GROUP, PartitionInfo};
use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{Digest, GroupId};
use oprc_types::wire::{
    BackupRequest, BackupStep, BackupStepResult, Empty, KeptCatalog, KeptState, KeptStates,
    ReadPiece, StatePiece, answer_to,
};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::{Notify, OwnedRwLockWriteGuard};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::catalog::records::CatalogItem;
use crate::catalog::{CatalogContent, SharedCatalog};
use crate::error::blocking;
use crate::raft::{Group, RaftRpc};
use crate::storage::StateView;

/// Longest pause. A gateway that is lost in between cannot end it.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// A backup ends after this time without a read. Until then, the disk keeps all data that its
/// states contain.
const IDLE_MAX: Duration = Duration::from_mins(5);
/// Backups whose states a host keeps. A further one ends the one that was not read for the longest
/// time.
const BACKUPS_MAX: usize = 8;

const OTHER_LEADER: &str = "a group may have another leader since the pause";

/// The states of a backup, by group.
type States = BTreeMap<GroupId, StateView>;

/// This host's part of backups. Several can be read at the same time, but their pauses take turns.
pub(crate) struct HostBackup {
    rpc: Arc<RaftRpc>,
    catalog: Arc<SharedCatalog>,
    pauses: Expiring<Pause>,
    kept: Expiring<States>,
}

/// No entry is proposed on this host while this exists.
struct Pause {
    /// The groups that this host leads, with their terms.
    led: Vec<(Arc<Group>, u64)>,
    _proposals: OwnedRwLockWriteGuard<()>,
}

/// Holds a value for the next step of each backup, for a limited time: the client may be lost.
struct Expiring<T> {
    held: Mutex<BTreeMap<u64, Held<T>>>,
    filled: Notify,
}

struct Held<T> {
    until: Instant,
    /// The states of a failed attempt are never read, so they are evicted first.
    was_read: bool,
    value: T,
}

impl<T> Expiring<T> {
    fn new() -> Self {
        Self {
            held: Mutex::default(),
            filled: Notify::new(),
        }
    }

    fn fill(&self, backup: u64, time: Duration, value: T) {
        let mut held = self.held.lock();
        let oldest = held
            .iter()
            .min_by_key(|(_, held)| (held.was_read, held.until));
        if let Some((&oldest, _)) = oldest.filter(|_| held.len() >= BACKUPS_MAX) {
            held.remove(&oldest);
        }
        let until = Instant::now() + time;
        held.insert(
            backup,
            Held {
                until,
                was_read: false,
                value,
            },
        );
        self.filled.notify_one();
    }

    /// Drops each value when its time is over, and all when `stop` is cancelled.
    async fn expire(&self, stop: &CancellationToken) {
        while !stop.is_cancelled() {
            let now = Instant::now();
            self.held.lock().retain(|_, held| held.until > now);
            let until = self.held.lock().values().map(|held| held.until).min();
            let wait = timeout_at(until.unwrap_or(now + IDLE_MAX), self.filled.notified());
            stop.run_until_cancelled(wait).await;
        }
        self.held.lock().clear();
    }
}

impl HostBackup {
    /// The caller must run [`Self::expire`].
    pub(crate) fn new(rpc: Arc<RaftRpc>, catalog: Arc<SharedCatalog>) -> Arc<Self> {
        Arc::new(Self {
            rpc,
            catalog,
            pauses: Expiring::new(),
            kept: Expiring::new(),
        })
    }

    /// Ends pauses and backups that no client uses any longer, and all of them when `stop` is
    /// cancelled.
    pub(crate) async fn expire(self: Arc<Self>, stop: CancellationToken) {
        tokio::join!(self.pauses.expire(&stop), self.kept.expire(&stop));
    }

    /// See [`crate::Odgm::back_up`]. `groups` are those that run on this host.
    pub(crate) async fn step(
        &self,
        request: BackupRequest,
        groups: Vec<Arc<Group>>,
    ) -> Result<BackupStepResult, Problem> {
        let number = request.backup;
        let unknown = || Problem::not_run(Code::Invalid, "this step of a backup is unknown");
        Ok(match request.step.ok_or_else(unknown)? {
            BackupStep::Pause(pause) => {
                self.pause(number, groups).await;
                answer_to(&pause)(Empty {})
            }
            BackupStep::PauseForRestorePoint(pause) => {
                self.pause(number, groups).await;
                answer_to(&pause)(Empty {})
            }
            BackupStep::KeepStates(keep) => {
                let (kept, states) = self.end_pause(number).await?;
                self.kept.fill(number, IDLE_MAX, states);
                answer_to(&keep)(kept)
            }
            BackupStep::ReadPiece(read) => answer_to(&read)(self.read_piece(number, read).await?),
            BackupStep::RestorePoint(restore_point) => {
                answer_to(&restore_point)(self.end_pause(number).await?.0)
            }
            BackupStep::ReadEntries(read) => {
                let group = groups.into_iter().find(|group| group.id() == read.group);
                let group =
                    group.ok_or_else(|| unavailable("this host has no replica of the group"))?;
                answer_to(&read)(blocking(move || group.read_for_archive(&read)).await??)
            }
            BackupStep::PinEntries(pin) => {
                self.rpc.archive_pin().set(&pin.archived);
                answer_to(&pin)(Empty {})
            }
        })
    }

    /// Waits for the end of another pause, and then commits nothing until [`Self::end_pause`].
    async fn pause(&self, number: u64, groups: Vec<Arc<Group>>) {
        let proposals = self.rpc.pause_proposals().await;
        let lead = |group: Arc<Group>| {
            let term = group.watch_leader().status().leading_term?;
            Some((group, term))
        };
        let pause = Pause {
            led: groups.into_iter().filter_map(lead).collect(),
            _proposals: proposals,
        };
        self.pauses.fill(number, PAUSE_MAX, pause);
    }

    /// Takes the states of the groups that this host has led since the pause, which ends.
    ///
    /// # Errors
    /// The pause has ended already; this host no longer leads one of the groups; a group is being
    /// split.
    async fn end_pause(&self, number: u64) -> Result<(KeptStates, States), Problem> {
        let ended = || unavailable("the host has not paused, or the pause took too long");
        let held = self.pauses.held.lock().remove(&number);
        let pause = held.ok_or_else(ended)?.value;
        // No other host may have committed to these groups until now.
        let groups = pause.led.iter().map(|(group, _)| group);
        let confirmed = try_join_all(groups.map(|group| group.confirm_leadership()));
        let confirmed = timeout(PAUSE_MAX, confirmed).await.map_err(|_| ended())?;
        confirmed.map_err(|_| unavailable(OTHER_LEADER))?;
        let mut kept = Vec::new();
        let mut states = States::new();
        for (group, term) in &pause.led {
            let view = group.state().view();
            let last = view.applied()?.last_applied.unwrap_or_default();
            if last.term != *term {
                return Err(unavailable(OTHER_LEADER));
            }
            kept.push(KeptState {
                group: group.id(),
                term: last.term,
                index: last.index,
            });
            states.insert(group.id(), view);
        }
        // Within the pause, so that backups and restore points have the order of their times.
        let time_ms = now_ms();
        let catalog = states.get(&CATALOG_GROUP).map(|view| self.catalog_in(view));
        drop(pause);
        let catalog = catalog
            .map(|content| kept_catalog(&content?, time_ms))
            .transpose()?;
        Ok((
            KeptStates {
                groups: kept,
                catalog,
            },
            states,
        ))
    }

    /// The catalog that this state contains. It comes from memory: decoding a large one would take
    /// longer than a step may.
    fn catalog_in(&self, state: &StateView) -> Result<CatalogContent, Problem> {
        let first = state.first_catalog_records(1)?.pop();
        let revision = match first.and_then(|record| record.item) {
            Some(CatalogItem::Counters(counters)) => counters.revision,
            _ => 0,
        };
        let content = self.catalog.at_revision(revision);
        content.ok_or_else(|| unavailable("the catalog has changed during the pause"))
    }

    /// Reads a piece of a kept state.
    ///
    /// # Errors
    /// `not-found` if this host does not keep the state; `unavailable` if the database cannot be
    /// read.
    async fn read_piece(&self, number: u64, read: ReadPiece) -> Result<StatePiece, Problem> {
        let Some(view) = self.kept_state(number, read.group) else {
            let detail = "the backup has expired, or its host has restarted";
            return Err(Problem::new(Code::NotFound, detail).hint("create the backup again"));
        };
        blocking(move || {
            let piece = view.read_backup_piece(&read.after)?;
            let mut records = piece.encode_to_vec();
            if read.known == Digest::of(&records).as_bytes()[..] {
                records.clear();
            }
            Ok(StatePiece {
                records: records.into(),
                last_key: piece.last_key(),
            })
        })
        .await?
    }

    fn kept_state(&self, number: u64, group: GroupId) -> Option<StateView> {
        let mut held = self.kept.held.lock();
        let held = held.get_mut(&number)?;
        held.until = Instant::now() + IDLE_MAX;
        held.was_read = true;
        held.value.get(&group).cloned()
    }
}

/// What belongs to a backup with this state of the catalog.
fn kept_catalog(content: &CatalogContent, time_ms: u64) -> Result<KeptCatalog, Problem> {
    let CatalogContent { view, versions } = content;
    if view.partitions().any(PartitionInfo::is_changing_group) {
        return Err(unavailable("a group is being split"));
    }
    let groups = view
        .partitions()
        .filter(|info| info.founded)
        .map(|info| info.group);
    let groups: BTreeSet<GroupId> = groups.chain([CATALOG_GROUP]).collect();
    let variants = versions.iter().flat_map(|class| class.variants());
    let digests: BTreeSet<_> = variants.map(|class| &class.digest).collect();
    Ok(KeptCatalog {
        groups: groups.into_iter().collect(),
        components: digests.into_iter().cloned().collect(),
        cluster_version: view.version().0,
        cluster: view.founding.map_or(0, |founding| founding.cluster),
        time_ms,
    })
}

fn unavailable(detail: &str) -> Problem {
    Problem::not_run(Code::Unavailable, detail)
}
