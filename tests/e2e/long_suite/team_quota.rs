//! A team that exceeds its storage quota or its write rate stops only its own writes and uploads.

use bytes::Bytes;
use oprc_tests::metrics::Metrics;
use oprc_tests::values::large_fields;
use oprc_tests::{Class, Http, Kind, Server, eventually, guests};
use oprc_types::error::Code;
use oprc_types::id::Digest;
use serde_json::{Value, json};

use crate::authorization::{close, key};

const QUOTA_MIB: usize = 4;
const MIB: usize = 1 << 20;

async fn team_token(root: &Http, team: &str) -> String {
    let scopes = ["deploy", "invoke", "read"].map(|action| format!("{action}:{team}*"));
    let key = json!({ "name": team.to_lowercase(), "scopes": scopes });
    let made = root.post("/api/v1/keys").json(&key).send().await;
    made.expect(201).json()["token"]
        .as_str()
        .unwrap()
        .to_owned()
}

/// The counter with a custom section of twice the quota.
fn large_component() -> Bytes {
    let size = 2 * QUOTA_MIB * MIB;
    let mut component = guests::counter().to_vec();
    component.push(0);
    // LEB128
    component.extend([0, 7, 14].map(|shift| (size >> shift) as u8 | 0x80));
    component.push((size >> 21) as u8);
    component.resize(component.len() + size, 0);
    component.into()
}

/// About 400 KB that do not compress well.
fn random_text() -> String {
    let random = |number: u32| Digest::of(&number.to_be_bytes()).to_string();
    (0..6_000).map(random).collect()
}

async fn increment(class: &Class) -> u16 {
    let reply = class
        .object("o")
        .invoke("increment", json!({ "by": 1 }))
        .await;
    reply.status
}

