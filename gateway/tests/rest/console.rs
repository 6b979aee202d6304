//! The files of the web console and their headers. A browser uses the console in
//! `tests/e2e/console`.

use oprc_gateway::{Access, GatewayConfig};

use crate::test_gateway::{check_problem, problem, start_with};

#[tokio::test]
async fn console_needs_no_key_but_its_requests_do() {
    let access = Access::Keys {
        root: None,
        jwt: Vec::new(),
    };
    let server = start_with(GatewayConfig {
        access,
        ..GatewayConfig::default()
    })
    .await;
    let get = async |path: &str| {
        server
            .client
            .get(format!("http://{}{path}", server.address))
            .send()
            .await
            .unwrap()
    };
    for (path, content_type) in [
        ("/console", "text/html; charset=utf-8"),
        ("/console/app.js", "text/javascript; charset=utf-8"),
        ("/console/style.css", "text/css; charset=utf-8"),
    ] {
        let response = get(path).await;
        assert_eq!(response.status().as_u16(), 200, "{path}");
        let headers = response.headers();
        assert_eq!(headers["content-type"], content_type);
        assert_eq!(headers["x-content-type-options"], "nosniff");
        let policy = headers["content-security-policy"].to_str().unwrap();
        for rule in [
            "default-src 'none'",
            "script-src 'self'",
            "frame-ancestors 'none'",
            "trusted-types 'none'",
        ] {
            assert!(policy.contains(rule), "{rule}: {policy}");
        }
        assert!(!policy.contains("unsafe"), "{policy}");
    }
    check_problem(get("/console/other.js").await, 404, "not-found").await;
    problem(server.get("/classes"), 401, "unauthenticated").await;
}
