//! The fields of the bound object, as guests use them by `oprc:odgm/fields` and `wasi:keyvalue`. Checks keys, values and pages,
//! and adds to numbers.

use bytes::Bytes;
use oprc_types::error::{Code, Problem};
use oprc_types::id::FieldKey;
use oprc_types::limits::{FIELD_KEY_BYTES_MAX, FIELD_VALUE_BYTES_MAX, PAGE_ITEMS_MAX};
use oprc_types::wire::Field;

use crate::call::object_access::ObjectAccess;
use crate::instance::store_data::StoreData;

/// Bytes of all values that one call returns.
const VALUES_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The fields of the bound object, for one call of an import.
pub(crate) struct ObjectFields<'a> {
    access: &'a mut dyn ObjectAccess,
    /// The import, for error messages.
    operation: &'static str,
}

impl StoreData {
    /// Returns the access to the bound object for `operation`.
    ///
    /// # Errors
    /// `invalid` if the turn runs a function.
    pub(crate) fn bound_object(
        &mut self,
        operation: &str,
    ) -> Result<&mut dyn ObjectAccess, Problem> {
        if self.access.object().is_none() {
            let detail = format!(
                "the function used {operation}, but no object is bound: it was called as a function"
            );
            return Err(
                Problem::new(Code::Invalid, detail).hint("call it as a method of an object")
            );
        }
        Ok(&mut *self.access)
    }

    /// Returns the fields of the bound object for `operation`.
    ///
    /// # Errors
    /// Those of [`Self::bound_object`].
    pub(crate) fn object_fields(
        &mut self,
        operation: &'static str,
    ) -> Result<ObjectFields<'_>, Problem> {
        self.bound_object(operation)?;
        Ok(ObjectFields {
            access: &mut *self.access,
            operation,
        })
    }
}

/// Each method fails with `invalid` for an invalid key, and with the errors of [`ObjectAccess`].
impl ObjectFields<'_> {
    /// A field's value.
    pub(crate) fn get(&mut self, name: &str) -> Result<Option<Bytes>, Problem> {
        self.access.get(&field_key(name, self.operation)?)
    }

    /// The values of several fields, in the order of `names`. At most 1,000 names and 16 MiB of values.
    pub(crate) fn get_many(&mut self, names: &[String]) -> Result<Vec<Option<Vec<u8>>>, Problem> {
        check_count(names, self.operation)?;
        let mut bytes = 0;
        let mut values = Vec::with_capacity(names.len());
        for name in names {
            let value = self.get(name)?;
            bytes += value.as_ref().map_or(0, Bytes::len);
            check_values_bytes(bytes, self.operation)?;
            values.push(value.map(Vec::from));
        }
        Ok(values)
    }

    /// Sets a field. A value has at most 1 MiB.
    pub(crate) fn set(&mut self, name: &str, value: Vec<u8>) -> Result<(), Problem> {
        let key = field_key(name, self.operation)?;
        if value.len() > FIELD_VALUE_BYTES_MAX {
            let detail = format!(
                "the function set field {key:?} to {} bytes; a value has at most {FIELD_VALUE_BYTES_MAX}",
                value.len()
            );
            return Err(Problem::new(Code::PayloadTooLarge, detail));
        }
        self.access.set(key, value.into())
    }

    /// Sets several fields. Later ones win.
    pub(crate) fn set_many(
        &mut self,
        fields: impl IntoIterator<Item = (String, Vec<u8>)>,
    ) -> Result<(), Problem> {
        fields
            .into_iter()
            .try_for_each(|(name, value)| self.set(&name, value))
    }

    /// Deletes a field. Returns whether it existed.
    pub(crate) fn delete(&mut self, name: &str) -> Result<bool, Problem> {
        self.access.delete(&field_key(name, self.operation)?)
    }

    /// Sets the time after which a field is deleted. `None` if the field is to remain.
    pub(crate) fn expire(&mut self, name: &str, after_ms: Option<u64>) -> Result<(), Problem> {
        self.access
            .expire(field_key(name, self.operation)?, after_ms)
    }

    /// Deletes up to 1,000 fields, or none if a name is invalid.
    pub(crate) fn delete_many(&mut self, names: &[String]) -> Result<(), Problem> {
        let keys = field_keys(names, self.operation)?;
        for key in &keys {
            self.access.delete(key)?;
        }
        Ok(())
    }

    /// Fields in key order whose keys begin with `prefix` and are greater than `after`, and whether more follow.
    pub(crate) async fn list(
        &mut self,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<(Vec<Field>, bool), Problem> {
        check_range(prefix, after, FIELD_KEY_BYTES_MAX, self.operation)?;
        self.access.list(prefix, after, limit).await
    }

    /// Adds `delta` to a number and returns the sum. The number is decimal text; a missing field counts as 0.
    pub(crate) fn increment(&mut self, name: &str, delta: i64) -> Result<i64, Problem> {
        let operation = self.operation;
        let key = field_key(name, operation)?;
        let sum = add(&key, self.access.get(&key)?.as_deref(), delta, operation)?;
        self.access.set(key, sum.to_string().into())?;
        Ok(sum)
    }
}

