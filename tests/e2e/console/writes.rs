//! The console's writes take effect once, and only on what the user has seen: also after a lost
//! response, a double click, or a change by another client.

use oprc_tests::{
    Class, Flow, Http, Key, Kind, Proxy, Server, WebPage, eventually, guests, review_page, run,
    run_on,
};
use serde_json::{Map, Value, json};

use crate::access::authorization::closed;
use crate::messaging::job_listings::deploy;

/// Opens a page of the console through a proxy.
async fn open(http: &Http, fragment: &str) -> (WebPage, Proxy) {
    let proxy = Proxy::to(http.address().port()).await;
    let url = format!("http://127.0.0.1:{}/console#/{fragment}", proxy.port);
    (WebPage::open(&url).await, proxy)
}

/// Creates a key, and signs in with it.
async fn sign_in(page: &mut WebPage, root: &Http, name: &str, scopes: &[&str]) {
    let key = json!({ "name": name, "scopes": scopes });
    let created = root.post("/api/v1/keys").json(&key).send().await;
    let created = created.expect(201).json();
    page.fill("Key", created["token"].as_str().unwrap()).await;
    page.click("button", "Sign in").await;
}

/// The key with this name; null if there is none.
async fn stored_key(root: &Http, name: &str) -> Value {
    let keys = root.get("/api/v1/keys").send().await.expect(200).json();
    let mut keys = keys["items"].as_array().unwrap().iter();
    let found = keys.find(|key| key["name"] == name);
    found.cloned().unwrap_or_default()
}

/// Clicks a button, and holds back the response to the POST that follows. The page reads before it
/// writes, so the POST waits in the page until the proxy holds the responses.
async fn click_and_hold(page: &mut WebPage, proxy: &Proxy, selector: &str, text: &str) {
    page.evaluate(
        "window.posting = new Promise((resolve) => {
            const realFetch = fetch;
            window.fetch = async (request, options) => {
                if (request.method === 'POST') {
                    window.fetch = realFetch;
                    await new Promise((release) => {
                        window.release = release;
                        resolve();
                    });
                }
                return realFetch(request, options);
            };
        });
        null",
    );
    page.click(selector, text).await;
    page.evaluate("posting");
    proxy.hold(Flow::Back, true);
    page.evaluate("release()");
}

#[test]
#[ignore = "needs Chromium"]
fn call_whose_response_is_lost_runs_once() {
    run_on(Kind::Embedded, |server| async move {
        let class = Class::deploy(&server, "Once", guests::counter(), "").await;
        let alice = class.object("alice");
        let has_count = async |count: u32| {
            eventually("the call has run", || async {
                let object = alice.get().await;
                (object.json()["fields"]["count"] == count).then_some(())
            })
            .await;
        };
        let fragment = format!("classes/{}/objects/alice", class.name);
        let (mut page, proxy) = open(&class.http, &fragment).await;
        page.click("summary", "increment").await;
        page.fill("by", "5").await;

        // The gateway stays away, and the user calls again when the page shows the new object.
        click_and_hold(&mut page, &proxy, "details[open] button", "Call").await;
        has_count(5).await;
        proxy.close();
        page.see(".answer.bad", "It is unknown whether").await;
        review_page(&mut page, "unknown-outcome").await;
        proxy.heal();
        page.see(".fields pre", "5").await;
        page.click("details[open] button", "Call").await;
        page.see(".answer.good", "of an earlier attempt").await;
        assert_eq!(alice.fields().await, json!({ "count": 5 }));

        // After a known outcome, the same values are a new call. The form retries it by itself.
        click_and_hold(&mut page, &proxy, "details[open] button", "Call").await;
        has_count(10).await;
        proxy.close();
        page.see("#connection", "does not respond").await;
        proxy.heal();
        page.see(".answer.good pre", "10").await;

        // The second click of a double click can come after the response.
        let second = "new MouseEvent('click', { detail: 2, cancelable: true })";
        let action = format!("if (found.ariaDisabled) return false; found.dispatchEvent({second})");
        page.find("details[open] button", "Call", &action).await;
        page.see(".answer.good pre", "10").await;
        assert_eq!(alice.fields().await, json!({ "count": 10 }));
    });
}

