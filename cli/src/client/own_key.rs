//! The idempotency keys that commands make up for their own retries.

use std::time::Duration;

use oprc_types::clock::now_ms;
use oprc_types::invocation_id::temporary_key;

/// Longer than any command repeats one request, and than a working machine's clock is wrong.
const LIFETIME: Duration = Duration::from_mins(10);

/// A new key, whose outcome the server keeps only for minutes.
pub(crate) fn own_key() -> String {
    let unique = format!("{:032x}", rand::random::<u128>());
    temporary_key(now_ms() + LIFETIME.as_millis() as u64, &unique)
}
