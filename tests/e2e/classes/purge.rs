//! A purge concerns its own class only, also if the host crashes and replays its log: messages of
//! other classes arrive once.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use futures::future::join_all;
use oprc_tests::{Class, Kind, Server, eventually, guests, run};
use serde_json::json;

/// Messages of the purged class to each receiver, before the purge.
const OLD_MESSAGES: u64 = 400;
const RECEIVERS: [&str; 3] = ["r0", "r1", "r2"];
/// With this number, some are in the partition of the purged class's object, and some receivers in
/// another one.
const SENDERS: u64 = 160;
/// Starts from the same copy of the crashed directory. Each of them replays the log with other
/// delays.
const STARTS: u64 = 8;

#[test]
#[ignore = "slow"]
fn messages_of_other_classes_arrive_after_a_purge_and_a_replay() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let old = Class::deploy(&server, "Old", guests::mailer(), "").await;
        let new = Class::deploy(&server, "New", guests::mailer(), "").await;
        for n in 0..OLD_MESSAGES {
            join_all(RECEIVERS.map(|receiver| post(&old, "s", &new, receiver))).await;
            if n % 25 == 0 {
                // creations and deletions, whose replay depends on the state before them
                old.object("x").put(&json!({ "a": 1 })).send().await.ok();
                old.object("x").delete().send().await.ok();
            }
        }
        received(&new, [OLD_MESSAGES; 3]).await;
        server.cli(&["rm", &old.name, "--purge"]).await.ok();
        server.kill_host();
        let crashed = server.scratch().join("crashed");
        copy(&server.data_dir(), &crashed);
        for start in 0..STARTS {
            std::fs::remove_dir_all(server.data_dir()).unwrap();
            copy(&crashed, &server.data_dir());
            server.start_host();
            // a pause at another moment of the replay each time
            tokio::time::sleep(Duration::from_millis(60 + 40 * start)).await;
            server.signal_host("STOP");
            tokio::time::sleep(Duration::from_millis(250)).await;
            server.signal_host("CONT");
            server.ready().await;
            let before = join_all(RECEIVERS.map(|receiver| count(&new, receiver))).await;
            for n in 0..SENDERS {
                let sender = format!("t{n}");
                join_all(RECEIVERS.map(|receiver| post(&new, &sender, &new, receiver))).await;
            }
            let expected: Vec<u64> = before.iter().map(|count| count + SENDERS).collect();
            received(&new, expected.try_into().unwrap()).await;
            server.kill_host();
        }
    });
}

async fn post(class: &Class, sender: &str, to: &Class, receiver: &str) {
    let arguments = json!({
        "class": to.name, "id": receiver, "method": "note", "payload": "{\"n\": 1}", "delay": 0, "key": null,
    });
    class
        .object(sender)
        .invoke("post", arguments)
        .await
        .expect(204);
}

async fn count(class: &Class, receiver: &str) -> u64 {
    class
        .object(receiver)
        .invoke("count", json!({}))
        .await
        .expect(200)
        .json()
        .as_u64()
        .unwrap()
}

/// Waits until the receivers have run exactly this number of messages.
async fn received(class: &Class, expected: [u64; 3]) {
    for (receiver, expected) in RECEIVERS.into_iter().zip(expected) {
        eventually(
            &format!("{receiver} has run {expected} messages"),
            || async {
                let count = count(class, receiver).await;
                assert!(
                    count <= expected,
                    "{receiver} has run {count} messages of {expected}"
                );
                (count == expected).then_some(())
            },
        )
        .await;
    }
}

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp")
        .arg("--archive")
        .arg(from)
        .arg(to)
        .status()
        .unwrap();
    assert!(copied.success());
}
