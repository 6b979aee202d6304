//! An export of a class whose partitions are in several groups.

use futures::future::{join, join_all};
use oprc_tests::scripted::steps::{add, call};
use oprc_tests::scripted::{Gate, deploy, spread, transact};
use oprc_tests::{Plan, run};
use serde_json::{Value, json};

#[test]
fn pages_of_several_groups_have_each_object_once_in_id_order() {
    run(async {
        let cluster = Plan::of(1).groups("3").start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = deploy(&cluster, &Gate::new().await, "").await;
        // Three pages, with small objects, large objects, and objects without a line.
        let line = |n: usize| {
            let bytes = if n == 50 {
                70_000
            } else {
                [10, 3_000, 30_000][n % 3]
            };
            let fields = json!({ "even": n.is_multiple_of(2), "text": "x".repeat(bytes) });
            json!({ "id": format!("o{n:03}"), "state_version": 1, "fields": fields })
        };
        let lines: Vec<Value> = (0..240).map(line).collect();
        let put = async |line: &Value| {
            let object = class.object(line["id"].as_str().unwrap());
            object.put(&line["fields"]).send().await.ok();
        };
        for lines in lines.chunks(16) {
            join_all(lines.iter().map(put)).await;
        }

        for (conditions, step) in [(&[][..], 1), (&["--where", "even=true"], 2)] {
            let command = [&["class", "export", &class.name], conditions].concat();
            let text = cluster.cli(&command).await.ok();
            let exported: Vec<Value> = text.lines().map(|it| it.parse().unwrap()).collect();
            let expected = lines.iter().step_by(step);
            assert!(exported.iter().eq(expected), "{conditions:?}");
        }
    });
}

/// Each transaction counts in one group, and creates an object in another group. The count is
/// visible before the other group has learnt the decision.
#[test]
fn page_lacks_no_object_of_a_transaction_that_a_client_has_seen() {
    run(async {
        let cluster = Plan::of(1).groups("3").start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = deploy(&cluster, &Gate::new().await, "").await;
        let [counter, created @ ..] = spread::<40>(&class).await;
        counter.put(&json!({ "n": 0 })).send().await.ok();

        let transactions = async {
            for object in &created {
                let steps = [add("n", 1), call(object, &[add("n", 1)])];
                transact(&counter, &steps).send().await.ok();
            }
        };
        let exports = async {
            let mut seen = 0;
            while seen < created.len() {
                seen = counter.fields().await["n"].as_u64().unwrap() as usize;
                let post = class.http.post(format!("{}/export", class.path()));
                let page = post.json(&json!({})).send().await.expect(200).json();
                let items = page["items"].as_array().unwrap();
                for object in &created[..seen] {
                    let is_item = |item: &Value| *item == object.id || item["id"] == object.id;
                    assert!(items.iter().any(is_item), "{} in {page}", object.id);
                }
            }
        };
        join(transactions, exports).await;
    });
}
