//! The web console in a real browser, used as a person does.

use oprc_tests::{Class, Kind, Server, WebPage, eventually, guests, review_page, run, unique};
use serde_json::{Value, json};

use crate::access::authorization::closed;

#[test]
#[ignore = "needs Chromium"]
fn form_calls_a_method_and_the_page_shows_the_change() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&root, "Shown", guests::counter(), "").await;
        class
            .object("alice")
            .invoke("increment", json!({ "by": 2 }))
            .await
            .expect(200);
        let scopes = ["read", "write"].map(|action| format!("{action}:{}", class.name));
        let key = json!({ "name": "operator", "scopes": scopes });
        let key = root
            .post("/api/v1/keys")
            .json(&key)
            .send()
            .await
            .expect(201)
            .json();
        let mut page = WebPage::open(&format!(
            "http://{}/console#/classes",
            server.http().address()
        ))
        .await;
        page.fill("Key", "wrong").await;
        page.click("button", "Sign in").await;
        page.see(".answer.bad", "unauthenticated").await;
        review_page(&mut page, "sign-in").await;
        page.fill("Key", key["token"].as_str().unwrap()).await;
        page.click("button", "Sign in").await;
        page.click("a", &class.name).await;
        page.click("a", "Objects").await;
        page.click("a", "alice").await;
        page.see(".fields li", "2").await;
        page.click("summary", "increment").await;
        page.fill("by", "40").await;
        page.click("button", "Call").await;
        page.see(".fields li", "42").await;
        assert_eq!(class.object("alice").fields().await, json!({ "count": 42 }));
    });
}

/// The schema of a method as an SDK declares it.
fn add_card_schema() -> Value {
    let nullable = json!({ "anyOf": [{ "type": "string" }, { "type": "null" }] });
    let card = json!({ "$ref": "#/$defs/Card" });
    json!({
        "name": "addCard",
        "params": [
            { "name": "newCard", "required": true, "schema": card },
            { "name": "position", "required": false, "schema": { "type": "number", "default": 1 } },
        ],
        "result": { "type": "array", "items": card },
        "error": { "enum": ["full", "closed"] },
        "$defs": { "Card": {
            "type": "object",
            "properties": {
                "kind": { "const": "card" },
                "serialNumber": { "type": "integer", "maximum": u64::MAX },
                "unitPrice": { "type": "number", "description": "In euros." },
                "due": { "type": "string", "format": "date-time" },
                "avatar": nullable,
                "note": nullable,
                "parent": { "anyOf": [card, { "type": "null" }] },
                "votes": { "type": "object", "additionalProperties": { "type": "boolean" } },
            },
            "required": ["kind", "serialNumber", "unitPrice", "due", "parent", "votes"],
            "additionalProperties": false,
        } },
    })
}

