//! The console with JWTs on three hosts, while a host is killed.

use oprc_tests::jwt_issuer::{AUDIENCE, ISSUER, JwtIssuer, KeyServer, claims};
use oprc_tests::{
    Class, Cluster, Flow, Object, Party, Plan, Proxy, WebPage, eventually, free_port, guests, run,
};
use serde_json::json;

/// The gateway accepts a token for this long after its expiry.
const LEEWAY_SECONDS: i64 = 30;

#[test]
#[ignore = "needs Chromium"]
fn user_with_a_jwt_calls_once_and_edits_while_the_leader_is_killed() {
    run(async {
        let issuer = JwtIssuer::new("a");
        let port = free_port();
        let _keys = KeyServer::start(port, &[&issuer]).await;
        let administrator = issuer.token("ann", "oprc:admin");
        let plan = Plan::of(3).token(&administrator).gateway_args(&[
            "--auth",
            &format!("--jwt-jwks=http://127.0.0.1:{port}/keys"),
            &format!("--jwt-issuer={ISSUER}"),
            &format!("--jwt-audience={AUDIENCE}"),
            "--jwt-scopes-claim=scope",
        ]);
        let cluster = plan.start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster.gateway(0), "Watched", guests::counter(), "").await;
        let alice = class.object("alice");
        alice.invoke("increment", json!({ "by": 1 })).await.ok();

        let link = Proxy::to(class.http.address().port()).await;
        let object_page = format!("#/classes/{}/objects/alice", class.name);
        let address = format!("http://127.0.0.1:{}/console{object_page}", link.port);
        let mut page = WebPage::open(&address).await;
        sign_in(&mut page, &administrator).await;
        page.see(".fields pre", "1").await;
        page.visit("#/grids").await;
        let has_three = "if (found.control.value !== '3') return false";
        page.find("label", "Replicas", has_three).await;
        page.visit(&object_page).await;
        page.see(".events li", "Version 1").await;

        call_loses_its_response_and_its_leader(&mut page, &cluster, &link, &alice).await;
        alice.invoke("increment", json!({ "by": 100 })).await.ok();
        page.see(".events li", "Version 3").await;
        page.see(".fields pre", "141").await;
        page.click("button[aria-label='Edit count']", "").await;
        page.see_focus("New value of count").await;
        page.type_text("7");
        page.click(".fields button", "Save").await;
        page.see(".events li", "Version 4").await;
        assert_eq!(alice.fields().await, json!({ "count": 7 }));

        page.visit("#/cluster").await;
        page.see(".numbers", "2 of 3").await;
        page.see_no(".answer.good", "No alerts").await;

        // The next user may only read, with a token that expires while the page is open.
        page.visit(&object_page).await;
        page.click("button", "Sign out").await;
        let scope = format!("oprc:read:{}", class.name);
        let short_lived = issuer.sign(&claims("bob", &scope, 8 - LEEWAY_SECONDS));
        sign_in(&mut page, &short_lived).await;
        page.see(".fields pre", "7").await;
        page.see_no("button[aria-label='Edit count']", "").await;
        page.see("main", "your token has expired").await;
        sign_in(&mut page, &issuer.token("bob", &scope)).await;
        page.see(".fields pre", "7").await;
    });
}

async fn sign_in(page: &mut WebPage, token: &str) {
    page.see("h1", "Sign in").await;
    page.fill("Key", token).await;
    page.click("button", "Sign in").await;
}

/// The retry of the page reaches a new leader, which returns the stored outcome.
async fn call_loses_its_response_and_its_leader(
    page: &mut WebPage,
    cluster: &Cluster,
    link: &Proxy,
    alice: &Object,
) {
    let leader = cluster.leader_of(&alice.class.name, "alice").await;
    page.click("summary", "increment").await;
    page.fill("by", "40").await;
    link.hold(Flow::Back, true);
    page.click("details[open] button", "Call").await;
    eventually("the call has run", || async {
        (alice.fields().await == json!({ "count": 41 })).then_some(())
    })
    .await;

    cluster.kill(Party::Host(leader));
    link.cut();
    link.heal();
    page.see("details .answer.good", "41").await;
    page.see("details .answer.good", "stored result").await;
    assert_eq!(alice.fields().await, json!({ "count": 41 }));
}
