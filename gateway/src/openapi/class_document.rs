//! The document of a class. An export has a path for calls on an object if it is a method, and one
//! for calls without an object if it is a function. Their operations are those of the gateway's
//! document, with the types of the export. A workflow has only the first path, and a task has none.

use oprc_types::catalog::{Class, Method, MethodKind};
use oprc_types::error::Code;
use oprc_types::schema::MethodSchema;
use serde_json::{Value, json};

use super::components::{Components, reference};
use super::examples::example_arguments;
use super::gateway_document::problem_response;
use super::names::{Names, name_of_part};
use super::shared_types::share_types;
use crate::http::{JSON, OCTETS};

const METHOD_ROUTE: &str = "/api/v1/classes/{class}/objects/{id}/invoke/{method}";
const FUNCTION_ROUTE: &str = "/api/v1/classes/{class}/functions/{function}";
/// The schemas of the gateway's document that calls use.
const CALL_SCHEMAS: [&str; 3] = ["Problem", "Invocation", "Octets"];

/// An operation of the gateway's document by which a class is called.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Call {
    Invoke,
    Function,
    /// The GET of a read-only method.
    Read,
}

/// Generates the document of a class from that of the `gateway`. With `only_public`, it has only
/// the calls that the scope `call` permits.
pub(super) fn class_document(gateway: &Value, class: &Class, only_public: bool) -> Value {
    let exports = class.described_methods();
    let exports = exports.map(|method| (method, calls_of(class, method, only_public)));
    let exports: Vec<_> = exports.filter(|(_, calls)| !calls.is_empty()).collect();

    let mut names = Names::default();
    for name in CALL_SCHEMAS {
        names.take(name);
    }
    let published = exports.iter().map(|(it, _)| it.parsed_schema().published());
    let published: Vec<_> = published.collect();
    let mut shared = published.clone();
    let definitions = share_types(&mut shared, &mut names);
    let mut components = Components::new(&definitions, names);

    let mut paths = json!({});
    if class.generic {
        for call in [Call::Invoke, Call::Function] {
            add_operation(&mut paths, gateway, class, call, None);
        }
    }
    for (((method, calls), own), schema) in exports.iter().zip(&published).zip(&shared) {
        let types = MethodTypes::new(method, own, schema, calls, &mut components);
        for &call in calls {
            add_operation(&mut paths, gateway, class, call, Some(&types));
        }
    }
    let mut schemas = components.finish();
    for name in CALL_SCHEMAS {
        let schema = &gateway["components"]["schemas"][name];
        schemas.insert(name.to_owned(), schema.clone());
    }

    let description = format!(
        "The methods of class {}. Write integers without fraction and exponent.",
        class.name
    );
    let mut document = gateway.clone();
    document["info"] = json!({
        "title": class.name,
        "version": class.version.to_string(),
        "description": description,
    });
    add_doc(&mut document["info"], &class.doc);
    document["tags"] = json!([
        { "name": "methods", "description": "Calls on an object." },
        { "name": "functions", "description": "Calls without an object." },
    ]);
    document["paths"] = paths;
    document["components"]["schemas"] = schemas.into();
    document
}

/// The ways in which a client can call an export.
fn calls_of(class: &Class, method: &Method, only_public: bool) -> Vec<Call> {
    let (settings, name) = (&class.settings, &method.name);
    let kind = settings.kind_of(name);
    let is_shown = |is_function| !only_public || settings.is_public(name, is_function);
    let as_method = settings.is_method(name)
        && kind != MethodKind::Task
        && !settings.is_external(name)
        && is_shown(false);
    let as_function = settings.is_function(name) && kind == MethodKind::Plain && is_shown(true);
    let calls = [
        as_method.then_some(Call::Invoke),
        as_function.then_some(Call::Function),
        (as_method && method.readonly).then_some(Call::Read),
    ];
    calls.into_iter().flatten().collect()
}

