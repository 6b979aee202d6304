//! Tests of writes to the state database during a write stall.

use std::sync::mpsc;
use std::time::Duration;

use rocksdb::WriteBatch;
use rocksdb::properties::IS_WRITE_STOPPED;

use super::StateDb;
use crate::testing::TestDataDir;

/// Writes stop while level 0 has this many table files.
const STOP_TRIGGER: &str = "level0_stop_writes_trigger";
const TIMEOUT: Duration = Duration::from_mins(1);

fn put(state: &StateDb, key: &[u8]) {
    let mut batch = WriteBatch::default();
    batch.put(key, b"value");
    state.write(batch).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn other_tasks_run_while_a_write_is_stalled() {
    let dir = TestDataDir::new();
    let state = dir.store.state.clone();
    put(&state, b"before");
    state.flush_through(state.sequence()).unwrap();
    // One file starts no compaction, so the stall lasts until the option changes again.
    state.db.set_options(&[(STOP_TRIGGER, "1")]).unwrap();
    let stopped = state.db.property_int_value(IS_WRITE_STOPPED).unwrap();
    assert_eq!(stopped, Some(1));

    let (sender, receiver) = mpsc::channel();
    let writer_state = state.clone();
    let writer = tokio::spawn(async move {
        // This task needs the only thread of the runtime.
        tokio::spawn(async move { sender.send(()) });
        put(&writer_state, b"stalled");
    });
    let other_task = receiver.recv_timeout(TIMEOUT);
    let was_written_early = state.get(b"stalled").unwrap().is_some();
    state.db.set_options(&[(STOP_TRIGGER, "36")]).unwrap();
    writer.await.unwrap();

    assert_eq!(other_task, Ok(()));
    assert!(!was_written_early);
    assert!(state.get(b"stalled").unwrap().is_some());
}
