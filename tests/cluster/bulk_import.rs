//! An import writes each object once: across a failover, and before an upgrade is finalised.

use std::fmt::Write as _;

use oprc_tests::{Class, Cluster, Party, Plan, eventually, guests, run};
use oprc_types::version::NEWEST_VARIABLE;

/// Imports `count` new objects with `--overwrite`, so that a repeated write would show as a
/// version.
async fn import(cluster: &Cluster, class: &Class, count: usize) {
    let mut text = String::new();
    for n in 0..count {
        writeln!(text, r#"{{"id":"o{n}","fields":{{"n":{n}}}}}"#).unwrap();
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    let path = file.path().to_str().unwrap();
    let command = ["class", "import", &class.name, path, "--overwrite"];
    let report = cluster.cli(&command).await.ok();
    assert!(
        report.contains(&format!("imported {count} objects")),
        "{report}"
    );
}

async fn assert_written_once(class: &Class, count: usize) {
    let mut found = 0;
    let mut query = String::new();
    loop {
        let path = format!("{}/objects?limit=1000{query}", class.path());
        let page = class.http.get(path).send().await.ok().json();
        for item in page["items"].as_array().unwrap() {
            assert_eq!(item["version"], 1, "{item}");
            found += 1;
        }
        let Some(next) = page["next"].as_str() else {
            return assert_eq!(found, count);
        };
        query = format!("&cursor={next}");
    }
}

#[test]
#[ignore = "merge: a cluster"]
fn import_outlasts_the_kill_of_a_leader() {
    const OBJECTS: usize = 10_000;
    run(async {
        let cluster = Plan::of(3).groups("4").start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Imported", guests::counter(), "").await;
        let leader = cluster.leader_of(&class.name, "o0").await;
        let kill = async {
            eventually("the import has begun", || async {
                (class.object("o0").get().await.status == 200).then_some(())
            })
            .await;
            cluster.kill(Party::Host(leader));
        };
        tokio::join!(import(&cluster, &class, OBJECTS), kill);
        assert_written_once(&class, OBJECTS).await;
    });
}

#[test]
#[ignore = "merge: a cluster"]
fn import_works_with_hosts_of_the_last_release() {
    run(async {
        let cluster = Plan::of(1).host_env(0, NEWEST_VARIABLE, "32").start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Imported", guests::counter(), "").await;
        import(&cluster, &class, 300).await;
        assert_written_once(&class, 300).await;
    });
}
