//! Queries for objects by the values of their fields.

use std::borrow::{Borrow, Cow};
use std::marker::PhantomData;
use std::time::Duration;

use serde::Serialize;

use crate::access;
use crate::bindings::odgm::objects::{self as wit, Operator};
use crate::calls::{Callee, milliseconds};
use crate::failure::abort;
use crate::host::{context, objects};
use crate::state::{FieldMap, new_members, storage};
use crate::value::{Value, to_json};

/// The name of a field of the class `C`, whose value is a `T`. Each field of a class is a member of
/// its constant `FIELDS`.
pub struct Field<C, T> {
    key: Cow<'static, str>,
    types: PhantomData<fn(C) -> T>,
}

/// A condition for [`Query::filter`], from a method of [`Field`] such as [`Field::eq`].
#[must_use]
pub struct Condition<C>(Test, PhantomData<C>);

enum Test {
    Comparison(wit::Condition),
    /// A field, and the text whose words it must have.
    Search(String, String),
}

/// A query for objects of the class `C`. The class needs an index for it: `[[class.index]]` in its
/// manifest.
///
/// ```no_run
/// use oprc::Class;
///
/// #[oprc::class]
/// #[derive(Default)]
/// struct Order {
///     status: String,
///     due: u64,
/// }
/// # #[oprc::methods]
/// # impl Order {}
///
/// let open = Order::query().filter(Order::FIELDS.status.eq("open"));
/// let page = open.descending(Order::FIELDS.due).with(Order::FIELDS.due).find(50);
/// let due: Option<u64> = page.items[0].get(Order::FIELDS.due);
/// ```
#[must_use = "`find` or `count` runs the query"]
pub struct Query<C> {
    class: String,
    query: wit::Query,
    words: Vec<(String, String)>,
    objects: PhantomData<C>,
}

/// A page of objects.
pub struct Page<C> {
    /// The objects, in the order of the query.
    pub items: Vec<Found<C>>,
    /// Where the next page begins, for [`Query::after`]. None on the last page.
    pub next: Option<Vec<u8>>,
}

/// An object that a query has found.
pub struct Found<C> {
    /// Its id.
    pub id: String,
    /// Its version.
    pub version: u64,
    fields: Vec<(String, Vec<u8>)>,
    /// The keys of the requested fields that it lacks.
    absent: Vec<String>,
    class: PhantomData<C>,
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

    fn followed_by<U>(&self, separator: &str, rest: &str) -> Field<C, U> {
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
        self.condition(Operator::Equal, value)
    }

    /// The field has another value, or none.
    pub fn ne<V: Serialize + ?Sized>(&self, value: &V) -> Condition<C>
    where
        T: Borrow<V>,
    {
        self.condition(Operator::NotEqual, value)
    }

    /// The field is less than the value.
    pub fn lt<V: Serialize + ?Sized>(&self, value: &V) -> Condition<C>
    where
        T: Borrow<V>,
    {
        self.condition(Operator::Less, value)
    }

    /// The field is less than the value, or equal.
    pub fn lte<V: Serialize + ?Sized>(&self, value: &V) -> Condition<C>
    where
        T: Borrow<V>,
    {
        self.condition(Operator::AtMost, value)
    }

    /// The field is greater than the value.
    pub fn gt<V: Serialize + ?Sized>(&self, value: &V) -> Condition<C>
    where
        T: Borrow<V>,
    {
        self.condition(Operator::Greater, value)
    }

    /// The field is greater than the value, or equal.
    pub fn gte<V: Serialize + ?Sized>(&self, value: &V) -> Condition<C>
    where
        T: Borrow<V>,
    {
        self.condition(Operator::AtLeast, value)
    }

    /// The field is a text that begins with `prefix`.
    pub fn starts_with(&self, prefix: &str) -> Condition<C> {
        self.condition(Operator::Prefix, prefix)
    }

