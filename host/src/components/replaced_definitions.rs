//! Limits the memory of replaced revisions that calls still use.
//!
//! A call keeps the settings and the configuration of its revision.

use std::sync::{Arc, Weak};

use oprc_types::catalog::{Class, ConfigEntry};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassName;
use oprc_types::limits::{DECODED_ITEM_BYTES, KIB, MIB};
use prost::Message as _;

/// Beyond this, a class gets no further revision loaded.
const REPLACED_BYTES_MAX: usize = 16 * MIB;
/// The memory of a definition with an empty manifest, rounded up.
const DEFINITION_BYTES_MIN: usize = 4 * KIB;

/// The definitions of removed or replaced classes, until their last call ends.
pub(super) struct ReplacedDefinitions<T> {
    entries: Vec<Entry<T>>,
}

struct Entry<T> {
    definition: Weak<T>,
    class: ClassName,
    bytes: usize,
}

impl<T> ReplacedDefinitions<T> {
    pub(super) fn new() -> Self {
        Self {
            entries: Vec::new(),
        }
    }

    /// Counts a definition that its owner is about to drop, if calls use it.
    pub(super) fn add(&mut self, definition: &Arc<T>, class: ClassName, bytes: usize) {
        if Arc::strong_count(definition) > 1 {
            self.entries.push(Entry {
                definition: Arc::downgrade(definition),
                class,
                bytes,
            });
        }
    }

    /// Checks that `class` may load a further revision.
    ///
    /// # Errors
    /// `overloaded` above [`REPLACED_BYTES_MAX`].
    pub(super) fn check_room(&mut self, class: &ClassName) -> Result<(), Problem> {
        self.entries
            .retain(|entry| entry.definition.strong_count() > 0);
        let own = self.entries.iter().filter(|entry| entry.class == *class);
        if own.map(|entry| entry.bytes).sum::<usize>() <= REPLACED_BYTES_MAX {
            return Ok(());
        }
        let detail = "too many calls still use replaced revisions of the class";
        Err(Problem::new(Code::Overloaded, detail)
            .with_execution(Execution::NotRun)
            .hint("deploy or change the configuration less often"))
    }
}

/// The approximate memory for a class without methods, and for its configuration.
pub(super) fn definition_bytes(class: &Class, config: &[ConfigEntry]) -> usize {
    let settings = &class.settings;
    let names: usize = settings.method_lists().map(|(_, names)| names.len()).sum();
    let config_bytes: usize = config.iter().map(ConfigEntry::encoded_len).sum();
    // A definition has a second copy of the access rules and origins.
    let text_bytes = 2 * class.encoded_len() + config_bytes;
    DEFINITION_BYTES_MIN + text_bytes + (names + config.len()) * DECODED_ITEM_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::test_class;

    #[test]
    fn definitions_in_use_are_limited_for_each_class() {
        let own = test_class("Own");
        let mut replaced = ReplacedDefinitions::new();
        let [large, small, idle] = [1_u8, 2, 3].map(Arc::new);
        let mut calls = vec![Arc::clone(&large), Arc::clone(&small)];
        replaced.add(&large, own.clone(), REPLACED_BYTES_MAX);
        replaced.add(&idle, own.clone(), 1);
        assert!(replaced.check_room(&own).is_ok());
        replaced.add(&small, own.clone(), 1);
        drop(small);
        let full = replaced.check_room(&own);
        assert!(full.is_err_and(|problem| problem.kind() == Code::Overloaded));
        assert!(replaced.check_room(&test_class("Other")).is_ok());
        calls.truncate(1);
        assert!(replaced.check_room(&own).is_ok());
    }
}
