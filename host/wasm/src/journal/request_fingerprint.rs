//! Identifies what a turn asks others, to recognise the same question in a later run.

use bytes::Bytes;
use oprc_types::error::{Code, Problem};
use sha2::{Digest as _, Sha256};

/// Bytes of a question's hash that are stored.
const HASH_BYTES: usize = 16;

/// The beginning of the SHA-256 over the parts, each preceded by its length.
pub(super) fn hash(parts: &[&[u8]]) -> Bytes {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    Bytes::copy_from_slice(&hash.finalize()[..HASH_BYTES])
}

/// The problem of a run that is not the same turn as the earlier one.
pub(super) fn other_question() -> Problem {
    let detail = "an earlier run of this turn asked something else in this place";
    Problem::new(Code::NondeterministicRerun, detail)
}
