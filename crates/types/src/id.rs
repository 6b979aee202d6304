//! Identifiers. They are parsed once, where a request enters, so that a value of these types is
//! always valid. Nothing is normalized.

use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use sha2::{Digest as _, Sha256};

use crate::limits::{
    CLASS_NAME_BYTES_MAX, CONFIG_NAME_BYTES_MAX, FIELD_KEY_BYTES_MAX, OBJECT_ID_BYTES_MAX, SLOTS,
};
use crate::text::SharedText;

/// The text is not a valid identifier. The message says what is allowed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{given:?} is not a valid {kind}: allowed is {allowed}")]
pub struct IdError {
    /// The kind of identifier, for example `class name`.
    pub kind: &'static str,
    /// The start of the text.
    pub given: String,
    /// What is allowed, in words.
    pub allowed: &'static str,
}

impl IdError {
    fn new(kind: &'static str, given: &str, allowed: &'static str) -> Self {
        Self {
            kind,
            given: given.chars().take(64).collect(),
            allowed,
        }
    }
}

/// Declares an identifier type: a validated, immutable text that is cheap to clone.
macro_rules! text_id {
    ($(#[$doc:meta])* $name:ident, $kind:literal, $allowed:literal, $check:path) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(Arc<str>);

        impl $name {
            /// Parses `text`.
            ///
            /// # Errors
            /// [`IdError`] if it is not valid.
            pub fn parse(text: &str) -> Result<Self, IdError> {
                if $check(text) { Ok(Self(text.into())) } else { Err(IdError::new($kind, text, $allowed)) }
            }

            /// Like [`Self::parse`], without a copy.
            pub fn from_shared(text: &SharedText) -> Result<Self, IdError> {
                if $check(text) { Ok(Self(text.0.clone())) } else { Err(IdError::new($kind, text, $allowed)) }
            }

            /// The text for a message, without a copy.
            pub fn shared(&self) -> SharedText {
                SharedText(self.0.clone())
            }

            /// The text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl FromStr for $name {
            type Err = IdError;
            fn from_str(text: &str) -> Result<Self, IdError> {
                Self::parse(text)
            }
        }

        impl Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", &*self.0)
            }
        }
    };
}

text_id!(
    /// The name of a class: `[A-Za-z][A-Za-z0-9_-]{0,63}`.
    ClassName,
    "class name",
    "a letter, then up to 63 letters, digits, '_' or '-'",
    is_name
);
text_id!(
    /// The name of a method or function: `[A-Za-z][A-Za-z0-9_-]{0,63}`. If several interfaces of a
    /// component export the same name, it follows that of its interface and a dot, as in
    /// `stock.get`.
    MethodName,
    "method name",
    "a letter, then up to 63 letters, digits, '_' or '-', or INTERFACE.FUNCTION with two such names",
    is_method_name
);
text_id!(
    /// The id of an object within its class: 1 to 256 bytes of UTF-8 without control characters, so
    /// that ids of other systems are valid. `.` and `..` are not, because clients resolve them in
    /// paths.
    ObjectId,
    "object id",
    "1 to 256 bytes of UTF-8 without control characters, except '.' and '..'",
    is_object_id
);
text_id!(
    /// The key of a field within its object: 1 to 256 bytes of UTF-8 without control characters.
    FieldKey,
    "field key",
    "1 to 256 bytes of UTF-8 without control characters",
    is_field_key
);

text_id!(
    /// The name of an index of a class: `[A-Za-z][A-Za-z0-9_-]{0,63}`.
    IndexName,
    "index name",
    "a letter, then up to 63 letters, digits, '_' or '-'",
    is_name
);
text_id!(
    /// The name of a schedule of a class: `[A-Za-z][A-Za-z0-9_-]{0,63}`.
    ScheduleName,
    "schedule name",
    "a letter, then up to 63 letters, digits, '_' or '-'",
    is_name
);
text_id!(
    /// The name of a grid: `[A-Za-z][A-Za-z0-9_-]{0,63}`.
    GridName,
    "grid name",
    "a letter, then up to 63 letters, digits, '_' or '-'",
    is_name
);
text_id!(
    /// A label of a host, such as `tenant=acme`.
    Label,
    "label",
    "KEY=VALUE, each with 1 to 63 letters, digits, '_', '-', '.' or '/'",
    is_label
);
text_id!(
    /// The name of an API key: `[A-Za-z][A-Za-z0-9_-]{0,63}`.
    KeyName,
    "key name",
    "a letter, then up to 63 letters, digits, '_' or '-'",
    is_name
);