#[test]
#[ignore = "needs Chromium"]
fn edit_keeps_the_expiry_and_nothing_creates_a_deleted_object_again() {
    run_on(Kind::Embedded, |server| async move {
        let class = Class::deploy(&server, "Gone", guests::counter(), "").await;
        let alice = class.object("alice");
        let expiry = 4_102_444_800_000_u64;
        let body = json!({ "fields": { "count": 1 }, "expires_at_ms": { "count": expiry } });
        class.http.put(alice.path()).json(&body).send().await.ok();
        let fragment = format!("classes/{}/objects/alice", class.name);
        let (mut page, proxy) = open(&class.http, &fragment).await;
        page.click(".fields button", "Edit").await;
        page.fill("New value", "2").await;
        page.click(".fields button", "Save").await;
        page.see(".fields pre", "2").await;
        page.see_no(".fields form", "").await;
        page.see(".fields li", "expires 2100-01-01 00:00:00 UTC")
            .await;

        page.click(".fields button", "Edit").await;
        page.click("summary", "Add a field").await;
        page.fill("Key", "colour").await;
        page.fill("Value", "1").await;
        page.click("summary", "increment").await;
        page.fill("by", "5").await;
        // The page cannot learn of the deletion before the call leaves.
        proxy.stall();
        alice.delete().send().await.expect(204);
        page.click("details[open] button", "Call").await;
        proxy.heal();
        page.see(".method .answer.bad", "no longer exists").await;
        page.see("p", "To create it again, reload the page").await;
        // The same holds after the page has noticed the deletion.
        page.evaluate("document.querySelector('.method .answer.bad').remove()");
        page.click("details[open] button", "Call").await;
        page.see(".method .answer.bad", "no longer exists").await;
        for form in [".fields form", ".fields form", "details:not(.method) form"] {
            page.click(&format!("{form} button"), "Save").await;
            page.see(&format!("{form} .answer.bad"), "no longer exists")
                .await;
        }
        alice.get().await.expect(404);
    });
}

#[test]
#[ignore = "needs Chromium"]
fn large_collection_has_pages_and_adding_never_replaces() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class {
            http: server.http(),
            name: "Event".to_owned(),
        };
        class.redeploy(guests::box_office(), "").await.ok();
        let gig = class.object("gig");
        gig.invoke("announce", json!(["Oslo", 9])).await.ok();
        for first in [0, 400, 800] {
            let entries = (first..first + 400).map(|at| (format!("orders/{at:04}"), json!(1)));
            let entries = Value::Object(entries.collect::<Map<_, _>>());
            gig.patch(&entries).send().await.ok();
        }
        let fragment = format!("classes/{}/objects/gig", class.name);
        let (mut page, _proxy) = open(&class.http, &fragment).await;
        // The key `venue` comes after all entries.
        page.see(".fields li", "Oslo").await;
        page.see(".pager", "Further undeclared fields").await;
        page.see(".collection li", "orders/0024").await;
        page.click(".collection button", "Next").await;
        page.see(".collection li:first-child", "orders/0025").await;
        review_page(&mut page, "large-object").await;

        page.click("summary", "Add a field").await;
        for key in ["sold", "orders/1199"] {
            page.fill("Key", key).await;
            page.fill("Value", "7").await;
            page.click("details[open] button", "Save").await;
            page.see(".answer.bad", &format!("{key} exists already"))
                .await;
        }
        for (key, value) in [("sold", "0"), ("orders/1199", "1")] {
            let stored = gig.field("GET", key).send().await.expect(200);
            assert_eq!(stored.body, value);
        }
        page.fill("Key", "orders/1200").await;
        page.click("details[open] button", "Save").await;
        page.see(".notice", "orders/1200 is added").await;
        page.fill("Find entries of orders", "12").await;
        page.see(".collection li:only-child", "orders/12007").await;

        // The host's hint for this refusal names an option of the API.
        page.click("summary", "Add a field").await;
        page.fill("Key", "zone").await;
        page.fill("Value", r#"{"a": 1, "b": {"a": "a"}, "a": 2}"#)
            .await;
        page.click("details[open] button", "Save").await;
        page.see("details[open] label:has(:invalid)", "Value").await;
        page.fill("Value", r#"{"a": 1, "b": {"a": "a"}}"#).await;
        page.click("details[open] button", "Save").await;
        page.see(".answer.bad", "shows the declared state").await;
        page.see_no(".answer.bad", "force").await;
        page.click("button", "Save anyway").await;
        page.see(".notice", "zone is added").await;
        page.click(".pager button", "Next").await;
        page.see(".fields li", "zone").await;
        page.see(".fields li", "Oslo").await;

        // Another client creates an object while the user enters its first field.
        page.visit("#/classes/Event/objects/new").await;
        page.click(".fields button", "Edit").await;
        page.fill("New value of capacity", "2").await;
        let new = class.object("new");
        new.put(&json!({ "capacity": 1 })).send().await.ok();
        page.click(".fields button", "Save").await;
        page.see(".fields .answer.bad", "changed meanwhile").await;
        assert_eq!(new.fields().await, json!({ "capacity": 1 }));
    });
}

