//! `oprc status` and `oprc cluster doctor` compare the workers with the manifests.

use oprc_tests::{Class, Kind, Server, eventually, guests, run};
use serde_json::{Value, json};

/// Waits until the status lists these workers, and returns its warnings about workers.
async fn warnings_with(server: &Server, workers: Value) -> String {
    eventually(&format!("the workers are {workers}"), || async {
        let cluster = server.http().get("/api/v1/cluster").send().await.json();
        let has_reported = cluster["hosts"][0]["holds"].is_u64();
        (has_reported && cluster["workers"] == workers)
            .then(|| cluster["worker_warnings"].to_string())
    })
    .await
}

#[test]
fn status_lists_workers_and_warns_of_unmatched_names() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = "external = { functions = ['predict'], tasks = ['train'] }";
        let class = Class::deploy(&server, "Model", guests::prober(), manifest)
            .await
            .name;

        let worker = server.stranger_at_host().await;
        let mut tokens = Vec::new();
        for name in ["predict", "trian"] {
            let key = format!("oprc/workers/gpu-1/4/{class}/{name}");
            tokens.push(worker.declare_token(key).await.unwrap());
        }

        let names = [format!("{class}.predict"), format!("{class}.trian")];
        let listed = json!([{ "id": "gpu-1", "capacity": 4, "serves": names }]);
        let warnings = warnings_with(&server, listed).await;
        assert!(!warnings.contains("predict"), "{warnings}");

        let missing = format!("no worker serves {class}.train");
        let undeclared = format!("no class declares {class}.trian, which worker gpu-1 serves");
        let warns = |text: &str| text.contains(&missing) && text.contains(&undeclared);
        eventually("status and doctor show it", || async {
            let status = server.cli(&["status"]).await;
            let doctor = server.cli(&["cluster", "doctor"]).await;
            let is_listed = status.out.contains(&names.join(", "));
            (is_listed && warns(&status.err) && warns(&doctor.out)).then_some(())
        })
        .await;

        drop(tokens);
        let warnings = warnings_with(&server, json!([])).await;
        assert!(
            warnings.contains(&format!("no worker serves {class}.predict")),
            "{warnings}"
        );
        assert!(!warnings.contains("trian"), "{warnings}");
    });
}
