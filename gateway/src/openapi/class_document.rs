//! The document of a class. Each method has two paths: one for calls on an object, and one for
//! calls as a function. Their operations are those of the gateway's document, with schemas that are
//! derived from the WIT types of the component. A workflow has only the first path, and a task has
//! none.

use oprc_types::catalog::{Class, Method, MethodKind};
use oprc_types::error::Code;
use oprc_types::wit_types::{WitType, abbreviate_json};
use serde_json::{Map, Value, json};

use super::gateway_document::problem_response;
use super::wit_examples::example_arguments;
use super::wit_schemas::{SchemaCollector, SchemaDirection, requires_body, shared_schemas};
use crate::http::{JSON, OCTETS};

const METHOD_ROUTE: &str = "/api/v1/classes/{class}/objects/{id}/invoke/{method}";
const FUNCTION_ROUTE: &str = "/api/v1/classes/{class}/functions/{function}";
/// The schemas of the gateway's document that calls use.
const CALL_SCHEMAS: [&str; 3] = ["Problem", "Invocation", "Octets"];

/// Generates the document of a class from that of the `gateway`.
pub(super) fn class_document(gateway: &Value, class: &Class) -> Value {
    let mut schemas = shared_schemas();
    for name in CALL_SCHEMAS {
        schemas.insert(
            name.to_owned(),
            gateway["components"]["schemas"][name].clone(),
        );
    }
    let mut paths = json!({});
    // Adds the operation `id` of a route, in which the class and the method are filled in.
    let mut add = |route: &str,
                   verb: &str,
                   id: &str,
                   method: Option<&Method>,
                   types: Option<&MethodTypes>| {
        let mut operation = gateway["paths"][route][verb].clone();
        let mut path = route.replace("{class}", &class.name);
        operation["operationId"] = id.into();
        operation["tags"] = json!([if route == METHOD_ROUTE {
            "methods"
        } else {
            "functions"
        }]);
        if let Some(method) = method {
            path = path
                .replace("{method}", &method.name)
                .replace("{function}", &method.name);
            operation["operationId"] = format!("{id}.{}", method.name).into();
            operation["summary"] = format!(
                "{}: {}",
                method.name,
                operation["summary"].as_str().unwrap_or_default()
            )
            .into();
        }
        if let Some((method, types)) = method.zip(types) {
            types.add_to(&mut operation, method);
            if class.settings.kind_of(&method.name) == MethodKind::Workflow {
                make_asynchronous(&mut operation);
            }
        }
        if let Some(method) = method {
            add_doc(&mut operation, &method.doc);
        }
        if let Some(parameters) = operation["parameters"].as_array_mut() {
            let is_open =
                |name: &Value| path.contains(&format!("{{{}}}", name.as_str().unwrap_or_default()));
            parameters.retain(|parameter| parameter["in"] != "path" || is_open(&parameter["name"]));
        }
        paths[path][verb] = operation;
    };
    if class.generic {
        add(METHOD_ROUTE, "post", "invoke", None, None);
        add(FUNCTION_ROUTE, "post", "call", None, None);
    }
    for method in &class.methods {
        let kind = class.settings.kind_of(&method.name);
        if kind == MethodKind::Task {
            continue;
        }
        let types = MethodTypes::new(method, &mut schemas);
        add(METHOD_ROUTE, "post", "invoke", Some(method), Some(&types));
        if kind == MethodKind::Plain {
            add(FUNCTION_ROUTE, "post", "call", Some(method), Some(&types));
        }
        if method.readonly {
            add(METHOD_ROUTE, "get", "read", Some(method), None);
        }
    }

    let description = format!(
        "The methods of class {}. Write integers without fraction and exponent. The page `Writing a guest` of the guide describes \
         how JSON is converted to WIT values and back.",
        class.name
    );
    let mut document = gateway.clone();
    document["info"] = json!({ "title": class.name, "version": class.version.to_string(), "description": description });
    add_doc(&mut document["info"], &class.doc);
    document["tags"] = json!([
        { "name": "methods", "description": "Calls on an object." },
        { "name": "functions", "description": "The same methods without an object." },
    ]);
    document["paths"] = paths;
    document["components"]["schemas"] = schemas.into();
    document
}

