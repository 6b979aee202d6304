//! Checks a condition on the content of a field, with the same result as the rows of an index.

use std::collections::BTreeSet;
use std::ops::Range;

use oprc_types::indexes::search_terms::Search;
use oprc_types::indexes::{IndexField, words};
use oprc_types::scalar::Scalar;
use oprc_types::wire::{Condition, ConditionOperator};

use super::keys::{MAIN_SECTION, push_field, range, value_key};

/// A condition that is prepared for many objects.
pub(super) struct Test<'q> {
    pub(super) field: IndexField<'q>,
    wanted: Wanted,
}

/// What a field must have. Values are in the form of [`value_key`].
enum Wanted {
    /// A value whose main row is in this range, or outside of it.
    Row { range: Range<Vec<u8>>, is_in: bool },
    /// One of these values.
    Value(BTreeSet<Vec<u8>>),
    /// One of these elements.
    Element(BTreeSet<Vec<u8>>),
    /// A text that this search finds.
    Terms(Search),
    /// The same in an index without rules.
    Words(Vec<String>),
}

impl<'q> Test<'q> {
    pub(super) fn new(field: IndexField<'q>, condition: &Condition) -> Self {
        let values = || {
            let alternatives = condition.alternatives();
            let keys = alternatives.iter().map(|it| value_key(field, &it.scalar()));
            keys.collect()
        };
        let wanted = match condition.operator() {
            ConditionOperator::In => Wanted::Value(values()),
            ConditionOperator::Has | ConditionOperator::HasAny => Wanted::Element(values()),
            ConditionOperator::Search if field.rule.is_some() => {
                Wanted::Terms(Search::parse(&condition.value))
            }
            ConditionOperator::Search => Wanted::Words(words::of_search(&condition.value)),
            operator => Wanted::Row {
                range: range(&[MAIN_SECTION], field, condition),
                is_in: operator != ConditionOperator::NotEqual,
            },
        };
        Self { field, wanted }
    }

    /// Whether the `content` of the field meets the condition.
    pub(super) fn passes(&self, content: Option<&[u8]>) -> bool {
        let key_after = |mut key: Vec<u8>| {
            push_field(&mut key, self.field, content);
            key
        };
        match &self.wanted {
            Wanted::Row { range, is_in } => {
                range.contains(&key_after(vec![MAIN_SECTION])) == *is_in
            }
            Wanted::Value(values) => values.contains(&key_after(Vec::new())),
            Wanted::Element(_) => self.element_in(content).is_some(),
            Wanted::Terms(search) => search.matches(&self.whole(content)),
            Wanted::Words(wanted) => words::has_all(&words::of_value(&self.whole(content)), wanted),
        }
    }

    /// The first element of the field that a condition with `has` or `has_any` looks for.
    pub(super) fn element_in(&self, content: Option<&[u8]>) -> Option<Vec<u8>> {
        let Wanted::Element(wanted) = &self.wanted else {
            return None;
        };
        let elements = self.whole(content).elements();
        let mut keys = elements.map(|element| value_key(self.field, &element));
        keys.find(|key| wanted.contains(key))
    }

    /// The value of the field, even if it is too long for an index without rules.
    fn whole<'c>(&'c self, content: Option<&'c [u8]>) -> Scalar<'c> {
        match self.field.rule {
            Some(_) => self.field.value(content),
            None => Scalar::of_field(content.unwrap_or_default(), self.field.pointer()),
        }
    }
}
