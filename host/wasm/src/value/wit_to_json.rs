//! Converts WIT values to JSON, guided by the type. The type is needed for bytes and nested options, whose JSON form the value
//! alone does not determine.

use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use wasmtime::component::Val;

use super::path::ValuePath;
use super::wit_types::WitType;

/// Why a value has no JSON form.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum EncodeError {
    /// NaN or an infinity, with its path.
    #[error("{0}: {1} has no JSON form")]
    NotFinite(String, String),
    /// The engine returned a value that is not of the function's type. This is a bug.
    #[error("{0}: the value is not of type {1}")]
    Mismatch(String, String),
    /// The JSON text exceeds its limit.
    #[error("the value is too large")]
    TooLarge,
}

/// JSON text with a limit. Escapes make a string up to six times as long, so writing stops inside a string.
struct Output<'b> {
    bytes: &'b mut Vec<u8>,
    bytes_max: usize,
    /// A write was rejected.
    is_full: bool,
}

impl io::Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes.len() + bytes.len() > self.bytes_max {
            self.is_full = true;
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Appends `value` of type `ty` to `out` as JSON. `path` leads to the value. Stops as soon as `out` exceeds `bytes_max`.
pub(super) fn encode(
    value: &Val,
    ty: &WitType,
    out: &mut Vec<u8>,
    path: &ValuePath<'_>,
    bytes_max: usize,
) -> Result<(), EncodeError> {
    let mut out = Output {
        bytes: out,
        bytes_max,
        is_full: false,
    };
    append(value, ty, &mut out, path)
}

fn append(
    value: &Val,
    ty: &WitType,
    out: &mut Output<'_>,
    path: &ValuePath<'_>,
) -> Result<(), EncodeError> {
    match (value, ty) {
        (Val::Bool(true), WitType::Bool) => out.bytes.extend_from_slice(b"true"),
        (Val::Bool(false), WitType::Bool) => out.bytes.extend_from_slice(b"false"),
        (Val::S8(n), WitType::S8) => json(out, n),
        (Val::U8(n), WitType::U8) => json(out, n),
        (Val::S16(n), WitType::S16) => json(out, n),
        (Val::U16(n), WitType::U16) => json(out, n),
        (Val::S32(n), WitType::S32) => json(out, n),
        (Val::U32(n), WitType::U32) => json(out, n),
        (Val::S64(n), WitType::S64) => json(out, n),
        (Val::U64(n), WitType::U64) => json(out, n),
        (Val::Float32(f), WitType::F32) if f.is_finite() => json(out, f),
        (Val::Float64(f), WitType::F64) if f.is_finite() => json(out, f),
        (Val::Float32(f), WitType::F32) => {
            return Err(EncodeError::NotFinite(path.to_string(), f.to_string()));
        }
        (Val::Float64(f), WitType::F64) => {
            return Err(EncodeError::NotFinite(path.to_string(), f.to_string()));
        }
        (Val::Char(c), WitType::Char) => json(out, c),
        (Val::String(text), WitType::String) => json(out, text),
        (Val::Enum(name), WitType::Enum(_)) => json(out, name),
        (Val::Flags(names), WitType::Flags(_)) => json(out, names),
        (Val::List(items), WitType::Bytes) => {
            base64(items, out).ok_or_else(|| mismatch(ty, path))?;
        }
        (Val::List(items), WitType::List(item)) => {
            array(items.iter().map(|value| (value, &**item)), out, path)?;
        }
        (Val::Tuple(items), WitType::Tuple(types)) if items.len() == types.len() => {
            array(items.iter().zip(types), out, path)?;
        }
        (Val::Record(values), WitType::Record(fields)) if values.len() == fields.len() => {
            record(values, fields, out, path)?;
        }
        (Val::Option(value), WitType::Option(some)) => option(value.as_deref(), some, out, path)?,
        (Val::Variant(name, value), WitType::Variant(cases)) => {
            let index = cases.position_of(name).ok_or_else(|| mismatch(ty, path))?;
            match (value, &cases[index].1) {
                (None, None) => json(out, name),
                (value, payload) => {
                    member(name, value.as_deref(), payload.as_ref(), ty, out, path)?;
                }
            }
        }
        (Val::Result(Ok(value)), WitType::Result(ok, _)) => {
            member("ok", value.as_deref(), ok.as_deref(), ty, out, path)?;
        }
        (Val::Result(Err(value)), WitType::Result(_, err)) => {
            member("err", value.as_deref(), err.as_deref(), ty, out, path)?;
        }
        _ => return Err(mismatch(ty, path)),
    }
    if out.is_full || out.bytes.len() > out.bytes_max {
        return Err(EncodeError::TooLarge);
    }
    Ok(())
}

fn mismatch(ty: &WitType, path: &ValuePath<'_>) -> EncodeError {
    EncodeError::Mismatch(path.to_string(), ty.to_string())
}

/// Appends a number, a string or a list of strings. Serializing these fails only at the limit.
fn json<T: serde::Serialize + ?Sized>(out: &mut Output<'_>, value: &T) {
    let written = serde_json::to_writer(&mut *out, value);
    debug_assert!(
        written.is_ok() || out.is_full,
        "numbers, strings and lists of strings always have a JSON form"
    );
}

/// Returns the bytes of a `list<u8>`, or `None` if an item is not a `u8`.
pub(crate) fn list_bytes(items: &[Val]) -> Option<Vec<u8>> {
    items
        .iter()
        .map(|item| {
            if let Val::U8(byte) = item {
                Some(*byte)
            } else {
                None
            }
        })
        .collect()
}

fn base64(items: &[Val], out: &mut Output<'_>) -> Option<()> {
    base64_bytes(&list_bytes(items)?, out.bytes);
    Some(())
}

/// Appends `bytes` as a base64 string.
pub(super) fn base64_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    out.extend_from_slice(STANDARD.encode(bytes).as_bytes());
    out.push(b'"');
}

