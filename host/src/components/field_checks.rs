//! Checks what clients write against the state that the class declares. That needs only the
//! catalog, so a class whose code does not load can still be repaired.

use std::sync::Arc;

use bytes::Bytes;
use oprc_odgm::Odgm;
use oprc_types::catalog::{
    Class, IMPORT_FIELD, STATE_VERSION_FIELD, StateShape, stored_state_version,
};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName};
use oprc_types::wire::FieldWrite;
use oprc_wasm::value::FieldTypes;
use quick_cache::sync::Cache;

/// The classes whose types are kept in memory.
const CLASSES_MAX: usize = 64;
/// The wrong fields that a refusal names.
const FAULTS_MAX: usize = 16;

/// The types of the classes that clients have written lately, by class and component.
pub(crate) struct FieldChecks {
    cache: Cache<(ClassId, Bytes), Arc<FieldTypes>>,
    odgm: Arc<Odgm>,
}

impl FieldChecks {
    pub(crate) fn new(odgm: Arc<Odgm>) -> Self {
        Self {
            cache: Cache::new(CLASSES_MAX),
            odgm,
        }
    }

    /// Checks that `class` can read the values of a write. Any field can be deleted. Values of an
    /// earlier state version are left to the upgrade, which checks its result.
    ///
    /// `is_lenient` is for values from a backup or an export. That check accepts all that a method
    /// can store, and the fields that a rollback or `lose_state` has left behind in objects.
    ///
    /// # Errors
    /// `invalid`, with a line for each wrong field.
    pub(crate) fn check(
        &self,
        class: &Class,
        writes: &[FieldWrite],
        is_lenient: bool,
    ) -> Result<(), Problem> {
        let Some(state) = &class.state else {
            return Ok(());
        };
        let version = writes.iter().find(|write| write.key == STATE_VERSION_FIELD);
        if let Some(version) = version
            && stored_state_version(version.value.as_deref())? < state.version
        {
            return Ok(());
        }

        let types = self.types(class, state);
        let versions = if is_lenient {
            let name = ClassName::parse(&class.name)?;
            self.odgm.catalog().stored_versions(&name)
        } else {
            Vec::new()
        };
        let check = |key: &str, value: &[u8]| {
            if !is_lenient {
                types.check(key, value)
            } else if !types.declares(key) && self.is_left_over(key, state, &versions) {
                Ok(())
            } else {
                types.check_leniently(key, value)
            }
        };
        let faults: Vec<String> = writes
            .iter()
            .filter(|write| ![STATE_VERSION_FIELD, IMPORT_FIELD].contains(&write.key.as_str()))
            .filter_map(|write| check(&write.key, write.value.as_ref()?).err())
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

    fn types(&self, class: &Class, state: &StateShape) -> Arc<FieldTypes> {
        let key = (class.id, class.digest.clone());
        self.cache.get(&key).unwrap_or_else(|| {
            let types = Arc::new(FieldTypes::new(&state.schema));
            self.cache.insert(key, types.clone());
            types
        })
    }

    /// Whether objects can have a field that the `current` state does not declare: it was given
    /// up, or another version with the same state version declares it.
    fn is_left_over(&self, key: &str, current: &StateShape, versions: &[Arc<Class>]) -> bool {
        let declares = |version: &Arc<Class>| {
            let state = version.state.as_ref();
            let state = state.filter(|it| it.version == current.version);
            state.is_some_and(|state| self.types(version, state).declares(key))
        };
        let given_up = current.given_up.as_ref();
        given_up.is_some_and(|fields| fields.covers(key)) || versions.iter().rev().any(declares)
    }
}
