//! Converts JSON to WIT values, guided by the type.
//!
//! A short text can describe large values: each `{}` in a list of wide records stands for all
//! fields of the record. So the decoder counts the memory of a value in an [`ArgumentMemory`]
//! before it allocates it.

use std::borrow::Cow;
use std::fmt::Display;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use oprc_types::float::parse_float;
use oprc_types::limits::MIB;
use oprc_types::wit_types::{JSON_MEMBER, NamedItems};
use wasmtime::component::Val;

use super::json_number::{ROUNDED_INTEGER, is_rounded_integer};
use super::json_text::{JsonString, ValueError, describe, excerpt, for_each_child};
use super::path::ValuePath;
use super::wit_types::WitType;

/// Memory of any value, without what it points to.
const VALUE_BYTES: usize = size_of::<Val>();
/// Memory of a string without its content, including the estimated overhead of its allocation.
const STRING_BYTES: usize = size_of::<String>() + 16;

/// Counts the memory of one call's arguments.
#[derive(Debug)]
pub(crate) struct ArgumentMemory {
    bytes_max: usize,
    reserved: usize,
    /// False if the arguments are only checked. Then each list is decoded as an empty one.
    keeps_lists: bool,
    /// True for the output of a callee, which may have gained members since its caller was built.
    skips_unknown_members: bool,
}

impl ArgumentMemory {
    /// Creates a counter with a limit of `bytes_max`.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            reserved: 0,
            keeps_lists: true,
            skips_unknown_members: false,
        }
    }

    /// Like [`Self::new`], for arguments that are only checked. The items of lists count for the
    /// limit, but take no memory.
    pub(crate) fn for_check(bytes_max: usize) -> Self {
        Self {
            keeps_lists: false,
            ..Self::new(bytes_max)
        }
    }

    /// Like [`Self::new`], for the result or the error of a callee.
    pub(crate) fn for_output(bytes_max: usize) -> Self {
        Self {
            skips_unknown_members: true,
            ..Self::new(bytes_max)
        }
    }

    /// Reserves `bytes`.
    ///
    /// # Errors
    /// Past the limit; from then on [`Self::is_exceeded`] returns true.
    fn reserve(&mut self, bytes: usize) -> Result<(), ValueError> {
        self.reserved = self.reserved.saturating_add(bytes);
        if self.is_exceeded() {
            return Err(ValueError(format!(
                "the arguments take more than {} MiB of the host's memory",
                self.bytes_max / MIB
            )));
        }
        Ok(())
    }

    /// Returns whether the arguments are larger than the limit.
    pub(super) fn is_exceeded(&self) -> bool {
        self.reserved > self.bytes_max
    }

    /// The reserved memory in bytes.
    pub(crate) fn reserved(&self) -> usize {
        self.reserved
    }
}

