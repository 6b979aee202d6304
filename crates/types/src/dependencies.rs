//! What a run of a live method has read, as the commits that can change its result.
//!
//! A host derives dependencies from the reads of a run, and a gateway from each event. A run is
//! outdated if the two have one in common, or if the event falls into one of its ranges. Both sides
//! may name too many, but never too few.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use crate::catalog::{Collation, FieldRule};
use crate::id::ClassName;
use crate::indexes::search_terms::Search;
use crate::indexes::{IndexField, IndexTime, value_keys, words};
use crate::key_range::KeyRange;
use crate::read_set::{Dependency, DependencyKind};
use crate::scalar::Scalar;
use crate::wire::{Condition, ConditionOperator, Event, FieldAction, ObjectAction, QueryPage};

/// Dependencies that are kept apart. Beyond it, those in one class merge into the whole class.
const DEPENDENCIES_MAX: usize = 256;
/// The same for the ranges of fields, which merge into their object.
const FIELD_RANGES_MAX: usize = 64;
/// A longer value bounds no range, because an index compares only the beginning of a text.
const BOUND_BYTES_MAX: usize = 64;
/// Joins the words of a search. No word has it.
const WORD_SEPARATOR: &str = ",";
/// The term of a field that is missing or null.
const MISSING_TERM: &str = "null";

impl Dependency {
    /// On one object, which need not exist.
    pub fn on_object(class: &ClassName, id: &str) -> Self {
        Self::new(class.as_str(), DependencyKind::Object, id)
    }

    /// On the existence of one object, and on its fields among `keys`.
    pub fn on_fields(class: &ClassName, id: &str, keys: &KeyRange) -> Self {
        Self {
            term: keys.start().to_owned(),
            end: keys.end().unwrap_or_default().to_owned(),
            ..Self::new(class.as_str(), DependencyKind::Fields, id)
        }
    }

    /// On the existence of one object, and on one of its fields. No field has the empty key.
    pub fn on_field(class: &ClassName, id: &str, key: &str) -> Self {
        Self {
            term: key.to_owned(),
            end: format!("{key}\0"),
            ..Self::new(class.as_str(), DependencyKind::Fields, id)
        }
    }

    /// On the connections of one object.
    pub fn on_connections(class: &ClassName, id: &str) -> Self {
        Self::new(class.as_str(), DependencyKind::Connections, id)
    }

    /// On all objects of a class.
    pub fn on_class(class: &str) -> Self {
        Self::new(class, DependencyKind::Class, "")
    }

    /// Those of a query with this `order`, such as `-due,name`. `page` has the objects that it has
    /// found, unless it counts or has failed. Their first field of the order narrows the range.
    /// `rule_of` returns the rule of the field with a path.
    pub fn of_query(
        class: &ClassName,
        conditions: &[Condition],
        order: &str,
        page: Option<&QueryPage>,
        rule_of: impl Fn(&str) -> FieldRule,
    ) -> Vec<Self> {
        // An event does not have the default with which an object can enter the result.
        let mut missing = None;
        let (entering, deciding): (_, Vec<_>) = match most_selective(conditions) {
            Some((condition, term)) if condition.is_search() => {
                let Condition { field, value, .. } = condition;
                if may_default_to(&rule_of(field), |text| !text.is_empty()) {
                    missing = Some(Self::on_value(class, field, MISSING_TERM.to_owned()));
                }
                let search = Self {
                    term,
                    end: value.clone(),
                    ..Self::new(class.as_str(), DependencyKind::Words, field)
                };
                (search, vec![field.as_str()])
            }
            Some((Condition { field, .. }, term)) => {
                if may_default_to(&rule_of(field), |default| default == term) {
                    missing = Some(Self::on_value(class, field, MISSING_TERM.to_owned()));
                }
                (Self::on_value(class, field, term), vec![field])
            }
            // An event does not tell the order of the cases of an enum either.
            None => match Self::on_range(class, conditions, order, page)
                .filter(|range| rule_of(&range.subject).collation() != Collation::Cases)
            {
                Some(range) => (range, conditions.iter().map(|it| &*it.field).collect()),
                None => return vec![Self::on_class(class.as_str())],
            },
        };

        // The value tells which objects enter the result or change in it, but not which leave.
        let mut all = vec![entering];
        all.extend(missing);
        let found = page.iter().flat_map(|page| &page.items);
        all.extend(found.map(|found| Self::on_object(class, &found.object.id)));
        if page.is_none_or(|page| page.more) {
            let lost = |key| Self::new(class.as_str(), DependencyKind::LostValue, key);
            let keys = deciding.iter().map(|path| IndexField::parse(path).key());
            all.extend(keys.chain([""]).map(lost));
        }
        all
    }

