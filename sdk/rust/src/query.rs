//! Queries for objects by the values of their fields.

use std::borrow::Borrow;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::bindings::oprc::odgm::objects::{self, Operator};
use crate::field::Field;
use crate::{access, require_component, storage};

/// A query for objects of a class. A class with many objects needs an index for it:
/// `[[class.index]]` in its manifest.
///
/// ```ignore
/// let open = Query::new("Order").filter(STATUS.eq("open"));
/// let page = open.descending(&DUE).field(&DUE).find(50);
/// let due: Option<u64> = page.objects[0].field(&DUE);
/// ```
#[derive(Debug, Clone)]
pub struct Query {
    class: String,
    query: objects::Query,
}

/// A page of objects.
#[derive(Debug, Clone)]
pub struct Page {
    /// The objects, in the order of the query.
    pub objects: Vec<FoundObject>,
    /// Where the next page begins, for [`Query::after`]. None on the last page.
    pub next: Option<Vec<u8>>,
}

/// An object that a query has found.
#[derive(Debug, Clone)]
pub struct FoundObject(objects::FoundObject);

/// A condition for [`Query::filter`], from a method of [`Field`] such as [`Field::eq`].
#[derive(Debug, Clone)]
#[must_use]
pub struct Condition(objects::Condition);

/// Conditions for queries. For a member of a struct, put a JSON pointer into the key:
/// `Field::<String>::new("address#/city")`.
impl<T> Field<T> {
    /// The field has this value.
    pub fn eq<V: Serialize + ?Sized>(&self, value: &V) -> Condition
    where
        T: Borrow<V>,
    {
        self.condition(Operator::Equal, &value)
    }

    /// The field has another value, or none.
    pub fn ne<V: Serialize + ?Sized>(&self, value: &V) -> Condition
    where
        T: Borrow<V>,
    {
        self.condition(Operator::NotEqual, &value)
    }

    /// The field is less than the value.
    pub fn lt<V: Serialize + ?Sized>(&self, value: &V) -> Condition
    where
        T: Borrow<V>,
    {
        self.condition(Operator::Less, &value)
    }

    /// The field is less than the value, or equal.
    pub fn lte<V: Serialize + ?Sized>(&self, value: &V) -> Condition
    where
        T: Borrow<V>,
    {
        self.condition(Operator::AtMost, &value)
    }

    /// The field is greater than the value.
    pub fn gt<V: Serialize + ?Sized>(&self, value: &V) -> Condition
    where
        T: Borrow<V>,
    {
        self.condition(Operator::Greater, &value)
    }

    /// The field is greater than the value, or equal.
    pub fn gte<V: Serialize + ?Sized>(&self, value: &V) -> Condition
    where
        T: Borrow<V>,
    {
        self.condition(Operator::AtLeast, &value)
    }

    /// The field is a text that begins with `prefix`.
    pub fn starts_with(&self, prefix: &str) -> Condition {
        self.condition(Operator::Prefix, &prefix)
    }

    /// The field is a list or set with this element. A query can have one such condition.
    pub fn has<V: Serialize + ?Sized>(&self, element: &V) -> Condition
    where
        T: IntoIterator,
        T::Item: Borrow<V>,
    {
        self.condition(Operator::Has, &element)
    }

    /// The field does not exist, or is `None`.
    pub fn is_none(&self) -> Condition {
        self.condition(Operator::Equal, &())
    }

    /// The field exists, and is not `None`.
    pub fn is_some(&self) -> Condition {
        self.condition(Operator::NotEqual, &())
    }

    fn condition(&self, operator: Operator, value: &impl Serialize) -> Condition {
        let json = storage::to_json(&format!("the condition for {}", self.key), value);
        Condition(objects::Condition {
            field: self.key.to_owned(),
            operator,
            value: String::from_utf8_lossy(&json).into_owned(),
        })
    }
}

impl Query {
    /// Finds all objects of a class.
    pub fn new(class: impl Into<String>) -> Self {
        let query = objects::Query {
            conditions: Vec::new(),
            order: String::new(),
            fields: Vec::new(),
            after: None,
        };
        Self {
            class: class.into(),
            query,
        }
    }

