//! Checks conditions on the fields of an object, with the same result as the rows of an index.

use std::collections::BTreeSet;
use std::ops::Range;

use oprc_types::error::{Code, Problem};
use oprc_types::indexes::search_terms::Search;
use oprc_types::indexes::{IndexField, words};
use oprc_types::scalar::Scalar;
use oprc_types::wire::{ComparedField, Condition, ConditionOperator, Filter, FilterKind};

use super::keys::{MAIN_SECTION, push_field, range, value_key};
use super::own_writes::QueriedObject;
use crate::error::OdgmError;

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

/// A [`Filter`] that is prepared for many objects.
pub(super) struct Predicate<'q> {
    kind: FilterKind,
    tests: Vec<Test<'q>>,
    parts: Vec<Self>,
}

impl<'q> Predicate<'q> {
    /// # Errors
    /// Those of [`compared_field`].
    pub(super) fn new(filter: &Filter, compared: &'q [ComparedField]) -> Result<Self, OdgmError> {
        let test = |it: &Condition| Ok(Test::new(compared_field(compared, &it.field)?, it));
        let tests: Result<_, OdgmError> = filter.conditions.iter().map(test).collect();
        let parts = filter.parts.iter().map(|part| Self::new(part, compared));
        Ok(Self {
            kind: filter.kind(),
            tests: tests?,
            parts: parts.collect::<Result<_, _>>()?,
        })
    }

    /// Whether an object passes. Reads only the fields that decide it.
    pub(super) fn matches(&self, object: &QueriedObject<'_>) -> Result<bool, OdgmError> {
        let passes = |test: &Test<'_>| Ok(test.passes(object.value(test.field.key())?.as_deref()));
        let tests = self.tests.iter().map(passes);
        let deciding = self.kind == FilterKind::Any;
        for result in tests.chain(self.parts.iter().map(|part| part.matches(object))) {
            if result? == deciding {
                return Ok(self.kind != FilterKind::All);
            }
        }
        Ok(self.kind == FilterKind::All)
    }
}

/// The field of a filter or an aggregate with this path.
///
/// # Errors
/// [`OdgmError::Query`] if the request is malformed, and lacks the field.
pub(super) fn compared_field<'q>(
    compared: &'q [ComparedField],
    path: &str,
) -> Result<IndexField<'q>, OdgmError> {
    let field = compared.iter().find(|field| field.path == path);
    field.map(ComparedField::parsed).ok_or_else(|| {
        let detail = format!("the query has no rule for the field {path}");
        OdgmError::Query(Problem::new(Code::Invalid, detail))
    })
}
