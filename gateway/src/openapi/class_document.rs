//! The document of a class. Each method has two paths: one for calls on an object, and one for calls as a
//! function. The schemas are derived from the WIT types of the component.

use oprc_types::catalog::{Class, Method};
use oprc_types::error::Code;
use oprc_types::wit_types::WitType;
use serde_json::{Map, Value, json};

use super::assemble::assemble;
use super::operation::{Operation, bytes_content, either_content, json_content, schema};
use super::parameters::query_parameter;
use super::responses::{any_payload, call, readonly_call, with_result, without_result};
use super::wit_examples::example_arguments;
use super::wit_schemas::{SchemaCollector, SchemaDirection, requires_body};
use crate::http::router::Verb::{Get, Post};

/// Generates the document of a class.
pub(crate) fn class_document(class: &Class) -> Value {
    let name = &class.name;
    let info = json!({
        "title": name,
        "version": class.version.to_string(),
        "description": format!(
            "The methods of class {name}. Write integers without fraction and exponent. The page `Writing a \
             guest` of the guide describes how JSON is converted to WIT values and back."
        ),
    });
    let tags = json!([
        { "name": "methods", "description": "Calls on an object." },
        { "name": "functions", "description": "The same methods without an object." },
    ]);
    let mut schemas = Map::new();
    let mut operations = Vec::new();
    if class.generic {
        operations.extend(generic_operations(name));
    }
    for method in &class.methods {
        operations.extend(method_operations(name, method, &mut schemas));
        if method.readonly {
            operations.push(read_operation(name, &method.name));
        }
    }
    let mut components = Map::new();
    components.insert("schemas".into(), schemas.into());
    assemble(&info, &tags, operations, components)
}

/// The operations of a component with a generic handler.
fn generic_operations(class: &str) -> [Operation; 2] {
    let description = "The component's generic handler accepts every method name and payload. Its result need not be JSON.";
    let complete = |operation: Operation| {
        with_result(
            call(
                operation
                    .description(description)
                    .body(false, &any_payload()),
            ),
            any_payload(),
        )
    };
    let invoke = Operation::new(
        Post,
        &method_path(class, "{method}"),
        "invoke",
        "Call a method of an object",
    )
    .tag("methods")
    .own_parameter(consistency(true));
    let function = Operation::new(
        Post,
        &function_path(class, "{function}"),
        "call",
        "Call a function",
    )
    .tag("functions");
    [complete(invoke), complete(function)]
}

fn method_path(class: &str, method: &str) -> String {
    format!("/api/v1/classes/{class}/objects/{{id}}/invoke/{method}")
}

fn function_path(class: &str, function: &str) -> String {
    format!("/api/v1/classes/{class}/functions/{function}")
}

/// The operations of a method: on an object, and as a function.
fn method_operations(
    class: &str,
    method: &Method,
    schemas: &mut Map<String, Value>,
) -> [Operation; 2] {
    let name = &method.name;
    let arguments_name = format!("{name}.arguments");
    let arguments = SchemaCollector::new(arguments_name.clone(), SchemaDirection::In, schemas)
        .arguments(&method.params);
    schemas.insert(arguments_name.clone(), arguments);
    let result = MethodResult::new(method, schemas);
    let complete = |operation: Operation| {
        let operation = operation
            .description(format!("`{}`", method.signature()))
            .body(
                requires_body(method),
                &arguments_content(method, &arguments_name),
            );
        result.add_to(call(operation))
    };
    let on_object = Operation::new(
        Post,
        &method_path(class, name),
        &format!("invoke.{name}"),
        &format!("Call {name} on an object"),
    )
    .tag("methods")
    .own_parameter(consistency(method.readonly));
    let as_function = Operation::new(
        Post,
        &function_path(class, name),
        &format!("call.{name}"),
        &format!("Call {name} as a function"),
    )
    .tag("functions");
    [complete(on_object), complete(as_function)]
}

/// The call of a read-only method with GET.
fn read_operation(class: &str, method: &str) -> Operation {
    let id = format!("read.{method}");
    let summary = format!("Call {method} on an object, with a result that can be cached");
    readonly_call(Operation::new(Get, &method_path(class, method), &id, &summary).tag("methods"))
}

/// The parameter `consistency`. Only read-only methods accept `stale`.
fn consistency(readonly: bool) -> Value {
    if readonly {
        return json!({ "$ref": "#/components/parameters/consistency" });
    }
    query_parameter(
        "consistency",
        json!({ "enum": ["lease", "linearizable"] }),
        "Both include every acknowledged write; only `linearizable` does not depend on clocks.",
    )
}

fn arguments_content(method: &Method, schema_name: &str) -> Value {
    let mut json = json!({ "schema": schema(schema_name) });
    if let Some(example) = example_arguments(&method.params) {
        json["example"] = example;
    }
    let content = json!({ "application/json": json });
    let accepts_bytes =
        matches!(method.params.as_slice(), [only] if only.ty == WitType::Bytes.to_string());
    if accepts_bytes {
        either_content(content, &bytes_content())
    } else {
        content
    }
}

/// The responses of a method.
struct MethodResult {
    /// The content of a successful response; `None` without a result.
    content: Option<Value>,
    /// The schema of the function's own error, if its type has one.
    error: Option<Value>,
}

impl MethodResult {
    /// If the result type is a WIT `result`, its `err` case becomes an error response.
    fn new(method: &Method, schemas: &mut Map<String, Value>) -> Self {
        let (ok, error) = match WitType::parse(&method.result) {
            Ok(WitType::Result(ok, err)) => (ok.map(|ty| *ty), Some(err.map(|ty| *ty))),
            Ok(ty) => (Some(ty), None),
            Err(_) if method.result.is_empty() => (None, None),
            // a type of a newer version
            Err(_) => {
                let content = json_content(&json!({ "description": method.result }));
                return Self {
                    content: Some(content),
                    error: None,
                };
            }
        };
        let mut define = |part: &str, ty: &WitType| {
            let name = format!("{}.{part}", method.name);
            let definition =
                SchemaCollector::new(name.clone(), SchemaDirection::Out, schemas).schema(ty);
            schemas.insert(name.clone(), definition);
            schema(&name)
        };
        let content = ok.map(|ty| {
            let json = json_content(&define("result", &ty));
            if ty == WitType::Bytes {
                either_content(json, &bytes_content())
            } else {
                json
            }
        });
        let error = error.map(|ty| match ty {
            Some(ty) => define("error", &ty),
            None => json!({ "type": "null" }),
        });
        Self { content, error }
    }

    fn add_to(&self, operation: Operation) -> Operation {
        let operation = match &self.content {
            Some(content) => with_result(operation, content.clone()),
            None => without_result(operation),
        };
        let Some(error) = &self.error else {
            return operation;
        };
        let function_error = json!({ "allOf": [
            schema("Problem"),
            {
                "properties": { "code": { "const": Code::FunctionError.as_str() }, "error": error },
                "required": ["error"],
            },
        ]});
        let other_error = json!({ "allOf": [
            schema("Problem"),
            { "properties": { "code": { "const": Code::IdempotencyMismatch.as_str() } } },
        ]});
        let status = Code::FunctionError.http_status();
        operation.error_schema(status, &json!({ "anyOf": [function_error, other_error] }))
    }
}
