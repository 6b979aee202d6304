//! A host with a damaged file is rebuilt from the others. Without them it keeps its data, and a
//! damaged log is an error. If the damaged part were skipped, acknowledged commits would be lost.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::common::hosts::{TIMEOUT, set, start, stop, try_start};
use crate::common::{copy, fields, id, increment, open};
use futures::future::{join_all, try_join_all};
use oprc_mesh::testing::LocalNetwork;
use oprc_odgm::{FieldRange, JoinConfig, Odgm, OdgmConfig, OdgmError};
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::{ConditionKind, PeerOperation, PeerRequest, PeerResult, RequestRebuild};
use tokio::time::{Instant, sleep, timeout};

const COMMITS: u64 = 40;

/// A data directory as after a crash, with all commits in the newest WAL file of the log.
async fn crashed() -> tempfile::TempDir {
    let temp = tempfile::tempdir().unwrap();
    let image = tempfile::tempdir().unwrap();
    let odgm = open(temp.path()).await;
    for _ in 0..COMMITS {
        increment(&odgm.partitions()[0], "a").await;
    }
    copy(temp.path(), image.path());
    odgm.shutdown().await;
    image
}

fn newest_wal(dir: &Path) -> PathBuf {
    let files = std::fs::read_dir(dir.join("log"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    files
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .max()
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn log_with_damage_in_the_middle_is_rejected() {
    let image = crashed().await;
    let wal = newest_wal(image.path());
    let mut bytes = std::fs::read(&wal).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&wal, bytes).unwrap();
    let error = Odgm::open(OdgmConfig::new(image.path()))
        .await
        .err()
        .expect("a damaged log is not opened");
    assert!(
        error.to_string().contains("log database") && error.to_string().contains("restore"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn log_without_the_end_of_an_acknowledged_commit_is_rejected() {
    let image = crashed().await;
    let wal = newest_wal(image.path());
    let bytes = std::fs::metadata(&wal).unwrap().len();
    std::fs::File::options()
        .write(true)
        .open(&wal)
        .unwrap()
        .set_len(bytes - 3)
        .unwrap();
    let opened = Odgm::open(OdgmConfig::new(image.path())).await;
    let error = opened.err().expect("a short log is not opened");
    assert!(error.to_string().contains("was synced up to"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn torn_write_after_the_acknowledged_commits_is_dropped() {
    let image = crashed().await;
    let wal = newest_wal(image.path());
    let mut bytes = std::fs::read(&wal).unwrap();
    bytes.extend_from_within(..50);
    bytes.resize(bytes.len() + 50_000, 0);
    std::fs::write(&wal, bytes).unwrap();
    let odgm = open(image.path()).await;
    let value = COMMITS.to_string();
    assert_eq!(
        fields(&odgm.partitions()[0].reader(), "a"),
        [("value".to_owned(), value)]
    );
    odgm.shutdown().await;
}

/// Changes a byte in the middle of each file whose name contains `part`.
fn damage(dir: &Path, part: &str) {
    for file in std::fs::read_dir(dir).unwrap().map(Result::unwrap) {
        if file.file_name().to_string_lossy().contains(part) {
            let mut bytes = std::fs::read(file.path()).unwrap();
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            std::fs::write(file.path(), bytes).unwrap();
        }
    }
}

/// Waits until the host's replica has object `a`, and reads its fields.
async fn read(host: &Odgm, partition_id: PartitionId) -> Result<(), OdgmError> {
    let end = Instant::now() + TIMEOUT;
    loop {
        if let Some(reader) = host
            .partition(partition_id)
            .map(|partition| partition.reader())
            && let Some(head) = reader.head(ClassId(1), &id("a"))?
        {
            return reader
                .fields(ClassId(1), &id("a"), &head, FieldRange::first(1, 1 << 20))
                .map(drop);
        }
        assert!(Instant::now() < end, "the object is missing");
        sleep(Duration::from_millis(20)).await;
    }
}

/// Three hosts, and the partition that has a value in a blob file.
async fn cluster(network: &LocalNetwork, dir: &Path) -> (Vec<Arc<Odgm>>, PartitionId) {
    let hosts = join_all((0..3).map(|number| start(network, config(dir, number)))).await;
    try_join_all(hosts.iter().map(|host| host.ready()))
        .await
        .unwrap();
    let mut views = hosts[0].catalog().watch();
    let view = views
        .wait_for(|view| view.partitions().next().is_some())
        .await
        .unwrap()
        .clone();
    let partition = view.partitions().next().unwrap().id;
    set(&hosts, partition, &"v".repeat(100_000)).await;
    try_join_all(hosts.iter().map(|host| read(host, partition)))
        .await
        .unwrap();
    while hosts.iter().any(|host| host.catalog_voters().len() < 3) {
        sleep(Duration::from_millis(20)).await;
    }
    (hosts, partition)
}

fn config(dir: &Path, number: usize) -> OdgmConfig {
    OdgmConfig {
        joining: JoinConfig::Expect(3),
        ..OdgmConfig::new(dir.join(number.to_string()))
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "merge: takes seconds of processor time"]
async fn each_host_in_turn_is_rebuilt_after_damage() {
    let network = LocalNetwork::new(44);
    let dir = tempfile::tempdir().unwrap();
    let (mut hosts, partition) = cluster(&network, dir.path()).await;
    let files = [("state", ".blob"), ("state", "MANIFEST"), ("log", ".log")];
    for (number, (database, file)) in files.into_iter().enumerate() {
        let config = config(dir.path(), number);
        let node = hosts[0].node_id();
        stop(&network, hosts.remove(0)).await;
        damage(&config.data_dir.join(database), file);
        let run = async {
            let host = try_start(&network, config.clone()).await?;
            if host.ready().await.is_ok() {
                read(&host, partition).await.unwrap_err();
            }
            assert!(host.health().has(ConditionKind::FileDamaged));
            let error = host.failed().await;
            host.shutdown().await;
            Err::<(), _>(error)
        };
        let ended = timeout(TIMEOUT, run).await.unwrap();
        assert!(
            matches!(ended, Err(OdgmError::Restart { .. })),
            "{file}: {ended:?}"
        );
        network.leave(node);
        let host = start(&network, config).await;
        timeout(TIMEOUT, host.ready()).await.unwrap().unwrap();
        read(&host, partition).await.unwrap();
        assert_eq!(host.node_id(), node);
        hosts.push(host);
        wait_for_rebuild(&hosts[2]).await;
    }
    // With one host missing, the two others are needed.
    stop(&network, hosts.remove(0)).await;
    set(&hosts, partition, "after").await;
    for (from, to) in [(0, 1), (1, 0)] {
        let request = PeerRequest {
            from: hosts[from].node_id().0,
            operation: Some(PeerOperation::Rebuild(RequestRebuild {})),
            ..PeerRequest::default()
        };
        let reply = hosts[to]
            .handle_peer_request(request, Instant::now() + TIMEOUT)
            .await;
        assert!(
            matches!(reply.unwrap().result, Some(PeerResult::Permits(reply)) if reply.permits.is_empty())
        );
    }
    join_all(hosts.into_iter().map(|host| stop(&network, host))).await;
}

async fn wait_for_rebuild(host: &Odgm) {
    let end = Instant::now() + TIMEOUT;
    while host.health().has(ConditionKind::StateDamaged) {
        assert!(Instant::now() < end, "the rebuild does not end");
        sleep(Duration::from_millis(20)).await;
    }
}
