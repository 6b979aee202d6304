//! The console's page of an object while the object changes: edits, conflicts, events, and a
//! gateway that is lost.

use oprc_tests::{Class, Key, Kind, Server, WebPage, guests, review_page, run, run_on};
use serde_json::json;

/// The test uses no mouse: each step needs the focus where the step before has left it.
#[test]
#[ignore = "needs Chromium"]
fn fields_are_edited_with_the_keyboard_and_a_conflict_writes_nothing() {
    run_on(Kind::Embedded, |server| async move {
        let class = Class::deploy(&server, "Edited", guests::counter(), "").await;
        let alice = class.object("alice");
        alice
            .invoke("increment", json!({ "by": 2 }))
            .await
            .expect(200);
        let address = format!(
            "http://{}/console#/classes/{}",
            class.http.address(),
            class.name
        );
        let mut page = WebPage::open(&address).await;
        for link in ["Objects", "alice"] {
            page.see("main:not([aria-busy]) a", link).await;
            page.tab_to(link);
            page.press(Key::Enter);
        }
        page.see(".fields pre", "2").await;
        page.tab_to("Edit count");

        edit(&mut page, "8").await;
        page.press(Key::Escape);
        page.see_focus("Edit count").await;
        edit(&mut page, "10").await;
        page.tab_to("Save");
        page.press(Key::Enter);
        page.see_focus("Edit count").await;
        assert_eq!(alice.fields().await, json!({ "count": 10 }));

        // The page shows the other write at once, but the edit is still based on the version before
        // it.
        edit(&mut page, "20").await;
        alice
            .patch(&json!({ "count": 11, "colour": "red" }))
            .send()
            .await
            .ok();
        page.see(".fields pre", "red").await;
        page.see_focus("New value of count").await;
        page.tab_to("Save");
        page.press(Key::Enter);
        page.see(".fields .answer.bad", "changed meanwhile").await;
        page.see(".fields pre", "11").await;
        assert_eq!(
            alice.fields().await,
            json!({ "colour": "red", "count": 11 })
        );
        review_page(&mut page, "edit-conflict").await;
        page.press(Key::Enter);
        page.see_focus("Edit count").await;
        assert_eq!(
            alice.fields().await,
            json!({ "colour": "red", "count": 20 })
        );

        page.tab_to("Delete count");
        page.press(Key::Enter);
        page.see_focus("Cancel").await;
        page.press(Key::Escape);
        page.see_focus("Delete count").await;

        page.tab_to("increment");
        page.press(Key::Enter);
        page.tab_to("by");
        page.type_text("22");
        page.tab_to("Call");
        page.press(Key::Enter);
        page.see("details .answer.good", "42").await;
        page.see_focus("Call").await;
    });
}

/// Presses the button that has the focus, and types into the editor that it opens.
async fn edit(page: &mut WebPage, value: &str) {
    page.press(Key::Enter);
    page.see_focus("New value of count").await;
    page.type_text(value);
}

#[test]
#[ignore = "needs Chromium"]
fn events_of_other_clients_appear_and_continue_after_a_lost_gateway() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Followed", guests::counter(), "").await;
        let alice = class.object("alice");
        alice
            .invoke("increment", json!({ "by": 1 }))
            .await
            .expect(200);
        let address = format!(
            "http://{}/console#/classes/{}/objects/alice",
            class.http.address(),
            class.name
        );
        let mut page = WebPage::open(&address).await;
        page.see(".events li", "Version 1").await;
        alice
            .invoke("increment", json!({ "by": 40 }))
            .await
            .expect(200);
        page.see(".fields pre", "41").await;
        page.see(".events li", "Version 2").await;

        server.kill_gateway();
        page.see("#connection", "does not respond").await;
        review_page(&mut page, "lost-gateway").await;
        server.launch().await;
        class.known().await;
        // the page pauses between its attempts, so it usually has no stream yet
        alice.patch(&json!({ "colour": "red" })).send().await.ok();
        page.see(".fields pre", "red").await;
        page.see(".events li", "Version 3").await;
        page.see_no("#connection", "does not respond").await;
        let events = page.evaluate(
            "[...document.querySelectorAll('.events strong')].map((one) => one.textContent)",
        );
        assert_eq!(
            events,
            json!(["Version 3", "Version 2", "Version 1"]),
            "no event is shown twice"
        );

        // a page that is opened without a gateway loads when there is one again
        server.kill_gateway();
        page.click("a", "Objects").await;
        page.see("h1", "not available").await;
        server.launch().await;
        page.see("td a", "alice").await;
    });
}
