//! Compares the old value of a field with the new one, to find out whether the method must have
//! replaced the value, which ends its expiry.

use std::collections::BTreeMap;
use std::mem::discriminant;

use serde::de::value::Error;
use serde::de::{DeserializeOwned, Deserializer, Error as _, IgnoredAny, Visitor};

use crate::json;

/// Whether `value`, whose JSON is `after`, can be a change of the value with the JSON `before`.
/// That holds for two numbers, two lists, two maps or two structs, but not for two enum variants.
pub(super) fn can_be_change_of<T: DeserializeOwned>(before: &str, after: &str, value: &T) -> bool {
    match (before.bytes().next(), after.bytes().next()) {
        (Some(b'{'), Some(b'{')) => {
            (!is_enum::<T>() || has_same_keys(before, after)) && is_same_variant(before, value)
        }
        (Some(b'['), Some(b'[')) => true,
        _ => is_number(before) && is_number(after),
    }
}

pub(super) fn is_compound(json: &str) -> bool {
    json.starts_with(['{', '['])
}

pub(super) fn is_number(json: &str) -> bool {
    matches!(json.bytes().next(), Some(b'-' | b'0'..=b'9'))
}

fn has_same_keys(before: &str, after: &str) -> bool {
    let members = |text: &str| json::parse::<BTreeMap<String, IgnoredAny>>(text.as_bytes()).ok();
    let both = members(before).zip(members(after));
    both.is_some_and(|(before, after)| before.keys().eq(after.keys()))
}

/// The variants of an enum with `#[serde(tag)]` can have the same keys. All values of a struct have
/// the same discriminant.
fn is_same_variant<T: DeserializeOwned>(before: &str, value: &T) -> bool {
    json::parse::<T>(before.as_bytes()).is_ok_and(|old| discriminant(&old) == discriminant(value))
}

/// Whether `T` is an enum whose only key names the variant, also inside an `Option` or a newtype.
fn is_enum<T: DeserializeOwned>() -> bool {
    let mut is_enum = false;
    // The probe has no data, so it always fails.
    let _ = T::deserialize(EnumProbe(&mut is_enum));
    is_enum
}

/// Notes whether a type asks for an enum.
struct EnumProbe<'a>(&'a mut bool);

impl<'de> Deserializer<'de> for EnumProbe<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("the probe has no data"))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        *self.0 = true;
        self.deserialize_any(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct seq tuple tuple_struct struct map identifier ignored_any
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde::{Deserialize, Serialize};

    use super::*;

    #[derive(Serialize, Deserialize)]
    enum Seat {
        Held { by: u32 },
        Sold { by: u32 },
    }

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Held { by: u32 },
        Sold { by: u32 },
    }

    fn is_change<T: Serialize + DeserializeOwned>(old: &T, new: &T) -> bool {
        let [before, after] = [old, new].map(|value| serde_json::to_string(value).unwrap());
        can_be_change_of(&before, &after, new)
    }

    #[test]
    fn another_variant_is_a_replacement() {
        assert!(!is_change(&Seat::Held { by: 1 }, &Seat::Sold { by: 1 }));
        assert!(!is_change(
            &Some(Seat::Held { by: 1 }),
            &Some(Seat::Sold { by: 1 })
        ));
        assert!(!is_change(&Tagged::Held { by: 1 }, &Tagged::Sold { by: 1 }));
        assert!(!is_change(&None, &Some(1)));
    }

    #[test]
    fn another_member_entry_or_number_is_a_change() {
        assert!(is_change(&Seat::Held { by: 1 }, &Seat::Held { by: 2 }));
        assert!(is_change(&Tagged::Held { by: 1 }, &Tagged::Held { by: 2 }));
        let map = |key: &str| Some(BTreeMap::from([(key.to_owned(), 1)]));
        assert!(is_change(&map("a"), &map("b")));
        assert!(is_change(&1, &-1));
    }
}
