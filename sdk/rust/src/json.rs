//! JSON that has the exact value. `serde_json` writes `null` for NaN, for the infinities and for
//! `Some(None)`, without an error.

use serde::de::DeserializeOwned;
use serde::ser::{self, Error as _};
use serde::{Serialize, Serializer};
use serde_json::Error;

/// The levels of arrays and objects that a value can have. The host has the same limit.
const DEPTH_MAX: usize = 128;

/// Like `serde_json::from_slice`, which reads one level less than a value can have.
pub(crate) fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(json).or_else(|error| {
        if depth(json) != DEPTH_MAX {
            return Err(error);
        }
        let mut parser = serde_json::Deserializer::from_slice(json);
        parser.disable_recursion_limit();
        let value = T::deserialize(&mut parser)?;
        parser.end().map(|()| value)
    })
}

/// The levels of arrays and objects in a JSON text.
fn depth(json: &[u8]) -> usize {
    let (mut current, mut deepest, mut is_in_string) = (0_usize, 0, false);
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b'[' | b'{' if !is_in_string => current += 1,
            b']' | b'}' if !is_in_string => current = current.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(current);
    }
    deepest
}

/// Returns the JSON of a value, or an error if that would be read as another value.
pub(crate) fn exact(value: &(impl Serialize + ?Sized)) -> Result<String, Error> {
    value.serialize(Check)?;
    serde_json::to_string(value)
}

/// Visits all parts of a value, and writes nothing.
struct Check;

/// What the JSON of a value is.
enum Form {
    Null,
    Other,
}

type Checked = Result<Form, Error>;

impl Serializer for Check {
    type Ok = Form;
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    fn serialize_f64(self, number: f64) -> Checked {
        if number.is_finite() {
            return Ok(Form::Other);
        }
        Err(Error::custom(format!("JSON has no {number}")))
    }

    fn serialize_f32(self, number: f32) -> Checked {
        self.serialize_f64(number.into())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Checked {
        match value.serialize(self)? {
            Form::Null => Err(Error::custom(
                "`Some` of a value whose JSON is null would come back as `None`",
            )),
            Form::Other => Ok(Form::Other),
        }
    }

    fn serialize_none(self) -> Checked {
        Ok(Form::Null)
    }

    fn serialize_unit(self) -> Checked {
        Ok(Form::Null)
    }

    fn serialize_unit_struct(self, _: &str) -> Checked {
        Ok(Form::Null)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Checked {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        _: &str,
        value: &T,
    ) -> Checked {
        value.serialize(self).map(|_| Form::Other)
    }

    fn serialize_unit_variant(self, _: &str, _: u32, _: &str) -> Checked {
        Ok(Form::Other)
    }

    fn serialize_bool(self, _: bool) -> Checked {
        Ok(Form::Other)
    }

    fn serialize_i8(self, _: i8) -> Checked {
        Ok(Form::Other)
    }

    fn serialize_i16(self, _: i16) -> Checked {
        Ok(Form::Other)
    }

    fn serialize_i32(self, _: i32) -> Checked {
        Ok(Form::Other)
    }

    fn serialize_i64(self, _: i64) -> Checked {
        Ok(Form::Other)
    }

    fn serialize_i128(self, _: i128) -> Checked {
        Ok(Form::Other)
    }

    fn serialize_u8(self, _: u8) -> Checked {
        Ok(Form::Other)
    }

    fn serialize_u16(self, _: u16) -> Checked {
        Ok(Form::Other)
    }

    fn serialize_u32(self, _: u32) -> Checked {
        Ok(Form::Other)
    }

    fn serialize_u64(self, _: u64) -> Checked {
        Ok(Form::Other)
    }

    fn serialize_u128(self, _: u128) -> Checked {
        Ok(Form::Other)
    }

    fn serialize_char(self, _: char) -> Checked {
        Ok(Form::Other)
    }

    fn serialize_str(self, _: &str) -> Checked {
        Ok(Form::Other)
    }

    fn serialize_bytes(self, _: &[u8]) -> Checked {
        Ok(Form::Other)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_tuple_variant(self, _: &str, _: u32, _: &str, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_struct(self, _: &str, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_struct_variant(self, _: &str, _: u32, _: &str, _: usize) -> Result<Self, Error> {
        Ok(self)
    }
}

impl ser::SerializeSeq for Check {
    type Ok = Form;
    type Error = Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(Self).map(drop)
    }

    fn end(self) -> Checked {
        Ok(Form::Other)
    }
}

impl ser::SerializeTuple for Check {
    type Ok = Form;
    type Error = Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(Self).map(drop)
    }

    fn end(self) -> Checked {
        Ok(Form::Other)
    }
}

impl ser::SerializeTupleStruct for Check {
    type Ok = Form;
    type Error = Error;

    fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(Self).map(drop)
    }

    fn end(self) -> Checked {
        Ok(Form::Other)
    }
}

impl ser::SerializeTupleVariant for Check {
    type Ok = Form;
    type Error = Error;

    fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(Self).map(drop)
    }

    fn end(self) -> Checked {
        Ok(Form::Other)
    }
}

impl ser::SerializeMap for Check {
    type Ok = Form;
    type Error = Error;

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(Self).map(drop)
    }

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        key.serialize(Self).map(drop)
    }

    fn end(self) -> Checked {
        Ok(Form::Other)
    }
}

impl ser::SerializeStruct for Check {
    type Ok = Form;
    type Error = Error;

    fn serialize_field<T: Serialize + ?Sized>(
        &mut self,
        _: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(Self).map(drop)
    }

    fn end(self) -> Checked {
        Ok(Form::Other)
    }
}

impl ser::SerializeStructVariant for Check {
    type Ok = Form;
    type Error = Error;

    fn serialize_field<T: Serialize + ?Sized>(
        &mut self,
        _: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(Self).map(drop)
    }

    fn end(self) -> Checked {
        Ok(Form::Other)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn values_that_would_become_null_are_rejected() {
        assert!(exact(&f32::INFINITY).is_err());
        assert!(exact(&(1, vec![BTreeMap::from([("a", Some(f64::NAN))])])).is_err());
        assert!(exact(&Some(None::<u8>)).is_err());
        assert_eq!(
            exact(&(Some(Some(1)), None::<Option<u8>>)).unwrap(),
            "[1,null]"
        );
    }

    #[test]
    fn floats_keep_their_bits() {
        let mut bits = 0x9e37_79b9_7f4a_7c15_u64;
        for _ in 0..100_000 {
            bits = bits.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let floats = (f64::from_bits(bits), f32::from_bits((bits >> 32) as u32));
            if let Ok(json) = exact(&floats) {
                let (double, single): (f64, f32) = serde_json::from_str(&json).unwrap();
                assert_eq!(
                    (double.to_bits(), single.to_bits()),
                    (bits, floats.1.to_bits())
                );
            }
        }
    }
}
