//! Finds the keyword `order` of each stored type, by which an index sorts like `PartialOrd`.
//!
//! Three sources tell the order. The schema identifies decimals and times. The [`notes`] say which
//! of the crate's types derive their order. For the type of a field itself, the SDK also has the
//! `PartialOrd`: it sorts all variants of an enum, and tests other types with [`samples`]. An order
//! that remains unknown is `"none"`.

use std::any::TypeId;
use std::cmp::Ordering;

use schemars::SchemaGenerator;
use serde_json::{Map, Value as Json};

use super::leaves::Leaves;
use super::notes::{self, Note, is_spelling};
use super::samples::{self, Collation, Fit};
use crate::traits::Comparer;
use crate::value::Value;

type Definitions = Map<String, Json>;

const NONE: &str = "none";
/// The beginning of the pattern that `schemars` gives to `Decimal` and `BigDecimal`.
const DECIMAL_PATTERN: &str = r"^-?\d+(\.\d+)?";
/// The formats of the dates and times of `chrono` and `jiff`.
const TIME_FORMATS: [&str; 4] = ["date", "date-time", "partial-date-time", "zoned-date-time"];
const UNORDERED_FORMATS: [&str; 5] = ["bytes", "duration", "ip", "ipv4", "ipv6"];

/// Adds `order` to the schema of a field.
pub(super) fn add_to_field(field: &mut Json, comparer: Option<Comparer>, named: &Definitions) {
    add_to_parts(field, named);
    if let Some(order) = order_of(field, comparer, named) {
        field["order"] = order;
    }
}

/// Adds `order` to the members, entries and elements that are written inside a schema. A named type
/// gets none itself, because the host would prefer that keyword to the keyword of a field.
pub(super) fn add_to_parts(schema: &mut Json, named: &Definitions) {
    notes::walk(schema, &mut |part, is_part| {
        if is_part && let Some(order) = order_of(&part.clone().into(), None, named) {
            part.insert("order".to_owned(), order);
        }
    });
}

/// Whether the order that a member of the type `T` gets in the schema is the order of `T`. Only a
/// query has the `PartialOrd` of a member.
pub(crate) fn is_order_of_member<T: Value + PartialOrd>() -> bool {
    if TypeId::of::<T>() == TypeId::of::<String>() || !std::any::type_name::<T>().contains("::") {
        return true;
    }
    let mut generator = SchemaGenerator::default();
    let schema = generator.subschema_for::<T>().into();
    let order = |comparer| order_of(&schema, comparer, generator.definitions());
    order(None) == order(Some(Comparer::of::<T>()))
}

/// Returns none for a type that needs no keyword.
fn order_of(schema: &Json, comparer: Option<Comparer>, named: &Definitions) -> Option<Json> {
    let leaves = Leaves::of(schema, named);
    let kinds = leaves.kinds();
    let is_compound = |kind: &&str| matches!(*kind, "array" | "object");
    if leaves.has_order || kinds.iter().all(is_compound) {
        return None;
    }

    // A type with `#[serde(transparent)]` has no name in the schema.
    let path = comparer.map_or("", |it| (it.type_name)());
    let inlined = path
        .split(['<', '>'])
        .filter_map(|it| it.rsplit("::").next());
    let names = leaves.names.iter().copied().chain(inlined);
    let notes = Vec::from_iter(names.flat_map(notes::of));

    let cases = leaves.cases();
    if let Some(cases) = cases.as_ref().filter(|_| kinds[0] == "string") {
        let sorted = match comparer {
            Some(comparer) => sorted_by(comparer, cases),
            None => sorted_as_noted(&notes, cases),
        };
        return Some(sorted.map_or(NONE.into(), |it| it.into_iter().cloned().collect()));
    }
    let declared = match leaves.schemas[..] {
        [only] if !notes.contains(&&Note::UnknownOrder) => declared(only, kinds[0]),
        _ => None,
    };
    let collation = match comparer {
        Some(comparer) => declared.and_then(|it| tested(it, comparer, &notes)),
        None => declared,
    };
    match collation {
        Some(Collation::Number | Collation::Text) => None,
        Some(Collation::Decimal) => Some("decimal".into()),
        Some(Collation::Time) => Some("time".into()),
        None => Some(NONE.into()),
    }
}

/// Returns the order that a schema without alternatives suggests.
fn declared(schema: &Json, kind: &str) -> Option<Collation> {
    let format = schema["format"].as_str().unwrap_or_default();
    let pattern = schema["pattern"].as_str().unwrap_or_default();
    if pattern.starts_with(DECIMAL_PATTERN) && schema["type"][1] == "number" {
        Some(Collation::Decimal)
    } else if kind != "string" {
        Some(Collation::Number)
    } else if TIME_FORMATS.contains(&format) {
        Some(Collation::Time)
    } else {
        (!UNORDERED_FORMATS.contains(&format)).then_some(Collation::Text)
    }
}

