//! The table of resources: their paths, the methods that each supports, and the operation of each method. A
//! path is parsed once, into typed identifiers.
//!
//! This table replaces axum's router: matching slice patterns needs no allocation and no boxed service per
//! request, and unknown paths, unsupported methods and malformed identifiers all get the same error format.

use std::fmt;

use hyper::Method;
use oprc_types::error::Code;
use oprc_types::id::{ClassName, FieldKey, KeyName, MethodName, NodeId, ObjectId};
use oprc_types::wire::CallListing;

use crate::handlers::async_invocation_id::AsyncInvocationId;
use crate::handlers::console::ConsoleFile;
use crate::handlers::dead_letters::DeadLetterAction;
use crate::handlers::deployment_status::DeploymentId;
use crate::handlers::held_turns::HeldTurnChange;
use crate::handlers::nodes::NodeAction;
use crate::http::api_error::ApiError;
use crate::http::request::path_params;

/// Segments of the longest path, plus one to detect longer ones.
const SEGMENTS_MAX: usize = 9;

/// The resource that a path identifies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Resource {
    Health,
    Ready,
    Metrics,
    /// OpenAPI document of the gateway.
    Document,
    /// A file of the web console.
    Console(&'static ConsoleFile),
    Cluster,
    /// Verification of the replicas of all groups.
    Verify,
    /// Split of a partition's log.
    Split,
    /// Merge of the logs of partitions.
    Merge,
    Backup,
    /// The entries of the logs, for an archiver.
    Archive,
    Node(NodeId, NodeAction),
    AuditLog,
    Invoke,
    WebSocket,
    Invocation(AsyncInvocationId),
    CancelInvocation(AsyncInvocationId),
    Classes,
    Class(ClassName),
    Versions(ClassName),
    Deployment(ClassName, DeploymentId),
    /// Calls of the class's methods in the last hour.
    Statistics(ClassName),
    /// OpenAPI document of the class.
    ClassDocument(ClassName),
    Rollback(ClassName),
    Promote(ClassName),
    /// The class's configuration, except for secrets.
    Config(ClassName),
    Secrets(ClassName),
    /// The read-only mode of the class, or the quarantine of a method.
    Suspension(ClassName, Option<MethodName>),
    /// Output of the class's functions.
    Logs(ClassName),
    /// The inbox of the class, or a listing of the calls of an object.
    Calls(ClassName, Option<ObjectId>, CallListing),
    DeadLetters(ClassName),
    ChangeDeadLetters(ClassName, DeadLetterAction),
    HeldTurns(ClassName),
    HeldTurn(ClassName, ObjectId),
    ChangeHeldTurn(ClassName, ObjectId, HeldTurnChange),
    Function(ClassName, MethodName),
    /// A path that the class's own HTTP handler serves, relative to `/http` and not decoded.
    Http(ClassName, String),
    Objects(ClassName),
    ObjectCount(ClassName),
    Object(ClassName, ObjectId),
    Call(ClassName, ObjectId, MethodName),
    Fields(ClassName, ObjectId),
    Field(ClassName, ObjectId, FieldKey),
    /// Timers that the object has set.
    Timers(ClassName, ObjectId),
    Timer(ClassName, ObjectId, FieldKey),
    ObjectEvents(ClassName, ObjectId),
    /// A WebSocket that the object's methods serve.
    ObjectSocket(ClassName, ObjectId),
    ClassEvents(ClassName),
    /// The result of a query and its changes.
    LiveQuery(ClassName),
    Keys,
    Key(KeyName),
    RotateKey(KeyName),
    ConfirmKey(KeyName),
}

/// An HTTP method; HEAD counts as GET, because the dispatcher removes the body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verb {
    Get,
    Put,
    Post,
    Patch,
    Delete,
}

