//! Converts JSON to WIT values, guided by the type. This file has the types that consist of others; `json_to_wit_scalar.rs` has the
//! rest.

use oprc_types::float::parse_float;
use oprc_types::wit_types::NamedItems;
use wasmtime::component::Val;

use super::argument_memory::ALLOCATION_BYTES;
use super::error::ValueError;
use super::json_reader::{JsonReader, ValueKind, excerpt};
use super::json_to_wit_scalar::{
    VALUE_BYTES, bytes, character, expect, float, integer, text, type_error,
};
use super::path::ValuePath;
use super::wit_types::WitType;

/// Reads the next value as type `ty`. `path` leads to the value.
///
/// # Errors
/// If the value is not of the type, or the arguments exceed their memory limit.
pub(super) fn decode(
    reader: &mut JsonReader<'_>,
    ty: &WitType,
    path: &ValuePath<'_>,
) -> Result<Val, ValueError> {
    reader.reserve(VALUE_BYTES)?;
    match ty {
        WitType::Bool => {
            expect(reader, ValueKind::Bool, ty, path)?;
            Ok(Val::Bool(reader.boolean()?))
        }
        WitType::S8 => integer(reader, ty, path, Val::S8),
        WitType::U8 => integer(reader, ty, path, Val::U8),
        WitType::S16 => integer(reader, ty, path, Val::S16),
        WitType::U16 => integer(reader, ty, path, Val::U16),
        WitType::S32 => integer(reader, ty, path, Val::S32),
        WitType::U32 => integer(reader, ty, path, Val::U32),
        WitType::S64 => integer(reader, ty, path, Val::S64),
        WitType::U64 => integer(reader, ty, path, Val::U64),
        WitType::F32 => float(reader, ty, path, |text| {
            parse_float(text)
                .filter(|f: &f32| f.is_finite())
                .map(Val::Float32)
        }),
        WitType::F64 => float(reader, ty, path, |text| {
            parse_float(text)
                .filter(|f: &f64| f.is_finite())
                .map(Val::Float64)
        }),
        WitType::Char => character(reader, ty, path),
        WitType::String => {
            let text = text(reader, ty, path)?;
            reader.reserve(text.len() + ALLOCATION_BYTES)?;
            Ok(Val::String(text.into_owned()))
        }
        WitType::Bytes => bytes(reader, ty, path),
        WitType::List(item) => list(reader, ty, item, path),
        WitType::Tuple(types) => tuple(reader, ty, types, path),
        WitType::Record(fields) => record(reader, ty, fields, path),
        WitType::Option(some) => option(reader, ty, some, path),
        WitType::Variant(cases) => variant(reader, ty, cases, path),
        WitType::Enum(names) => {
            let name = text(reader, ty, path)?;
            reader.reserve(name.len() + ALLOCATION_BYTES)?;
            let index = name_index(&name, names, ty, path)?;
            Ok(Val::Enum(names[index].clone()))
        }
        WitType::Flags(names) => flags(reader, ty, names, path),
        WitType::Result(ok, err) => result(reader, ty, ok.as_deref(), err.as_deref(), path),
    }
}

fn list(
    reader: &mut JsonReader<'_>,
    ty: &WitType,
    item: &WitType,
    path: &ValuePath<'_>,
) -> Result<Val, ValueError> {
    expect(reader, ValueKind::Array, ty, path)?;
    reader.enter(b'[')?;
    let mut items = Vec::new();
    let mut first = true;
    while reader.next_item(&mut first, b']')? {
        // a growing list may have twice the capacity that it needs
        reader.reserve(VALUE_BYTES)?;
        items.push(decode(reader, item, &path.index(items.len()))?);
    }
    Ok(Val::List(items))
}

fn tuple(
    reader: &mut JsonReader<'_>,
    ty: &WitType,
    types: &[WitType],
    path: &ValuePath<'_>,
) -> Result<Val, ValueError> {
    expect(reader, ValueKind::Array, ty, path)?;
    reader.enter(b'[')?;
    reader.reserve(types.len() * VALUE_BYTES)?;
    let mut items = Vec::with_capacity(types.len());
    let mut first = true;
    while reader.next_item(&mut first, b']')? {
        let item = types
            .get(items.len())
            .ok_or_else(|| type_error(ty, path, "", "more items than that"))?;
        items.push(decode(reader, item, &path.index(items.len()))?);
    }
    if items.len() < types.len() {
        return Err(type_error(
            ty,
            path,
            "",
            &format!("only {} items", items.len()),
        ));
    }
    Ok(Val::Tuple(items))
}

