//! Checks queries and indexes against the state that a class declares. A misspelt field, or a value
//! of another type, would otherwise find nothing without an error.
//!
//! A class that declares no fields is not checked.

use std::sync::Arc;

use serde_json::Value;

use super::definition::IndexField;
use super::parsed_schema::ParsedSchema;
use super::value_keys::is_decimal;
use crate::catalog::{Class, Index, STATE_VERSION_FIELD, StateSchema, StateShape, StoredTypes};
use crate::error::{Code, Problem};
use crate::scalar::Scalar;
use crate::wire::{Aggregates, Condition, ConditionOperator};

/// The JSON types that have an order.
const ORDERED: [&str; 4] = ["boolean", "integer", "number", "string"];
/// The declared fields that an error lists.
const SHOWN_FIELDS_MAX: usize = 32;

/// Checks that a query fits the `state` of the class, or that of its canary.
///
/// # Errors
/// `invalid` with the field.
pub(super) fn check_queried_fields(
    class: &Class,
    state: &DeclaredState,
    conditions: &[Condition],
    order: &[IndexField<'_>],
    returned: &[String],
) -> Result<(), Problem> {
    check_any_version(class, state, |state| {
        for condition in conditions {
            state.check_alternatives(condition)?;
        }
        for field in order {
            let mut own = conditions.iter().filter(|it| it.field == field.path);
            if !own.any(|condition| condition.operator().selects_one_value()) {
                state.check_order(field.path)?;
            }
        }
        returned
            .iter()
            .try_for_each(|key| state.types_of(key).map(drop))
    })
}

/// Calls `check` with the `state` of the class, and after an error with that of its canary.
///
/// # Errors
/// The first error, if both states have one.
pub(super) fn check_any_version(
    class: &Class,
    state: &DeclaredState,
    check: impl Fn(&DeclaredState) -> Result<(), Problem>,
) -> Result<(), Problem> {
    check(state).or_else(|problem| match &class.canary {
        Some(canary) if check(&DeclaredState::new(canary.class.state.as_ref())).is_ok() => Ok(()),
        _ => Err(problem),
    })
}

/// The schema of a class's state.
pub(super) struct DeclaredState(pub(super) Arc<ParsedSchema>);

impl DeclaredState {
    pub(super) fn new(state: Option<&StateShape>) -> Self {
        Self(ParsedSchema::of(state))
    }

    /// Whether a field is declared as a time, or as a list of times. One instant has many texts.
    pub(super) fn has_times_in(&self, path: &str) -> bool {
        self.compared_types(path).is_some_and(|it| it.are_times())
            || self.order_of(path).is_some_and(|order| order == "time")
    }

    /// Whether a field is declared as a string, or as a list of strings.
    pub(super) fn has_strings_in(&self, path: &str) -> bool {
        let types = self.compared_types(path);
        types.is_some_and(|types| types.allows(&["string"]))
    }

    /// The keyword `order` of a field, or of the elements of its list, if all their types agree.
    pub(super) fn order_of(&self, path: &str) -> Option<&Value> {
        let types = self.compared_types(path)?;
        let mut orders = types.orders();
        let first = orders.next()?;
        first.filter(|_| orders.all(|order| order == first))
    }

    /// The types of a field; those of its elements if it is a list.
    fn compared_types(&self, path: &str) -> Option<StoredTypes<'_>> {
        let types = self.types_at(path).ok()?;
        let is_single = types.allows(&ORDERED);
        Some(if is_single { types } else { types.elements() })
    }

    /// Checks that the state has all fields of an index.
    ///
    /// # Errors
    /// `invalid` with the index and the field.
    pub(super) fn check_index(&self, index: &Index) -> Result<(), Problem> {
        for field in index.parsed_fields() {
            let checked = if field.is_words {
                self.check_has_words(field.path)
            } else {
                self.types_at(field.path).map(drop)
            };
            checked.map_err(|mut problem| {
                problem.detail = format!("index {}: {}", index.name, problem.detail);
                problem
            })?;
        }
        Ok(())
    }

    pub(super) fn add_times(&self, index: &mut Index) {
        let added: Vec<_> = index
            .parsed_fields()
            .filter(|field| !field.is_time && self.has_times_in(field.path))
            .map(|field| field.path.to_owned())
            .collect();
        index.times.extend(added);
    }

    /// Checks that the fields of an aggregate have fitting types.
    pub(super) fn check_aggregates(&self, aggregates: &Aggregates) -> Result<(), Problem> {
        for path in &aggregates.group_by {
            self.check_single_values(path, &ORDERED, "cannot be grouped")?;
        }
        for path in &aggregates.sums {
            let types = self.types_at(path)?;
            let is_decimal = types.allows(&["string"])
                && self.order_of(path).is_some_and(|order| order == "decimal");
            if !is_decimal && !types.allows(&["integer", "number"]) {
                let detail = format!("{path} has the type {}, which has no sum", types.text());
                return Err(invalid(detail).hint("add up a field with numbers or decimals"));
            }
        }
        let mut extremes = aggregates.minima.iter().chain(&aggregates.maxima);
        extremes.try_for_each(|path| self.check_order(path))
    }

    /// Checks that a field can hold the id of an object, or a list of ids.
    pub(super) fn check_reference(&self, path: &str) -> Result<(), Problem> {
        self.check_single_values(path, &["string", "integer", "number"], "is not an id")
    }

    /// Checks that a field, or the elements of its list, can have one of these JSON types.
    fn check_single_values(&self, path: &str, kinds: &[&str], fault: &str) -> Result<(), Problem> {
        let types = self.types_at(path)?;
        if types.allows(kinds) || (types.allows(&["array"]) && types.elements().allows(kinds)) {
            return Ok(());
        }
        let detail = format!("{path} has the type {}, which {fault}", types.text());
        Err(invalid(detail).hint("name a member of a record as in \"address#/city\""))
    }

    fn check_alternatives(&self, condition: &Condition) -> Result<(), Problem> {
        if !condition.operator().has_alternatives() {
            return self.check_condition(condition);
        }
        self.types_at(&condition.field)?;
        let alternatives = condition.alternatives();
        alternatives
            .iter()
            .try_for_each(|it| self.check_condition(it))
    }

    fn check_condition(&self, condition: &Condition) -> Result<(), Problem> {
        let Condition { field, value, .. } = condition;
        if condition.is_search() {
            return self.check_has_words(field);
        }
        let types = self.types_at(field)?;
        let mismatch = |what: &str| {
            invalid(format!(
                "{field} has the type {}, which {what}",
                types.text()
            ))
        };
        let is_has = condition.operator() == ConditionOperator::Has;
        let is_list = types.allows(&["array"]);
        if is_has && !is_list {
            return Err(mismatch("is not a list").hint("compare it without `has`"));
        }

        let (noun, kinds): (_, &[&str]) = match condition.scalar() {
            Scalar::Bool(_) => ("boolean", &["boolean"]),
            Scalar::Number(_) => ("number", &["integer", "number"]),
            Scalar::Text(_) => ("text", &["string"]),
            // Any field can be missing.
            _ => return Ok(()),
        };
        let elements = is_has.then(|| types.elements());
        let compared = elements.as_ref().unwrap_or(&types);
        let has_decimals = self.order_of(field).is_some_and(|order| order == "decimal");
        if compared.allows(kinds) || (has_decimals && noun == "number" && is_list == is_has) {
            self.check_value(condition, compared.cases(kinds))
        } else if is_list && !is_has {
            Err(condition.compares_list(field))
        } else if condition.operator() == ConditionOperator::Prefix {
            Err(mismatch("has no prefixes").hint("use a range"))
        } else {
            let hint = if compared.allows(&["string"]) {
                format!("pass a string; in a shell, write '{field}=\"{value}\"'")
            } else if compared.allows(&["boolean"]) {
                "pass true or false, without quotes".to_owned()
            } else {
                "pass a value of the declared type; a number has no quotes or commas".to_owned()
            };
            Err(mismatch(&format!("never has the {noun} {value}")).hint(hint))
        }
    }

    /// Checks a condition whose value has a JSON type of its field. `cases` are all values of the
    /// field with that JSON type, if the field is an enum.
    fn check_value(
        &self,
        condition: &Condition,
        cases: Option<Vec<&Value>>,
    ) -> Result<(), Problem> {
        use ConditionOperator::{Equal, Has, NotEqual, Prefix};

        let field = &condition.field;
        let order = self.order_of(field).unwrap_or(&Value::Null);
        let value = condition.scalar();
        let is_equality = matches!(condition.operator(), Equal | NotEqual | Has);
        if condition.operator() == Prefix {
            if order == "decimal" || order.is_array() {
                let detail = format!("{field} is not ordered as a string, so it has no prefixes");
                return Err(invalid(detail).hint("use a range"));
            }
            return Ok(());
        }
        if !is_equality {
            self.check_order(field)?;
        }
        if let Scalar::Text(text) = &value
            && order == "decimal"
            && !is_decimal(text)
        {
            let detail = format!("{field} has decimals, and {text:?} is not a number");
            return Err(invalid(detail));
        }

        // Any string or number can bound a range, unless only the cases have an order.
        let cases = cases.filter(|cases| !cases.is_empty() && (is_equality || order.is_array()));
        let is_case = |case: &&Value| match &value {
            Scalar::Text(text) => case.as_str() == Some(text),
            Scalar::Number(number) => case.as_f64() == number.parse().ok(),
            _ => true,
        };
        match cases {
            Some(cases) if !cases.iter().any(is_case) => {
                let shown = cases.iter().take(SHOWN_FIELDS_MAX);
                let shown: Vec<_> = shown.map(ToString::to_string).collect();
                let case = match &value {
                    Scalar::Text(text) => format!("{text:?}"),
                    _ => condition.value.clone(),
                };
                Err(invalid(format!("{field} has no case {case}"))
                    .hint(format!("use one of {}", shown.join(", "))))
            }
            _ => Ok(()),
        }
    }

    fn check_has_words(&self, path: &str) -> Result<(), Problem> {
        let types = self.types_at(path)?;
        let has_texts = types.allows(&["string"])
            || (types.allows(&["array"]) && types.elements().allows(&["string"]));
        if has_texts && !self.has_times_in(path) {
            return Ok(());
        }
        let detail = format!("{path} has the type {}, which has no words", types.text());
        Err(invalid(detail).hint("search a field that is a string, or a list of strings"))
    }

    fn check_order(&self, path: &str) -> Result<(), Problem> {
        let types = self.types_at(path)?;
        if types.orders().flatten().any(|order| order == "none") {
            let detail = format!("{path} has no order that an index can follow");
            return Err(invalid(detail).hint(
                "compare it for equality, give its type an order, or store a number or string \
                 that sorts as you need in another field",
            ));
        }
        if types.allows(&ORDERED) {
            return Ok(());
        }
        Err(invalid(format!(
            "{path} has the type {}, which has no order",
            types.text()
        ))
        .hint(
            "order by a number, text or boolean, or select one element of a list with `has` (@=)",
        ))
    }

    /// The types at a path in the form of [`IndexField::path`].
    pub(super) fn types_at(&self, path: &str) -> Result<StoredTypes<'_>, Problem> {
        let (key, pointer) = path.split_once('#').unwrap_or((path, ""));
        let mut types = self.types_of(key)?;
        for name in pointer.split('/').skip(1) {
            let name = name.replace("~1", "/").replace("~0", "~");
            types = types.member(&name).ok_or_else(|| {
                invalid(format!(
                    "{path}: the type {} has no member {name:?}",
                    types.text()
                ))
            })?;
        }
        Ok(types)
    }

    /// The types of the field with this key, which can be an entry of a collection.
    fn types_of(&self, key: &str) -> Result<StoredTypes<'_>, Problem> {
        let fields = || StateSchema::root(&self.0.document).properties();
        if key == STATE_VERSION_FIELD || fields().next().is_none() {
            return Ok(StoredTypes::any());
        }
        if let Some((_, schema)) = fields().find(|(name, _)| *name == key) {
            return Ok(StoredTypes::of([schema]));
        }

        for (name, schema) in fields() {
            let collection = name.strip_suffix("/*").or_else(|| name.strip_suffix("/#"));
            match collection.and_then(|collection| key.strip_prefix(collection)) {
                Some("") => {
                    let detail = format!(
                        "{key} is a FieldMap or FieldList, whose entries are separate fields"
                    );
                    return Err(invalid(detail)
                        .hint("keep the values to search for in a plain list or set"));
                }
                Some("/bounds") if name.ends_with('#') => return Ok(StoredTypes::any()),
                Some(entry) if entry.starts_with('/') => return Ok(StoredTypes::of([schema])),
                _ => {}
            }
        }

        let names: Vec<_> = fields()
            .map(|(name, _)| name)
            .take(SHOWN_FIELDS_MAX)
            .collect();
        let mut hint = format!("use one of {}", names.join(", "));
        if key == "id" {
            hint.push_str(
                "; the id is no field: each item has it, and a JSON query selects by it with `ids`",
            );
        }
        Err(invalid(format!("the class declares no field {key:?}")).hint(hint))
    }
}

