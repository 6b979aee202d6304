//! Dependencies on a range of values. An event does not tell the order of an index, so a value is
//! outside of a range only if it is outside in every order.

use std::cmp::Ordering;

use crate::catalog::{Collation, FieldRule};
use crate::indexes::{IndexField, value_keys};
use crate::read_set::Dependency;
use crate::scalar::Scalar;

/// A longer value bounds no range, because an index compares only the beginning of a text.
const BOUND_BYTES_MAX: usize = 64;

impl Dependency {
    /// Whether a field with these bytes may be in this range of [`DependencyKind::Values`].
    pub fn has_value(&self, field: &[u8]) -> bool {
        let value = Scalar::of_field(field, IndexField::parse(&self.subject).pointer());
        let is_beyond = |bound: &str, side| {
            let other = Scalar::of_field(bound.as_bytes(), "");
            !bound.is_empty() && certain_order(&value, &other) == Some(side)
        };
        !is_beyond(&self.term, Ordering::Less) && !is_beyond(&self.end, Ordering::Greater)
    }
}

/// The JSON of a value that can bound a range; otherwise the empty text.
pub(super) fn bound_of(value: &Scalar<'_>) -> String {
    let json = match value {
        Scalar::Number(number) => (*number).to_owned(),
        Scalar::Text(text) => serde_json::Value::from(&**text).to_string(),
        _ => String::new(),
    };
    Some(json)
        .filter(|json| json.len() <= BOUND_BYTES_MAX)
        .unwrap_or_default()
}

/// The order of two values of one type, if it is the same in each index that they can be in.
fn certain_order(value: &Scalar<'_>, other: &Scalar<'_>) -> Option<Ordering> {
    let keys = |is_time, collation: Option<Collation>| {
        let rule = collation.map(|collation| FieldRule {
            collation: collation as i32,
            ..FieldRule::default()
        });
        let field = IndexField {
            is_time,
            rule: rule.as_ref(),
            ..IndexField::ascending("")
        };
        [value, other].map(|scalar| {
            let mut key = Vec::new();
            value_keys::push_value(&mut key, field, scalar);
            key
        })
    };
    let order = |[left, right]: &[Vec<u8>; 2]| (left[0] == right[0]).then(|| left.cmp(right));
    let plain = order(&keys(false, None))?;
    let times = keys(true, None);
    let are_no_times = times.iter().all(|key| key[0] == value_keys::NULL);
    let with_rules = [
        keys(true, Some(Collation::Utf8)),
        keys(false, Some(Collation::Utf16)),
        keys(false, Some(Collation::Decimal)),
    ];
    let agrees = |keys: &[Vec<u8>; 2]| order(keys) == Some(plain);
    ((are_no_times || agrees(&times)) && with_rules.iter().all(agrees)).then_some(plain)
}