/// Adds an operation in whose path the class and the method are filled in. Without `types`, it is
/// the operation of a generic handler, and the method stays a parameter.
fn add_operation(
    paths: &mut Value,
    gateway: &Value,
    class: &Class,
    call: Call,
    types: Option<&MethodTypes<'_>>,
) {
    let (route, verb, id, tag) = match call {
        Call::Invoke => (METHOD_ROUTE, "post", "invoke", "methods"),
        Call::Function => (FUNCTION_ROUTE, "post", "call", "functions"),
        Call::Read => (METHOD_ROUTE, "get", "read", "methods"),
    };
    let mut operation = gateway["paths"][route][verb].clone();
    let mut path = route.replace("{class}", &class.name);
    operation["operationId"] = id.into();
    operation["tags"] = json!([tag]);
    if let Some(types) = types {
        let name = &types.schema.name;
        path = path.replace("{method}", name).replace("{function}", name);
        operation["operationId"] = format!("{id}.{name}").into();
        let summary = operation["summary"].as_str().unwrap_or_default();
        operation["summary"] = format!("{name}: {summary}").into();
        types.add_to(&mut operation, call);
        if class.settings.kind_of(&types.method.name) == MethodKind::Workflow {
            make_asynchronous(&mut operation);
        }
        add_doc(&mut operation, &types.method.doc);
    }
    if let Some(parameters) = operation["parameters"].as_array_mut() {
        let is_open =
            |name: &Value| path.contains(&format!("{{{}}}", name.as_str().unwrap_or_default()));
        parameters.retain(|parameter| parameter["in"] != "path" || is_open(&parameter["name"]));
        // A generated client would always send the default, in place of `wall_ms` of the class.
        for parameter in parameters {
            if parameter["name"] == "X-Request-Timeout-Ms"
                && let Some(schema) = parameter["schema"].as_object_mut()
            {
                schema.remove("default");
            }
        }
    }
    paths[path][verb] = operation;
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
    schema: &'a MethodSchema,
    /// The body of a POST; `None` without parameters.
    body: Option<Value>,
    /// The query parameters of a GET.
    query: Vec<Value>,
    /// The content of a successful response; `None` without a result.
    result: Option<Value>,
    /// The schema of the method's own error, if its type has one.
    error: Option<Value>,
}

impl<'a> MethodTypes<'a> {
    /// `schema` has its own definitions, and `shared` is the same schema with references to those
    /// of the `components`.
    fn new(
        method: &'a Method,
        schema: &'a MethodSchema,
        shared: &MethodSchema,
        calls: &[Call],
        components: &mut Components<'_>,
    ) -> Self {
        let name = |part| name_of_part(&schema.name, part);
        // The server also accepts an array, but generators fail on a union of the two.
        let body = (schema.untyped || !schema.params.is_empty()).then(|| {
            let arguments = components.schema(&shared.arguments_by_name(), &name("arguments"));
            let mut content = json!({ JSON: { "schema": arguments } });
            if let Some(example) = example_arguments(schema) {
                content[JSON]["example"] = example;
            }
            if matches!(&schema.params[..], [only] if only.required && only.schema.is_bytes()) {
                content[OCTETS] = json!({ "schema": reference("Octets") });
            }
            let is_required = schema.params.iter().any(|param| param.required);
            json!({ "required": is_required, "content": content })
        });

        let mut query = Vec::new();
        if calls.contains(&Call::Read) {
            // The gateway has a query parameter of this name.
            let params = shared.params.iter().filter(|it| it.name != "consistency");
            query.extend(params.map(|param| components.query_parameter(&schema.name, param)));
        }

        let result = shared.result.as_ref().map(|ty| {
            let mut content = json!({ JSON: { "schema": components.result(ty, &name("result")) } });
            if ty.is_bytes() {
                content[OCTETS] = json!({});
            }
            content
        });
        let error = shared.error.as_ref();
        let error = error.map(|ty| components.schema(ty, &name("error")));
        Self {
            method,
            schema,
            body,
            query,
            result,
            error,
        }
    }

    fn add_to(&self, operation: &mut Value, call: Call) {
        operation["description"] = format!("`{}`", self.schema).into();
        if let Some(operation) = operation.as_object_mut() {
            operation.remove("requestBody");
            let body = self.body.clone().filter(|_| call != Call::Read);
            operation.extend(body.map(|body| ("requestBody".to_owned(), body)));
        }
        if let Some(parameters) = operation["parameters"].as_array_mut() {
            for parameter in &mut *parameters {
                if parameter["name"] == "consistency" && !self.method.readonly {
                    parameter["schema"]["enum"] = json!(["lease", "linearizable"]);
                }
            }
            if call == Call::Read {
                parameters.retain(|parameter| parameter["name"] != "arguments");
                parameters.extend_from_slice(&self.query);
            }
        }

        let responses = &mut operation["responses"];
        if let Some(content) = &self.result {
            responses["200"]["content"] = content.clone();
        }
        if let Some(error) = &self.error {
            let of_callee = json!({ "description": "The uncaught error of a called method." });
            let error = json!({ "anyOf": [error, of_callee] });
            let code = Code::FunctionError;
            let mut schema = reference("Problem");
            schema["if"] = json!({ "properties": { "code": { "const": code.as_str() } } });
            schema["then"] = json!({ "properties": { "error": error }, "required": ["error"] });
            responses[code.http_status().to_string()] = problem_response(&schema);
        }
        if let Some(responses) = responses.as_object_mut() {
            responses.remove(if self.result.is_some() { "204" } else { "200" });
        }
    }
}
