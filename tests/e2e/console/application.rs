//! The console with a project whose classes declare their state: the first page, the table of
//! objects, and typed editing.

use oprc_tests::box_office::{self, announce, await_stopped_work, check_out, class};
use oprc_tests::{Class, Kind, Server, WebPage, guests, review_page, run, saga};
use serde_json::json;

async fn open(server: &Server, address: &str) -> WebPage {
    WebPage::open(&format!("{}/console{address}", server.url())).await
}

#[test]
#[ignore = "needs Chromium"]
fn first_page_follows_stopped_work_and_failing_methods() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let http = server.http();
        box_office::deploy(&server).await;
        announce(&http, 5).await;
        let event = class(&http, "Event").object("jazz");
        event.invoke("sell", json!(["large", 9])).await.expect(422);

        // A method's own error is an answer.
        let mut page = open(&server, "").await;
        page.see(".plotted li", "1 refused").await;
        page.see(".answer.good", "No work is stopped").await;

        check_out(&http, "paused", "ann@example.org", 1, "offline").await;
        check_out(&http, "unsent", "ben", 1, "visa").await;
        await_stopped_work(&http, 1, 1).await;
        page.see("tr", "Order1 paused workflowcheckout at charge")
            .await;
        page.see(".reason", "status 503").await;
        page.see("tr", "Ticket1 dead letter").await;
        page.see("tr", "Paymentcharge2 of 3 calls").await;
        page.see(".plotted li", "Payment3 calls").await;
        page.see_no(".answer.good", "").await;
        review_page(&mut page, "overview").await;

        page.click("a", "1 paused workflow").await;
        page.see("#work li", "paused.checkout").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn table_of_objects_is_filtered_ordered_and_edited() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let http = server.http();
        box_office::deploy(&server).await;
        announce(&http, 10).await;
        let orders = class(&http, "Order");
        for (order, seats) in [("a", 2), ("b", 5), ("c", 50)] {
            let customer = format!("{order}@example.org");
            let started = check_out(&http, order, &customer, seats, "visa").await;
            saga::outcome(&orders, &started).await;
        }

        let mut page = open(&server, "#/classes/Order/objects").await;
        page.see("tr", "c@example.org").await;
        page.fill("Field", "customer").await;
        page.fill("Condition", "~=").await;
        page.fill("Value", "ORG exam").await;
        page.click("button", "Add filter").await;
        page.see("main", "ORG exam").await;
        page.see("p", "3 objects").await;
        page.fill("Field", "status").await;
        page.fill("Value", "paid").await;
        page.click("button", "Add filter").await;
        page.see("p", "2 objects").await;
        page.see_no("tr", "c@example.org").await;
        page.click("th button", "seats").await;
        page.see("th", "seats ↑").await;
        page.click("th button", "seats").await;
        page.see("tbody tr:first-child", "b@example.org").await;
        review_page(&mut page, "objects").await;

        page.click("[aria-label='Edit seats of b']", "").await;
        page.see("dialog[open]", "").await;
        page.fill("seats", "many").await;
        page.click("dialog button", "Save").await;
        page.see("dialog input:invalid", "").await;
        // The stored value must not replace what the user has typed.
        page.click("dialog button", "Edit as JSON").await;
        page.see("dialog input:invalid", "").await;
        page.fill("seats", "4").await;
        page.click("dialog button", "Save").await;
        page.see("td .changed", "4").await;
        assert_eq!(orders.object("b").fields().await["seats"], 4);

        // JSON passes by the form, but not by the host.
        page.click("[aria-label='Edit seats of b']", "").await;
        page.click("dialog button", "Edit as JSON").await;
        page.fill("seats", "\"20\"").await;
        page.click("dialog button", "Save").await;
        page.see("dialog .answer.bad", "seats").await;
        review_page(&mut page, "refused-value").await;
        assert_eq!(orders.object("b").fields().await["seats"], 4);
        page.click("dialog button", "Save anyway").await;
        page.see("td .changed", "\"20\"").await;

        // A form would show that text as a number, and change it with the next save.
        page.click("[aria-label='Edit seats of b']", "").await;
        page.see("dialog textarea", "\"20\"").await;
        page.click("dialog button", "Cancel").await;

        page.fill("Beginning of the id", "c").await;
        page.see("tbody tr:only-child", "c@example.org").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn typed_editor_changes_only_what_the_user_has_changed() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        box_office::deploy(&server).await;
        let event = class(&server.http(), "Event").object("jazz");
        let venue = |city| json!({ "city": city, "halls": ["A", "B\nC"], "floor": null });
        let fields = json!({ "venue": venue("Lyon") });
        event.patch(&fields).send().await.ok();

        let mut page = open(&server, "#/classes/Event/objects/jazz").await;
        page.see(".fields li", "capacitynot set").await;
        page.click("[aria-label='Edit venue']", "").await;
        page.fill("city", "Nice").await;
        review_page(&mut page, "typed-editor").await;
        page.click(".fields button", "Save").await;
        page.see(".fields pre", "Nice").await;

        // The key of an entry selects the type of its map.
        page.click("summary", "Add a field").await;
        page.fill("Key", "orders/o1").await;
        page.fill("Value uint32", "3").await;
        page.click("details[open] button", "Save").await;
        page.see(".fields li", "orders/o1").await;
        assert_eq!(
            event.fields().await,
            json!({ "venue": venue("Nice"), "orders/o1": 3 })
        );
    });
}

#[test]
#[ignore = "needs Chromium"]
fn table_of_a_class_without_declared_state_has_pages() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Many", guests::counter(), "").await;
        for n in 10..40 {
            let fields = json!({ "count": n * 100 });
            class
                .object(format!("o{n}"))
                .patch(&fields)
                .send()
                .await
                .ok();
        }

        let mut page = open(&server, &format!("#/classes/{}/objects", class.name)).await;
        page.see("tr", "o101000").await;
        page.see_no("tr", "o39").await;
        page.click("button", "Show more").await;
        page.see("tr", "o393900").await;
    });
}