fn record(
    reader: &mut JsonReader<'_>,
    ty: &WitType,
    fields: &NamedItems<(String, WitType)>,
    path: &ValuePath<'_>,
) -> Result<Val, ValueError> {
    expect(reader, ValueKind::Object, ty, path)?;
    // each record value owns a copy of the field names
    let name_bytes: usize = fields
        .iter()
        .map(|(name, _)| size_of::<String>() + name.len() + ALLOCATION_BYTES)
        .sum();
    reader.reserve(name_bytes)?;
    let values = object_members(reader, fields, Some(path), "field")?;
    let named = fields
        .iter()
        .zip(values)
        .map(|((name, _), value)| (name.clone(), value));
    Ok(Val::Record(named.collect()))
}

/// Reads an object with the given fields, in any order, and returns the values in the order of `fields`. Only options may be
/// absent. Arguments of a call have no `path`. `kind` names a member in errors: `field` or `parameter`.
pub(super) fn object_members(
    reader: &mut JsonReader<'_>,
    fields: &NamedItems<(String, WitType)>,
    path: Option<&ValuePath<'_>>,
    kind: &str,
) -> Result<Vec<Val>, ValueError> {
    let path_to =
        |name: &str| path.map_or_else(|| name.to_owned(), |path| path.name(name).to_string());
    // absent options take memory too
    reader.reserve(fields.len() * VALUE_BYTES)?;
    let mut values: Vec<Option<Val>> = fields.iter().map(|_| None).collect();
    reader.enter(b'{')?;
    let mut first = true;
    while reader.next_item(&mut first, b'}')? {
        let name = reader.member_name()?;
        let Some(index) = fields.position_of(&name) else {
            return Err(ValueError(format!(
                "{}: unknown {kind}, {}",
                path_to(&excerpt(&name)),
                expected_names(fields)
            )));
        };
        if values[index].is_some() {
            return Err(ValueError(format!("{}: duplicate {kind}", path_to(&name))));
        }
        let inner = path.map_or_else(
            || ValuePath::root(&fields[index].0),
            |path| path.name(&fields[index].0),
        );
        values[index] = Some(decode(reader, &fields[index].1, &inner)?);
    }
    let complete = fields
        .iter()
        .zip(values)
        .map(|((name, ty), value)| match value {
            Some(value) => Ok(value),
            None if ty.is_option() => Ok(Val::Option(None)),
            None => Err(ValueError(format!(
                "{}: missing, expected {ty}",
                path_to(name)
            ))),
        });
    complete.collect()
}

fn expected_names(fields: &[(String, WitType)]) -> String {
    let names: Vec<_> = fields
        .iter()
        .map(|(name, ty)| format!("{name}: {ty}"))
        .collect();
    if names.is_empty() {
        "expected none".into()
    } else {
        format!("expected {}", names.join(", "))
    }
}

/// Reads `null` or the value. If the value is itself an option, it is written `{"some": ...}`, so that `some(none)` differs
/// from `none`.
fn option(
    reader: &mut JsonReader<'_>,
    ty: &WitType,
    some: &WitType,
    path: &ValuePath<'_>,
) -> Result<Val, ValueError> {
    if reader.peek_kind() == ValueKind::Null {
        reader.null()?;
        return Ok(Val::Option(None));
    }
    if !some.is_option() {
        return Ok(Val::Option(Some(Box::new(decode(reader, some, path)?))));
    }
    let (_, value) = case_object(reader, ty, path, " as null or {\"some\": ...}", |name| {
        (name == "some").then_some((0, Some(some)))
    })?;
    Ok(Val::Option(value))
}