text_id!(
    /// The name of a value or secret in the configuration of a class:
    /// `[A-Za-z_][A-Za-z0-9_.-]{0,127}`.
    ConfigName,
    "configuration name",
    "a letter or '_', then up to 127 letters, digits or any of '_.-'",
    is_config_name
);

/// Regular expression (ECMA 262) of [`ClassName`], for API documents.
pub const NAME_PATTERN: &str = "^[A-Za-z][A-Za-z0-9_-]{0,63}$";
/// Regular expression of [`MethodName`].
pub const METHOD_NAME_PATTERN: &str =
    "^[A-Za-z][A-Za-z0-9_-]{0,63}(\\.[A-Za-z][A-Za-z0-9_-]{0,63})?$";
/// Regular expression of [`ObjectId`]. It limits the characters, whereas the limit is in bytes.
pub const OBJECT_ID_PATTERN: &str = "^([^.\\u0000-\\u001f\\u007f-\\u009f][^\\u0000-\\u001f\\u007f-\\u009f]{0,255}\
    |\\.[^.\\u0000-\\u001f\\u007f-\\u009f][^\\u0000-\\u001f\\u007f-\\u009f]{0,254}\
    |\\.\\.[^\\u0000-\\u001f\\u007f-\\u009f]{1,254})$";
/// Regular expression of [`ConfigName`].
pub const CONFIG_NAME_PATTERN: &str = "^[A-Za-z_][A-Za-z0-9_.-]{0,127}$";
/// Regular expression of [`FieldKey`]. It limits the characters, whereas the limit is in bytes.
pub const FIELD_KEY_PATTERN: &str = "^[^\\u0000-\\u001f\\u007f-\\u009f]{1,256}$";

fn is_label(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-./".contains(&byte);
    let is_part = |part: &str| (1..=63).contains(&part.len()) && part.bytes().all(is_allowed);
    text.split_once('=')
        .is_some_and(|(key, value)| is_part(key) && is_part(value))
}

fn is_name(text: &str) -> bool {
    let bytes = text.as_bytes();
    (1..=CLASS_NAME_BYTES_MAX).contains(&bytes.len())
        && bytes[0].is_ascii_alphabetic()
        && bytes
            .iter()
            .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-'))
}

fn is_method_name(text: &str) -> bool {
    match text.split_once('.') {
        Some((interface, function)) => is_name(interface) && is_name(function),
        None => is_name(text),
    }
}

fn is_object_id(text: &str) -> bool {
    is_text(text, OBJECT_ID_BYTES_MAX) && !matches!(text, "." | "..")
}

fn is_field_key(text: &str) -> bool {
    is_text(text, FIELD_KEY_BYTES_MAX)
}

fn is_text(text: &str, bytes_max: usize) -> bool {
    (1..=bytes_max).contains(&text.len()) && !text.chars().any(char::is_control)
}

impl ObjectId {
    /// Checks that ids can begin with `text`, which may be empty.
    ///
    /// # Errors
    /// [`IdError`] if none can.
    pub fn check_prefix(text: &str) -> Result<(), IdError> {
        // other ids begin with `.` and `..`
        if text.is_empty() || is_text(text, OBJECT_ID_BYTES_MAX) {
            return Ok(());
        }
        let allowed = "up to 256 bytes of UTF-8 without control characters";
        Err(IdError::new("prefix of object ids", text, allowed))
    }
}

fn is_config_name(text: &str) -> bool {
    let bytes = text.as_bytes();
    (1..=CONFIG_NAME_BYTES_MAX).contains(&bytes.len())
        && (bytes[0].is_ascii_alphabetic() || bytes[0] == b'_')
        && bytes
            .iter()
            .all(|b| b.is_ascii_alphanumeric() || b"_.-".contains(b))
}

/// The id of a host: random, stored in its data directory, never 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Declares an identifier type for numbers that the catalog assigns.
///
/// Texts (`Debug` included) and JSON show the bare number. In a protobuf record, the identifier is
/// a `message` field that is encoded like `google.protobuf.UInt64Value`, because prost's scalar
/// fields cannot have a type of their own.
macro_rules! number_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(prost::Message, serde::Serialize, serde::Deserialize)]
        #[prost(skip_debug)]
        #[serde(transparent)]
        pub struct $name(#[prost(uint64, tag = "1")] pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&self.0, f)
            }
        }
    };
}