impl Verb {
    /// `None` for methods that no resource of the gateway supports.
    fn from_method(method: &Method) -> Option<Self> {
        match *method {
            Method::GET | Method::HEAD => Some(Self::Get),
            Method::PUT => Some(Self::Put),
            Method::POST => Some(Self::Post),
            Method::PATCH => Some(Self::Patch),
            Method::DELETE => Some(Self::Delete),
            _ => None,
        }
    }

    /// The methods, as in the header `Allow`.
    const fn names(self) -> &'static str {
        match self {
            Self::Get => "GET, HEAD",
            Self::Put => "PUT",
            Self::Post => "POST",
            Self::Patch => "PATCH",
            Self::Delete => "DELETE",
        }
    }
}

/// Parses a path.
///
/// # Errors
/// `not-found` for an unknown path, `invalid` for a malformed identifier.
pub(crate) fn parse_path(path: &str) -> Result<Resource, ApiError> {
    if let Some((class, subpath)) = split_class_http(path) {
        return Ok(Resource::Http(
            path_params::class(class)?,
            subpath.to_owned(),
        ));
    }
    let mut segments = [""; SEGMENTS_MAX];
    let mut count = 0;
    for segment in path.strip_prefix('/').unwrap_or(path).split('/') {
        if count == SEGMENTS_MAX {
            return Err(no_such_path());
        }
        segments[count] = segment;
        count += 1;
    }
    Ok(match &segments[..count] {
        ["healthz"] => Resource::Health,
        ["readyz"] => Resource::Ready,
        ["metrics"] => Resource::Metrics,
        ["openapi.json"] => Resource::Document,
        ["console", file @ ..] => {
            Resource::Console(ConsoleFile::find(file).ok_or_else(no_such_path)?)
        }
        ["api", "v1", rest @ ..] => parse_api_path(rest)?,
        _ => return Err(no_such_path()),
    })
}

