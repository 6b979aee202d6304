//! Calls the export `oprc:odgm/stored-state`: asks for the shape of a class, and upgrades an object
//! in the turn of its next method.

use bytes::Bytes;
use oprc_types::catalog::{IMPORT_FIELD, STATE_VERSION_FIELD, StateShape, stored_state_version};
use oprc_types::error::{Code, Problem};
use oprc_types::id::FieldKey;
use wasmtime::Store;
use wasmtime::component::{Component, ComponentExportIndex, ComponentType, Instance, Lift};

use crate::call::CallContext;
use crate::error::invalid;
use crate::instance::StoreData;

/// The interface, in any version 0.1.
pub(crate) const STATE_INTERFACE: &str = "oprc:odgm/stored-state@0.1.";

/// The functions of the interface. The engine checks their types when they are called.
pub(crate) struct StateExport {
    describe: ComponentExportIndex,
    upgrade: ComponentExportIndex,
}

/// The record `shape`.
#[derive(ComponentType, Lift)]
#[component(record)]
struct Shape {
    version: u32,
    schema: String,
}

impl StateExport {
    /// Finds the functions in the exported instance `name`.
    ///
    /// # Errors
    /// `invalid-component` if one is missing.
    pub(crate) fn find(component: &Component, name: &str) -> Result<Self, Problem> {
        let parent = component.get_export_index(None, name);
        let function = |function| {
            let index = component.get_export_index(parent.as_ref(), function);
            index.ok_or_else(|| invalid(format!("the export {name} has no function `{function}`")))
        };
        Ok(Self {
            describe: function("describe")?,
            upgrade: function("upgrade")?,
        })
    }

    /// Returns the shape of the class of `call`.
    pub(crate) async fn describe(
        &self,
        store: &mut Store<StoreData>,
        instance: Instance,
        call: &CallContext,
    ) -> wasmtime::Result<StateShape> {
        let describe = instance.get_typed_func::<(&str,), (Shape,)>(&mut *store, &self.describe)?;
        let (shape,) = describe.call_async(store, (call.class.as_str(),)).await?;
        Ok(StateShape::new(shape.version, shape.schema)?)
    }

    /// Brings the object of a turn to the state version of its class. With `always`, the guest also
    /// runs if the object has it.
    ///
    /// # Errors
    /// `conflict` if the object has a higher version, `suspended` if its import has not ended, and
    /// the failures of the guest.
    pub(crate) async fn upgrade(
        &self,
        store: &mut Store<StoreData>,
        instance: Instance,
        always: bool,
    ) -> wasmtime::Result<()> {
        let data = store.data_mut();
        let Some(stored) = check_stored(data)? else {
            return Ok(());
        };
        if stored == data.call.state_version && !always {
            return Ok(());
        }
        data.access.set_upgrading(true);
        let upgrade = instance.get_typed_func::<(u32,), ()>(&mut *store, &self.upgrade)?;
        // boxed, so that the futures of other calls stay small
        Box::pin(upgrade.call_async(&mut *store, (stored,))).await?;
        let data = store.data_mut();
        record_version(data)?;
        data.access.set_upgrading(false);
        Ok(())
    }
}

/// Checks that the class can run on the object of a turn, and returns the state version of that.
/// `None` if it does not exist, or the class does not declare its state.
///
/// # Errors
/// `conflict` if the object has a higher version, `suspended` if its import has not ended.
pub(crate) fn check_stored(data: &mut StoreData) -> Result<Option<u32>, Problem> {
    let current = data.call.state_version;
    if current == 0 || !data.access.exists() {
        return Ok(None);
    }
    data.access.set_upgrading(true);
    let stored = check_whole(data).and_then(|()| stored_version(data));
    data.access.set_upgrading(false);
    let stored = stored?;
    if stored > current {
        return Err(too_new(stored, current));
    }
    Ok(Some(stored))
}

/// Stores the state version of the class in the object of a turn, unless the object has it or does
/// not exist.
pub(crate) fn record_version(data: &mut StoreData) -> Result<(), Problem> {
    let current = data.call.state_version;
    if current > 1 && data.access.exists() && stored_version(data)? != current {
        data.access
            .set(version_key()?, Bytes::from(current.to_string()))?;
    }
    Ok(())
}

/// Refuses an object that is imported only in part. A method would take initial values for the
/// missing fields, and a repeated import would discard its writes.
fn check_whole(data: &mut StoreData) -> Result<(), Problem> {
    if data.access.get(&FieldKey::parse(IMPORT_FIELD)?)?.is_none() {
        return Ok(());
    }
    let problem = Problem::not_run(Code::Suspended, "the object is imported only in part");
    Err(problem.hint("wait for `oprc class import`, or repeat it if it was interrupted"))
}

fn stored_version(data: &mut StoreData) -> Result<u32, Problem> {
    stored_state_version(data.access.get(&version_key()?)?.as_deref())
}

fn version_key() -> Result<FieldKey, Problem> {
    Ok(FieldKey::parse(STATE_VERSION_FIELD)?)
}

fn too_new(stored: u32, current: u32) -> Problem {
    let detail = format!(
        "the object has the state version {stored}, and the deployed code knows only {current}"
    );
    Problem::not_run(Code::Conflict, detail).hint(format!(
        "deploy code with the state version {stored} or a higher one"
    ))
}
