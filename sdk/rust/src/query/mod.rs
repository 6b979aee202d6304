//! Queries for objects by the values of their fields.

mod wire;

use std::borrow::{Borrow, Cow};
use std::marker::PhantomData;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use self::wire::{Count, Item, Objects, Request};
use crate::calls::Callee;
use crate::duration::milliseconds;
use crate::failure::{abort, invalid_argument};
use crate::host::context;
use crate::state::{FieldMap, expiry, new_members, own_writes, storage};
use crate::value::{Value, to_json};
use crate::{access, foreign, registry, schema, turn};

/// The name of a field of the class `C`, whose value is a `T`. Each field of a class is a member of
/// its constant `FIELDS`.
pub struct Field<C, T> {
    key: Cow<'static, str>,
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

/// A condition for [`Query::filter`], from a method of [`Field`] such as [`Field::eq`].
#[must_use]
pub struct Condition<C> {
    field: String,
    operator: &'static str,
    /// JSON text.
    operand: String,
    class: PhantomData<C>,
}

/// A query for objects of the class `C`. The class needs an index for it: `[[class.index]]` in its
/// manifest.
///
/// A query in a writing method sees the changes that the method has made so far. The query borrows
/// `self` for that, so no field can be borrowed mutably while a query of the method's class runs.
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
#[must_use = "`find`, `all` or `count` runs the query"]
pub struct Query<C> {
    class: String,
    /// The class is in this crate, so each of its fields has an initial value.
    is_local: bool,
    request: Request,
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
    /// The requested fields by their keys; none for a field that the object lacks.
    fields: Vec<(String, Option<Vec<u8>>)>,
    /// As in [`Query`].
    is_local: bool,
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

    /// Ends the call if an index would sort this member differently than its type does. For a
    /// whole field, the schema tells that to the host.
    fn check_order(&self)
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
        self.condition("eq", value)
    }

    /// The field has another value, or none.
    pub fn ne<V: Serialize + ?Sized>(&self, value: &V) -> Condition<C>
    where
        T: Borrow<V>,
    {
        self.condition("ne", value)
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
        self.condition(wire::SEARCH, text)
    }

    /// The field is a list or set with this element. A query can have one such condition.
    pub fn has<V: Serialize + ?Sized>(&self, element: &V) -> Condition<C>
    where
        T: IntoIterator,
        T::Item: Borrow<V>,
    {
        self.condition("has", element)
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
        Condition {
            field: self.key.to_string(),
            operator,
            operand: to_json(format_args!("the condition for {}", self.key), value),
            class: PhantomData,
        }
    }
}

impl<C> Query<C> {
    pub(crate) fn new() -> Self
    where
        C: Callee,
    {
        Self {
            class: C::deployed_name(),
            is_local: registry::classes().any(|class| class.name == C::NAME),
            request: Request::default(),
            objects: PhantomData,
        }
    }

    /// Finds only objects that meet this condition, and all earlier ones.
    pub fn filter(mut self, condition: Condition<C>) -> Self {
        let comparisons = self.request.conditions.entry(condition.field).or_default();
        comparisons.add(condition.operator, condition.operand);
        self
    }

    /// Orders the objects by this field, smallest first. A later order breaks its ties.
    pub fn ascending<T: Ordered>(self, field: Field<C, T>) -> Self {
        field.check_order();
        self.order("", &field.key)
    }

    /// Like [`Self::ascending`], but largest first.
    pub fn descending<T: Ordered>(self, field: Field<C, T>) -> Self {
        field.check_order();
        self.order("-", &field.key)
    }

    fn order(mut self, sign: &str, key: &str) -> Self {
        self.request.order.push([sign, key].concat());
        self
    }

    /// Returns this field with each object, for [`Found::get`].
    pub fn with<T: Value>(mut self, field: Field<C, T>) -> Self {
        let key = field.key.into_owned();
        if !self.request.fields.contains(&key) {
            self.request.fields.push(key);
        }
        self
    }

    /// Continues after an earlier page.
    #[allow(clippy::needless_pass_by_value)] // it takes `Page::next` as it is
    pub fn after(mut self, next: Vec<u8>) -> Self {
        self.request.after = Some(wire::encode_cursor(&next));
        self
    }

    /// Allows reading all objects of the class if no index fits. That works only up to 1,000
    /// objects in a partition, so it is for a class that stays small.
    pub fn scan(mut self) -> Self {
        self.request.scan = true;
        self
    }

    /// Lets a transaction commit even if the result has changed in the meantime. That avoids
    /// retries, so use it for a result on which no invariant depends.
    pub fn snapshot(mut self) -> Self {
        self.request.snapshot = true;
        self
    }

    /// Returns the first `limit` objects, 1 to 10,000. The page is shorter only if no more follow.
    ///
    /// Without a fitting index or [`Self::scan`], it ends the call with an error that has the lines
    /// to add to the manifest. Any query ends a unit test.
    #[track_caller]
    pub fn find(&self, limit: u32) -> Page<C> {
        self.page(Some(limit))
    }

    /// Returns all objects that meet the conditions. It fails like [`Self::find`], and if the
    /// result has more than 10,000 objects or 8 MiB.
    #[track_caller]
    pub fn all(&self) -> Page<C> {
        self.page(None)
    }

