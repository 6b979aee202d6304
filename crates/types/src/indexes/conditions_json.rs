//! Reads `where` and `filter` in the JSON form of a query.

use std::borrow::Cow;
use std::collections::BTreeSet;

use serde_json::value::RawValue;

use crate::error::{Code, Problem, excerpt};
use crate::json::JsonMembers;
use crate::limits::FILTER_DEPTH_MAX;
use crate::wire::{Condition, ConditionOperator, Filter, FilterKind};

/// The operators in `where` and `filter`, by their names.
const OPERATORS: [(&str, ConditionOperator); 11] = [
    ("eq", ConditionOperator::Equal),
    ("ne", ConditionOperator::NotEqual),
    ("lt", ConditionOperator::Less),
    ("lte", ConditionOperator::AtMost),
    ("gt", ConditionOperator::Greater),
    ("gte", ConditionOperator::AtLeast),
    ("starts_with", ConditionOperator::Prefix),
    ("in", ConditionOperator::In),
    ("has", ConditionOperator::Has),
    ("has_any", ConditionOperator::HasAny),
    ("search", ConditionOperator::Search),
];

/// The members of a filter that hold further filters.
const CONNECTIVES: [&str; 3] = ["$and", "$or", "$not"];

/// Parses `where`, which maps each field to a value or to an object of operators.
pub(super) fn conditions(fields: &RawValue) -> Result<Vec<Condition>, Problem> {
    let mut conditions = Vec::new();
    for (field, wanted) in distinct_members(fields.get().as_bytes(), "`where` of the query")? {
        if CONNECTIVES.contains(&&*field) {
            let detail = format!("`where` has {field}, which no index can serve");
            return Err(invalid(detail).hint("move it into `filter`, or use `in` for one field"));
        }
        add_conditions(&mut conditions, &field, wanted)?;
    }
    Ok(conditions)
}

/// Parses `filter`, which is like `where` with the [`CONNECTIVES`]. `depth` is 1 for the whole
/// filter.
pub(super) fn filter(json: &RawValue, depth: usize) -> Result<Filter, Problem> {
    if depth > FILTER_DEPTH_MAX {
        let detail = format!("the filter has more than {FILTER_DEPTH_MAX} nested levels");
        return Err(invalid(detail));
    }
    let mut all = Filter::default();
    for (name, value) in distinct_members(json.get().as_bytes(), "a filter")? {
        let joined = |kind: FilterKind| {
            let parts: Vec<&RawValue> = serde_json::from_str(value.get())
                .map_err(|_| invalid(format!("{name} must be an array of filters")))?;
            let parts = parts.into_iter().map(|part| filter(part, depth + 1));
            Ok::<_, Problem>(Filter {
                kind: kind as i32,
                conditions: Vec::new(),
                parts: parts.collect::<Result<_, _>>()?,
            })
        };
        match &*name {
            "$and" => all.parts.push(joined(FilterKind::All)?),
            "$or" => all.parts.push(joined(FilterKind::Any)?),
            "$not" => all.parts.push(Filter {
                kind: FilterKind::NotAll as i32,
                ..filter(value, depth + 1)?
            }),
            field => add_conditions(&mut all.conditions, field, value)?,
        }
    }
    Ok(all)
}

/// Parses what is wanted of one field. An operator can repeat, as in `{"ne": "a", "ne": "b"}`, and
/// an object must then meet each of these conditions.
fn add_conditions(
    conditions: &mut Vec<Condition>,
    field: &str,
    wanted: &RawValue,
) -> Result<(), Problem> {
    let wanted = wanted.get();
    if wanted.starts_with('[') {
        let connective = format!("${}", field.to_lowercase());
        let advice = if CONNECTIVES.contains(&&*connective) {
            format!("write {connective} in `filter`")
        } else {
            "write {\"in\": [...]} for alternatives, or `has` for an element".to_owned()
        };
        let field = excerpt(field);
        let detail = format!("the condition for {field} has a list or a record; {advice}");
        return Err(invalid(detail));
    }
    if !wanted.starts_with('{') {
        let equal = Condition::from_json(field, ConditionOperator::Equal, wanted)?;
        conditions.push(equal);
        return Ok(());
    }

    let subject = format!("the condition for {}", excerpt(field));
    let comparisons = members(wanted.as_bytes(), &subject)?;
    if comparisons.is_empty() {
        // It would match all objects, which is rarely what its author meant.
        return Err(operator_error(&subject, "no operator"));
    }
    for (name, value) in comparisons {
        let Some((_, operator)) = OPERATORS.iter().find(|(known, _)| *known == name) else {
            let fault = format!("the unknown operator {:?}", excerpt(&name));
            return Err(operator_error(&subject, &fault));
        };
        conditions.push(Condition::from_json(field, *operator, value.get())?);
    }
    Ok(())
}

fn operator_error(subject: &str, fault: &str) -> Problem {
    let names = OPERATORS.map(|(name, _)| name).join(", ");
    invalid(format!("{subject} has {fault}; the operators are {names}"))
        .hint("write an operator as in {\"gte\": 5}, and a member of a record as \"address#/city\"")
}

/// The members of a JSON object in their order, with unparsed values.
type Members<'a> = Vec<(Cow<'a, str>, &'a RawValue)>;

/// Parses a JSON object. `subject` names the object in errors.
fn members<'a>(json: &'a [u8], subject: &str) -> Result<Members<'a>, Problem> {
    match serde_json::from_slice(json) {
        Ok(JsonMembers(members)) => Ok(members),
        Err(error) if error.is_data() && !json.trim_ascii_start().starts_with(b"{") => {
            Err(invalid(format!("{subject} must be a JSON object")))
        }
        Err(error) => Err(invalid(format!("{subject} is malformed: {error}"))),
    }
}

/// Like [`members`], but a repeated name is an error: parsers disagree about which value counts.
pub(super) fn distinct_members<'a>(json: &'a [u8], subject: &str) -> Result<Members<'a>, Problem> {
    let members = members(json, subject)?;
    let mut seen = BTreeSet::new();
    if let Some((name, _)) = members.iter().find(|(name, _)| !seen.insert(name.clone())) {
        return Err(invalid(format!(
            "{subject} has the member {:?} twice",
            excerpt(name)
        )));
    }
    Ok(members)
}

fn invalid(detail: String) -> Problem {
    Problem::new(Code::Invalid, detail)
}