fn variant(
    reader: &mut JsonReader<'_>,
    ty: &WitType,
    cases: &NamedItems<(String, Option<WitType>)>,
    path: &ValuePath<'_>,
) -> Result<Val, ValueError> {
    if reader.peek_kind() == ValueKind::String {
        let position = reader.next_position();
        let name = reader.string()?;
        reader.reserve(name.len() + ALLOCATION_BYTES)?;
        return match cases.position_of(&name).map(|index| &cases[index]) {
            Some((name, None)) => Ok(Val::Variant(name.clone(), None)),
            Some(_) => Err(type_error(
                ty,
                path,
                "",
                &format!("{} without its payload", reader.describe_at(position)),
            )),
            None => Err(type_error(ty, path, "", &reader.describe_at(position))),
        };
    }
    let payload_type = |name: &str| {
        cases
            .position_of(name)
            .map(|index| (index, cases[index].1.as_ref()))
    };
    let (index, value) = case_object(reader, ty, path, "", payload_type)?;
    Ok(Val::Variant(cases[index].0.clone(), value))
}

fn result(
    reader: &mut JsonReader<'_>,
    ty: &WitType,
    ok: Option<&WitType>,
    err: Option<&WitType>,
    path: &ValuePath<'_>,
) -> Result<Val, ValueError> {
    let (index, value) = case_object(
        reader,
        ty,
        path,
        " as {\"ok\": ...} or {\"err\": ...}",
        |name| match name {
            "ok" => Some((0, ok)),
            "err" => Some((1, err)),
            _ => None,
        },
    )?;
    Ok(Val::Result(if index == 0 { Ok(value) } else { Err(value) }))
}

/// Reads an object with exactly one member, which names a case. `case` returns the index and the payload type of a case. A
/// case without a payload has the value `null`.
fn case_object<'t>(
    reader: &mut JsonReader<'_>,
    ty: &WitType,
    path: &ValuePath<'_>,
    note: &str,
    case: impl Fn(&str) -> Option<(usize, Option<&'t WitType>)>,
) -> Result<(usize, Option<Box<Val>>), ValueError> {
    if reader.peek_kind() != ValueKind::Object {
        return Err(type_error(ty, path, note, &reader.describe_next()));
    }
    reader.enter(b'{')?;
    let mut first = true;
    if !reader.next_item(&mut first, b'}')? {
        return Err(type_error(ty, path, note, "an empty object"));
    }
    let name = reader.member_name()?;
    // the value owns the name of the case and the box of its payload
    reader.reserve(name.len() + 2 * ALLOCATION_BYTES)?;
    let Some((index, payload)) = case(&name) else {
        let found = format!("the case {:?}", excerpt(&name));
        return Err(type_error(ty, path, note, &found));
    };
    let inner = path.name(&name);
    let value = match payload {
        Some(payload) => Some(Box::new(decode(reader, payload, &inner)?)),
        None if reader.peek_kind() == ValueKind::Null => {
            reader.null()?;
            None
        }
        None => {
            return Err(ValueError(format!(
                "{inner}: expected null, found {}",
                reader.describe_next()
            )));
        }
    };
    if reader.next_item(&mut first, b'}')? {
        return Err(type_error(
            ty,
            path,
            note,
            "an object with more than one member",
        ));
    }
    Ok((index, value))
}

/// Returns the position of `name` in the names of an enum or of flags.
fn name_index(
    name: &str,
    names: &NamedItems<String>,
    ty: &WitType,
    path: &ValuePath<'_>,
) -> Result<usize, ValueError> {
    names
        .position_of(name)
        .ok_or_else(|| type_error(ty, path, "", &format!("string {:?}", excerpt(name))))
}

fn flags(
    reader: &mut JsonReader<'_>,
    ty: &WitType,
    names: &NamedItems<String>,
    path: &ValuePath<'_>,
) -> Result<Val, ValueError> {
    expect(reader, ValueKind::Array, ty, path)?;
    reader.enter(b'[')?;
    let mut set: Vec<String> = Vec::new();
    let mut is_set = vec![false; names.len()];
    let mut first = true;
    let mut index = 0;
    while reader.next_item(&mut first, b']')? {
        let path_to_item = path.index(index);
        let name = text(reader, &WitType::String, &path_to_item)?;
        let flag = name_index(&name, names, ty, &path_to_item)?;
        reader.reserve(size_of::<String>() + name.len() + ALLOCATION_BYTES)?;
        if !std::mem::replace(&mut is_set[flag], true) {
            set.push(names[flag].clone());
        }
        index += 1;
    }
    Ok(Val::Flags(set))
}
