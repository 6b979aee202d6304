//! Downloads by HTTPS: the keys of a JWT issuer, and components.

use oprc_tests::jwt_issuer::{AUDIENCE, ISSUER};
use oprc_tests::{Cli, Kind, Server, eventually, run};

use crate::access::tls::{Authority, Files, launch};

/// Starts a server with this many intermediate certificates. Returns it with a URL and the file of
/// its authority.
async fn https_server(intermediates: usize) -> (Server, String, String) {
    let server = Server::prepare(Kind::Embedded);
    let authority = Authority::new(server.scratch(), "issuer");
    let ca = authority.file.to_str().unwrap().to_owned();
    let files = Files::new(server.scratch());
    files.put(authority.issue().with_intermediates(intermediates));
    server.set_ingress_args(&files.args());
    launch(&server, &["--ca", &ca]).await;
    let url = server.url().replace("http://", "https://") + "/healthz";
    (server, url, ca)
}

#[test]
fn component_is_downloaded_over_https() {
    run(async {
        let (server, url, ca) = https_server(1).await;
        let gateway = url.trim_end_matches("/healthz");
        let args = [
            "deploy", &url, "--class", "Remote", "--server", gateway, "--ca", &ca,
        ];
        let env = [("SSL_CERT_FILE", ca.as_str())];
        let error = Cli::run(&args, server.scratch(), &env, None).await.fails(1);
        // the document that arrives is no component
        assert!(error.contains("WebAssembly"), "{error}");
    });
}

/// A long chain could block a thread of the gateway for seconds.
#[test]
fn issuer_can_send_ten_intermediate_certificates() {
    run(async {
        // the document that arrives is no key set
        for (intermediates, logged) in [
            (10, "does not contain the keys"),
            (11, "11 intermediate certificates"),
        ] {
            let (_issuer, url, ca) = https_server(intermediates).await;
            let server = Server::prepare(Kind::Embedded);
            let _logs_on_panic = server.show_logs_on_panic();
            server.set_ingress_args(&[
                "--auth",
                "--jwt-jwks",
                &url,
                "--jwt-issuer",
                ISSUER,
                "--jwt-audience",
                AUDIENCE,
            ]);
            server.start_host_with(&[("SSL_CERT_FILE", &ca)]);
            eventually("the download is logged", || async {
                server.host_log().contains(logged).then_some(())
            })
            .await;
        }
    });
}
