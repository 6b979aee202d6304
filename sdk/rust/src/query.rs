//! Queries for objects by the values of their fields.

use serde::de::DeserializeOwned;

use crate::bindings::oprc::odgm::objects;
use crate::{require_component, storage};

/// A query for objects of a class. A class with many objects needs an index for it:
/// `[[class.index]]` in its manifest.
///
/// ```ignore
/// let page = Query::new("Order").filter("status=open").order("-due").field("due").find(50);
/// let due: Option<String> = page.objects[0].field("due");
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

    /// Finds only objects that meet this condition, such as `status=open`, `due<5` or `name^=Al`
    /// (begins with).
    #[must_use]
    pub fn filter(mut self, condition: impl Into<String>) -> Self {
        self.query.conditions.push(condition.into());
        self
    }

    /// Orders the objects by fields of the index, such as `-due,name`; `-` stands for descending
    /// order.
    #[must_use]
    pub fn order(mut self, fields: impl Into<String>) -> Self {
        self.query.order = fields.into();
        self
    }

    /// Returns this field with each object.
    #[must_use]
    pub fn field(mut self, key: impl Into<String>) -> Self {
        self.query.fields.push(key.into());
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
    pub fn find(&self, limit: u32) -> Page {
        require_component(format_args!(
            "a unit test cannot find objects; replace the code that queries {}",
            self.class
        ));
        let page = objects::find(&self.class, &self.query, limit);
        Page {
            objects: page.items.into_iter().map(FoundObject).collect(),
            next: page.next,
        }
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
    pub fn field<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        self.field_bytes(key)
            .map(|json| storage::from_json(key, json))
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

    #[test]
    fn query_has_all_its_parts() {
        let Query { class, query } = Query::new("Order")
            .filter("a=1")
            .filter("b>2")
            .order("-b")
            .field("c")
            .after(vec![1]);
        assert_eq!(
            (class.as_str(), query.order.as_str(), query.after),
            ("Order", "-b", Some(vec![1]))
        );
        assert_eq!(query.conditions, ["a=1", "b>2"]);
        assert_eq!(query.fields, ["c"]);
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
        assert_eq!(
            (found.field("due"), found.field::<u8>("name")),
            (Some(5), None)
        );
        assert_eq!(found.field_bytes("due"), Some(&b"5"[..]));
    }
}
