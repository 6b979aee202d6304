//! A hash of all that a value tells serde, to compare two values without `PartialEq`.
//!
//! It tells apart more values than their JSON does, because it includes the types of numbers and
//! the names of structs. It ignores the order of elements and entries, which differs between two
//! equal `HashSet`s or `HashMap`s.

use serde::ser::{self, Error as _};
use serde::{Serialize, Serializer};
use serde_json::Error;

/// Equal values have equal fingerprints.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fingerprint {
    hash: u64,
    /// Whether the JSON of the value is `null`.
    is_null: bool,
}

type Hashed = Result<Fingerprint, Error>;

impl Fingerprint {
    /// Fails for a value that JSON would change: NaN, an infinity, or `Some(None)`.
    pub(crate) fn of(value: &(impl Serialize + ?Sized)) -> Hashed {
        value.serialize(Hasher)
    }

    fn new(hash: u64) -> Self {
        let is_null = false;
        Self { hash, is_null }
    }

    fn null(hash: u64) -> Self {
        let is_null = true;
        Self { hash, is_null }
    }
}

/// Adds a word to a hash. The odd factor is 2^64 divided by the golden ratio.
fn mix(hash: u64, word: u64) -> u64 {
    let product = (hash.rotate_left(23) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    product ^ (product >> 32)
}

pub(crate) fn hash_bytes(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let last = rest.iter().fold(0, |all, it| (all << 8) | u64::from(*it));
    let words = words.iter().map(|word| u64::from_le_bytes(*word));
    words.fold(mix(!(bytes.len() as u64), last), mix)
}

fn hash_text(text: &str) -> u64 {
    hash_bytes(text.as_bytes())
}

struct Hasher;

/// Declares the methods for scalars. The number identifies the type.
macro_rules! scalars {
    ($($method:ident($type:ty) = $kind:literal,)*) => {$(
        fn $method(self, value: $type) -> Hashed {
            Ok(Fingerprint::new(mix($kind, hash_bytes(&value.to_le_bytes()))))
        }
    )*};
}

impl Serializer for Hasher {
    type Ok = Fingerprint;
    type Error = Error;
    type SerializeSeq = Parts;
    type SerializeTuple = Parts;
    type SerializeTupleStruct = Parts;
    type SerializeTupleVariant = Parts;
    type SerializeMap = Parts;
    type SerializeStruct = Parts;
    type SerializeStructVariant = Parts;

    scalars! {
        serialize_i8(i8) = 1,
        serialize_i16(i16) = 2,
        serialize_i32(i32) = 3,
        serialize_i64(i64) = 4,
        serialize_i128(i128) = 5,
        serialize_u8(u8) = 6,
        serialize_u16(u16) = 7,
        serialize_u32(u32) = 8,
        serialize_u64(u64) = 9,
        serialize_u128(u128) = 10,
    }

    fn serialize_f64(self, number: f64) -> Hashed {
        if number.is_finite() {
            return Ok(Fingerprint::new(mix(11, number.to_bits())));
        }
        Err(Error::custom(format!("JSON has no {number}")))
    }

    fn serialize_f32(self, number: f32) -> Hashed {
        let double = self.serialize_f64(number.into())?;
        Ok(Fingerprint::new(mix(12, double.hash)))
    }

    fn serialize_bool(self, value: bool) -> Hashed {
        Ok(Fingerprint::new(mix(13, value.into())))
    }

    fn serialize_char(self, value: char) -> Hashed {
        Ok(Fingerprint::new(mix(14, value.into())))
    }

    fn serialize_str(self, text: &str) -> Hashed {
        // A decimal type writes a negative zero with its sign, and reads it as the equal zero.
        let is_zero = |digits: &&str| digits.bytes().all(|it| matches!(it, b'0' | b'.'));
        let text = text.strip_prefix('-').filter(is_zero).unwrap_or(text);
        Ok(Fingerprint::new(mix(15, hash_text(text))))
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Hashed {
        Ok(Fingerprint::new(mix(16, hash_bytes(bytes))))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Hashed {
        let inner = value.serialize(self)?;
        if inner.is_null {
            let message = "`Some` of a value whose JSON is null would come back as `None`";
            return Err(Error::custom(message));
        }
        Ok(Fingerprint::new(mix(17, inner.hash)))
    }

    fn serialize_none(self) -> Hashed {
        Ok(Fingerprint::null(18))
    }

    fn serialize_unit(self) -> Hashed {
        Ok(Fingerprint::null(19))
    }

    fn serialize_unit_struct(self, name: &str) -> Hashed {
        Ok(Fingerprint::null(hash_text(name)))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &str, value: &T) -> Hashed {
        let inner = value.serialize(self)?;
        let hash = mix(hash_text(name), inner.hash);
        Ok(Fingerprint { hash, ..inner })
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &str,
        index: u32,
        _: &str,
        value: &T,
    ) -> Hashed {
        let inner = value.serialize(self)?;
        Ok(Fingerprint::new(mix(variant(name, index), inner.hash)))
    }

    fn serialize_unit_variant(self, name: &str, index: u32, _: &str) -> Hashed {
        Ok(Fingerprint::new(variant(name, index)))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Parts, Error> {
        Ok(Parts::new(20))
    }

    fn serialize_tuple(self, _: usize) -> Result<Parts, Error> {
        Ok(Parts::new(21))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Parts, Error> {
        Ok(Parts::new(22))
    }

    fn serialize_tuple_struct(self, name: &str, _: usize) -> Result<Parts, Error> {
        Ok(Parts::new(hash_text(name)))
    }

    fn serialize_struct(self, name: &str, _: usize) -> Result<Parts, Error> {
        Ok(Parts::new(hash_text(name)))
    }

    fn serialize_tuple_variant(
        self,
        name: &str,
        index: u32,
        _: &str,
        _: usize,
    ) -> Result<Parts, Error> {
        Ok(Parts::new(variant(name, index)))
    }

    fn serialize_struct_variant(
        self,
        name: &str,
        index: u32,
        _: &str,
        _: usize,
    ) -> Result<Parts, Error> {
        Ok(Parts::new(variant(name, index)))
    }
}

fn variant(name: &str, index: u32) -> u64 {
    mix(hash_text(name), index.into())
}

/// The parts of a collection, tuple or struct.
struct Parts {
    /// The hash of the type.
    kind: u64,
    /// The sum of the hashes of the parts, each mixed with the hash of its key.
    sum: u64,
    /// The key of the next part: a position in a tuple, or the hash of a name or of a map's key.
    key: u64,
}

impl Parts {
    fn new(kind: u64) -> Self {
        let (sum, key) = (0, 1);
        Self { kind, sum, key }
    }

    fn add(&mut self, value: &(impl Serialize + ?Sized)) -> Result<(), Error> {
        let part = mix(self.key, Fingerprint::of(value)?.hash);
        self.sum = self.sum.wrapping_add(part);
        Ok(())
    }

    fn finish(self) -> Fingerprint {
        Fingerprint::new(mix(self.kind, self.sum))
    }
}

/// Implements a trait of serde whose method adds the next part. `$key` computes the part's key.
macro_rules! parts {
    ($trait:ident::$method:ident($this:ident $(, $name:ident)?) => $key:expr) => {
        impl ser::$trait for Parts {
            type Ok = Fingerprint;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(
                &mut $this,
                $($name: &'static str,)?
                value: &T,
            ) -> Result<(), Error> {
                $this.key = $key;
                $this.add(value)
            }

            fn end(self) -> Hashed {
                Ok(self.finish())
            }
        }
    };
}

parts!(SerializeSeq::serialize_element(self) => 1);
parts!(SerializeTuple::serialize_element(self) => self.key + 1);
parts!(SerializeTupleStruct::serialize_field(self) => self.key + 1);
parts!(SerializeTupleVariant::serialize_field(self) => self.key + 1);
parts!(SerializeStruct::serialize_field(self, name) => hash_text(name));
parts!(SerializeStructVariant::serialize_field(self, name) => hash_text(name));

impl ser::SerializeMap for Parts {
    type Ok = Fingerprint;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.key = Fingerprint::of(key)?.hash;
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.add(value)
    }

    fn end(self) -> Hashed {
        Ok(self.finish())
    }
}