async fn data_past_the_quota_stops_only_its_team(server: &Server, root: &Http, blue: &Class) {
    let token = team_token(root, "Red").await;
    let red = root.with_key(&token);
    let manifest = "[class.limits]\npayload_kib = 16384";
    let full = Class::deploy(&red, "Red", guests::counter(), manifest).await;
    let other = Class::deploy(&red, "Red", guests::counter(), "").await;
    let unlimited = Class::deploy(root, "Red", guests::counter(), "").await;
    let caller = Class::deploy(root, "Caller", guests::caller(), "").await;
    let large = full.object("large");
    let fields = large_fields(QUOTA_MIB * MIB + MIB / 2);
    large.put(&fields).send().await.expect(201);
    eventually("the team's writes are refused", || async {
        (increment(&other).await == 507).then_some(())
    })
    .await;

    let call = other.object("o").method("increment");
    let call = call
        .json(&json!({ "by": 1 }))
        .header("prefer", "respond-async");
    let problem = call.send().await.problem(Code::DiskFull).to_string();
    for part in ["team Red* uses", "quota of 4 MiB", "--team-quota-mib"] {
        assert!(problem.contains(part), "{problem}");
    }
    let (_, user) = key(root, &["call".to_owned()]).await;
    let call = other.through(&user).object("o").method("value");
    let reply = call.header("prefer", "respond-async").send().await;
    assert!(
        reply
            .problem(Code::DiskFull)
            .to_string()
            .contains("three quarters")
    );
    let nested =
        json!({ "class": other.name, "id": "o", "method": "increment", "payload": r#"{"by": 1}"# });
    let told = caller.object("o").invoke("ask", nested).await;
    assert_eq!(told.expect(200).json(), "disk-full");
    assert_eq!(increment(blue).await, 200);
    assert_eq!(increment(&unlimited).await, 200);
    large.field("GET", "k0").send().await.expect(200);
    let described = server
        .cli_with(&["describe", &other.name], &[("OPRC_KEY", &token)], None)
        .await
        .ok();
    assert!(described.contains("of 4 MiB: only reads"), "{described}");
    let cluster = root.get("/api/v1/cluster").send().await.expect(200).json();
    let warnings = cluster["exceeded_quotas"].to_string();
    assert!(
        warnings.contains("Red*") && !warnings.contains("Blue*"),
        "{warnings}"
    );
    let metrics = Metrics::of(root).await;
    assert_eq!(metrics.sum("oprc_odgm_teams_over_quota", &[]), 1);

    large.delete().send().await.expect(204);
    eventually("the team can write again", || async {
        (increment(&other).await == 200).then_some(())
    })
    .await;
}

async fn dry_runs_count_for_their_team(root: &Http, blue: &Class) {
    let green = root.with_key(&team_token(root, "Green").await);
    let dry_run = |component: Bytes| {
        let call = green.put("/api/v1/classes/Green?dry_run=true");
        call.body("application/wasm", component).send()
    };
    let class = Class::deploy(&green, "Green", guests::counter(), "").await;
    let manifest = "[class.limits]\npayload_kib = 64";
    let canary = class.canary(guests::counter(), manifest, 10).await;
    canary.expect(201);
    dry_run(large_component()).await.expect(200);
    eventually("the team's uploads are refused", || async {
        (dry_run(guests::counter()).await.status == 507).then_some(())
    })
    .await;
    class.promote().await.problem(Code::DiskFull);
    Class::deploy(&blue.http, "Blue", guests::counter(), "").await;
}

async fn messages_to_classes_without_a_team_are_limited(root: &Http, blue: &Class) {
    let key = json!({ "name": "gray", "scopes": ["deploy:Gray*", "invoke:Gray*", "read:Gray*", "invoke:Audit*"] });
    let made = root.post("/api/v1/keys").json(&key).send().await;
    let gray = root.with_key(made.expect(201).json()["token"].as_str().unwrap());
    let audit = Class::deploy(
        root,
        "Audit",
        guests::counter(),
        "allow.functions = ['value']",
    )
    .await;
    let mailer = Class::deploy(&gray, "Gray", guests::mailer(), "").await;
    let payload = random_text();
    let send = async |class: &str| {
        let message = json!({ "class": class, "function": "value", "payload": payload });
        mailer.object("o").invoke("send-to-function", message).await
    };
    let call_later = async |caller: &Http| {
        let class = audit.through(caller);
        let call = class.object("o").method("increment");
        let call = call.json(&json!({ "by": 1 }));
        call.header("prefer", "respond-async").send().await.status
    };
    // All in one attempt, because a compaction can make room for further messages.
    eventually("only the team's messages are refused", || async {
        let to_absent = send("AuditAbsent").await.status;
        let to_deployed = send(&audit.name).await.status;
        let called = call_later(&gray).await;
        ([to_absent, to_deployed, called] == [507; 3]).then_some(())
    })
    .await;
    assert_eq!(call_later(root).await, 202);
    assert_eq!(increment(blue).await, 200);
}

#[test]
fn asynchronous_calls_with_the_scope_call_have_a_quota() {
    oprc_tests::run(async {
        let server = Server::prepare(Kind::Embedded);
        let root = close(&server, &["--team-quota-mib", "1"]).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = "[class.messages]\nattempts = 100";
        let class = Class::deploy(&root, "Open", guests::prober(), manifest).await;
        let client = async |scope: &str| class.through(&key(&root, &[scope.to_owned()]).await.1);
        let call_later = async |class: &Class, method: &str, arguments: &Value| {
            let call = class.object("o").method(method).json(arguments);
            call.header("prefer", "respond-async").send().await.status
        };
        let hostile = client("call").await;
        // The other calls wait behind its retries.
        assert_eq!(call_later(&class, "explode", &json!({})).await, 202);
        let large = json!({ "token": random_text() });
        eventually("the key's calls are refused", || async {
            (call_later(&hostile, "append", &large).await == 507).then_some(())
        })
        .await;
        for scope in ["call", "invoke"] {
            let caller = client(scope).await;
            assert_eq!(call_later(&caller, "explode", &json!({})).await, 202);
        }
    });
}

#[test]
fn team_past_its_quota_stops_only_itself() {
    oprc_tests::run(async {
        let server = Server::prepare(Kind::Embedded);
        let root = close(&server, &["--team-quota-mib", &QUOTA_MIB.to_string()]).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let blue = root.with_key(&team_token(&root, "Blue").await);
        let blue = Class::deploy(&blue, "Blue", guests::counter(), "").await;
        data_past_the_quota_stops_only_its_team(&server, &root, &blue).await;
        dry_runs_count_for_their_team(&root, &blue).await;
        messages_to_classes_without_a_team_are_limited(&root, &blue).await;
    });
}

#[test]
fn team_past_its_write_rate_stops_only_its_large_writes() {
    oprc_tests::run(async {
        let server = Server::prepare(Kind::Embedded);
        let root = close(&server, &["--team-write-kib", "1"]).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let deploy = async |team: &str| {
            let http = root.with_key(&team_token(&root, team).await);
            Class::deploy(&http, team, guests::counter(), "").await
        };
        // It uses the rate of eight minutes.
        let write = async |class: &Class, id: &str| {
            class.object(id).put(&large_fields(MIB / 2)).send().await
        };
        let red = deploy("Red").await;
        write(&red, "first").await.expect(201);
        let problem = write(&red, "second").await.problem(Code::Overloaded);
        assert!(
            problem.to_string().contains("--team-write-kib"),
            "{problem}"
        );
        let padded = format!(r#"{{"by": {} 1}}"#, " ".repeat(MIB / 2));
        let call_later = async |class: &Class| {
            let call = class.object("later").method("increment");
            let call = call.body("application/json", padded.clone());
            call.header("prefer", "respond-async").send().await.status
        };
        assert_eq!(call_later(&red).await, 429);
        assert_eq!(increment(&red).await, 200);

        // An end user has a rate of its own.
        let blue = deploy("Blue").await;
        let (_, user) = key(&root, &["call".to_owned()]).await;
        for status in [202, 429] {
            assert_eq!(call_later(&blue.through(&user)).await, status);
        }
        write(&blue, "first").await.expect(201);
        let without_team = Class::deploy(&root, "Gray", guests::counter(), "").await;
        for id in ["first", "second"] {
            write(&without_team, id).await.expect(201);
        }
    });
}

#[test]
fn rejected_changes_of_the_catalog_have_a_rate() {
    oprc_tests::run(async {
        let server = Server::prepare(Kind::Embedded);
        let root = close(&server, &[]).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let red = root.with_key(&team_token(&root, "Red").await);
        let values = (0..60)
            .map(|n| (format!("N{n}"), "x".repeat(8_000)))
            .collect();
        for _ in 0..200 {
            let change = red.patch("/api/v1/classes/RedAbsent/config").json(&values);
            let reply = change.send().await;
            if reply.status != 404 {
                reply.problem(Code::Overloaded);
                return;
            }
        }
        panic!("the log has accepted all changes");
    });
}
