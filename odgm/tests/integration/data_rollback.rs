//! A host that starts from a rolled-back data directory is refused. It has forgotten votes and
//! entries that it had acknowledged.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::common::hosts::{TIMEOUT, leader, set, start, stop};
use crate::common::{copy, fields};
use futures::future::join_all;
use oprc_mesh::testing::LocalNetwork;
use oprc_odgm::{JoinConfig, Odgm, OdgmConfig, OdgmError};
use tokio::time::timeout;

async fn open(network: &LocalNetwork, dir: &Path) -> Arc<Odgm> {
    start(
        network,
        OdgmConfig {
            joining: JoinConfig::Expect(3),
            ..OdgmConfig::new(dir)
        },
    )
    .await
}

async fn ready(odgm: &Odgm) -> Result<(), OdgmError> {
    timeout(TIMEOUT, odgm.ready()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn host_with_a_rolled_back_directory_is_refused_and_one_with_its_own_directory_is_not() {
    let network = LocalNetwork::new(1);
    let dirs: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let mut hosts = join_all(dirs.iter().map(|dir| open(&network, dir.path()))).await;
    for joined in join_all(hosts.iter().map(|host| ready(host))).await {
        joined.unwrap();
    }
    let mut views = hosts[1].catalog().watch();
    let view = views
        .wait_for(|view| view.partitions().next().is_some())
        .await
        .unwrap()
        .clone();
    let partition_id = view.partitions().next().unwrap().id;
    set(&hosts, partition_id, "before").await;
    for host in &hosts {
        // Otherwise the other two may be no majority of the catalog.
        let has_all_voters = async {
            while host.catalog_voters().len() < 3 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(TIMEOUT, has_all_voters).await.unwrap();
    }
    stop(&network, hosts.remove(0)).await;
    let old = tempfile::tempdir().unwrap();
    copy(dirs[0].path(), old.path());

    let host = open(&network, dirs[0].path()).await;
    ready(&host).await.unwrap();
    hosts.insert(0, host);
    set(&hosts, partition_id, "after").await;
    stop(&network, hosts.remove(0)).await;

    // The others forget its write count, so that only the catalog can recognize the copy.
    join_all(hosts.drain(..).map(|host| stop(&network, host))).await;
    hosts = join_all(dirs[1..].iter().map(|dir| open(&network, dir.path()))).await;
    for joined in join_all(hosts.iter().map(|host| ready(host))).await {
        joined.unwrap();
    }

    // A service manager starts a refused host again.
    let mut counts = Vec::new();
    for _ in 0..2 {
        let restored = open(&network, old.path()).await;
        let error = ready(&restored).await.unwrap_err().to_string();
        assert!(
            error.contains("old copy") && error.contains("delete the directory"),
            "{error}"
        );
        assert!(
            restored.partitions().is_empty(),
            "none of its replicas has started"
        );
        stop(&network, restored).await;
        counts.push(std::fs::read_to_string(old.path().join("start-writes")).unwrap());
    }
    assert_eq!(counts[0], counts[1]);

    let host = open(&network, dirs[0].path()).await;
    ready(&host).await.unwrap();
    assert!(!dirs[0].path().join("start-writes").exists());
    hosts.insert(0, host);
    let partition = leader(&hosts, partition_id).await;
    assert_eq!(
        fields(&partition.reader(), "a"),
        [("value".to_owned(), "after".to_owned())]
    );
    drop(partition);
    join_all(hosts.into_iter().map(|host| stop(&network, host))).await;
}
