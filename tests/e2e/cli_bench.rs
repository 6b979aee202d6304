//! The figures of `oprc bench` are consistent, and the increments that it reports are stored.

use oprc_tests::{Class, HttpOrigin, Server, embedded, guests};
use serde_json::{Value, json};

embedded!(
    figures,
    calls_of_random_objects,
    requests_to_any_path,
    peers_get_the_matching_requests,
    invalid_targets_are_reported
);

async fn figures(server: Server) {
    let folder = server.scratch().join(oprc_tests::unique("bench"));
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("echo.wasm"), guests::echo()).unwrap();
    std::fs::write(folder.join("counter.wasm"), guests::counter()).unwrap();
    std::fs::write(folder.join("account.wasm"), guests::account()).unwrap();
    let [echo, counter, account] =
        ["BenchEcho", "BenchCounter", "BenchAccount"].map(oprc_tests::unique);
    let names = [
        "--echo-class",
        &echo,
        "--counter-class",
        &counter,
        "--account-class",
        &account,
    ];
    let classes = [&["--guests", folder.to_str().unwrap()][..], &names].concat();
    let bounds = [
        "--clients",
        "1,4",
        "--requests",
        "200",
        "--seconds",
        "20",
        "--objects",
        "5",
    ];
    let args = [&["bench"][..], &classes, &bounds, &["--output", "json"]].concat();
    let document = server.cli(&args).await.json();
    let results = document["results"].as_array().unwrap();
    let measured: Vec<_> = results
        .iter()
        .map(|result| {
            (
                result["workload"].as_str().unwrap(),
                result["clients"].as_u64().unwrap(),
            )
        })
        .collect();
    let mut expected = Vec::new();
    for workload in [
        "echo",
        "read",
        "increment",
        "hot",
        "transfer",
        "transfer-zipf",
    ] {
        expected.extend([(workload, 1), (workload, 4)]);
    }
    assert_eq!(measured, expected);
    for result in results {
        check_figures(result);
    }
    let accounts = Class {
        http: server.http(),
        name: account.clone(),
    };
    let mut balances = 0;
    for number in 0..5 {
        balances += accounts.object(number.to_string()).fields().await["balance"]
            .as_u64()
            .unwrap();
    }
    assert_eq!(balances, 5_000_000, "transfers keep the sum");
    // two measurements of 200 increments, each on many objects and on one; the warm-up may add more
    let class = Class {
        http: server.http(),
        name: counter.clone(),
    };
    let listed = class
        .http
        .get(format!("{}/objects", class.path()))
        .send()
        .await
        .expect(200)
        .json();
    let commits: u64 = listed["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| item["version"].as_u64().unwrap())
        .sum();
    assert!(
        (800..4000).contains(&commits),
        "{commits} commits of 800 increments"
    );
    let table = server
        .cli(&[&["bench", "echo"][..], &classes, &bounds].concat())
        .await
        .ok();
    assert!(table.contains("echo") && table.contains("p99"), "{table}");
}

/// Checks that the counts, rates, latencies and the ratio of a result agree.
fn check_figures(result: &Value) {
    let [ours, bare] = ["ours", "bare"].map(|side| &result[side]);
    let rate = |side: &Value| side["requests_per_s"].as_f64().unwrap();
    for side in [ours, bare] {
        assert_eq!(
            (&side["succeeded"], &side["failed"]),
            (&200.into(), &0.into()),
            "{result}"
        );
        let rated = 200.0 / side["seconds"].as_f64().unwrap();
        assert!((rate(side) / rated - 1.0).abs() < 0.01, "{result}");
        let latency = |name: &str| side["latency_us"][name].as_f64().unwrap();
        assert!(
            latency("p50") <= latency("p99") && latency("p99") <= latency("p99_9"),
            "{result}"
        );
    }
    let ratio = result["ratio"].as_f64().unwrap();
    assert!(
        (ratio / (rate(ours) / rate(bare)) - 1.0).abs() < 0.01,
        "{result}"
    );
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
    let document = server
        .cli(&[&["bench"][..], &calls, &bounds].concat())
        .await
        .json();
    let result = &document["results"][0];
    let measured = [
        &result["workload"],
        &result["ours"]["succeeded"],
        &result["bare"],
    ];
    assert_eq!(measured, [&json!("transfer"), &json!(100), &Value::Null]);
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
    let document = server
        .cli(&[&["bench", "--post", &request][..], &bounds].concat())
        .await
        .json();
    assert_eq!(
        document["results"][0]["ours"]["succeeded"], 100,
        "{document}"
    );
    let balance = class.object("a0").fields().await["balance"]
        .as_u64()
        .unwrap();
    assert!(
        (200..400).contains(&balance),
        "100 deposits of 2, and a few to warm up: {balance}"
    );
    let path = format!("{}/objects/a$1", class.path());
    let document = server
        .cli(&[&["bench", "--get", &path][..], &bounds].concat())
        .await
        .json();
    assert_eq!(
        document["results"][0]["ours"]["succeeded"], 100,
        "{document}"
    );
}

async fn peers_get_the_matching_requests(server: Server) {
    let class = Class::deploy(&server, "Bench", guests::counter(), "").await;
    let origin = HttpOrigin::new().await;
    let command = format!(
        "bench increment --counter-class {} --objects 2 --clients 1 --rounds 3 --requests 12 --seconds 60 --output json \
         --compare etcd={url}/echo/a --compare workerd={url}/echo/b --compare restate={url}/echo/c",
        class.name,
        url = origin.url(),
    );
    let args: Vec<_> = command.split(' ').collect();
    let document = server.cli(&args).await.json();
    let peers = &document["results"][0]["peers"];
    // 12 requests and a round of 4 to warm up, for two objects
    let expected = [
        ("etcd", "/echo/a/v3/kv/put", 16),
        ("workerd", "/echo/b/1", 8),
        ("restate", "/echo/c/Counter/1/increment", 8),
    ];
    for (index, (name, path, requests)) in expected.into_iter().enumerate() {
        let peer = &peers[index];
        assert_eq!(peer["system"], name, "{document}");
        assert_eq!(peer["succeeded"], 12, "{document}");
        assert_eq!(peer["rounds_per_s"]["each"].as_array().unwrap().len(), 3);
        assert_eq!(origin.received(path).len(), requests, "{path}");
    }
    assert_eq!(class.object("bench-1").fields().await["count"], 8);
}

async fn invalid_targets_are_reported(server: Server) {
    let complaint = server
        .cli(&[
            "bench",
            "echo",
            "--echo-class",
            "NoSuchClass",
            "--requests",
            "10",
        ])
        .await
        .fails(1);
    assert!(complaint.contains("NoSuchClass"), "{complaint}");
    for args in [
        ["--clients", "0"],
        ["--seconds", "0"],
        ["--objects", "0"],
        ["--compare", "redis=http://127.0.0.1:1"],
        ["--compare", "etcd=http://127.0.0.1:1"], // it has no echo
        ["--server", "https://127.0.0.1:1"],
    ] {
        server
            .cli(&[&["bench", "echo"][..], &args].concat())
            .await
            .fails(2);
    }
}
