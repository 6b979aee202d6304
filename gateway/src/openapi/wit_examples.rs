//! Generates example values for WIT types.

use oprc_types::catalog::Param;
use oprc_types::wit_types::WitType;
use serde_json::{Map, Value, json};

/// Example arguments by parameter name; `None` if a type cannot be parsed.
pub(super) fn example_arguments(params: &[Param]) -> Option<Value> {
    let members = params
        .iter()
        .map(|Param { name, ty }| Some((name.clone(), example(&WitType::parse(ty).ok()?))));
    members
        .collect::<Option<Map<String, Value>>>()
        .map(Value::Object)
}

fn example(ty: &WitType) -> Value {
    match ty {
        WitType::Bool => json!(true),
        WitType::S8
        | WitType::U8
        | WitType::S16
        | WitType::U16
        | WitType::S32
        | WitType::U32
        | WitType::S64
        | WitType::U64 => json!(1),
        WitType::F32 | WitType::F64 => json!(0.5),
        WitType::Char => json!("a"),
        WitType::String => json!("text"),
        WitType::Bytes => json!("AAEC"),
        WitType::Json => json!({}),
        WitType::List(item) => json!([example(item)]),
        WitType::Record(fields) => fields
            .iter()
            .map(|(name, ty)| (name.clone(), example(ty)))
            .collect(),
        WitType::Tuple(types) => types.iter().map(example).collect(),
        WitType::Variant(cases) => match cases.first() {
            Some((name, Some(payload))) => json!({ name: example(payload) }),
            first => json!(first.map(|(name, _)| name)),
        },
        WitType::Enum(names) => json!(names.first()),
        WitType::Option(some) if some.is_option() => json!({ "some": example(some) }),
        WitType::Option(some) => example(some),
        WitType::Result(ok, _) => json!({ "ok": ok.as_deref().map(example) }),
        WitType::Flags(names) => names.iter().take(1).cloned().collect(),
    }
}
