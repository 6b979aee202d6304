//! The picture of the console in README.md. `scripts/console-screenshot` makes it.

use std::fs;

use oprc_tests::{Class, Kind, Server, WebPage, guests, root, run};
use serde_json::json;

#[test]
#[ignore = "manual: scripts/console-screenshot runs it"]
fn console_shows_an_account() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class {
            http: server.http(),
            name: "Account".to_owned(),
        };
        let manifest =
            "[class]\nname = \"Account\"\nreadonly = [\"balance\"]\natomic = [\"transfer\"]";
        class
            .upload(guests::account(), Some(manifest))
            .send()
            .await
            .expect(201);
        class
            .object("alice")
            .invoke("deposit", json!({ "amount": 100 }))
            .await
            .expect(200);
        let address = format!(
            "http://{}/console#/classes/Account/objects/alice",
            class.http.address()
        );
        let mut page = WebPage::open(&address).await;
        page.see(".fields li", "100").await;
        page.click("summary", "deposit").await;
        page.fill("amount", "25").await;
        page.click("details[open] button", "Call").await;
        page.see("details[open] .answer", "125").await;
        page.see(".fields li", "125").await;
        page.see(".events li", "Version 2").await;
        page.evaluate("document.getAnimations().forEach((animation) => animation.finish())");
        fs::write(
            root().join("docs/figures/console.png"),
            page.screenshot(1100, 725),
        )
        .unwrap();
    });
}
