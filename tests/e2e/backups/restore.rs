//! A backup has everything that was acknowledged before it, and a new server continues with it. A
//! damaged backup is noticed.

use std::fs;

use oprc_tests::{BackgroundLoad, Class, Kind, Server, guests, run};
use oprc_types::id::Digest;
use serde_json::{Map, Value, json};

use crate::access::authorization::{closed, key};

/// The outcome of a call is stored for one day by default.
const THREE_DAYS_LATER: [(&str, &str); 1] = [("OPRC_TEST_CLOCK_OFFSET_MS", "259200000")];

#[test]
fn new_server_continues_with_a_backup() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let (_, client) = key(&root, &["write".to_owned(), "read".to_owned()]).await;
        let class = Class::deploy(&root, "Kept", guests::counter(), "")
            .await
            .through(&client);
        let by_one = json!({ "by": 1 });
        let once = class
            .object("once")
            .method("increment")
            .json(&by_one)
            .header("idempotency-key", "once");
        once.clone().send().await.expect(200);
        let busy = class.object("busy");
        busy.invoke("increment", by_one.clone()).await.expect(200);
        let mut load = BackgroundLoad::default();
        let object = busy.clone();
        let by = by_one.clone();
        load.spawn(|over| async move {
            while !over.is_over() {
                object.invoke("increment", by.clone()).await.expect(200);
            }
        });
        let token = root
            .authorization()
            .unwrap()
            .strip_prefix("Bearer ")
            .unwrap();
        let key = [("OPRC_KEY", token)];
        let create = || server.cli_with(&["backup", "create", "backups"], &key, None);
        create().await.ok();
        let count = busy.fields().await["count"].as_u64().unwrap();
        // Most pieces are those of the first backup.
        create().await.ok();
        load.stop().await;
        let complete = server.cli(&["backup", "verify", "backups"]).await.ok();
        assert_eq!(complete.matches("complete").count(), 2, "{complete}");

        server.kill_host();
        fs::remove_dir_all(server.data_dir()).unwrap();
        let data_dir = server.data_dir().to_str().unwrap().to_owned();
        let restore = ["backup", "restore", "backups", "--data-dir", &data_dir];
        server
            .cli_with(&restore, &THREE_DAYS_LATER, None)
            .await
            .ok();
        server.start_host_with(&THREE_DAYS_LATER);
        server.ready().await;
        assert!(busy.fields().await["count"].as_u64().unwrap() >= count);
        assert_eq!(
            once.send().await.expect(200).header("idempotency-replayed"),
            Some("true")
        );
        busy.invoke("increment", by_one).await.expect(200);

        let component = Digest::of(&guests::counter()).to_string();
        fs::write(
            server.scratch().join("backups/pieces").join(&component),
            "damaged",
        )
        .unwrap();
        let damage = server.cli(&["backup", "verify", "backups"]).await.fails(1);
        assert!(damage.contains(&component), "{damage}");
        let restore = ["backup", "restore", "backups", "--data-dir", "other"];
        let damage = server.cli(&restore).await.fails(1);
        assert!(damage.contains(&component), "{damage}");
        let interrupted = server.cli(&restore).await.fails(1);
        assert!(
            interrupted.contains("delete the directory"),
            "{interrupted}"
        );
    });
}