number_id! {
    /// The id of a partition: unique in the cluster, and never used again. A partition keeps it
    /// when it moves to another Raft group.
    PartitionId
}

number_id! {
    /// The id of a Raft group, which replicates either the catalog or one or more partitions.
    ///
    /// The catalog numbers groups and the partitions of grids from one sequence, so no group has
    /// the number of such a partition.
    GroupId
}

number_id! {
    /// The id of a class. A class that is purged and deployed again gets a new one, so it never
    /// sees the data of its predecessor.
    ClassId
}

impl ClassId {
    /// The id that no class has. Classes count from 1.
    pub const NONE: Self = Self(0);
}

/// The SHA-256 digest that identifies a component.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest([u8; 32]);

impl Digest {
    /// The digest of `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        Self(Sha256::digest(bytes).into())
    }

    /// Converts the 32 bytes of a digest.
    ///
    /// # Errors
    /// [`IdError`] if `bytes` has another length.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, IdError> {
        let digest = bytes
            .try_into()
            .map_err(|_| digest_error(&format!("{} bytes", bytes.len())))?;
        Ok(Self(digest))
    }

    /// The 32 bytes.
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

fn digest_error(given: &str) -> IdError {
    IdError::new(
        "digest",
        given,
        "a SHA-256: 64 lower-case hexadecimal digits, or 32 bytes",
    )
}

impl FromStr for Digest {
    type Err = IdError;
    fn from_str(text: &str) -> Result<Self, IdError> {
        let mut bytes = [0; 32];
        let is_lower_case = !text.contains(char::is_uppercase);
        if !is_lower_case || hex::decode_to_slice(text, &mut bytes).is_err() {
            return Err(digest_error(text));
        }
        Ok(Self(bytes))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sha256:{self}")
    }
}

/// The slot of an object, which determines its partition:
/// `XXH3-64(class 0x00 id, seed 0) mod 4096`. Storage keys and catalogs depend on it, so it never
/// changes.
pub fn slot(class: &ClassName, object: &ObjectId) -> u16 {
    let mut hash = xxhash_rust::xxh3::Xxh3::new();
    hash.update(class.as_str().as_bytes());
    hash.update(&[0]);
    hash.update(object.as_str().as_bytes());
    (hash.digest() % u64::from(SLOTS)) as u16
}

/// Ends the prefix of an object id that classes with [`crate::catalog::Colocation::Prefix`] are
/// placed by.
const PREFIX_END: char = ':';

/// The slot of an object that is stored with all others whose ids have the same text before the
/// first `:`, also those of other classes: `XXH3-64(0x00 prefix, seed 0) mod 4096`. `None` if the
/// id has no such prefix. It never changes either.
pub fn prefix_slot(object: &ObjectId) -> Option<u16> {
    let (prefix, _) = object.as_str().split_once(PREFIX_END)?;
    let mut hash = xxhash_rust::xxh3::Xxh3::new();
    hash.update(&[0]); // no class name is empty
    hash.update(prefix.as_bytes());
    Some((hash.digest() % u64::from(SLOTS)) as u16)
}

