//! Group commit: many operations share one fsync, and none is written after a failure.

#![allow(clippy::unwrap_used)]

use std::sync::mpsc;

use oprc_types::id::GroupId;

use super::*;
use crate::testing::TestDataDir;

fn append(index: u64) -> LogOp {
    let entry = StoredEntry {
        index,
        bytes: b"\x01\x00\0\0\0\0\0\0\0\x01".to_vec().into(),
    };
    LogOp::Append(vec![entry])
}

#[tokio::test]
async fn written_entries_are_read_by_group() {
    let dir = TestDataDir::new();
    for (group, index) in [(1, 0), (1, 1), (2, 0)] {
        dir.writer
            .write(GroupId(group), append(index))
            .await
            .unwrap();
    }
    dir.writer
        .write(GroupId(1), LogOp::Truncate(1..2))
        .await
        .unwrap();
    let read = |group| dir.store.log.read(group, 0, 9, usize::MAX).unwrap().len();
    assert_eq!((read(GroupId(1)), read(GroupId(2))), (1, 1));
    assert_eq!(dir.store.log.groups().unwrap(), [1, 2].map(GroupId));
    dir.writer
        .write(GroupId(1), LogOp::DeleteGroup)
        .await
        .unwrap();
    assert_eq!(
        (read(GroupId(1)), dir.store.log.groups().unwrap()),
        (0, vec![GroupId(2)])
    );
    assert_eq!(dir.writer.stats().entries, 3);
}

#[tokio::test]
async fn acknowledged_entry_survives_a_crash() {
    let dir = TestDataDir::new();
    dir.writer.write(GroupId(1), append(0)).await.unwrap();
    let dir = dir.crash();
    assert_eq!(
        dir.store
            .log
            .read(GroupId(1), 0, 9, usize::MAX)
            .unwrap()
            .len(),
        1
    );
}

/// The first completion blocks the thread while more operations are queued. All of them must share
/// the next fsync.
#[test]
fn operations_queued_during_a_write_share_the_next_fsync() {
    let dir = TestDataDir::new();
    let (release, released) = mpsc::channel::<()>();
    let (enter, entered) = mpsc::channel();
    let block = move |_| {
        enter.send(()).unwrap();
        released.recv().unwrap();
    };
    dir.writer.submit(GroupId(1), append(0), Box::new(block));
    entered.recv().unwrap();
    let before = dir.writer.stats().fsyncs;
    let (sender, results) = mpsc::channel();
    for group in (2..66).map(GroupId) {
        let sender = sender.clone();
        dir.writer.submit(
            group,
            append(0),
            Box::new(move |result| sender.send(result.is_ok()).unwrap()),
        );
    }
    release.send(()).unwrap();
    assert!((2..66).all(|_| results.recv().unwrap()));
    assert_eq!(dir.writer.stats().fsyncs, before + 1);
}

/// The disk works again after the failure, so without the latch the later writes would succeed.
#[tokio::test]
async fn nothing_is_written_after_a_failed_write() {
    let dir = TestDataDir::new();
    dir.writer.write(GroupId(1), append(0)).await.unwrap();
    dir.writer
        .fail_next(io::Error::from(io::ErrorKind::StorageFull));
    assert!(dir.writer.write(GroupId(1), append(1)).await.is_err());
    let mut poisoned = dir.poison.watch();
    let reason = poisoned
        .wait_for(Option::is_some)
        .await
        .unwrap()
        .clone()
        .unwrap();
    for index in 2..5 {
        let error = dir
            .writer
            .write(GroupId(1), append(index))
            .await
            .unwrap_err()
            .to_string();
        assert!(error.contains(&reason), "{error} / {reason}");
    }
    assert_eq!(
        dir.store
            .log
            .read(GroupId(1), 0, 9, usize::MAX)
            .unwrap()
            .len(),
        1
    );
    // the state is not written either
    assert!(dir.store.state.write(WriteBatch::default()).is_err());
    assert!(dir.store.state.flush_through(u64::MAX).is_err());
}

#[tokio::test]
async fn closed_log_rejects_writes() {
    let dir = TestDataDir::new();
    dir.writer.stop();
    assert!(
        dir.writer
            .write(GroupId(1), append(0))
            .await
            .unwrap_err()
            .to_string()
            .contains("closed")
    );
}

/// Otherwise the thread would close the database later, perhaps while the process exits.
#[test]
fn last_handle_waits_for_the_thread() {
    let dir = TestDataDir::new();
    let Shared {
        db,
        poison,
        checkpoint,
        ..
    } = &*dir.writer.shared;
    let owners = Arc::strong_count(db);
    let writer = LogWriter::start(db.clone(), poison.clone(), *checkpoint).unwrap();
    let slow = |_| std::thread::sleep(std::time::Duration::from_millis(100));
    writer.submit(GroupId(1), append(0), Box::new(slow));
    drop(writer);
    assert_eq!(Arc::strong_count(db), owners);
}
