//! Messages that use up their attempts become dead letters, which are listed, retried and purged.

use oprc_tests::metrics::Metrics;
use oprc_tests::{Class, Kind, Server, both, embedded, eventually, guests, run};
use oprc_types::error::Code;
use serde_json::{Value, json};

use crate::messaging::messages::{counts_to, deploy, note, notes};

both!(dead_letters_are_listed_retried_and_purged);
embedded!(
    messages_to_a_missing_class,
    message_in_back_off_shows_its_error_and_is_retried
);

async fn letters(class: &Class) -> Vec<Value> {
    class.work("state=dead-letter").await
}

async fn dies(class: &Class, count: usize) -> Vec<Value> {
    eventually(&format!("{count} dead letters"), || async {
        let letters = letters(class).await;
        assert!(letters.len() <= count, "{letters:?}");
        (letters.len() == count).then_some(letters)
    })
    .await
}

async fn dead_letters_are_listed_retried_and_purged(server: Server) {
    let class = deploy(&server, "[class.messages]\nattempts = 2").await;
    let receiver = class.object("r");
    for n in 1..=3 {
        let payload = json!({ "n": n }).to_string();
        let stubborn = json!({
            "class": class.name, "id": "r", "method": "stubborn", "payload": payload, "delay": 0, "key": null,
        });
        class.object("s").invoke("post", stubborn).await.expect(204);
    }
    class
        .object("s")
        .invoke("post", note(&class, &receiver, 4, 0, None))
        .await
        .expect(204);
    let dead = dies(&class, 3).await;
    counts_to(&receiver, 1).await;
    let first = &dead[0];
    assert_eq!(
        (&first["object"], &first["method"]),
        (&json!("r"), &json!("stubborn"))
    );
    assert_eq!(
        (&first["attempts"], &first["payload"]),
        (&json!(2), &json!({ "n": 1 }))
    );
    assert_eq!(first["problem"]["code"], "function-error");
    assert_eq!(first["problem"]["error"], "not yet");
    assert_eq!(
        first["sender"],
        json!({ "class": class.name, "object": "s" })
    );
    // page by page
    let path = format!("{}/work?state=dead-letter&limit=2", class.path());
    let page = class.http.get(&path).send().await.expect(200).json();
    let next = format!("{path}&cursor={}", page["next"].as_str().unwrap());
    let rest = class.http.get(next).send().await.expect(200).json();
    assert_eq!(
        (
            page["items"].as_array().unwrap().len(),
            rest["items"][0]["id"].clone()
        ),
        (2, dead[2]["id"].clone())
    );
    // with the CLI: one is deleted, one is retried and fails again, then all succeed
    let id = |n: usize| dead[n]["id"].as_str().unwrap().to_owned();
    let shown = server.cli(&["work", "ls", &class.name]).await;
    let shown = shown.ok();
    assert!(
        shown.contains(&id(0)) && shown.contains("r.stubborn"),
        "{shown}"
    );
    let purged = server.cli(&["work", "purge", &class.name, &id(0)]).await;
    assert_eq!(purged.ok().trim(), "deleted 1 item");
    server
        .cli(&["work", "retry", &class.name, &id(1)])
        .await
        .ok();
    eventually("it fails again", || async {
        let again = letters(&class).await;
        (again.len() == 2 && again.iter().all(|letter| letter["id"] != dead[1]["id"])).then_some(())
    })
    .await;
    receiver.patch(&json!({ "ok": true })).send().await.ok();
    let all = class
        .http
        .post(format!("{}/work/retry", class.path()))
        .send()
        .await
        .expect(200)
        .json();
    assert_eq!(all["count"], 2);
    counts_to(&receiver, 3).await;
    let mut noted = notes(&receiver).await;
    noted.sort_unstable();
    assert_eq!((noted, letters(&class).await), (vec![2, 3, 4], vec![]));
    let bad = class
        .http
        .post(format!("{}/work/purge?state=x", class.path()))
        .send()
        .await;
    bad.problem(Code::Invalid);
}

