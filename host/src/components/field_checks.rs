//! Checks what clients write against the state that the class declares. That needs only the
//! catalog, so a class whose code does not load can still be repaired.

use std::sync::Arc;

use bytes::Bytes;
use oprc_types::catalog::{Class, IMPORT_FIELD, STATE_VERSION_FIELD, stored_state_version};
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassId;
use oprc_types::wire::FieldWrite;
use oprc_wasm::value::FieldTypes;
use quick_cache::sync::Cache;

/// The classes whose types are kept in memory.
const CLASSES_MAX: usize = 64;
/// The wrong fields that a refusal names.
const FAULTS_MAX: usize = 16;

/// The types of the classes that clients have written lately, by class and component.
pub(crate) struct FieldChecks(Cache<(ClassId, Bytes), Arc<FieldTypes>>);

impl Default for FieldChecks {
    fn default() -> Self {
        Self(Cache::new(CLASSES_MAX))
    }
}

impl FieldChecks {
    /// Checks that `class` can read the values of a write. Any field can be deleted. Values of an
    /// earlier state version are left to the upgrade, which checks its result.
    ///
    /// # Errors
    /// `invalid`, with a line for each wrong field.
    pub(crate) fn check(&self, class: &Class, writes: &[FieldWrite]) -> Result<(), Problem> {
        let Some(state) = &class.state else {
            return Ok(());
        };
        let version = writes.iter().find(|write| write.key == STATE_VERSION_FIELD);
        if let Some(version) = version
            && stored_state_version(version.value.as_deref())? < state.version
        {
            return Ok(());
        }

        let key = (class.id, class.digest.clone());
        let types = self.0.get(&key).unwrap_or_else(|| {
            let types = Arc::new(FieldTypes::new(&state.schema));
            self.0.insert(key, types.clone());
            types
        });
        let faults: Vec<String> = writes
            .iter()
            .filter(|write| ![STATE_VERSION_FIELD, IMPORT_FIELD].contains(&write.key.as_str()))
            .filter_map(|write| types.check(&write.key, write.value.as_ref()?).err())
            .take(FAULTS_MAX)
            .collect();
        if faults.is_empty() {
            return Ok(());
        }
        Err(Problem::new(Code::Invalid, faults.join("\n")).hint(format!(
            "`oprc class describe {}` shows the declared state; --force, or the option force of \
             the API, writes without this check",
            class.name
        )))
    }
}
