//! The archive restores the state of each of its restore points: for a cluster, a class or an
//! object. Gaps and damage are never silent.

use std::fs;

use oprc_tests::{Class, Kind, Process, Server, eventually, guests, run};
use serde_json::{Value, json};

const OWN_LOG: &str = "grid = { partitions = 1, replicas = 1 }";

/// A restore point, and the warnings on the way to it.
struct Archived {
    time: String,
    warnings: String,
}

async fn archive(server: &Server) -> Archived {
    let archived = server.cli(&["backup", "archive", "backups"]).await;
    let warnings = archived.err.clone();
    let out = archived.ok();
    let (_, time) = out.trim().rsplit_once("archived up to ").unwrap();
    Archived {
        time: time.to_owned(),
        warnings,
    }
}

/// The lines of `oprc backup ls` with the times that can be restored.
async fn ranges(server: &Server) -> Vec<String> {
    let listing = server.cli(&["backup", "ls", "backups"]).await.out;
    let (_, ranges) = listing.split_once("can be restored:\n").unwrap_or_default();
    ranges.lines().map(|line| line.trim().to_owned()).collect()
}

fn get_at<'a>(address: &'a str, time: &'a str) -> [&'a str; 8] {
    [
        "get",
        address,
        "--at",
        time,
        "--backups",
        "backups",
        "--output",
        "json",
    ]
}

#[test]
fn objects_and_the_server_return_to_the_time_before_a_bad_write() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        archive(&server).await;
        // The backup has neither the class, nor its component, nor its log.
        let class = Class::deploy(&server, "Archived", guests::counter(), OWN_LOG).await;
        let [changed, deleted, later] = ["changed", "deleted", "later"].map(|id| class.object(id));
        let address = format!("{}/changed", class.name);
        let increment = changed.method("increment").json(&json!({ "by": 5 }));
        let once = increment.clone().header("idempotency-key", "once");
        once.clone().send().await.expect(200);
        // More than one read of a log, and one file of entries.
        let large = json!({ "text": "x".repeat(900_000) });
        deleted.put(&large).send().await.expect(201);
        for _ in 0..5 {
            deleted.put(&large).send().await.expect(200);
        }
        let document: Value = changed.get().await.expect(200).json();
        let good = archive(&server).await.time;
        changed.put(&json!({ "count": 0 })).send().await.expect(200);
        deleted.delete().send().await.expect(204);
        later.put(&json!({ "count": 1 })).send().await.expect(201);
        let bad = archive(&server).await.time;

        assert_eq!(server.cli(&get_at(&address, &good)).await.json(), document);
        let count = [
            "get",
            &address,
            "count",
            "--at",
            &bad,
            "--backups",
            "backups",
        ];
        assert_eq!(server.cli(&count).await.ok().trim(), "0");
        let rewind = [
            "backup",
            "rewind",
            &class.name,
            "--to",
            &good,
            "--backups",
            "backups",
        ];
        let rewound = server.cli(&rewind).await.ok();
        assert!(
            rewound.contains(&format!("2 objects from the state of {good}")),
            "{rewound}"
        );
        assert_eq!(changed.fields().await, json!({ "count": 5 }));
        assert_eq!(deleted.fields().await, large);
        later.get().await.expect(200);

        server.kill_host();
        fs::remove_dir_all(server.data_dir()).unwrap();
        let data_dir = server.data_dir().to_str().unwrap().to_owned();
        let restore = [
            "backup",
            "restore",
            "backups",
            "--at",
            &good,
            "--data-dir",
            &data_dir,
        ];
        server.cli(&restore).await.ok();
        server.start_host();
        server.ready().await;
        later.get().await.expect(404);
        let repeated = once.send().await.expect(200);
        assert_eq!(repeated.header("idempotency-replayed"), Some("true"));
        increment.send().await.expect(200);
        assert_eq!(changed.fields().await, json!({ "count": 10 }));

        // The new cluster has another history, which must not be added to the old one.
        let warnings = archive(&server).await.warnings;
        assert!(
            warnings.contains(&format!("gap after {bad}: this is another cluster")),
            "{warnings}"
        );
    });
}

#[test]
fn gaps_and_damage_are_reported() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        server.tune("groups", "1");
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Gap", guests::counter(), "").await;
        let object = class.object("o");
        let address = format!("{}/o", class.name);
        let before = archive(&server).await.time;
        eventually("a split begins", || async {
            (server.cli(&["cluster", "split", "default/0"]).await.code == 0).then_some(())
        })
        .await;
        eventually("the split ends", || async {
            let status = server.cli(&["status", "--output", "json"]).await.json();
            (status["groups"].as_array()?.len() == 2).then_some(())
        })
        .await;
        let warnings = archive(&server).await.warnings;
        assert!(
            warnings.contains(&format!("gap after {before}")),
            "{warnings}"
        );
        let times = ranges(&server).await;
        assert!(times.len() == 2 && times[0].ends_with(&before), "{times:?}");
        for time in ["2001-01-01", "9001-01-01"] {
            let refused = server.cli(&get_at(&address, time)).await.fails(2);
            assert!(
                refused.contains(&format!("cannot restore {time}")) && refused.contains(&times[1]),
                "{refused}"
            );
        }

        object.put(&json!({ "count": 1 })).send().await.expect(201);
        let last = archive(&server).await.time;
        let prune = ["backup", "prune-archive", "backups", "--before", &last];
        server.cli(&prune).await.ok();
        assert!(
            !ranges(&server).await[0].contains(" to "),
            "only the first backup remains"
        );
        let get = get_at(&address, &last);
        assert_eq!(server.cli(&get).await.json()["fields"]["count"], 1);
        let verify = ["backup", "verify", "backups"];
        assert!(server.cli(&verify).await.ok().contains("archive: intact"));
        for folder in ["entries", "segments"] {
            let files = fs::read_dir(server.scratch().join("backups/archive").join(folder));
            let newest = files
                .unwrap()
                .map(|file| file.unwrap().path())
                .max()
                .unwrap();
            let mut content = fs::read(&newest).unwrap();
            *content.last_mut().unwrap() ^= 1;
            fs::write(&newest, content).unwrap();
            let name = newest.file_name().unwrap().to_str().unwrap();
            for command in [&get[..], &verify] {
                let damage = server.cli(command).await.fails(1);
                assert!(
                    damage.contains(&format!("{name} is missing or damaged")),
                    "{damage}"
                );
            }
        }
    });
}

#[test]
fn following_archiver_continues_after_a_crash_of_the_server() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Followed", guests::counter(), "").await;
        let dir = server.scratch().join("backups");
        let args = [
            "backup",
            "archive",
            dir.to_str().unwrap(),
            "--follow",
            "--interval",
            "300ms",
            "--server",
            &server.url(),
        ];
        let log = server.scratch().join("archiver.log");
        let archiver = Process::spawn("archiver", &args.map(str::to_owned), &log);
        let logged = async |text| {
            eventually(text, || async {
                archiver.log().contains(text).then_some(())
            })
            .await;
        };
        logged("archived up to").await;
        server.kill_host();
        logged("archiving is tried again").await;
        server.start_host();
        server.ready().await;
        class
            .object("o")
            .put(&json!({ "count": 1 }))
            .send()
            .await
            .expect(201);
        let address = format!("{}/o", class.name);
        let object = eventually("the write is archived", || async {
            let range = ranges(&server).await.pop()?;
            let object = server
                .cli(&get_at(&address, range.rsplit(' ').next()?))
                .await;
            (object.code == 0).then(|| object.json())
        })
        .await;
        assert_eq!(object["fields"], json!({ "count": 1 }));
    });
}