#[test]
#[ignore = "needs Chromium"]
fn key_form_keeps_each_restriction_and_an_expired_key_is_marked() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let brief = json!({ "name": "brief", "scopes": ["read"], "expires_in_s": 1 });
        let brief = root.post("/api/v1/keys").json(&brief).send().await;
        let brief = brief.expect(201).json();
        let brief = server.http().with_key(brief["token"].as_str().unwrap());
        eventually("the key expires", || async {
            let reply = brief.get("/api/v1/classes").send().await;
            (reply.json()["code"] == "unauthenticated").then_some(())
        })
        .await;
        let (mut page, _proxy) = open(&root, "keys").await;
        sign_in(&mut page, &root, "administrator", &["admin"]).await;
        page.see("li:has(.badge.bad)", "briefexpired").await;
        page.see_no("li:has(.badge.bad)", "Rotate").await;
        page.fill("Name", "shop").await;
        page.fill("Only in these classes", "Counter").await;
        page.click("label.check", "Everything").await;
        page.click("button", "Create").await;
        page.see(".answer.bad", "scope admin holds in all").await;
        page.click("label.check", "Everything").await;
        page.click("label.check", "Read objects").await;
        page.fill("Further scopes", "write").await;
        page.click("button", "Create").await;
        page.see(".answer.bad", "scope write holds in all").await;
        assert_eq!(stored_key(&root, "shop").await, Value::Null);

        page.fill("Further scopes", "").await;
        page.fill("Days until", "2").await;
        page.fill("Calls per second", "50").await;
        page.find("form button", "Create", "found.click(); found.click()")
            .await;
        page.see(".answer.good", "not shown again").await;
        page.see("li", "Calls per second: 50").await;
        page.see_no("[aria-disabled]", "Create").await;
        page.see_no(".answer.bad", "").await;
        let shop = stored_key(&root, "shop").await;
        assert_eq!(shop["scopes"], json!(["read:Counter"]));
        let time = |member: &str| shop[member].as_u64().unwrap();
        assert_eq!(time("expires_at_ms") - time("created_at_ms"), 172_800_000);
    });
}

