//! Tells a client the types of the methods that it may call, by which it converts their values.

use std::time::Duration;

use oprc_types::access::Action;
use oprc_types::catalog::{CallTarget, CatalogView, Class};
use oprc_types::id::ClassName;
use oprc_types::schema::MethodSchema;
use serde::Serialize;
use tokio::time::{Instant, timeout};

use super::client_message::DescribeRequest;
use super::requests::Client;
use super::server_message;
use crate::auth::Caller;
use crate::context::Context;
use crate::deadline::Deadline;
use crate::error::Result;
use crate::limits::Load;

/// How long the gateway waits for a version that it does not know. That of a removed canary never
/// arrives.
const VERSION_WAIT: Duration = Duration::from_secs(2);

#[derive(Serialize)]
struct ClassDescription {
    version: u64,
    methods: Vec<MethodDescription>,
}

#[derive(Serialize)]
struct MethodDescription {
    /// The exported name. The schema has the name in the source.
    name: String,
    schema: MethodSchema,
    readonly: bool,
}

/// Returns the message that describes the requested version if it is deployed, and otherwise the
/// one that serves the object.
pub(super) async fn describe(
    client: &Client,
    id: &str,
    request: &DescribeRequest,
) -> Result<String> {
    let name = &request.class;
    let result = async {
        let deadline = Deadline::default_from(Instant::now());
        let (context, _permit) = client.admit(Load::Stream, Action::Call, name, deadline)?;
        if let Some(version) = request.version {
            wait_for_version(&context, name, version).await;
        }

        let (_, class) = context.find_class(name).await?;
        let serving = match &request.object {
            Some(object) => class.serving(CallTarget::Object(object)),
            None => &*class,
        };
        let requested = class
            .variants()
            .find(|variant| Some(variant.version) == request.version);
        let description = description(requested.unwrap_or(serving), &context.caller);
        Ok(server_message::answer(id, &description))
    };
    let result: Result<_> = result.await;
    result.map_err(|error| client.failed(error.on("describe", name)))
}

/// The result of a new version can arrive before the catalog with that version.
async fn wait_for_version(context: &Context, name: &ClassName, version: u64) {
    let is_behind = |catalog: &CatalogView| {
        let class = catalog.class(name.as_str());
        class.is_some_and(|class| class.variants().all(|variant| variant.version < version))
    };
    let mut catalogs = context.state.mesh.directory().watch_catalog();
    let _ = timeout(VERSION_WAIT, catalogs.wait_for(|it| !is_behind(it))).await;
}

fn description(class: &Class, caller: &Caller) -> ClassDescription {
    let all = class.methods.iter();
    let callable = all.filter(|method| caller.may_call_by_name(class, &method.name));
    let methods = callable.map(|method| MethodDescription {
        name: method.name.clone(),
        schema: method.parsed_schema(),
        readonly: method.readonly,
    });
    ClassDescription {
        version: class.version,
        methods: methods.collect(),
    }
}
