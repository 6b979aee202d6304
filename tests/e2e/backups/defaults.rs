//! Without flags, a restore loses no archived change and repeats no effect, copies of objects name
//! the timers that they lack, and the cluster knows the age of its backups.

use std::fs;

use oprc_tests::metrics::Metrics;
use oprc_tests::{Class, Kind, Server, eventually, guests, run};
use oprc_types::clock::now_ms;
use serde_json::json;

use crate::access::authorization::{closed, key};

const DAY_MS: u64 = 86_400_000;

#[test]
fn restore_goes_to_the_end_of_the_archive() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let class = Class::deploy(&server, "Order", guests::counter(), "").await;
        let order = class.object("a");
        order.put(&json!({ "n": 1 })).send().await.expect(201);
        server.cli(&["backup", "create", "backups"]).await.ok();
        order.put(&json!({ "n": 2 })).send().await.expect(200);
        server.cli(&["backup", "archive", "backups"]).await.ok();

        let objects = [
            "backup",
            "restore-objects",
            "backups",
            &class.name,
            "--overwrite",
        ];
        let refusal = server.cli(&objects).await.fails(2);
        assert!(refusal.contains("--at TIME"), "{refusal}");
        assert_eq!(order.fields().await, json!({ "n": 2 }));
        server
            .cli(&[&objects[..], &["--backup", "latest"]].concat())
            .await
            .ok();
        assert_eq!(order.fields().await, json!({ "n": 1 }));

        let data_dir = server.data_dir().to_str().unwrap().to_owned();
        let restore = ["backup", "restore", "backups", "--data-dir", &data_dir];
        for (flags, expected) in [(&[][..], 2), (&["--backup", "latest"], 1)] {
            server.kill_host();
            fs::remove_dir_all(&data_dir).unwrap();
            server.cli(&[&restore[..], flags].concat()).await.ok();
            server.start_host();
            server.ready().await;
            assert_eq!(order.fields().await, json!({ "n": expected }));
        }
    });
}

#[test]
fn restored_objects_fire_triggers_only_on_request() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let billing = Class::deploy(&server, "Billing", guests::mailer(), "").await;
        let trigger = format!(
            "[[class.trigger]]\non = ['create', 'update']\nfield = 'total'\nvalues = true\n\
             call = {{ class = '{}', object = 'log', method = 'record' }}",
            billing.name
        );
        let class = Class::deploy(&server, "Order", guests::counter(), &trigger).await;
        let (order, log) = (class.object("a"), billing.object("log"));
        // The messages of one object arrive in order, so the last one shows that none is missing.
        let charges_up_to = async |total: u64| {
            order.put(&json!({ "total": total })).send().await.ok();
            eventually("the write is charged", || async {
                let fields = log.get().await.json()["fields"].take();
                let has_total = fields.to_string().contains(&total.to_string());
                has_total.then(|| fields["count"].clone())
            })
            .await
        };
        assert_eq!(charges_up_to(900_001).await, 1);
        let archived = server.cli(&["backup", "archive", "backups"]).await.ok();
        let (_, time) = archived.trim().rsplit_once("archived up to ").unwrap();

        order.delete().send().await.expect(204);
        let restore = [
            "backup",
            "restore-objects",
            "backups",
            &class.name,
            "--at",
            time,
        ];
        server.cli(&restore).await.ok();
        assert_eq!(order.fields().await, json!({ "total": 900_001 }));
        assert_eq!(charges_up_to(900_002).await, 2);

        let rewind = [
            "backup",
            "rewind",
            &class.name,
            "--to",
            time,
            "--backups",
            "backups",
        ];
        server.cli(&rewind).await.ok();
        assert_eq!(charges_up_to(900_003).await, 3);
        server
            .cli(&[&rewind[..], &["--fire-triggers"]].concat())
            .await
            .ok();
        assert_eq!(charges_up_to(900_004).await, 5);
    });
}

#[test]
fn skipping_triggers_needs_the_scope_deploy() {
    run(async {
        let (_server, root) = closed(Kind::Embedded).await;
        let class = Class::deploy(&root, "Order", guests::counter(), "").await;
        let path = format!("{}?skip_triggers=true", class.object("a").path());
        for (scopes, status) in [(&["write"][..], 403), (&["write", "deploy"], 201)] {
            let scopes: Vec<_> = scopes.iter().map(|scope| (*scope).to_owned()).collect();
            let (_, client) = key(&root, &scopes).await;
            let write = client.put(&path).json(&json!({ "fields": { "n": 1 } }));
            write.send().await.expect(status);
        }
    });
}

#[test]
fn export_and_restore_count_the_timers_that_they_leave_out() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let manifest = "expire_after_hours = 100";
        let class = Class::deploy(&server, "Show", guests::mailer(), manifest).await;
        let [held, idle] = ["held", "idle"].map(|id| class.object(id));
        // The expiry of an object or a field is no timer that gets lost.
        let expiring = json!({ "fields": { "n": 1 }, "expires_at_ms": { "n": now_ms() + DAY_MS } });
        class
            .http
            .put(idle.path())
            .json(&expiring)
            .send()
            .await
            .expect(201);
        let export = ["class", "export", &class.name];
        assert_eq!(server.cli(&export).await.err, "");

        for name in [json!("release"), json!(null)] {
            let message = json!([class.name, "held", "bump", "[]", DAY_MS, name]);
            held.invoke("post", message).await.ok();
        }
        for file in [&[][..], &["shows.jsonl"]] {
            let exported = server.cli(&[&export[..], file].concat()).await;
            assert!(
                exported.err.contains("leaves out 2 timers,"),
                "{exported:?}"
            );
            exported.ok();
        }

        server.cli(&["backup", "create", "backups"]).await.ok();
        let restore = ["backup", "restore-objects", "backups", &class.name];
        idle.delete().send().await.expect(204);
        let restored = server.cli(&restore).await;
        assert!(!restored.err.contains("timer"), "{restored:?}");
        held.delete().send().await.expect(204);
        let restored = server.cli(&restore).await;
        assert!(restored.err.contains("leaves out 2 timers"), "{restored:?}");
    });
}

#[test]
fn status_and_metrics_show_when_backups_stop() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let seconds = async |kind| {
            let metrics = Metrics::of(&server.http()).await;
            metrics.sum("oprc_mesh_last_backup_timestamp_seconds", &[("kind", kind)])
        };
        let status = server.cli(&["status"]).await.ok();
        assert!(status.contains("last backup: none"), "{status}");

        for (command, kind) in [("create", "backup"), ("archive", "archive")] {
            assert_eq!(seconds(kind).await, 0);
            server.cli(&["backup", command, "backups"]).await.ok();
            eventually("the metric has the time", || async {
                (seconds(kind).await > 0).then_some(())
            })
            .await;
        }
        assert!(!server.cli(&["status"]).await.err.contains("oprc backup"));

        server.kill_host();
        server.start_host();
        server.ready().await;
        let later = (2 * DAY_MS).to_string();
        let clock = [("OPRC_TEST_CLOCK_OFFSET_MS", later.as_str())];
        let status = server.cli_with(&["status"], &clock, None).await;
        assert!(status.out.contains("last backup: 2d ago"), "{status:?}");
        for warning in [
            "no backup was stored for 2d",
            "no changes were archived for 2d",
        ] {
            assert!(status.err.contains(warning), "{status:?}");
        }
    });
}
