//! A class connects with TCP only outside of turns, and only to the addresses of its manifest.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};

use oprc_tests::{Class, Databases, Kind, PATIENCE, Reply, Server, eventually, guests, run};
use oprc_types::error::Code;
use oprc_types::limits::SOCKETS_PER_RUN_MAX;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;
use tokio::time::timeout;

const AMPLE_TIME: &str = "[class.limits]\ncpu_ms = 10000\nwall_ms = 30000";

#[track_caller]
fn assert_fails(reply: &Reply, code: Code, text: &str) {
    let problem = reply.problem(code).to_string();
    assert!(problem.contains(text), "{problem}");
}

async fn call(class: &Class, function: &str, arguments: Value) -> Reply {
    class.function(function).json(&arguments).send().await
}

async fn listen() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

async fn deploy_waiter(server: &Server, host: &str, port: u16, more: &str) -> Class {
    let manifest = format!("{AMPLE_TIME}\n[class.allow]\ntcp = [\"{host}:{port}\"]\n{more}");
    Class::deploy(server, "Waiter", guests::waiter(), &manifest).await
}

fn connection(host: &str, port: u16) -> Value {
    json!({ "host": host, "port": port, "count": 1, "keep": false })
}

/// The cases for WASI 0.3, on a server that has compiled the guest already.
pub(super) async fn sockets_obey_the_rules(server: &Server) {
    only_listed_addresses_are_reached(server).await;
    private_address_of_a_name_needs_its_network(server).await;
    sockets_are_bounded_and_end_with_their_run(server).await;
    error_in_a_turn_names_tasks(server).await;
}

async fn only_listed_addresses_are_reached(server: &Server) {
    let (_listener, port) = listen().await;
    let (_other, other_port) = listen().await;
    let http = format!("http = [\"http://localhost:{other_port}\"]");
    let class = deploy_waiter(server, "localhost", port, &http).await;

    call(&class, "connect", connection("localhost", port))
        .await
        .expect(200);
    for (host, port) in [
        ("localhost", other_port),
        ("127.0.0.1", port),
        ("169.254.169.254", 80),
    ] {
        let reply = call(&class, "connect", connection(host, port)).await;
        assert_fails(
            &reply,
            Code::FunctionError,
            &format!("{host}:{port}: add it to `tcp`"),
        );
    }
    let reply = call(&class, "connect", connection("example.com", port)).await;
    assert_fails(
        &reply,
        Code::FunctionError,
        "does not allow the host example.com",
    );
}

/// Returns a name of this machine other than `localhost`, with its private address.
fn private_name() -> (String, IpAddr) {
    let own = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    let private_address = |name: &str| {
        let mut addresses = (name, 0).to_socket_addrs().ok()?;
        let address = addresses.find(SocketAddr::is_ipv4)?.ip();
        (!oprc_types::egress::is_public(address)).then(|| (name.to_owned(), address))
    };
    [own.trim(), "localhost.localdomain"]
        .into_iter()
        .filter(|name| *name != "localhost")
        .find_map(private_address)
        .expect("this test needs the line `127.0.0.1 localhost.localdomain` in /etc/hosts")
}

async fn private_address_of_a_name_needs_its_network(server: &Server) {
    let (name, address) = &private_name();
    // Nothing listens on this port, so an allowed attempt is refused by the machine.
    let port = oprc_tests::free_port();

    let class = deploy_waiter(server, name, port, "").await;
    let reply = call(&class, "connect", connection(name, port)).await;
    assert_fails(&reply, Code::FunctionError, "add its network to `networks`");

    let class = deploy_waiter(server, name, port, &format!("networks = [\"{address}\"]")).await;
    let reply = call(&class, "connect", connection(name, port)).await;
    assert_fails(&reply, Code::FunctionError, "ConnectionRefused");
}

