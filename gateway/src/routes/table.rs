//! Collects routes. Each becomes a route of the axum router, an [`Operation`] for the layers, and a
//! part of the OpenAPI document.

use std::sync::Arc;

use axum::Router;
use axum::extract::FromRef;
use axum::http::Method;
use axum::routing::MethodRouter;
use oprc_types::limits::{KIB, REQUEST_BYTES_MAX};
use serde_json::{Value, json};
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter};

use crate::events::Hubs;
use crate::http::operation::{CLASS_HTTP_ROUTE, Operation, Operations, QueryParameter, Scope};
use crate::limits::Load;
use crate::live::SharedRuns;
use crate::openapi::{self, Document};

/// Maximum size of the body of an administrative request, unless its route has another.
const ADMIN_BODY_BYTES_MAX: usize = 64 * KIB;

/// What handlers take with the extractor `State`.
#[derive(Clone)]
pub(super) struct AppState {
    pub(super) hubs: Arc<Hubs>,
    pub(super) shared_runs: Arc<SharedRuns>,
    pub(super) document: Document,
}

impl FromRef<AppState> for Arc<SharedRuns> {
    fn from_ref(state: &AppState) -> Self {
        state.shared_runs.clone()
    }
}

impl FromRef<AppState> for Arc<Hubs> {
    fn from_ref(state: &AppState) -> Self {
        state.hubs.clone()
    }
}

impl FromRef<AppState> for Document {
    fn from_ref(state: &AppState) -> Self {
        state.document.clone()
    }
}

/// The routes so far, and the group that the next ones belong to.
pub(super) struct Table {
    router: OpenApiRouter<AppState>,
    /// With their tags.
    operations: Vec<(Operation, &'static str)>,
    group: (&'static str, Load),
}

impl Default for Table {
    fn default() -> Self {
        Self {
            router: OpenApiRouter::with_openapi(openapi::base()),
            operations: Vec::new(),
            group: ("", Load::Call),
        }
    }
}

impl Table {
    /// Sets the tag in the document, and the limit of the gateway, for the routes that follow.
    pub(super) fn group(mut self, tag: &'static str, load: Load) -> Self {
        self.group = (tag, load);
        self
    }

    /// Adds the route of one handler.
    pub(super) fn route(
        mut self,
        name: &'static str,
        scope: Scope,
        handler: UtoipaMethodRouter<AppState>,
    ) -> Self {
        for (route, item) in json!(handler.1).as_object().into_iter().flatten() {
            for (verb, described) in item.as_object().into_iter().flatten() {
                let method = verb.to_uppercase().parse().ok();
                self.add(name, scope, route, method).query = Some(query_parameters(described));
            }
        }
        self.router = self.router.routes(handler);
        self
    }

    /// Adds the HTTP handlers of classes, which get any request below their path as it arrives.
    /// `described` is only for the document.
    pub(super) fn class_http(
        mut self,
        name: &'static str,
        scope: Scope,
        described: UtoipaMethodRouter<AppState>,
        handler: &MethodRouter<AppState>,
    ) -> Self {
        self.router.get_openapi_mut().paths.merge(described.1);
        for end in ["", "/", "/{*path}"] {
            let route = CLASS_HTTP_ROUTE.replace("/{path}", end);
            self.add(name, scope, &route, None).body_bytes_max = None;
            self.router = self.router.route(&route, handler.clone());
        }
        self
    }

    /// Adds public pages, which are not part of the API and its document.
    pub(super) fn pages(
        mut self,
        name: &'static str,
        routes: &[&str],
        handler: &MethodRouter<AppState>,
    ) -> Self {
        for route in routes {
            self.add(name, Scope::Public, route, Some(Method::GET));
            self.router = self.router.route(route, handler.clone());
        }
        self
    }

    /// Lets the handler of the last route decide about its query.
    pub(super) fn with_any_query(self) -> Self {
        self.change_last(|operation| operation.query = None)
    }

    /// Sets [`Operation::body_bytes_max`] of the last route.
    pub(super) fn with_body(self, bytes_max: Option<usize>) -> Self {
        self.change_last(|operation| operation.body_bytes_max = bytes_max)
    }

    /// Marks the last route as the handshake of a WebSocket.
    pub(super) fn with_upgrade(self) -> Self {
        self.change_last(|operation| operation.is_web_socket = true)
    }

    /// Sets [`Operation::admits_visitors`] of the last route.
    pub(super) fn with_visitors(self) -> Self {
        self.change_last(|operation| operation.admits_visitors = true)
    }

    fn change_last(mut self, change: impl FnOnce(&mut Operation)) -> Self {
        if let Some((last, _)) = self.operations.last_mut() {
            change(last);
        }
        self
    }

    fn add(
        &mut self,
        name: &'static str,
        scope: Scope,
        route: &str,
        method: Option<Method>,
    ) -> &mut Operation {
        let (tag, load) = self.group;
        let bytes_max = if load == Load::Call {
            REQUEST_BYTES_MAX
        } else {
            ADMIN_BODY_BYTES_MAX
        };
        let operation = Operation {
            name,
            route: route.to_owned(),
            method,
            scope,
            load,
            body_bytes_max: Some(bytes_max),
            query: None,
            is_web_socket: false,
            admits_visitors: false,
        };
        &mut self.operations.push_mut((operation, tag)).0
    }

    pub(super) fn finish(self) -> (Router<AppState>, Operations, Document) {
        let (router, described) = self.router.split_for_parts();
        let document = Document::new(&described, &self.operations);
        let mut operations = Operations::default();
        for (operation, _) in self.operations {
            operations.add(operation);
        }
        (router, operations, document)
    }
}

/// The query parameters of an operation object.
fn query_parameters(operation: &Value) -> Vec<QueryParameter> {
    let parameters = operation["parameters"].as_array().into_iter().flatten();
    let in_query = parameters.filter(|parameter| parameter["in"] == "query");
    let parameters = in_query.map(|parameter| {
        let schema = &parameter["schema"];
        let is_list = schema["type"] == "array";
        let is_any_text =
            schema["type"] == "string" && schema["enum"].is_null() && schema["pattern"].is_null();
        QueryParameter {
            name: parameter["name"].as_str().unwrap_or_default().to_owned(),
            is_list,
            is_text: is_list || is_any_text,
        }
    });
    parameters.collect()
}
