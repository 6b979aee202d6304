//! Gateways and a host in separate processes: several gateways for one host, and a host that dies
//! with calls in flight.

use std::time::Duration;

use oprc_tests::{
    Class, Http, Kind, PATIENCE, Process, Server, eventually, free_port, guests, run,
};
use oprc_types::limits::DEADLINE_MS_MAX;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Starts another gateway for the server's host.
pub(crate) async fn second_gateway(server: &Server) -> (Process, Http) {
    gateway_joining(server, &server.mesh_endpoint()).await
}

pub(crate) async fn gateway_joining(server: &Server, endpoint: &str) -> (Process, Http) {
    let port = free_port();
    let listen = format!("127.0.0.1:{port}");
    let args = ["gateway", "--listen", &listen, "--join", endpoint].map(str::to_owned);
    let args: Vec<_> = args.into_iter().chain(server.secret().args()).collect();
    let gateway = Process::spawn(
        "second gateway",
        &args,
        &server.scratch().join("gateway2.log"),
    );
    let http = Http::to(port);
    eventually("the second gateway is ready", || async {
        (http.get("/readyz").try_send().await.ok()?.status == 200).then_some(())
    })
    .await;
    (gateway, http)
}

/// Clients of two gateways increment one object. A class that is deployed through one gateway can
/// be called through the other.
#[test]
fn two_gateways() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let (_gateway, second) = second_gateway(&server).await;
        let class = Class::deploy(&server, "Two", guests::counter(), "").await;
        let other = class.through(&second);
        eventually("the other gateway learns of the class", || async {
            (second.get(class.path()).send().await.status == 200).then_some(())
        })
        .await;
        let mut clients = JoinSet::new();
        for client in 0..32 {
            let object = if client % 2 == 0 {
                class.object("o")
            } else {
                other.object("o")
            };
            clients.spawn(async move {
                for _ in 0..20 {
                    object
                        .invoke("increment", json!({ "by": 1 }))
                        .await
                        .expect(200);
                }
            });
        }
        clients.join_all().await;
        for class in [&class, &other] {
            assert_eq!(
                class
                    .object("o")
                    .invoke("value", json!({}))
                    .await
                    .expect(200)
                    .json(),
                640
            );
            assert_eq!(class.object("o").version().await, 640);
        }
        // a new version applies through both gateways at once, because the host selects it
        class
            .redeploy(guests::prober_generation(7), "")
            .await
            .expect(201);
        eventually("the other gateway calls the new code", || async {
            let reply = other.object("o").invoke("generation", json!({})).await;
            (reply.status == 200).then(|| assert_eq!(reply.json(), guests::generation(7)))
        })
        .await;
    });
}

/// `oprc up` joins a cluster if it has the same number of partitions. Its gateway says whether
/// another host leads.
#[test]
fn hosts_are_their_own_gateways() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Own", guests::counter(), "").await;
        let port = free_port();
        let dir = server.scratch().join("second");
        let start = |partitions: u32| {
            let line = format!(
                "up --listen 127.0.0.1:{port} --mesh-listen tcp/127.0.0.1:{} --join {} --partitions {partitions} --data-dir",
                free_port(),
                server.mesh_endpoint()
            );
            let args = line.split(' ').chain(dir.to_str()).map(str::to_owned);
            let args: Vec<_> = args.chain(server.secret().args()).collect();
            Process::spawn("second host", &args, &dir.with_extension("log"))
        };
        let second = start(32);
        eventually("the host warns of its number of partitions", || async {
            second.log().contains("was created with 16").then_some(())
        })
        .await;
        let http = Http::to(port);
        eventually("the second host knows the class", || async {
            (http.get(class.path()).try_send().await.ok()?.status == 200).then_some(())
        })
        .await;
        let object = class.through(&http).object("o");
        let reply = object.invoke("increment", json!({ "by": 1 })).await;
        assert_eq!(reply.expect(200).header("oprc-leader"), Some("elsewhere"));

        let dead_first = format!("http://127.0.0.1:1,http://127.0.0.1:{port}");
        let address = format!("{}/o", class.name);
        let call = [
            "invoke",
            &address,
            "increment",
            "[1]",
            "--server",
            &dead_first,
        ];
        assert_eq!(server.cli(&call).await.json(), 2);
    });
}

/// Starts a router that joins the server's host. Returns it with its endpoint.
pub(crate) fn router_joining(server: &Server) -> (Process, String) {
    let endpoint = format!("tcp/127.0.0.1:{}", free_port());
    let args = [
        "router",
        "--mesh-listen",
        &endpoint,
        "--join",
        &server.mesh_endpoint(),
    ]
    .map(str::to_owned);
    let args: Vec<_> = args.into_iter().chain(server.secret().args()).collect();
    (
        Process::spawn("router", &args, &server.scratch().join("router.log")),
        endpoint,
    )
}

/// A gateway that reaches only a router works with the host behind it, and the router stops on
/// SIGTERM.
#[test]
fn a_gateway_behind_a_router() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let (mut router, endpoint) = router_joining(&server);
        let (_gateway, http) = gateway_joining(&server, &endpoint).await;
        let class = Class::deploy(&server, "Routed", guests::counter(), "")
            .await
            .through(&http);
        eventually("the gateway learns of the class", || async {
            (http.get(class.path()).send().await.status == 200).then_some(())
        })
        .await;
        for count in 1..=10 {
            let reply = class
                .object("o")
                .invoke("increment", json!({ "by": 1 }))
                .await;
            assert_eq!(reply.expect(200).json(), count);
        }
        router.terminate();
        assert_eq!(router.ended(Duration::from_secs(30)).await.code(), Some(0));
    });
}

/// Calls in flight fail soon after their host dies, and report an unknown outcome.
#[test]
fn host_dies_with_calls_in_flight() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(
            &server,
            "Dies",
            guests::prober(),
            "[class.limits]\nwall_ms = 60000",
        )
        .await;
        let mut naps = JoinSet::new();
        for n in 0..5 {
            let object = class.object(format!("o{n}"));
            let nap = object
                .method("nap")
                .json(&json!({ "ms": 50_000 }))
                .header("x-request-timeout-ms", DEADLINE_MS_MAX);
            naps.spawn(nap.send());
        }
        for n in 0..5 {
            server
                .logged(&["napping for 50000 ms", &format!("o{n}")])
                .await;
        }
        server.kill_host();
        // The deadlines outlast the patience of the test.
        let replies = timeout(PATIENCE, naps.join_all())
            .await
            .expect("the calls fail without waiting for their deadlines");
        for reply in replies {
            let problem = reply.problem(oprc_types::error::Code::Unavailable);
            assert_eq!(problem["outcome"], "unknown", "{problem}");
        }
        server.launch().await;
        for n in 0..5 {
            class.object(format!("o{n}")).get().await.expect(404);
        }
    });
}