async fn sockets_are_bounded_and_end_with_their_run(server: &Server) {
    let (listener, port) = listen().await;
    let class = deploy_waiter(server, "127.0.0.1", port, "").await;
    let count = SOCKETS_PER_RUN_MAX + 1;
    let many =
        |keep: bool| json!({ "host": "127.0.0.1", "port": port, "count": count, "keep": keep });

    let reply = call(&class, "connect", many(true)).await;
    assert_fails(&reply, Code::FunctionError, "open sockets: close some");
    assert_fails(&reply, Code::FunctionError, "may have taken effect");
    let all_closed = async {
        for _ in 0..SOCKETS_PER_RUN_MAX {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
        }
    };
    timeout(PATIENCE, all_closed).await.unwrap();

    call(&class, "connect", many(false)).await.expect(200);
}

async fn error_in_a_turn_names_tasks(server: &Server) {
    let (_listener, port) = listen().await;
    let class = deploy_waiter(server, "localhost", port, "").await;
    let reply = class
        .object("a")
        .invoke("connect", connection("localhost", port))
        .await;
    assert_fails(&reply, Code::Invalid, "use a task");
}

#[test]
#[ignore = "needs PostgreSQL and Redis"]
fn rust_drivers_query_real_databases() {
    run(async {
        let databases = Databases::start().await;
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = format!(
            "tasks = [\"postgres\"]\ninstances = \"reused\"\n{AMPLE_TIME}\n[class.allow]\n{}",
            databases.allow_tcp()
        );
        let class = Class::deploy(&server, "Drivers", guests::drivers(), &manifest).await;

        task_queries_postgres(&class, &databases).await;
        function_queries_redis(&class, &databases).await;
        tls_checks_issuer_and_name(&class, &databases).await;
    });
}

async fn task_queries_postgres(class: &Class, databases: &Databases) {
    for (port, expected) in [
        (databases.postgres_port, "postgres"),
        (1, "localhost:1: add it to `tcp`"),
    ] {
        let object = class.object(port.to_string());
        let arguments = json!({ "port": port, "password": Databases::PASSWORD }).to_string();
        object
            .invoke("begin", json!({ "arguments": arguments }))
            .await
            .ok();

        let outcome = eventually("the task has ended", || async {
            let fields = object.fields().await;
            fields["outcome"].as_str().map(str::to_owned)
        })
        .await;
        assert!(outcome.contains(expected), "{outcome}");
    }
}

async fn function_queries_redis(class: &Class, databases: &Databases) {
    let arguments = json!({ "url": databases.redis_url() });
    for method in ["redis", "call-redis"] {
        let reply = class.object("a").invoke(method, arguments.clone()).await;
        let problem = reply.json().to_string();
        assert!(problem.contains("use a task"), "{problem}");
    }

    for count in 1..=3 {
        let reply = call(class, "redis", arguments.clone()).await;
        assert_eq!(reply.expect(200).json(), count);
    }
    let reply = call(class, "redis", json!({ "url": "redis://example.com" })).await;
    assert_fails(
        &reply,
        Code::FunctionError,
        "does not allow the host example.com",
    );
}

async fn tls_checks_issuer_and_name(class: &Class, databases: &Databases) {
    // longer than a record of TLS
    let text = "x".repeat(40_000);
    let commands = format!("AUTH {}\r\nECHO {text}\r\nQUIT\r\n", Databases::PASSWORD);
    let exchange = |name: &str, authorities: &str| {
        let arguments = json!({
            "port": databases.redis_tls_port,
            "name": name,
            "authorities": authorities,
            "commands": commands,
        });
        call(class, "redis-tls", arguments)
    };

    let reply = exchange("localhost", &databases.authority).await;
    assert_eq!(
        reply.expect(200).json(),
        format!("+OK\r\n$40000\r\n{text}\r\n+OK\r\n")
    );
    for (name, authorities, expected) in [
        (
            "other",
            databases.authority.as_str(),
            "subject alternative names",
        ),
        ("localhost", "", "the server's authority"),
        ("localhost", "ca.pem", "not in PEM"),
    ] {
        assert_fails(
            &exchange(name, authorities).await,
            Code::FunctionError,
            expected,
        );
    }
}