    /// The range of one field in which an object must be to enter the result. `None` without
    /// bounds.
    fn on_range(
        class: &ClassName,
        conditions: &[Condition],
        order: &str,
        page: Option<&QueryPage>,
    ) -> Option<Self> {
        let ordered = first_of_order(order);
        let path = ordered.map(|(path, _)| path);
        let path = path.or_else(|| Some(&conditions.first()?.field))?;
        let mut range = Self::new(class.as_str(), DependencyKind::Values, path);
        for condition in conditions.iter().filter(|it| it.field == path) {
            let bound = match condition.operator() {
                ConditionOperator::Greater | ConditionOperator::AtLeast => &mut range.term,
                ConditionOperator::Less | ConditionOperator::AtMost => &mut range.end,
                _ => continue,
            };
            *bound = bound_of(&condition.scalar());
        }

        let last = page.filter(|it| it.more).and_then(|it| it.items.last());
        if let Some(((_, is_descending), last)) = ordered.zip(last) {
            let field = IndexField::parse(path);
            let stored = last.fields.iter().find(|it| it.key == field.key());
            let value = stored.map(|it| Scalar::of_field(&it.value, field.pointer()));
            let bound = value.as_ref().map(bound_of).unwrap_or_default();
            if is_descending {
                range.term = bound;
            } else {
                range.end = bound;
            }
        }
        Some(range).filter(|range| !range.term.is_empty() || !range.end.is_empty())
    }

    /// Whether a commit of its object touches this range of [`DependencyKind::Fields`].
    pub fn has_change_of(&self, event: &Event) -> bool {
        let has_key = |key: &str| *self.term <= *key && (self.end.is_empty() || *key < *self.end);
        match event.action() {
            ObjectAction::None => false,
            ObjectAction::Update if event.unlisted == 0 => {
                event.changes.iter().any(|change| has_key(&change.key))
            }
            _ => true,
        }
    }

    /// Whether a field with these bytes may be in this range of [`DependencyKind::Values`].
    pub fn has_value(&self, field: &[u8]) -> bool {
        let value = Scalar::of_field(field, IndexField::parse(&self.subject).pointer());
        let is_beyond = |bound: &str, side| {
            let other = Scalar::of_field(bound.as_bytes(), "");
            !bound.is_empty() && certain_order(&value, &other) == Some(side)
        };
        !is_beyond(&self.term, Ordering::Less) && !is_beyond(&self.end, Ordering::Greater)
    }

    /// Whether this search of [`DependencyKind::Words`] may find a `value`, in an index with or
    /// without rules. `words` are the result of [`words::of_value`].
    pub fn is_met_by(&self, value: &Scalar<'_>, words: &BTreeSet<String>) -> bool {
        words::has_all(words, self.term.split(WORD_SEPARATOR))
            || (!self.end.is_empty() && Search::parse(&self.end).matches(value))
    }

    /// Those that a commit touches, except for values, ranges and words.
    pub fn of_event(class: &ClassName, event: &Event) -> Vec<Self> {
        let mut all = Vec::new();
        if event.action() != ObjectAction::None {
            all.push(Self::on_object(class, &event.object));
        }
        if event.connections_changed {
            all.push(Self::on_connections(class, &event.object));
        }
        if !all.is_empty() {
            all.push(Self::on_class(class.as_str()));
        }

        let lost = |key| Self::new(class.as_str(), DependencyKind::LostValue, key);
        match event.action() {
            ObjectAction::None | ObjectAction::Create => {}
            ObjectAction::Update if event.unlisted == 0 => {
                let changes = event.changes.iter();
                let replaced = changes.filter(|change| change.action() != FieldAction::Create);
                all.extend(replaced.map(|change| lost(change.key.as_str())));
            }
            _ => all.push(lost("")),
        }
        all
    }

