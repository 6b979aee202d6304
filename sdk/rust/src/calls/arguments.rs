//! The arguments of a call, as its caller writes them and as its method reads them.

use serde::de::value::Error;
use serde::de::{Error as _, Visitor};
use serde::{Deserializer, Serialize, forward_to_deserialize_any};

use crate::failure::invalid_argument;
use crate::value::{Value, parse, to_json};

/// The body of a call: a JSON object with the arguments by name. They keep the order of their
/// declaration, by which the host recognises a step that has recorded them by position.
pub struct Payload {
    method: &'static str,
    members: Vec<String>,
    /// The number of arguments up to the last one that must be sent.
    sent: usize,
}

impl Payload {
    pub fn new(method: &'static str) -> Self {
        Self {
            method,
            members: Vec::new(),
            sent: 0,
        }
    }

    /// Adds an argument, whose `name` is an identifier. If it `may_be_absent` and is `None`, it is
    /// sent only before another one.
    #[must_use]
    pub fn with(mut self, name: &str, argument: &impl Serialize, may_be_absent: bool) -> Self {
        let json = to_json(format_args!("an argument of {}", self.method), argument);
        if !may_be_absent || json != "null" {
            self.sent = self.members.len() + 1;
        }
        self.members.push(format!("\"{name}\":{json}"));
        self
    }

    pub fn finish(self) -> Vec<u8> {
        match &self.members[..self.sent] {
            [] => Vec::new(),
            sent => format!("{{{}}}", sent.join(",")).into_bytes(),
        }
    }
}

/// The JSON of each argument that a method has not read yet; none for one that is absent.
pub struct Arguments(std::vec::IntoIter<Option<String>>);

impl Arguments {
    pub fn new(arguments: Vec<Option<String>>) -> Self {
        Self(arguments.into_iter())
    }

    /// Reads the next argument. One that fits its schema but not its type is the caller's mistake.
    pub fn read<T: Value>(&mut self, name: &str) -> T {
        let json = self.0.next().flatten().unwrap_or_default();
        parse(name, json.as_bytes()).unwrap_or_else(|detail| invalid_argument(&detail))
    }
}

/// Whether a caller can leave out an argument of this type, as it can a member of a struct.
pub(crate) fn is_optional<T: Value>() -> bool {
    T::deserialize(Absent).is_ok()
}

/// An argument that is absent. Only an `Option` can be read from it.
struct Absent;

impl<'de> Deserializer<'de> for Absent {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("absent"))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_none()
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_optional_arguments_at_the_end_are_left_out() {
        let none = None::<u8>;
        let payload = || Payload::new("m").with("z", &none, true);
        assert_eq!(payload().finish(), b"");
        let both = payload().with("b", &"a", true);
        assert_eq!(both.finish(), br#"{"z":null,"b":"a"}"#);
        let both = payload().with("b", &none, false);
        assert_eq!(both.finish(), br#"{"z":null,"b":null}"#);
    }

    #[test]
    fn only_an_option_can_be_absent() {
        assert!(is_optional::<Option<String>>());
        assert!(!is_optional::<serde_json::Value>() && !is_optional::<Vec<u8>>());
    }
}
