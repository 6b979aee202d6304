//! Deployments and rollbacks in the console: the chosen files, the previews, and what happens if a
//! class changes after its preview or a response is lost.

use std::fs;
use std::path::Path;

use oprc_tests::box_office::{self, class};
use oprc_tests::{Http, Kind, Server, WebPage, guests, review_page, run};
use serde_json::{Value, json};

/// The next change of a version reaches the gateway, and its response is lost.
const LOSE_RESPONSE: &str = "{
    const real = fetch;
    window.fetch = async (request, ...more) => {
        const response = await real(request, ...more);
        if (request.method !== 'POST') return response;
        window.fetch = real;
        throw new TypeError('Failed to fetch');
    };
    null
}";

/// The component of the box office, in which the bank answers with the status 401.
pub(super) fn rebuilt_box_office() -> Vec<u8> {
    let (old, new) = (b"with status 503", b"with status 401");
    let mut component = guests::box_office().to_vec();
    let at = component.windows(old.len()).position(|it| it == old);
    component[at.unwrap()..][..new.len()].copy_from_slice(new);
    component
}

/// Chooses a file on the disk, as the browser's dialog does.
fn choose(page: &mut WebPage, file: &Path) {
    let script = json!({ "expression": "document.querySelector('[type=file]')" });
    let input = page.call("Runtime.evaluate", &script);
    let files = json!({ "files": [file], "objectId": input["result"]["objectId"] });
    assert!(page.call("DOM.setFileInputFiles", &files).is_object());
}

/// The current versions of `Event`, `Order`, `Payment` and `Ticket`.
async fn versions(http: &Http) -> Value {
    let classes = http.get("/api/v1/classes").send().await.json();
    let items = classes["items"].as_array().unwrap().iter();
    items.map(|item| item["version"].clone()).collect()
}

#[test]
#[ignore = "needs Chromium"]
fn deployment_has_the_files_and_the_versions_of_its_preview() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let http = server.http();
        box_office::deploy(&server).await;
        let component = server.scratch().join("box_office.wasm");
        let mut page = WebPage::open(&format!("{}/console#/classes", server.url())).await;

        page.drop_file("label.drop", "Cargo.toml", b"[package]")
            .await;
        choose(&mut page, &component);
        page.see(".answer.bad", "package").await;
        page.click("[aria-label='Remove Cargo.toml']", "").await;
        page.see_no("main", "Cargo.toml").await;
        page.fill("Class", "Order").await;
        page.click("button", "Show changes").await;
        page.see("p", "Version 1 of Order has this component").await;

        fs::write(&component, guests::counter()).unwrap();
        page.click("button", "Show changes").await;
        let changed = "The file box_office.wasm has changed; choose it again.";
        page.see(".answer.bad", changed).await;
        page.see_no("#connection", "does not respond").await;

        // The hint of a refusal names the controls of the form.
        choose(&mut page, &component);
        let hint = "add Order.checkout:removed to \"Accepted changes\"";
        page.see(".answer.bad", hint).await;
        page.see_no(".answer.bad", "--").await;
        review_page(&mut page, "refused-deployment").await;

        fs::write(&component, rebuilt_box_office()).unwrap();
        choose(&mut page, &component);
        page.see("button", "Deploy version 2").await;
        let other = class(&http, "Order");
        let manifest = "[class.messages]\nattempts = 3";
        other.redeploy(guests::box_office(), manifest).await.ok();
        page.click("button", "Deploy version 2").await;
        page.see(".answer.bad", "has changed meanwhile").await;
        assert_eq!(versions(&http).await, json!([1, 2, 1, 1]));

        page.click("button", "Show changes").await;
        page.see("button", "Deploy version 3").await;
        page.evaluate(LOSE_RESPONSE);
        page.click("button", "Deploy version 3").await;
        page.see(".notice.good", "has taken effect").await;
        assert_eq!(versions(&http).await, json!([1, 3, 1, 1]));
    });
}

#[test]
#[ignore = "needs Chromium"]
fn rollback_names_the_classes_that_were_deployed_together() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let http = server.http();
        box_office::deploy(&server).await;
        let component = server.scratch().join("box_office.wasm");
        fs::write(component, rebuilt_box_office()).unwrap();
        server.cli(&["deploy"]).await.ok();
        let address = format!("{}/console#/classes/Ticket/versions", server.url());
        let mut page = WebPage::open(&address).await;

        page.click("button", "Roll back to version 1").await;
        let others = "deployed together with Event, Order, and Payment";
        page.see("dialog", others).await;
        page.see("dialog tr", "Orderversion 2the code of version 1")
            .await;
        review_page(&mut page, "rollback").await;
        page.click("dialog label", "at the same moment").await;
        page.see("dialog tr", "Orderversion 2stays").await;
        page.click("dialog button", "Roll back").await;
        page.see("li:has(.badge.good)", "Version 3").await;
        assert_eq!(versions(&http).await, json!([2, 2, 2, 3]));

        // Another operator changes a class of the preview.
        page.visit("#/classes/Order/versions").await;
        page.click("button", "Roll back to version 1").await;
        page.see("dialog", "together with Event and Payment").await;
        class(&http, "Event").roll_back(None).await.ok();
        page.click("dialog button", "Roll back").await;
        page.see("dialog .answer.bad", "has changed meanwhile")
            .await;
        assert_eq!(versions(&http).await, json!([3, 2, 2, 3]));
        page.click("dialog button", "Cancel").await;

        page.visit("#/classes/Payment/versions").await;
        page.click("button", "Roll back to version 1").await;
        page.see("dialog", "together with Order.").await;
        page.evaluate(LOSE_RESPONSE);
        page.click("dialog button", "Roll back").await;
        page.see("li:has(.badge.good)", "Version 3").await;
        assert_eq!(versions(&http).await, json!([3, 3, 3, 3]));
    });
}
