//! The begin and the end of a merge of logs.

#![allow(clippy::unwrap_used)]

use oprc_types::catalog::PartitionInfo;
use oprc_types::error::{Code, Problem};
use oprc_types::wire::MergeLogs;

use super::shared_logs_tests::{founded, report, users};
use super::test_catalog::TestCatalog;
use crate::storage::records::{
    CatalogCommand, KeepHost, MembersReport, MergeReport, PartitionAssignment, SplitLogCommand,
};

/// Three hosts with the logs 17 and 18.
fn two_logs() -> TestCatalog {
    let mut catalog = founded();
    report(&mut catalog, 17);
    report(&mut catalog, 18);
    catalog
}

fn merge(catalog: &mut TestCatalog, logs: &[u64]) -> Result<(), Problem> {
    let logs = logs.to_vec();
    catalog
        .run(&CatalogCommand::MergeLogs(MergeLogs { logs }))
        .map(drop)
}

/// Reports a host as ready for the merge into log 19. Returns the logs that are in use then.
fn ready(catalog: &mut TestCatalog, node: u64, has_waited: bool) -> Vec<u64> {
    let report = MergeReport {
        new_log: 19,
        node,
        has_waited,
    };
    catalog.run(&CatalogCommand::ReportMerge(report)).unwrap();
    users(catalog).into_keys().collect()
}

fn assign(catalog: &TestCatalog, log: u64, nodes: &[u64]) -> CatalogCommand {
    CatalogCommand::AssignPartition(PartitionAssignment {
        group: log,
        nodes: nodes.to_vec(),
        placed: catalog.view().log(log).unwrap().placement_version,
    })
}

fn split(log: u64) -> CatalogCommand {
    CatalogCommand::SplitLog(SplitLogCommand {
        log,
        partitions: 8,
        ..SplitLogCommand::default()
    })
}

#[test]
fn merge_ends_when_all_hosts_are_ready_and_can_be_repeated() {
    let mut catalog = two_logs();
    merge(&mut catalog, &[18, 17]).unwrap();
    merge(&mut catalog, &[17, 18]).unwrap();
    assert!(
        ![17, 18, 19]
            .iter()
            .any(|log| catalog.state.is_log_deleted(*log))
    );
    assert_eq!(ready(&mut catalog, 1, false), [17, 18]);
    assert_eq!(ready(&mut catalog, 2, false), [17, 18]);
    assert_eq!(ready(&mut catalog, 3, false), [19]);
    assert!(catalog.state.is_log_deleted(17) && !catalog.state.is_log_deleted(19));
    let ended = catalog.view();
    assert!(
        ended
            .partitions()
            .all(|info| info.is_settled() && !info.is_changing_log())
    );
    merge(&mut catalog, &[17, 18]).unwrap();
    ready(&mut catalog, 3, true);
    catalog.run(&CatalogCommand::CancelMerge(19)).unwrap();
    assert_eq!(catalog.view().revision, ended.revision);
}

#[test]
fn majority_that_has_waited_ends_a_merge_and_leads_the_new_log() {
    let mut catalog = two_logs();
    let nodes = catalog.view().log(17).unwrap().desired_nodes.clone();
    merge(&mut catalog, &[17, 18]).unwrap();
    for node in [nodes[1], nodes[1], 99] {
        assert_eq!(
            ready(&mut catalog, node, true),
            [17, 18],
            "only one of its hosts is ready"
        );
    }
    assert_eq!(ready(&mut catalog, nodes[2], true), [19]);
    let expected = [nodes[1], nodes[2], nodes[0]];
    assert!(
        catalog
            .view()
            .partitions()
            .all(|info| info.desired_nodes == expected)
    );
}

#[test]
fn merged_logs_are_neither_moved_nor_split() {
    let mut catalog = two_logs();
    merge(&mut catalog, &[17, 18]).unwrap();
    for command in [assign(&catalog, 18, &[1, 2]), split(17)] {
        assert!(
            catalog
                .run(&command)
                .unwrap_err()
                .detail
                .ends_with("is being merged")
        );
    }
}

#[test]
fn merge_that_is_not_possible_is_rejected_with_the_reason() {
    let mut catalog = two_logs();
    assert_eq!(
        merge(&mut catalog, &[17, 17]).unwrap_err().kind(),
        Code::Invalid
    );
    assert_eq!(
        merge(&mut catalog, &[17, 99]).unwrap_err().kind(),
        Code::NotFound
    );
    let reason = |catalog: &mut TestCatalog| merge(catalog, &[17, 18]).unwrap_err().detail;
    catalog.run(&assign(&catalog, 18, &[1, 2])).unwrap();
    assert_eq!(reason(&mut catalog), "the log 18 is moving to other hosts");
    let placed = catalog.view().log(18).unwrap().placement_version;
    let moved = MembersReport {
        group: 18,
        members: vec![1, 2],
        placed,
    };
    catalog.run(&CatalogCommand::ReportMembers(moved)).unwrap();
    assert_eq!(
        reason(&mut catalog),
        "the log 18 is on other hosts than the log 17"
    );
    catalog.run(&split(17)).unwrap();
    assert_eq!(reason(&mut catalog), "the log 17 is being split or merged");
}

#[test]
fn late_commands_of_a_cancelled_merge_do_not_affect_the_next_one() {
    let mut catalog = two_logs();
    merge(&mut catalog, &[17, 18]).unwrap();
    ready(&mut catalog, 1, true);
    catalog.run(&CatalogCommand::CancelMerge(19)).unwrap();
    assert!(catalog.state.is_log_deleted(19));
    merge(&mut catalog, &[17, 18]).unwrap();
    let begun = catalog.view();
    assert_eq!(begun.log(17).unwrap().merged_log(), Some(20));
    assert_eq!(ready(&mut catalog, 2, true), [17, 18]);
    catalog.run(&CatalogCommand::CancelMerge(19)).unwrap();
    assert_eq!(catalog.view().revision, begun.revision);
}

#[test]
fn recovery_cancels_a_merge() {
    let mut catalog = two_logs();
    merge(&mut catalog, &[17, 18]).unwrap();
    let keep = KeepHost {
        node: 1,
        cluster: 8,
        logs: vec![17, 18],
        ..KeepHost::default()
    };
    catalog.run(&CatalogCommand::KeepHost(keep)).unwrap();
    assert!(
        !catalog
            .view()
            .partitions()
            .any(PartitionInfo::is_changing_log)
    );
    assert!(catalog.state.is_log_deleted(19));
    assert_eq!(ready(&mut catalog, 1, true), [17, 18]);
}
