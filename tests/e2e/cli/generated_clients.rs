//! `oprc class client`: the generated client of a deployed class calls its methods, with values of
//! every type.

use std::fs;
use std::process::Command;

use oprc_tests::{Class, Kind, Server, guests, require_program, run};

#[test]
fn client_is_printed_without_a_file() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let class = Class::deploy(&server, "Counter", guests::counter(), "").await;
        for (language, method) in [
            ("ts", "increment(by: bigint): Promise<bigint>"),
            (
                "rust",
                "pub async fn increment(&self, by: i64) -> Result<i64, CallError>",
            ),
            ("python", "def increment(self, by: int) -> int:"),
        ] {
            let code = server
                .cli(&["class", "client", &class.name, "--lang", language])
                .await
                .ok();
            assert!(code.contains(method), "{code}");
        }
    });
}

#[test]
fn class_without_typed_methods_has_no_client() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let class = Class::deploy(&server, "Kv", guests::kv(), "").await;
        let error = server
            .cli(&["class", "client", &class.name, "--lang", "ts"])
            .await
            .fails(2);
        assert!(error.contains("no typed methods"), "{error}");
    });
}

/// The class in a generated module whose objects are clients of `class`.
fn client_name(class: &Class) -> String {
    format!("{}Client", class.name.replace('-', ""))
}

#[test]
#[ignore = "needs Python"]
fn python_client_calls_methods_with_every_type() {
    require_program("python3", &["--version"]);
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let types = Class::deploy(&server, "Types", guests::types(), "").await;
        let counter = Class::deploy(&server, "Counter", guests::counter(), "").await;
        for (class, file) in [(&types, "types_client.py"), (&counter, "counter_client.py")] {
            let command = [
                "class",
                "client",
                &class.name,
                "--lang",
                "python",
                "--out",
                file,
            ];
            let output = server.cli(&command).await.ok();
            assert_eq!(
                output,
                format!("wrote {file}, a client of {} version 1\n", class.name)
            );
        }
        fs::write(
            server.scratch().join("program.py"),
            include_str!("generated_clients.py"),
        )
        .unwrap();
        let mut program = Command::new("python3");
        program.args([
            "-B",
            "program.py",
            &server.url(),
            &client_name(&types),
            &client_name(&counter),
        ]);
        program
            .current_dir(server.scratch())
            .env("no_proxy", "127.0.0.1");
        let done = tokio::task::spawn_blocking(move || program.output())
            .await
            .unwrap()
            .unwrap();
        let [out, err] = [&done.stdout, &done.stderr].map(|text| String::from_utf8_lossy(text));
        assert_eq!(out, "all calls succeeded\n", "{err}");
    });
}
