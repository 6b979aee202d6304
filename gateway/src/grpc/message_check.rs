//! Checks the body of a request before tonic decodes it. tonic and prost bound neither their work nor their memory:
//!
//! - tonic decodes and discards all messages after the first, without yielding.
//! - An empty element of a list has two bytes in a message, but takes about fifty in memory.
//! - If a string occurs twice, prost writes the second value into the allocation of the first. A valid name of one byte
//!   could so keep 32 MiB in a stream or a cache, outside all shares.

use std::collections::HashMap;
use std::sync::LazyLock;

use oprc_types::error::{Code, Execution};
use oprc_types::limits::{KIB, WRITE_KEYS};
use prost::Message as _;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FileDescriptorSet};

use super::pb::DESCRIPTORS;
use crate::http::api_error::ApiError;

/// Fields of one message: as many as one write may change, and the other members of its request.
const FIELDS_MAX: usize = WRITE_KEYS.cap as usize + 16;
/// Fields of a request with those of its nested messages. Each element of a write has a key and a value.
const TOTAL_FIELDS_MAX: usize = 3 * FIELDS_MAX;
/// A string other than JSON arguments. Its parser also serves REST, where the head of a request is limited.
const TEXT_BYTES_MAX: usize = 64 * KIB;
/// Each message follows a byte for its compression and four for its length.
pub(super) const PREFIX_BYTES: usize = 5;

/// The request message of each method, by its path.
static REQUESTS: LazyLock<HashMap<String, Schema>> = LazyLock::new(|| {
    let descriptors = FileDescriptorSet::decode(DESCRIPTORS).unwrap_or_default();
    let mut types = HashMap::new();
    for file in &descriptors.file {
        for message in &file.message_type {
            types.insert(format!(".{}.{}", file.package(), message.name()), message);
        }
    }
    let mut requests = HashMap::new();
    for file in &descriptors.file {
        for service in &file.service {
            for method in &service.method {
                let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                requests.insert(path, Schema::new(method.input_type(), &types));
            }
        }
    }
    requests
});

/// Checks the body of a request for the method at `path`.
///
/// # Errors
/// `payload-too-large` for too many fields; `invalid` for a damaged message, a long string, a second message, and a second
/// value of a string, bytes or message field that is not a list.
pub(super) fn check_request(path: &str, body: &[u8]) -> Result<(), ApiError> {
    // tonic decodes nothing for an unknown method
    let Some(schema) = REQUESTS.get(path) else {
        return Ok(());
    };
    let mut total_fields = 0;
    only_message(body)
        .and_then(|message| schema.check(message, &mut total_fields))
        .map_err(|error| error.execution(Execution::NotRun))
}

/// Returns the message in `body`. The result is empty for an incomplete or compressed one, which tonic rejects.
///
/// # Errors
/// `invalid` if bytes follow the message.
pub(super) fn only_message(body: &[u8]) -> Result<&[u8], ApiError> {
    let Some(([0, length @ ..], rest)) = body.split_first_chunk::<PREFIX_BYTES>() else {
        return Ok(&[]);
    };
    match rest.split_at_checked(u32::from_be_bytes(*length) as usize) {
        None => Ok(&[]),
        Some((message, [])) => Ok(message),
        Some(_) => Err(ApiError::invalid("the request has bytes after its message")),
    }
}

/// The fields of a message type: at most 64, and none that contains the type itself.
struct Schema(Vec<FieldSchema>);

struct FieldSchema {
    number: u32,
    is_list: bool,
    /// The name, if the field is a string with [`TEXT_BYTES_MAX`].
    text_name: Option<String>,
    message: Option<Schema>,
}

