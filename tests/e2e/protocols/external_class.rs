//! A class with only external functions is deployed, described and called without a component.

use std::fs;

use oprc_tests::{Class, Kind, Server, multipart, run};
use oprc_types::error::Code;
use serde_json::json;

use super::workers::Worker;

const MANIFEST: &str = "[class]
name = 'Model'
external.functions = ['fit_line']
schedule = [{ name = 'leap', cron = '0 0 29 2 *', function = 'fitLine', arguments = [1] }]";

#[test]
fn class_needs_no_component() {
    run(Box::pin(async {
        let server = Server::prepare(Kind::Embedded);
        server.accept_zenoh_queries();
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class {
            http: server.http(),
            name: "Model".to_owned(),
        };

        // REST and the command line deploy the same version.
        let parts = [("manifest", MANIFEST.as_bytes())];
        let upload = multipart(class.http.put(class.path()), &parts);
        upload.send().await.ok();
        let file = server.scratch().join("oprc.toml");
        fs::write(&file, MANIFEST).unwrap();
        let command = ["deploy", "--manifest", file.to_str().unwrap()];
        let printed = server.cli(&command).await.out;
        for line in ["unchanged: Model version 1", "external  fit_line(...): any"] {
            assert!(printed.contains(line), "{printed}");
        }

        let openapi = class.http.get(format!("{}/openapi.json", class.path()));
        let openapi = openapi.send().await.ok().json();
        let paths: Vec<_> = openapi["paths"].as_object().unwrap().keys().collect();
        assert_eq!(paths, ["/api/v1/classes/Model/functions/fit_line"]);

        // Its objects have fields, but no methods.
        let object = class.object("o");
        object.put(&json!({"n": 1})).send().await.ok();
        for call in [
            object.method("fit_line"),
            object.method("fit_line").header("prefer", "respond-async"),
            class.function("fit_line").json(&json!(5)),
        ] {
            call.send().await.problem(Code::Invalid);
        }
        let unknown = class.function("fit").send().await.problem(Code::NotFound);
        assert!(unknown["hint"].as_str().unwrap().contains("fit_line"));

        let mut worker = Worker::join(&server, &class, "fit_line").await;
        let call = class.function("fitLine").send();
        let (reply, arguments) = tokio::join!(call, worker.answer(json!({"value": 2})));
        assert_eq!(arguments, json!([]));
        assert_eq!(reply.ok().json(), 2);
    }));
}
