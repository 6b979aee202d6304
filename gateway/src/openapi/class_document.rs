//! The document of a class. Each method has two paths: one for calls on an object, and one for
//! calls as a function. Their operations are those of the gateway's document, with the schema of
//! the method. A workflow has only the first path, and a task has none.

use oprc_types::catalog::{Class, Method, MethodKind};
use oprc_types::error::Code;
use oprc_types::schema::{MethodSchema, Schema};
use serde_json::{Map, Value, json};

use super::examples::example_arguments;
use super::gateway_document::problem_response;
use crate::http::{JSON, OCTETS};

const METHOD_ROUTE: &str = "/api/v1/classes/{class}/objects/{id}/invoke/{method}";
const FUNCTION_ROUTE: &str = "/api/v1/classes/{class}/functions/{function}";
/// The schemas of the gateway's document that calls use.
const CALL_SCHEMAS: [&str; 3] = ["Problem", "Invocation", "Octets"];

/// Generates the document of a class from that of the `gateway`. With `only_public`, it has only
/// the calls that the scope `call` permits.
pub(super) fn class_document(gateway: &Value, class: &Class, only_public: bool) -> Value {
    let mut schemas = Map::new();
    for name in CALL_SCHEMAS {
        schemas.insert(
            name.to_owned(),
            gateway["components"]["schemas"][name].clone(),
        );
    }
    let mut paths = json!({});
    // Adds the operation `id` of a route, in which the class and the method are filled in.
    let mut add = |route: &str, verb: &str, id: &str, types: Option<&MethodTypes<'_>>| {
        let mut operation = gateway["paths"][route][verb].clone();
        let mut path = route.replace("{class}", &class.name);
        operation["operationId"] = id.into();
        operation["tags"] = json!([if route == METHOD_ROUTE {
            "methods"
        } else {
            "functions"
        }]);
        if let Some(types) = types {
            let name = &types.schema.name;
            path = path.replace("{method}", name).replace("{function}", name);
            operation["operationId"] = format!("{id}.{name}").into();
            let summary = operation["summary"].as_str().unwrap_or_default();
            operation["summary"] = format!("{name}: {summary}").into();
            if verb == "post" {
                types.add_to(&mut operation);
            }
            if class.settings.kind_of(&types.method.name) == MethodKind::Workflow {
                make_asynchronous(&mut operation);
            }
            add_doc(&mut operation, &types.method.doc);
        }
        if let Some(parameters) = operation["parameters"].as_array_mut() {
            let is_open =
                |name: &Value| path.contains(&format!("{{{}}}", name.as_str().unwrap_or_default()));
            parameters.retain(|parameter| parameter["in"] != "path" || is_open(&parameter["name"]));
        }
        paths[path][verb] = operation;
    };
    if class.generic {
        add(METHOD_ROUTE, "post", "invoke", None);
        add(FUNCTION_ROUTE, "post", "call", None);
    }
    for method in class.described_methods() {
        let kind = class.settings.kind_of(&method.name);
        let is_shown =
            |is_function| !only_public || class.settings.is_public(&method.name, is_function);
        let is_external = class.settings.is_external(&method.name);
        let as_method = kind != MethodKind::Task && !is_external && is_shown(false);
        let as_function = kind == MethodKind::Plain && is_shown(true);
        if !as_method && !as_function {
            continue;
        }
        let types = MethodTypes::new(method, &mut schemas);
        if as_method {
            add(METHOD_ROUTE, "post", "invoke", Some(&types));
        }
        if as_function {
            add(FUNCTION_ROUTE, "post", "call", Some(&types));
        }
        if as_method && method.readonly {
            add(METHOD_ROUTE, "get", "read", Some(&types));
        }
    }

    let description = format!(
        "The methods of class {}. Write integers without fraction and exponent.",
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
struct MethodTypes<'a> {
    method: &'a Method,
    schema: MethodSchema,
    /// The content of the request.
    arguments: Value,
    /// The content of a successful response; `None` without a result.
    result: Option<Value>,
    /// The schema of the method's own error, if its type has one.
    error: Option<Value>,
}

impl<'a> MethodTypes<'a> {
    /// Adds the schemas of `method` to `components`.
    fn new(method: &'a Method, components: &mut Map<String, Value>) -> Self {
        let schema = method.parsed_schema();
        let prefix = add_definitions(&schema, components);
        let mut define = |part: &str, ty: &Schema| {
            let name = format!("{}.{part}", schema.name);
            components.insert(name.clone(), as_component(ty, &prefix));
            reference(&name)
        };

        let body = Schema::union(vec![
            schema.arguments_by_name(),
            schema.arguments_by_position(),
        ]);
        let accepts_bytes =
            matches!(&schema.params[..], [only] if only.required && only.schema.is_bytes());
        let mut arguments = content(&define("arguments", &body), accepts_bytes);
        if let Some(example) = example_arguments(&schema) {
            arguments[JSON]["example"] = example;
        }

        let result = schema
            .result
            .as_ref()
            .map(|ty| content(&define("result", ty), ty.is_bytes()));
        let error = schema.error.as_ref().map(|ty| define("error", ty));
        Self {
            method,
            schema,
            arguments,
            result,
            error,
        }
    }

    fn add_to(&self, operation: &mut Value) {
        let requires_body = self.schema.params.iter().any(|param| param.required);
        operation["description"] = format!("`{}`", self.schema).into();
        operation["requestBody"] = json!({ "required": requires_body, "content": self.arguments });
        for parameter in operation["parameters"].as_array_mut().into_iter().flatten() {
            if parameter["name"] == "consistency" && !self.method.readonly {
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
            let of_callee = json!({ "description": "The uncaught error of a called method." });
            let error = json!({ "anyOf": [error, of_callee] });
            let has_error = json!({ "properties": { "error": error }, "required": ["error"] });
            let schema = json!({ "allOf": [reference("Problem"), { "if": is_function_error, "then": has_error }] });
            responses[Code::FunctionError.http_status().to_string()] = problem_response(&schema);
        }
        if let Some(responses) = responses.as_object_mut() {
            responses.remove(if self.result.is_some() { "204" } else { "200" });
        }
    }
}

/// Adds the named types of a method to `components`, and returns the prefix of their names there.
/// Methods share their types, unless a name has several meanings.
fn add_definitions(method: &MethodSchema, components: &mut Map<String, Value>) -> String {
    let is_taken = |(name, ty): (&String, &Schema)| {
        components
            .get(name)
            .is_some_and(|other| *other != as_component(ty, ""))
    };
    let prefix = if method.definitions.iter().any(is_taken) {
        format!("{}.types.", method.name)
    } else {
        String::new()
    };
    for (name, ty) in &method.definitions {
        components.insert(format!("{prefix}{name}"), as_component(ty, &prefix));
    }
    prefix
}

/// `schema` with references to the components whose names have `prefix`.
fn as_component(schema: &Schema, prefix: &str) -> Value {
    let mut schema = schema.clone();
    let mut open = vec![&mut schema];
    while let Some(part) = open.pop() {
        part.reference = part
            .referenced_name()
            .map(|name| format!("#/components/schemas/{prefix}{name}"));
        open.extend(part.parts_mut());
    }
    json!(schema)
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