impl Schema {
    fn new(name: &str, types: &HashMap<String, &DescriptorProto>) -> Self {
        let fields = types.get(name).map_or(&[][..], |message| &message.field);
        debug_assert!((1..=64).contains(&fields.len()), "fields of {name}");
        let fields = fields.iter().map(|field| FieldSchema {
            number: field.number().cast_unsigned(),
            is_list: field.label() == Label::Repeated,
            text_name: (field.r#type() == Type::String && field.name() != "json")
                .then(|| field.name().to_owned()),
            message: (field.r#type() == Type::Message).then(|| Self::new(field.type_name(), types)),
        });
        Self(fields.collect())
    }

    /// Damage is an error here: prost reads past the end of a nested message before it notices, and so past this check.
    fn check(&self, mut message: &[u8], total_fields: &mut usize) -> Result<(), ApiError> {
        let mut fields = 0;
        let mut seen = 0_u64;
        while !message.is_empty() {
            fields += 1;
            *total_fields += 1;
            if fields > FIELDS_MAX || *total_fields > TOTAL_FIELDS_MAX {
                let detail = format!(
                    "the message has more than {FIELDS_MAX} fields, or {TOTAL_FIELDS_MAX} with the nested ones"
                );
                return Err(ApiError::new(Code::PayloadTooLarge, detail));
            }
            let field = WireField::read(&mut message)
                .ok_or_else(|| ApiError::invalid("the message is not valid proto3"))?;
            let index = self.0.iter().position(|known| known.number == field.number);
            let (Some(index), Some(content)) = (index, field.content) else {
                continue;
            };
            if !self.0[index].is_list && seen & (1 << index) != 0 {
                let detail = format!("field {} occurs twice in a message", field.number);
                return Err(ApiError::invalid(detail));
            }
            seen |= 1 << index;
            if content.len() > TEXT_BYTES_MAX
                && let Some(name) = &self.0[index].text_name
            {
                let detail = format!("`{name}` has more than {TEXT_BYTES_MAX} bytes");
                return Err(ApiError::invalid(detail));
            }
            if let Some(nested) = &self.0[index].message {
                nested.check(content, total_fields)?;
            }
        }
        Ok(())
    }
}

/// An encoded field.
struct WireField<'a> {
    number: u32,
    /// `None` for a number.
    content: Option<&'a [u8]>,
}

impl<'a> WireField<'a> {
    /// Takes the first field off `message`. Returns `None` if it is damaged.
    fn read(message: &mut &'a [u8]) -> Option<Self> {
        let (number, wire_type) = decode_key(message).ok()?;
        let content = match wire_type {
            WireType::LengthDelimited => {
                let length = usize::try_from(decode_varint(message).ok()?).ok()?;
                Some(message.split_off(..length)?)
            }
            // proto3 has no groups, and one could hide any number of fields
            WireType::StartGroup | WireType::EndGroup => return None,
            WireType::Varint | WireType::ThirtyTwoBit | WireType::SixtyFourBit => {
                skip_field(wire_type, number, message, DecodeContext::default()).ok()?;
                None
            }
        };
        Some(Self { number, content })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const PUT: &str = "/oprc.v1.ObjectService/Put";

    fn field(number: u8, content: &[u8]) -> Vec<u8> {
        let mut field = vec![number << 3 | 2];
        prost::encoding::encode_varint(content.len() as u64, &mut field);
        [&field, content].concat()
    }

    fn check_put(message: &[u8]) -> Result<(), Code> {
        let length = u32::try_from(message.len()).unwrap().to_be_bytes();
        check_request(PUT, &[&[0], &length[..], message].concat())
            .map_err(|error| error.problem().kind())
    }

    #[test]
    fn fields_are_limited_in_each_message_and_in_total() {
        let element = field(3, &[field(1, b"k"), field(2, b"v")].concat());
        let unknown = field(15, b"");
        assert_eq!(check_put(&element.repeat(FIELDS_MAX)), Ok(()));
        let padded = field(3, &unknown.repeat(3));
        for message in [
            field(3, b"").repeat(FIELDS_MAX + 1),
            field(4, &field(1, &unknown.repeat(FIELDS_MAX + 1))),
            [element.repeat(FIELDS_MAX - 1), padded].concat(),
        ] {
            assert_eq!(check_put(&message), Err(Code::PayloadTooLarge));
        }
    }

    #[test]
    fn strings_are_limited_but_bytes_are_not() {
        let [full, long] = [0, 1].map(|more| vec![b' '; TEXT_BYTES_MAX + more]);
        assert_eq!(check_put(&field(3, &field(1, &full))), Ok(()));
        assert_eq!(check_put(&field(3, &field(1, &long))), Err(Code::Invalid));
        assert_eq!(check_put(&field(3, &field(2, &long))), Ok(()));
    }

    #[test]
    fn second_value_is_rejected_at_each_depth() {
        for message in [
            field(2, b"a").repeat(2),
            field(3, &field(1, b"k").repeat(2)),
            // prost merges the two messages
            field(4, &field(2, b"k")).repeat(2),
            field(4, &field(1, &field(1, b"*").repeat(2))),
        ] {
            assert_eq!(check_put(&message), Err(Code::Invalid), "{message:?}");
        }
    }

    #[test]
    fn unknown_fields_are_accepted_and_not_parsed() {
        assert_eq!(check_put(&field(15, &[0xff]).repeat(2)), Ok(()));
        assert_eq!(check_put(&[15 << 3, 1, 15 << 3 | 5, 0, 0, 0, 0]), Ok(()));
    }

    #[test]
    fn damage_and_groups_are_rejected() {
        let past_its_parent = [field(4, &[1 << 3 | 2, 2]), field(15, b"")].concat();
        for message in [&[0xff][..], &[15 << 3 | 3, 15 << 3 | 4], &past_its_parent] {
            assert_eq!(check_put(message), Err(Code::Invalid), "{message:?}");
        }
    }

    #[test]
    fn incomplete_or_compressed_message_is_left_to_the_decoder() {
        for body in [
            &[][..],
            &[0, 0],
            &[0, 0, 0, 0, 9, 0x1a, 8, 1],
            &[1, 0, 0, 0, 1, 0xff],
        ] {
            assert!(check_request(PUT, body).is_ok(), "{body:?}");
        }
    }
}
