//! The labels of hosts, and the forms for grids.

use oprc_tests::{Kind, Server, WebPage, review_page, run};
use serde_json::json;

#[test]
#[ignore = "needs Chromium"]
fn grid_is_created_moved_and_removed() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        server.set_ingress_args(&["--reserved-for", "tenant=acme", "--label", "disk=ssd"]);
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();

        let mut page = WebPage::open(&format!(
            "http://{}/console#/cluster",
            server.http().address()
        ))
        .await;
        page.see(".labels", "disk=ssd").await;
        page.see(".labels", "reserved for tenant=acme").await;
        review_page(&mut page, "labels").await;

        page.visit("#/grids").await;
        page.fill("Name", "acme").await;
        page.fill("Selector", "tenant=acme").await;
        page.fill("Classes", "Acme* Billing").await;
        // The cluster has one host, so the default is one replica.
        page.click("button", "Create").await;
        page.see(".notice", "in its manifest").await;
        page.see("td", "Acme*, Billing").await;

        page.click("td a", "acme").await;
        page.see("h1", "Grid acme").await;
        page.fill("Replicas", "3").await;
        page.click("button", "Save").await;
        page.see(".answer.bad", "needs 3 replicas").await;
        page.fill("Replicas", "1").await;

        // The form would undo the change of another administrator.
        let (http, grid) = (server.http(), "/api/v1/cluster/grids/acme");
        let theirs = json!({ "classes": ["Theirs"] });
        http.patch(grid).json(&theirs).send().await.expect(200);
        page.click("button", "Save").await;
        page.see(".answer.bad", "changed meanwhile").await;
        page.see("dd", "Theirs").await;

        page.fill("Selector", "tenant=acme, disk=ssd").await;
        page.click("button", "Save").await;
        page.click("dialog button", "Move").await;
        page.see(".notice", "acme has changed").await;
        page.visit("#/grids").await;
        page.see("td", "disk=ssd, tenant=acme").await;

        page.visit("#/grids/acme").await;
        page.click("button", "Remove").await;
        page.click("dialog button", "Remove").await;
        page.see(".empty", "There are no grids").await;
    });
}
