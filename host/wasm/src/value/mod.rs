//! Converts the JSON body of a call to WIT values, and the result back to JSON. None of it does
//! I/O.
//!
//! [`convert_type`] converts the types of a component when it is loaded. [`Signature`] decodes
//! arguments and encodes results by them. Values are never coerced or rounded: an error has the
//! path, the expected type and the value that was found. If the component declares a schema for a
//! method, [`DeclaredTypes`] checks the values by that. [`FieldTypes`] does the same for the fields
//! that clients write.
//!
//! | WIT | JSON |
//! | --- | --- |
//! | `bool`, `string`, `char` | boolean, string, string of one character |
//! | `u8` to `s32` | number without fraction or exponent |
//! | `u64`, `s64` | the same, or a string of decimal digits; always a number on the way out |
//! | `f32`, `f64` | number; NaN and infinities are errors both ways |
//! | `list<u8>` | base64 (standard alphabet, padded); as the only argument or the result also the bytes themselves |
//! | `list`, `tuple` | array |
//! | `record` | object; fields of an option type may be absent |
//! | `record { json-text: string }` | any value; the guest takes and gives its text |
//! | `option<T>` | the value or `null`; if `T` is itself an option, `{"some": ...}` or `null` |
//! | `variant` | `{"case": value}`; without a payload `"case"` (arguments: also `{"case": null}`) |
//! | `enum`, `flags` | string, array of strings |
//! | `result<T, E>` | `{"ok": ...}` or `{"err": ...}`, `null` without a payload; as the result of a call: T, or the problem `function-error` with E |

mod call_values;
mod declared;
mod field_types;
mod json_number;
mod json_outline;
mod json_text;
mod json_to_wit;
mod path;
mod signature;
mod state_schema;
mod string_formats;
#[cfg(test)]
mod tests;
mod time_limit;
mod type_names;
mod type_text;
mod validation;
mod wit_to_json;
mod wit_types;

pub(crate) use call_values::{decode_output, encode_arguments, value_bytes};
pub(crate) use declared::DeclaredTypes;
pub use field_types::FieldTypes;
pub use json_outline::{DEPTH_MAX, is_deeper_than};
pub use json_text::is_json;
pub(crate) use json_to_wit::{ArgumentMemory, json_value};
pub use signature::NOTHING_WRITTEN;
pub use signature::{CallOutput, too_large};
pub(crate) use signature::{Signature, bytes_output, handler_error};
pub(crate) use time_limit::validate_within;
pub(crate) use type_names::TypeNames;
pub(crate) use type_text::parse_type;
pub(crate) use wit_to_json::list_bytes;
pub(crate) use wit_types::{NAMES_BYTES_MAX, TypeBudget, UnsupportedType, WitType, convert_type};
