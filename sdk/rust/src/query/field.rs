//! The typed names of fields, and the conditions on them.

use std::borrow::{Borrow, Cow};
use std::marker::PhantomData;
use std::time::Duration;

use serde::Serialize;

use super::condition::Condition;
use super::request::SEARCH;
use crate::calls::Callee;
use crate::duration::milliseconds;
use crate::failure::{abort, invalid_argument};
use crate::host::context;
use crate::schema;
use crate::state::{FieldMap, expiry, storage};
use crate::value::{Value, to_json};

/// The name of a field of the class `C`, whose value is a `T`. Each field of a class is a member of
/// its constant `FIELDS`.
pub struct Field<C, T> {
    pub(super) key: Cow<'static, str>,
    types: PhantomData<fn(C) -> T>,
}

/// A type that a query can use in a range or an ordering: any [`Value`] with `PartialOrd`.
///
/// An index sorts the values as `PartialOrd` does. If it cannot, as for an IP address or a struct,
/// the query ends the call.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no order, so a query cannot use it in a range or an ordering",
    note = "add `#[derive(PartialEq, PartialOrd)]` to your own type, or compare it with `eq` or `ne`"
)]
pub trait Ordered: Value + PartialOrd {}

#[diagnostic::do_not_recommend]
impl<T: Value + PartialOrd> Ordered for T {}

impl<C, T> Clone for Field<C, T> {
    fn clone(&self) -> Self {
        Self {
            key: self.key.clone(),
            types: PhantomData,
        }
    }
}

impl<C, T> Field<C, T> {
    /// The field with this key, for the class of another project. A query that does not fit the
    /// deployed class ends the call.
    pub const fn new(key: &'static str) -> Self {
        Self {
            key: Cow::Borrowed(key),
            types: PhantomData,
        }
    }

    /// The member with this name of a struct in the field, as its JSON spells it.
    pub fn member<M>(&self, name: &str) -> Field<C, M> {
        let separator = if self.key.contains("#/") { "/" } else { "#/" };
        self.followed_by(separator, &name.replace('~', "~0").replace('/', "~1"))
    }

    /// The same field with `None` for a missing value, such as for a map entry that is the key of
    /// a group.
    pub fn optional(&self) -> Field<C, Option<T>> {
        self.followed_by("", "")
    }

    /// Ends the call if an index would sort this member differently than its type does. For a
    /// whole field, the schema tells that to the host.
    pub(super) fn check_order(&self)
    where
        T: Ordered,
    {
        if self.key.contains("#/") && !schema::is_order_of_member::<T>() {
            invalid_argument(&format!(
                "an index cannot sort the member {} in the order of {}; store the value in a \
                 field of its own, or as a number or a string",
                self.key,
                std::any::type_name::<T>()
            ));
        }
    }

    pub(super) fn followed_by<U>(&self, separator: &str, rest: &str) -> Field<C, U> {
        Field {
            key: [&self.key, separator, rest].concat().into(),
            types: PhantomData,
        }
    }
}

impl<C, T> Field<C, FieldMap<T>> {
    /// The entry with this key.
    pub fn entry(&self, key: &str) -> Field<C, T> {
        self.followed_by("/", key)
    }
}

impl<C: Callee, T: Value> Field<C, T> {
    /// The field has this value.
    pub fn eq<V: Serialize + ?Sized>(&self, value: &V) -> Condition<C>
    where
        T: Borrow<V>,
    {
        self.condition("eq", value)
    }

    /// The field has another value, or none.
    pub fn ne<V: Serialize + ?Sized>(&self, value: &V) -> Condition<C>
    where
        T: Borrow<V>,
    {
        self.condition("ne", value)
    }