    /// Those that a commit touches, if the field of `path` has these bytes afterwards.
    pub fn of_value(class: &ClassName, path: &str, field: &[u8]) -> Vec<Self> {
        let value = Scalar::of_field(field, IndexField::parse(path).pointer());
        let missing = (value == Scalar::Null).then(|| MISSING_TERM.to_owned());
        terms(value)
            .chain(missing)
            .map(|term| Self::on_value(class, path, term))
            .collect()
    }

    fn on_value(class: &ClassName, path: &str, term: String) -> Self {
        Self {
            term,
            ..Self::new(class.as_str(), DependencyKind::Value, path)
        }
    }

    fn new(class: &str, kind: DependencyKind, subject: &str) -> Self {
        Self {
            class: class.to_owned(),
            kind: kind as i32,
            subject: subject.to_owned(),
            term: String::new(),
            end: String::new(),
        }
    }

    /// What a range or search is a part of: its whole object, or all values of its path. Both are
    /// in the same stream of events as the part.
    pub fn widened(&self) -> Option<Self> {
        let kind = match self.kind() {
            DependencyKind::Fields => DependencyKind::Object,
            DependencyKind::Values | DependencyKind::Words => DependencyKind::Values,
            _ => return None,
        };
        Some(Self::new(&self.class, kind, &self.subject))
    }
}

/// The path of the field that decides an order first, and whether it descends.
pub fn first_of_order(order: &str) -> Option<(&str, bool)> {
    let first = order.split(',').next()?;
    let path = first.strip_prefix('-');
    Some((path.unwrap_or(first), path.is_some())).filter(|(path, _)| !path.is_empty())
}

