//! Where a JSON value has parts that a language has other types for.

use oprc_types::wit_types::WitType;

/// The rule by which a generated client converts a value of type `ty` from its JSON form, as a
/// literal of Python and TypeScript. `None` if the JSON form is the value.
///
/// The rule is `"bytes"`, or `"integer"` for 64-bit integers if `has_big_integers`. For other
/// types, it is an object with the rules of the members: by name, by position, or `each` for all
/// items of a list.
pub(super) fn json_rule(ty: &WitType, has_big_integers: bool) -> Option<String> {
    let rule = |ty: &WitType| json_rule(ty, has_big_integers);
    let named = |name: &str, ty: Option<&WitType>| Some(format!("\"{name}\": {}", rule(ty?)?));
    let members: Vec<String> = match ty {
        WitType::Bytes => return Some("\"bytes\"".to_owned()),
        WitType::S64 | WitType::U64 if has_big_integers => return Some("\"integer\"".to_owned()),
        WitType::Option(some) if !some.is_option() => return rule(some),
        WitType::Option(some) => named("some", Some(some)).into_iter().collect(),
        WitType::List(item) => named("each", Some(item)).into_iter().collect(),
        WitType::Tuple(types) => {
            let items = types.iter().enumerate();
            items
                .filter_map(|(position, ty)| Some(format!("{position}: {}", rule(ty)?)))
                .collect()
        }
        WitType::Record(fields) => fields
            .iter()
            .filter_map(|(name, ty)| named(name, Some(ty)))
            .collect(),
        WitType::Variant(cases) => cases
            .iter()
            .filter_map(|(name, ty)| named(name, ty.as_ref()))
            .collect(),
        WitType::Result(ok, err) => [named("ok", ok.as_deref()), named("err", err.as_deref())]
            .into_iter()
            .flatten()
            .collect(),
        _ => return None,
    };
    if members.is_empty() {
        None
    } else {
        Some(format!("{{{}}}", members.join(", ")))
    }
}
