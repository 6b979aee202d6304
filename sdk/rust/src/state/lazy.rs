//! A field that is loaded at its first use.

use std::cell::{Cell, OnceCell};
use std::fmt;
use std::ops::{Deref, DerefMut};

use schemars::{Schema, SchemaGenerator};

use super::changes::Changes;
use super::round_trip;
use super::storage::{self, Baseline};
use super::stored::{SecondDefault, Stored, keep_if_computed};
use crate::json;
use crate::value::Value;

/// A large value that only the methods pay for that use it. A plain field is loaded for each call.
///
/// It dereferences to the value, and is stored in the same way. So you can wrap the type of a field
/// at any time. To replace the value without loading the old one, assign `value.into()`.
///
/// ```
/// #[oprc::class]
/// #[derive(Default)]
/// struct Article {
///     views: u64,
///     paragraphs: oprc::Lazy<Vec<String>>,
/// }
///
/// #[oprc::methods]
/// impl Article {
///     pub fn append(&mut self, text: String) {
///         self.paragraphs.push(text);
///     }
/// }
/// ```
pub struct Lazy<T> {
    value: OnceCell<T>,
    /// None for a value that the code has made.
    source: Option<Source<T>>,
    /// Set when the value can change.
    baseline: Option<Baseline>,
}

struct Source<T> {
    key: &'static str,
    /// The value if the field is missing.
    initial: Cell<Option<T>>,
    second: Option<SecondDefault>,
}

impl<T> Lazy<T> {
    /// Wraps a value, such as in a `Default` that is not derived.
    pub fn new(value: T) -> Self {
        Self {
            value: value.into(),
            source: None,
            baseline: None,
        }
    }
}

impl<T: Default> Default for Lazy<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T> From<T> for Lazy<T> {
    fn from(value: T) -> Self {
        Self::new(value)
    }
}

impl<T: Value> Deref for Lazy<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.value.get_or_init(|| {
            let source = self.source.as_ref().expect("it has a value or a source");
            storage::load_state(source.key, source.second.is_some()).unwrap_or_else(|| {
                let initial = source.initial.take().expect("it is loaded once");
                keep_if_computed(source.key, &initial, source.second);
                initial
            })
        })
    }
}

impl<T: Value> DerefMut for Lazy<T> {
    fn deref_mut(&mut self) -> &mut T {
        if self.baseline.is_none() {
            self.baseline = Some(Baseline::of(&**self));
        }
        self.value.get_mut().expect("the baseline has loaded it")
    }
}

impl<T: Value + fmt::Debug> fmt::Debug for Lazy<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}

#[diagnostic::do_not_recommend]
impl<T: Value + Sync> Stored for Lazy<T> {
    fn load(&mut self, key: &'static str, second: Option<SecondDefault>) -> bool {
        let initial = Cell::new(self.value.take());
        self.source = Some(Source {
            key,
            initial,
            second,
        });
        self.baseline = None;
        true
    }

    fn detach_unless(&mut self, key: &str) {
        if self.source.as_ref().is_some_and(|source| source.key != key) {
            self.check();
            self.source = None;
        }
    }

    fn is_ambiguous(&self, _: Option<&Baseline>) -> bool {
        let baseline = self.source.as_ref().and(self.baseline.as_ref());
        baseline.is_some_and(|baseline| baseline.is_ambiguous::<T>(self))
    }

    fn save(&mut self, key: &str, _: Option<&Baseline>) {
        match (&self.source, &self.baseline) {
            (None, _) => storage::store_property(key, &**self, None),
            (Some(_), Some(baseline)) => storage::store_property(key, &**self, Some(baseline)),
            (Some(_), None) => {}
        }
    }

    fn collect_changes(&self, key: &str, _: Option<&Baseline>, changes: &mut Changes) {
        let is_in_place = self.source.as_ref().is_some_and(|source| source.key == key);
        let baseline = self.baseline.as_ref().filter(|_| is_in_place);
        if !is_in_place || baseline.is_some() {
            storage::collect_change(key, &**self, baseline, changes);
        }
    }

    fn json(&self) -> Option<String> {
        json::exact(&**self).ok()
    }

    fn storable(&self) -> Option<String> {
        round_trip::storable::<T>(self)
    }

    fn store_member_defaults(&self, key: &str) {
        storage::store_member_defaults::<T>(key);
    }

    fn check(&self) {
        let _: &T = self;
    }

    fn schema(&self, generator: &mut SchemaGenerator) -> Schema {
        generator.subschema_for::<T>()
    }
}
