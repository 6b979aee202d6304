//! Reads the values in a result as the user's types, and refuses a value that a method of its
//! object would see differently.

use std::fmt::Display;

use crate::calls::Callee;
use crate::failure::abort;
use crate::state::{new_members, storage};
use crate::value::Value;
use crate::{foreign, registry};

/// Where the queried class is declared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// In this crate, so each of its fields has an initial value and the type of its `Field`.
    Local,
    /// In another project, possibly in another language.
    Foreign,
}

impl Origin {
    pub(super) fn of<C: Callee>() -> Self {
        if registry::classes().any(|class| class.name == C::NAME) {
            Self::Local
        } else {
            Self::Foreign
        }
    }

    /// Reads a field of the object `id`; none for a missing field that has no initial value.
    pub(super) fn read<T: Value>(self, id: &str, key: &str, json: Option<&[u8]>) -> Option<T> {
        if json.is_none() && self == Self::Local && !key.contains('/') {
            abort(&format!(
                "the object {id} has not stored the field {key}, whose initial value is computed; \
                 run `oprc class upgrade` to store it"
            ));
        }
        let json = json?;
        let value = storage::from_json(key, json);
        self.check(&format_args!("the object {id}"), key, json, &value);
        Some(value)
    }

    /// Ends the call if `value` has lost a part of its `json`, or has computed a missing part.
    pub(super) fn check<T: Value>(self, owner: &dyn Display, key: &str, json: &[u8], value: &T) {
        if self == Self::Foreign
            && let Err(loss) = foreign::check_kept(json, value)
        {
            abort(&format!("the field {key} of {owner} {loss}"));
        }
        if new_members::is_computed(json, value) {
            abort(&format!(
                "the field {key} lacks a member with a computed default, which a query cannot \
                 store; read the field with a method of its object, or set the member in an upgrade"
            ));
        }
    }
}
