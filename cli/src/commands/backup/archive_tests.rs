//! Tests of the archiver, with a gateway that delays its responses in a chosen order.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::routing::post;
use oprc_types::clock::now_ms;
use oprc_types::version::ClusterVersion;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::*;
use crate::client::ClientArgs;

#[derive(Clone)]
struct Gateway {
    state_read: CancellationToken,
    /// Gets a permit for each restore point.
    restore_points: Arc<Semaphore>,
}

/// A backup or restore point of an idle cluster with one empty component.
fn positions() -> String {
    let group = json!({ "host": "h", "group": 0, "term": 1, "index": 1 });
    let positions = json!({
        "backup": 1, "cluster": "00000000000000c1", "time_ms": now_ms(), "cluster_version": ClusterVersion::NEWEST.0,
        "groups": [group], "components": [Digest::of(b"").to_string()],
    });
    positions.to_string()
}

/// The component waits for the read of the state, and the state for three restore points.
async fn read(State(gateway): State<Gateway>, RawQuery(query): RawQuery) {
    if query.unwrap().contains("component") {
        return gateway.state_read.cancelled().await;
    }
    gateway.state_read.cancel();
    gateway
        .restore_points
        .acquire_many(3)
        .await
        .unwrap()
        .forget();
}

async fn start_gateway() -> Client {
    let restore_point = async |State(gateway): State<Gateway>| {
        gateway.restore_points.add_permits(1);
        positions()
    };
    let router = Router::new()
        .route(
            "/api/v1/cluster/backup",
            post(async || positions()).get(read),
        )
        .route(
            "/api/v1/cluster/archive",
            post(restore_point).put(async || ()),
        )
        .route("/api/v1/cluster/backup-times", post(async || ()))
        .with_state(Gateway {
            state_read: CancellationToken::new(),
            restore_points: Arc::new(Semaphore::new(0)),
        });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, router).await });
    let args = ClientArgs::of_server(server.parse().unwrap());
    Client::new(&args).unwrap()
}

#[tokio::test]
async fn states_components_and_entries_are_copied_at_the_same_time() {
    let temp = tempfile::tempdir().unwrap();
    let mut archiver = Archiver {
        client: start_gateway().await,
        store: BackupStore::open(temp.path()).unwrap(),
        interval: Duration::from_millis(5),
        starts: Vec::new(),
        components: Mutex::default(),
        backups_with_gap: 0,
        reported_at: None,
    };
    let round = timeout(Duration::from_mins(1), archiver.round()).await;
    let PastTime(end_ms) = round.unwrap().unwrap();
    let timeline = archiver.store.timeline().await.unwrap();
    assert!(timeline.plan(end_ms).unwrap().segments.len() >= 4);
}

#[test]
fn cluster_of_a_later_version_is_not_copied() {
    let mut restore_point: RestorePointDocument = serde_json::from_str(&positions()).unwrap();
    restore_point.cluster_version += 1;
    let refusal = manifest_of(restore_point, 0).err().unwrap().to_string();
    assert!(refusal.ends_with("use a newer release"), "{refusal}");
}

#[test]
fn pause_doubles_with_each_gap_up_to_an_hour() {
    let seconds = |gaps| pause(Duration::from_secs(5), gaps).as_secs();
    assert_eq!(
        [0, 1, 2, 9, 10, u32::MAX].map(seconds),
        [5, 10, 20, 2_560, 3_600, 3_600]
    );
    let long = 2 * BACKUP_PAUSE_MAX;
    assert_eq!(pause(long, 1), long);
}
