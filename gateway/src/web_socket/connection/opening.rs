//! Checks that a client may connect, and has the object admit it.

use std::sync::Arc;

use futures::StreamExt as _;
use oprc_types::access::{Action, CONNECT_METHOD, admits_no_users};
use oprc_types::catalog::{CallTarget, Class};
use oprc_types::error::Code;
use oprc_types::id::{ClassName, ObjectId};

use super::calls::{Calls, Inbox};
use super::delivery::{Delivery, Outputs, ended};
use super::notices::End;
use crate::auth::{Caller, Permission};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::events::{Hubs, SubscriptionRequest, subscribe};
use crate::live::AccessWatch;
use crate::web_socket::requests::Client;

/// Opens a connection, and returns once the object has decided about it. `context` is that of the
/// admitted request. Dropping the future or its outputs closes the connection.
///
/// # Errors
/// `not-found` without `[class.socket]`, `denied`, and those of [`subscribe`]. Any other failure of
/// `on_connect` is the only output, because a browser cannot read the error of a handshake.
pub(crate) async fn open(
    client: Arc<Client>,
    context: &Context,
    hubs: &Arc<Hubs>,
    class: &ClassName,
    object: &ObjectId,
    inbox: Inbox,
) -> Result<Outputs> {
    let (_, deployed) = context.find_class(class).await?;
    let serving = deployed.serving(CallTarget::Object(object));
    check_client(context, class, serving)?;

    let access = AccessWatch::open(context, hubs, class, object, CONNECT_METHOD).await?;
    let asked = access.incarnation();

    // Before the admission, so that the client gets the messages of `on_connect`.
    let request = SubscriptionRequest::for_socket();
    let events = subscribe(context, hubs, class, Some(object), request).await?;
    // The checks above depend on the scopes, so a client with other ones has to connect again.
    let mut events = events.take_until(context.renewal(Caller::scopes)).boxed();
    // For the scope `call`, they also depend on whether the class has `authorize`.
    let may_read = context
        .check(Permission::InClass(Action::Read, class))
        .is_ok();
    if !may_read && !context.caller.is_user(class) {
        events = events
            .take_until(authorize_added_or_removed(context, serving, object))
            .boxed();
    }

    let calls = Calls::new(client, class.clone(), deployed.id, object.clone());
    match calls.start(inbox).await {
        // The object that has agreed was deleted meanwhile.
        Ok(admitted) if asked.is_some_and(|asked| asked != admitted.incarnation) => {
            Ok(ended(End::Deleted))
        }
        Ok(admitted) => Ok(Delivery::start(admitted, events, access)),
        Err(error) if error.problem().kind() == Code::Denied => Err(error),
        Err(error) => Ok(ended(End::Failed(error))),
    }
}

/// Waits until the version that serves `object` differs from `known` in having `authorize`.
fn authorize_added_or_removed(
    context: &Context,
    known: &Class,
    object: &ObjectId,
) -> impl Future<Output = ()> + use<> {
    let mut views = context.state.mesh.directory().watch_catalog();
    let name = known.name.clone();
    let had_authorize = known.settings.has_authorize;
    let object = object.clone();
    async move {
        let changed = views.wait_for(|view| {
            view.class(&name).is_some_and(|class| {
                let serving = class.serving(CallTarget::Object(&object));
                serving.settings.has_authorize != had_authorize
            })
        });
        drop(changed.await); // never closed, because the directory lives as long as the gateway
    }
}

/// Checks the scopes that a connection needs if no `authorize` decides about it.
fn check_client(context: &Context, name: &ClassName, class: &Class) -> Result<()> {
    let settings = &class.settings;
    if context.caller.visitor().is_some() {
        let detail = "a connection needs a user, and the request has no credentials";
        return Err(ApiError::new(Code::Unauthenticated, detail)
            .hint("sign in, or subscribe to a live method that is open to visitors"));
    }
    if !settings.has_authorize && context.caller.is_user(name) {
        return Err(admits_no_users(name.as_str()).into());
    }
    let Some(socket) = &settings.socket else {
        let detail = format!("objects of class {name} accept no connections");
        return Err(
            ApiError::new(Code::NotFound, detail).hint("add [class.socket] to the manifest")
        );
    };
    if settings.has_authorize || socket.allows_without_read {
        return Ok(());
    }
    context.check(Permission::InClass(Action::Read, name))
}
