//! Converts JSON to WIT values that have no parts: numbers, characters, strings and bytes.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use wasmtime::component::Val;

use super::error::ValueError;
use super::json_reader::{JsonReader, ValueKind, is_integer};
use super::path::ValuePath;
use super::wit_types::WitType;

/// Memory of any value, without what it points to.
pub(super) const VALUE_BYTES: usize = size_of::<Val>();

/// The error for a value that is not of type `ty`, such as `by: expected u64, found string "x"`. `note` follows the type.
pub(super) fn type_error(
    ty: &WitType,
    path: &ValuePath<'_>,
    note: &str,
    found: &str,
) -> ValueError {
    ValueError(format!("{path}: expected {ty}{note}, found {found}"))
}

fn mismatch(reader: &mut JsonReader<'_>, ty: &WitType, path: &ValuePath<'_>) -> ValueError {
    type_error(ty, path, "", &reader.describe_next())
}

/// Checks that the next value is of `kind`.
pub(super) fn expect(
    reader: &mut JsonReader<'_>,
    kind: ValueKind,
    ty: &WitType,
    path: &ValuePath<'_>,
) -> Result<(), ValueError> {
    if reader.peek_kind() == kind {
        Ok(())
    } else {
        Err(mismatch(reader, ty, path))
    }
}

/// Reads a string.
pub(super) fn text<'a>(
    reader: &mut JsonReader<'a>,
    ty: &WitType,
    path: &ValuePath<'_>,
) -> Result<std::borrow::Cow<'a, str>, ValueError> {
    expect(reader, ValueKind::String, ty, path)?;
    Ok(reader.string()?)
}

/// Reads an integer. It parses the digits themselves, so that none is lost. A 64-bit integer may also be a string, for
/// languages whose numbers are doubles.
pub(super) fn integer<T: std::str::FromStr + IntegerRange>(
    reader: &mut JsonReader<'_>,
    ty: &WitType,
    path: &ValuePath<'_>,
    to_val: fn(T) -> Val,
) -> Result<Val, ValueError> {
    let position = reader.next_position();
    let digits = match reader.peek_kind() {
        ValueKind::Number => reader.number()?.into(),
        ValueKind::String if T::IS_64_BIT => reader.string()?,
        _ => return Err(mismatch(reader, ty, path)),
    };
    if !is_integer(&digits) {
        return Err(type_error(ty, path, "", &reader.describe_at(position)));
    }
    let range = || format!(" ({} to {})", T::MIN, T::MAX);
    digits
        .parse()
        .map(to_val)
        .map_err(|_| type_error(ty, path, &range(), &reader.describe_at(position)))
}

/// The range of an integer type, for error messages.
pub(super) trait IntegerRange {
    const MIN: i64;
    const MAX: u64;
    /// The type has 64 bits, more than a double can hold.
    const IS_64_BIT: bool;
}

macro_rules! impl_integer_range {
    ($($int:ty)*) => {
        $(impl IntegerRange for $int {
            #[allow(clippy::cast_lossless, clippy::cast_possible_wrap, reason = "generic over every integer type")]
            const MIN: i64 = <$int>::MIN as i64;
            #[allow(clippy::cast_lossless, clippy::cast_sign_loss, reason = "the maximum is positive")]
            const MAX: u64 = <$int>::MAX as u64;
            const IS_64_BIT: bool = <$int>::BITS == 64;
        })*
    };
}

impl_integer_range!(i8 u8 i16 u16 i32 u32 i64 u64);

/// Reads a floating-point number. `parse` returns `None` outside the range of its type.
pub(super) fn float(
    reader: &mut JsonReader<'_>,
    ty: &WitType,
    path: &ValuePath<'_>,
    parse: fn(&str) -> Option<Val>,
) -> Result<Val, ValueError> {
    expect(reader, ValueKind::Number, ty, path)?;
    let position = reader.next_position();
    parse(reader.number()?)
        .ok_or_else(|| type_error(ty, path, " within its range", &reader.describe_at(position)))
}

/// Reads a string of one character.
pub(super) fn character(
    reader: &mut JsonReader<'_>,
    ty: &WitType,
    path: &ValuePath<'_>,
) -> Result<Val, ValueError> {
    let position = reader.next_position();
    let text = text(reader, ty, path)?;
    let mut characters = text.chars();
    match (characters.next(), characters.next()) {
        (Some(only), None) => Ok(Val::Char(only)),
        _ => Err(type_error(
            ty,
            path,
            " (a string of one character)",
            &reader.describe_at(position),
        )),
    }
}

/// Reads a `list<u8>` from a base64 string.
pub(super) fn bytes(
    reader: &mut JsonReader<'_>,
    ty: &WitType,
    path: &ValuePath<'_>,
) -> Result<Val, ValueError> {
    let position = reader.next_position();
    if reader.peek_kind() != ValueKind::String {
        return Err(type_error(
            ty,
            path,
            " as base64 text",
            &reader.describe_next(),
        ));
    }
    let text = reader.string()?;
    reader.reserve(text.len() / 4 * 3 * VALUE_BYTES)?;
    match STANDARD.decode(text.as_bytes()) {
        Ok(bytes) => Ok(bytes_val(&bytes)),
        Err(error) => Err(type_error(
            ty,
            path,
            " as base64 text",
            &format!("{} ({error})", reader.describe_at(position)),
        )),
    }
}

/// Converts bytes to the value of a `list<u8>`.
pub(super) fn bytes_val(bytes: &[u8]) -> Val {
    Val::List(bytes.iter().copied().map(Val::U8).collect())
}