async fn message_in_back_off_shows_its_error_and_is_retried(server: Server) {
    let class = deploy(&server, "[class.messages]\nattempts = 100").await;
    let receiver = class.object("r");
    let mut message = note(&class, &receiver, 1, 0, None);
    message["method"] = "stubborn".into();
    class.object("s").invoke("post", message).await.expect(204);

    // With their back-offs, these attempts would take longer than the test waits.
    let failing = eventually("retries skip the back-off", || async {
        class.retry_work("kind=message").await;
        let message = class.work("state=retrying").await.pop()?;
        (message["attempts"].as_u64() >= Some(20)).then_some(message)
    })
    .await;
    assert_eq!(failing["problem"]["error"], "not yet");
    assert!(failing["due_at_ms"].as_u64() > failing["since_ms"].as_u64());

    receiver.patch(&json!({ "ok": true })).send().await.ok();
    eventually("the message has run", || async {
        class.retry_work("object=r").await;
        class.work("").await.is_empty().then_some(())
    })
    .await;
    assert_eq!(notes(&receiver).await, [1]);
}

/// With the default attempts, a message outlasts a long absence of its class, and keeps its place
/// before the next message of its sender.
async fn messages_to_a_missing_class(server: Server) {
    let class = deploy(&server, "").await;
    let late = Class {
        http: class.http.clone(),
        name: format!("{}-late", class.name),
    };
    let receiver = late.object("r");
    for n in [1, 2] {
        let message = note(&late, &receiver, n, 0, None);
        class.object("s").invoke("post", message).await.expect(204);
    }
    let failing = eventually("the first message has had many attempts", || async {
        drop(late.http.post(late.path() + "/work/retry").send().await);
        let listing = late.http.get(late.path() + "/work?state=retrying");
        let message = listing.send().await.json()["items"][0].clone();
        (message["attempts"].as_u64() >= Some(20)).then_some(message)
    })
    .await;
    assert_eq!(failing["problem"]["code"], "not-found");

    late.redeploy(guests::mailer(), "").await.expect(201);
    eventually("the messages have run", || async {
        late.retry_work("").await;
        late.work("").await.is_empty().then_some(())
    })
    .await;
    counts_to(&receiver, 2).await;
    assert_eq!(notes(&receiver).await, [1, 2]);
}

#[test]
fn next_class_of_a_name_gets_no_messages_of_the_purged_one() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = "[class.messages]\nattempts = 1";
        let class = deploy(&server, manifest).await;
        let other = Class::deploy(&server, "Other", guests::mailer(), manifest).await;
        let sender = other.object("s");
        let post = async |to: &Class, method: &str, n: u64| {
            let mut message = note(to, &to.object("r"), n, 0, None);
            message["method"] = method.into();
            sender.invoke("post", message).await.expect(204);
        };
        post(&other, "stubborn", 1).await;
        post(&class, "stubborn", 2).await;
        dies(&other, 1).await;
        dies(&class, 1).await;
        // It waits during the purge. On a slow machine the purged class runs it, with the same
        // result.
        let late = note(&class, &class.object("r"), 3, 3_000, None);
        sender.invoke("post", late).await.expect(204);

        server.cli(&["rm", &class.name, "--purge"]).await.ok();
        class.redeploy(guests::mailer(), manifest).await.expect(201);
        assert_eq!(letters(&class).await, [] as [Value; 0]);
        post(&class, "stubborn", 4).await;
        assert_eq!(dies(&class, 1).await[0]["payload"], json!({ "n": 4 }));
        // This one is due later than the message to the purged class, and has the same queue.
        let later = note(&class, &class.object("r"), 5, 3_000, None);
        sender.invoke("post", later).await.expect(204);
        counts_to(&class.object("r"), 1).await;
        assert_eq!(notes(&class.object("r")).await, [5]);
        eventually("the purge has deleted one dead letter", || async {
            let stored = Metrics::of_host(&server)
                .await
                .sum("oprc_odgm_dead_letters", &[]);
            (stored == 2).then_some(())
        })
        .await;
        assert_eq!(letters(&other).await.len(), 1);
    });
}
