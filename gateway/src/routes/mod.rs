//! Every route of the gateway, with the name of its operation and the scope that it needs. Path,
//! method and parameters stand at the handler, in its `#[utoipa::path]`.

mod table;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use axum::Router;
use axum::routing::{any, get};
use oprc_types::access::Action;
use oprc_types::indexes::QueryRequest;
use oprc_types::limits::{FIELD_VALUE_BYTES_MAX, PAGE_BYTES_MAX, WALK_REQUEST_BYTES_MAX};
use utoipa_axum::routes;

use self::table::{AppState, Table};
use crate::admin::classes::{activity, catalog, config, statistics, suspension};
use crate::admin::cluster::{
    archive, backup, backup_times, finalize, grids, hosts, resize, status, verify,
};
use crate::admin::deploy::{self, project};
use crate::admin::work::handlers as work;
use crate::admin::{api_keys, audit_log};
use crate::events::{self, Hubs};
use crate::http::operation::Scope::{self, Admin, AnyInClass, Authenticated, Metrics, Public};
use crate::layers::Layers;
use crate::limits::Load;
use crate::rest::calls::{asynchronous, invoke, readonly};
use crate::rest::class_http::serve;
use crate::rest::objects::{export, fields, query, whole};
use crate::rest::{console, probes, wit};
use crate::state::GatewayState;
use crate::{grpc, logs, mcp, openapi, web_socket};

const READ: Scope = Scope::InClass(Action::Read);
const CALL: Scope = Scope::InClass(Action::Call);
/// Direct writes bypass the rules in the code of the class, so they need more than `call`.
const WRITE: Scope = Scope::InClass(Action::Write);
const DEPLOY: Scope = Scope::InClass(Action::Deploy);

/// The application: all routes, inside the layers.
pub(crate) fn router(state: &Arc<GatewayState>) -> (Router, Arc<Layers>) {
    let hubs = Arc::new(Hubs::default());
    let (rest, mut operations, document) = rest_routes().finish();
    grpc::operations().for_each(|operation| operations.add(operation));
    let grpc = grpc::router(state, &hubs);
    let router = rest
        .with_state(AppState {
            hubs,
            shared_runs: Arc::default(),
            document,
        })
        .merge(grpc);
    let layers = Layers::new(state, operations);
    (layers.wrap(router), layers)
}

/// The OpenAPI document of the gateway.
#[cfg(test)]
pub(crate) fn gateway_document() -> serde_json::Value {
    let (_, _, document) = rest_routes().finish();
    serde_json::from_slice(&document.0).unwrap_or_default()
}

fn rest_routes() -> Table {
    let groups = [
        calls, objects, streams, classes, work, cluster, keys, health,
    ];
    groups
        .into_iter()
        .fold(Table::default(), |table, add| add(table))
}

fn calls(table: Table) -> Table {
    table
        .group("calls", Load::Call)
        .route("invoke", CALL, routes!(invoke::method))
        .with_visitors()
        .route("invoke", CALL, routes!(readonly::call))
        .with_visitors()
        .with_any_query()
        .route("invoke", CALL, routes!(invoke::function))
        .with_visitors()
        .route("invoke", Authenticated, routes!(invoke::from_body))
        .with_visitors()
        .route("serve tools of", CALL, routes!(mcp::server::serve))
        .with_body(Some(mcp::server::BODY_BYTES_MAX))
        .class_http("serve", CALL, routes!(serve::serve), &any(serve::serve))
        .group("calls", Load::Stream)
        .route(
            "read invocation",
            Authenticated,
            routes!(asynchronous::read),
        )
        .with_visitors()
        .group("calls", Load::Admin)
        .route(
            "cancel invocation",
            Authenticated,
            routes!(asynchronous::cancel),
        )
        .with_visitors()
}

fn objects(table: Table) -> Table {
    table
        .group("objects", Load::Call)
        .route("list objects", READ, routes!(query::list))
        .route("count objects", READ, routes!(query::count))
        .route("query objects", READ, routes!(query::run))
        .with_body(Some(QueryRequest::JSON_BYTES_MAX))
        .route("walk objects", READ, routes!(query::walk))
        .with_body(Some(WALK_REQUEST_BYTES_MAX))
        .route("export objects", READ, routes!(export::page))
        .with_body(Some(PAGE_BYTES_MAX))
        .route("read object", READ, routes!(whole::read))
        .route("replace object", WRITE, routes!(whole::replace))
        .route("replace objects of", WRITE, routes!(whole::replace_many))
        .route("change object", WRITE, routes!(whole::change))
        .route("delete object", WRITE, routes!(whole::delete))
        .route("list fields", READ, routes!(fields::list))
        .route("read field", READ, routes!(fields::read))
        .route("write field", WRITE, routes!(fields::write))
        .with_body(Some(FIELD_VALUE_BYTES_MAX))
        .route("delete field", WRITE, routes!(fields::delete))
}

