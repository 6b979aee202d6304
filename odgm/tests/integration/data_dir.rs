//! Data directories that are in use, incomplete, newer or removed are errors.

use crate::common::{commit, increment, open, tag, write};
use oprc_odgm::{Change, Odgm, OdgmConfig, OdgmError};
use oprc_types::error::{Code, Execution};

#[tokio::test(flavor = "multi_thread")]
async fn second_grid_on_the_same_directory_is_rejected() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path()).await;
    let node = odgm.node_id();
    let error = Odgm::open(OdgmConfig::new(temp.path()))
        .await
        .err()
        .unwrap();
    assert!(matches!(error, OdgmError::Locked { .. }), "{error}");
    assert!(
        error
            .to_string()
            .contains(&temp.path().display().to_string()),
        "{error}"
    );
    odgm.shutdown().await;
    drop(odgm);
    let odgm = open(temp.path()).await;
    assert_eq!(odgm.node_id(), node);
    odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn directory_of_a_newer_version_is_rejected_and_not_changed() {
    let temp = tempfile::tempdir().unwrap();
    std::fs::write(temp.path().join("format"), "99\n").unwrap();
    let error = Odgm::open(OdgmConfig::new(temp.path()))
        .await
        .err()
        .unwrap();
    assert!(
        matches!(
            error,
            OdgmError::Format {
                found: oprc_types::version::ClusterVersion(99),
                ..
            }
        ),
        "{error}"
    );
    assert!(!temp.path().join("state").exists() && !temp.path().join("log").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn path_of_a_file_is_rejected_by_name() {
    let temp = tempfile::tempdir().unwrap();
    let path = temp.path().join("file");
    std::fs::write(&path, "").unwrap();
    let error = Odgm::open(OdgmConfig::new(&path)).await.err().unwrap();
    assert!(
        error.to_string().contains(&path.display().to_string()),
        "{error}"
    );
}

/// Otherwise the host would replace the lost data by an empty grid.
#[tokio::test(flavor = "multi_thread")]
async fn directory_without_a_database_is_rejected_and_not_changed() {
    for lost in ["log", "state"] {
        let temp = tempfile::tempdir().unwrap();
        let odgm = open(temp.path()).await;
        odgm.shutdown().await;
        drop(odgm);
        std::fs::remove_dir_all(temp.path().join(lost)).unwrap();
        let error = Odgm::open(OdgmConfig::new(temp.path()))
            .await
            .err()
            .unwrap();
        assert!(
            matches!(error, OdgmError::Incomplete { missing, .. } if missing == lost),
            "{error}"
        );
        assert!(
            error
                .to_string()
                .contains(&temp.path().display().to_string()),
            "{error}"
        );
        assert!(!temp.path().join(lost).exists());
    }
}

/// The host has voted under the lost id, so it must not continue under another one.
#[tokio::test(flavor = "multi_thread")]
async fn directory_without_its_node_id_is_rejected() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path()).await;
    odgm.shutdown().await;
    drop(odgm);
    std::fs::remove_file(temp.path().join("host-id")).unwrap();
    let error = Odgm::open(OdgmConfig::new(temp.path()))
        .await
        .err()
        .unwrap();
    assert!(
        matches!(
            error,
            OdgmError::Incomplete {
                missing: "host-id",
                ..
            }
        ),
        "{error}"
    );
}

/// Open files can still be written after their directory was removed, but the data is lost. So
/// commits must fail.
#[tokio::test(flavor = "multi_thread")]
async fn removal_of_the_directory_poisons_the_node() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("data");
    let odgm = open(&dir).await;
    let partition = odgm.partitions()[0].clone();
    increment(&partition, "a").await;
    let base = tag(&partition.reader(), "a");
    let next = commit(
        &partition,
        "a",
        base,
        Change::Merge,
        vec![write("value", Some("2"))],
    );
    std::fs::remove_dir_all(&dir).unwrap();
    let problem = partition.commit(next).await.unwrap_err();
    assert_eq!(
        (problem.kind(), problem.execution()),
        (Code::Unavailable, Execution::Unknown)
    );
    let reason = odgm
        .poisoned()
        .wait_for(Option::is_some)
        .await
        .unwrap()
        .clone()
        .unwrap();
    assert!(reason.contains("removed"), "{reason}");
    odgm.shutdown().await;
}