    /// Returns the number of all objects that meet the conditions. It fails like [`Self::find`].
    #[track_caller]
    pub fn count(&self) -> u64 {
        let request = Request {
            conditions: self.request.conditions.clone(),
            count: true,
            scan: self.request.scan,
            snapshot: self.request.snapshot,
            ..Request::default()
        };
        self.run::<Count>(&request).count
    }

    #[track_caller]
    fn page(&self, limit: Option<u32>) -> Page<C> {
        let request = Request {
            limit,
            ..self.request.clone()
        };
        let Objects { items, next } = self.run(&request);
        Page {
            items: items.into_iter().map(|item| self.found(item)).collect(),
            next: next.as_deref().map(wire::decode_cursor),
        }
    }

    fn found(&self, item: Item) -> Found<C> {
        let keys = self.request.fields.iter();
        Found {
            fields: keys.map(|key| (key.clone(), item.value(key))).collect(),
            id: item.id,
            version: item.version,
            is_local: self.is_local,
            class: PhantomData,
        }
    }

    #[track_caller]
    fn run<R: DeserializeOwned>(&self, request: &Request) -> R {
        access::note("objects of", &self.class);
        if turn::is_running(&self.class) {
            own_writes::query(&request.used_keys(), || request.send(&self.class))
        } else {
            request.send(&self.class)
        }
    }
}

impl<C> Page<C> {
    /// Returns the ids of the objects.
    pub fn ids(&self) -> Vec<String> {
        self.items.iter().map(|found| found.id.clone()).collect()
    }
}

impl<C> Found<C> {
    /// Returns the value of a field, or its initial value if the object has not stored the field.
    /// None for a missing entry of a map, and for a missing field that has no initial value.
    ///
    /// # Panics
    /// If the query has not asked for the field with [`Query::with`], or its value is not a `T`.
    /// Also if the object lacks the field or a member, and the initial value is computed, such as a
    /// random id.
    #[track_caller]
    pub fn get<T: Value>(&self, field: Field<C, T>) -> Option<T> {
        let key = &field.key;
        let found = self.fields.iter().find(|(own, _)| own == key);
        let Some((_, json)) = found else {
            panic!("the query has not returned the field {key}; ask for it with `Query::with`");
        };
        if json.is_none() && self.is_local && !key.contains('/') {
            abort(&format!(
                "the object {} has not stored the field {key}, whose initial value is computed; \
                 run `oprc class upgrade` to store it",
                self.id
            ));
        }
        let json = json.as_ref()?;
        let value = storage::from_json(key, json);
        if !self.is_local
            && let Err(loss) = foreign::check_kept(json, &value)
        {
            abort(&format!("the field {key} of the object {} {loss}", self.id));
        }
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
        let Query { class, request, .. } = Order::query()
            .filter(Order::FIELDS.name.eq("null"))
            .filter(Order::FIELDS.name.is_some())
            .filter(Order::FIELDS.tags.has("red"))
            .filter(Order::FIELDS.due.gt(&25_000_000_000_000_000_007))
            .filter(Order::FIELDS.sizes.entry("a").member::<u8>("0").lte(&1))
            .descending(Order::FIELDS.due)
            .ascending(Order::FIELDS.name)
            .with(Order::FIELDS.due)
            .filter(Order::FIELDS.name.search("a"))
            .filter(Order::FIELDS.name.search("\"b"))
            .snapshot()
            .after(vec![255]);
        assert_eq!(class, "Order");
        let expected = r#"{"where":{"due":{"gt":25000000000000000007},
            "name":{"eq":"null","ne":null,"search":"a \"b"},"sizes/a#/0":{"lte":1},
            "tags":{"has":"red"}},"order":["-due","name"],"fields":["due"],"after":"_w",
            "snapshot":true}"#;
        let expected = String::from_iter(expected.lines().map(str::trim));
        assert_eq!(serde_json::to_string(&request).unwrap(), expected);
    }

    /// An item with `due` as JSON, `tags` as bytes, and neither `name` nor `sizes/a`.
    fn found() -> Found<Order> {
        let item = r#"{"id":"o","version":3,"fields":{"due":25000000000000000007},
            "bytes":{"tags":"IFtd"}}"#;
        let query = Order::query()
            .with(Order::FIELDS.due)
            .with(Order::FIELDS.tags)
            .with(Order::FIELDS.name)
            .with(Order::FIELDS.sizes.entry("a"));
        query.found(serde_json::from_str(item).unwrap())
    }

    #[test]
    #[should_panic(expected = "has not returned the field sizes/b")]
    fn found_object_has_only_the_requested_fields() {
        let found = found();
        let due = found.get(Order::FIELDS.due);
        assert_eq!(due, Some(25_000_000_000_000_000_007));
        assert_eq!(found.get(Order::FIELDS.tags), Some(Vec::new()));
        assert_eq!(found.get(Order::FIELDS.sizes.entry("a")), None);
        found.get(Order::FIELDS.sizes.entry("b"));
    }

    #[test]
    #[should_panic(expected = "run `oprc class upgrade`")]
    fn missing_field_without_a_declared_default_fails() {
        found().get(Order::FIELDS.name);
    }
}
