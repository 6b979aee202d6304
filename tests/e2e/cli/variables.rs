//! A misspelt environment variable gets a warning.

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
