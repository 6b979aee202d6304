//! The figures of `oprc-bench` are consistent, and the increments that it reports are stored.

use oprc_tests::{Class, Cli, Server, built_program, embedded, guests};
use serde_json::{Value, json};

embedded!(
    calls_of_random_objects,
    requests_to_any_path,
    pipelined_calls_and_their_failures_are_counted,
    invalid_targets_are_reported
);

async fn bench(server: &Server, args: &[&str]) -> Cli {
    let env = [("OPRC_SERVER", &*server.url())];
    Cli::run_program(
        &built_program("oprc-bench"),
        args,
        server.scratch(),
        &env,
        None,
    )
    .await
}

/// Checks that a result has 100 requests, and that its rates and latencies agree.
fn check_figures(result: &Value) {
    let counts = [&result["succeeded"], &result["failed"]];
    assert_eq!(counts, [&json!(100), &json!(0)], "{result}");
    let number = |name: &str| result[name].as_f64().unwrap();
    assert!(
        (number("requests_per_s") * number("seconds") - 100.0).abs() < 1.0,
        "{result}"
    );
    let latencies =
        ["p50", "p99", "p99_9"].map(|name| result["latency_us"][name].as_f64().unwrap());
    assert!(latencies.is_sorted(), "{result}");
}

async fn calls_of_random_objects(server: Server) {
    let class = Class::deploy(&server, "Bench", guests::account(), "").await;
    let call = format!(
        r#"{}/a$1 transfer {{"to": "a$2", "amount": 1}}"#,
        class.name
    );
    let calls = [
        "--call",
        &call,
        "--create",
        r#"{"balance": 1000, "number": $1}"#,
        "--objects",
        "5",
        "--zipf",
        "1.5",
    ];
    let bounds = [
        "--clients",
        "4",
        "--requests",
        "100",
        "--seconds",
        "20",
        "--output",
        "json",
    ];
    let document = bench(&server, &[&calls[..], &bounds].concat()).await.json();
    check_figures(&document["results"][0]);
    let mut sums = [0, 0];
    for number in 0..5 {
        let fields = class.object(format!("a{number}")).fields().await;
        assert_eq!(fields["number"], number);
        sums[0] += fields["balance"].as_u64().unwrap();
        sums[1] += fields["transfers"].as_u64().unwrap_or(0);
    }
    assert_eq!(sums[0], 5_000);
    assert!(
        (200..300).contains(&sums[1]),
        "100 transfers between two objects each, and a few to warm up: {sums:?}"
    );
}

async fn requests_to_any_path(server: Server) {
    let class = Class::deploy(&server, "Bench", guests::account(), "").await;
    let request = format!(
        r#"{}/objects/a$1/invoke/deposit {{"amount": 2}}"#,
        class.path()
    );
    let bounds = [
        "--clients",
        "4",
        "--requests",
        "100",
        "--seconds",
        "20",
        "--objects",
        "1",
        "--output",
        "json",
    ];
    let document = bench(&server, &[&["--post", &request][..], &bounds].concat())
        .await
        .json();
    assert_eq!(document["results"][0]["succeeded"], 100, "{document}");
    let balance = class.object("a0").fields().await["balance"]
        .as_u64()
        .unwrap();
    assert!(
        (200..400).contains(&balance),
        "100 deposits of 2, and a few to warm up: {balance}"
    );
    let path = format!("{}/objects/a$1", class.path());
    let document = bench(&server, &[&["--get", &path][..], &bounds].concat())
        .await
        .json();
    assert_eq!(document["results"][0]["succeeded"], 100, "{document}");
}

async fn pipelined_calls_and_their_failures_are_counted(server: Server) {
    let class = Class::deploy(&server, "Bench", guests::account(), "").await;
    let options = [
        "--pipeline=8",
        "--clients=2",
        "--requests=100",
        "--seconds=600",
        "--objects=1",
        "--output=json",
        "--call",
    ];

    let call = format!(r#"{}/a$1 deposit {{"amount": 1}}"#, class.name);
    let deposits = bench(&server, &[&options[..], &[call.as_str()]].concat()).await;
    check_figures(&deposits.json()["results"][0]);
    let fields = class.object("a0").fields().await;
    assert_eq!(fields["balance"], 120, "100 deposits, and 20 to warm up");

    let failures = bench(&server, &[&options[..], &["NoSuchClass/$1 value"]].concat()).await;
    let complaint = failures.fails(1);
    assert!(complaint.contains("100 of 100"), "{complaint}");
    assert!(complaint.contains("the first with 404"), "{complaint}");
}

async fn invalid_targets_are_reported(server: Server) {
    let complaint = bench(
        &server,
        &["--call", "NoSuchClass/$1 value", "--requests", "10"],
    )
    .await
    .fails(1);
    assert!(complaint.contains("NoSuchClass"), "{complaint}");
    for args in [
        ["--clients", "0"],
        ["--seconds", "0"],
        ["--objects", "0"],
        ["--post", "/"],
        ["--server", "https://127.0.0.1:1"],
    ] {
        bench(&server, &[&["--get", "/"][..], &args].concat())
            .await
            .fails(2);
    }
}
