//! The console shows the past of an object, what waits for an object or a class, failed calls,
//! workflows, and the states of indexes.

use oprc_tests::{Class, Kind, WebPage, guests, review_page, run_on, saga};
use serde_json::json;

use crate::messaging::async_invocations::{accepted, decided, later};
use crate::messaging::call_listings::{LONG_TURNS, in_background, keyed};
use crate::messaging::job_listings::deploy;

async fn open(class: &Class, part: &str) -> WebPage {
    WebPage::open(&format!(
        "http://{}/console#/classes/{}{part}",
        class.http.address(),
        class.name
    ))
    .await
}

#[test]
#[ignore = "needs Chromium"]
fn object_shows_its_history_its_outcomes_and_what_waits_for_it() {
    run_on(Kind::Embedded, |server| async move {
        let class = Class::deploy(&server, "Busy", guests::prober(), LONG_TURNS).await;
        let object = class.object("alice");
        let add = || object.method("add").json(&json!({ "by": 1 }));
        keyed(add(), "order-17").send().await.expect(200);
        let refuse = object
            .method("refuse")
            .json(&json!({ "reason": "poor", "balance": 1 }));
        keyed(refuse, "order-18").send().await.expect(422);
        object.patch(&json!({ "colour": "red" })).send().await.ok();
        let mut page = open(&class, "/objects/alice").await;
        page.see(".events li:nth-child(1)", "colour added").await;
        page.see(".events li:nth-child(2)", "Version 1").await;
        page.click("summary", "Work").await;
        page.fill("State", "done").await;
        page.see("#work li:has(.good):has(time)", "order-17").await;
        page.fill("State", "failed").await;
        page.see("#work li:has(.bad)", "order-18").await;
        page.see_no("#work li", "order-17").await;
        page.fill("State", "").await;

        // these calls cause no event
        let napping = in_background(object.method("nap").json(&json!({ "ms": 55_000 })), "slow");
        server.logged(&["napping", &class.name]).await;
        let waiting = in_background(add(), "behind");
        let call = accepted(&later(keyed(add(), "later")).send().await);
        page.see("#work li", "napturnrunning").await;
        page.see("#work li", "behind").await;
        page.click("#work li button", "Cancel").await;
        page.click("dialog button", "Cancel the call").await;
        page.see_no("#work li button", "Cancel").await;
        assert_eq!(decided(&class, &call).await["problem"]["code"], "conflict");
        review_page(&mut page, "busy-object").await;

        napping.abort();
        drop(waiting.await);
        page.see("#work .empty", "No work is unfinished").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn class_shows_its_work_and_its_indexes() {
    run_on(Kind::Embedded, |server| async move {
        let index = "[[class.index]]\nname = \"by-count\"\nfields = [\"-count\"]";
        let class = Class::deploy(&server, "Waiting", guests::mailer(), index).await;
        let sender = Class::deploy(&server, "Sender", guests::mailer(), "")
            .await
            .object("shop");
        let read_only = format!("{}/read-only", class.path());
        class.http.put(&read_only).send().await.expect(204);
        let receivers = json!({ "class": class.name, "ids": ["bob"], "first": 0, "count": 2 });
        sender.invoke("send-many", receivers).await.expect(204);
        accepted(
            &later(keyed(class.object("carol").method("bump"), "job-1"))
                .send()
                .await,
        );
        let mut page = open(&class, "").await;
        page.click("a", "Work").await;
        page.see("li", "bob.notemessagepending").await;
        page.see("li", &format!("from {}/shop", sender.class.name))
            .await;
        page.fill("Kind", "call").await;
        page.see_no("li", "bob.note").await;
        page.see("li:has(button)", "carol.bump").await;
        review_page(&mut page, "work").await;
        page.click("li button", "Cancel").await;
        page.click("dialog button", "Cancel the call").await;
        page.see_no("li button", "Cancel").await;
        class.http.delete(&read_only).send().await.expect(204);
        page.fill("Kind", "").await;
        page.see(".empty", "No work is unfinished").await;
        class.object("carol").get().await.expect(404);

        // The index of so few objects is built at once, so the test changes the state in the
        // responses.
        page.evaluate(
            "window.realFetch = fetch;
            window.fetch = async (...request) =>
                new Response((await (await realFetch(...request)).text()).replace('\"ready\"', '\"building\"'));
            null",
        );
        page.click("a", "Indexes").await;
        page.see("tr", "by-count-countbuilding").await;
        review_page(&mut page, "indexes").await;
        page.evaluate("window.fetch = realFetch; null");
        page.see("tr", "by-count-countready").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn failed_calls_are_listed_and_open_with_their_stack_and_output() {
    run_on(Kind::Embedded, |server| async move {
        let class = Class::deploy(
            &server,
            "Failing",
            guests::prober(),
            "[class.messages]\nattempts = 1",
        )
        .await;
        let alice = class.object("alice");
        alice.invoke("say", json!(["all is well", ""])).await.ok();
        let mut page = open(&class, "").await;
        page.click("a", "Failed calls").await;
        page.see(".empty", "no failed call").await;

        let call = accepted(&later(alice.method("explode")).send().await);
        decided(&class, &call).await;
        alice
            .invoke("refuse", json!(["closed", 1]))
            .await
            .expect(422);
        page.click("button", "Refresh").await;
        page.see(".cards li:first-child summary", "closed").await;
        page.click("summary", "panic: the prober exploded (").await;
        page.see("details[open] summary:has(time)", "alice.explode")
            .await;
        page.see("details[open] summary + pre", "explode").await;
        page.see("details[open] h2 + pre", "panicked at").await;
        page.see_no("main", "all is well").await;
        review_page(&mut page, "failed-calls").await;

        page.click("a", "Work").await;
        page.see("#work li p", "panic: the prober exploded (").await;
        page.see("#work li pre", "explode").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn workflow_has_a_timeline_and_jobs_are_cancelled() {
    run_on(Kind::Embedded, |server| async move {
        let (class, url, _silent) = deploy(&server).await;
        let order = class.object("order");
        saga::call(&order, "begin", json!([url])).await;
        let mut page = open(&class, "/objects/order").await;
        page.see(".method:not(:has(form))", "work(").await;
        page.click("summary", "relay(").await;
        page.evaluate(
            "document.querySelector('details[open] :is(input, textarea)').value = 'stock'",
        );
        page.click("details[open] button", "Call").await;
        page.see(".answer", "The workflow runs.").await;
        page.see("#work li", "relayworkflowwaitingat s1").await;
        page.click("#work [data-kind=task] button", "Cancel").await;
        page.click("dialog button", "Cancel the task").await;
        assert_eq!(saga::notes(&order, 1).await, json!(["job:cancelled"]));

        page.visit(&format!("#/classes/{}/work", class.name)).await;
        page.click("li a", "Timeline").await;
        page.see(".timeline .active", "s1").await;
        for signal in ["s1", "s2", "s4"] {
            saga::call(&order, "notify", json!([signal, "go"])).await;
        }
        page.see(".timeline .good", "/stock.note").await;
        page.see(".list li", "s4").await;
        review_page(&mut page, "workflow").await;
        page.click("button", "Cancel").await;
        page.click("dialog button", "Cancel the workflow").await;
        page.see("#workflow .badge", "cancelled").await;

        // An ended workflow keeps its timeline until it is purged.
        page.visit(&format!("#/classes/{}/work?state=cancelled", class.name))
            .await;
        page.click("li a", "Timeline").await;
        page.see(".timeline .good", "/stock.note").await;
        page.click("button", "Purge").await;
        page.click("dialog button", "Purge the workflow").await;
        page.see(".answer", "no longer stored").await;

        // The only attempt of the task fails, and the one after the retry succeeds.
        saga::start(&order, "checkout", json!(["stock", "flaky", 86_400_000])).await;
        page.visit(&format!("#/classes/{}/work?state=paused", class.name))
            .await;
        page.see("#work li .answer", "the first attempt has a bug")
            .await;
        page.click("li a", "Timeline").await;
        page.see(".timeline .bad", "the first attempt has a bug")
            .await;
        review_page(&mut page, "paused-workflow").await;
        page.click("button", "Retry").await;
        page.see(".timeline .good", "2 attempts").await;

        page.click("h1 a", "order").await;
        page.click("button", "Delete the object").await;
        page.click("dialog button", "Delete").await;
        page.see(".answer", "will be deleted when").await;
    });
}