/// Parses the segments after `/api/v1`.
fn parse_api_path(segments: &[&str]) -> Result<Resource, ApiError> {
    let class = path_params::class;
    Ok(match segments {
        ["classes", c, "objects", o, "invoke", m] => {
            Resource::Call(class(c)?, path_params::object(o)?, path_params::method(m)?)
        }
        ["classes", c, "objects", o] => Resource::Object(class(c)?, path_params::object(o)?),
        ["classes", c, "objects", o, "fields", f] => {
            Resource::Field(class(c)?, path_params::object(o)?, path_params::field(f)?)
        }
        ["classes", c, "objects", o, "fields"] => {
            Resource::Fields(class(c)?, path_params::object(o)?)
        }
        ["classes", c, "objects", o, "events"] => {
            Resource::ObjectEvents(class(c)?, path_params::object(o)?)
        }
        ["classes", c, "objects", o, "socket"] => {
            Resource::ObjectSocket(class(c)?, path_params::object(o)?)
        }
        ["classes", c, "objects", o, "timers"] => {
            Resource::Timers(class(c)?, path_params::object(o)?)
        }
        ["classes", c, "objects", o, "timers", t] => {
            Resource::Timer(class(c)?, path_params::object(o)?, path_params::field(t)?)
        }
        ["classes", c, "objects", o, listing] => {
            let listing = parse_call_listing(listing).ok_or_else(no_such_path)?;
            Resource::Calls(class(c)?, Some(path_params::object(o)?), listing)
        }
        ["classes", c, "inbox"] => Resource::Calls(class(c)?, None, CallListing::Inbox),
        ["classes", c, "events"] => Resource::ClassEvents(class(c)?),
        ["classes", c, "live-query"] => Resource::LiveQuery(class(c)?),
        ["classes", c, "functions", m] => Resource::Function(class(c)?, path_params::method(m)?),
        ["invoke"] => Resource::Invoke,
        ["ws"] => Resource::WebSocket,
        ["invocations", id] => Resource::Invocation(AsyncInvocationId::parse(id)?),
        ["invocations", id, "cancel"] => Resource::CancelInvocation(AsyncInvocationId::parse(id)?),
        ["classes", c, "objects"] => Resource::Objects(class(c)?),
        ["classes", c, "object-count"] => Resource::ObjectCount(class(c)?),
        ["classes"] => Resource::Classes,
        ["classes", c] => Resource::Class(class(c)?),
        ["classes", c, "versions"] => Resource::Versions(class(c)?),
        ["classes", c, "deployments", d] => {
            Resource::Deployment(class(c)?, DeploymentId::parse(d)?)
        }
        ["classes", c, "statistics"] => Resource::Statistics(class(c)?),
        ["classes", c, "openapi.json"] => Resource::ClassDocument(class(c)?),
        ["classes", c, "rollback"] => Resource::Rollback(class(c)?),
        ["classes", c, "promote"] => Resource::Promote(class(c)?),
        ["classes", c, "config"] => Resource::Config(class(c)?),
        ["classes", c, "secrets"] => Resource::Secrets(class(c)?),
        ["classes", c, "read-only"] => Resource::Suspension(class(c)?, None),
        ["classes", c, "quarantine", m] => {
            Resource::Suspension(class(c)?, Some(path_params::method(m)?))
        }
        ["classes", c, "logs"] => Resource::Logs(class(c)?),
        ["classes", c, "dead-letters"] => Resource::DeadLetters(class(c)?),
        ["classes", c, "dead-letters", action] => {
            let action = DeadLetterAction::parse(action).ok_or_else(no_such_path)?;
            Resource::ChangeDeadLetters(class(c)?, action)
        }
        ["classes", c, "held"] => Resource::HeldTurns(class(c)?),
        ["classes", c, "held", o] => Resource::HeldTurn(class(c)?, path_params::object(o)?),
        ["classes", c, "held", o, action] => {
            let change = HeldTurnChange::parse(action).ok_or_else(no_such_path)?;
            Resource::ChangeHeldTurn(class(c)?, path_params::object(o)?, change)
        }
        ["keys"] => Resource::Keys,
        ["keys", k] => Resource::Key(path_params::key(k)?),
        ["keys", k, "rotate"] => Resource::RotateKey(path_params::key(k)?),
        ["keys", k, "confirm"] => Resource::ConfirmKey(path_params::key(k)?),
        ["audit"] => Resource::AuditLog,
        ["cluster"] => Resource::Cluster,
        ["cluster", "verify"] => Resource::Verify,
        ["cluster", "split"] => Resource::Split,
        ["cluster", "merge"] => Resource::Merge,
        ["cluster", "backup"] => Resource::Backup,
        ["cluster", "archive"] => Resource::Archive,
        ["cluster", "nodes", n, action] => {
            let action = NodeAction::parse(action).ok_or_else(no_such_path)?;
            Resource::Node(path_params::node(n)?, action)
        }
        _ => return Err(no_such_path()),
    })
}

fn parse_call_listing(segment: &str) -> Option<CallListing> {
    let all = [
        CallListing::Inbox,
        CallListing::Mailbox,
        CallListing::Outcomes,
    ];
    all.into_iter().find(|listing| listing.as_str() == segment)
}

/// Splits `/api/v1/classes/{class}/http/...` into the class and the rest of the path, with its leading slash.
fn split_class_http(path: &str) -> Option<(&str, &str)> {
    let (class, rest) = path.strip_prefix("/api/v1/classes/")?.split_once('/')?;
    match rest.strip_prefix("http")? {
        "" => Some((class, "/")),
        subpath => subpath.starts_with('/').then_some((class, subpath)),
    }
}

fn no_such_path() -> ApiError {
    ApiError::new(Code::NotFound, "no resource has this path")
        .hint("the API begins at /api/v1, for example /api/v1/classes; a slash inside a name is written %2F")
}

/// The class's own HTTP handler receives every method.
const CLASS_HTTP_OPERATIONS: [(Verb, &str); 5] = [
    (Verb::Get, "serve"),
    (Verb::Put, "serve"),
    (Verb::Post, "serve"),
    (Verb::Patch, "serve"),
    (Verb::Delete, "serve"),
];

