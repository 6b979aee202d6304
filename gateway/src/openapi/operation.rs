//! Builds one operation: its parameters, its body and its responses.

use std::collections::BTreeMap;

use oprc_types::error::Code;
use serde_json::{Map, Value, json};

use crate::http::router::Verb;

/// A reference to a schema component.
pub(super) fn schema(name: &str) -> Value {
    reference("schemas", name)
}

/// The content of a JSON body.
pub(super) fn json_content(schema: &Value) -> Value {
    json!({ "application/json": { "schema": schema } })
}

/// The content of a body of arbitrary bytes.
pub(super) fn bytes_content() -> Value {
    json!({ "application/octet-stream": {} })
}

/// The content of a body with the media types of both arguments.
pub(super) fn either_content(mut content: Value, other: &Value) -> Value {
    if let (Some(members), Some(other)) = (content.as_object_mut(), other.as_object()) {
        members.extend(other.clone());
    }
    content
}

/// A builder for an operation object.
pub(super) struct Operation {
    verb: Verb,
    path: String,
    members: Map<String, Value>,
    parameters: Vec<Value>,
    responses: BTreeMap<u16, Value>,
    /// The error codes by status. Several codes may have the same status.
    error_codes: BTreeMap<u16, Vec<&'static str>>,
    /// Headers of all error responses, in addition to those that depend on the status.
    error_headers: Vec<&'static str>,
}

impl Operation {
    /// An operation with the parameters that `path` names in braces. Like every request, it fails if its target is too long.
    pub(super) fn new(verb: Verb, path: &str, id: &str, summary: &str) -> Self {
        let path_parameters = path
            .split('/')
            .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
        let mut members = Map::new();
        members.insert("operationId".into(), id.into());
        members.insert("summary".into(), summary.into());
        Self {
            verb,
            path: path.to_owned(),
            members,
            parameters: path_parameters
                .map(|name| reference("parameters", name))
                .collect(),
            responses: BTreeMap::new(),
            error_codes: BTreeMap::new(),
            error_headers: Vec::new(),
        }
        .error_with_status(414, Code::Invalid)
    }

    pub(super) fn tag(mut self, tag: &str) -> Self {
        self.members.insert("tags".into(), json!([tag]));
        self
    }

    /// The operation requires no credentials.
    pub(super) fn public(mut self) -> Self {
        self.members.insert("security".into(), json!([]));
        self
    }

    pub(super) fn description(mut self, description: impl Into<String>) -> Self {
        self.members
            .insert("description".into(), description.into().into());
        self
    }

    /// Adds parameter components by name.
    pub(super) fn parameters(mut self, names: &[&str]) -> Self {
        self.parameters
            .extend(names.iter().map(|name| reference("parameters", name)));
        self
    }

    /// Adds a parameter that no other operation has.
    pub(super) fn own_parameter(mut self, parameter: Value) -> Self {
        self.parameters.push(parameter);
        self
    }

    pub(super) fn body(mut self, required: bool, content: &Value) -> Self {
        self.members.insert(
            "requestBody".into(),
            json!({ "required": required, "content": content }),
        );
        self
    }

    /// Adds a successful response with header components.
    pub(super) fn response(
        mut self,
        status: u16,
        description: &str,
        content: Value,
        headers: &[&str],
    ) -> Self {
        let mut response = json!({ "description": description });
        if content
            .as_object()
            .is_some_and(|content| !content.is_empty())
        {
            response["content"] = content;
        }
        add_headers(&mut response, headers);
        self.responses.insert(status, response);
        self
    }

    /// Adds errors with the statuses of their codes.
    pub(super) fn errors(mut self, codes: &[&[Code]]) -> Self {
        for code in codes.iter().copied().flatten() {
            self = self.error_with_status(code.http_status(), *code);
        }
        self
    }

    /// Adds an error whose status differs from that of its code, such as 415.
    pub(super) fn error_with_status(mut self, status: u16, code: Code) -> Self {
        let codes = self.error_codes.entry(status).or_default();
        if !codes.contains(&code.as_str()) {
            codes.push(code.as_str());
        }
        self
    }

    /// Adds header components to all error responses.
    pub(super) fn error_headers(mut self, headers: &[&'static str]) -> Self {
        self.error_headers.extend(headers);
        self
    }

    /// Replaces the default schema of an error response.
    pub(super) fn error_schema(mut self, status: u16, schema: &Value) -> Self {
        self.responses.insert(
            status,
            json!({ "content": { "application/problem+json": { "schema": schema } } }),
        );
        self
    }

    pub(super) fn path(&self) -> String {
        self.path.clone()
    }

    /// The method in lower case, as documents name it.
    pub(super) const fn verb(&self) -> &'static str {
        match self.verb {
            Verb::Get => "get",
            Verb::Put => "put",
            Verb::Post => "post",
            Verb::Patch => "patch",
            Verb::Delete => "delete",
        }
    }

    /// The operation object.
    pub(super) fn into_value(self) -> Value {
        let Self {
            mut members,
            parameters,
            mut responses,
            error_codes,
            error_headers,
            ..
        } = self;
        for (status, codes) in error_codes {
            let response = responses.entry(status).or_insert_with(|| {
                let schema =
                    json!({ "allOf": [schema("Problem"), { "properties": { "code": { "enum": codes } } }] });
                json!({ "content": { "application/problem+json": { "schema": schema } } })
            });
            response["description"] = format!("`{}`", codes.join("`, `")).into();
            add_headers(response, &error_headers);
            match status {
                429 => add_headers(response, &["Retry-After"]),
                503 => add_headers(response, &["Retry-After-if-known"]),
                _ => {}
            }
        }
        if !parameters.is_empty() {
            members.insert("parameters".into(), parameters.into());
        }
        let responses: Map<String, Value> = responses
            .into_iter()
            .map(|(status, response)| (status.to_string(), response))
            .collect();
        members.insert("responses".into(), responses.into());
        members.into()
    }
}

/// Adds header components to a response. A component such as `ETag-if-exists` describes the optional header
/// `ETag`.
fn add_headers(response: &mut Value, components: &[&str]) {
    for component in components {
        let header = component.split("-if-").next().unwrap_or(component);
        response["headers"][header] = reference("headers", component);
    }
}

fn reference(kind: &str, name: &str) -> Value {
    json!({ "$ref": format!("#/components/{kind}/{name}") })
}