    /// The field is a text, or a list of texts, in which each word of `text` begins a word,
    /// regardless of case and accents: "ben le" finds "Lee, Benjamín". The index must list the
    /// field in its `words`.
    pub fn search(&self, text: &str) -> Condition<C> {
        let search = Test::Search(self.key.to_string(), text.to_owned());
        Condition(search, PhantomData)
    }

    /// The field is a list or set with this element. A query can have one such condition.
    pub fn has<V: Serialize + ?Sized>(&self, element: &V) -> Condition<C>
    where
        T: IntoIterator,
        T::Item: Borrow<V>,
    {
        self.condition(Operator::Has, element)
    }

    /// The field does not exist, or is `None`.
    pub fn is_none(&self) -> Condition<C> {
        self.condition(Operator::Equal, &())
    }

    /// The field exists, and is not `None`.
    pub fn is_some(&self) -> Condition<C> {
        self.condition(Operator::NotEqual, &())
    }

    /// Sets the time after which this object's field has its initial value again; none if it is to
    /// remain.
    ///
    /// The expiry belongs to the value. It stays if a later method changes a number, and ends if
    /// that method assigns any other value. A method that changes a struct or a collection in place
    /// fails unless it calls this function or [`Self::keep_expiry`].
    pub fn expire(&self, after: Option<Duration>) {
        storage::expire(self.own_key(), after.map(milliseconds));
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

    fn condition(&self, operator: Operator, value: &(impl Serialize + ?Sized)) -> Condition<C> {
        let condition = wit::Condition {
            field: self.key.to_string(),
            operator,
            value: to_json(format_args!("the condition for {}", self.key), value),
        };
        Condition(Test::Comparison(condition), PhantomData)
    }
}

impl<C> Query<C> {
    pub(crate) fn new(class: String) -> Self {
        let query = wit::Query {
            conditions: Vec::new(),
            order: String::new(),
            fields: Vec::new(),
            after: None,
            scan: false,
        };
        Self {
            class,
            query,
            words: Vec::new(),
            objects: PhantomData,
        }
    }

    /// Finds only objects that meet this condition, and all earlier ones.
    pub fn filter(mut self, condition: Condition<C>) -> Self {
        match condition.0 {
            Test::Comparison(comparison) => self.query.conditions.push(comparison),
            Test::Search(field, text) => self.words.push((field, text)),
        }
        self
    }

    /// Orders the objects by this field, smallest first. A later order breaks its ties.
    pub fn ascending<T: Value>(self, field: Field<C, T>) -> Self {
        self.order("", &field.key)
    }

    /// Like [`Self::ascending`], but largest first.
    pub fn descending<T: Value>(self, field: Field<C, T>) -> Self {
        self.order("-", &field.key)
    }

    fn order(mut self, sign: &str, key: &str) -> Self {
        let separator = if self.query.order.is_empty() { "" } else { "," };
        self.query.order.extend([separator, sign, key]);
        self
    }

    /// Returns this field with each object, for [`Found::get`].
    pub fn with<T: Value>(mut self, field: Field<C, T>) -> Self {
        self.query.fields.push(field.key.into_owned());
        self
    }

    /// Continues after an earlier page.
    pub fn after(mut self, next: Vec<u8>) -> Self {
        self.query.after = Some(next);
        self
    }

    /// Allows reading all objects of the class if no index fits. That works only up to 1,000
    /// objects in a partition, so it is for a class that stays small.
    pub fn scan(mut self) -> Self {
        self.query.scan = true;
        self
    }

    /// Returns a page of up to `limit` objects, 1 to 1,000. It can have fewer even if more follow.
    ///
    /// Without a fitting index or [`Self::scan`], it ends the call with an error that has the lines
    /// to add to the manifest. Any query ends a unit test.
    #[track_caller]
    pub fn find(&self, limit: u32) -> Page<C> {
        access::note("objects of", &self.class);
        let page = objects::search(&self.class, &self.words, &self.query, limit);
        let found = |object: wit::FoundObject| {
            let mut absent = self.query.fields.clone();
            absent.retain(|key| object.fields.iter().all(|(own, _)| own != key));
            Found {
                id: object.id,
                version: object.version,
                fields: object.fields,
                absent,
                class: PhantomData,
            }
        };
        Page {
            items: page.items.into_iter().map(found).collect(),
            next: page.next,
        }
    }

