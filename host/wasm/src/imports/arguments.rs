//! Checks what a guest passes to an import. Each function takes the name of the import as
//! `operation`, for its error message.

use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, FieldKey, MethodName, ObjectId};
use oprc_types::limits::{MIB, PAGE_ITEMS_MAX};

use crate::call::{Callee, ObjectAccess};
use crate::error::misuse;
use crate::instance::StoreData;

/// Bytes of all values that one call returns.
const VALUES_BYTES_MAX: usize = 16 * MIB;

impl StoreData {
    /// Returns the access to the bound object for `operation`.
    ///
    /// # Errors
    /// `invalid` if the turn runs a function.
    pub(crate) fn bound_object(
        &mut self,
        operation: &str,
    ) -> Result<&mut dyn ObjectAccess, Problem> {
        if self.access.task().is_some() {
            return Err(
                misuse(operation, "a task runs without the state of its object").hint(
                    "use `publish` for output, call a method of the object, or return a result",
                ),
            );
        }
        if self.http_method.is_some() {
            return Err(misuse(operation, "an HTTP handler has no object")
                .hint("call a method of an object from the handler, and do it there"));
        }
        if self.access.object().is_none() {
            let detail = format!(
                "the function used {operation}, but no object is bound: it was called as a function"
            );
            return Err(Problem::new(Code::Invalid, detail)
                .hint("call it as a method of an object: CLASS/ID"));
        }
        Ok(&mut *self.access)
    }
}

/// Parses the key of a field that the guest gave to `operation`.
pub(crate) fn field_key(text: &str, operation: &str) -> Result<FieldKey, Problem> {
    FieldKey::parse(text).map_err(|error| misuse(operation, error))
}

/// Like [`field_key`], for a name that the guest may leave out.
pub(super) fn optional_key(
    text: Option<String>,
    operation: &str,
) -> Result<Option<FieldKey>, Problem> {
    text.map(|text| field_key(&text, operation)).transpose()
}

/// Parses the name of a method.
pub(super) fn method_name(text: &str, operation: &str) -> Result<MethodName, Problem> {
    MethodName::parse(text).map_err(|error| misuse(operation, error))
}

/// Checks the size of what a guest sends.
pub(super) fn check_payload(
    payload: &[u8],
    bytes_max: usize,
    operation: &str,
) -> Result<(), Problem> {
    let bytes = payload.len();
    if bytes <= bytes_max {
        return Ok(());
    }
    let detail = format!("the method gave {bytes} bytes to {operation}; the limit is {bytes_max}");
    Err(Problem::new(Code::PayloadTooLarge, detail))
}

/// Parses the keys of a batch. Nothing interrupts the host during an import, so their number is
/// limited.
pub(super) fn field_keys(names: &[String], operation: &str) -> Result<Vec<FieldKey>, Problem> {
    if names.len() > PAGE_ITEMS_MAX {
        let what = format!("{} keys; allowed are {PAGE_ITEMS_MAX}", names.len());
        return Err(misuse(operation, what));
    }
    let keys = names.iter().map(|name| field_key(name, operation));
    keys.collect()
}

/// Parses the receiver of a nested call or a message.
pub(super) fn callee(
    class: &str,
    object: Option<&str>,
    method: &str,
    payload: Vec<u8>,
    operation: &str,
) -> Result<Callee, Problem> {
    let misuse = |error| misuse(operation, error);
    Ok(Callee {
        class: ClassName::parse(class).map_err(misuse)?,
        object: object.map(ObjectId::parse).transpose().map_err(misuse)?,
        method: MethodName::parse(method).map_err(misuse)?,
        payload: payload.into(),
        is_as_caller: false,
    })
}

/// Checks the number of items that a page may have.
pub(super) fn page_limit(limit: u32, operation: &str) -> Result<usize, Problem> {
    if (1..=PAGE_ITEMS_MAX).contains(&(limit as usize)) {
        return Ok(limit as usize);
    }
    let what = format!("a limit of {limit}; allowed is 1 to {PAGE_ITEMS_MAX}");
    Err(misuse(operation, what))
}

/// Checks the size of all values that `operation` returns.
pub(crate) fn check_values_bytes(bytes: usize, operation: &str) -> Result<(), Problem> {
    if bytes <= VALUES_BYTES_MAX {
        return Ok(());
    }
    let detail =
        format!("{operation} would return more than {VALUES_BYTES_MAX} bytes to the method");
    Err(Problem::new(Code::PayloadTooLarge, detail).hint("request fewer keys at once"))
}

/// Checks the prefix of a listing, and the name that it begins after. The host sends them to all
/// partitions at once.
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
    let what = format!("a prefix or name of {bytes} bytes; allowed are {name_bytes_max}");
    Err(misuse(operation, what))
}
