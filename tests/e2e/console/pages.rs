//! All pages of the console with content: what they show, what their buttons do, and whether they
//! are accessible.

use std::collections::BTreeSet;

use oprc_tests::{Class, Http, Kind, Server, WebPage, eventually, guests, review_page, run};
use serde_json::{Value, json};

use crate::access::authorization::closed;

/// A message that fails is a dead letter at once.
const ONE_ATTEMPT: &str = "[class.messages]\nattempts = 1";
const INDEX: &str = "[[class.index]]\nname = \"by-count\"\nfields = [\"count\"]";
const PUBLIC: &str = "allow.methods = ['shout']";
const DAY_MS: u64 = 24 * 3600 * 1000;
/// The walk along the links ends within this number of pages.
const PAGES_MAX: usize = 40;

/// Pages are found by their links, so a new page is checked without a change of this test.
#[test]
#[ignore = "needs Chromium"]
fn every_page_shows_its_content_and_is_accessible() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let (mail, stuck) = tokio::join!(class_in_use(&root), class_with_a_stuck_turn(&root));
        let key = json!({ "name": "administrator", "scopes": ["admin"] });
        let key = root
            .post("/api/v1/keys")
            .json(&key)
            .send()
            .await
            .expect(201)
            .json();
        let mut page = WebPage::open(&format!("http://{}/console", root.address())).await;
        page.fill("Key", key["token"].as_str().unwrap()).await;
        page.click("button", "Sign in").await;
        page.see("h1", "Overview").await;

        let of_mail = |part: &str| format!("#/classes/{}{part}", mail.name);
        let of_stuck = |part: &str| format!("#/classes/{}{part}", stuck.name);
        let contents = [
            ("#/".to_owned(), "td a", "1 dead letter"),
            ("#/".to_owned(), "td a", "1 paused lock"),
            ("#/audit".to_owned(), "main li", mail.name.as_str()),
            (of_mail(""), "tr", "Only the scope callmethodsshout"),
            (of_mail(""), ".answer", "to admit users"),
            (of_mail("/logs"), ".lines li", "shouted hello"),
            (of_mail("/versions"), ".answer", "version 2, serves 10 %"),
            (of_mail("/configuration"), "#work li", "not yet"),
            (of_mail("/settings"), "dl > div", "messages_max50"),
            (of_mail("/work"), "main li", "not yet"),
            (of_mail("/objects/alice"), "main", "reminder"),
            (of_stuck("/work"), "main li", "wall-limit"),
            (
                of_stuck("/objects/carol"),
                "#work li",
                "carol.ask-and-lingerlockpaused",
            ),
        ];
        let mut waiting: BTreeSet<String> = contents
            .iter()
            .map(|(address, ..)| address.clone())
            .collect();
        let mut visited = BTreeSet::new();
        while let Some(address) = waiting.pop_first() {
            page.visit(&address).await;
            for (_, selector, text) in contents.iter().filter(|(with, ..)| *with == address) {
                page.see(selector, text).await;
            }
            let failure = page.evaluate("document.querySelector('main [role=alert]')?.textContent");
            assert_eq!(failure, Value::Null, "{address}");
            let name = address
                .replace(&mail.name, "mail")
                .replace(&stuck.name, "held")
                .replace(['/', '?', '='], "-");
            review_page(&mut page, name.replace("#-", "page-").trim_end_matches('-')).await;
            visited.insert(address);
            assert!(visited.len() <= PAGES_MAX, "{visited:?}");
            // the other class has the same pages
            let is_new = |link: &String| !visited.contains(link) && !link.contains(&stuck.name);
            waiting.extend(links(&mut page).into_iter().filter(is_new));
        }
        for linked in [
            "#/cluster".to_owned(),
            "#/keys".to_owned(),
            of_mail("/calls"),
        ] {
            assert!(
                visited.contains(&linked),
                "{linked} is not among {visited:?}"
            );
        }

        page.visit("#/audit").await;
        page.fill("Class", &stuck.name).await;
        page.click("button", "Search").await;
        page.see_no("main li", &mail.name).await;
        page.see("main li", &stuck.name).await;

        page.visit(&of_mail("/logs")).await;
        page.see(".lines li", "shouted hello").await;
        mail.object("alice")
            .invoke("shout", json!({ "text": "again" }))
            .await
            .expect(204);
        page.see(".lines li", "shouted again").await;

        page.visit(&of_mail("/versions")).await;
        page.click("button", "Promote").await;
        page.click("dialog button", "Promote").await;
        page.see("li:has(.badge.good)", "Version 2").await;
        page.click("button", "Roll back to version 1").await;
        page.click("dialog button", "Roll back").await;
        page.see("li:has(.badge.good)", "Version 3").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn deeply_nested_dead_letter_hides_no_failures() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        // Only a generic handler lets a sender pass such arguments.
        let class = Class::deploy(&server, "Failing", guests::kv(), ONE_ATTEMPT).await;
        let sender = Class::deploy(&server, "Sender", guests::mailer(), "").await;
        let payload = "[".repeat(50_000) + &"]".repeat(50_000);
        let message = json!({
            "class": class.name, "id": "bob", "method": "stubborn", "payload": payload, "delay": 0,
        });
        let sent = sender.object("alice").invoke("post", message).await;
        sent.expect(204);
        eventually("the message is a dead letter", || async {
            let letters = class
                .http
                .get(format!("{}/work?state=dead-letter", class.path()));
            (letters.send().await.body.len() > payload.len()).then_some(())
        })
        .await;
        let address = format!("http://{}/console", class.http.address());
        let mut page = WebPage::open(&address).await;
        page.click("a", "1 dead letter").await;
        page.see("#work li", "bob.stubborn").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn timer_after_the_last_date_does_not_hide_its_object() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Patient", guests::mailer(), "").await;
        let timer = json!({
            "class": class.name, "id": "bob", "method": "bump", "payload": "{}", "delay": u64::MAX, "key": "never",
        });
        let alice = class.object("alice");
        alice.patch(&json!({ "n": 1 })).send().await.ok();
        alice.invoke("post", timer).await.expect(204);
        let gateway = class.http.address();
        let name = &class.name;
        let address = format!("http://{gateway}/console#/classes/{name}/objects/alice");
        let mut page = WebPage::open(&address).await;
        page.see("li", "after the year 275760").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn dead_letters_are_retried_and_purged() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Failing", guests::mailer(), ONE_ATTEMPT).await;
        add_dead_letters(&class, 4).await;
        let bob = class.object("bob");
        bob.patch(&json!({ "ok": true })).send().await.ok();
        let address = format!("http://{}/console", class.http.address());
        let mut page = WebPage::open(&address).await;
        page.click("a", "4 dead letters").await;

        page.click("li button", "Retry").await;
        page.see_no("main li", "\"n\": 1").await;
        let delivered = json!({ "count": 1, "note/000001": 1, "ok": true });
        eventually("the message is delivered", || async {
            (bob.fields().await == delivered).then_some(())
        })
        .await;

        page.click("li button", "Purge").await;
        page.click("dialog button", "Purge").await;
        page.see_no("main li", "\"n\": 2").await;
        assert_eq!(dead_letters(&class).await, [3, 4]);

        page.click("button", "Purge all").await;
        page.click("dialog button", "Purge").await;
        page.see(".empty", "No work matches").await;
        page.click("a", "Overview").await;
        page.see(".numbers", "Dead letters0").await;
        assert_eq!(
            bob.fields().await,
            delivered,
            "deleted messages are not delivered"
        );
    });
}

