//! For random types, the server accepts exactly the arguments that fit the published schema, and
//! they come back equal. The judge is `boon`, which shares no code with the host or the SDKs.

use std::fs;

use bytes::Bytes;
use oprc_tests::guests::Project;
use oprc_tests::{Class, Kind, Object, Server, require_program, run, seed};
use oprc_types::error::Code;
use rand::rngs::StdRng;
use serde_json::{Value, json};

use super::generated_types::{Syntax, Type, class_source, mutate};
use super::projects::{
    Language, NODE_VERSION_CHECK, PYTHON_VERSION_CHECK, build_rust, copy_source, empty_folder,
    shell,
};

const RANDOM_TYPES: usize = 60;
const DEPTH: u32 = 3;
const VALUES_PER_TYPE: usize = 8;
const MUTATIONS_PER_VALUE: usize = 4;

#[test]
#[ignore = "needs Node.js"]
fn typescript_method_accepts_exactly_what_its_schema_does() {
    require_program("node", &["-e", NODE_VERSION_CHECK]);
    check_random_types(Syntax::TypeScript);
}

#[test]
#[ignore = "needs Python"]
fn python_method_accepts_exactly_what_its_schema_does() {
    require_program("python3", &["-c", PYTHON_VERSION_CHECK]);
    check_random_types(Syntax::Python);
}

/// Values of the types in `tests/sdks/rust/shapes.rs`, by the method that returns them.
fn rust_samples() -> Value {
    let record = json!({ "kind": "Record", "createdBy": "a", "stars": 5 });
    json!({
        "record": [{ "createdBy": "a", "stars": 1, "size": u32::MAX }],
        "external": [["Empty", { "One": -1 }, { "Two": [true, 0.5] }, { "Named": { "name": "ä" } }]],
        "internal": [record, { "kind": "Nested", "inner": [{ "kind": "Empty" }, record] }],
        "adjacent": [{ "t": "Empty" }, { "t": "Word", "c": "Yes" }, { "t": "Word", "c": null }],
        "untagged": [255, ["a"]],
        "flattened": [
            { "id": 1, "kind": "Empty", "t": "Word", "c": "No" },
            { "id": 1, "kind": "Record", "createdBy": "a", "stars": 2, "t": "Empty" },
        ],
        "open": [{ "id": 1, "a": true }],
        "generic": [{ "items": [1, null] }],
        "maps": [[{ "7": "AQ==" }, { "Yes": -128 }, ["a", "b"]]],
        "standard": [[{ "secs": 1, "nanos": 2 }, { "Err": "no" }, null]],
        "any": [{ "a": [null] }],
    })
}

#[test]
#[ignore = "merge: the schemas that the Rust SDK derives"]
fn rust_method_accepts_exactly_what_its_schema_does() {
    const MUTATIONS: usize = 40;
    let mut rng = seed::rng("rust_method_accepts_exactly_what_its_schema_does");
    let project = Language::Rust.new_project(&empty_folder("rust-shapes"));
    copy_source("rust/shapes.rs", &project.join("src/lib.rs"));
    let component = {
        let locked = Project::at(&project);
        fs::read(project.join(build_rust(&locked))).unwrap()
    };

    run(async move {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Shapes", component.into(), "").await;
        let document = class.http.get(class.path()).send().await.expect(200).json();
        let computed = class.object("o").invoke("computed", json!([])).await;
        assert_eq!(computed.json(), json!({ "id": 1, "total": 2 }));

        let mut verdicts = Vec::new();
        for (name, samples) in rust_samples().as_object().unwrap() {
            let method = Echo::new(class.object("o"), &document, name.clone());
            for sample in samples.as_array().unwrap() {
                assert_eq!(method.check(sample).await.as_ref(), Some(sample));
                for _ in 0..MUTATIONS {
                    let mut mutated = sample.clone();
                    mutate(&mut mutated, Syntax::Python, &mut rng);
                    verdicts.push(method.check(&mutated).await.is_some());
                }
            }
        }
        assert!(verdicts.contains(&true) && verdicts.contains(&false));
    });
}