#[test]
#[ignore = "needs Chromium"]
fn form_follows_the_schema_and_sends_exactly_what_was_entered() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let mut page = WebPage::open(&format!("http://{}/console", server.http().address())).await;
        page.see("h1", "Overview").await;
        // This class has nothing but a schema, and each call of it answers with its own body.
        let class = json!({
            "class": "Board", "version": 1, "permissions": ["call"], "callable": ["add-card"],
            "methods": [{ "name": "add-card", "schema": add_card_schema() }],
        });
        page.evaluate(&format!(
            "window.fetch = async (request) => new Response(await request.text() || {}); null",
            json!(class.to_string())
        ));
        page.visit("#/classes/Board").await;

        page.click(
            "summary",
            "addCard(newCard: Card, position?: number) → Card[]",
        )
        .await;
        page.see(".doc", r#"Can fail with "full" | "closed""#).await;
        page.fill("serialNumber", &u64::MAX.to_string()).await;
        page.fill("In euros.", "9.00").await;
        page.fill("Card, as JSON", "null").await;
        page.click("button", "Add entry").await;
        page.fill("key string", "ann").await;
        page.click("label.check", "Set avatar").await;
        page.evaluate(
            "const cases = document.querySelector('[aria-label=\"Case of avatar\"]');
            cases.value = 'null';
            cases.dispatchEvent(new Event('change'))",
        );
        let zone = json!({ "timezoneId": "America/Los_Angeles" });
        page.call("Emulation.setTimezoneOverride", &zone);
        page.fill("date-time, in UTC", "2026-03-01 18:30").await;

        // A second entry with the same key would replace the first one.
        page.click("button", "Add entry").await;
        let second = ".row + .row label";
        page.find(second, "key string", "found.control.value = 'ann'")
            .await;
        page.click("button", "Call").await;
        page.see(&format!("{second}:has(:invalid)"), "key").await;
        page.see_no(".answer", "").await;
        page.click(".row + .row button", "Remove").await;
        page.click("button", "Call").await;
        page.see(".answer.good pre", r#""unitPrice":9.00"#).await;
        let sent = page.evaluate("document.querySelector('.answer pre').textContent");
        assert_eq!(
            sent.as_str().unwrap().parse::<Value>().unwrap(),
            json!({ "newCard": {
                "kind": "card", "serialNumber": u64::MAX, "unitPrice": 9.0, "avatar": null,
                "due": "2026-03-01T18:30:00Z", "parent": null, "votes": { "ann": false },
            } })
        );
        review_page(&mut page, "method-form").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn objects_are_found_by_an_index() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let index = "[[class.index]]\nname = \"by-count\"\nfields = [\"count\"]";
        let class = Class::deploy(&server, "Ranked", guests::counter(), index).await;
        for (id, by) in [("ann", 5), ("bob", 70), ("cy", 9)] {
            class
                .object(id)
                .invoke("increment", json!({ "by": by }))
                .await
                .expect(200);
        }
        eventually("the index is built", || async {
            let document = class.http.get(class.path()).send().await.expect(200).json();
            (document["indexes"][0]["state"] == "ready").then_some(())
        })
        .await;
        let address = format!(
            "http://{}/console#/classes/{}/objects",
            server.http().address(),
            class.name
        );
        let mut page = WebPage::open(&address).await;
        page.see("a", "ann").await;
        page.see("p", "3 objects").await;
        page.fill("Condition", ">").await;
        page.fill("Value", "5").await;
        page.click("button", "Add filter").await;
        page.see("p", "2 objects").await;
        page.see("td", "70").await;
        review_page(&mut page, "search-by-index").await;
        page.click("a", "bob").await;
        page.see(".fields li", "70").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn dropped_component_is_checked_and_deployed() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let http = server.http();
        let console = format!("http://{}/console", http.address());
        let mut page = WebPage::open(&format!("{console}#/classes")).await;
        let name = unique("Dropped");
        page.drop_file("label.drop", "counter.wasm", b"no component")
            .await;
        page.fill("Class", &name).await;
        page.click("button", "Show changes").await;
        page.see(".answer.bad", "invalid-component").await;
        page.drop_file("label.drop", "counter.wasm", &guests::counter())
            .await;
        // the form has a name now, so it shows the changes at once
        page.see("td", "method increment").await;
        review_page(&mut page, "deployment").await;
        http.get(format!("/api/v1/classes/{name}"))
            .send()
            .await
            .expect(404);
        page.click("button", "Deploy version 1").await;
        page.see("summary", "increment").await;
        let path = format!("/api/v1/classes/{name}/objects/a/invoke/increment");
        http.post(path)
            .json(&json!({ "by": 1 }))
            .send()
            .await
            .expect(200);
        page.click("a", "Statistics").await;
        page.see("td", "increment").await;
        page.see("td title", "1 call, 0 failed").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn key_is_created_and_revoked() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let key = json!({ "name": "administrator", "scopes": ["admin"] });
        let key = root
            .post("/api/v1/keys")
            .json(&key)
            .send()
            .await
            .expect(201)
            .json();
        let address = format!("http://{}/console#/keys", server.http().address());
        let mut page = WebPage::open(&address).await;
        page.fill("Key", key["token"].as_str().unwrap()).await;
        page.click("button", "Sign in").await;
        page.see("li", "administrator").await;
        page.fill("Name", "reader").await;
        page.click("label.check", "Read objects").await;
        page.fill("Only in these classes", "Counter, Shop*").await;
        page.click("button", "Create").await;
        page.see(".answer", "not shown again").await;
        review_page(&mut page, "new-key").await;
        let scopes = async || {
            let keys = root.get("/api/v1/keys").send().await.expect(200).json();
            let mut keys = keys["items"].as_array().unwrap().iter();
            keys.find(|key| key["name"] == "reader")
                .map(|key| key["scopes"].clone())
        };
        assert_eq!(scopes().await, Some(json!(["read:Counter", "read:Shop*"])));
        page.see(".list li:nth-child(2)", "reader").await;
        page.click(".list li:nth-child(2) button", "Revoke").await;
        review_page(&mut page, "dialog").await;
        page.click("dialog button", "Revoke").await;
        eventually("the key is revoked", || async {
            scopes().await.is_none().then_some(())
        })
        .await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn cluster_page_shows_alerts() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let mut page = WebPage::open(&format!(
            "http://{}/console#/cluster",
            server.http().address()
        ))
        .await;
        let cluster = server
            .http()
            .get("/api/v1/cluster")
            .send()
            .await
            .expect(200)
            .json();
        page.see(
            "main .answer",
            cluster["warnings"][0].as_str().unwrap_or("No alerts"),
        )
        .await;
        assert_eq!(cluster["spare_hosts"], 0);
        page.see("main .numbers", "Hosts that may be lost0").await;
    });
}