/// The JSON of a value that can bound a range; otherwise the empty text.
fn bound_of(value: &Scalar<'_>) -> String {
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

/// Whether a missing field can count as a value with a [`term`] that `is_wanted`.
fn may_default_to(rule: &FieldRule, is_wanted: impl Fn(&str) -> bool) -> bool {
    let defaults = rule.defaults.iter().filter(|json| !json.is_empty());
    let mut all = defaults.flat_map(|json| terms(Scalar::of_field(json.as_bytes(), "")));
    rule.is_computed || all.any(|term| is_wanted(&term))
}

/// The [`term`] of a value, or those of its elements.
fn terms(value: Scalar<'_>) -> impl Iterator<Item = String> {
    let elements = value.elements();
    elements.chain([value]).filter_map(|value| term(&value))
}

/// The condition that probably has the fewest objects, with its term: the id of a user is longer
/// than a status.
fn most_selective(conditions: &[Condition]) -> Option<(&Condition, String)> {
    let term_of = |condition: &Condition| {
        if !condition.is_search() {
            return term(&condition.scalar());
        }
        Some(words::of_search(&condition.value).join(WORD_SEPARATOR)).filter(|it| !it.is_empty())
    };
    conditions
        .iter()
        .filter(|condition| condition.operator().selects_one_value())
        .filter_map(|condition| Some((condition, term_of(condition)?)))
        .max_by_key(|(condition, term)| {
            (condition.operator() == ConditionOperator::Has, term.len())
        })
}

/// A text that is the same for all values that a query can take for equal.
fn term(value: &Scalar<'_>) -> Option<String> {
    let text: &str = match value {
        Scalar::Text(text) => text,
        Scalar::Number(number) => number,
        Scalar::Bool(value) => return Some(value.to_string()),
        Scalar::Null | Scalar::List(_) | Scalar::Record => return None,
    };
    if let Some(time) = IndexTime::parse_extended(text) {
        return Some(time.seconds.to_string());
    }
    // the sum makes 0 of -0
    let number = text.parse::<f64>().map(|number| (number + 0.0).to_string());
    Some(number.unwrap_or_else(|_| text.to_owned()))
}

/// A bounded set of dependencies.
#[derive(Debug, Clone, Default)]
pub struct Dependencies(BTreeSet<Dependency>);

impl Dependencies {
    /// Whether each commit that touches `dependency` also touches one of these.
    pub fn covers(&self, dependency: &Dependency) -> bool {
        self.0.contains(dependency)
            || self.0.contains(&Dependency::on_class(&dependency.class))
            || dependency
                .widened()
                .is_some_and(|whole| self.0.contains(&whole))
    }

    /// Narrows these to `needed`, which they cover. A whole class stays, because its parts can be
    /// in other streams of events, which would begin too late.
    pub fn narrow_to(&mut self, needed: &[Dependency]) {
        self.0.retain(|own| {
            own.kind() == DependencyKind::Class && needed.iter().any(|it| it.class == own.class)
        });
        self.extend(needed.iter().cloned());
    }

    /// Replaces the ranges of fields of an object by `whole`, if there are too many or `is_due`.
    fn merge_fields(&mut self, whole: Dependency, is_due: bool) {
        let first = Dependency {
            kind: DependencyKind::Fields as i32,
            ..whole.clone()
        };
        let is_part = |own: &Dependency| {
            (own.kind, &own.subject, &own.class) == (first.kind, &first.subject, &first.class)
        };
        let parts = self
            .0
            .range(&first..)
            .take_while(|own| is_part(own))
            .count();
        if parts > FIELD_RANGES_MAX || (is_due && parts > 0) {
            self.0.retain(|own| !is_part(own));
            self.0.insert(whole);
        }
    }

    /// All of them.
    pub fn as_set(&self) -> &BTreeSet<Dependency> {
        &self.0
    }
}

impl Extend<Dependency> for Dependencies {
    fn extend<I: IntoIterator<Item = Dependency>>(&mut self, added: I) {
        for mut dependency in added {
            if self.covers(&dependency) {
                continue;
            }
            if self.0.len() >= DEPENDENCIES_MAX {
                self.0.retain(|own| own.class != dependency.class);
                dependency = Dependency::on_class(&dependency.class);
            }
            match dependency.widened() {
                Some(whole) if dependency.kind() == DependencyKind::Fields => {
                    self.0.insert(dependency);
                    self.merge_fields(whole, false);
                }
                None if dependency.kind() == DependencyKind::Object => {
                    self.0.insert(dependency.clone());
                    self.merge_fields(dependency, true);
                }
                _ => drop(self.0.insert(dependency)),
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::indexes::parse_condition;
    use crate::wire::{Field, FieldChange, QueryMatch};

    fn class() -> ClassName {
        ClassName::parse("A").unwrap()
    }

    fn intersect(read: &[Dependency], touched: &[Dependency]) -> bool {
        read.iter().any(|dependency| touched.contains(dependency))
    }

    fn of_query(
        conditions: &[Condition],
        order: &str,
        page: Option<&QueryPage>,
    ) -> Vec<Dependency> {
        Dependency::of_query(&class(), conditions, order, page, |_| FieldRule::default())
    }

    #[test]
    fn query_for_the_default_depends_on_objects_without_the_field() {
        let rule = |_: &str| FieldRule {
            defaults: vec!["false".into()],
            ..FieldRule::default()
        };
        for (condition, expected) in [("a=false", true), ("a=true", false)] {
            let conditions = [parse_condition(condition).unwrap()];
            let page = QueryPage::default();
            let read = Dependency::of_query(&class(), &conditions, "", Some(&page), rule);
            let touched = Dependency::of_value(&class(), "a", b"null");
            assert_eq!(intersect(&read, &touched), expected, "{condition}");
        }
    }

    #[test]
    fn query_depends_on_the_values_that_meet_its_condition() {
        for (condition, field, expected) in [
            ("a=ann", r#""ann""#, true),
            ("a=ann", "ann", true),
            ("a=ann", r#""bob""#, false),
            ("a@=ann", r#"["bob", "ann"]"#, true),
            ("a@=ann", r#"["bob"]"#, false),
            ("a#/b=10", r#"{"b": 1.0e1}"#, true),
            ("a=0", "-0", true),
            ("a=true", "false", false),
            ("a=2027-01-01", r#""2027-01-01T01:00:00+01:00""#, true),
        ] {
            let conditions = [parse_condition(condition).unwrap()];
            let read = of_query(&conditions, "", Some(&QueryPage::default()));
            let touched = Dependency::of_value(&class(), &conditions[0].field, field.as_bytes());
            assert_eq!(intersect(&read, &touched), expected, "{condition} {field}");
        }
    }

    #[test]
    fn search_depends_on_the_texts_that_it_finds() {
        let read = |condition| {
            let conditions = [parse_condition(condition).unwrap()];
            of_query(&conditions, "", Some(&QueryPage::default())).remove(0)
        };
        let is_met = |condition, text: &str| {
            let value = Scalar::Text(text.into());
            read(condition).is_met_by(&value, &words::of_value(&value))
        };
        assert!(is_met("a~=ben le", "Lee, Benjamín"));
        assert!(!is_met("a~=ben le", "Ben Li"));
        assert!(is_met("a~=วิทยุ", "ฉันชอบฟังวิทยุทุกวัน"));
        assert_eq!(read("a~=").kind(), DependencyKind::Class);
    }

    #[test]
    fn count_depends_on_the_commits_with_which_an_object_can_leave_it() {
        for (condition, action, key, expected) in [
            ("a#/b=1", ObjectAction::Update, "a", true),
            ("a=1", ObjectAction::Update, "b", false),
            ("a=1", ObjectAction::Replace, "b", true),
            ("a=1", ObjectAction::Delete, "b", true),
            ("a=null", ObjectAction::Create, "b", true),
            ("a<1", ObjectAction::Update, "a", true),
            ("a<1", ObjectAction::None, "a", false),
        ] {
            let conditions = [parse_condition(condition).unwrap()];
            let read = of_query(&conditions, "", None);
            let change = FieldChange {
                key: key.into(),
                ..FieldChange::default()
            };
            let event = Event {
                action: action as i32,
                changes: vec![change],
                ..Event::default()
            };
            let touched = Dependency::of_event(&class(), &event);
            assert_eq!(
                intersect(&read, &touched),
                expected,
                "{condition} {action:?}"
            );
        }
    }

    #[test]
    fn full_page_depends_on_the_range_up_to_its_last_object() {
        let noon = r#""2027-01-01T12:00:00Z""#;
        for (order, last, field, expected) in [
            ("-a", "10", "10.0", true),
            ("-a", "10", "9", false),
            ("a,b", "10", "9", true),
            ("a", "10", "11", false),
            ("a", "10", r#""11""#, true),
            ("a", r#""m""#, r#""n""#, false),
            ("-a", r#""20""#, r#""100""#, true),
            ("a", r#""100""#, r#""20""#, true),
            ("-a", noon, r#""2027-01-01T11:00:00Z""#, false),
            ("-a", noon, r#""2027-01-01T11:00:00-02:00""#, true),
        ] {
            let found = QueryMatch {
                fields: vec![Field {
                    key: "a".into(),
                    value: last.into(),
                }],
                ..QueryMatch::default()
            };
            let page = QueryPage {
                items: vec![found],
                more: true,
                ..QueryPage::default()
            };
            let read = of_query(&[], order, Some(&page));
            assert_eq!(read[0].kind(), DependencyKind::Values);
            assert_eq!(
                read[0].has_value(field.as_bytes()),
                expected,
                "{order} {field}"
            );
        }
    }

    #[test]
    fn many_fields_merge_into_their_object() {
        let field = |id, number: usize| Dependency::on_field(&class(), id, &number.to_string());
        let mut all = Dependencies::default();
        all.extend([field("other", 0)]);
        all.extend((0..FIELD_RANGES_MAX).map(|number| field("o", number)));
        assert!(!all.covers(&field("o", 1_000)));

        all.extend([field("o", 999)]);
        assert!(all.covers(&field("o", 1_000)) && !all.covers(&field("other", 1)));
        all.narrow_to(&[field("o", 1)]);
        assert_eq!(all.as_set(), &BTreeSet::from([field("o", 1)]));
    }

    #[test]
    fn many_objects_merge_into_their_class() {
        let object = |number: usize| Dependency::on_object(&class(), &number.to_string());
        let mut all = Dependencies::default();
        all.extend((0..DEPENDENCIES_MAX).map(object));
        assert!(!all.covers(&object(1_000)));

        all.extend((0..2 * DEPENDENCIES_MAX).map(object));
        assert_eq!(all.as_set().len(), 1);
        all.narrow_to(&[object(0)]);
        assert!(all.covers(&object(0)));
        all.narrow_to(&[]);
        assert!(!all.covers(&object(0)));
    }
}