fn streams(table: Table) -> Table {
    table
        .group("events", Load::Stream)
        .route("watch", READ, routes!(events::handlers::of_object))
        .route("watch", READ, routes!(events::handlers::of_class))
        // the socket checks each of its requests
        .route(
            "open web socket",
            Authenticated,
            routes!(web_socket::handshake::open),
        )
        .with_visitors()
        .with_upgrade()
        // without `authorize` it also needs `read`, which the handler checks
        .route(
            "open web socket",
            CALL,
            routes!(web_socket::handshake::open_object),
        )
        .with_upgrade()
}

fn classes(table: Table) -> Table {
    table
        .group("classes", Load::Admin)
        // these two have only the classes that the caller may see
        .route("read activity of", Authenticated, routes!(activity::read))
        .route("list classes of", Authenticated, routes!(catalog::list))
        .route("describe", AnyInClass, routes!(catalog::describe))
        .route("list versions", AnyInClass, routes!(catalog::versions))
        .route("read statistics", AnyInClass, routes!(statistics::read))
        .route(
            "read document",
            AnyInClass,
            routes!(openapi::handlers::of_class),
        )
        .route("deploy", DEPLOY, routes!(deploy::class::deploy))
        .with_body(None)
        .route("read deployment", DEPLOY, routes!(deploy::status::read))
        // these three check the scope `deploy` for each class in the body
        .route("deploy", Authenticated, routes!(project::deploy))
        .with_body(None)
        .route("roll back", Authenticated, routes!(project::roll_back))
        .route("promote", Authenticated, routes!(project::promote))
        .route("delete versions", DEPLOY, routes!(catalog::prune_versions))
        .route("remove class", DEPLOY, routes!(catalog::remove))
        .route("list configuration", DEPLOY, routes!(config::values))
        .route("change configuration", DEPLOY, routes!(config::set_values))
        .with_body(Some(config::BODY_BYTES_MAX))
        .route("list secrets", DEPLOY, routes!(config::secrets))
        .route("change secrets", DEPLOY, routes!(config::set_secrets))
        .with_body(Some(config::BODY_BYTES_MAX))
        .route("suspend", Admin, routes!(suspension::read_only))
        .route("resume", Admin, routes!(suspension::writable))
        .route("suspend", Admin, routes!(suspension::quarantine))
        .route("resume", Admin, routes!(suspension::release))
        .group("classes", Load::Stream)
        // the output of functions may contain data that callers must not see
        .route("read logs", DEPLOY, routes!(logs::recent::read))
}

fn work(table: Table) -> Table {
    table
        .group("classes", Load::Admin)
        .route("list work", READ, routes!(work::list))
        .route("read work", READ, routes!(work::show))
        .route("cancel work", Authenticated, routes!(work::cancel))
        .route("retry work", Admin, routes!(work::retry))
        .route("purge work", Admin, routes!(work::purge))
}

fn cluster(table: Table) -> Table {
    table
        .group("cluster", Load::Admin)
        .route("read state of", Admin, routes!(status::read))
        .route("read audit log of", Admin, routes!(audit_log::list))
        .route("change host", Admin, routes!(hosts::drain))
        .route("change host", Admin, routes!(hosts::undrain))
        .route("change host", Admin, routes!(hosts::remove))
        .route("list grids of", Admin, routes!(grids::list))
        .route("create grid", Admin, routes!(grids::create))
        .route("update grid", Admin, routes!(grids::update))
        .route("remove grid", Admin, routes!(grids::remove))
        .route("verify replicas of", Admin, routes!(verify::begin))
        .route("split partitions of", Admin, routes!(resize::split))
        .route("finalize", Admin, routes!(finalize::finalize))
        .route("create backup of", Admin, routes!(backup::create))
        .route("read backup of", Admin, routes!(backup::read))
        .route("record backup of", Admin, routes!(backup_times::record))
        .route("mark groups of", Admin, routes!(archive::restore_point))
        .route("read log entries of", Admin, routes!(archive::read))
        .route("pin log entries of", Admin, routes!(archive::pin))
        .with_body(Some(archive::BODY_BYTES_MAX))
}

fn keys(table: Table) -> Table {
    table
        .group("keys", Load::Admin)
        .route("list keys of", Admin, routes!(api_keys::list))
        .route("create key of", Admin, routes!(api_keys::create))
        .route("revoke key", Admin, routes!(api_keys::revoke))
        .route("rotate key", Admin, routes!(api_keys::rotate))
        .route("confirm key", Admin, routes!(api_keys::confirm))
}

fn health(table: Table) -> Table {
    table
        .group("health", Load::Admin)
        .route(
            "read document",
            Public,
            routes!(openapi::handlers::of_gateway),
        )
        .route("read WIT package", Public, routes!(wit::read))
        .group("health", Load::Probe)
        .route("health", Public, routes!(probes::health))
        .with_any_query()
        .route("readiness", Public, routes!(probes::ready))
        .with_any_query()
        .route("read metrics", Metrics, routes!(probes::metrics))
        .pages(
            "read sign-in metadata of",
            &[mcp::sign_in::METADATA_ROUTE],
            &get(mcp::sign_in::metadata),
        )
        .pages("read console of", &console::ROUTES, &get(console::read))
}
