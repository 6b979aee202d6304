//! What a run of a live method has read, as the commits that can change its result.
//!
//! A host derives dependencies from the reads of a run, and a gateway from each event. A run is
//! outdated if the two have one in common. Both sides may name too many, but never too few.

use std::collections::BTreeSet;

use crate::id::ClassName;
use crate::indexes::{IndexField, IndexTime};
use crate::read_set::{Dependency, DependencyKind};
use crate::scalar::Scalar;
use crate::wire::{Condition, ConditionOperator, Event, FieldAction, ObjectAction, QueryPage};

/// Dependencies that are kept apart. Beyond it, those in one class merge into the whole class.
const DEPENDENCIES_MAX: usize = 256;

impl Dependency {
    /// On one object, which need not exist.
    pub fn on_object(class: &ClassName, id: &str) -> Self {
        Self::new(class.as_str(), DependencyKind::Object, id)
    }

    /// On the connections of one object.
    pub fn on_connections(class: &ClassName, id: &str) -> Self {
        Self::new(class.as_str(), DependencyKind::Connections, id)
    }

    /// On all objects of a class.
    pub fn on_class(class: &str) -> Self {
        Self::new(class, DependencyKind::Class, "")
    }

    /// Those of a query. `page` has the objects that it has found, unless it counts or has failed.
    pub fn of_query(
        class: &ClassName,
        conditions: &[Condition],
        page: Option<&QueryPage>,
    ) -> Vec<Self> {
        let Some((path, term)) = most_selective(conditions) else {
            return vec![Self::on_class(class.as_str())];
        };

        // The value tells which objects enter the result or change in it, but not which leave.
        let mut all = vec![Self::on_value(class, path, term)];
        let found = page.iter().flat_map(|page| &page.items);
        all.extend(found.map(|found| Self::on_object(class, &found.object.id)));
        if page.is_none_or(|page| page.more) {
            let lost = |key| Self::new(class.as_str(), DependencyKind::LostValue, key);
            all.extend([IndexField::parse(path).key(), ""].map(lost));
        }
        all
    }

    /// Those that a commit touches, except for [`DependencyKind::Value`].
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
        let elements = value.elements();
        let terms = elements.chain([value]).filter_map(|value| term(&value));
        terms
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
        }
    }
}

/// The path and the term of the condition that probably has the fewest objects: the id of a user
/// is longer than a status.
fn most_selective(conditions: &[Condition]) -> Option<(&str, String)> {
    let (condition, term) = conditions
        .iter()
        .filter(|condition| condition.operator().selects_one_value())
        .filter_map(|condition| Some((condition, term(&condition.scalar())?)))
        .max_by_key(|(condition, term)| {
            (condition.operator() == ConditionOperator::Has, term.len())
        })?;
    Some((&condition.field, term))
}

/// A text that is the same for all values that a query can take for equal.
fn term(value: &Scalar<'_>) -> Option<String> {
    let text: &str = match value {
        Scalar::Text(text) => text,
        Scalar::Number(number) => number,
        Scalar::Bool(value) => return Some(value.to_string()),
        Scalar::Null | Scalar::List(_) | Scalar::Record => return None,
    };
    if let Some(time) = IndexTime::parse_or_utc(text) {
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
        self.0.contains(dependency) || self.0.contains(&Dependency::on_class(&dependency.class))
    }

    /// Keeps only those that cover one of `needed`.
    pub fn retain_for(&mut self, needed: &[Dependency]) {
        let exact: BTreeSet<_> = needed.iter().collect();
        self.0.retain(|own| match own.kind() {
            DependencyKind::Class => needed.iter().any(|other| other.class == own.class),
            _ => exact.contains(own),
        });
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
            self.0.insert(dependency);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::indexes::parse_condition;
    use crate::wire::FieldChange;

    fn class() -> ClassName {
        ClassName::parse("A").unwrap()
    }

    fn intersect(read: &[Dependency], touched: &[Dependency]) -> bool {
        read.iter().any(|dependency| touched.contains(dependency))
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
            let read = Dependency::of_query(&class(), &conditions, Some(&QueryPage::default()));
            let touched = Dependency::of_value(&class(), &conditions[0].field, field.as_bytes());
            assert_eq!(intersect(&read, &touched), expected, "{condition} {field}");
        }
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
            let read = Dependency::of_query(&class(), &[parse_condition(condition).unwrap()], None);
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
    fn many_objects_merge_into_their_class() {
        let object = |number: usize| Dependency::on_object(&class(), &number.to_string());
        let mut all = Dependencies::default();
        all.extend((0..DEPENDENCIES_MAX).map(object));
        assert!(!all.covers(&object(1_000)));

        all.extend((0..2 * DEPENDENCIES_MAX).map(object));
        assert_eq!(all.as_set().len(), 1);
        all.retain_for(&[object(0)]);
        assert!(all.covers(&object(0)));
        all.retain_for(&[]);
        assert!(!all.covers(&object(0)));
    }
}
