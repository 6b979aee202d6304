//! Checks the filter of a query on an object.

use oprc_types::error::{Code, Problem};
use oprc_types::indexes::IndexField;
use oprc_types::wire::{ComparedField, Condition, Filter, FilterKind};

use super::conditions::Test;
use super::own_writes::QueriedObject;
use crate::error::OdgmError;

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
