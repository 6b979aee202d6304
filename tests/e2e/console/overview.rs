//! The first page of the console says that all is well only if it has read so, and an expired
//! token leads to the sign-in.

use oprc_tests::box_office::{self, announce, await_stopped_work, check_out, class};
use oprc_tests::jwt_issuer::{AUDIENCE, ISSUER, JwtIssuer, claims, key_set};
use oprc_tests::{Class, Kind, Proxy, Server, WebPage, guests, review_page, run, saga};
use serde_json::json;

use super::releases::rebuilt_box_office;
use crate::access::authorization::close;

async fn sign_in(page: &mut WebPage, token: &str) {
    page.fill("Key", token).await;
    page.click("button", "Sign in").await;
}

#[test]
#[ignore = "needs Chromium"]
fn pages_say_what_a_token_cannot_see_and_when_it_has_expired() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        let issuer = JwtIssuer::new("one");
        let keys = server.scratch().join("keys.json");
        std::fs::write(&keys, key_set(&[&issuer]).to_string()).unwrap();
        let args = [
            "--jwt-jwks",
            keys.to_str().unwrap(),
            "--jwt-issuer",
            ISSUER,
            "--jwt-audience",
            AUDIENCE,
            "--jwt-scopes-claim=scope",
        ];
        let root = close(&server, &args).await;
        let stuck = saga::deploy(&root, "").await;
        let calm = Class::deploy(&root, "Calm", guests::counter(), "").await;
        saga::start(&stuck.object("a"), "limited", json!(["bug", 1, 60_000])).await;

        let mut page = WebPage::open(&format!("{}/console", server.url())).await;
        sign_in(&mut page, &issuer.token("ann", "oprc:metrics")).await;
        page.see(".answer.warning", "This key can read no class")
            .await;
        page.see_no(".answer.good, .numbers", "").await;
        review_page(&mut page, "overview-without-read").await;
        page.visit("#/classes").await;
        page.see(".empty", "No class that this key can see").await;

        page.click("button", "Sign out").await;
        let scope = format!("oprc:read:{}", calm.name);
        sign_in(&mut page, &issuer.token("ann", &scope)).await;
        page.see("h1", "Classes").await;
        page.visit("#/").await;
        let only = format!("only these classes: {}.", calm.name);
        page.see(".answer", &only).await;
        page.see(".answer.good", "In these classes, no work").await;
        page.see(".empty", "need the scope admin").await;

        page.click("button", "Sign out").await;
        sign_in(&mut page, &issuer.token("ann", "oprc:read")).await;
        page.click("a", "1 paused workflow").await;
        page.see("#work li", "this edition has a bug").await;
        page.see_no("#work li button", "").await;
        page.click("#work a", "Configuration of").await;
        page.see("nav.tabs ~ .answer.bad", "deploy").await;
        page.click("nav.tabs a", "Work").await;
        page.see("#work li", "a.limited").await;

        // The next read of the open page has a token whose time is over.
        let expired = issuer.sign(&claims("ann", "oprc:read", -3600));
        page.evaluate(&format!("sessionStorage.setItem('oprc-key', '{expired}')"));
        page.see("h1", "Sign in").await;
        page.see("[role=alert]", "You are signed out").await;
        sign_in(&mut page, &expired).await;
        page.see("[role=alert]", "the token is invalid").await;
        sign_in(&mut page, &issuer.token("ann", "oprc:admin")).await;
        page.see("#work li button", "Retry").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn overview_shows_the_latest_reason_and_no_outdated_all_clear() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let http = server.http();
        box_office::deploy(&server).await;
        announce(&http, 5).await;
        let proxy = Proxy::to(http.address().port()).await;
        let mut page = WebPage::open(&format!("http://127.0.0.1:{}/console", proxy.port)).await;
        page.see(".answer.good", "No work is stopped").await;

        proxy.close();
        check_out(&http, "1", "ann@example.org", 1, "offline").await;
        page.see(".state", "Not updated since").await;
        page.see_no(".answer.good", "").await;
        await_stopped_work(&http, 1, 0).await;
        proxy.heal();
        page.see(".reason", "status 503").await;

        // Without the proxy, the page cannot see the workflow leave its pause.
        proxy.close();
        let component = server.scratch().join("box_office.wasm");
        std::fs::write(component, rebuilt_box_office()).unwrap();
        server.cli(&["deploy"]).await.ok();
        assert_eq!(class(&http, "Order").retry_work("").await, 1);
        await_stopped_work(&http, 1, 0).await;
        proxy.heal();
        page.see(".reason", "status 401").await;

        // The step fails in another class, whose configuration may be the cause.
        page.click("a", "1 paused workflow").await;
        page.click("a", "Timeline").await;
        page.click("a", "Configuration of Payment").await;
        page.see("h1", "Payment").await;
        page.see("#work li", "1.checkout").await;
    });
}
