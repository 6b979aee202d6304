//! Checks that the next method will read the value that this method stores.

use std::mem::discriminant;

use crate::fingerprint::Fingerprint;
use crate::value::Value;
use crate::{json, traits};

/// The size of a field's value. The host enforces it, but cannot suggest another type.
const FIELD_BYTES_MAX: usize = 1 << 20;
/// The characters of each value that an error shows.
const SHOWN_CHARS_MAX: usize = 100;
/// The characters that an error shows before the first difference of two values.
const CONTEXT_CHARS: usize = 40;

/// Returns the JSON of a value; none if the value cannot be stored.
pub(super) fn storable<T: Value>(value: &T) -> Option<String> {
    let (json, fingerprint) = json::with_fingerprint(value).ok()?;
    check(value, &json, fingerprint).ok().map(|()| json)
}

/// Reads the `json` of a value, and compares the result with the value, whose `fingerprint` the
/// caller has computed. The error says why the value cannot be stored.
pub(super) fn check<T: Value>(
    value: &T,
    json: &str,
    fingerprint: Fingerprint,
) -> Result<(), String> {
    if json.len() > FIELD_BYTES_MAX && is_mostly_bytes(json) {
        return Err(format!(
            "its JSON has {} bytes, and {FIELD_BYTES_MAX} are allowed; a `Vec<u8>` is stored as \
             an array of numbers, so use `oprc::Bytes`, which takes a third of the space",
            json.len()
        ));
    }
    let read: T = json::parse(json.as_bytes()).map_err(|error| error.to_string())?;
    if Fingerprint::of(&read).is_ok_and(|it| it == fingerprint)
        && discriminant(&read) == discriminant(value)
        && !traits::differ(&read, value)
    {
        return Ok(());
    }
    let again = serde_json::to_string(&read).unwrap_or_default();
    Err(difference(json, &again))
}

/// Whether over half of a JSON text is in arrays of bytes.
fn is_mostly_bytes(json: &str) -> bool {
    let bytes = json.split(',').filter(|it| it.parse::<u8>().is_ok());
    bytes.map(|it| it.len() + 1).sum::<usize>() > json.len() / 2
}

fn difference(written: &str, read: &str) -> String {
    let pairs = written.chars().zip(read.chars());
    let equal = pairs.take_while(|(left, right)| left == right).count();
    let start = equal.saturating_sub(CONTEXT_CHARS);
    let shown = |json: &str| String::from_iter(json.chars().skip(start).take(SHOWN_CHARS_MAX));
    let change = if written == read {
        "another value with the same JSON".to_owned()
    } else {
        format!("`{}`", shown(read))
    };
    format!(
        "`{}` would be read back as {change}; if the type has an untagged enum, add \
         #[serde(tag = \"type\")] in place of `untagged`; otherwise check the attributes that skip \
         or convert its members",
        shown(written)
    )
}

#[cfg(test)]
mod tests {
    use std::collections::{HashMap, HashSet};

    use schemars::JsonSchema;
    use serde::{Deserialize, Serialize};

    use super::*;

    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(untagged)]
    enum Payment {
        Paid { cents: u32 },
        Refunded { cents: u32, reason: String },
        Small(u8),
        Large(u64),
    }

    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Change {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[allow(clippy::option_option)]
        note: Option<Option<u8>>,
    }

    fn error_of<T: Value>(value: &T) -> String {
        let (json, fingerprint) = json::with_fingerprint(value).unwrap();
        check(value, &json, fingerprint).unwrap_err()
    }

    #[test]
    fn value_that_is_read_as_another_variant_is_refused() {
        let (cents, reason) = (9, "broken".to_owned());
        let error = error_of(&vec![Payment::Refunded { cents, reason }]);
        assert!(error.contains(r#"read back as `[{"cents":9}]`"#), "{error}");
        assert!(error_of(&vec![Payment::Large(1)]).contains("the same JSON"));
        assert!(storable(&vec![Payment::Paid { cents }, Payment::Large(256)]).is_some());
        assert_eq!(storable(&Change { note: Some(None) }), None);
    }

    #[test]
    fn order_of_hashed_collections_is_no_difference() {
        let set = |size| (0..size).collect::<HashSet<u32>>();
        let map: HashMap<_, _> = (0..50).map(|size| (size, set(size))).collect();
        assert!(storable(&map).is_some());
    }

    #[test]
    fn error_for_a_large_byte_vector_names_the_compact_type() {
        assert!(error_of(&vec![200_u8; 300_000]).contains("oprc::Bytes"));
        assert!(storable(&crate::Bytes(vec![200; 300_000])).is_some());
    }
}
