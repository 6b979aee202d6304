//! A JSON value from outside, whose depth is limited by its parser.
//!
//! If the first key of an object is `$serde_json::private::RawValue`, [`Value`] parses the string
//! in it as JSON, with a new limit on the depth. So 60 KB of nested strings overflow the stack of a
//! thread.

use std::fmt;

use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

/// Deserializes like [`Value`], but no key has a special meaning.
#[derive(Debug)]
pub struct PlainJson(pub Value);

impl<'de> Deserialize<'de> for PlainJson {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        build_value(deserializer, &mut Unchanged).map(Self)
    }
}

/// Checks and adjusts the parts of a value while [`build_value`] reads them. By default, each
/// part stays as the parser has read it.
pub trait ValueRules {
    /// The most levels of arrays and objects. The parser has a limit of its own.
    const LEVELS_MAX: usize = usize::MAX;

    /// Called after each integer that fits into 64 bits.
    fn integer(&mut self) {}

    /// Returns the value of any other number.
    ///
    /// # Errors
    /// The reason why the number is rejected.
    fn double(&mut self, rounded: f64) -> Result<Value, String> {
        Ok(rounded.into())
    }

    /// Returns the value of an object.
    ///
    /// # Errors
    /// The reason why the object is rejected.
    fn object(&mut self, members: Map<String, Value>) -> Result<Value, String> {
        Ok(members.into())
    }
}

struct Unchanged;

impl ValueRules for Unchanged {}

/// Reads one value in a single pass. No key has a special meaning.
///
/// # Errors
/// The errors of the parser and of the `rules`.
pub fn build_value<'de, D: Deserializer<'de>>(
    parser: D,
    rules: &mut impl ValueRules,
) -> Result<Value, D::Error> {
    ValueBuilder { rules, level: 0 }.deserialize(parser)
}

/// Builds the value at one level.
struct ValueBuilder<'r, R> {
    rules: &'r mut R,
    level: usize,
}

impl<R> ValueBuilder<'_, R> {
    const fn inner(&mut self) -> ValueBuilder<'_, R> {
        ValueBuilder {
            rules: self.rules,
            level: self.level + 1,
        }
    }
}

impl<'de, R: ValueRules> DeserializeSeed<'de> for ValueBuilder<'_, R> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Value, D::Error> {
        if self.level > R::LEVELS_MAX {
            let detail = format!("the JSON has more than {} levels", R::LEVELS_MAX);
            return Err(Error::custom(detail));
        }
        parser.deserialize_any(self)
    }
}

impl<'de, R: ValueRules> Visitor<'de> for ValueBuilder<'_, R> {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        self.rules.integer();
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        self.rules.integer();
        Ok(value.into())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        self.rules.double(value).map_err(E::custom)
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Value, A::Error> {
        let mut array = Vec::new();
        while let Some(item) = items.next_element_seed(self.inner())? {
            array.push(item);
        }
        Ok(Value::Array(array))
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut members: A) -> Result<Value, A::Error> {
        let mut object = Map::new();
        while let Some(key) = members.next_key()? {
            object.insert(key, members.next_value_seed(self.inner())?);
        }
        self.rules.object(object).map_err(Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_value_is_read_back_unchanged() {
        let special = json!({ "$serde_json::private::RawValue": "[1]" });
        let value = json!([null, true, -1, u64::MAX, 1.5, "a\n", {}, { "a": [special] }]);
        let PlainJson(read) = serde_json::from_str(&value.to_string()).unwrap();
        assert_eq!(read, value);
    }
}