impl Resource {
    /// The operation of each supported method. In errors, the subject of the resource follows it.
    pub(crate) const fn operations(&self) -> &'static [(Verb, &'static str)] {
        match self {
            Self::Health => &[(Verb::Get, "health")],
            Self::Ready => &[(Verb::Get, "readiness")],
            Self::Metrics => &[(Verb::Get, "read metrics")],
            Self::Document | Self::ClassDocument(..) => &[(Verb::Get, "read document")],
            Self::Console(..) => &[(Verb::Get, "read console of")],
            Self::Cluster => &[(Verb::Get, "read state of")],
            Self::Invocation(..) => &[(Verb::Get, "read invocation")],
            Self::CancelInvocation(..) => &[(Verb::Post, "cancel invocation")],
            Self::Verify => &[(Verb::Post, "verify replicas of")],
            Self::Split => &[(Verb::Post, "split partitions of")],
            Self::Merge => &[(Verb::Post, "merge logs of")],
            Self::Backup => &[
                (Verb::Get, "read backup of"),
                (Verb::Post, "create backup of"),
            ],
            Self::Archive => &[
                (Verb::Get, "read log entries of"),
                (Verb::Put, "pin log entries of"),
                (Verb::Post, "mark logs of"),
            ],
            Self::Node(..) => &[(Verb::Post, "change host")],
            Self::AuditLog => &[(Verb::Get, "read audit log of")],
            Self::Classes => &[(Verb::Get, "list classes of")],
            Self::Class(..) => &[
                (Verb::Get, "describe"),
                (Verb::Put, "deploy"),
                (Verb::Delete, "remove class"),
            ],
            Self::Keys => &[(Verb::Get, "list keys of"), (Verb::Post, "create key of")],
            Self::Key(..) => &[(Verb::Delete, "revoke key")],
            Self::RotateKey(..) => &[(Verb::Post, "rotate key")],
            Self::ConfirmKey(..) => &[(Verb::Post, "confirm key")],
            Self::Statistics(..) => &[(Verb::Get, "read statistics")],
            Self::Versions(..) => &[(Verb::Get, "list versions")],
            Self::Deployment(..) => &[(Verb::Get, "read deployment")],
            Self::Rollback(..) => &[(Verb::Post, "roll back")],
            Self::Promote(..) => &[(Verb::Post, "promote")],
            Self::Config(..) => &[
                (Verb::Get, "list configuration"),
                (Verb::Patch, "change configuration"),
            ],
            Self::Secrets(..) => &[(Verb::Get, "list secrets"), (Verb::Patch, "change secrets")],
            Self::Suspension(..) => &[(Verb::Put, "suspend"), (Verb::Delete, "resume")],
            Self::Logs(..) => &[(Verb::Get, "read logs")],
            Self::Calls(..) => &[(Verb::Get, "list calls")],
            Self::DeadLetters(..) => &[(Verb::Get, "list dead letters")],
            Self::ChangeDeadLetters(..) => &[(Verb::Post, "change dead letters")],
            Self::HeldTurns(..) => &[(Verb::Get, "list held turns")],
            Self::HeldTurn(..) => &[(Verb::Get, "read held turn")],
            Self::ChangeHeldTurn(..) => &[(Verb::Post, "change held turn")],
            Self::Http(..) => &CLASS_HTTP_OPERATIONS,
            Self::Invoke | Self::Function(..) => &[(Verb::Post, "invoke")],
            Self::Call(..) => &[(Verb::Post, "invoke"), (Verb::Get, "invoke")],
            Self::WebSocket | Self::ObjectSocket(..) => &[(Verb::Get, "open web socket")],
            Self::Objects(..) => &[(Verb::Get, "list objects")],
            Self::ObjectCount(..) => &[(Verb::Get, "count objects")],
            Self::Object(..) => &[
                (Verb::Get, "read object"),
                (Verb::Put, "replace object"),
                (Verb::Patch, "change object"),
                (Verb::Delete, "delete object"),
            ],
            Self::Fields(..) => &[(Verb::Get, "list fields")],
            Self::Timers(..) => &[(Verb::Get, "list timers")],
            Self::Timer(..) => &[(Verb::Delete, "cancel timer")],
            Self::ObjectEvents(..) | Self::ClassEvents(..) => &[(Verb::Get, "watch")],
            Self::LiveQuery(..) => &[(Verb::Get, "watch query")],
            Self::Field(..) => &[
                (Verb::Get, "read field"),
                (Verb::Put, "write field"),
                (Verb::Delete, "delete field"),
            ],
        }
    }

    /// Returns the verb and the operation of `method`.
    ///
    /// # Errors
    /// 405 with `Allow` if the resource does not support the method.
    pub(crate) fn operation(&self, method: &Method) -> Result<(Verb, &'static str), ApiError> {
        let verb = match self {
            // a success would tell a proxy that a tunnel is open
            Self::Http(..) if method == Method::CONNECT => None,
            // the class decides about unknown methods too
            Self::Http(..) => Verb::from_method(method).or(Some(Verb::Post)),
            _ => Verb::from_method(method),
        };
        let operation = self
            .operations()
            .iter()
            .find(|(supported, _)| Some(*supported) == verb);
        operation.copied().ok_or_else(|| {
            let allow: Vec<_> = self
                .operations()
                .iter()
                .map(|(verb, _)| verb.names())
                .collect();
            ApiError::method_not_allowed(method, allow.join(", "))
        })
    }
}