/// Nothing interrupts the host during a call, so a call has a limited number of reads.
pub(crate) fn check_count(names: &[String], operation: &str) -> Result<(), Problem> {
    if names.len() <= PAGE_ITEMS_MAX {
        return Ok(());
    }
    Err(misuse(
        operation,
        &format!("{} keys; allowed are {PAGE_ITEMS_MAX}", names.len()),
    ))
}

/// Checks the size of all values that `operation` returns.
pub(crate) fn check_values_bytes(bytes: usize, operation: &str) -> Result<(), Problem> {
    if bytes <= VALUES_BYTES_MAX {
        return Ok(());
    }
    let detail =
        format!("{operation} would return more than {VALUES_BYTES_MAX} bytes to the function");
    Err(Problem::new(Code::PayloadTooLarge, detail).hint("request fewer keys at once"))
}

/// Returns the sum of `delta` and the number in a field. A missing field counts as 0.
pub(crate) fn add(
    key: &FieldKey,
    value: Option<&[u8]>,
    delta: i64,
    operation: &str,
) -> Result<i64, Problem> {
    let current = match value {
        None => 0,
        Some(value) => {
            decimal(value).ok_or_else(|| misuse(operation, &not_a_number(key, value)))?
        }
    };
    current.checked_add(delta).ok_or_else(|| {
        misuse(
            operation,
            &format!("field {key:?} holds {current}; adding {delta} leaves the range of s64"),
        )
    })
}

/// Parses the key of a field that the guest gave to `operation`.
pub(crate) fn field_key(text: &str, operation: &str) -> Result<FieldKey, Problem> {
    FieldKey::parse(text).map_err(|error| misuse(operation, &error.to_string()))
}

/// Parses up to 1,000 keys.
pub(crate) fn field_keys(names: &[String], operation: &str) -> Result<Vec<FieldKey>, Problem> {
    check_count(names, operation)?;
    let keys = names.iter().map(|name| field_key(name, operation));
    keys.collect()
}

/// Returns the problem of an import that the guest called in a wrong way.
pub(crate) fn misuse(operation: &str, what: &str) -> Problem {
    Problem::new(
        Code::Invalid,
        format!("the function misused {operation}: {what}"),
    )
}

/// Checks the prefix of a listing, and the name that it begins after. The host sends them to all partitions at once.
pub(crate) fn check_range(
    prefix: &str,
    after: &str,
    name_bytes_max: usize,
    operation: &str,
) -> Result<(), Problem> {
    let bytes = prefix.len().max(after.len());
    if bytes <= name_bytes_max {
        return Ok(());
    }
    Err(misuse(
        operation,
        &format!("a prefix or name of {bytes} bytes; allowed are {name_bytes_max}"),
    ))
}

/// Parses a decimal number in ASCII. Accepts only the form that `increment` writes, without a plus sign or leading zeros.
fn decimal(value: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(value).ok()?;
    let number: i64 = text.parse().ok()?;
    (number.to_string() == text).then_some(number)
}

fn not_a_number(key: &FieldKey, value: &[u8]) -> String {
    let shown = String::from_utf8_lossy(&value[..value.len().min(32)]);
    format!("field {key:?} holds {shown:?}, which is not a decimal s64")
}
