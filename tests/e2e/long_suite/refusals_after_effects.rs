//! A team cannot make a turn of another team drop its writes after an effect: not by refusing messages or reads, by large
//! answers, or by calling it.

use oprc_tests::{Class, Http, Kind, Object, Server, embedded, eventually, guests, run};
use oprc_types::error::Code;
use oprc_types::limits::NESTED_RESULT_BYTES_MAX;
use serde_json::{Value, json};

use crate::authorization::closed;
use crate::held_turns::dead_letter;
use crate::tenant_isolation::team_key;

const NO_CALLERS: &str = "[class.allow]\ncallers = []";
const HOUR_MS: u64 = 3_600_000;

/// The class `own` of one team may use the class `other` of another team.
struct Teams {
    server: Server,
    red: Http,
    own: Class,
    other: Class,
}

impl Teams {
    async fn new(kind: Kind) -> Self {
        let (server, root) = closed(kind).await;
        let blue = team_key(&root, "Blue", &[]).await;
        let red = team_key(&root, "Red", &["call:Blue*", "read:Blue*"]).await;
        let other = Class::deploy(&blue, "Blue", guests::mailer(), "").await;
        let own = Class::deploy(&red, "Red", guests::caller(), "").await;
        Self {
            server,
            red,
            own,
            other,
        }
    }

    async fn redeploy_other(&self, manifest: &str) {
        let deployed = self.other.redeploy(guests::mailer(), manifest).await;
        deployed.expect(201);
    }
}

/// The items of a listing below `path`.
async fn items(http: &Http, path: String, listing: &str) -> Value {
    let page = http.get(format!("{path}/{listing}")).send().await;
    page.expect(200).json()["items"].clone()
}

async fn timers(object: &Object) -> Value {
    items(&object.class.http, object.path(), "timers").await
}

async fn turn_with_effects_commits_without_refused_messages(kind: Kind) {
    let teams = Teams::new(kind).await;
    let _logs_on_panic = teams.server.show_logs_on_panic();
    let Teams { own, other, .. } = &teams;
    let object = own.object("a");
    let send = |to: &str, delay| object.invoke("add-and-send", json!([own.name, to, delay]));
    send(&other.name, HOUR_MS).await.expect(204);
    assert_ne!(timers(&object).await, json!([]));

    let trigger = |class: &str, method: &str| {
        let call = format!("{{ class = {class:?}, object = \"log\", method = {method:?} }}");
        format!(
            "[[class.trigger]]\non = [\"complete\"]\nmethod = \"add-and-send\"\ncall = {call}\n"
        )
    };
    let audit = Class::deploy(&teams.red, "Red", guests::mailer(), "").await;
    let manifest = trigger(&other.name, "record") + &trigger(&audit.name, "record");
    own.redeploy(guests::caller(), &manifest).await.expect(201);
    teams.redeploy_other(NO_CALLERS).await;
    send(&other.name, 1).await.expect(204);
    assert_eq!(object.fields().await, json!({ "calls": 2 }));
    assert_eq!(own.object("called").fields().await, json!({ "n": 2 }));
    assert_eq!(timers(&object).await, json!([]));
    eventually("the accepted trigger has run", || async {
        (audit.object("log").get().await.status == 200).then_some(())
    })
    .await;
    let letter = dead_letter(own).await;
    assert_eq!(letter["problem"]["code"], "denied");
    let detail = letter["problem"]["detail"].as_str().unwrap();
    assert!(detail.contains("dropped 2 of its messages"), "{detail}");

    // The key of the team denies this receiver.
    send("Green", 1).await.problem(Code::Denied);
    // This turn has no effects.
    let post = json!([other.name, "o", "bump", "[]", 0, null]);
    let refused = audit.object("s").invoke("post", post).await;
    refused.problem(Code::Denied);
    for listing in ["inbox", "dead-letters"] {
        assert_eq!(items(&other.http, other.path(), listing).await, json!([]));
    }
}