/// Returns the order with which the type's `PartialOrd` agrees.
fn tested(declared: Collation, comparer: Comparer, notes: &[&Note]) -> Option<Collation> {
    let fit = samples::fit(declared, comparer);
    if fit == Fit::Agrees {
        return Some(declared);
    }
    // With `#[schemars(with = "String")]`, the schema of a number or a time is that of any text.
    if declared == Collation::Text && (comparer.stored)(&"a".into()).is_none() {
        let mut others = [Collation::Decimal, Collation::Time].into_iter();
        if let Some(other) = others.find(|it| samples::fit(*it, comparer) == Fit::Agrees) {
            return Some(other);
        }
    }
    let is_known = declared != Collation::Text || notes.contains(&&Note::Newtype);
    (fit == Fit::Untested && is_known).then_some(declared)
}

/// Sorts the variants of an enum; none if two of them are equal or cannot be compared.
fn sorted_by<'s>(comparer: Comparer, cases: &[&'s Json]) -> Option<Vec<&'s Json>> {
    let is_less = |left, right| (comparer.compare)(left, right) == Some(Ordering::Less);
    let mut sorted: Vec<&Json> = Vec::new();
    // `sort_by` can panic if the order is not total.
    for case in cases {
        sorted.insert(sorted.partition_point(|it| is_less(it, case)), case);
    }
    let is_total = sorted.is_sorted_by(|left, right| is_less(left, right));
    is_total.then_some(sorted)
}

/// Sorts the variants of an enum as its source lists them; none unless the enum derives its order.
fn sorted_as_noted<'s>(notes: &[&Note], cases: &[&'s Json]) -> Option<Vec<&'s Json>> {
    let mut orders = notes.iter().filter_map(|note| match note {
        Note::Ascending(names) if names.len() == cases.len() => Some(names),
        _ => None,
    });
    let (Some(names), None) = (orders.next(), orders.next()) else {
        return None;
    };
    let case_of = |name: &&str| {
        let is_it = |case: &&&Json| case.as_str().is_some_and(|it| is_spelling(name, it));
        let mut found = cases.iter().filter(is_it);
        found.next().copied().filter(|_| found.next().is_none())
    };
    let is_derived = !notes.contains(&&Note::UnknownOrder);
    let sorted: Option<_> = names.iter().map(case_of).collect();
    sorted.filter(|_| is_derived)
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;
    use std::net::{IpAddr, SocketAddr};
    use std::num::NonZeroU32;
    use std::path::PathBuf;

    use schemars::JsonSchema;
    use serde::{Deserialize, Serialize};
    use serde_json::json;

    use super::*;
    use crate::schema::state_schema;
    use crate::{Bytes, FieldMap, Lazy};

    #[derive(PartialEq, PartialOrd, Serialize, Deserialize, JsonSchema)]
    enum Level {
        /// `schemars` lists a variant with a comment last.
        Low = 1,
        High = 3,
        Medium = 2,
    }

    #[derive(Serialize, Deserialize, JsonSchema)]
    enum Colour {
        Red,
        Green,
    }

    #[oprc::class]
    #[derive(Default)]
    struct Sorted {
        level: Lazy<Option<Level>>,
        levels: FieldMap<Level>,
        colour: Option<Colour>,
        bytes: Bytes,
        address: Option<IpAddr>,
        socket: Option<SocketAddr>,
        path: PathBuf,
        reversed: Reverse<u8>,
        count: Option<NonZeroU32>,
        letter: char,
        flag: bool,
        name: String,
    }

    #[test]
    fn order_of_a_field_is_that_of_its_type() {
        let schema = state_schema::<Sorted>();
        let properties = schema["properties"].as_object().unwrap().iter();
        let orders = properties.filter_map(|(key, it)| Some((key, it.get("order")?.clone())));
        let levels = ["Low", "Medium", "High"];
        let expected = json!({
            "level": levels, "levels/*": levels, "colour": NONE, "bytes": NONE, "address": NONE,
            "socket": NONE, "path": NONE, "reversed": NONE,
        });
        assert_eq!(Json::from_iter(orders), expected);
        // A deployment recognizes a narrower type by these keywords.
        assert_eq!(schema["properties"]["count"]["minimum"], 1);
        assert_eq!(schema["properties"]["letter"]["maxLength"], 1);
    }

    #[test]
    fn query_notices_a_member_that_sorts_differently() {
        assert!(is_order_of_member::<Option<String>>() && is_order_of_member::<NonZeroU32>());
        assert!(!is_order_of_member::<Reverse<u8>>() && !is_order_of_member::<SocketAddr>());
    }
}
