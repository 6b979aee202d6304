//! A host continues alone in the middle of a split. The catalog and the split group are separate
//! groups, so the host can have any stage of the one with any stage of the other.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use openraft::EntryPayload;
use oprc_types::catalog::{CATALOG_GROUP, PartitionInfo};
use oprc_types::id::{ClassId, GroupId, PartitionId};
use oprc_types::wire::Tag;
use tokio::time::{sleep, timeout};

use super::destroy_replica::destroy_replica;
use crate::catalog::records::{CatalogCommand, MembersReport, SplitGroupCommand};
use crate::config::OdgmConfig;
use crate::disaster_recovery::{SurvivingHost, read_catalog};
use crate::node::Odgm;
use crate::raft::apply::{EntryApplier, GroupKind};
use crate::raft::group::GroupContext;
use crate::raft::log::log_codec;
use crate::raft::types::{Command, Membership, RaftEntry};
use crate::records::{Change, Commit, CommitReply, LogIdRecord, SharedOperation, SplitGroup};
use crate::storage::ReplicaState;
use crate::storage::log_writer::LogOp;
use crate::testing::{commit, copy_dir, id};

/// The numbers in a new cluster: its 16 partitions share the first group.
const GROUP: GroupId = GroupId(17);
const NEW_GROUP: GroupId = GroupId(18);
/// Beyond the numbers that a recovery skips, whose objects are purged.
const CLASS: ClassId = ClassId(1 << 30);

/// What the host's catalog knows of the split.
#[derive(Debug, Clone, Copy)]
enum InCatalog {
    Unknown,
    Begun,
    Ended,
}

/// What the host has of the entry that splits the group.
#[derive(Debug, Clone, Copy, PartialEq)]
enum InLog {
    Missing,
    Stored,
    Applied,
    /// The old log is beyond it, as after a snapshot, and the host has no replica of the new one.
    Passed,
}

/// Appends entries to a log that does not run, and returns them.
async fn append(
    context: &GroupContext,
    group: GroupId,
    payloads: Vec<EntryPayload<Command, Membership>>,
) -> Vec<RaftEntry> {
    let last = context.store.log.extent(group).unwrap().last.unwrap();
    let term = log_codec::entry_log_id(&last).unwrap().leader_id.term;
    let entry = |(index, payload)| RaftEntry {
        log_id: log_codec::log_id(LogIdRecord { term, index }),
        payload,
    };
    let entries: Vec<_> = (last.index + 1..).zip(payloads).map(entry).collect();
    for entry in &entries {
        let op = LogOp::Append(vec![log_codec::encode_entry(entry)]);
        context.writer.write(group, op).await.unwrap();
    }
    entries
}

/// Gives the log of a stopped host two more voters, and takes the steps of a split. Returns the
/// last entry of the log.
async fn interrupt_split(dir: &Path, in_catalog: InCatalog, in_log: InLog) -> LogIdRecord {
    let opened = Odgm::prepare(OdgmConfig::new(dir)).await.unwrap();
    let context = opened.offline().unwrap();
    let voters = [context.node.0, 1, 2];
    let steps = [
        CatalogCommand::SplitGroup(SplitGroupCommand {
            group: GROUP,
            partitions: 16,
            moved: Vec::new(),
        }),
        CatalogCommand::ReportMembers(MembersReport {
            group: NEW_GROUP,
            members: voters.into(),
            placed: 0,
        }),
    ];
    for step in steps.into_iter().take(in_catalog as usize) {
        let last = context.store.log.extent(CATALOG_GROUP).unwrap().last;
        let catalog = read_catalog(&context.store).unwrap();
        let decision = catalog.decide_at(&step.into(), last.unwrap().index + 1);
        let change = Command::Catalog(Arc::new(decision.unwrap().entry.unwrap()));
        append(&context, CATALOG_GROUP, vec![EntryPayload::Normal(change)]).await;
    }

    let members = Membership::new_with_defaults(vec![BTreeSet::from(voters)], voters);
    let mut payloads = vec![EntryPayload::Membership(members)];
    if in_log != InLog::Missing {
        let split = SharedOperation::Split(SplitGroup {
            new_group: NEW_GROUP,
            partitions: (9..=16).map(PartitionId).collect(),
        });
        payloads.push(EntryPayload::Normal(split.into()));
    }
    let entries = append(&context, GROUP, payloads).await;
    let store = &context.store;
    if matches!(in_log, InLog::Applied | InLog::Passed) {
        let state = Arc::new(ReplicaState::open(&store.state, GROUP).unwrap());
        let kind = GroupKind::SharedLog(store.partitions.clone());
        let mut log = EntryApplier::open(&state, kind, &context.poison, &context.garbage).unwrap();
        for entry in &entries {
            log.apply_or_halt(entry).unwrap();
        }
        store.state.flush_through(store.state.sequence()).unwrap();
    }
    if in_log == InLog::Passed {
        destroy_replica(&context, NEW_GROUP).await.unwrap();
    }
    context.writer.stop();
    log_codec::log_id_record(&entries.last().unwrap().log_id)
}

