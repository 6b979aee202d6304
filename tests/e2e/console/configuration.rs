//! The console changes the configuration and the secrets of a class, and the stopped work that the
//! user has seen.

use oprc_tests::{
    Class, Kind, Server, WebPage, eventually, guests, review_page, run, run_on, saga, write_secret,
};
use serde_json::json;

const SECRET: &str = "-----BEGIN KEY-----\n7Qw2vXz9LmRt4KpB8nYc\n-----END KEY-----\n";

async fn open(class: &Class, part: &str) -> WebPage {
    let gateway = class.http.address();
    let name = &class.name;
    WebPage::open(&format!("http://{gateway}/console#/classes/{name}/{part}")).await
}

/// Fills the open dialog, and saves it.
async fn save(page: &mut WebPage, name: Option<&str>, value: &str) {
    page.see("dialog[open]", "").await;
    if let Some(name) = name {
        page.fill("Name", name).await;
    }
    page.fill("Value", value).await;
    page.click("dialog button", "Save").await;
}

#[test]
#[ignore = "needs Chromium"]
fn values_and_secrets_are_changed_only_as_they_were_seen() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        let key_file = server.scratch().join("secrets-key");
        write_secret(&key_file, &"5e".repeat(32));
        server.start_host_with(&[("OPRC_SECRETS_KEY_FILE", key_file.to_str().unwrap())]);
        server.launch().await;
        let manifest = "[class.config]\nCURRENCY = \"EUR\"";
        let class = Class::deploy(&server, "Shop", guests::caller(), manifest).await;
        let object = class.object("a");
        let configured = async |name: &str| {
            let reply = object.invoke("configured", json!({ "name": name })).await;
            reply.expect(200).json()[0].clone()
        };
        let mut page = open(&class, "configuration").await;
        page.see("tr", "CURRENCYEURin the manifest").await;

        page.click("button", "Add a value").await;
        save(&mut page, Some("CURRENCY"), "CHF").await;
        page.see("dialog .answer.bad", "exists already").await;
        page.click("dialog button", "Cancel").await;

        page.click("tr button", "Edit").await;
        let other = class.http.patch(format!("{}/config", class.path()));
        let other = other.json(&json!({ "CURRENCY": "GBP" }));
        other.send().await.expect(204);
        save(&mut page, None, "USD").await;
        page.see("dialog .answer.bad", "has changed meanwhile")
            .await;
        assert_eq!(configured("CURRENCY").await, "GBP");
        page.click("dialog button", "Cancel").await;
        page.see("tr", "GBP").await;
        page.click("tr button", "Edit").await;
        save(&mut page, None, "USD").await;
        page.see("tr", "USD").await;
        assert_eq!(configured("CURRENCY").await, "USD");
        page.click("tr button", "Remove").await;
        page.click("dialog button", "Remove").await;
        page.see("tr", "CURRENCYEURin the manifest").await;

        page.click("button", "Add a secret").await;
        page.see("dialog .secret", "").await;
        review_page(&mut page, "secret").await;
        save(&mut page, Some("API_KEY"), SECRET).await;
        page.see("tr", "API_KEY").await;
        assert_eq!(configured("API_KEY").await, SECRET);
        let kept = page.evaluate(
            "JSON.stringify([document.documentElement.outerHTML, location.href, sessionStorage,
                localStorage, [...document.querySelectorAll('input, textarea')].map((it) => it.value)])",
        );
        assert!(!kept.as_str().unwrap().contains("7Qw2vXz9"), "{kept}");
        review_page(&mut page, "configuration").await;

        page.click("tr button", "Replace").await;
        save(&mut page, None, "pasted line\n").await;
        page.see_no("dialog", "").await;
        assert_eq!(configured("API_KEY").await, "pasted line");
    });
}

#[test]
#[ignore = "needs Chromium"]
fn stopped_work_is_changed_only_as_it_was_seen() {
    run_on(Kind::Embedded, |server| async move {
        let class = saga::deploy(&server, "[class.messages]\nattempts = 1").await;
        // The only attempt of the task fails, and the one after a retry succeeds.
        let pause = async |object: &str| {
            let arguments = json!(["flaky", 1, 60_000]);
            let call = saga::start(&class.object(object), "limited", arguments).await;
            let filter = format!("object={object}&state=paused");
            eventually("the workflow pauses", || async {
                class.work(&filter).await.pop()
            })
            .await;
            call
        };

        // A paused workflow leads to the configuration, which offers the retry.
        let call = pause("fixed").await;
        let mut page = open(&class, "work").await;
        page.click("#work a", "Configuration of").await;
        page.click("button", "Add a value").await;
        save(&mut page, Some("LIMIT"), "5").await;
        page.see("tr", "LIMIT5").await;
        page.click("#work li button", "Retry").await;
        page.see("#work .empty", "No work is stopped").await;
        assert_eq!(saga::outcome(&class, &call).await["state"], "done");

        // "Retry all" leaves out the work that stops while the user reads the question.
        let call = pause("seen").await;
        page.see("#work li", "seen.limited").await;
        page.click("button", "Retry all").await;
        page.see("dialog", "(1 item)").await;
        pause("unseen").await;
        page.click("dialog button", "Retry all").await;
        page.see(".notice", "1 item will be retried").await;
        assert_eq!(saga::outcome(&class, &call).await["state"], "done");
        page.see("#work li", "unseen.limited").await;

        // Another operator retries a workflow while the user decides to terminate it.
        let arguments = json!(["stock", "flaky", 86_400_000]);
        saga::start(&class.object("order"), "checkout", arguments).await;
        let terminate = "[...found.querySelectorAll('button')].at(-1).click()";
        page.find("#work li", "order.checkout", terminate).await;
        page.see("dialog", "Terminate the workflow").await;
        assert_eq!(class.retry_work("object=order").await, 1);
        page.click("dialog button", "Terminate").await;
        page.see(".notice.bad", "has changed meanwhile").await;
        assert_eq!(class.work("object=order&kind=workflow").await.len(), 1);
    });
}
