//! Conditions, and their combinations with or, and and not.

use std::marker::PhantomData;
use std::ops::Not;

use super::request::{Comparison, Filter};

/// A condition on one field, from a method of [`Field`](super::Field) such as `eq`. Pass it to
/// [`Query::filter`](super::Query::filter) or [`Query::retain`](super::Query::retain).
#[must_use]
pub struct Condition<C> {
    pub(super) comparison: Comparison,
    class: PhantomData<C>,
}

/// Conditions that are combined with `or`, `and` and `!`, for
/// [`Query::retain`](super::Query::retain).
///
/// The logic has two values. `None` is in no range, so `!due.lt(&5)` holds for an object without a
/// due date.
#[must_use]
pub struct Predicate<C> {
    pub(super) filter: Filter,
    class: PhantomData<C>,
}

/// What an index can look up: a [`Condition`], but no [`Predicate`].
#[diagnostic::on_unimplemented(
    message = "`filter` takes one condition on a field of `{C}`, and not `{Self}`",
    label = "an index cannot look this up",
    note = "pass conditions with `or`, `and` or `!` to `retain`; for alternatives of one field, use `is_in` or `has_any`"
)]
pub trait IndexCondition<C> {
    #[doc(hidden)]
    fn into_condition(self) -> Condition<C>;
}

#[diagnostic::do_not_recommend]
impl<C> IndexCondition<C> for Condition<C> {
    fn into_condition(self) -> Self {
        self
    }
}

impl<C> Condition<C> {
    pub(super) fn new(field: String, operator: &'static str, operand: String) -> Self {
        Self {
            comparison: Comparison {
                field,
                operator,
                operand,
            },
            class: PhantomData,
        }
    }

    /// This condition holds, or the other one, or both.
    pub fn or(self, other: impl Into<Predicate<C>>) -> Predicate<C> {
        Predicate::from(self).or(other)
    }

    /// Both conditions hold.
    pub fn and(self, other: impl Into<Predicate<C>>) -> Predicate<C> {
        Predicate::from(self).and(other)
    }
}

impl<C> Predicate<C> {
    fn new(filter: Filter) -> Self {
        Self {
            filter,
            class: PhantomData,
        }
    }

    /// At least one of the conditions holds. Without conditions, no object matches.
    pub fn any(conditions: impl IntoIterator<Item = impl Into<Self>>) -> Self {
        let filters = conditions.into_iter().map(|it| it.into().filter);
        Self::new(filters.fold(Filter::Or(Vec::new()), Filter::or))
    }

    /// All the conditions hold. Without conditions, each object matches.
    pub fn all(conditions: impl IntoIterator<Item = impl Into<Self>>) -> Self {
        let filters = conditions.into_iter().map(|it| it.into().filter);
        Self::new(filters.fold(Filter::And(Vec::new()), Filter::and))
    }

    /// This predicate holds, or the other one, or both.
    pub fn or(self, other: impl Into<Self>) -> Self {
        Self::new(self.filter.or(other.into().filter))
    }

    /// Both predicates hold.
    pub fn and(self, other: impl Into<Self>) -> Self {
        Self::new(self.filter.and(other.into().filter))
    }
}

impl<C> From<Condition<C>> for Predicate<C> {
    fn from(condition: Condition<C>) -> Self {
        Self::new(Filter::Comparison(condition.comparison))
    }
}

impl<C> Not for Condition<C> {
    type Output = Predicate<C>;

    fn not(self) -> Predicate<C> {
        !Predicate::from(self)
    }
}

impl<C> Not for Predicate<C> {
    type Output = Self;

    fn not(self) -> Self {
        Self::new(Filter::Not(Box::new(self.filter)))
    }
}

// A derived `Clone` would require that the class is `Clone`.
impl<C> Clone for Condition<C> {
    fn clone(&self) -> Self {
        Self {
            comparison: self.comparison.clone(),
            class: PhantomData,
        }
    }
}

impl<C> Clone for Predicate<C> {
    fn clone(&self) -> Self {
        Self::new(self.filter.clone())
    }
}