/// The addresses of the pages of the console that this page links.
fn links(page: &mut WebPage) -> Vec<String> {
    let links =
        page.evaluate("[...document.querySelectorAll('a[href^=\"#/\"]')].map((link) => link.hash)");
    serde_json::from_value(links).unwrap()
}

/// A class with objects, an index, a timer, a dead letter, output and a canary.
async fn class_in_use(root: &Http) -> Class {
    let manifest = format!("{PUBLIC}\n{ONE_ATTEMPT}\n[class.limits]\nmessages_max = 50\n{INDEX}");
    let class = Class::deploy(root, "Mail", guests::mailer(), &manifest).await;
    add_dead_letters(&class, 1).await;
    let alice = class.object("alice");
    let address = json!({ "city": "Lafayette", "street": "Main Street 1" });
    alice
        .patch(&json!({ "address": address, "token": "0123456789".repeat(60) }))
        .send()
        .await
        .ok();
    let timer = json!({
        "class": class.name, "id": "bob", "method": "bump", "payload": "{}", "delay": DAY_MS, "key": "reminder",
    });
    alice.invoke("post", timer).await.expect(204);
    alice
        .method("shout")
        .json(&json!({ "text": "hello" }))
        .header("idempotency-key", "first")
        .send()
        .await
        .expect(204);
    class
        .canary(
            guests::mailer(),
            &format!("readonly = [\"count\"]\n{manifest}"),
            10,
        )
        .await
        .ok();
    class
}

/// A class whose object `carol` is locked by a turn that always exceeds its time.
async fn class_with_a_stuck_turn(root: &Http) -> Class {
    let manifest = "[class.limits]\nwall_ms = 400\n[class.turns]\non_stuck = \"hold\"";
    let class = Class::deploy(root, "Booking", guests::caller(), manifest).await;
    let arguments = json!({ "class": class.name, "id": "dave", "method": "add", "payload": "{\"by\": 1}", "ms": 1000 });
    // on a busy machine, the turn can exceed its time before its call, and then locks nothing
    eventually("the turn is stuck", || async {
        drop(
            class
                .object("carol")
                .invoke("ask-and-linger", arguments.clone())
                .await,
        );
        class.work("kind=lock&state=paused").await.pop()
    })
    .await;
    class
}

/// Sends messages with the numbers from 1 to `count` from `alice` to `bob`, which fail until it has
/// the field `ok`.
async fn add_dead_letters(class: &Class, count: usize) {
    for n in 1..=count {
        let payload = json!({ "n": n }).to_string();
        let message = json!({
            "class": class.name, "id": "bob", "method": "stubborn", "payload": payload, "delay": 0, "key": null,
        });
        class
            .object("alice")
            .invoke("post", message)
            .await
            .expect(204);
    }
    eventually("the messages are dead letters", || async {
        (dead_letters(class).await.len() == count).then_some(())
    })
    .await;
}

/// The numbers in the dead letters.
async fn dead_letters(class: &Class) -> Vec<Value> {
    let letters = class.work("state=dead-letter").await;
    letters
        .iter()
        .map(|letter| letter["payload"]["n"].clone())
        .collect()
}
