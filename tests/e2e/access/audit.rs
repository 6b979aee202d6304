//! The audit log says who changed the cluster, and from where. It contains no secret, and remains
//! after a crash.

use oprc_tests::{Class, Http, Kind, Server, both, eventually, guests};
use oprc_types::error::Code;
use serde_json::{Value, json};

use crate::access::authorization::{closed, key};

both!(operations_are_recorded_with_their_initiators);

/// The records that a query selects.
async fn records(http: &Http, query: &str) -> Vec<Value> {
    let page = http
        .get(format!("/api/v1/audit?limit=1000{query}"))
        .send()
        .await
        .expect(200)
        .json();
    page["items"].as_array().unwrap().clone()
}

/// Who did what to what, in the order of the log.
fn brief(records: &[Value]) -> Vec<[String; 3]> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let subject = |record: &Value| {
        let class = text(&record["class"]);
        if record["object"].is_null() {
            class + &text(&record["key"])
        } else {
            class + "/" + &text(&record["object"])
        }
    };
    records
        .iter()
        .map(|record| {
            [
                text(&record["caller"]),
                text(&record["operation"]),
                subject(record),
            ]
        })
        .collect()
}

fn token(http: &Http) -> &str {
    http.authorization()
        .unwrap()
        .strip_prefix("Bearer ")
        .unwrap()
}

async fn operations_are_recorded_with_their_initiators(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let (ci, deployer) = key(&root, &["deploy".to_owned()]).await;
    let (operator, administrator) = key(&root, &["admin".to_owned()]).await;
    let class = Class::deploy(&deployer, "Audited", guests::counter(), "").await;
    class.redeploy(guests::counter(), "").await.expect(200); // changes nothing
    class.canary(guests::prober(), "", 10).await.expect(201);
    class.promote().await.expect(201);
    class.roll_back(None).await.expect(201);
    deployer
        .get("/api/v1/audit")
        .send()
        .await
        .problem(Code::Denied);
    let path = class.path();
    administrator
        .post(format!("{path}/work/purge"))
        .send()
        .await
        .expect(200);
    administrator
        .post(format!("{path}/work/retry?object=o"))
        .send()
        .await
        .expect(200);
    administrator
        .post("/api/v1/cluster/verify")
        .send()
        .await
        .expect(202);
    let rotated = administrator
        .post(format!("/api/v1/keys/{ci}/rotate"))
        .send()
        .await
        .expect(200)
        .json();
    administrator
        .delete(format!("{path}?purge=true"))
        .send()
        .await
        .expect(204);
    administrator
        .delete(format!("/api/v1/keys/{ci}"))
        .send()
        .await
        .expect(204);

    let log = records(&root, "").await;
    let [by_ci, by_operator] = [&ci, &operator].map(|name| format!("key:{name}"));
    let name = &class.name;
    let object = format!("{name}/o");
    let expected: [[&str; 3]; 12] = [
        ["key:root", "create-key", &ci],
        ["key:root", "create-key", &operator],
        [&by_ci, "deploy", name],
        [&by_ci, "deploy-canary", name],
        [&by_ci, "promote-canary", name],
        [&by_ci, "roll-back", name],
        [&by_operator, "purge-work", name],
        [&by_operator, "retry-work", &object],
        [&by_operator, "verify-replicas", ""],
        [&by_operator, "rotate-key", &ci],
        [&by_operator, "purge-class", name],
        [&by_operator, "revoke-key", &ci],
    ];
    assert_eq!(
        brief(&log),
        expected.map(|record| record.map(str::to_owned))
    );
    check_members(&root, &log);
    let text = json!(log).to_string();
    for secret in [
        token(&deployer),
        token(&administrator),
        rotated["token"].as_str().unwrap(),
    ] {
        assert!(
            !text.contains(&secret[secret.len() - 64..]),
            "the log contains the secret part of a token"
        );
    }

    assert_eq!(
        records(&root, &format!("&class={name}&caller={by_ci}")).await,
        log[2..6]
    );
    let newest: Vec<_> = log.iter().rev().cloned().collect();
    assert_eq!(records(&root, "&order=newest").await, newest);
    check_command(&server, &administrator, &operator, &log).await;

    check_log_after_crash(&server, &root, &log).await;
}

/// `oprc cluster audit` exports and filters the records.
async fn check_command(server: &Server, administrator: &Http, operator: &str, log: &[Value]) {
    let env = [("OPRC_KEY", token(administrator))];
    let exported = server
        .cli_with(
            &["cluster", "audit", "--after", "9", "--output", "json"],
            &env,
            None,
        )
        .await
        .ok();
    let exported: Vec<Value> = exported
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(exported, log[9..]);
    let page = [
        "cluster", "audit", "--after", "1", "--limit", "1", "--output", "json",
    ];
    let page = server.cli_with(&page, &env, None).await.ok();
    assert_eq!(serde_json::from_str::<Value>(&page).unwrap(), log[1]);
    let shown = server
        .cli_with(
            &["cluster", "audit", "--by", "key:root", "--limit", "1"],
            &env,
            None,
        )
        .await
        .ok();
    assert!(
        shown.lines().count() == 1 && shown.contains(&format!("key:root create-key {operator}")),
        "{shown}"
    );
}

/// Checks the numbers, addresses, times, versions and details of the records.
fn check_members(root: &Http, log: &[Value]) {
    for (number, record) in (1..).zip(log) {
        assert_eq!(
            (&record["number"], &record["gateway"]),
            (&json!(number), &json!(root.address().to_string()))
        );
        assert!(
            record["address"]
                .as_str()
                .unwrap()
                .starts_with("127.0.0.1:"),
            "{record}"
        );
    }
    assert!(log.is_sorted_by_key(|record| record["at_ms"].as_u64().unwrap()));
    let versions: Vec<_> = log[2..6]
        .iter()
        .map(|record| record["version"].as_u64().unwrap())
        .collect();
    assert_eq!(versions, [1, 2, 2, 3]);
    assert_eq!(
        log[2]["digest"], log[5]["digest"],
        "the rollback has restored the first component"
    );
    assert_eq!(
        (&log[0]["details"]["scopes"], &log[3]["details"]["percent"]),
        (&json!(["deploy"]), &json!(10))
    );
}

async fn check_log_after_crash(server: &Server, root: &Http, log: &[Value]) {
    server.kill_host();
    server.launch().await;
    let after = eventually("the log can be read after a crash", || async {
        let reply = root.get("/api/v1/audit").send().await;
        (reply.status == 200).then(|| reply.json()["items"].clone())
    });
    assert_eq!(after.await, json!(log));
}
