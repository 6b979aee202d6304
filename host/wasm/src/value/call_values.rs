//! Converts the values of a call that a guest makes through a typed import: its arguments to JSON,
//! and the JSON of the callee's result or error to a WIT value.

use oprc_types::error::{Code, Problem};
use oprc_types::wit_types::abbreviate_json;
use wasmtime::component::Val;

use super::json_text::{ValueError, is_json};
use super::json_to_wit::{ArgumentMemory, decode};
use super::path::ValuePath;
use super::signature::too_large;
use super::wit_to_json::encode;
use super::wit_types::WitType;

/// Returns the body of a call, with the arguments by name. An option without a value is left out,
/// so that the callee can use the default of its parameter.
///
/// # Errors
/// `payload-too-large` above `bytes_max`; `trap` for a value without a JSON form.
pub(crate) fn encode_arguments(
    params: &[(String, WitType)],
    values: &[Val],
    bytes_max: usize,
) -> Result<Vec<u8>, Problem> {
    let mut body = vec![b'{'];
    for ((name, ty), value) in params.iter().zip(values) {
        if matches!(value, Val::Option(None)) {
            continue;
        }
        let separator = if body.len() > 1 { "," } else { "" };
        // A name of WIT has only letters, digits and hyphens.
        body.extend_from_slice(format!("{separator}\"{name}\":").as_bytes());
        encode(value, ty, &mut body, &ValuePath::root(name), bytes_max).map_err(|error| {
            if error.is_io() {
                let what = format!("the arguments of a call have more than {bytes_max} bytes");
                return too_large(&what, bytes_max).hint("pass less, or raise payload_kib");
            }
            Problem::new(Code::Trap, format!("the argument {error}"))
        })?;
    }
    body.push(b'}');
    Ok(body)
}

/// Converts the result or error of a callee to `ty`. An empty `output` stands for no value, and
/// `root` is the name of the value in an error.
///
/// # Errors
/// The place and the reason, if the value is not of the type or exceeds `memory`.
pub(crate) fn decode_output(
    output: &[u8],
    ty: &WitType,
    root: &str,
    memory: &mut ArgumentMemory,
) -> Result<Val, String> {
    let json = match str::from_utf8(output).map(str::trim_ascii) {
        Ok("") => "null",
        Ok(json) if is_json(json) => json,
        _ => return Err(format!("{root}: not JSON")),
    };
    decode(json, ty, &ValuePath::root(root), memory)
        .map_err(|ValueError(detail)| abbreviate_json(&detail))
}

/// Returns the memory that `value` occupies in the host.
pub(crate) fn value_bytes(value: &Val) -> usize {
    let name_bytes = |name: &String| size_of::<String>() + name.len();
    let payload_bytes = |payload: &Option<Box<Val>>| payload.as_deref().map_or(0, value_bytes);
    let parts = match value {
        Val::String(text) | Val::Enum(text) => text.len(),
        Val::List(items) | Val::Tuple(items) => items.iter().map(value_bytes).sum(),
        Val::Record(members) => (members.iter())
            .map(|(name, member)| name_bytes(name) + value_bytes(member))
            .sum(),
        Val::Flags(names) => names.iter().map(name_bytes).sum(),
        Val::Variant(name, payload) => name.len() + payload_bytes(payload),
        Val::Option(payload) | Val::Result(Ok(payload) | Err(payload)) => payload_bytes(payload),
        _ => 0,
    };
    size_of::<Val>() + parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_byte_of_a_list_counts_as_a_value() {
        let bytes = Val::List(vec![Val::U8(0); 1_000]);
        let optional = Val::Option(Some(Box::new(bytes)));
        assert_eq!(value_bytes(&optional), 1_002 * size_of::<Val>());
    }
}
