//! A misspelt environment variable gets a warning, and an empty one counts as not set.

use oprc_tests::{Kind, Server, eventually, run};

#[test]
fn server_and_client_name_the_nearest_setting() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        server.start_host_with(&[("OPRC_AUHT", "true")]);
        server.ready().await;
        eventually("the server logs the variable", || async {
            let expected =
                "OPRC_AUHT is no setting, and has no effect; the nearest setting is OPRC_AUTH";
            server.host_log().contains(expected).then_some(())
        })
        .await;

        let variables = [("OPRC_KEYFILE", "hidden")];
        let listed = server.cli_with(&["class", "ls"], &variables, None).await;
        assert!(listed.err.contains("is OPRC_KEY_FILE"), "{listed:?}");
        assert!(
            listed.code == 0 && !listed.err.contains("hidden"),
            "{listed:?}"
        );
    });
}

#[test]
fn empty_variable_counts_as_not_set() {
    let variables = [
        "OTEL_EXPORTER_OTLP_ENDPOINT",
        "OTEL_SERVICE_NAME",
        "OPRC_CONFIG",
        "OPRC_JOIN",
        "OPRC_REPLICAS",
        "OPRC_IDLE_TIMEOUT",
        "OPRC_LOG_FORMAT",
        "OPRC_KEY",
        "OPRC_KEY_FILE",
        "OPRC_OUTPUT",
        "ZENOH_RUNTIME",
    ]
    .map(|name| (name, ""));
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        server.start_host_with(&variables);
        server.ready().await;
        server
            .cli_with(&["class", "ls"], &variables, None)
            .await
            .ok();
    });
}
