//! A host stops between the steps of a merge, and then starts again or is recovered. Or one of the logs has halted.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use oprc_types::catalog::PartitionInfo;
use oprc_types::id::ObjectId;
use oprc_types::wire::{AuditedOperation, MergeLogs, Tag};
use tokio::time::{sleep, timeout};

use crate::commit::Change;
use crate::partition::group_command::run_command;
use crate::raft::Command;
use crate::storage::records::{CatalogCommand, CommitBatch, MergePlan, MergeReport, MergeStep};
use crate::testing::commit;
use crate::{Odgm, OdgmConfig, SurvivingHost};

/// The own logs of two of the 16 partitions.
const LOGS: [u64; 2] = [1, 2];
const NEW_LOG: u64 = 17;
/// Beyond the numbers that a recovery skips: these count as purged classes, whose objects are deleted.
const CLASS: u64 = 1 << 30;

/// Writes an object to both partitions, closes their logs, and stops all logs of partitions.
async fn host_with_closed_logs(config: &OdgmConfig) -> Arc<Odgm> {
    let odgm = Odgm::open(config.clone()).await.unwrap();
    let mut views = odgm.catalog().watch();
    drop(
        views
            .wait_for(|view| view.partitions().all(PartitionInfo::is_settled))
            .await
            .unwrap(),
    );
    for log in LOGS {
        let group = odgm.partitions.group(log).unwrap();
        let mut put = commit("a", Tag::default(), Change::Merge, &[("x", Some("1"))]);
        put.term = group.status().term;
        put.class = CLASS;
        let batch = CommitBatch {
            commits: vec![put],
            now_ms: 0,
        };
        run_command(&group, Command::Commits(Arc::new(batch)))
            .await
            .unwrap();
        let plan = MergePlan {
            new_log: NEW_LOG,
            logs: LOGS.to_vec(),
            voters: vec![odgm.node_id().0],
        };
        let close = MergeStep {
            plan,
            is_cancelled: false,
        };
        run_command(&group, Command::Merge(Arc::new(close)))
            .await
            .unwrap();
    }
    odgm.partitions.shutdown().await;
    odgm
}

/// Stops the host when the catalog has begun the merge, and with `has_ended` also ended it.
async fn stop_in_merge(config: &OdgmConfig, has_ended: bool) {
    let odgm = host_with_closed_logs(config).await;
    let merge = MergeLogs {
        logs: LOGS.to_vec(),
    };
    odgm.catalog()
        .merge_logs(merge, &AuditedOperation::default())
        .await
        .unwrap();
    if has_ended {
        let report = MergeReport {
            new_log: NEW_LOG,
            node: odgm.node_id().0,
            has_waited: false,
        };
        odgm.catalog()
            .run(CatalogCommand::ReportMerge(report))
            .await
            .unwrap();
    }
    odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_outlast_a_restart_or_a_recovery_at_each_step() {
    for (has_ended, is_recovered, expected) in [
        (false, false, [NEW_LOG; 2]),
        (true, false, [NEW_LOG; 2]),
        (false, true, LOGS),
        (true, true, [NEW_LOG; 2]),
    ] {
        let case = format!("ended: {has_ended}, recovered: {is_recovered}");
        let dir = tempfile::tempdir().unwrap();
        let config = OdgmConfig::new(dir.path());
        stop_in_merge(&config, has_ended).await;
        if is_recovered {
            let host = SurvivingHost::open(config.clone()).await.unwrap();
            assert_eq!(host.lost_partitions(), 0, "{case}");
            host.discard_other_hosts().await.unwrap();
        }
        let started = async {
            let odgm = Odgm::open(config).await.unwrap();
            // The entries of merged logs must be deleted.
            while odgm
                .context
                .store
                .log
                .groups()
                .unwrap()
                .iter()
                .any(|log| LOGS.contains(log) && !expected.contains(log))
            {
                sleep(Duration::from_millis(10)).await;
            }
            odgm
        };
        let odgm = timeout(Duration::from_mins(1), started)
            .await
            .unwrap_or_else(|_| panic!("timed out: {case}"));
        for (number, log) in LOGS.into_iter().zip(expected) {
            let partition = odgm.partition(number).unwrap();
            assert_eq!(partition.raft().id(), log, "{case}");
            assert!(partition.leader_term().is_ok(), "{case}");
            let head = partition
                .reader()
                .head(CLASS, &ObjectId::parse("a").unwrap());
            assert_eq!(
                head.unwrap().map(|head| head.tag.version),
                Some(1),
                "{case}"
            );
        }
        odgm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn healthy_log_serves_again_after_a_merge_with_a_halted_one() {
    let dir = tempfile::tempdir().unwrap();
    let config = OdgmConfig {
        merge_timeout: Duration::from_millis(100),
        ..OdgmConfig::new(dir.path())
    };
    let odgm = Odgm::open(config).await.unwrap();
    let served = async {
        let mut views = odgm.catalog().watch();
        let is_settled = |info: &PartitionInfo| info.is_settled() && !info.is_changing_log();
        drop(
            views
                .wait_for(|view| view.partitions().all(is_settled))
                .await,
        );
        let halted = odgm.partitions.group(LOGS[1]).unwrap();
        drop(halted.poison().halt(1, &"a test"));
        // Like a leader whose closing entry is lost.
        let unclosed = odgm.partition(3).unwrap();
        unclosed.set_closing_for(Some(NEW_LOG));
        assert!(unclosed.leader_term().is_err());
        let merge = MergeLogs {
            logs: LOGS.to_vec(),
        };
        odgm.catalog()
            .merge_logs(merge, &AuditedOperation::default())
            .await
            .unwrap();
        drop(
            views
                .wait_for(|view| view.partitions().all(is_settled))
                .await,
        );
        for number in [LOGS[0], 3] {
            let serves = || {
                odgm.partition(number)
                    .is_some_and(|partition| partition.leader_term().is_ok())
            };
            while !serves() {
                sleep(Duration::from_millis(10)).await;
            }
        }
    };
    timeout(Duration::from_mins(1), served).await.unwrap();
    assert!(odgm.catalog().view().log(NEW_LOG).is_none());
    odgm.shutdown().await;
}