    /// Finds only objects that meet this condition, and all earlier ones.
    #[must_use]
    pub fn filter(mut self, condition: Condition) -> Self {
        self.query.conditions.push(condition.0);
        self
    }

    /// Orders the objects by this field, smallest first. A later order breaks its ties.
    #[must_use]
    pub fn ascending<T>(self, field: &Field<T>) -> Self {
        self.order("", field.key)
    }

    /// Like [`Self::ascending`], but largest first.
    #[must_use]
    pub fn descending<T>(self, field: &Field<T>) -> Self {
        self.order("-", field.key)
    }

    fn order(mut self, sign: &str, key: &str) -> Self {
        let separator = if self.query.order.is_empty() { "" } else { "," };
        self.query.order.extend([separator, sign, key]);
        self
    }

    /// Returns this field with each object.
    #[must_use]
    pub fn field<T>(mut self, field: &Field<T>) -> Self {
        self.query.fields.push(field.key.to_owned());
        self
    }

    /// Continues after an earlier page.
    #[must_use]
    pub fn after(mut self, next: Vec<u8>) -> Self {
        self.query.after = Some(next);
        self
    }

    /// Returns a page of up to `limit` objects, 1 to 1,000. It can have fewer even if more follow.
    ///
    /// # Panics
    /// In a unit test. In a component, a query of many objects without a fitting index ends the
    /// call.
    #[track_caller]
    pub fn find(&self, limit: u32) -> Page {
        self.prepare_read();
        let page = objects::find(&self.class, &self.query, limit);
        Page {
            objects: page.items.into_iter().map(FoundObject).collect(),
            next: page.next,
        }
    }

    /// Returns the number of all objects that meet the conditions.
    ///
    /// # Panics
    /// Like [`Self::find`].
    #[track_caller]
    pub fn count(&self) -> u64 {
        self.prepare_read();
        objects::count(&self.class, &self.query.conditions)
    }

    #[track_caller]
    fn prepare_read(&self) {
        access::note("objects of", &self.class);
        require_component(format_args!(
            "a unit test cannot find objects; replace the code that queries {}",
            self.class
        ));
    }
}

impl FoundObject {
    /// The object's id.
    pub fn id(&self) -> &str {
        &self.0.id
    }

    /// The object's version.
    pub fn version(&self) -> u64 {
        self.0.version
    }

    /// The value of a requested field. None if the object does not have it, or if it is too large
    /// for a page.
    ///
    /// # Panics
    /// If the value is not a `T`. This ends the call. For a class of another team, use
    /// [`Self::field_bytes`].
    pub fn field<T: DeserializeOwned>(&self, field: &Field<T>) -> Option<T> {
        self.field_bytes(field.key)
            .map(|json| storage::from_json(field.key, json))
    }

    /// Like [`Self::field`], but returns the stored bytes. They need not be JSON.
    pub fn field_bytes(&self, key: &str) -> Option<&[u8]> {
        let value = self.0.fields.iter().find(|(own, _)| own == key);
        value.map(|(_, bytes)| &bytes[..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: Field<String> = Field::new("name");
    const TAGS: Field<Vec<String>> = Field::new("tags");
    const DUE: Field<u128> = Field::new("due");

    #[test]
    fn query_has_all_its_parts() {
        let Query { class, query } = Query::new("Order")
            .filter(NAME.eq("null"))
            .filter(NAME.is_some())
            .filter(TAGS.has("red"))
            .filter(DUE.gt(&25_000_000_000_000_000_007))
            .descending(&DUE)
            .ascending(&NAME)
            .field(&DUE)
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
                ("due", Operator::Greater, "25000000000000000007")
            ]
        );
        assert_eq!(query.fields, ["due"]);
    }

    #[test]
    fn found_object_has_typed_fields() {
        let found = FoundObject(objects::FoundObject {
            id: "o".into(),
            version: 3,
            fields: vec![("due".into(), b"5".to_vec())],
            omitted: Vec::new(),
        });
        assert_eq!((found.id(), found.version()), ("o", 3));
        assert_eq!((found.field(&DUE), found.field(&NAME)), (Some(5), None));
        assert_eq!(found.field_bytes("due"), Some(&b"5"[..]));
    }
}