    /// Returns the number of all objects that meet the conditions. It fails like [`Self::find`].
    #[track_caller]
    pub fn count(&self) -> u64 {
        access::note("objects of", &self.class);
        let Self { words, query, .. } = self;
        objects::count_search(&self.class, words, &query.conditions, query.scan)
    }
}

impl<C> Page<C> {
    /// Returns the ids of the objects.
    pub fn ids(&self) -> Vec<String> {
        self.items.iter().map(|found| found.id.clone()).collect()
    }
}

impl<C> Found<C> {
    /// The value of a field. None if the object does not have it, or if it is too large for a page.
    ///
    /// # Panics
    /// If the query has not asked for the field with [`Query::with`], or its value is not a `T`.
    /// Also if the stored value lacks a member whose default is computed, such as a random id.
    #[track_caller]
    pub fn get<T: Value>(&self, field: Field<C, T>) -> Option<T> {
        let key = &field.key;
        let found = self.fields.iter().find(|(own, _)| own == key);
        assert!(
            found.is_some() || self.absent.iter().any(|own| own == key),
            "the query has not returned the field {key}; ask for it with `Query::with`"
        );
        let (_, json) = found?;
        let value = storage::from_json(key, json);
        if new_members::is_computed(json, &value) {
            abort(&format!(
                "the field {key} lacks a member with a computed default, which a query cannot \
                 store; read the field with a method of its object, or set the member in an upgrade"
            ));
        }
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Class as _;

    #[oprc::class]
    #[derive(Default)]
    struct Order {
        name: String,
        tags: crate::Lazy<Vec<String>>,
        due: u128,
        sizes: FieldMap<(u8, u8)>,
    }

    #[oprc::methods]
    impl Order {}

    #[test]
    fn query_has_all_its_parts() {
        let Query { class, query, .. } = Order::query()
            .filter(Order::FIELDS.name.eq("null"))
            .filter(Order::FIELDS.name.is_some())
            .filter(Order::FIELDS.tags.has("red"))
            .filter(Order::FIELDS.due.gt(&25_000_000_000_000_000_007))
            .filter(Order::FIELDS.sizes.entry("a").member::<u8>("0").lte(&1))
            .descending(Order::FIELDS.due)
            .ascending(Order::FIELDS.name)
            .with(Order::FIELDS.due)
            .after(vec![1]);
        assert_eq!(
            (class.as_str(), query.order.as_str(), query.after),
            ("Order", "-due,name", Some(vec![1]))
        );
        let conditions = query
            .conditions
            .iter()
            .map(|it| (it.field.as_str(), it.operator, it.value.as_str()));
        assert_eq!(
            conditions.collect::<Vec<_>>(),
            [
                ("name", Operator::Equal, "\"null\""),
                ("name", Operator::NotEqual, "null"),
                ("tags", Operator::Has, "\"red\""),
                ("due", Operator::Greater, "25000000000000000007"),
                ("sizes/a#/0", Operator::AtMost, "1"),
            ]
        );
        assert_eq!(query.fields, ["due"]);
    }

    #[test]
    #[should_panic(expected = "has not returned the field tags")]
    fn found_object_has_only_the_requested_fields() {
        let found = Found {
            id: "o".into(),
            version: 3,
            fields: vec![("due".into(), b"5".to_vec())],
            absent: vec!["name".into()],
            class: PhantomData,
        };
        assert_eq!(found.get(Order::FIELDS.due), Some(5));
        assert_eq!(found.get(Order::FIELDS.name), None);
        found.get(Order::FIELDS.tags);
    }
}