fn check_random_types(syntax: Syntax) {
    let mut rng = seed::rng("method_accepts_exactly_what_its_schema_does");
    let mut types = Type::LEAVES.to_vec();
    types.extend((0..RANDOM_TYPES).map(|_| Type::random(&mut rng, DEPTH)));
    let component = build(syntax, &class_source(syntax, &types));

    run(async move {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class {
            http: server.http(),
            name: "Sample".to_owned(),
        };
        class.redeploy(component, "").await.expect(201);
        let document = class.http.get(class.path()).send().await.expect(200).json();

        let mut refused = 0;
        for (index, ty) in types.iter().enumerate() {
            let method = Echo::new(class.object("o"), &document, format!("echo{index}"));
            refused += method.check_random_values(ty, syntax, &mut rng).await;
        }

        // Both verdicts must be common, or the agreement would say little.
        let mutated = types.len() * VALUES_PER_TYPE * MUTATIONS_PER_VALUE;
        println!("{refused} of {mutated} mutated values were refused");
        assert!((mutated / 2..mutated * 19 / 20).contains(&refused));
    });
}

/// Builds `source` in a project of `oprc new`.
fn build(syntax: Syntax, source: &str) -> Bytes {
    let folder = tempfile::tempdir().unwrap();
    let language = syntax.pick(Language::TypeScript, Language::Python);
    let project = language.new_project(folder.path());
    fs::write(project.join(syntax.pick("src/index.ts", "app.py")), source).unwrap();
    let command = syntax.pick("npm run build", ".venv/bin/python -m oprc_sdk.build");
    shell(&project, command);
    fs::read(project.join("target/sample.wasm")).unwrap().into()
}

/// A method that returns its argument.
struct Echo {
    object: Object,
    name: String,
    argument: Validator,
    result: Validator,
}

impl Echo {
    fn new(object: Object, class_document: &Value, name: String) -> Self {
        let methods = class_document["methods"].as_array().unwrap();
        let mut schemas = methods.iter().map(|method| &method["schema"]);
        let schema = schemas.find(|schema| schema["name"] == name).unwrap();
        Self {
            object,
            name,
            argument: Validator::new(schema, "/params/0/schema"),
            result: Validator::new(schema, "/result"),
        }
    }

    /// Returns the number of mutated values that were refused.
    async fn check_random_values(&self, ty: &Type, syntax: Syntax, rng: &mut StdRng) -> usize {
        let is_accepted = async |value: &Value| {
            let Some(result) = self.check(value).await else {
                return false;
            };
            assert_eq!(ty.canonical(&result), ty.canonical(value), "{ty:?}");
            true
        };

        let mut refused = 0;
        for _ in 0..VALUES_PER_TYPE {
            let value = ty.value(syntax, rng);
            assert!(is_accepted(&value).await, "{value} is a {ty:?}");

            for _ in 0..MUTATIONS_PER_VALUE {
                let mut mutated = value.clone();
                mutate(&mut mutated, syntax, rng);
                refused += usize::from(!is_accepted(&mutated).await);
            }
        }
        refused
    }

    /// Returns the result if the value is accepted, on which the server and the validator must
    /// agree.
    async fn check(&self, value: &Value) -> Option<Value> {
        let reply = self.object.invoke(&self.name, json!([value])).await;
        let case = format!("{value} for {}\n{reply:?}", self.argument.schema);
        if !self.argument.accepts(value) {
            assert_eq!(reply.status, 400, "{case}");
            reply.problem(Code::Invalid);
            return None;
        }

        assert_eq!(reply.status, 200, "{case}");
        let result = reply.json();
        assert!(self.result.accepts(&result), "{case}");
        Some(result)
    }
}

struct Validator {
    schema: Value,
    compiled: boon::Schemas,
    index: boon::SchemaIndex,
}

impl Validator {
    /// Compiles the part of a method's schema at a JSON pointer.
    fn new(method: &Value, pointer: &str) -> Self {
        let mut schema = method.pointer(pointer).unwrap().clone();
        if let Some(definitions) = method.get("$defs") {
            schema["$defs"] = definitions.clone();
        }

        let mut compiler = boon::Compiler::new();
        compiler.enable_format_assertions();
        compiler.enable_content_assertions();
        compiler.add_resource("urn:method", schema.clone()).unwrap();
        let mut schemas = boon::Schemas::new();
        let index = compiler.compile("urn:method", &mut schemas).unwrap();
        Self {
            schema,
            compiled: schemas,
            index,
        }
    }

    fn accepts(&self, value: &Value) -> bool {
        self.compiled.validate(value, self.index).is_ok()
    }
}
