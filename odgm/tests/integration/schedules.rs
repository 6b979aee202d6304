//! A schedule runs once for its missed times, also if the host restarts and the class is deployed
//! again.

use std::collections::BTreeMap;
use std::slice;

use crate::common::hosts::TIMEOUT;
use crate::common::messages::run_until;
use crate::common::{DeployOne as _, open, operation, revision};
use oprc_odgm::{NewRevision, Odgm};
use oprc_types::catalog::{ClassSettings, MissedRuns, Schedule};
use tokio::time::timeout;

/// A schedule that has missed its times since 1970, when the tests' deployments happen.
fn yearly(name: &str, missed: MissedRuns) -> Schedule {
    Schedule {
        name: name.into(),
        cron: "0 0 1 1 *".into(),
        timezone: "UTC".into(),
        object: Some("r".into()),
        method: "m".into(),
        arguments: format!("[{name:?}]"),
        missed: missed as i32,
    }
}

async fn deploy(host: &Odgm, schedules: &[Schedule]) {
    let settings = ClassSettings {
        schedules: schedules.to_vec(),
        ..ClassSettings::default()
    };
    let revision = NewRevision {
        settings,
        ..revision("A", "one")
    };
    host.catalog().deploy(revision, &operation()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn missed_times_run_once_over_restarts_and_deployments() {
    let temp = tempfile::tempdir().unwrap();
    let host = open(temp.path()).await;
    let mut schedules = vec![
        yearly("skipped", MissedRuns::Skip),
        yearly("first", MissedRuns::RunOnce),
    ];
    deploy(&host, &schedules).await;
    let mut received = BTreeMap::new();
    run_until(slice::from_ref(&host), 1, &mut received).await;
    assert_eq!(received["schedule:first>r"], ["[\"first\"]"]);
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
    drop(host);

    let host = open(temp.path()).await;
    schedules.push(yearly("second", MissedRuns::RunOnce));
    deploy(&host, &schedules).await;
    run_until(slice::from_ref(&host), 2, &mut received).await;
    let runs: Vec<(&str, usize)> = received
        .iter()
        .map(|(pair, runs)| (pair.as_str(), runs.len()))
        .collect();
    assert_eq!(runs, [("schedule:first>r", 1), ("schedule:second>r", 1)]);
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}
