//! Data directories that are new, in use, incomplete or damaged.

#![allow(clippy::unwrap_used)]

use proptest::prelude::*;

use super::*;

#[test]
fn second_handle_is_rejected_until_the_first_is_dropped() {
    let temp = tempfile::tempdir().unwrap();
    let first = DataDir::open(temp.path()).unwrap();
    let error = DataDir::open(temp.path()).err().unwrap();
    assert!(matches!(error, OdgmError::Locked { .. }));
    assert!(
        error
            .to_string()
            .contains(&temp.path().display().to_string()),
        "{error}"
    );
    drop(first);
    DataDir::open(temp.path()).unwrap();
}

fn create_databases(dir: &Path) {
    for name in DATABASES {
        fs::create_dir_all(dir.join(name)).unwrap();
        fs::write(dir.join(name).join("CURRENT"), "").unwrap();
    }
}

#[test]
fn node_id_is_created_once_and_kept() {
    let temp = tempfile::tempdir().unwrap();
    let mut dir = DataDir::open(temp.path()).unwrap();
    assert!(dir.is_new());
    create_databases(temp.path());
    let id = dir.ensure_node_id(true).unwrap();
    assert_ne!(id.0, 0);
    drop(dir);
    let mut dir = DataDir::open(temp.path()).unwrap();
    assert!(!dir.is_new());
    assert_eq!(dir.ensure_node_id(false).unwrap(), id);
}

#[test]
fn interrupted_first_start_is_repeated() {
    let temp = tempfile::tempdir().unwrap();
    drop(DataDir::open(temp.path()).unwrap());
    create_databases(temp.path());
    let mut dir = DataDir::open(temp.path()).unwrap();
    assert!(dir.is_new());
    dir.ensure_node_id(true).unwrap();
}

#[test]
fn incomplete_directory_is_rejected_with_the_name_of_the_missing_part() {
    for lost in ["log", "state", "host-id"] {
        let temp = tempfile::tempdir().unwrap();
        let mut dir = DataDir::open(temp.path()).unwrap();
        create_databases(temp.path());
        dir.ensure_node_id(true).unwrap();
        drop(dir);
        let path = temp.path().join(lost);
        if path.is_dir() {
            fs::remove_dir_all(path).unwrap();
        } else {
            fs::remove_file(path).unwrap();
        }
        let error = DataDir::open(temp.path())
            .and_then(|mut dir| dir.ensure_node_id(false))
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
        assert!(
            error.to_string().contains("restore"),
            "the error has a hint: {error}"
        );
    }
}

#[test]
fn directory_is_rejected_after_an_interrupted_restore() {
    let temp = tempfile::tempdir().unwrap();
    DataDir::open(temp.path()).unwrap().begin_restore().unwrap();
    let error = DataDir::open(temp.path()).err().unwrap();
    assert!(
        matches!(error, OdgmError::InterruptedRestore { .. }),
        "{error}"
    );
    fs::remove_file(temp.path().join(RESTORING)).unwrap();
    let dir = DataDir::open(temp.path()).unwrap();
    dir.begin_restore().unwrap();
    dir.end_restore().unwrap();
    drop(dir);
    DataDir::open(temp.path()).unwrap();
}

#[test]
fn cluster_and_bootstrap_vote_are_stored() {
    let temp = tempfile::tempdir().unwrap();
    let dir = DataDir::open(temp.path()).unwrap();
    let vote = BootstrapVote {
        founder: u64::MAX,
        attempt: 3,
    };
    assert_eq!(
        (dir.cluster().unwrap(), dir.bootstrap_vote().unwrap()),
        (None, None)
    );
    dir.store_cluster(7).unwrap();
    dir.store_bootstrap_vote(Some(vote)).unwrap();
    assert_eq!(
        (dir.cluster().unwrap(), dir.bootstrap_vote().unwrap()),
        (Some(7), Some(vote))
    );
    dir.store_bootstrap_vote(None).unwrap();
    dir.store_bootstrap_vote(None).unwrap();
    assert_eq!(dir.bootstrap_vote().unwrap(), None);
    fs::write(temp.path().join(BOOTSTRAP_VOTE), "x").unwrap();
    assert!(matches!(
        dir.bootstrap_vote(),
        Err(OdgmError::Corrupt { .. })
    ));
}