/// Leaves 202 as the only successful response of a workflow.
fn make_asynchronous(operation: &mut Value) {
    let text = "Starts a workflow. Read its result from the URL in `Location`.";
    add_doc(operation, text);
    if let Some(responses) = operation["responses"].as_object_mut() {
        responses.retain(|status, _| status != "200" && status != "204");
    }
}

/// Puts documentation from the source of the class before the description of `item`.
fn add_doc(item: &mut Value, doc: &str) {
    if !doc.is_empty() {
        let description = item["description"].as_str().unwrap_or_default();
        item["description"] = format!("{doc}\n\n{description}").into();
    }
}

/// The types of a method, as parts of an operation.
struct MethodTypes {
    /// The content of the request.
    arguments: Value,
    /// The content of a successful response; `None` without a result.
    result: Option<Value>,
    /// The schema of the function's own error, if its type has one.
    error: Option<Value>,
}

impl MethodTypes {
    /// Adds the schemas of `method` to `schemas`. If the result type is a WIT `result`, its `err`
    /// case becomes an error response.
    fn new(method: &Method, schemas: &mut Map<String, Value>) -> Self {
        let name = format!("{}.arguments", method.name);
        let schema = SchemaCollector::new(name.clone(), SchemaDirection::In, schemas)
            .arguments(&method.params);
        let accepts_bytes =
            matches!(method.params.as_slice(), [only] if only.ty == WitType::Bytes.to_string());
        let mut arguments = content(&reference(&name), accepts_bytes);
        schemas.insert(name, schema);
        if let Some(example) = example_arguments(&method.params) {
            arguments[JSON]["example"] = example;
        }

        let mut define = |part: &str, ty: &WitType| {
            let name = format!("{}.{part}", method.name);
            let schema =
                SchemaCollector::new(name.clone(), SchemaDirection::Out, schemas).schema(ty);
            schemas.insert(name.clone(), schema);
            reference(&name)
        };
        let (ok, error) = match WitType::parse(&method.result) {
            Ok(WitType::Result(ok, None)) => (ok.map(|ty| *ty), Some(json!({ "type": "null" }))),
            Ok(WitType::Result(ok, Some(err))) => (ok.map(|ty| *ty), Some(define("error", &err))),
            ty => (ty.ok(), None),
        };
        let result = ok.map(|ty| content(&define("result", &ty), ty == WitType::Bytes));
        Self {
            arguments,
            result,
            error,
        }
    }

    fn add_to(&self, operation: &mut Value, method: &Method) {
        operation["description"] = format!("`{}`", abbreviate_json(&method.signature())).into();
        operation["requestBody"] =
            json!({ "required": requires_body(method), "content": self.arguments });
        for parameter in operation["parameters"].as_array_mut().into_iter().flatten() {
            if parameter["name"] == "consistency" && !method.readonly {
                parameter["schema"]["enum"] = json!(["lease", "linearizable"]);
            }
        }
        let responses = &mut operation["responses"];
        if let Some(content) = &self.result {
            responses["200"]["content"] = content.clone();
        }
        if let Some(error) = &self.error {
            let is_function_error =
                json!({ "properties": { "code": { "const": Code::FunctionError.as_str() } } });
            let has_error = json!({ "properties": { "error": error }, "required": ["error"] });
            let schema = json!({ "allOf": [reference("Problem"), { "if": is_function_error, "then": has_error }] });
            responses[Code::FunctionError.http_status().to_string()] = problem_response(&schema);
        }
        if let Some(responses) = responses.as_object_mut() {
            responses.remove(if self.result.is_some() { "204" } else { "200" });
        }
    }
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

/// The content of a body that is JSON, and with `or_bytes` can also be raw bytes.
fn content(schema: &Value, or_bytes: bool) -> Value {
    let mut content = json!({ JSON: { "schema": schema } });
    if or_bytes {
        content[OCTETS] = json!({});
    }
    content
}
