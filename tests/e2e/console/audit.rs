//! The search in the audit log, and the listings that a key may not read.

use oprc_tests::{Class, Http, Kind, WebPage, guests, run};
use serde_json::json;

use crate::access::authorization::{closed, key};

/// Opens the audit log with the key of `client`.
async fn sign_in(client: &Http) -> WebPage {
    let mut page = WebPage::open(&format!("http://{}/console#/audit", client.address())).await;
    let token = client.authorization().unwrap().strip_prefix("Bearer ");
    page.fill("Key", token.unwrap()).await;
    page.click("button", "Sign in").await;
    page
}

#[test]
#[ignore = "needs Chromium"]
fn audit_log_finds_a_client_by_its_name_and_other_keys_are_told_what_they_lack() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let index = "[[class.index]]\nname = \"by-count\"\nfields = [\"count\"]";
        let class = Class::deploy(&root, "Audited", guests::counter(), index).await;
        let (name, other) = key(&root, &["admin".to_owned()]).await;
        let fields = json!({ "count": 1 });
        // With the deployment, `root` has more records than fit on a page.
        for number in 0..100 {
            let object = class.object(format!("o{number}"));
            object.put(&fields).send().await.expect(201);
        }
        let foreign = class.through(&other).object("foreign");
        foreign.put(&fields).send().await.expect(201);

        let mut page = sign_in(&root).await;
        page.see("main li", "/foreign").await;
        page.see("main li time", " UTC").await;
        page.fill("Client", &format!("key:{name}")).await;
        page.click("button", "Search").await;
        page.see("main li:only-child", "/foreign").await;
        page.fill("Client", "root").await;
        page.click("button", "Search").await;
        page.see("main li:first-child", "/o99").await;
        page.click("button", "Show more").await;
        page.see("main li", &format!("deploy {}", class.name)).await;
        page.see_no("main li", "/foreign").await;
        page.see_no("button:not([hidden])", "Show more").await;
        drop(page);

        let (_, caller) = key(&root, &[format!("call:{}", class.name)]).await;
        let mut page = sign_in(&caller).await;
        page.see(".answer", "scope admin").await;
        for (part, scope) in [
            ("objects", "scope read"),
            ("indexes", "scope read"),
            ("calls", "scope read"),
            ("logs", "scope deploy"),
            ("failed-calls", "scope deploy"),
        ] {
            let address = format!("#/classes/{}/{part}", class.name);
            page.visit(&address).await;
            page.see(".answer", scope).await;
            page.see_no(".empty", "").await;
        }
    });
}
