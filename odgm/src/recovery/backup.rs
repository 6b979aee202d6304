//! Backups: this host keeps the states of the logs that it leads, and clients read them in pieces.
//!
//! Partitions call each other and exchange messages, so their states fit together only if they are of one time. Therefore
//! no host commits while they are taken:
//! 1. Each host [pauses](HostBackup::pause).
//! 2. When all have paused, each one [keeps its states](HostBackup::keep_states), and commits again.
//!
//! A [mark](HostBackup::mark) of the archive takes the same steps, but keeps nothing. `docs/design/backup.md` says why they are
//! enough.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use oprc_types::catalog::{CLUSTER_VERSION, PartitionInfo};
use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::Digest;
use oprc_types::wire::{
    EntriesRead, KeptCatalog, KeptState, KeptStates, ReadEntries, ReadPiece, StatePiece,
};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::OwnedRwLockWriteGuard;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use crate::catalog::records::CatalogItem;
use crate::catalog::{CATALOG_GROUP, CatalogContent, SharedCatalog};
use crate::raft::{Group, RaftRpc};
use crate::storage::{GroupState, StateView};

/// Longest pause. A gateway that is lost in between cannot end it.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// A backup ends after this time without a read. Until then, the disk keeps all data that its states contain.
const IDLE_MAX: Duration = Duration::from_mins(5);

const OTHER_LEADER: &str = "a log may have another leader since the pause";

/// This host's part of a backup. There is one at a time, and the next one replaces it.
#[derive(Clone)]
pub(crate) struct HostBackup {
    rpc: Arc<RaftRpc>,
    catalog: Arc<SharedCatalog>,
    current: Arc<Mutex<Option<Backup>>>,
}

struct Backup {
    number: u64,
    expires_at: Instant,
    stage: Stage,
}

enum Stage {
    Paused(Pause),
    /// The states by log.
    Kept(BTreeMap<u64, StateView>),
}

/// No entry is proposed on this host while this exists.
struct Pause {
    led: Vec<LedLog>,
    _proposals: OwnedRwLockWriteGuard<()>,
}

/// A log that this host leads.
struct LedLog {
    group: Arc<Group>,
    term: u64,
}

impl HostBackup {
    pub(crate) fn new(rpc: Arc<RaftRpc>, catalog: Arc<SharedCatalog>) -> Self {
        Self {
            rpc,
            catalog,
            current: Arc::default(),
        }
    }

    /// Begins a backup: commits nothing until [`Self::keep_states`]. The caller must run [`Self::expire`].
    pub(crate) async fn pause(&self, number: u64, groups: Vec<Arc<Group>>) {
        *self.current.lock() = None; // Its pause would keep this one from beginning.
        let proposals = self.rpc.pause_proposals().await;
        let lead = |group: Arc<Group>| {
            let term = group.watch_leader().status().leading_term?;
            Some(LedLog { group, term })
        };
        let pause = Pause {
            led: groups.into_iter().filter_map(lead).collect(),
            _proposals: proposals,
        };
        let expires_at = Instant::now() + PAUSE_MAX;
        *self.current.lock() = Some(Backup {
            number,
            expires_at,
            stage: Stage::Paused(pause),
        });
    }

    /// Keeps the states of the logs that this host has led since the pause, which ends. The caller must run
    /// [`Self::expire`].
    ///
    /// # Errors
    /// The pause has ended already; this host no longer leads one of the logs; a log is being split.
    pub(crate) async fn keep_states(&self, number: u64) -> Result<KeptStates, Problem> {
        let (states, views) = self.end_pause(number).await?;
        *self.current.lock() = Some(Backup {
            number,
            expires_at: Instant::now() + IDLE_MAX,
            stage: Stage::Kept(views),
        });
        Ok(states)
    }

    /// Like [`Self::keep_states`], but only reports the states.
    pub(crate) async fn mark(&self, number: u64) -> Result<KeptStates, Problem> {
        Ok(self.end_pause(number).await?.0)
    }

    async fn end_pause(
        &self,
        number: u64,
    ) -> Result<(KeptStates, BTreeMap<u64, StateView>), Problem> {
        let ended = || unavailable("the host has not paused, or the pause took too long");
        let pause = self.take_pause(number).ok_or_else(ended)?;
        let confirmed = timeout(
            PAUSE_MAX,
            try_join_all(pause.led.iter().map(LedLog::confirm_leadership)),
        );
        confirmed.await.map_err(|_| ended())??;
        let states = pause
            .led
            .iter()
            .map(LedLog::state)
            .collect::<Result<Vec<_>, _>>()?;
        // Within the pause, so that backups and marks have the order of their times.
        let time_ms = now_ms();
        let catalog = states.iter().find(|(kept, _)| kept.log == CATALOG_GROUP);
        let catalog = catalog.map(|(_, view)| self.catalog_in(view)).transpose()?;
        drop(pause);
        let catalog = catalog
            .map(|content| kept_catalog(&content, time_ms))
            .transpose()?;
        let logs = states.iter().map(|(kept, _)| *kept).collect();
        let views = states
            .into_iter()
            .map(|(kept, view)| (kept.log, view))
            .collect();
        Ok((KeptStates { logs, catalog }, views))
    }

