//! The picture of the console in the guide. `scripts/console-screenshot` makes it.

use std::fs;

use oprc_tests::box_office::{self, announce, await_stopped_work, check_out, class};
use oprc_tests::{Http, WebPage, root, run};
use serde_json::json;

use crate::cli::test_server::TestServer;

const MINUTES: u32 = 60;
/// In these minutes, some cards fail.
const OUTAGE: std::ops::Range<u32> = 47..52;

/// A test server has a clock that can be advanced, so an hour of sales takes a minute.
#[test]
#[ignore = "manual: scripts/console-screenshot runs it"]
fn console_shows_an_hour_of_ticket_sales() {
    run(async {
        let project = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        box_office::write_project(project.path());
        let server = TestServer::of(project);
        let http = Http::at(server.address("url"));
        announce(&http, 10_000).await;
        for minute in 0..MINUTES {
            server
                .control("/advance", json!({ "ms": 59_000 }))
                .await
                .ok();
            sell_for_a_minute(&http, minute).await;
            server.control("/advance", json!({ "ms": 500 })).await.ok();
        }
        await_stopped_work(&http, OUTAGE.len() as u64, 2).await;

        let mut page = WebPage::open(&format!("http://{}/console", http.address())).await;
        page.see(".plotted li", "Ticket").await;
        let picture = page.screenshot(1100, 940);
        fs::write(root().join("docs/figures/console.png"), picture).unwrap();
    });
}

/// The sales have a rush in the middle of the hour.
async fn sell_for_a_minute(http: &Http, minute: u32) {
    let rush = 14_u32.saturating_sub(minute.abs_diff(28));
    let orders = 3 + rush + minute * minute % 7 / 2;
    for n in 0..orders {
        let order = format!("{minute}-{n}");
        let is_first = n == 0;
        let card = if is_first && OUTAGE.contains(&minute) {
            "offline"
        } else {
            "visa"
        };
        let customer = if is_first && minute % 25 == 12 {
            "ann.example.org"
        } else {
            "ann@example.org"
        };
        check_out(http, &order, customer, 2, card).await;
    }

    let event = class(http, "Event").object("jazz");
    for _ in 0..2 * orders + minute % 5 {
        event.invoke("left", json!([])).await.ok();
    }
    for _ in 0..rush / 4 {
        let refused = event.invoke("sell", json!(["all", 10_001])).await;
        refused.expect(422);
    }
}