async fn turn_with_effects_waits_for_a_class_that_cannot_be_read(kind: Kind) {
    let teams = Teams::new(kind).await;
    let _logs_on_panic = teams.server.show_logs_on_panic();
    let Teams { own, other, .. } = &teams;
    for id in ["refused", "removed"] {
        if id == "refused" {
            teams.redeploy_other(NO_CALLERS).await;
        } else {
            other.http.delete(other.path()).send().await.ok();
        }
        let object = own.object(id);
        let arguments = json!([own.name, other.name]);
        let call = object.method("add-and-read").json(&arguments);
        let waiting = tokio::spawn(call.send());
        eventually("the turn waits for the other class", || async {
            let held = own.http.get(format!("{}/held/{id}", own.path()));
            let held = held.send().await.json().to_string();
            held.contains("could not be read").then_some(())
        })
        .await;
        teams.redeploy_other("").await;
        eventually("the turn has committed", || async {
            (object.get().await.status == 200).then_some(())
        })
        .await;
        waiting.await.unwrap();
    }
    assert_eq!(own.object("called").fields().await, json!({ "n": 2 }));
}

async fn turn_with_effects_commits_with_a_large_result_for_another_team(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let blue = team_key(&root, "Blue", &[]).await;
    let red = team_key(&root, "Red", &["call:Blue*"]).await;
    let large = "[class.limits]\npayload_kib = 2048\ncpu_ms = 10000\nwall_ms = 60000";
    let victim = Class::deploy(&blue, "Blue", guests::caller(), large).await;
    let source = Class::deploy(&blue, "Blue", guests::prober(), "").await;
    let letters = json!([source.name, ["x", "y"], "letters", "[600000]"]).to_string();
    for (http, team, is_outside) in [(&red, "Red", true), (&blue, "Blue", false)] {
        let caller = Class::deploy(http, team, guests::caller(), large).await;
        let call = json!([victim.name, team, "ask-many", letters]);
        let answer = caller.object("o").invoke("ask", call).await;
        assert_eq!(answer.expect(200).json(), "payload-too-large");
        assert_eq!(victim.object(team).get().await.status == 200, is_outside);
    }
}

embedded!(
    turn_with_effects_commits_with_a_large_result_for_another_team,
    turn_with_effects_commits_without_refused_messages,
    turn_with_effects_waits_for_a_class_that_cannot_be_read
);

#[test]
fn large_answers_of_another_team_are_errors_of_their_calls() {
    run(async {
        let Teams {
            server, own, other, ..
        } = &Teams::new(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let limits = "[class.limits]\npayload_kib = 4096\ncpu_ms = 10000\nwall_ms = 25000";
        let manifest = format!("readonly = ['peek']\n{limits}");
        let other = Class::deploy(&other.http, "Blue", guests::prober(), &manifest).await;
        own.redeploy(guests::caller(), limits).await.expect(201);
        let object = own.object("a");
        for (key, excess) in [("fits", 0), ("exceeds", 1)] {
            let value = "x".repeat(NESTED_RESULT_BYTES_MAX + excess - 2); // without the quotes of JSON
            let write = other.object("o").field("PUT", key).octets(value);
            assert!(write.send().await.status < 300);
        }
        let peek = |key| json!([other.name, "o", key]).to_string();

        let large = json!([other.name, "o", "peek", peek("exceeds")]);
        let told = object.invoke("peek", large.clone()).await;
        assert_eq!(told.expect(200).json(), "payload-too-large");
        let many = json!([other.name, vec!["o"; 30], "peek", peek("fits")]);
        object.invoke("peek-many", many).await.expect(204);

        let readonly = format!("readonly = ['peek']\n{limits}");
        own.redeploy(guests::caller(), &readonly).await.expect(201);
        let told = object.invoke("peek", large).await;
        assert!(told.expect(200).json().as_str().unwrap().contains("xxx"));

        // the call of a function is an effect, unless the function is read-only
        let manifest = format!("deterministic = ['peek']\nallow.functions = ['peek']\n{limits}");
        let deployed = other.redeploy(guests::prober(), &manifest).await;
        deployed.expect(201);
        for (key, start) in [("fits", "\"xxx"), ("exceeds", "payload-too-large")] {
            let told = object.invoke("ask-function", json!([other.name, "peek", peek(key)]));
            let told = told.await.expect(200).json();
            let told = told.as_str().unwrap();
            assert!(told.starts_with(start), "{told:.100}");
        }
        assert_eq!(object.fields().await, json!({ "calls": 2 }));
    });
}
