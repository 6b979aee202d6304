//! Finds the constant initial values of fields, and the constant defaults of members. An index and
//! a query use them for the objects that lack the field or the member.

use serde_json::{Map, Value as Json};

use super::leaves::Leaves;
use super::notes::{self, Note, is_spelling};
use crate::json;
use crate::state::State;

type Definitions = Map<String, Json>;

/// How many further `Default`s must agree. A random `bool` passes once in 2^32 times.
const SAMPLES: usize = 32;

/// The initial value of a field.
pub(super) enum Initial {
    Constant(Json),
    /// It can differ between two calls, or a schema cannot hold it exactly.
    Computed,
    /// The field is a map or a list, or its initial value cannot be stored.
    Unstored,
}

/// Returns the initial value of each field in order.
pub(super) fn of_fields<S: State>() -> Vec<Initial> {
    let sample = || {
        let state = S::initial();
        let fields = state.shared_fields().into_iter();
        Vec::from_iter(fields.map(|(key, field)| (key, field.storable())))
    };
    let others = Vec::from_iter(std::iter::repeat_with(sample).take(SAMPLES));
    let initial = |(index, (key, text)): (usize, (&str, Option<String>))| {
        let is_stable = others.iter().all(|other| other[index].1 == text);
        let Some(text) = text else {
            return Initial::Unstored;
        };
        let is_constant = is_stable
            && !S::COMPUTED.contains(&key)
            && (S::LITERALS.contains(&key) || !can_be_time(&text));
        let constant = declarable(&text).filter(|_| is_constant);
        constant.map_or(Initial::Computed, Initial::Constant)
    };
    sample().into_iter().enumerate().map(initial).collect()
}

/// A time is the same in all samples. It has digits, which no derived default has.
fn can_be_time(json: &str) -> bool {
    json.contains(|c| matches!(c, '1'..='9'))
}

fn declarable(text: &str) -> Option<Json> {
    let value: Json = json::parse(text.as_bytes()).ok()?;
    // A `Json` rounds an integer above 64 bits, which changes its length. It also sorts keys.
    (value.to_string().len() == text.len()).then_some(value)
}

/// Returns the named types that `generate` returns, with only exact defaults of members. `schemars`
/// declares the value that it has got from one call, also if that value is random. Such a member
/// gets the keyword `computedDefault` instead.
pub(super) fn with_exact_members(generate: impl Fn() -> Definitions) -> Definitions {
    let mut definitions = generate();
    let first = member_defaults(&mut definitions);
    let mut is_stable = vec![true; first.len()];
    for _ in 0..if first.is_empty() { 0 } else { SAMPLES } {
        let other = member_defaults(&mut generate());
        for (index, is_stable) in is_stable.iter_mut().enumerate() {
            *is_stable &= other.get(index) == first.get(index);
        }
    }

    let (original, mut is_stable) = (definitions.clone(), is_stable.into_iter());
    for_each_member(&mut definitions, &mut |owner, key, member| {
        let notes = notes::of(owner);
        let sample = member.as_object_mut().and_then(|it| it.remove("default"));
        let has_sample = sample.is_some();
        let exact = match sample {
            Some(sample) => (is_stable.next() == Some(true) && is_constant(&notes, key, &sample))
                .then(|| as_stored(sample, member)),
            None => omitted(&notes, key, &Leaves::of(member, &original)),
        };
        let Json::Object(member) = member else { return };
        if let Some(default) = exact {
            member.insert("default".to_owned(), default);
        } else if has_sample {
            member.insert("computedDefault".to_owned(), true.into());
        }
    });
    definitions
}

fn member_defaults(definitions: &mut Definitions) -> Vec<Json> {
    let mut defaults = Vec::new();
    for_each_member(definitions, &mut |_, _, member| {
        defaults.extend(member.get("default").cloned());
    });
    defaults
}

/// Calls `visit` with the name of a type, and the key and the schema of one of its members.
fn for_each_member(definitions: &mut Definitions, visit: &mut dyn FnMut(&str, &str, &mut Json)) {
    for (owner, schema) in definitions {
        notes::walk(schema, &mut |record, _| {
            let members = record.get_mut("properties").and_then(Json::as_object_mut);
            for (key, member) in members.into_iter().flatten() {
                visit(owner, key, member);
            }
        });
    }
}

fn is_constant(notes: &[&Note], key: &str, sample: &Json) -> bool {
    let is_literal = |it: &&Note| matches!(it, Note::LiteralDefault(own) if is_spelling(own, key));
    let is_computed =
        |it: &&Note| matches!(it, Note::ComputedDefault(own) if is_spelling(own, key));
    !notes.iter().any(is_computed)
        && (notes.iter().any(is_literal) || !can_be_time(&sample.to_string()))
}

/// `schemars` widens an `f32` to an `f64`, which has other digits than the stored number.
fn as_stored(sample: Json, member: &Json) -> Json {
    let single = sample.as_f64().filter(|_| member["format"] == "float");
    let stored = single.and_then(|it| (it as f32).to_string().parse::<f64>().ok());
    stored.map_or(sample, Json::from)
}

/// Returns the default of a member that is not stored while it has that value.
fn omitted(notes: &[&Note], key: &str, member: &Leaves<'_>) -> Option<Json> {
    let mut defaults = notes.iter().filter_map(|note| match note {
        Note::OmittedDefault(own, json) if is_spelling(own, key) => Some(json),
        _ => None,
    });
    let (Some(json), None) = (defaults.next(), defaults.next()) else {
        return None;
    };
    let default: Json = json.parse().ok()?;
    let (Some(variant), Some(cases)) = (default.as_str(), member.cases()) else {
        return Some(default);
    };
    let is_it = |case: &&Json| case.as_str().is_some_and(|it| is_spelling(variant, it));
    cases.into_iter().find(is_it).cloned()
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher as _, RandomState};
    use std::time::SystemTime;

    use serde_json::json;

    use crate::schema::state_schema;
    use crate::{FieldMap, Lazy};

    /// The macro does not read the `Default` of a test, so only the values decide here.
    #[oprc::class]
    struct Account {
        name: String,
        note: Lazy<Option<String>>,
        is_in_trial: bool,
        day: u64,
        huge: u128,
        pair: Lazy<crate::Json>,
        entries: FieldMap<u8>,
        lowest: f64,
    }

    impl Default for Account {
        fn default() -> Self {
            Self {
                name: "new".to_owned(),
                note: Lazy::default(),
                is_in_trial: RandomState::new().hash_one(0) > u64::MAX / 2,
                day: SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() / 86_400,
                huge: 25_000_000_000_000_000_007,
                pair: json!({ "a": "b" }).into(),
                entries: FieldMap::new(),
                lowest: f64::INFINITY,
            }
        }
    }

    #[test]
    fn only_constants_are_declared() {
        let schema = state_schema::<Account>();
        let properties = schema["properties"].as_object().unwrap().iter();
        let defaults = properties.filter_map(|(key, it)| Some((key, it.get("default")?.clone())));
        assert_eq!(
            crate::Json::from_iter(defaults),
            json!({ "name": "new", "note": null, "pair": { "a": "b" } })
        );
        assert_eq!(
            schema["computedFields"],
            json!(["is_in_trial", "day", "huge"])
        );
    }
}
