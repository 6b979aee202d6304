//! The pieces in which a backup stores the state of a group.
//!
//! The records themselves decide where a piece ends. So a change of the state changes the pieces
//! around it, and the others are the same in the next backup, which need not store them again.

use bytes::Bytes;
use prost::Message;
use xxhash_rust::xxh3::xxh3_64;

use crate::error::OdgmError;
use crate::raft::rpc::Pair;
use crate::storage::StateView;

/// The average size of a piece beyond [`PIECE_BYTES_MIN`].
const PIECE_BYTES: u64 = 512 * 1024;
/// Only the last piece is smaller. Each piece costs a request and a file, and a client can choose
/// keys that end pieces.
const PIECE_BYTES_MIN: usize = 128 * 1024;
/// A piece ends at the latest with the record that reaches this size.
const PIECE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Records of a state in key order. They are in backups: tags never change.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BackupPiece {
    #[prost(message, repeated, tag = "1")]
    pub(crate) records: Vec<Pair>,
}

impl BackupPiece {
    /// The key of the last record; empty if there are none.
    pub(crate) fn last_key(&self) -> Bytes {
        self.records
            .last()
            .map(|record| record.key.clone())
            .unwrap_or_default()
    }
}

impl StateView {
    /// Reads the piece that begins after the key `after`, or the first one if that is empty.
    /// Blocks.
    pub(crate) fn read_backup_piece(&self, after: &[u8]) -> Result<BackupPiece, OdgmError> {
        let mut total = 0;
        let mut is_complete = false;
        let records = self.read_while(after, |key, bytes| {
            let fits = !is_complete;
            total += bytes;
            is_complete =
                total >= PIECE_BYTES_MAX || (total >= PIECE_BYTES_MIN && ends_piece(key, bytes));
            fits
        })?;
        Ok(BackupPiece { records })
    }
}

/// Whether a piece ends with this record. The probability is proportional to the size, so the
/// average is the same for small and large records.
fn ends_piece(key: &[u8], record_bytes: usize) -> bool {
    xxh3_64(key) % PIECE_BYTES < record_bytes as u64
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::id::{ClassId, PartitionId};
    use rocksdb::WriteBatch;

    use super::*;
    use crate::storage::ReplicaState;
    use crate::testing::TestDataDir;

    const RECORD_BYTES: usize = 32 * 1024;

    fn pieces(state: &ReplicaState) -> Vec<BackupPiece> {
        let view = state.view();
        let mut pieces: Vec<BackupPiece> = Vec::new();
        loop {
            let after = pieces.last().map(BackupPiece::last_key).unwrap_or_default();
            let piece = view.read_backup_piece(&after).unwrap();
            if piece.records.is_empty() {
                return pieces;
            }
            pieces.push(piece);
        }
    }

    #[test]
    fn most_pieces_are_the_same_after_a_change() {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        let put = |objects: &[String]| {
            let mut batch = WriteBatch::default();
            for object in objects {
                batch.put(state.space().head(ClassId(1), object), [7_u8; 8 * 1024]);
            }
            dir.store.state.write(batch).unwrap();
        };
        let objects: Vec<String> = (0..2_000).map(|number| format!("{number:04}")).collect();
        put(&objects);
        let before = pieces(&state);
        put(&["0500a".to_owned()]);
        let after = pieces(&state);
        let count = |pieces: &[BackupPiece]| {
            pieces
                .iter()
                .map(|piece| piece.records.len())
                .sum::<usize>()
        };
        assert_eq!((count(&before), count(&after)), (2_000, 2_001));
        let changed = after.iter().filter(|piece| !before.contains(piece)).count();
        assert!(
            (1..=after.len() / 2).contains(&changed),
            "{changed} of {}",
            after.len()
        );
    }

    /// Stores `count` records of 32 KiB, of which all or none would end a piece. Returns the number
    /// of records in each piece.
    fn piece_lengths(count: usize, should_end: bool) -> Vec<usize> {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        let space = state.space();
        let omitted = space.prefix().len();
        let keys = (0..).map(|number| space.head(ClassId(1), &format!("{number:06}")));
        let chosen = keys.filter(|key| ends_piece(&key[omitted..], RECORD_BYTES) == should_end);
        let mut batch = WriteBatch::default();
        for key in chosen.take(count) {
            let value = vec![7_u8; RECORD_BYTES - (key.len() - omitted)];
            batch.put(key, value);
        }
        dir.store.state.write(batch).unwrap();
        let pieces = pieces(&state);
        pieces.iter().map(|piece| piece.records.len()).collect()
    }

    #[test]
    fn piece_ends_at_its_largest_size() {
        let records = PIECE_BYTES_MAX / RECORD_BYTES;
        assert_eq!(piece_lengths(records + 1, false), [records, 1]);
    }

    #[test]
    fn chosen_keys_end_no_piece_before_its_smallest_size() {
        let records = PIECE_BYTES_MIN / RECORD_BYTES;
        assert_eq!(piece_lengths(records + 1, true), [records, 1]);
    }
}
