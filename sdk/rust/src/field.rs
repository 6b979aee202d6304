//! Single fields.

use std::marker::PhantomData;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{access, storage};

/// A field of the current object, with a value of type `T`.
///
/// A stored value that is not a `T` ends the call with an error that names the field.
pub struct Field<T> {
    pub(crate) key: &'static str,
    value: PhantomData<fn() -> T>,
}

impl<T: Serialize + DeserializeOwned> Field<T> {
    /// The field with this key.
    pub const fn new(key: &'static str) -> Self {
        Self {
            key,
            value: PhantomData,
        }
    }

    /// Returns the value, or the default if the field does not exist.
    ///
    /// A default that could be a random value or a time is stored, so that each read of the object
    /// gets the same one. Zeros, empty values and constant texts without digits are not stored.
    #[track_caller]
    pub fn get(&self) -> T
    where
        T: Default,
    {
        self.find().unwrap_or_else(|| storage::initial(self.key))
    }

    /// Returns the value, or none if the field does not exist.
    #[track_caller]
    pub fn find(&self) -> Option<T> {
        access::note("field", self.key);
        storage::get(self.key).map(|json| storage::from_json(self.key, &json))
    }

    /// Sets the value. One that would not come back as it is, such as NaN, ends the call with an
    /// error that names the field.
    #[track_caller]
    pub fn set(&self, value: &T) {
        access::note("field", self.key);
        storage::store(self.key, value);
    }

    /// Deletes the field. Returns whether it existed.
    #[track_caller]
    pub fn delete(&self) -> bool {
        access::note("field", self.key);
        storage::delete(self.key)
    }

    /// Sets the time after which the field is deleted; none if it is to remain. The time stays if
    /// the field is written, or deleted and created again. In a unit test, this has no effect.
    #[track_caller]
    pub fn expire(&self, after: Option<Duration>) {
        access::note("field", self.key);
        storage::expire(self.key, after.map(storage::milliseconds));
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    const COUNT: Field<u64> = Field::new("count");

    #[test]
    fn written_value_is_read_back_until_it_is_deleted() {
        assert_eq!((COUNT.get(), COUNT.find()), (0, None));
        COUNT.set(&u64::MAX);
        assert_eq!((COUNT.get(), COUNT.find()), (u64::MAX, Some(u64::MAX)));
        assert!(COUNT.delete());
        assert!(!COUNT.delete());
        assert_eq!(COUNT.find(), None);
    }

    #[test]
    fn computed_default_is_the_same_in_each_read() {
        #[derive(Debug, PartialEq)]
        struct Created(SystemTime);

        impl Default for Created {
            fn default() -> Self {
                Self(SystemTime::now())
            }
        }

        impl Serialize for Created {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                self.0.serialize(serializer)
            }
        }

        impl<'de> serde::Deserialize<'de> for Created {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                SystemTime::deserialize(deserializer).map(Self)
            }
        }

        let created = Field::<Created>::new("created");
        let first = created.get();
        assert_eq!(created.find(), Some(first));
    }

    #[test]
    #[should_panic(expected = "the field count")]
    fn value_of_another_type_is_rejected() {
        Field::<String>::new("count").set(&"five".to_owned());
        COUNT.get();
    }
}
