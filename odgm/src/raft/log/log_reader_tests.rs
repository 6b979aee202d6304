//! The memory that committed entries take while they wait to be applied.

#![allow(clippy::unwrap_used)]

use oprc_types::id::GroupId;

use super::*;
use crate::raft::types::read_deferred;
use crate::records::{LogIdRecord, VerifyReplicas};
use crate::testing::TestDataDir;

const ENTRY_BYTES: usize = 256 * 1024;

/// Collects a backlog as openraft does, and then reads it as the state machine does. Returns the
/// most bytes of entries that were held at once.
async fn most_bytes_held(backlog: u64) -> usize {
    let dir = TestDataDir::new();
    let log = GroupLog::open(&dir.store.log, &dir.writer, &dir.poison, GroupId(1)).unwrap();
    let mut contents = Vec::new();
    for index in 0..backlog {
        let content = Arc::new(VerifyReplicas::default());
        let log_id = log_codec::log_id(LogIdRecord { term: 1, index });
        let payload = EntryPayload::Normal(Command::Verify(content.clone()));
        let entry = RaftEntry { log_id, payload };
        let mut memory = log.memory.lock();
        memory.last = Some(log_id);
        memory.cache.push(entry, ENTRY_BYTES);
        contents.push(content);
    }
    // This test and the cache have one reference each. Any other stands for a copy from the disk.
    let held = || {
        let held = contents.iter().filter(|it| Arc::strong_count(it) > 2);
        held.count() * ENTRY_BYTES
    };

    let mut reader = LogReader(Arc::new(log));
    let mut collected = Vec::new();
    for batch in [0..backlog / 2, backlog / 2..backlog] {
        let stream = reader.entries_stream(batch).await;
        collected.extend(stream.try_collect::<Vec<_>>().await.unwrap());
    }
    assert_eq!(collected.len(), contents.len());

    let mut most = held();
    for (entry, content) in collected.into_iter().zip(&contents) {
        let entry = read_deferred(entry).unwrap();
        most = most.max(held());
        let EntryPayload::Normal(Command::Verify(read)) = entry.payload else {
            panic!("{entry:?}");
        };
        assert!(Arc::ptr_eq(&read, content));
    }
    most
}

#[tokio::test]
async fn backlog_of_any_length_holds_one_chunk() {
    assert_eq!(most_bytes_held(16).await, CHUNK_BYTES);
    assert_eq!(most_bytes_held(1_024).await, CHUNK_BYTES);
}
