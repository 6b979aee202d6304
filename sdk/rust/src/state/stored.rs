//! What a field of a class can be: a plain value, or one of the types that load on demand.

use schemars::{Schema, SchemaGenerator};

use super::changes::Changes;
use super::round_trip;
use super::storage::{self, Baseline};
use crate::host::fields;
use crate::json;
use crate::value::Value;

/// Returns the JSON that a field has in another `Default` of its class.
pub type SecondDefault = fn(&str) -> Option<String>;

/// A field of a class. `key` is its name.
///
/// Rust can move a value between fields, and replace it. So a type that loads on demand remembers
/// the key that it was loaded from. If it is found under another one, it is written as a whole.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a field of a class",
    label = "each field is stored as JSON",
    note = "add `#[derive(Serialize, Deserialize, JsonSchema)]` to your own types",
    note = "a `FieldMap`, `FieldList` or `Lazy` must be a field of the class itself; `Cell`, `RefCell` and `Rc` cannot be stored"
)]
pub trait Stored {
    /// Gives an initial value the stored one, now or at its first use. Returns whether its field
    /// can be missing. Without `second`, it stores no initial value.
    fn load(&mut self, key: &'static str, second: Option<SecondDefault>) -> bool;

    /// What [`Self::save`] compares a plain value with.
    fn baseline(&self) -> Option<Baseline> {
        None
    }

    /// Reads all that it still needs from the store, if it was loaded from another key. That key is
    /// about to change.
    fn detach_unless(&mut self, _key: &str) {}

    /// Whether it has another value, which the method can have changed as well as replaced.
    fn is_ambiguous(&self, _baseline: Option<&Baseline>) -> bool {
        false
    }

    /// Stores what has changed.
    fn save(&mut self, key: &str, baseline: Option<&Baseline>);

    /// Adds what [`Self::save`] would store now.
    fn collect_changes(&self, key: &str, baseline: Option<&Baseline>, changes: &mut Changes);

    /// Its JSON, if it is one field and has a JSON form.
    fn json(&self) -> Option<String> {
        None
    }

    /// Like [`Self::json`], but only if that JSON is read as the same value.
    fn storable(&self) -> Option<String> {
        None
    }

    /// Stores the defaults of the members that the field `key` lacks, if it is one field.
    fn store_member_defaults(&self, _key: &str) {}

    /// Ends the call if it cannot read what an upgrade has left.
    fn check(&self) {}

    /// What follows its name in the schema of the state.
    fn suffix(&self) -> &'static str {
        ""
    }

    /// The schema of its value, or of those of its entries.
    fn schema(&self, generator: &mut SchemaGenerator) -> Schema;
}

/// The functions that forget the type of a field, for each kind of reference.
pub struct Erase<T> {
    pub exclusive: fn(&mut T) -> &mut dyn Stored,
    pub shared: fn(&T) -> &dyn Stored,
}

/// Forgets the type of a field. If that cannot be stored, the compiler says so once.
pub fn erase<T: Stored + 'static>() -> Erase<T> {
    Erase {
        exclusive: |field| field,
        shared: |field| field,
    }
}

/// `Sync` keeps out the types that `&self` could change unnoticed.
#[diagnostic::do_not_recommend]
impl<T: Value + Sync> Stored for T {
    fn load(&mut self, key: &'static str, second: Option<SecondDefault>) -> bool {
        let Some(stored) = storage::load_state(key, second.is_some()) else {
            keep_if_computed(key, self, second);
            return true;
        };
        *self = stored;
        false
    }

    fn baseline(&self) -> Option<Baseline> {
        Some(Baseline::of(self))
    }

    fn is_ambiguous(&self, baseline: Option<&Baseline>) -> bool {
        baseline.is_some_and(|baseline| baseline.is_ambiguous(self))
    }

    fn save(&mut self, key: &str, baseline: Option<&Baseline>) {
        storage::store_property(key, self, baseline);
    }

    fn collect_changes(&self, key: &str, baseline: Option<&Baseline>, changes: &mut Changes) {
        storage::collect_change(key, self, baseline, changes);
    }

    fn json(&self) -> Option<String> {
        json::exact(self).ok()
    }

    fn storable(&self) -> Option<String> {
        round_trip::storable(self)
    }

    fn store_member_defaults(&self, key: &str) {
        storage::store_member_defaults::<T>(key);
    }

    fn schema(&self, generator: &mut SchemaGenerator) -> Schema {
        generator.subschema_for::<T>()
    }
}

/// Stores the initial value of a missing field, if the next call could get another one.
///
/// The type does not tell that. But a random value differs from a second default, and a time has
/// digits, which no derived default has.
pub(super) fn keep_if_computed(key: &str, initial: &impl Value, second: Option<SecondDefault>) {
    if let Some(second) = second
        && let Ok(json) = json::exact(initial)
        && (json.contains(|c| matches!(c, '1'..='9')) || second(key).as_ref() != Some(&json))
        && round_trip::storable(initial).is_some()
    {
        fields::initialize(key, json.as_bytes());
    }
}