/// The resource as the subject of error messages.
impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Health
            | Self::Ready
            | Self::Metrics
            | Self::Document
            | Self::Console(..)
            | Self::WebSocket => f.write_str("gateway"),
            Self::Cluster
            | Self::Verify
            | Self::Split
            | Self::Merge
            | Self::Backup
            | Self::Archive
            | Self::AuditLog
            | Self::Classes
            | Self::Keys => f.write_str("cluster"),
            Self::Node(node, _) => write!(f, "{node}"),
            Self::Key(key) | Self::RotateKey(key) | Self::ConfirmKey(key) => write!(f, "{key}"),
            Self::Invoke => f.write_str("invoke"),
            Self::Invocation(id) | Self::CancelInvocation(id) => write!(f, "{id}"),
            Self::Class(class)
            | Self::Versions(class)
            | Self::Deployment(class, _)
            | Self::Statistics(class)
            | Self::ClassDocument(class)
            | Self::Rollback(class)
            | Self::Promote(class)
            | Self::Config(class)
            | Self::Secrets(class)
            | Self::Suspension(class, None)
            | Self::Logs(class)
            | Self::Calls(class, None, _)
            | Self::DeadLetters(class)
            | Self::ChangeDeadLetters(class, _)
            | Self::HeldTurns(class)
            | Self::Objects(class)
            | Self::ObjectCount(class)
            | Self::ClassEvents(class)
            | Self::LiveQuery(class) => write!(f, "{class}"),
            Self::Function(class, function) | Self::Suspension(class, Some(function)) => {
                write!(f, "{class}.{function}")
            }
            Self::Http(class, _) => write!(f, "{class}.http"),
            Self::Object(class, object)
            | Self::Fields(class, object)
            | Self::Calls(class, Some(object), _)
            | Self::Timers(class, object)
            | Self::ObjectEvents(class, object)
            | Self::ObjectSocket(class, object)
            | Self::HeldTurn(class, object)
            | Self::ChangeHeldTurn(class, object, _) => {
                write!(f, "{class}/{object}")
            }
            Self::Call(class, object, method) => write!(f, "{class}/{object}.{method}"),
            Self::Field(class, object, key) | Self::Timer(class, object, key) => {
                write!(f, "{class}/{object}.{key}")
            }
        }
    }
}

#[cfg(test)]
#[path = "router_tests.rs"]
mod tests;
