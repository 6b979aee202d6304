//! A web page in a real browser cannot use a server that requires no credentials, whatever it
//! tries: requests that need no permission, event streams, WebSockets, another port of the same
//! machine, and a host name that points to the server (DNS rebinding). Pages that the operator
//! allows can. The pages that a class serves cannot, whether in a sandbox or on a site.

use oprc_tests::metrics::Metrics;
use oprc_tests::{Browser, Class, Kind, PageServer, Server, eventually, free_port, guests, run};
use oprc_types::error::Code;
use serde_json::{Value, json};

/// Each page opens as a frame of the first one, and reports what came of its requests.
const PAGE: &str = include_str!("browser.html");
const PAGES: usize = 7;

#[test]
#[ignore = "needs Chromium"]
fn pages_reach_only_a_server_that_allows_them() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Visited", guests::counter(), "[class.socket]").await;
        let gateway = server.http().address();
        let sandboxed = Class::deploy(&server, "Sandboxed", guests::web(), "").await;
        let public = r#"http.public = ["/page"]"#;
        let site = Class::deploy(&server, "Site", guests::web(), public).await;
        let site_port = free_port().to_string();
        let page = PAGE
            .replace("CLASS", &class.name)
            .replace("SANDBOXED", &sandboxed.name)
            .replace("SITE_PORT", &site_port);
        let pages = PageServer::new(&page, gateway).await;
        let port = pages.port();
        // the port of the page is known only now
        server.stop().await;
        let allowed = format!("http://app.localhost:{port}");
        server.set_ingress_args(&[
            "--cors-origin",
            &allowed,
            "--allowed-host",
            "oprc.example",
            "--site",
            &format!("{}=:{site_port}", site.name),
        ]);
        server.launch().await;

        let hosts = format!(
            "MAP evil.example 127.0.0.1, MAP rebind.example 127.0.0.1:{port}, MAP oprc.example 127.0.0.1:{port}, \
             MAP sandboxed.example 127.0.0.1, MAP site.example 127.0.0.1, EXCLUDE localhost, EXCLUDE *.localhost, EXCLUDE 127.0.0.1"
        );
        let _browser = Browser::open(&format!("http://evil.example:{port}/page"), &hosts);
        let reports = eventually("all pages report", || async {
            Some(pages.reports()).filter(|reports| reports.len() == PAGES)
        })
        .await;
        let at_page = |host: &str| (format!("{host}:{port}"), host.to_owned());
        let at_gateway = |host: &str| (format!("{host}:{}", gateway.port()), host.to_owned());
        let blocked = json!({
            "simple": "hidden", "json": "blocked", "events": "blocked", "socket": "blocked", "objectSocket": "blocked",
        });
        let misdirected = json!({
            "simple": 421, "json": 421, "events": "blocked", "socket": "blocked", "objectSocket": "blocked",
        });
        for ((host, object), report) in [
            (at_page("evil.example"), blocked.clone()),
            (at_page("localhost"), blocked),
            (at_gateway("rebind.example"), misdirected),
        ] {
            assert_eq!(reports[&host], report, "{host}");
            class
                .object(format!("socket-{object}"))
                .get()
                .await
                .problem(Code::NotFound);
            class.object(object).get().await.problem(Code::NotFound);
        }
        for ((host, object), simple) in [
            (at_page("app.localhost"), json!("hidden")),
            (at_gateway("oprc.example"), json!(200)),
        ] {
            let report: &Value = &reports[&host];
            let expected = json!({
                "simple": simple, "json": 200, "events": "open", "socket": "answered", "objectSocket": "open",
            });
            assert_eq!(report, &expected, "{host}");
            assert_eq!(class.object(format!("socket-{object}")).version().await, 1);
            assert!(class.object(object).version().await >= 2);
        }
        let (host, object) = at_page("sandboxed.example");
        assert_eq!(
            reports[&host],
            json!({ "storage": "blocked", "read": "blocked" })
        );
        class.object(object).get().await.problem(Code::NotFound);
        let (host, object) = at_page("site.example");
        assert_eq!(
            reports[&host],
            json!({ "storage": null, "read": "blocked" })
        );
        class.object(object).get().await.problem(Code::NotFound);
    });
}

/// Chromium marks such a request like one for an address that the user has entered.
#[test]
#[ignore = "needs Chromium"]
fn prefetch_of_a_page_is_rejected() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let rules =
            json!({ "prefetch": [{ "urls": ["http://127.0.0.1:GATEWAY_PORT/api/v1/classes"] }] });
        let page = format!("<!doctype html><script type=\"speculationrules\">{rules}</script>");
        let pages = PageServer::new(&page, server.http().address()).await;
        let denied = async || {
            let metrics = Metrics::of_host(&server).await;
            metrics.sum("oprc_gateway_requests_total", &[("outcome", "denied")])
        };
        let before = denied().await;
        let url = format!("http://evil.example:{}/page", pages.port());
        let _browser = Browser::open(&url, "MAP evil.example 127.0.0.1, EXCLUDE 127.0.0.1");
        eventually("the gateway has rejected the prefetch", || async {
            (denied().await > before).then_some(())
        })
        .await;
    });
}
