//! What the layers need to know of a route: its name, the scope that it needs, its limits and its
//! parameters.

use std::collections::HashMap;
use std::fmt::Write;

use axum::extract::{MatchedPath, Request};
use axum::http::Method;
use oprc_types::access::Action;
use oprc_types::id::ClassName;
use oprc_types::path_segment::unescape;
use oprc_types::text::truncated;
use percent_encoding::percent_decode_str;

use super::path::parameters;
use crate::auth::{Caller, Permission};
use crate::context::Context;
use crate::error::Result;
use crate::limits::Load;

/// Errors show this much of a path, or of a name in it.
pub(crate) const SHOWN_BYTES_MAX: usize = 256;

/// The only resource that accepts any method, and any path below it.
pub(crate) const CLASS_HTTP_ROUTE: &str = "/api/v1/classes/{class}/http/{path}";

/// What a caller needs for an operation. The class is the one in the path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// No credentials.
    Public,
    /// Valid credentials. The response depends on the caller, or the handler checks the class that
    /// the request names.
    Authenticated,
    /// Any action in the class.
    AnyInClass,
    /// This action in the class.
    InClass(Action),
    Admin,
    /// The scope `metrics`, or `read` for all classes.
    Metrics,
}

/// A query parameter of an operation.
#[derive(Debug, Clone)]
pub(crate) struct QueryParameter {
    pub(crate) name: String,
    /// It may occur several times.
    pub(crate) is_list: bool,
    /// It may have no value.
    pub(crate) is_text: bool,
}

/// One method of one route.
#[derive(Debug, Clone)]
pub(crate) struct Operation {
    /// Its name in errors and metrics, such as `read object`. In errors, the subject follows it.
    pub(crate) name: &'static str,
    /// The path with placeholders, or the path of a gRPC method.
    pub(crate) route: String,
    /// `None` for any method.
    pub(crate) method: Option<Method>,
    pub(crate) scope: Scope,
    pub(crate) load: Load,
    /// The layers read a body of up to this size. With `None`, the handler gets it as it arrives,
    /// limits it, and takes the permit for its `load` itself.
    pub(crate) body_bytes_max: Option<usize>,
    /// All parameters that the query may have, from the OpenAPI document. `None` if the handler
    /// decides.
    pub(crate) query: Option<Vec<QueryParameter>>,
    pub(crate) is_web_socket: bool,
    /// It needs no token for the methods and functions with the mark for visitors.
    pub(crate) admits_visitors: bool,
}

impl Operation {
    /// Whether it is a method of a gRPC service, whose name is qualified by a package.
    pub(crate) fn is_grpc(&self) -> bool {
        self.route.starts_with("/oprc.") || self.route.starts_with("/grpc.")
    }

    /// The route as traces and logs name it.
    pub(crate) fn span_route(&self) -> &str {
        match self.method {
            None => CLASS_HTTP_ROUTE,
            Some(_) if self.is_grpc() => &self.route[1..],
            Some(_) => &self.route,
        }
    }

    /// Whether it is the HTTP handler of a class.
    pub(crate) fn is_class_http(&self) -> bool {
        self.method.is_none()
    }

    /// The class in `path`.
    ///
    /// # Errors
    /// `invalid` if there is none, or its name is malformed.
    pub(crate) fn class(&self, path: &str) -> Result<ClassName> {
        super::path::parse(self.class_segment(path).unwrap_or_default())
    }

    /// The same as it is written, if the route has a class.
    pub(crate) fn class_segment<'p>(&'p self, path: &'p str) -> Option<&'p str> {
        let class = parameters(&self.route, path).find(|(name, _)| *name == "class");
        class.map(|(_, segment)| segment)
    }

    /// Checks that the caller may use this operation at `path`.
    ///
    /// # Errors
    /// `denied`; `invalid` for a malformed name of the class.
    pub(crate) fn authorize(&self, caller: &Caller, path: &str) -> Result<()> {
        let class = || self.class(path);
        match self.scope {
            Scope::Public | Scope::Authenticated => Ok(()),
            Scope::AnyInClass => caller.check(Permission::AnyInClass(&class()?)),
            Scope::InClass(action) => caller.check(Permission::InClass(action, &class()?)),
            Scope::Admin => caller.check(Permission::Everywhere(Action::Admin)),
            Scope::Metrics => caller.check(Permission::Metrics),
        }
    }

    /// As [`Self::authorize`], with the present state of the credentials. They can be revoked while
    /// a body arrives.
    ///
    /// # Errors
    /// `unauthenticated`, `denied`.
    pub(crate) fn authorize_again(&self, context: &Context, path: &str) -> Result<()> {
        if !context.caller.is_authenticated() {
            return Ok(());
        }
        self.authorize(&context.present_caller()?, path)
    }

    /// What the request for `path` is about, such as `Counter/alice.increment`.
    pub(crate) fn subject(&self, path: &str) -> String {
        let mut subject = String::new();
        for (name, segment) in parameters(&self.route, path) {
            let text = percent_decode_str(segment).decode_utf8_lossy();
            let text = truncated(&unescape(&text), SHOWN_BYTES_MAX);
            let _ = match name {
                "id" => write!(subject, "/{text}"),
                "method" | "function" | "key" | "timer" => write!(subject, ".{text}"),
                "class" | "grid" | "invocation" | "name" | "host" => write!(subject, "{text}"),
                _ => Ok(()),
            };
        }
        match subject.is_empty() {
            false if self.is_class_http() => subject + ".http",
            false => subject,
            true if self.route.starts_with("/api/") && !self.is_web_socket => "cluster".to_owned(),
            true => "gateway".to_owned(),
        }
    }
}

/// The operations of all routes.
#[derive(Default)]
pub(crate) struct Operations(HashMap<String, Vec<Operation>>);

impl Operations {
    pub(crate) fn add(&mut self, operation: Operation) {
        let of_route = self.0.entry(operation.route.clone()).or_default();
        of_route.push(operation);
    }

    /// The operations of the route that the router has matched. It has one route for all methods of
    /// a gRPC service.
    pub(crate) fn of_route(&self, request: &Request) -> &[Operation] {
        let matched = request.extensions().get::<MatchedPath>();
        let found = matched.and_then(|route| {
            self.0
                .get(route.as_str())
                .or_else(|| self.0.get(request.uri().path()))
        });
        found.map_or(&[], Vec::as_slice)
    }

    /// All operations, in no particular order.
    #[cfg(test)]
    pub(crate) fn into_all(self) -> impl Iterator<Item = Operation> {
        self.0.into_values().flatten()
    }

    /// The operation for a POST to `route`.
    pub(crate) fn post(&self, route: &str) -> Option<&Operation> {
        let mut of_route = self.0.get(route)?.iter();
        of_route.find(|operation| operation.method == Some(Method::POST))
    }

    /// The operation of a request. HEAD counts as GET.
    pub(crate) fn find(&self, request: &Request) -> Option<&Operation> {
        let method = request.method();
        self.of_route(request)
            .iter()
            .find(|operation| match &operation.method {
                Some(own) => own == method || (own == Method::GET && method == Method::HEAD),
                // a success would tell a proxy that a tunnel is open
                None => method != Method::CONNECT,
            })
    }
}
