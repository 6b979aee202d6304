//! Builds the rows for one caller and one object.

use oprc_tests::{Call, Http};
use oprc_types::error::Code;
use serde_json::Value;

use super::request::Request;
use super::scene::{CLASS, Scene};
use crate::protocols::mcp::Client::WithTasks;

/// One request. By default, a stranger gets `denied`, and the administrator succeeds.
pub(super) struct Row {
    pub(super) operation: String,
    pub(super) request: Request,
    pub(super) expected: Expected,
    pub(super) entitled: Entitled,
    /// A part of the answer to the entitled caller.
    pub(super) shows: &'static str,
}

/// What a stranger gets.
#[derive(Clone, Copy)]
pub(super) enum Expected {
    Refused(Code),
    /// A success with the scope `call`, and `denied` without it.
    OpenToCall,
    Open,
}

/// Who sends the control.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Entitled {
    Owner,
    Admin,
    /// The administrator gets `conflict`, because the cluster has only one host.
    AdminOfLargerCluster,
}

impl Row {
    pub(super) fn new(operation: impl Into<String>, request: Request) -> Self {
        Self {
            operation: operation.into(),
            request,
            expected: Expected::Refused(Code::Denied),
            entitled: Entitled::Admin,
            shows: "",
        }
    }

    pub(super) fn gives(self, expected: Expected) -> Self {
        Self { expected, ..self }
    }

    pub(super) fn by(self, entitled: Entitled) -> Self {
        Self { entitled, ..self }
    }

    pub(super) fn shows(self, shows: &'static str) -> Self {
        Self { shows, ..self }
    }

    pub(super) fn json(self, body: &Value) -> Self {
        self.with(|call| call.json(body))
    }

    pub(super) fn header(self, name: &str, value: &str) -> Self {
        self.with(|call| call.header(name, value))
    }

    pub(super) fn with(self, change: impl FnOnce(Call) -> Call) -> Self {
        let Request::Rest(call) = self.request else {
            panic!("{} is no plain HTTP request", self.operation);
        };
        Self {
            request: Request::Rest(change(call)),
            ..self
        }
    }
}

pub(super) struct Attempt<'a> {
    pub(super) scene: &'a Scene,
    pub(super) client: &'a Http,
    pub(super) object: &'static str,
}

impl<'a> Attempt<'a> {
    pub(super) fn new(scene: &'a Scene, client: &'a Http, object: &'static str) -> Self {
        Self {
            scene,
            client,
            object,
        }
    }

    /// `line` is such as `GET OBJECT/fields/{key=text}?consistency=stale`. `API`, `CLASS` and
    /// `OBJECT` abbreviate the beginnings of routes.
    pub(super) fn rest(&self, line: &str) -> Row {
        self.route(line, |verb, path| {
            Request::Rest(self.client.call(verb, path))
        })
    }

    /// Like [`Self::rest`], for a response without an end.
    pub(super) fn stream(&self, line: &str, request: fn(String) -> Request) -> Row {
        self.route(line, |_, path| request(path))
    }

    fn route(&self, line: &str, request: impl FnOnce(&str, String) -> Request) -> Row {
        let line = line
            .replace(" OBJECT", &format!(" CLASS/objects/{{id={}}}", self.object))
            .replace(" CLASS", &format!(" API/classes/{{class={CLASS}}}"))
            .replace(" API", " /api/v1");
        let (verb, target) = line.split_once(' ').unwrap();
        let (template, query) = target.split_at(target.find('?').unwrap_or(target.len()));

        let segments = template
            .split('/')
            .map(|segment| match segment.split_once('=') {
                Some((name, value)) => (format!("{name}}}"), value.trim_end_matches('}')),
                None => (segment.to_owned(), segment),
            });
        let (route, path): (Vec<_>, Vec<_>) = segments.unzip();
        Row::new(
            format!("{verb} {}", route.join("/")),
            request(verb, path.join("/") + query),
        )
    }

    /// `method` is such as `oprc.v1.ObjectService/Get`.
    pub(super) fn grpc(&self, method: &str, message: impl prost::Message + 'static) -> Row {
        let path = format!("/{method}");
        Row::new(
            format!("POST {path}"),
            Request::grpc(self.client, &path, message),
        )
    }

    /// `key` follows the class, and is such as `put/OBJECT/fields/text`.
    pub(super) fn zenoh(&self, operation: &str, key: &str, payload: Option<Value>) -> Row {
        let key = key.replace("OBJECT", &format!("objects/{}", self.object));
        let key = format!("oprc/api/{CLASS}/{key}");
        let request = Request::Zenoh(self.scene.zenoh.clone(), key, payload);
        Row::new(format!("Zenoh {operation}"), request)
    }

    /// `handler` is the function of the gateway that serves the `method` of MCP.
    pub(super) fn mcp(&self, handler: &str, method: &str, params: Value) -> Row {
        let call = WithTasks.request(&self.scene.diaries.through(self.client), method, params);
        Row::new(format!("MCP {handler}"), Request::Mcp(call)).by(Entitled::Owner)
    }
}
