//! `oprc logs`, `oprc work ls` and `oprc status` show a whole project.

use oprc_tests::box_office::{self, announce, await_stopped_work, check_out, class};
use oprc_tests::{Class, Kind, Server, guests, run, saga};
use serde_json::{Value, json};

/// The lines of a text that have all these parts.
fn lines_with(text: &str, parts: &[&str]) -> usize {
    let has_all = |line: &&str| parts.iter().all(|part| line.contains(part));
    text.lines().filter(has_all).count()
}

#[test]
fn failures_across_classes_are_in_one_log_and_one_list() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let http = server.http();
        let other = Class::deploy(&server, "Other", guests::prober(), "").await;
        let said = json!({ "out": "of another project", "err": "" });
        other.object("a").invoke("say", said).await.ok();
        let without_manifest = server.cli(&["logs"]).await.ok();
        let origin = format!("{}/a.say", other.name);
        assert!(without_manifest.contains(&origin), "{without_manifest}");

        box_office::deploy(&server).await;
        announce(&http, 5).await;
        check_out(&http, "paused", "ann@example.org", 1, "offline").await;
        check_out(&http, "unsent", "ben", 1, "visa").await;
        let too_large = check_out(&http, "large", "cy@example.org", 9, "visa").await;
        saga::outcome(&class(&http, "Order"), &too_large).await;
        await_stopped_work(&http, 1, 1).await;

        // The steps have failed in other classes.
        let log = server.cli(&["logs", "Order"]).await.ok();
        for parts in [
            ["paused.checkout", "`charge` failed in attempt 1:", "503"],
            ["paused.checkout", "attempt 2, and is paused:", "503"],
            ["large.checkout", "`reserve` failed:", "sold out"],
        ] {
            assert_eq!(lines_with(&log, &parts), 1, "{parts:?} in {log}");
        }

        let log = server.cli(&["logs"]).await.ok();
        for origin in ["Event/jazz.sell", "Order/paused.", "Ticket/unsent.send"] {
            assert!(log.contains(origin), "{log}");
        }
        assert!(!log.contains(&other.name), "{log}");
        let all = server.cli(&["logs", "--output", "json"]).await.json();
        let all = all["items"].as_array().unwrap();
        assert!(all.is_sorted_by_key(|line| line["time_us"].as_u64()));
        let newest = server.cli(&["logs", "--tail=2", "--output=json"]).await;
        assert_eq!(newest.json()["items"], json!(all[all.len() - 2..]));

        let table = server.cli(&["work", "ls"]).await.ok();
        for parts in [
            ["Order/paused.checkout", "paused at charge"],
            ["Ticket/unsent.send", "dead-letter"],
        ] {
            assert_eq!(lines_with(&table, &parts), 1, "{table}");
        }
        let paused = ["work", "ls", "--state=paused", "--output=json"];
        let paused = server.cli(&paused).await.json();
        let items = paused["items"].as_array().unwrap().iter();
        let found: Value = items.map(|it| json!([it["class"], it["object"]])).collect();
        assert_eq!(found, json!([["Order", "paused"]]));

        let status = server.cli(&["status"]).await.ok();
        for line in ["Order has 1 paused workflow", "Ticket has 1 dead letter"] {
            assert!(status.contains(line), "{status}");
        }
        let cancel = ["work", "cancel", "Order/paused", "--force"];
        server.cli(&cancel).await.ok();
        server.cli(&["work", "purge", "Ticket"]).await.ok();
        await_stopped_work(&http, 0, 0).await;
        let status = server.cli(&["status"]).await.ok();
        assert!(!status.contains("oprc work"), "{status}");
    });
}