fn array<'v>(
    items: impl Iterator<Item = (&'v Val, &'v WitType)>,
    out: &mut Output<'_>,
    path: &ValuePath<'_>,
) -> Result<(), EncodeError> {
    out.bytes.push(b'[');
    for (index, (value, ty)) in items.enumerate() {
        if index > 0 {
            out.bytes.push(b',');
        }
        append(value, ty, out, &path.index(index))?;
    }
    out.bytes.push(b']');
    Ok(())
}

fn record(
    values: &[(String, Val)],
    fields: &[(String, WitType)],
    out: &mut Output<'_>,
    path: &ValuePath<'_>,
) -> Result<(), EncodeError> {
    out.bytes.push(b'{');
    for (index, ((name, value), (_, ty))) in values.iter().zip(fields).enumerate() {
        if index > 0 {
            out.bytes.push(b',');
        }
        json(out, name);
        out.bytes.push(b':');
        append(value, ty, out, &path.name(name))?;
    }
    out.bytes.push(b'}');
    Ok(())
}

fn option(
    value: Option<&Val>,
    some: &WitType,
    out: &mut Output<'_>,
    path: &ValuePath<'_>,
) -> Result<(), EncodeError> {
    match value {
        None => out.bytes.extend_from_slice(b"null"),
        Some(value) if some.is_option() => {
            out.bytes.extend_from_slice(b"{\"some\":");
            append(value, some, out, path)?;
            out.bytes.push(b'}');
        }
        Some(value) => append(value, some, out, path)?,
    }
    Ok(())
}

/// Appends `{"name": value}`, with `null` for a case without a payload.
fn member(
    name: &str,
    value: Option<&Val>,
    payload: Option<&WitType>,
    ty: &WitType,
    out: &mut Output<'_>,
    path: &ValuePath<'_>,
) -> Result<(), EncodeError> {
    out.bytes.push(b'{');
    json(out, name);
    out.bytes.push(b':');
    match (value, payload) {
        (None, None) => out.bytes.extend_from_slice(b"null"),
        (Some(value), Some(payload)) => append(value, payload, out, &path.name(name))?,
        _ => return Err(mismatch(ty, path)),
    }
    out.bytes.push(b'}');
    Ok(())
}