#[test]
#[ignore = "needs Chromium"]
fn call_with_an_unknown_outcome_is_not_repeated_silently_by_another_key() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&root, "Doubtful", guests::counter(), "").await;
        let alice = class.object("alice");
        let fragment = format!("classes/{}/objects/alice", class.name);
        let (mut page, proxy) = open(&root, &fragment).await;
        sign_in(&mut page, &root, "first", &["admin"]).await;
        page.click("summary", "increment").await;
        page.fill("by", "5").await;
        click_and_hold(&mut page, &proxy, "details[open] button", "Call").await;
        eventually("the call has run", || async {
            (alice.get().await.status == 200).then_some(())
        })
        .await;
        proxy.close();
        page.see(".answer.bad", "It is unknown whether").await;
        proxy.heal();

        page.click("button", "Sign out").await;
        page.see("h1", "Sign in").await;
        sign_in(&mut page, &root, "second", &["admin"]).await;
        page.click("summary", "increment").await;
        page.fill("by", "5").await;
        page.click("details[open] button", "Call").await;
        page.see(".answer.bad", "can run it a second time").await;
        assert_eq!(alice.fields().await, json!({ "count": 5 }));
    });
}

#[test]
#[ignore = "needs Chromium"]
fn lost_secret_is_reported_and_a_rotation_runs_once() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let (mut page, proxy) = open(&root, "keys").await;
        sign_in(&mut page, &root, "administrator", &["admin"]).await;
        page.fill("Name", "lost").await;
        page.click("label.check", "Read objects").await;
        click_and_hold(&mut page, &proxy, "form button", "Create").await;
        let first = eventually("the key is created", || async {
            let key = stored_key(&root, "lost").await;
            key["tokens"][0]["id"].as_str().map(str::to_owned)
        })
        .await;
        proxy.cut();
        proxy.heal();
        page.see(".answer.warning", "lost is created, but").await;

        // The browser sends the request again by itself. A second rotation would drop `first`.
        page.see(".list li:nth-child(2)", "lost").await;
        page.click(".list li:nth-child(2) button", "Rotate").await;
        click_and_hold(&mut page, &proxy, "dialog button", "Create").await;
        eventually("the key is rotated", || async {
            (stored_key(&root, "lost").await["tokens"][0]["id"] != first).then_some(())
        })
        .await;
        proxy.cut();
        proxy.heal();
        page.see(".answer.warning", "has a new secret, but").await;
        assert_eq!(stored_key(&root, "lost").await["tokens"][1]["id"], first);

        // The tab stays signed in when it replaces its own secret.
        page.click(".list li:first-child button", "Replace now")
            .await;
        page.click("dialog button", "Create").await;
        page.see(".answer.good", "secret of administrator").await;
        page.visit("#/classes").await;
        page.see("h1", "Classes").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn key_that_only_reads_gets_no_controls_that_write() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&root, "Viewed", guests::counter(), "").await;
        let alice = class.object("alice");
        alice.patch(&json!({ "count": 7 })).send().await.ok();
        let fragment = format!("classes/{}/objects/alice", class.name);
        let (mut page, _proxy) = open(&root, &fragment).await;
        sign_in(&mut page, &root, "viewer", &["read"]).await;
        page.see(".fields pre", "7").await;
        page.see("p", "This key cannot change the object").await;
        page.tab_to("increment");
        page.press(Key::Enter);
        page.see("details[open]", "cannot call this method").await;
        for control in ["Edit", "Delete", "Save", "Call"] {
            page.see_no("main button", control).await;
        }
        review_page(&mut page, "read-only-object").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn form_says_that_its_workflow_is_paused() {
    run_on(Kind::Embedded, |server| async move {
        let (class, _url, _silent) = deploy(&server).await;
        let fragment = format!("classes/{}/objects/order", class.name);
        let (mut page, _proxy) = open(&class.http, &fragment).await;
        page.click("summary", "checkout(").await;
        page.evaluate(
            "document.querySelectorAll('details[open] form input').forEach((input, at) => {
                input.value = ['stock', 'flaky', '86400000'][at];
            })",
        );
        page.click("details[open] button", "Call").await;
        page.see("#work li .answer", "the first attempt has a bug")
            .await;
        page.click(".method button", "Check for its result").await;
        page.see(".method .answer.bad", "The workflow is paused.")
            .await;
        page.see(".method .answer.bad", "the first attempt has a bug")
            .await;
    });
}