/// Writes object `a` in each partition, as soon as it serves. Returns how many had the object
/// before.
async fn write_everywhere(odgm: &Odgm) -> usize {
    let mut had_object = 0;
    for info in odgm.catalog().view().partitions() {
        let serving = async {
            loop {
                if let Some(partition) = odgm.partition(info.id)
                    && let Ok(term) = partition.serving_term()
                {
                    return (partition, term);
                }
                sleep(Duration::from_millis(10)).await;
            }
        };
        let (partition, term) = serving.await;
        let head = partition.reader().head(CLASS, &id("a")).unwrap();
        had_object += usize::from(head.is_some());
        let base = head.map_or(Tag::default(), |head| head.tag);
        let write = commit("a", base, Change::Merge, &[("x", Some("1"))]);
        let reply = partition
            .commit(Commit {
                term,
                class: CLASS,
                ..write
            })
            .await
            .unwrap();
        assert!(matches!(reply, CommitReply::Committed(_)), "{reply:?}");
    }
    had_object
}

#[tokio::test(flavor = "multi_thread")]
async fn host_keeps_and_serves_all_that_it_has_at_each_stage_of_a_split() {
    let before = tempfile::tempdir().unwrap();
    let odgm = Odgm::open(OdgmConfig::new(before.path())).await.unwrap();
    let mut views = odgm.catalog().watch();
    let settled = views.wait_for(|view| view.partitions().all(PartitionInfo::is_settled));
    assert!(settled.await.unwrap().groups().into_keys().eq([GROUP]));
    write_everywhere(&odgm).await;
    odgm.shutdown().await;

    for in_catalog in [InCatalog::Unknown, InCatalog::Begun, InCatalog::Ended] {
        for (in_log, kept, groups) in [
            (InLog::Missing, 16, 1),
            (InLog::Stored, 16, 2),
            (InLog::Applied, 16, 2),
            (InLog::Passed, 8, 2),
        ] {
            println!("{in_catalog:?} in the catalog, {in_log:?} in the log");
            let dir = copy_dir(before.path());
            let last = interrupt_split(dir.path(), in_catalog, in_log).await;
            let config = OdgmConfig::new(dir.path());
            let host = SurvivingHost::open(config.clone()).await.unwrap();
            assert_eq!((host.partitions(), host.lost_partitions()), (16, 16 - kept));
            let ends = host.log_ends().unwrap();
            assert_eq!(ends[&GROUP], (last.term, last.index));
            host.discard_other_hosts().await.unwrap();

            let serve = async {
                let odgm = Odgm::open(config).await.unwrap();
                assert_eq!(write_everywhere(&odgm).await, kept);
                assert_eq!(odgm.catalog().view().groups().len(), groups);
                odgm.shutdown().await;
            };
            let served = timeout(Duration::from_mins(1), serve).await;
            served.expect("all partitions serve");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn log_that_is_being_rebuilt_ends_at_its_own_last_entry() {
    let dir = tempfile::tempdir().unwrap();
    let config = OdgmConfig::new(dir.path());
    Odgm::open(config.clone()).await.unwrap().shutdown().await;
    let context = Odgm::prepare(config.clone())
        .await
        .unwrap()
        .offline()
        .unwrap();
    destroy_replica(&context, GROUP).await.unwrap();
    let first = log_codec::encode_entry(&RaftEntry {
        log_id: log_codec::log_id(LogIdRecord { term: 0, index: 0 }),
        payload: EntryPayload::Blank,
    });
    context
        .writer
        .write(GROUP, LogOp::Append(vec![first]))
        .await
        .unwrap();
    context.writer.stop();
    drop(context);
    let host = SurvivingHost::open(config).await.unwrap();
    assert_eq!(host.log_ends().unwrap()[&GROUP], (0, 0));
}
