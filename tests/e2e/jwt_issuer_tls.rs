//! The download of a JWT issuer's keys by HTTPS.

use oprc_tests::jwt_issuer::{AUDIENCE, ISSUER};
use oprc_tests::{Kind, Server, eventually, run};

use crate::tls::{Authority, Files, launch};

/// A long chain could block a thread of the gateway for seconds.
#[test]
fn issuer_can_send_ten_intermediate_certificates() {
    run(async {
        // the document that arrives is no key set
        for (intermediates, logged) in [
            (10, "does not contain the keys"),
            (11, "11 intermediate certificates"),
        ] {
            let issuer = Server::prepare(Kind::Embedded);
            let authority = Authority::new(issuer.scratch(), "issuer");
            let ca = authority.file.to_str().unwrap();
            let files = Files::new(issuer.scratch());
            files.put(authority.issue().with_intermediates(intermediates));
            issuer.set_ingress_args(&files.args());
            launch(&issuer, &["--ca", ca]).await;

            let url = issuer.url().replace("http://", "https://") + "/healthz";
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
            server.start_host_with(&[("SSL_CERT_FILE", ca)]);
            eventually("the download is logged", || async {
                server.host_log().contains(logged).then_some(())
            })
            .await;
        }
    });
}