fn invalid(detail: String) -> Problem {
    Problem::new(Code::Invalid, detail)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::catalog::Canary;
    use crate::indexes::{ObjectQuery, parse_condition};
    use crate::version::ClusterVersion;

    fn class(fields: &Value) -> Class {
        let schema = json!({ "properties": fields }).to_string();
        Class {
            state: Some(StateShape::new(1, schema).unwrap()),
            ..Class::default()
        }
    }

    fn board() -> Class {
        let text = json!({ "type": "string" });
        class(&json!({
            "title": text,
            "members": { "type": "array", "items": text },
            "owner": { "type": ["object", "null"], "properties": { "name": text } },
            "labels": { "type": "object", "additionalProperties": text },
            "votes/*": { "type": "integer" },
            "extra": {},
        }))
    }

    fn check(class: &Class, condition: &str) -> Result<(), String> {
        let conditions = [parse_condition(condition).unwrap()];
        let state = DeclaredState::new(class.state.as_ref());
        check_queried_fields(class, &state, &conditions, &[], &[]).map_err(|problem| problem.detail)
    }

    #[test]
    fn condition_that_can_match_is_accepted() {
        for condition in [
            "title^=5",
            "title~=5",
            "members~=ann",
            "members@=ann",
            "members=null",
            "members#/0=ann",
            "owner!=null",
            "owner#/name=ann",
            "labels#/any=red",
            "votes/ann>1.5",
            "extra#/a/b@=1",
            "$state-version=2",
        ] {
            assert_eq!(check(&board(), condition), Ok(()), "{condition}");
        }
        assert_eq!(check(&Class::default(), "any=1"), Ok(()));
    }

    #[test]
    fn condition_that_cannot_match_is_refused() {
        for (condition, expected) in [
            ("titel=a", "no field \"titel\""),
            ("title=5", "never has the number 5"),
            ("title@=a", "is not a list"),
            ("members=ann", "members is a list"),
            ("members!=ann", "members is a list"),
            ("members@=5", "never has the number 5"),
            ("owner#/nam=ann", "no member \"nam\""),
            ("owner~=ann", "has no words"),
            ("votes/ann~=1", "has no words"),
            ("votes@=ann", "separate fields"),
        ] {
            let detail = check(&board(), condition).unwrap_err();
            assert!(detail.contains(expected), "{condition}: {detail}");
        }
    }

    #[test]
    fn order_returned_fields_and_indexes_are_checked() {
        let board = board();
        let state = DeclaredState::new(board.state.as_ref());
        let order =
            |field| check_queried_fields(&board, &state, &[], &[IndexField::parse(field)], &[]);
        assert!(order("-title").is_ok());
        assert!(order("titel").is_err());
        assert!(order("members").is_err());
        assert!(check_queried_fields(&board, &state, &[], &[], &["titel".to_owned()]).is_err());

        let index = Index {
            name: "by-member".into(),
            fields: vec!["members".into(), "-titel".into()],
            ..Index::default()
        };
        let problem = state.check_index(&index).unwrap_err();
        assert_eq!(
            problem.detail,
            "index by-member: the class declares no field \"titel\""
        );
    }

    #[test]
    fn declared_time_compares_as_an_instant() {
        let time = json!({ "type": ["string", "null"], "format": "date-time" });
        let ticket = class(&json!({ "due": time, "title": { "type": "string" } }));
        let plan = |condition| {
            let query = ObjectQuery {
                conditions: vec![parse_condition(condition).unwrap()],
                ..ObjectQuery::default()
            };
            query.plan(&ticket, ClusterVersion::NEWEST)
        };
        let scan = plan("due>=2027-02-01T08:00:00").unwrap();
        assert!(scan.conditions[0].is_time);
        assert_eq!(scan.index.times, ["due"]);
        assert!(plan("due<soon").is_err());

        let mut indexes = [Index {
            fields: vec!["title".into(), "-due".into()],
            ..Index::default()
        }];
        DeclaredState::new(ticket.state.as_ref()).add_times(&mut indexes[0]);
        assert_eq!(indexes[0].times, ["due"]);
    }

    #[test]
    fn field_of_a_canary_is_known() {
        let mut board = board();
        board.canary = Some(Box::new(Canary {
            percent: 1,
            class: class(&json!({ "added": {} })),
        }));
        assert_eq!(check(&board, "added=1"), Ok(()));
        assert!(check(&board, "other=1").is_err());
    }
}
