//! Properties: values of every type survive a round trip, and the decoder agrees with `serde_json`.

mod fuzz_tests;

use oprc_types::wit_types::NamedItems;
use proptest::prelude::*;
use wasmtime::component::Val;

use super::{from_json, option};
use crate::value::path::ValuePath;
use crate::value::wit_to_json::encode;
use crate::value::wit_types::WitType;

/// A type and a value of it.
fn typed_values() -> impl Strategy<Value = (WitType, Val)> {
    types().prop_flat_map(|ty| {
        let value = values(&ty);
        (Just(ty), value)
    })
}

fn types() -> impl Strategy<Value = WitType> {
    use WitType::{Bool, Bytes, Char, F32, F64, S8, S16, S32, S64, String, U8, U16, U32, U64};
    let plain = prop::sample::select(vec![
        Bool,
        S8,
        U8,
        S16,
        U16,
        S32,
        U32,
        S64,
        U64,
        F32,
        F64,
        Char,
        String,
        Bytes,
        WitType::Json,
        WitType::Enum(NamedItems::new(vec!["a".into(), "b-c".into()])),
        WitType::Flags(NamedItems::new(vec!["r".into(), "w".into(), "x".into()])),
    ]);
    plain.prop_recursive(3, 12, 3, |inner| {
        let maybe = prop::option::of(inner.clone());
        prop_oneof![
            inner
                .clone()
                .prop_filter("a list of u8 is Bytes", |ty| *ty != U8)
                .prop_map(|ty| WitType::List(Box::new(ty))),
            inner.clone().prop_map(option),
            prop::collection::vec(inner.clone(), 1..4).prop_map(WitType::Tuple),
            prop::collection::vec(inner, 1..4).prop_map(|types| WitType::Record(numbered(types))),
            prop::collection::vec(maybe.clone(), 1..4)
                .prop_map(|types| WitType::Variant(numbered(types))),
            (maybe.clone(), maybe)
                .prop_map(|(ok, err)| WitType::Result(ok.map(Box::new), err.map(Box::new))),
        ]
    })
}

fn numbered<T>(items: Vec<T>) -> NamedItems<(String, T)> {
    items
        .into_iter()
        .enumerate()
        .map(|(index, item)| (format!("n-{index}"), item))
        .collect()
}

fn values(ty: &WitType) -> BoxedStrategy<Val> {
    match ty {
        WitType::Json => any::<i128>()
            .prop_map(|number| super::json(&format!("[{number}]")))
            .boxed(),
        WitType::Bool => any::<bool>().prop_map(Val::Bool).boxed(),
        WitType::S8 => any::<i8>().prop_map(Val::S8).boxed(),
        WitType::U8 => any::<u8>().prop_map(Val::U8).boxed(),
        WitType::S16 => any::<i16>().prop_map(Val::S16).boxed(),
        WitType::U16 => any::<u16>().prop_map(Val::U16).boxed(),
        WitType::S32 => any::<i32>().prop_map(Val::S32).boxed(),
        WitType::U32 => any::<u32>().prop_map(Val::U32).boxed(),
        WitType::S64 => any::<i64>().prop_map(Val::S64).boxed(),
        WitType::U64 => any::<u64>().prop_map(Val::U64).boxed(),
        WitType::F32 => any::<f32>().prop_map(Val::Float32).boxed(),
        WitType::F64 => any::<f64>().prop_map(Val::Float64).boxed(),
        WitType::Char => any::<char>().prop_map(Val::Char).boxed(),
        WitType::String => any::<String>().prop_map(Val::String).boxed(),
        WitType::Bytes => prop::collection::vec(any::<u8>().prop_map(Val::U8), 0..6)
            .prop_map(Val::List)
            .boxed(),
        WitType::List(item) => prop::collection::vec(values(item), 0..4)
            .prop_map(Val::List)
            .boxed(),
        WitType::Tuple(types) => types
            .iter()
            .map(values)
            .collect::<Vec<_>>()
            .prop_map(Val::Tuple)
            .boxed(),
        WitType::Record(fields) => {
            let names: Vec<_> = fields.iter().map(|(name, _)| name.clone()).collect();
            let items: Vec<_> = fields.iter().map(|(_, ty)| values(ty)).collect();
            items
                .prop_map(move |items| Val::Record(names.iter().cloned().zip(items).collect()))
                .boxed()
        }
        WitType::Enum(names) => prop::sample::select(names.to_vec())
            .prop_map(Val::Enum)
            .boxed(),
        WitType::Flags(names) => prop::sample::subsequence(names.to_vec(), 0..=names.len())
            .prop_map(Val::Flags)
            .boxed(),
        WitType::Option(some) => prop::option::of(values(some))
            .prop_map(|v| Val::Option(v.map(Box::new)))
            .boxed(),
        WitType::Variant(cases) => {
            let case = prop::sample::select(cases.to_vec());
            case.prop_flat_map(|(name, ty)| {
                payload(ty.as_ref()).prop_map(move |v| Val::Variant(name.clone(), v))
            })
            .boxed()
        }
        WitType::Result(ok, err) => {
            let ok = payload(ok.as_deref()).prop_map(|value| Val::Result(Ok(value)));
            let err = payload(err.as_deref()).prop_map(|value| Val::Result(Err(value)));
            prop_oneof![ok, err].boxed()
        }
    }
}

fn payload(ty: Option<&WitType>) -> BoxedStrategy<Option<Box<Val>>> {
    match ty {
        None => Just(None).boxed(),
        Some(ty) => values(ty).prop_map(|value| Some(Box::new(value))).boxed(),
    }
}

fn is_finite(value: &Val) -> bool {
    match value {
        Val::Float32(f) => f.is_finite(),
        Val::Float64(f) => f.is_finite(),
        Val::List(items) | Val::Tuple(items) => items.iter().all(is_finite),
        Val::Record(fields) => fields.iter().all(|(_, value)| is_finite(value)),
        Val::Variant(_, value) | Val::Option(value) | Val::Result(Ok(value) | Err(value)) => {
            value.as_deref().is_none_or(is_finite)
        }
        _ => true,
    }
}

proptest! {
    #[test]
    fn finite_values_survive_a_round_trip((ty, value) in typed_values()) {
        let mut out = Vec::new();
        match encode(&value, &ty, &mut out, &ValuePath::root("v"), usize::MAX) {
            Ok(()) => {
                let text = String::from_utf8(out).unwrap();
                prop_assert!(serde_json::from_str::<serde_json::Value>(&text).is_ok(), "{}", text);
                prop_assert_eq!(from_json(&ty, &text).unwrap(), value);
            }
            Err(_) => prop_assert!(!is_finite(&value)),
        }
    }

    #[test]
    fn strings_of_serde_json_are_decoded(content in any::<String>()) {
        let text = serde_json::to_string(&content).unwrap();
        prop_assert_eq!(from_json(&WitType::String, &text).unwrap(), Val::String(content));
    }
}
