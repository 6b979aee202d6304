//! Calls the export `oprc:odgm/authorization`, before the method of a run.

use oprc_types::error::Problem;
use wasmtime::Store;
use wasmtime::component::types::{ComponentItem, Type};
use wasmtime::component::{Component, ComponentExportIndex, Instance};

use crate::call::{Authorization, CallContext};
use crate::error::invalid;
use crate::imports::identity;
use crate::instance::{StoreData, refusal};

/// The interface, in any version 0.1.
pub(crate) const AUTHORIZATION_INTERFACE: &str = "oprc:odgm/authorization@0.1.";
/// What `authorize` gets as the method of a connection.
const CONNECT: &str = "$connect";

/// The function `authorize`. The engine checks its exact type when it is called.
pub(crate) struct AuthorizeExport(ComponentExportIndex);

impl AuthorizeExport {
    /// Finds the function in the exported instance `name`.
    ///
    /// # Errors
    /// `invalid-component` if it is missing, or returns something else than `bool`.
    pub(crate) fn find(component: &Component, name: &str) -> Result<Self, Problem> {
        let parent = component.get_export_index(None, name);
        match component.get_export(parent.as_ref(), "authorize") {
            Some((ComponentItem::ComponentFunc(func), index))
                if !func.async_()
                    && matches!(func.params().next(), Some((_, Type::Option(_))))
                    && matches!(func.results().next(), Some(Type::Bool)) =>
            {
                Ok(Self(index))
            }
            _ => Err(invalid(format!(
                "the export {name} has no \
                 `authorize: func(user: option<identity>, method: string) -> bool`"
            ))),
        }
    }

    /// Asks whether the caller of `call` may go on.
    ///
    /// A replay asks too, so that its method finds the instance and the journal as the first run
    /// did. It ignores the answer: its turn was admitted, and has had effects.
    ///
    /// # Errors
    /// `denied`, and the failures of the guest.
    pub(crate) async fn ask(
        &self,
        store: &mut Store<StoreData>,
        instance: Instance,
        call: &CallContext,
        asked: Authorization,
    ) -> wasmtime::Result<()> {
        let user = identity(call);
        if user.is_none() && !asked.is_for_visitor {
            return Err(refusal().into());
        }
        let method = if asked.is_for_connection {
            CONNECT
        } else {
            call.method.as_str()
        };

        let data = store.data_mut();
        data.is_authorizing = true;
        data.access.begin_authorization();
        let authorize = instance.get_typed_func::<_, (bool,)>(&mut *store, &self.0)?;
        let (agrees,) = authorize.call_async(&mut *store, (user, method)).await?;

        let data = store.data_mut();
        data.is_authorizing = false;
        if !agrees && !call.is_replay {
            return Err(refusal().into());
        }
        data.access.admit();
        Ok(())
    }
}
