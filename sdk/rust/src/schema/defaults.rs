//! Finds the constant initial values of a class. The host returns them in a query, for the objects
//! that lack the field.

use serde_json::Value as Json;

use crate::json;
use crate::state::State;

/// How many further `Default`s must agree. A random `bool` passes once in 2^32 times.
const SAMPLES: usize = 32;

/// Returns the initial value of each field in order; none if the value must not be declared.
pub(super) fn constants<S: State>() -> Vec<Option<Json>> {
    let sample = || {
        let state = S::initial();
        let fields = state.shared_fields().into_iter();
        Vec::from_iter(fields.map(|(key, field)| (key, field.json())))
    };
    let others = Vec::from_iter(std::iter::repeat_with(sample).take(SAMPLES));
    let constant = |(index, (key, text)): (usize, (&str, Option<String>))| {
        let is_stable = others.iter().all(|other| other[index].1 == text);
        let text = text.filter(|_| is_stable && !S::COMPUTED.contains(&key))?;
        // A time is the same in all samples. It has digits, which no derived default has.
        let can_be_time = text.contains(|c| matches!(c, '1'..='9')) && !S::LITERALS.contains(&key);
        declarable(&text).filter(|_| !can_be_time)
    };
    sample().into_iter().enumerate().map(constant).collect()
}

fn declarable(text: &str) -> Option<Json> {
    let value: Json = json::parse(text.as_bytes()).ok()?;
    // A `Json` rounds an integer above 64 bits, which changes its length. It also sorts keys.
    let is_exact = value.to_string().len() == text.len();
    // The host takes the members of a record's default for defaults of the record's members. Serde
    // does not, so the host would accept a new member with which no stored record can be read.
    let is_record = value.as_object().is_some_and(|members| !members.is_empty());
    (is_exact && !is_record).then_some(value)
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
            json!({ "name": "new", "note": null })
        );
    }
}
