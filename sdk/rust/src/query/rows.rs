//! The types that a query returns: the user's own structs, and [`Found`].

use std::fmt::Display;
use std::marker::PhantomData;

use super::field::Field;
use super::request::{Columns, Include, add_path};
use super::result::Item;
use super::values::Origin;
use crate::calls::Callee;
use crate::failure::abort;
use crate::json;
use crate::value::Value;

/// A struct that a query fills with the fields of an object. Derive it with
/// [`#[derive(Row)]`](macro@crate::Row), and pass it to [`Query::select`](super::Query::select).
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a row of a query",
    note = "add `#[derive(oprc::Row)]` and `#[row(class = CLASS)]` to the struct"
)]
pub trait Row: Sized {
    /// The class whose objects the row shows.
    type Class;

    #[doc(hidden)]
    const HAS_INCLUDES: bool;

    #[doc(hidden)]
    fn select_columns(selection: &mut Selection<Self::Class>);

    #[doc(hidden)]
    fn from_source(source: &Source<'_>) -> Self;
}

/// A page of rows.
pub struct Rows<R> {
    /// The rows, in the order of the query.
    pub items: Vec<R>,
    /// Where the next page begins, for [`Query::after`](super::Query::after). None on the last
    /// page.
    pub next: Option<Vec<u8>>,
}

/// A page of objects, from a query without [`Query::select`](super::Query::select).
pub type Page<C> = Rows<Found<C>>;

/// An object that a query has found.
pub struct Found<C> {
    /// Its id.
    pub id: String,
    /// Its version.
    pub version: u64,
    /// The requested fields by their keys; none for a field that the object lacks.
    fields: Vec<(String, Option<Vec<u8>>)>,
    origin: Origin,
    class: PhantomData<C>,
}

/// Collects the fields that a row of the class `C` needs.
pub struct Selection<C> {
    columns: Columns,
    class: PhantomData<C>,
}

/// The item of a result from which a row is read.
pub struct Source<'r> {
    pub(super) item: &'r Item<'r>,
    /// The keys that [`Query::with`](super::Query::with) has requested.
    pub(super) keys: &'r [String],
    pub(super) origin: Origin,
}

/// The type of a row's field with `#[row(include)]`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot hold included objects",
    note = "use a struct with `#[derive(oprc::Row)]`, or an `Option` or a `Vec` of that struct"
)]
pub trait Included: Sized {
    type Class: Callee;
    type Row: Row;
    /// `()`, `Option<()>` or `Vec<()>`.
    type Shape;

    /// Returns none if the type has no place for this number of rows.
    fn from_rows(rows: impl ExactSizeIterator<Item = Self::Row>) -> Option<Self>;
}

/// The type of a class's field that has the ids for an include of this `Shape`. The compiler infers
/// `Form`, which only keeps the implementations from overlapping.
#[diagnostic::on_unimplemented(
    message = "a field of the type `{Self}` does not have the ids for this include",
    note = "include an id as a row or an `Option`, an optional id as an `Option`, and a list of ids as a `Vec`",
    note = "your own type for an id needs `Display`"
)]
pub trait Ids<Shape, Form> {}

#[diagnostic::do_not_recommend]
impl<T: Display> Ids<(), ()> for T {}
#[diagnostic::do_not_recommend]
impl<T: Display> Ids<Option<()>, ()> for T {}
#[diagnostic::do_not_recommend]
impl<T: Display> Ids<Option<()>, Option<()>> for Option<T> {}
#[diagnostic::do_not_recommend]
impl<T: IntoIterator> Ids<Vec<()>, ()> for T {}

#[diagnostic::do_not_recommend]
impl<C: Callee, R: Row<Class = C>> Included for R {
    type Class = C;
    type Row = R;
    type Shape = ();

    fn from_rows(rows: impl ExactSizeIterator<Item = R>) -> Option<R> {
        <Option<R>>::from_rows(rows)?
    }
}

impl<C: Callee, R: Row<Class = C>> Included for Option<R> {
    type Class = C;
    type Row = R;
    type Shape = Option<()>;

    fn from_rows(mut rows: impl ExactSizeIterator<Item = R>) -> Option<Self> {
        (rows.len() <= 1).then(|| rows.next())
    }
}

impl<C: Callee, R: Row<Class = C>> Included for Vec<R> {
    type Class = C;
    type Row = R;
    type Shape = Vec<()>;

    fn from_rows(rows: impl ExactSizeIterator<Item = R>) -> Option<Self> {
        Some(rows.collect())
    }
}

