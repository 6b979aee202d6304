//! For random types, the server accepts exactly the arguments that fit the published schema, and
//! they come back equal. The judge is `boon`, which shares no code with the host or the SDKs.

use std::fs;

use bytes::Bytes;
use oprc_tests::{Class, Kind, Object, Server, require_program, run, seed};
use oprc_types::error::Code;
use rand::rngs::StdRng;
use serde_json::{Value, json};

use super::generated_types::{Syntax, Type, class_source, mutate};
use super::projects::{Language, NODE_VERSION_CHECK, PYTHON_VERSION_CHECK, shell};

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
            let method = Echo::new(class.object("o"), &document, format!("echo{index}"), ty);
            refused += method.check_random_values(syntax, &mut rng).await;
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
struct Echo<'a> {
    object: Object,
    name: String,
    ty: &'a Type,
    argument: Validator,
    result: Validator,
}

impl<'a> Echo<'a> {
    fn new(object: Object, class_document: &Value, name: String, ty: &'a Type) -> Self {
        let methods = class_document["methods"].as_array().unwrap();
        let mut schemas = methods.iter().map(|method| &method["schema"]);
        let schema = schemas.find(|schema| schema["name"] == name).unwrap();
        Self {
            object,
            name,
            ty,
            argument: Validator::new(schema, "/params/0/schema"),
            result: Validator::new(schema, "/result"),
        }
    }

    /// Returns the number of mutated values that were refused.
    async fn check_random_values(&self, syntax: Syntax, rng: &mut StdRng) -> usize {
        let mut refused = 0;
        for _ in 0..VALUES_PER_TYPE {
            let value = self.ty.value(syntax, rng);
            assert!(self.check(&value).await, "{value} is a {:?}", self.ty);

            for _ in 0..MUTATIONS_PER_VALUE {
                let mut mutated = value.clone();
                mutate(&mut mutated, syntax, rng);
                refused += usize::from(!self.check(&mutated).await);
            }
        }
        refused
    }

    /// Returns whether the value is accepted, on which the server and the validator must agree.
    async fn check(&self, value: &Value) -> bool {
        let reply = self.object.invoke(&self.name, json!([value])).await;
        let case = format!("{value} for {}\n{reply:?}", self.argument.schema);
        if !self.argument.accepts(value) {
            assert_eq!(reply.status, 400, "{case}");
            reply.problem(Code::Invalid);
            return false;
        }

        assert_eq!(reply.status, 200, "{case}");
        let result = reply.json();
        assert!(self.result.accepts(&result), "{case}");
        assert_eq!(
            self.ty.canonical(&result),
            self.ty.canonical(value),
            "{case}"
        );
        true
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