/// The slot of an asynchronous call of a function, which has no object. The id of the call
/// determines it, so that the calls of a class are distributed. The second zero byte keeps it apart
/// from object ids. It never changes either.
pub fn function_call_slot(class: &ClassName, invocation: &str) -> u16 {
    let mut hash = xxhash_rust::xxh3::Xxh3::new();
    hash.update(class.as_str().as_bytes());
    hash.update(&[0, 0]);
    hash.update(invocation.as_bytes());
    (hash.digest() % u64::from(SLOTS)) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numeric_id_is_a_bare_number_in_texts_and_json() {
        let group = GroupId(17);
        assert_eq!(format!("{group} {:?}", [group]), "17 [17]");
        assert_eq!(serde_json::json!(group), 17);
        assert_eq!(serde_json::from_str::<GroupId>("17").ok(), Some(group));
    }

    #[test]
    fn numeric_id_is_encoded_like_a_wrapped_number() {
        use prost::Message as _;

        for number in [0, 17, u64::MAX] {
            let encoded = ClassId(number).encode_to_vec();
            assert_eq!(encoded, number.encode_to_vec());
            assert_eq!(ClassId::decode(&encoded[..]), Ok(ClassId(number)));
        }
    }

    #[test]
    fn class_names_have_up_to_64_characters() {
        assert!(ClassName::parse(&"a".repeat(64)).is_ok());
        assert!(ClassName::parse(&"a".repeat(65)).is_err());
        for bad in ["", "1a", "_a", "a b", "ä", "a/b"] {
            assert!(ClassName::parse(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn method_names_can_have_an_interface() {
        let longest = "a".repeat(64);
        for good in [
            "get",
            "stock.get",
            &longest,
            &format!("{longest}.{longest}"),
        ] {
            assert!(MethodName::parse(good).is_ok(), "{good:?}");
        }
        for bad in [
            "",
            ".get",
            "stock.",
            "a.b.c",
            "stock.9",
            &format!("{longest}a.b"),
            &format!("b.{longest}a"),
        ] {
            assert!(MethodName::parse(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn object_ids_are_utf8_without_control_characters() {
        assert!(ObjectId::parse(&"7".repeat(256)).is_ok());
        assert!(ObjectId::parse(&"7".repeat(257)).is_err());
        for good in [
            "auth0|5f7c",
            "+491701234567",
            "o'brien@example.com",
            "-V1StGXR8_Z",
            "Jürgen",
            "a/b",
            "...",
        ] {
            assert!(ObjectId::parse(good).is_ok(), "{good:?}");
        }
        for bad in ["", ".", "..", "a\0", "a\nb", "\u{85}"] {
            assert!(ObjectId::parse(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn object_ids_can_begin_with_dots() {
        for good in ["", ".", "..", &"7".repeat(256)] {
            assert_eq!(ObjectId::check_prefix(good), Ok(()));
        }
        for bad in ["\n", &"7".repeat(257)] {
            assert!(ObjectId::check_prefix(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn field_keys_are_utf8_without_control_characters() {
        assert!(FieldKey::parse(&"k".repeat(256)).is_ok());
        assert!(FieldKey::parse(&"k".repeat(257)).is_err());
        assert!(FieldKey::parse("größe/日本").is_ok());
        for bad in ["", "a\nb", "a\0", "\u{85}"] {
            assert!(FieldKey::parse(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn configuration_names_have_up_to_128_characters() {
        assert!(ConfigName::parse(&"A".repeat(128)).is_ok());
        assert!(ConfigName::parse(&"A".repeat(129)).is_err());
        assert!(ConfigName::parse("_db.main-url").is_ok());
        for bad in ["", "1A", ".a", "-a", "A=b", "a b", "ä"] {
            assert!(ConfigName::parse(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn error_says_what_is_allowed() {
        let error = ClassName::parse("1").unwrap_err().to_string();
        assert_eq!(
            error,
            "\"1\" is not a valid class name: allowed is a letter, then up to 63 letters, digits, '_' or '-'"
        );
    }

    #[test]
    fn digests_round_trip() {
        let digest = Digest::of(b"abc");
        assert_eq!(
            digest.to_string(),
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        );
        assert_eq!(digest.to_string().parse::<Digest>().unwrap(), digest);
        assert!("BA".repeat(32).parse::<Digest>().is_err());
    }

    /// These numbers are on disks: a change here loses objects.
    #[test]
    fn slots_never_change() {
        let slot_of = |class, id| {
            slot(
                &ClassName::parse(class).unwrap(),
                &ObjectId::parse(id).unwrap(),
            )
        };
        assert_eq!(slot_of("Counter", "alice"), 2853);
        assert_eq!(slot_of("Counter", "bob"), 2170);
        assert_ne!(slot_of("Counter", "a"), slot_of("CounterA", "a"));
        assert_eq!(
            function_call_slot(&ClassName::parse("Counter").unwrap(), "alice"),
            3837
        );
        let prefix_slot_of = |id| prefix_slot(&ObjectId::parse(id).unwrap());
        assert_eq!(prefix_slot_of("eu:alice"), Some(1312));
        assert_eq!(prefix_slot_of("eu:bob:2"), Some(1312));
        assert_eq!(prefix_slot_of("alice"), None);
    }
}