/// Returns the columns that a query must request for the row `R`.
pub(super) fn columns_of<R: Row>() -> Columns {
    let mut selection = Selection {
        columns: Columns::default(),
        class: PhantomData,
    };
    R::select_columns(&mut selection);
    selection.columns
}

impl<C> Selection<C> {
    /// Requests a field. The derive macro names `T`, so that the compiler compares the types.
    pub fn field<T>(&mut self, field: Field<C, T>) {
        add_path(&mut self.columns.fields, &field.key);
    }

    /// Requests the objects whose ids are in a field.
    pub fn include<I: Included, T: Ids<I::Shape, Form>, Form>(&mut self, field: Field<C, T>) {
        self.include_key::<I>(&field.key);
    }

    /// Like [`Self::include`], for a field whose type the compiler does not know.
    pub fn include_key<I: Included>(&mut self, key: &str) {
        let class = I::Class::deployed_name();
        let entry = self.columns.include.entry(key.to_owned());
        let include = entry.or_insert_with(|| Include {
            class: class.clone(),
            fields: Vec::new(),
        });
        if include.class != class {
            abort(&format!(
                "a row includes the field {key} as both {} and {class}; use two queries",
                include.class
            ));
        }
        for path in columns_of::<I::Row>().fields {
            add_path(&mut include.fields, &path);
        }
    }
}

impl Source<'_> {
    pub fn id(&self) -> String {
        self.item.id.clone().into_owned()
    }

    pub fn version(&self) -> u64 {
        self.item.version
    }

    /// Reads a field. A missing value is `None` for an `Option`, and otherwise ends the call.
    pub fn field<T: Value>(&self, key: &str) -> T {
        let (id, json) = (&self.item.id, self.item.value(key));
        let value = self.origin.read(id, key, json.as_deref());
        value.unwrap_or_else(|| {
            json::parse(b"null").unwrap_or_else(|_| {
                abort(&format!(
                    "the object {id} has no field {key}; make it an `Option` in the row"
                ))
            })
        })
    }

    /// Reads the objects whose ids are in a field. Ends the call if they do not fit an `I`.
    pub fn included<I: Included>(&self, key: &str) -> I {
        let (items, origin) = (self.item.included(key), Origin::of::<I::Class>());
        let keys = &[];
        let rows = items.iter();
        let rows = rows.map(|item| I::Row::from_source(&Source { item, keys, origin }));
        I::from_rows(rows).unwrap_or_else(|| {
            let (what, remedy) = match items {
                [] => ("no existing object", "an `Option`"),
                _ => ("several objects", "a `Vec`"),
            };
            abort(&format!(
                "the field {key} of the object {} refers to {what}; include it as {remedy}",
                self.item.id
            ))
        })
    }
}

impl<C> Row for Found<C> {
    type Class = C;
    const HAS_INCLUDES: bool = false;

    fn select_columns(_: &mut Selection<C>) {}

    fn from_source(source: &Source<'_>) -> Self {
        let field = |key: &String| (key.clone(), source.item.value(key).map(Vec::from));
        Self {
            id: source.id(),
            version: source.version(),
            fields: source.keys.iter().map(field).collect(),
            origin: source.origin,
            class: PhantomData,
        }
    }
}

impl<C> Found<C> {
    /// Returns the value of a field, or its initial value if the object has not stored the field.
    /// None for a missing entry of a map, and for a missing field that has no initial value.
    ///
    /// # Panics
    /// If the query has not asked for the field with [`Query::with`](super::Query::with), or its
    /// value is not a `T`. Also if the object lacks the field or a member, and the initial value is
    /// computed, such as a random id.
    #[track_caller]
    pub fn get<T: Value>(&self, field: Field<C, T>) -> Option<T> {
        let key = &field.key;
        let found = self.fields.iter().find(|(own, _)| own == key);
        let Some((_, json)) = found else {
            panic!("the query has not returned the field {key}; ask for it with `Query::with`");
        };
        self.origin.read(&self.id, key, json.as_deref())
    }
}

impl<C> Page<C> {
    /// Returns the ids of the objects.
    pub fn ids(&self) -> Vec<String> {
        self.items.iter().map(|found| found.id.clone()).collect()
    }
}

impl<R> IntoIterator for Rows<R> {
    type Item = R;
    type IntoIter = std::vec::IntoIter<R>;

    fn into_iter(self) -> Self::IntoIter {
        self.items.into_iter()
    }
}
