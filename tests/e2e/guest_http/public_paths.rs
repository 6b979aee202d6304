//! The paths that a manifest opens to requests without a token.

use oprc_tests::{Class, Events, Http, Kind, Reply, Server, eventually, guests, run};
use oprc_types::error::Code;

use super::incoming::at;
use crate::access::authorization::{closed, key};

/// Runs `test` with a class `Web` on a server with `--auth`. The class has the root key, and the
/// server's own client has none.
fn with_class(manifest: &str, test: impl AsyncFnOnce(&Server, Class)) {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&root, "Web", guests::web(), manifest).await;
        test(&server, class).await;
    });
}

async fn get(http: &Http, class: &Class, path: &str) -> Reply {
    http.get(at(class, path)).send().await
}

pub(super) fn text(reply: Reply) -> String {
    String::from_utf8(reply.expect(200).body.to_vec()).unwrap()
}

#[test]
fn only_listed_paths_need_no_token() {
    let manifest = r#"http.public = ["/plain", "/echo/*", "/store/*"]"#;
    with_class(manifest, async |server, class| {
        let visitor = server.http();
        for (path, status) in [
            ("/plain?a=/../b", 200),
            ("/echo/a%20b//c", 200),
            ("", 401),
            ("/who?/plain", 401),
            ("/plain/", 401),
            ("//plain", 401),
            ("/%70lain", 401),
            ("/echo/..", 401),
            ("/echo/%252e%252e/who", 401),
            ("/echo/../who", 400),
            ("/echo/%2e%2e%2fwho", 400),
        ] {
            assert_eq!(get(&visitor, &class, path).await.status, status, "{path}");
        }

        // The handler reaches objects, and its visitor does not.
        let store = visitor.post(at(&class, &format!("/store/{}/a", class.name)));
        store.octets("stored").send().await.expect(201);
        assert_eq!(class.object("a").version().await, 1);
        let direct = class.through(&visitor).object("a").method("put");
        direct.send().await.problem(Code::Unauthenticated);
    });
}

#[test]
fn handler_gets_the_credentials_of_a_visitor_but_no_key() {
    with_class(r#"http.public = ["/*"]"#, async |server, class| {
        let visitor = server.http();
        let send = |path, credentials: &str| {
            let call = visitor.get(at(&class, path));
            call.header("authorization", credentials).send()
        };
        for own in ["Basic eDp5", "Bearer a.b.c", "Bearer secret"] {
            assert!(text(send("/headers", own).await).contains(own));
            assert!(text(send("/who", own).await).starts_with("None "));
        }

        let (name, client) = key(&class.http, &[format!("call:{}", class.name)]).await;
        let valid = client.authorization().unwrap();
        assert!(!text(send("/headers", valid).await).contains("authorization"));
        assert!(text(send("/who", valid).await).contains(&format!("key:{name}")));
        for invalid in [format!("{valid}0"), valid.replace("Bearer", "Token")] {
            send("/headers", &invalid)
                .await
                .problem(Code::Unauthenticated);
        }
    });
}

#[test]
fn visitor_gets_no_details_of_a_failure() {
    with_class(r#"http.public = ["/trap"]"#, async |server, class| {
        let full = get(&class.http, &class, "/trap").await.problem(Code::Trap);
        assert!(full["backtrace"].is_string(), "{full}");

        let reply = get(&server.http(), &class, "/trap").await;
        let brief = reply.problem(Code::Trap);
        assert!(brief["backtrace"].is_null(), "{brief}");
        let id = reply.header("oprc-invocation-id").unwrap();
        assert_eq!(brief["detail"], format!("the method trapped (id {id})"));
    });
}

#[test]
fn visitors_leave_half_of_a_class_to_keys() {
    let manifest = "http.public = [\"/*\"]\nlimits = { concurrency = 2, wall_ms = 60000 }";
    with_class(manifest, async |server, class| {
        let visitor = server.http();
        let endless = format!("/classes/{}/http/ticks/600/100", class.name);
        let stream = Events::follow(&visitor, &endless).await.unwrap();
        let waiting = visitor.get(at(&class, "/plain"));
        let reply = waiting.header("x-request-timeout-ms", 300).send().await;
        reply.problem(Code::Overloaded);
        get(&class.http, &class, "/plain").await.expect(200);

        drop(stream);
        eventually("the slot is free", || async {
            (get(&visitor, &class, "/plain").await.status == 200).then_some(())
        })
        .await;
    });
}

#[test]
fn path_is_public_while_all_running_versions_list_it() {
    with_class(
        r#"http.public = ["/plain", "/echo"]"#,
        async |server, class| {
            let visitor = server.http();
            let public = async || {
                let mut paths = Vec::new();
                for path in ["/plain", "/echo", "/who"] {
                    if get(&visitor, &class, path).await.status == 200 {
                        paths.push(path);
                    }
                }
                paths
            };

            let next = r#"http.public = ["/echo", "/who"]"#;
            class.canary(guests::web(), next, 50).await.ok();
            assert_eq!(public().await, ["/echo"]);
            class.promote().await.ok();
            assert_eq!(public().await, ["/echo", "/who"]);

            let root_key = server.scratch().join("root");
            let env = [("OPRC_KEY_FILE", root_key.to_str().unwrap())];
            let args = ["class", "rollback", &class.name];
            let printed = server.cli_with(&args, &env, None).await.ok();
            assert!(
                printed.contains("without a token  HTTP paths  /echo, /plain"),
                "{printed}"
            );
            assert_eq!(public().await, ["/plain", "/echo"]);
        },
    );
}
