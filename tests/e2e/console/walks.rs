//! The console filters, orders, counts and sums a class that is too large for a scan.

use oprc_tests::{Kind, Server, WebPage, review_page, run};
use serde_json::json;

use crate::objects::walks::{MANY, deploy_numbers};

/// Presses the first button "Stop" as soon as it appears, so that its walk cannot end before.
const STOP_NEXT_WALK: &str = "new MutationObserver((_, observer) => {
    const stop = document.querySelector('.walk button');
    if (!stop) return;
    observer.disconnect();
    stop.click();
}).observe(document.body, { childList: true, subtree: true })";

#[test]
#[ignore = "needs Chromium"]
fn large_class_is_searched_and_summed_without_an_index() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = deploy_numbers(&server, MANY).await;
        let last = MANY - 1;
        let marked = json!({ "kind": "<b>bold</b>", "n": 9_007_199_254_740_993_u64 });
        class.object("z").put(&marked).send().await.expect(201);

        // The only match is in the second step.
        let (address, name) = (class.http.address(), &class.name);
        let url = format!("http://{address}/console#/classes/{name}/objects?where=n%3D{last}");
        let mut page = WebPage::open(&url).await;
        page.see(".objects tr", &format!("o{last}")).await;
        page.see("p", "1 object").await;
        page.click(".chip", "n=").await;
        page.see(".objects tr", "o00000").await;
        page.click("th button", "minus").await;
        page.see("th", "minus ↑").await;
        page.see(".objects tr:nth-child(2)", &format!("o{last}"))
            .await;
        page.click("button", "Show more").await;
        page.see(".objects tr", &format!("o{:05}", last - 150))
            .await;

        page.click("summary", "Group and sum").await;
        page.fill("Group by", "kind").await;
        page.fill("Of the field", "n").await;
        page.evaluate(STOP_NEXT_WALK);
        page.click("button", "Show totals").await;
        page.see(".walk:has(progress)", "Stopped").await;
        review_page(&mut page, "stopped-walk").await;
        page.see_no(".totals tr", "").await;
        page.click("button", "Continue").await;
        page.see(".totals tr", "\"<b>bold</b>\"19007199254740993")
            .await;
        for kind in 0..3 {
            let numbers = (kind..MANY).step_by(3);
            let (count, sum) = (numbers.clone().count(), numbers.sum::<u64>());
            page.see(".totals tr", &format!("{kind}{count}{sum}")).await;
        }
        page.see_no(".walk", "").await;
        review_page(&mut page, "totals").await;
    });
}
