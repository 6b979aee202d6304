//! A backup of several Raft groups is one state, so its restore has no duplicate of a unique value.

use oprc_tests::scripted::steps::{add, call, set};
use oprc_tests::scripted::{Gate, deploy, holders, put, results, spread, transact, unique_index};
use oprc_tests::{BackgroundLoad, Kind, Object, Server, eventually, run};
use oprc_types::error::Code;
use serde_json::Value;

use super::start_three_groups;

const VALUES: usize = 12;

/// Moves a value to another object. An even value moves in one transaction. An odd value is freed
/// by one write, and taken by the next write.
async fn hand_over(value: usize, from: &Object, to: &Object) {
    let take = [set("token", value), add("moves", 1)];
    let free = set("token", Value::Null);
    if value.is_multiple_of(2) {
        results(transact(from, &[free, call(to, &take)])).await;
    } else {
        results(transact(from, &[free])).await;
        results(transact(to, &take)).await;
    }
}

#[test]
#[ignore = "slow"]
fn values_that_move_between_groups_are_restored_once() {
    run(async {
        let server = start_three_groups().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = deploy(&server, &Gate::new().await, &unique_index(&["token"])).await;
        let objects = spread::<{ 3 * VALUES }>(&class).await;
        let mut load = BackgroundLoad::default();
        for (value, ring) in objects.chunks(3).map(<[_]>::to_vec).enumerate() {
            put(&ring[0], "token", value).await.ok();
            load.spawn(|stopped| async move {
                for turn in (0..).take_while(|_| !stopped.is_over()) {
                    hand_over(value, &ring[turn % 3], &ring[(turn + 1) % 3]).await;
                }
            });
        }
        eventually("the values move", || async {
            let moves = objects[3 * VALUES - 3].fields().await["moves"].as_u64();
            (moves >= Some(2)).then_some(())
        })
        .await;
        server.cli(&["backup", "create", "backups"]).await.ok();
        load.stop().await;

        let restored = Server::prepare(Kind::Embedded);
        let _logs_on_panic = restored.show_logs_on_panic();
        let data_dir = restored.data_dir();
        let data_dir = data_dir.to_str().unwrap();
        let restore = ["backup", "restore", "backups", "--data-dir", data_dir];
        server.cli(&restore).await.ok();
        restored.launch().await;
        let class = class.through(&restored.http());
        class.known().await;
        for value in 0..VALUES {
            let holders = holders(&class, "token", value).await;
            assert!((1 - value % 2..=1).contains(&holders.len()), "{holders:?}");
            if !holders.is_empty() {
                let refused = put(&class.object("late"), "token", value).await;
                refused.problem(Code::UniqueViolation);
            }
        }
    });
}
