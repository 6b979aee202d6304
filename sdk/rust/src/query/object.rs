//! Reads one object by its id, without a call.

use super::{Field, Query, Row};
use crate::value::Value;

/// The stored state of one object of the class `C`, from [`Class::object`](crate::Class::object).
///
/// Each of its functions runs a [query by id](Query::ids), which needs no index. No method of the
/// object runs, and neither does its `authorize`. An id that no object can have, such as an empty
/// string, names a missing object.
#[must_use = "`exists`, `get` or `row` reads the object"]
pub struct Object<C>(pub(crate) Query<C>);

impl<C> Object<C> {
    /// Returns whether the object exists.
    #[track_caller]
    pub fn exists(&self) -> bool {
        self.0.exists()
    }

    /// Returns a field as [`Found::get`](super::Found::get) does; none if the object does not
    /// exist.
    #[track_caller]
    pub fn get<T: Value>(&self, field: Field<C, T>) -> Option<T> {
        self.0.clone().with(field.clone()).first()?.get(field)
    }

    /// Returns the object as a row; none if the object does not exist.
    #[track_caller]
    pub fn row<R: Row<Class = C>>(&self) -> Option<R> {
        self.0.clone().select::<R>().first()
    }
}