#[test]
fn etag_of_a_lost_write_matches_no_write_after_a_restore() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Tagged", guests::prober(), "").await;
        let object = class.object("o");
        let put = |n: usize| object.put(&json!({ "n": n }));
        put(0).send().await.expect(201);
        server.cli(&["backup", "create", "backups"]).await.ok();
        let written = put(1).send().await.expect(200);
        let mut lost = vec![written.header("etag").unwrap().to_owned()];

        // The second restore loses the writes that followed the first restore.
        for n in [2, 3] {
            server.kill_host();
            fs::remove_dir_all(server.data_dir()).unwrap();
            let data_dir = server.data_dir().to_str().unwrap().to_owned();
            let restore = ["backup", "restore", "backups", "--data-dir", &data_dir];
            server.cli(&restore).await.ok();
            server.start_host_with(&[]);
            server.ready().await;

            let written = put(n).send().await.expect(200);
            assert_eq!(written.json()["version"], 2, "as that of each lost write");
            let path = format!("/api/v1/classes/{}/objects/o", class.name);
            let get = |etag: &str| class.http.get(&path).header("if-none-match", etag);
            for etag in &lost {
                put(9).header("if-match", etag).send().await.expect(412);
                get(etag).send().await.expect(200);
            }
            let etag = written.header("etag").unwrap().to_owned();
            get(&etag).send().await.expect(304);
            put(n).header("if-match", &etag).send().await.expect(200);
            lost.push(etag);
        }
    });
}

/// More than a client can read as a whole, so it is restored in several commits.
const MANY_FIELDS: usize = 1_200;

#[test]
fn single_objects_are_restored_into_a_running_server() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Restored", guests::prober(), "").await;
        let [deleted, changed, large] = ["deleted", "changed", "large"].map(|id| class.object(id));
        let fields = json!({ "n": 1, "bytes": { "$base64": "/wA=" } });
        deleted.put(&fields).send().await.expect(201);
        changed.put(&json!({ "n": 1 })).send().await.expect(201);
        let many: Map<String, Value> = (0..MANY_FIELDS)
            .map(|n| (format!("f{n:04}"), json!(n)))
            .collect();
        large.put(&Value::Object(many)).send().await.expect(201);
        server.cli(&["backup", "create", "backups"]).await.ok();
        deleted.delete().send().await.expect(204);
        large.delete().send().await.expect(204);
        changed.put(&json!({ "n": 2 })).send().await.expect(200);

        let address = |id: &str| format!("{}/{id}", class.name);
        let restore = ["backup", "restore-objects", "backups"];
        server
            .cli(&[&restore[..], &[address("deleted").as_str()]].concat())
            .await
            .ok();
        assert_eq!(deleted.fields().await, fields);
        large.get().await.expect(404);

        // objects that exist are not changed unless a flag says so
        let refused = server
            .cli(&[&restore[..], &[class.name.as_str()]].concat())
            .await;
        assert!(refused.out.contains("restored 1 object "), "{refused:?}");
        let refused = refused.fails(1);
        assert!(
            refused.contains("2 objects exist") && refused.contains("--overwrite"),
            "{refused}"
        );
        assert_eq!(changed.fields().await, json!({ "n": 2 }));
        let last = format!("f{:04}", MANY_FIELDS - 1);
        let value = large.field("GET", &last).send().await.expect(200).body;
        assert_eq!(value, (MANY_FIELDS - 1).to_string());
        server
            .cli(&[&restore[..], &[address("changed").as_str(), "--overwrite"]].concat())
            .await
            .ok();
        assert_eq!(changed.fields().await, json!({ "n": 1 }));

        let absent = server
            .cli(&[&restore[..], &[address("absent").as_str()]].concat())
            .await
            .fails(2);
        assert!(absent.contains(&address("absent")), "{absent}");

        // an object that exceeds a limit does not stop the others
        let limited = class.redeploy(guests::prober(), "[class.limits]\nwrite_keys = 10");
        limited.await.expect(201);
        deleted.delete().send().await.expect(204);
        let partly = server
            .cli(&[&restore[..], &[class.name.as_str(), "--overwrite"]].concat())
            .await;
        assert!(partly.out.contains("restored 2 objects "), "{partly:?}");
        let errors = partly.fails(1);
        let reported = format!("cannot restore {}", address("large"));
        assert_eq!(errors.matches(&reported).count(), 1, "{errors}");
        assert!(errors.contains("1 of the objects"), "{errors}");
        assert_eq!(deleted.fields().await, fields);
    });
}
