//! Ids of calls. Clients choose idempotency keys, and two callers may choose the same one. So the
//! id of an authenticated caller's call is `KEY CALLER`, and no caller can use or block the key of
//! another one. The id of an anonymous call is the key alone. Neither part contains a space.
//!
//! A key of the form `until-TIME-REST` is *temporary*: its client sends no attempt after `TIME`, in
//! milliseconds since the Unix epoch. So its outcome need not be stored for long.

const SEPARATOR: char = ' ';
const TEMPORARY_PREFIX: &str = "until-";

/// A temporary key that ends at `until_ms`. `unique` is what no other key has.
pub fn temporary_key(until_ms: u64, unique: &str) -> String {
    format!("{TEMPORARY_PREFIX}{until_ms}-{unique}")
}

/// The time of the temporary key in an id, in milliseconds since the Unix epoch. `None` for any
/// other key.
pub fn key_until_ms(id: &str) -> Option<u64> {
    // Fewer digits are no present time, and more likely a part of an ordinary key.
    const DIGITS: usize = 13;
    let (time, _) = id.strip_prefix(TEMPORARY_PREFIX)?.split_once('-')?;
    time.parse().ok().filter(|_| time.len() == DIGITS)
}

/// The id of the call that `caller` makes under `key`. An anonymous caller has an empty name.
pub fn invocation_id(key: &str, caller: &str) -> String {
    if caller.is_empty() {
        key.to_owned()
    } else {
        format!("{key}{SEPARATOR}{caller}")
    }
}

/// Splits the id of a client's call into the key and the name of the caller.
pub fn split_invocation_id(id: &str) -> (&str, &str) {
    id.split_once(SEPARATOR).unwrap_or((id, ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_key_with_a_present_time_is_temporary() {
        let until_ms = 1_800_000_000_000;
        let id = invocation_id(&temporary_key(until_ms, "a-b"), "key:ci");
        assert_eq!(key_until_ms(&id), Some(until_ms));
        for key in [
            "k",
            "until-2027-01-04",
            "until-1800000000000",
            "until-tomorrow-1",
        ] {
            assert_eq!(key_until_ms(key), None, "{key}");
        }
    }

    #[test]
    fn id_consists_of_key_and_caller() {
        for (key, caller, id) in [("k", "key:ci", "k key:ci"), ("k", "", "k")] {
            assert_eq!(invocation_id(key, caller), id);
            assert_eq!(split_invocation_id(id), (key, caller));
        }
    }
}
