//! Converts WIT values to JSON, guided by the type. The type is needed for bytes and nested
//! options, whose JSON form the value alone does not determine.

use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::ser::{Error as _, Serialize, Serializer};
use serde_json::value::RawValue;
use wasmtime::component::Val;

use super::path::ValuePath;
use super::wit_types::WitType;

/// The integer that a float is written as: `5`, not `5.0`. Each `number` of TypeScript is an `f64`,
/// also a count that a caller reads into an integer. `None` for fractions, `-0.0`, and from 2^53
/// on.
#[allow(clippy::cast_possible_truncation, clippy::cast_precision_loss)] // the bits are compared
fn whole_number(float: f64) -> Option<i64> {
    let whole = float as i64;
    let is_same = (whole as f64).to_bits() == float.to_bits();
    (is_same && whole.unsigned_abs() < (1 << 53)).then_some(whole)
}

/// Appends `value` of type `ty` to `out` as JSON. `path` leads to the value.
///
/// # Errors
/// An I/O error as soon as `out` would exceed `bytes_max`. Another error for NaN and infinities,
/// which have no JSON form, and for an invalid text in a [`WitType::Json`].
pub(super) fn encode(
    value: &Val,
    ty: &WitType,
    out: &mut Vec<u8>,
    path: &ValuePath<'_>,
    bytes_max: usize,
) -> serde_json::Result<()> {
    serde_json::to_writer(LimitedWriter { out, bytes_max }, &Typed(value, ty, *path))
}

/// Returns the bytes of a `list<u8>`, or `None` if an item is not a `u8`.
pub(crate) fn list_bytes(items: &[Val]) -> Option<Vec<u8>> {
    let byte = |item: &Val| match item {
        Val::U8(byte) => Some(*byte),
        _ => None,
    };
    items.iter().map(byte).collect()
}

/// Limits JSON text while it is written, because escapes make a string up to six times as long.
struct LimitedWriter<'a> {
    out: &'a mut Vec<u8>,
    bytes_max: usize,
}

impl io::Write for LimitedWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.out.len() + bytes.len() > self.bytes_max {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.out.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A value with its type and its path. Wasmtime has checked that the value is of the type.
struct Typed<'a>(&'a Val, &'a WitType, ValuePath<'a>);

impl Serialize for Typed<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let Self(value, ty, path) = self;
        let mismatch = || S::Error::custom(format!("{path}: the value is not of type {ty}"));
        let not_finite = |f: f64| S::Error::custom(format!("{path}: {f} has no JSON form"));
        // `{"name": payload}`, with `null` for a case without a payload
        let case = |out: S, name: &str, value: &Option<Box<Val>>, ty: Option<&WitType>| {
            let payload = value.as_deref().zip(ty);
            let payload = payload.map(|(value, ty)| Typed(value, ty, path.name(name)));
            out.collect_map([(name, payload)])
        };
        match (value, ty) {
            (Val::Bool(b), _) => b.serialize(out),
            (Val::S8(n), _) => n.serialize(out),
            (Val::U8(n), _) => n.serialize(out),
            (Val::S16(n), _) => n.serialize(out),
            (Val::U16(n), _) => n.serialize(out),
            (Val::S32(n), _) => n.serialize(out),
            (Val::U32(n), _) => n.serialize(out),
            (Val::S64(n), _) => n.serialize(out),
            (Val::U64(n), _) => n.serialize(out),
            (Val::Float32(f), _) if f.is_finite() => f.serialize(out),
            (Val::Float64(f), _) if f.is_finite() => match whole_number(*f) {
                Some(n) => n.serialize(out),
                None => f.serialize(out),
            },
            (Val::Float32(f), _) => Err(not_finite(f64::from(*f))),
            (Val::Float64(f), _) => Err(not_finite(*f)),
            (Val::Char(c), _) => c.serialize(out),
            (Val::String(s) | Val::Enum(s) | Val::Variant(s, None), _) => s.serialize(out),
            (Val::Flags(names), _) => names.serialize(out),
            (Val::List(items), WitType::Bytes) => {
                out.serialize_str(&STANDARD.encode(list_bytes(items).ok_or_else(mismatch)?))
            }
            (Val::List(items), WitType::List(ty)) => {
                let items = items.iter().enumerate();
                out.collect_seq(items.map(|(index, item)| Typed(item, ty, path.index(index))))
            }
            (Val::Tuple(items), WitType::Tuple(types)) => {
                let items = items.iter().zip(types).enumerate();
                out.collect_seq(items.map(|(index, (item, ty))| Typed(item, ty, path.index(index))))
            }
            (Val::Record(values), WitType::Record(fields)) => {
                let fields = values.iter().zip(fields.iter());
                out.collect_map(
                    fields
                        .map(|((name, value), (_, ty))| (name, Typed(value, ty, path.name(name)))),
                )
            }
            (Val::Record(values), WitType::Json) => {
                let [(_, Val::String(text))] = values.as_slice() else {
                    return Err(mismatch());
                };
                let not_json = |error| S::Error::custom(format!("{path}: not JSON ({error})"));
                let json: &RawValue = serde_json::from_str(text).map_err(not_json)?;
                json.serialize(out)
            }
            (Val::Option(None), _) => out.serialize_none(),
            (Val::Option(value), WitType::Option(ty)) if ty.is_option() => {
                case(out, "some", value, Some(ty))
            }
            (Val::Option(Some(value)), WitType::Option(ty)) => {
                Typed(value, ty, *path).serialize(out)
            }
            (Val::Variant(name, value), WitType::Variant(cases)) => {
                let index = cases.position_of(name).ok_or_else(mismatch)?;
                case(out, name, value, cases[index].1.as_ref())
            }
            (Val::Result(Ok(value)), WitType::Result(ty, _)) => {
                case(out, "ok", value, ty.as_deref())
            }
            (Val::Result(Err(value)), WitType::Result(_, ty)) => {
                case(out, "err", value, ty.as_deref())
            }
            _ => Err(mismatch()),
        }
    }
}
