//! Calls the export `oprc:odgm/stored-state`: asks for the shape of a class, and upgrades an object
//! in the turn of its next method.

use oprc_types::catalog::StateShape;
use oprc_types::error::Problem;
use wasmtime::Store;
use wasmtime::component::{Component, ComponentExportIndex, ComponentType, Instance, Lift};

use crate::call::CallContext;
use crate::error::invalid;
use crate::instance::{StoreData, check_stored, record_version};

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
        data.upgrade_reads = (stored < data.call.state_version).then(Box::default);
        let upgrade = instance.get_typed_func::<(u32,), ()>(&mut *store, &self.upgrade)?;
        // boxed, so that the futures of other calls stay small
        Box::pin(upgrade.call_async(&mut *store, (stored,))).await?;
        let data = store.data_mut();
        data.upgrade_reads = None;
        data.access.check_upgrade()?;
        record_version(data)?;
        data.access.set_upgrading(false);
        Ok(())
    }
}
