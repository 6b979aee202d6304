//! Standard generators make working clients from the OpenAPI document of a class.
//!
//! `values.json` has the values that each `echo` method must return. The programs beside this file
//! send them, and call the other methods with the types of their client.

use std::fs;
use std::path::Path;
use std::process::Command;

use oprc_tests::{Class, Kind, Server, guests, require_program, root, run};
use serde_json::Value;

const VALUES: &str = include_str!("values.json");
/// Each has the command of `scripts/openapi-clients` that runs it, its name and its source.
const PROGRAMS: [(&str, &str, &str); 3] = [
    ("python", "httpx_calls.py", include_str!("httpx_calls.py")),
    (
        "python",
        "pydantic_calls.py",
        include_str!("pydantic_calls.py"),
    ),
    ("node", "fetch_calls.ts", include_str!("fetch_calls.ts")),
];

/// Runs `scripts/openapi-clients` in `folder`, and returns its output.
async fn openapi_clients(folder: &Path, args: &[&str]) -> String {
    let mut script = Command::new(root().join("scripts/openapi-clients"));
    script
        .args(args)
        .current_dir(folder)
        .env("no_proxy", "127.0.0.1");
    let done = tokio::task::spawn_blocking(move || script.output());
    let done = done.await.unwrap().unwrap();
    let [out, err] = [&done.stdout, &done.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(done.status.success(), "{args:?} fails:\n{out}{err}");
    out.into_owned()
}

#[test]
#[ignore = "needs Java, Node.js and Python"]
fn generated_clients_call_methods_with_every_type() {
    require_program("java", &["-version"]);
    require_program("npm", &["--version"]);
    require_program("python3", &["--version"]);
    let manifest = "readonly = [\"describe\"]\nfunctions = [\"add\"]";
    let classes = [
        ("wit", guests::every_type(), manifest),
        ("sdk", guests::sdk_types(), ""),
    ];
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let folder = server.scratch();
        let values: Value = serde_json::from_str(VALUES).unwrap();
        for (name, component, manifest) in classes {
            let class = Class::deploy(&server, "Generated", component, manifest).await;
            let reply = class.http.get(format!("{}/openapi.json", class.path()));
            let reply = reply.send().await.expect(200);
            for path in reply.json()["paths"].as_object().unwrap().keys() {
                let method = path.rsplit('/').next().unwrap();
                let has_values = values[name][method].is_array();
                assert_eq!(has_values, method.starts_with("echo"), "{method}");
            }
            fs::write(folder.join(format!("{name}.json")), &reply.body).unwrap();
        }
        openapi_clients(folder, &["generate", "wit", "sdk"]).await;

        fs::write(folder.join("values.json"), VALUES).unwrap();
        for (command, file, source) in PROGRAMS {
            fs::write(folder.join(file), source).unwrap();
            let output = openapi_clients(folder, &[command, file, &server.url()]).await;
            assert_eq!(output, "all calls succeeded\n", "{file}");
        }
    });
}