#[test]
fn missing_parent_directories_are_created() {
    let temp = tempfile::tempdir().unwrap();
    let deep = temp.path().join("a/b/c");
    drop(DataDir::open(&deep).unwrap());
    assert!(deep.join("format").is_file());
}

#[test]
fn other_users_cannot_access_a_new_directory() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("a/b");
    drop(DataDir::open(&dir).unwrap());
    assert_eq!(fs::metadata(dir).unwrap().mode() & 0o777, 0o700);
}

#[test]
fn unsupported_cluster_version_is_rejected() {
    let temp = tempfile::tempdir().unwrap();
    let dir = DataDir::open(temp.path()).unwrap();
    let next = ClusterVersion(ClusterVersion::NEWEST.0 + 1);
    assert!(dir.version().raise(next).is_err());
    assert_eq!(dir.version().get(), ClusterVersion::OLDEST);
    drop(dir);

    for (version, remedy) in [(ClusterVersion(1), "export"), (next, "newer release")] {
        fs::write(temp.path().join("format"), version.to_string()).unwrap();
        let error = DataDir::open(temp.path()).err().unwrap();
        assert!(matches!(error, OdgmError::Format { found, .. } if found == version));
        assert!(error.to_string().contains(remedy), "{error}");
    }
}

#[test]
fn damaged_node_id_is_rejected() {
    let temp = tempfile::tempdir().unwrap();
    fs::create_dir_all(temp.path()).unwrap();
    fs::write(temp.path().join("host-id"), "garbage").unwrap();
    assert!(matches!(
        DataDir::open(temp.path()).err().unwrap(),
        OdgmError::Corrupt { .. }
    ));
}

#[test]
fn each_start_is_counted() {
    let temp = tempfile::tempdir().unwrap();
    let starts: Vec<HostStart> = (0..3)
        .map(|_| DataDir::open(temp.path()).unwrap().count_start().unwrap())
        .collect();
    assert_eq!(
        starts.iter().map(|start| start.number).collect::<Vec<_>>(),
        [1, 2, 3]
    );
    assert_ne!(starts[0].id, starts[1].id);
}

#[test]
fn write_count_of_an_unconfirmed_start_does_not_grow_with_further_starts() {
    let temp = tempfile::tempdir().unwrap();
    let open = || DataDir::open(temp.path()).unwrap();
    assert_eq!(open().pin_writes(49).unwrap(), 49);
    assert_eq!(open().pin_writes(50).unwrap(), 49);
    assert_eq!(open().pin_writes(48).unwrap(), 48, "the log is older");
    open().unpin_writes().unwrap();
    open().unpin_writes().unwrap();
    assert_eq!(open().pin_writes(90).unwrap(), 90);
}

/// The small files, with any text.
mod fuzz_tests {
    use super::*;

    fn text() -> impl Strategy<Value = String> {
        prop_oneof![
            "[0-9]{1,20}\\n?",
            "[0-9a-f]{0,17}[ \\n]?[0-9a-fx+-]{0,17}\\n?",
            "\\PC{0,8}",
            Just(u64::MAX.to_string())
        ]
    }

    proptest! {
        #[test]
        fn damaged_file_is_rejected_or_read(text in text()) {
            let temp = tempfile::tempdir().unwrap();
            let write = |name: &str, text: &str| fs::write(temp.path().join(name), text).unwrap();
            let dir = DataDir::open(temp.path()).unwrap();
            for name in [CLUSTER, BOOTSTRAP_VOTE, STARTS] {
                write(name, &text);
            }
            let _ = (dir.cluster(), dir.bootstrap_vote());
            let next = text.trim().parse::<u64>().ok().and_then(|starts| starts.checked_add(1));
            prop_assert_eq!(dir.count_start().ok().map(|start| start.number), next);
            drop(dir);
            for name in [NODE_ID, "format"] {
                write(name, &text);
                let _ = DataDir::open(temp.path());
            }
        }
    }
}