    /// The field has one of these values, of which there can be 1,000. Without values, no object
    /// matches. [`Query::filter`](super::Query::filter) takes one `is_in` or [`Self::has_any`].
    pub fn is_in<'v, V>(&self, values: impl IntoIterator<Item = &'v V>) -> Condition<C>
    where
        V: Serialize + ?Sized + 'v,
        T: Borrow<V>,
    {
        self.condition("in", &Vec::from_iter(values))
    }

    /// The field is less than the value.
    pub fn lt<V: Serialize + ?Sized>(&self, value: &V) -> Condition<C>
    where
        T: Borrow<V> + Ordered,
    {
        self.check_order();
        self.condition("lt", value)
    }

    /// The field is less than the value, or equal.
    pub fn lte<V: Serialize + ?Sized>(&self, value: &V) -> Condition<C>
    where
        T: Borrow<V> + Ordered,
    {
        self.check_order();
        self.condition("lte", value)
    }

    /// The field is greater than the value.
    pub fn gt<V: Serialize + ?Sized>(&self, value: &V) -> Condition<C>
    where
        T: Borrow<V> + Ordered,
    {
        self.check_order();
        self.condition("gt", value)
    }

    /// The field is greater than the value, or equal.
    pub fn gte<V: Serialize + ?Sized>(&self, value: &V) -> Condition<C>
    where
        T: Borrow<V> + Ordered,
    {
        self.check_order();
        self.condition("gte", value)
    }

    /// The field is a text that begins with `prefix`.
    pub fn starts_with(&self, prefix: &str) -> Condition<C> {
        self.condition("starts_with", prefix)
    }

    /// The field is a text, or a list of texts, in which each word of `text` begins a word,
    /// regardless of case and accents: "ben le" finds "Lee, Benjamín". The index must list the
    /// field in its `words`.
    pub fn search(&self, text: &str) -> Condition<C> {
        self.condition(SEARCH, text)
    }

    /// The field is a list or set with this element. [`Query::filter`](super::Query::filter) takes
    /// one `has` or [`Self::has_any`].
    pub fn has<V: Serialize + ?Sized>(&self, element: &V) -> Condition<C>
    where
        T: IntoIterator,
        T::Item: Borrow<V>,
    {
        self.condition("has", element)
    }

    /// The field is a list or set with one of these elements, of which there can be 1,000. An
    /// object that has several of the elements is found once.
    pub fn has_any<'v, V>(&self, elements: impl IntoIterator<Item = &'v V>) -> Condition<C>
    where
        V: Serialize + ?Sized + 'v,
        T: IntoIterator,
        T::Item: Borrow<V>,
    {
        self.condition("has_any", &Vec::from_iter(elements))
    }

    /// The field does not exist, or is `None`.
    pub fn is_none(&self) -> Condition<C> {
        self.condition("eq", &())
    }

    /// The field exists, and is not `None`.
    pub fn is_some(&self) -> Condition<C> {
        self.condition("ne", &())
    }

    /// Sets the time after which this object's field has its initial value again; none if it is to
    /// remain.
    ///
    /// The expiry belongs to the value. It stays if a later method changes a number, and ends if
    /// that method assigns any other value. A method that changes a struct or a collection in place
    /// fails unless it calls this function or [`Self::keep_expiry`].
    pub fn expire(&self, after: Option<Duration>) {
        expiry::expire(self.own_key(), after.map(milliseconds));
    }

    /// Keeps the expiry of this object's field, whatever value the method leaves in the field. A
    /// field without an expiry gets none.
    pub fn keep_expiry(&self) {
        storage::keep_expiry(self.own_key());
    }

    /// Returns the key. Ends the call unless it names a whole field of the running object.
    fn own_key(&self) -> &str {
        let (class, key) = (C::deployed_name(), &self.key);
        if context::self_().is_none_or(|own| own.class != class) || key.contains("#/") {
            abort(&format!(
                "cannot expire {key}: only a method of {class} can, and only a whole field"
            ));
        }
        key
    }

    fn condition(&self, operator: &'static str, value: &(impl Serialize + ?Sized)) -> Condition<C> {
        let operand = to_json(format_args!("the condition for {}", self.key), value);
        Condition::new(self.key.to_string(), operator, operand)
    }
}
