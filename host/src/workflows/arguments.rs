//! The digest by which a replay recognises the arguments of a step.

use serde_json::Value;
use sha2::{Digest as _, Sha256};

/// The order of members does not count, because that of a hash map can differ in a replay. Journals
/// store the result, so it must not change.
pub(super) fn digest(payload: &[u8]) -> u64 {
    let hash = match serde_json::from_slice::<Value>(payload) {
        Ok(mut json) => {
            json.sort_all_objects();
            Sha256::digest(json.to_string())
        }
        Err(_) => Sha256::digest(payload),
    };
    u64::from_le_bytes(std::array::from_fn(|at| hash[at]))
}
