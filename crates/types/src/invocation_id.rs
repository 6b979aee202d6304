//! Ids of calls. Clients choose idempotency keys, and two callers may choose the same one. So the
//! id of an authenticated caller's call is `KEY CALLER`, and no caller can use or block the key of
//! another one. The id of an anonymous call is the key alone. Neither part contains a space.

const SEPARATOR: char = ' ';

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
    fn id_consists_of_key_and_caller() {
        for (key, caller, id) in [("k", "key:ci", "k key:ci"), ("k", "", "k")] {
            assert_eq!(invocation_id(key, caller), id);
            assert_eq!(split_invocation_id(id), (key, caller));
        }
    }
}
