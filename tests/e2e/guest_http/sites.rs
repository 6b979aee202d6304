//! A class that has a host name or a port of its own.

use oprc_tests::{Call, Class, Http, Kind, Server, free_port, guests, run};
use oprc_types::error::Code;

use super::public_paths::text;
use crate::access::authorization::close;

const HOST: &str = "shop.example";

/// The flag that gives the class `Shop` both kinds of site, and a client of the one with a port.
fn both_sites() -> (String, Http) {
    let port = free_port();
    (format!("--site=Shop={HOST},Shop=:{port}"), Http::to(port))
}

async fn deploy_shop(http: Http, manifest: &str) {
    let name = "Shop".to_owned();
    let class = Class { http, name };
    class.redeploy(guests::web(), manifest).await.expect(201);
}

#[test]
fn class_has_the_whole_origin_of_its_site() {
    run(async {
        let server = Server::prepare(Kind::Apart);
        let _logs_on_panic = server.show_logs_on_panic();
        let (flag, own_port) = both_sites();
        let root = close(&server, &[&flag, "--trusted-proxy=127.0.0.1"]).await;
        deploy_shop(root.clone(), r#"http.public = ["/*"]"#).await;

        for (http, host) in [
            (server.http(), HOST),
            (server.http().multiplexed().await, "shop.example.:8443"),
            (own_port.clone(), "any.example:81"),
        ] {
            let get = |path: &str| http.get(path).host(host);
            check_unconfined(&get, host).await;
            check_no_api(&get, root.authorization().unwrap()).await;
            check_redirects_of_a_key(&get, host, root.authorization().unwrap()).await;
        }

        deploy_shop(root.clone(), "").await;
        own_port
            .get("/plain")
            .send()
            .await
            .problem(Code::Unauthenticated);
        root.get("/plain").host(HOST).send().await.expect(200);
    });
}

async fn check_unconfined(get: &impl Fn(&str) -> Call, host: &str) {
    let echo = get("/echo/%2F?a").header("x-forwarded-proto", "https");
    let echo = echo.send().await.expect(200);
    assert_eq!(echo.header("x-scheme"), Some("Some(Scheme::Https)"));
    assert_eq!(echo.header("x-authority"), Some(host));
    assert_eq!(echo.header("x-path"), Some("/echo/%2F?a"));
    assert_eq!(echo.header("content-security-policy"), None);

    let cookie = get("/cookie").send().await;
    assert_eq!(cookie.header("set-cookie"), Some("a=b"));
    let redirect = get("/redirect?/console").send().await;
    assert_eq!(redirect.header("location"), Some("/console"));

    let headers = get("/headers")
        .header("cookie", "a=b; oprc~7~Other~c=withheld")
        .header("cookie", "__Host-d=e")
        .header("oprc-base-path", "/withheld")
        .header("x-forwarded-access-token", "withheld");
    let headers = text(headers.send().await);
    assert!(headers.contains("cookie: a=b; __Host-d=e\n"), "{headers}");
    assert!(!headers.contains("withheld"), "{headers}");
}

async fn check_no_api(get: &impl Fn(&str) -> Call, key: &str) {
    for path in ["/", "/console/", "/metrics", "/api/v1/classes", "/.."] {
        let reply = get(path).header("authorization", key).send().await;
        assert_eq!(reply.expect(404).body, format!("nothing at {path}"));
    }
    get("/../objects").send().await.problem(Code::Invalid);
}

async fn check_redirects_of_a_key(get: &impl Fn(&str) -> Call, host: &str, key: &str) {
    for (target, is_own) in [
        ("/api/v1/keys".to_owned(), true),
        (format!("https://{host}/api/v1/keys"), true),
        (format!("https://{host}0/api/v1/keys"), false),
        (format!("//api.{host}/"), false),
    ] {
        let redirect = || get(&format!("/redirect?{target}"));
        assert_eq!(redirect().send().await.header("location"), Some(&*target));

        let with_key = redirect().header("authorization", key).send().await;
        assert_eq!(with_key.header("location").is_some(), is_own, "{target}");
    }
}

#[test]
fn pages_of_other_origins_reach_only_the_public_paths_of_a_site() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        let (flag, site) = both_sites();
        server.set_ingress_args(&[&flag, "--cors-origin=http://app.example"]);
        server.launch().await;
        let api = server.http();
        deploy_shop(api.clone(), r#"http.public = ["/echo"]"#).await;

        let own = format!("http://{}", site.address());
        let named = format!("http://{HOST}");
        let foreign = "http://other.example";
        let call = "/api/v1/classes/Shop/objects/a/invoke/add";
        for (request, origin, status) in [
            (site.post("/plain"), own.as_str(), 200),
            (api.post("/plain").host(HOST), &named, 200),
            (site.post("/echo"), foreign, 200),
            (site.post("/plain"), foreign, 403),
            (site.post("/plain").host("other.example"), foreign, 421),
            (api.post(call), &own, 403),
            (api.post(call), &named, 403),
            (site.post(call), &own, 404),
            (api.post(call).host(HOST), &named, 404),
        ] {
            request.header("origin", origin).send().await.expect(status);
        }

        let preflight = site
            .call("OPTIONS", "/echo")
            .header("origin", foreign)
            .header("access-control-request-method", "PUT");
        let answer = preflight.send().await;
        assert_eq!(answer.header("x-method"), Some("Method::Options"));

        // Only a trusted proxy can name the scheme.
        let echo = site.get("/echo").header("x-forwarded-proto", "https");
        assert_eq!(
            echo.send().await.header("x-scheme"),
            Some("Some(Scheme::Http)")
        );
        assert!(server.stop().await.success());
    });
}