    /// The catalog that this state contains. It comes from memory: decoding a large one would take longer than a step may.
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
    /// `not-found` if this host does not keep the state; `unavailable` if the database cannot be read.
    pub(crate) async fn read_piece(
        &self,
        number: u64,
        read: ReadPiece,
    ) -> Result<StatePiece, Problem> {
        let absent = || {
            Problem::new(
                Code::NotFound,
                "the backup was replaced by another one, or has expired",
            )
        };
        let view = self.kept_state(number, read.log).ok_or_else(absent)?;
        let encode = move || -> Result<StatePiece, Problem> {
            let piece = view.read_backup_piece(&read.after)?;
            let last_key = piece.last_key();
            let mut records = piece.encode_to_vec();
            if read.known == Digest::of(&records).as_bytes()[..] {
                records.clear();
            }
            Ok(StatePiece {
                records: records.into(),
                last_key,
            })
        };
        let piece = tokio::task::spawn_blocking(encode).await;
        piece.map_err(|error| {
            Problem::new(Code::Internal, format!("reading a backup failed: {error}"))
        })?
    }

    /// Ends the backup when no client uses it any longer, or when `stop` is cancelled.
    pub(crate) async fn expire(self, number: u64, stop: CancellationToken) {
        while let Some(at) = self.expires_at(number).filter(|at| *at > Instant::now()) {
            if stop.run_until_cancelled(sleep_until(at)).await.is_none() {
                break;
            }
        }
        drop(
            self.current
                .lock()
                .take_if(|backup| backup.number == number),
        );
    }

    fn expires_at(&self, number: u64) -> Option<Instant> {
        let current = self.current.lock();
        current
            .as_ref()
            .filter(|backup| backup.number == number)
            .map(|backup| backup.expires_at)
    }

    fn take_pause(&self, number: u64) -> Option<Pause> {
        match self
            .current
            .lock()
            .take_if(|backup| backup.number == number)?
            .stage
        {
            Stage::Paused(pause) => Some(pause),
            Stage::Kept(_) => None,
        }
    }

    fn kept_state(&self, number: u64, log: u64) -> Option<StateView> {
        let mut current = self.current.lock();
        let backup = current.as_mut().filter(|backup| backup.number == number)?;
        let Stage::Kept(states) = &backup.stage else {
            return None;
        };
        let state = states.get(&log)?.clone();
        backup.expires_at = Instant::now() + IDLE_MAX;
        Some(state)
    }
}

impl LedLog {
    /// Makes sure that no other host has committed to the log until now.
    async fn confirm_leadership(&self) -> Result<(), Problem> {
        let confirmed = self.group.confirm_leadership().await;
        confirmed.map_err(|_| unavailable(OTHER_LEADER))
    }

    /// The state of the log.
    fn state(&self) -> Result<(KeptState, StateView), Problem> {
        let view = self.group.state().view();
        let last = GroupState::applied_in(&view.view, view.space)?
            .last_applied
            .unwrap_or_default();
        if last.term != self.term {
            return Err(unavailable(OTHER_LEADER));
        }
        let log = self.group.id();
        Ok((
            KeptState {
                log,
                term: last.term,
                index: last.index,
            },
            view,
        ))
    }
}

/// What belongs to a backup with this state of the catalog.
fn kept_catalog(content: &CatalogContent, time_ms: u64) -> Result<KeptCatalog, Problem> {
    let CatalogContent { view, versions } = content;
    if view.partitions().any(PartitionInfo::is_changing_log) {
        return Err(unavailable("a log is being split"));
    }
    let logs = view
        .partitions()
        .filter(|info| info.founded)
        .map(|info| info.log);
    let logs: BTreeSet<u64> = logs.chain([CATALOG_GROUP]).collect();
    let variants = versions.iter().flat_map(|class| class.variants());
    let digests: BTreeSet<_> = variants.map(|class| &class.digest).collect();
    Ok(KeptCatalog {
        logs: logs.into_iter().collect(),
        components: digests.into_iter().cloned().collect(),
        cluster_version: CLUSTER_VERSION,
        cluster: view.founding.map_or(0, |founding| founding.cluster),
        time_ms,
    })
}

/// Reads committed entries for the archive, from one of these groups.
///
/// # Errors
/// Those of [`Group::read_for_archive`]; `unavailable` if the log is not among them.
pub(crate) async fn read_entries(
    groups: Vec<Arc<Group>>,
    read: ReadEntries,
) -> Result<EntriesRead, Problem> {
    let group = groups.into_iter().find(|group| group.id() == read.log);
    let group = group.ok_or_else(|| unavailable("this host has no replica of the log"))?;
    let entries = tokio::task::spawn_blocking(move || group.read_for_archive(&read)).await;
    entries
        .map_err(|error| Problem::new(Code::Internal, format!("reading a log failed: {error}")))?
}

fn unavailable(detail: &str) -> Problem {
    Problem::new(Code::Unavailable, detail).with_execution(Execution::NotRun)
}