/// Converts `json`, which is one valid JSON value, to type `ty`. `path` leads to the value.
///
/// # Errors
/// If the value is not of the type, or the arguments exceed their memory limit.
pub(super) fn decode(
    json: &str,
    ty: &WitType,
    path: &ValuePath<'_>,
    memory: &mut ArgumentMemory,
) -> Result<Val, ValueError> {
    memory.reserve(VALUE_BYTES)?;
    let input = Input { json, ty, path };
    Ok(match ty {
        WitType::Bool => Val::Bool(json.parse().map_err(|_| input.mismatch(""))?),
        WitType::S8 => Val::S8(input.integer(i8::MIN, i8::MAX)?),
        WitType::U8 => Val::U8(input.integer(0, u8::MAX)?),
        WitType::S16 => Val::S16(input.integer(i16::MIN, i16::MAX)?),
        WitType::U16 => Val::U16(input.integer(0, u16::MAX)?),
        WitType::S32 => Val::S32(input.integer(i32::MIN, i32::MAX)?),
        WitType::U32 => Val::U32(input.integer(0, u32::MAX)?),
        WitType::S64 => Val::S64(input.integer(i64::MIN, i64::MAX)?),
        WitType::U64 => Val::U64(input.integer(0, u64::MAX)?),
        WitType::F32 => Val::Float32(input.float(parse_float(json))?),
        WitType::F64 => Val::Float64(input.float(parse_float(json))?),
        WitType::Char => {
            let character = input.string("")?.parse();
            Val::Char(character.map_err(|_| input.mismatch(" (a string of one character)"))?)
        }
        WitType::String => Val::String(owned(input.string("")?, memory)?),
        WitType::Bytes => bytes_value(&input.base64()?, memory)?,
        WitType::Json => {
            memory.reserve(VALUE_BYTES)?;
            let text = Val::String(owned(json.into(), memory)?);
            Val::Record(vec![(owned(JSON_MEMBER.into(), memory)?, text)])
        }
        WitType::Enum(names) => Val::Enum(owned(input.one_of(names)?, memory)?),
        WitType::Flags(names) if json.starts_with('[') => input.flags(names, memory)?,
        WitType::List(item) if json.starts_with('[') => input.list(item, memory)?,
        WitType::Tuple(types) if json.starts_with('[') => input.tuple(types, memory)?,
        WitType::Record(fields) if json.starts_with('{') => input.record(fields, memory)?,
        WitType::Flags(_) | WitType::List(_) | WitType::Tuple(_) | WitType::Record(_) => {
            return Err(input.mismatch(""));
        }
        WitType::Variant(cases) => input.variant(cases, memory)?,
        WitType::Option(_) if json == "null" => Val::Option(None),
        // An inner option is wrapped, so that `some(none)` differs from `none`.
        WitType::Option(some) if some.is_option() => {
            let find = |name: &str| (name == "some").then_some((0, Some(&**some)));
            Val::Option(input.case(r#" as null or {"some": ...}"#, find, memory)?.1)
        }
        WitType::Option(some) => Val::Option(Some(Box::new(decode(json, some, path, memory)?))),
        WitType::Result(ok, err) => {
            let find = |name: &str| match name {
                "ok" => Some((0, ok.as_deref())),
                "err" => Some((1, err.as_deref())),
                _ => None,
            };
            let (index, value) = input.case(r#" as {"ok": ...} or {"err": ...}"#, find, memory)?;
            Val::Result(if index == 0 { Ok(value) } else { Err(value) })
        }
    })
}

/// Converts an object with the given fields, in any order, and returns the values in the order of
/// `fields`.
fn decode_members(
    json: &str,
    fields: &NamedItems<(String, WitType)>,
    parent: &ValuePath<'_>,
    memory: &mut ArgumentMemory,
) -> Result<Vec<Val>, ValueError> {
    // absent options take memory too
    memory.reserve(fields.len() * VALUE_BYTES)?;
    let mut values: Vec<Option<Val>> = fields.iter().map(|_| None).collect();
    for_each_child(json, |name, member| {
        let Some(index) = fields.position_like(name) else {
            if memory.skips_unknown_members {
                return Ok(());
            }
            let path = parent.name(&excerpt(name)).to_string();
            let known = list_fields(fields);
            return Err(ValueError(format!(
                "{path}: unknown field, expected {known}"
            )));
        };
        let path = parent.name(&fields[index].0);
        if values[index].is_some() {
            return Err(ValueError(format!("{path}: duplicate field")));
        }
        values[index] = Some(decode(member, &fields[index].1, &path, memory)?);
        Ok(())
    })?;
    let complete = fields
        .iter()
        .zip(values)
        .map(|((name, ty), value)| value.map_or_else(|| absent(ty, &parent.name(name)), Ok));
    complete.collect()
}

/// The value of a field that the text does not have. Only options may be absent.
fn absent(ty: &WitType, path: &ValuePath<'_>) -> Result<Val, ValueError> {
    match ty {
        WitType::Option(_) => Ok(Val::Option(None)),
        _ => Err(ValueError(format!("{path}: missing, expected {ty}"))),
    }
}

/// Lists fields or parameters for an error message: `a: u64, b: string`.
pub(super) fn list_fields(fields: &[(String, WitType)]) -> String {
    let fields = fields.iter().map(|(name, ty)| format!("{name}: {ty}"));
    fields.collect::<Vec<_>>().join(", ")
}

/// The value of [`WitType::Json`] that carries this text.
pub(crate) fn json_value(text: String) -> Val {
    Val::Record(vec![(JSON_MEMBER.to_owned(), Val::String(text))])
}

/// Converts bytes to the value of a `list<u8>`.
pub(super) fn bytes_value(bytes: &[u8], memory: &mut ArgumentMemory) -> Result<Val, ValueError> {
    memory.reserve(bytes.len().saturating_mul(VALUE_BYTES))?;
    let bytes = if memory.keeps_lists { bytes } else { &[] };
    Ok(Val::List(bytes.iter().copied().map(Val::U8).collect()))
}

/// Counts a string that a value will own. A value also owns the names of its fields, flags and
/// cases.
fn owned(text: Cow<'_, str>, memory: &mut ArgumentMemory) -> Result<String, ValueError> {
    memory.reserve(text.len() + STRING_BYTES)?;
    Ok(text.into_owned())
}

/// A JSON value, and the type that it should have.
struct Input<'a> {
    json: &'a str,
    ty: &'a WitType,
    path: &'a ValuePath<'a>,
}

impl<'a> Input<'a> {
    /// An error such as `by: expected u64, found string "x"`. `note` follows the type.
    fn error(&self, note: &str, found: &str) -> ValueError {
        let Self { ty, path, .. } = self;
        ValueError(format!("{path}: expected {ty}{note}, found {found}"))
    }

    /// The error that shows the value itself.
    fn mismatch(&self, note: &str) -> ValueError {
        self.error(note, &describe(self.json))
    }

    fn string(&self, note: &str) -> Result<Cow<'a, str>, ValueError> {
        match serde_json::from_str(self.json) {
            Ok(JsonString(content)) => Ok(content),
            Err(_) if !self.json.starts_with('"') => Err(self.mismatch(note)),
            // Half of a surrogate pair is noticed only here. The position in the error is within
            // this string.
            Err(error) => Err(ValueError(format!("not JSON: {error} of {}", self.path))),
        }
    }

    /// Parses the digits themselves, so that none is lost. A 64-bit integer may also be a string,
    /// for languages whose numbers are doubles.
    fn integer<T: FromStr + Display + Copy>(&self, min: T, max: T) -> Result<T, ValueError> {
        let text = match self.ty {
            WitType::S64 | WitType::U64 if self.json.starts_with('"') => self.string("")?,
            _ => self.json.into(),
        };
        let digits = text.strip_prefix('-').unwrap_or(&text).as_bytes();
        if matches!(digits, [] | [b'0', _, ..]) || !digits.iter().all(u8::is_ascii_digit) {
            return Err(self.mismatch(""));
        }
        text.parse()
            .map_err(|_| self.mismatch(&format!(" ({min} to {max})")))
    }

    fn float<T: Into<f64> + Copy>(&self, parsed: Option<T>) -> Result<T, ValueError> {
        match parsed {
            Some(_) if is_rounded_integer(self.json) => {
                Err(self.mismatch(&format!(" ({ROUNDED_INTEGER})")))
            }
            Some(number) if number.into().is_finite() => Ok(number),
            Some(_) => Err(self.mismatch(" within its range")),
            None => Err(self.mismatch("")),
        }
    }

    fn base64(&self) -> Result<Vec<u8>, ValueError> {
        let note = " as base64 text";
        let bytes = STANDARD.decode(self.string(note)?.as_bytes());
        bytes.map_err(|error| self.error(note, &format!("{} ({error})", describe(self.json))))
    }

    /// Reads the name of an enum's case or of a flag.
    fn one_of(&self, names: &NamedItems<String>) -> Result<Cow<'a, str>, ValueError> {
        let name = self.string("")?;
        names.position_of(&name).ok_or_else(|| self.mismatch(""))?;
        Ok(name)
    }

    fn flags(
        &self,
        names: &NamedItems<String>,
        memory: &mut ArgumentMemory,
    ) -> Result<Val, ValueError> {
        let mut set = Vec::new();
        let mut index = 0;
        for_each_child(self.json, |_, json| {
            let ty = self.ty;
            let path = &self.path.index(index);
            let name = owned(Input { json, ty, path }.one_of(names)?, memory)?;
            // a type has at most 32 flags
            if !set.contains(&name) {
                set.push(name);
            }
            index += 1;
            Ok(())
        })?;
        Ok(Val::Flags(set))
    }

    fn list(&self, ty: &WitType, memory: &mut ArgumentMemory) -> Result<Val, ValueError> {
        let mut items = Vec::new();
        let mut index = 0;
        for_each_child(self.json, |_, item| {
            // a growing list may have twice the capacity that it needs
            memory.reserve(VALUE_BYTES)?;
            let item = decode(item, ty, &self.path.index(index), memory)?;
            if memory.keeps_lists {
                items.push(item);
            }
            index += 1;
            Ok(())
        })?;
        Ok(Val::List(items))
    }

    fn tuple(&self, types: &[WitType], memory: &mut ArgumentMemory) -> Result<Val, ValueError> {
        memory.reserve(types.len() * VALUE_BYTES)?;
        let mut items = Vec::with_capacity(types.len());
        for_each_child(self.json, |_, item| {
            let ty = types.get(items.len());
            let ty = ty.ok_or_else(|| self.error("", "more items than that"))?;
            items.push(decode(item, ty, &self.path.index(items.len()), memory)?);
            Ok(())
        })?;
        if items.len() < types.len() {
            return Err(self.error("", &format!("only {} items", items.len())));
        }
        Ok(Val::Tuple(items))
    }

    fn record(
        &self,
        fields: &NamedItems<(String, WitType)>,
        memory: &mut ArgumentMemory,
    ) -> Result<Val, ValueError> {
        let values = decode_members(self.json, fields, self.path, memory)?;
        let mut record = Vec::with_capacity(values.len());
        for ((name, _), value) in fields.iter().zip(values) {
            record.push((owned(name.into(), memory)?, value));
        }
        Ok(Val::Record(record))
    }

    fn variant(
        &self,
        cases: &NamedItems<(String, Option<WitType>)>,
        memory: &mut ArgumentMemory,
    ) -> Result<Val, ValueError> {
        let find = |name: &str| cases.position_of(name).map(|at| (at, cases[at].1.as_ref()));
        let (index, value) = if self.json.starts_with('"') {
            let (index, payload) = find(&self.string("")?).ok_or_else(|| self.mismatch(""))?;
            if payload.is_some() {
                return Err(self.error("", &format!("{} without its payload", describe(self.json))));
            }
            (index, None)
        } else {
            self.case("", find, memory)?
        };
        let (name, _) = &cases[index];
        Ok(Val::Variant(owned(name.into(), memory)?, value))
    }

    /// Reads an object with exactly one member, which names a case. `find` returns the index and
    /// the payload type of a case. A case without a payload has the value `null`.
    fn case<'t>(
        &self,
        note: &str,
        find: impl Fn(&str) -> Option<(usize, Option<&'t WitType>)>,
        memory: &mut ArgumentMemory,
    ) -> Result<(usize, Option<Box<Val>>), ValueError> {
        if !self.json.starts_with('{') {
            return Err(self.mismatch(note));
        }
        let mut case = None;
        for_each_child(self.json, |name, json| {
            if case.is_some() {
                return Err(self.error(note, "an object with more than one member"));
            }
            let path = self.path.name(name);
            case = Some(match find(name) {
                Some((index, Some(ty))) => (index, Some(decode(json, ty, &path, memory)?.into())),
                Some((index, None)) if json == "null" => (index, None),
                Some(_) => {
                    let found = describe(json);
                    return Err(ValueError(format!("{path}: expected null, found {found}")));
                }
                None => return Err(self.error(note, &format!("the case {:?}", excerpt(name)))),
            });
            Ok(())
        })?;
        case.ok_or_else(|| self.error(note, "an empty object"))
    }
}
