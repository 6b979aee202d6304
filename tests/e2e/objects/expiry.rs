//! An object of a class with `expire_after_hours` is deleted like by a client, and not before that
//! time has passed since its last write. A field is deleted after the time that `fields.expire` has
//! set.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use oprc_tests::metrics::Metrics;
use oprc_tests::{Class, Kind, Object, Server, eventually, guests, run};
use oprc_types::error::Code;
use serde_json::{Map, json};

async fn is_deleted(object: &Object) {
    eventually("the object is deleted", || async {
        (object.get().await.status == 404).then_some(())
    })
    .await;
}

#[test]
fn object_is_deleted_after_its_last_write() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        server.launch().await;
        let audit = Class::deploy(&server, "Audit", guests::mailer(), "").await;
        let manifest = format!(
            "expire_after_hours = 1\n[[class.trigger]]\non = [\"delete\"]\nfield = \"n\"\nvalues = true\n\
             call = {{ class = \"{}\", object = \"log\", method = \"record\" }}",
            audit.name
        );
        let class = Class::deploy(&server, "Session", guests::mailer(), &manifest).await;
        let [old, used] = ["old", "used"].map(|id| class.object(id));
        for object in [&old, &used] {
            object.invoke("bump", json!([])).await.expect(204);
        }
        let timers = class
            .http
            .get(format!(
                "{}/work?kind=timer&object={}",
                class.path(),
                old.id
            ))
            .send()
            .await
            .expect(200)
            .json();
        assert_eq!(timers["items"], json!([]), "its own timers only");

        // the timers are due after two hours
        server.restart_ahead(Duration::from_mins(90)).await;
        used.invoke("bump", json!([])).await.expect(204);
        server.restart_ahead(Duration::from_mins(150)).await;
        is_deleted(&old).await;
        let log = eventually("the trigger has fired", || async {
            let reply = audit.object("log").get().await;
            (reply.status == 200).then(|| reply.json()["fields"].take())
        })
        .await;
        assert_eq!(
            (&log["count"], &log["event/000001"]["$text"]),
            (&json!(1), &json!("old delete n v0 1 - -"))
        );
        assert_eq!(used.fields().await["n"], 2, "it was written an hour ago");
        server.restart_ahead(Duration::from_hours(4)).await;
        is_deleted(&used).await;
        used.get().await.problem(Code::NotFound);
    });
}

#[test]
fn field_is_deleted_after_its_last_time() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        server.launch().await;
        let class = Class::deploy(&server, "Token", guests::mailer(), "").await;
        let object = class.object("a");
        object.invoke("bump", json!([])).await.expect(204);
        object.invoke("note", json!([7])).await.expect(204);
        let hour_ms = 3_600_000;
        for (field, after) in [
            ("count", json!(hour_ms)),
            ("count", json!(null)),
            ("n", json!(hour_ms)),
            ("n", json!(100 * hour_ms)),
            ("note/000001", json!(hour_ms + 1)),
        ] {
            object
                .invoke("expire", json!([field, after]))
                .await
                .expect(204);
        }
        let timers = class
            .http
            .get(format!(
                "{}/work?kind=timer&object={}",
                class.path(),
                object.id
            ))
            .send()
            .await
            .expect(200)
            .json();
        assert_eq!(timers["items"], json!([]), "its own timers only");
        assert_eq!(object.fields().await["note/000001"], 7);

        let version = object.version().await;
        server.restart_ahead(Duration::from_mins(90)).await;
        // the messages of the timers run in the order of their times, so this field is the last one
        eventually("the field is deleted", || async {
            (object.version().await > version).then_some(())
        })
        .await;
        assert_eq!(object.fields().await, json!({ "count": 1, "n": 1 }));
    });
}

#[test]
fn expiry_of_a_purged_class_deletes_nothing_in_the_next_class() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        server.launch().await;
        let manifest = "expire_after_hours = 1";
        let class = Class::deploy(&server, "Token", guests::mailer(), manifest).await;
        let object = class.object("a");
        object.invoke("bump", json!([])).await.expect(204);
        object
            .invoke("expire", json!(["n", 3_600_000]))
            .await
            .expect(204);
        server.cli(&["rm", &class.name]).await.ok();
        server.restart_ahead(Duration::from_mins(150)).await;
        eventually("both messages wait for their class", || async {
            let metrics = Metrics::of_host(&server).await;
            let postponed = metrics.sum(
                "oprc_host_message_attempts_total",
                &[("result", "postponed")],
            );
            (postponed > 1).then_some(())
        })
        .await;

        server.cli(&["rm", &class.name, "--purge"]).await.ok();
        class.redeploy(guests::mailer(), "").await.expect(201);
        let inbox = class.http.get(format!(
            "{}/work?kind=message&object={}",
            class.path(),
            object.id
        ));
        assert_eq!(inbox.send().await.expect(200).json()["items"], json!([]));
        object.invoke("bump", json!([])).await.expect(204);
        object.invoke("note", json!([7])).await.expect(204);
        // this message runs after the one for `n`, which is in the same queue
        object
            .invoke("expire", json!(["note/000001", 3_600_000]))
            .await
            .expect(204);
        let version = object.version().await;
        server
            .restart_ahead(Duration::from_mins(150 + 25 * 60))
            .await;
        eventually("the field of the new class is deleted", || async {
            (object.version().await > version).then_some(())
        })
        .await;
        assert_eq!(object.fields().await["n"], 1);
    });
}

#[test]
fn what_expires_in_a_removed_class_is_deleted_after_the_next_deployment() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        server.launch().await;
        let manifest = "expire_after_hours = 1";
        let class = Class::deploy(&server, "Session", guests::mailer(), manifest).await;
        let object = class.object("old");
        object.invoke("bump", json!([])).await.expect(204);
        let token_class = Class::deploy(&server, "Token", guests::mailer(), "").await;
        let token = token_class.object("a");
        token.invoke("bump", json!([])).await.expect(204);
        token
            .invoke("expire", json!(["n", 3_600_000]))
            .await
            .expect(204);
        for removed in [&class, &token_class] {
            server.cli(&["rm", &removed.name]).await.ok();
        }

        server.restart_ahead(Duration::from_mins(150)).await;
        eventually(
            "the object and the field wait for their classes",
            || async {
                let metrics = Metrics::of_host(&server).await;
                let postponed = metrics.sum(
                    "oprc_host_message_attempts_total",
                    &[("result", "postponed")],
                );
                (postponed > 1).then_some(())
            },
        )
        .await;
        class.redeploy(guests::mailer(), manifest).await.ok();
        token_class.redeploy(guests::mailer(), "").await.ok();
        object.get().await.expect(200);
        assert_eq!(token.fields().await, json!({}));
        let version = token.version().await;
        server
            .restart_ahead(Duration::from_mins(150 + 24 * 60))
            .await;
        is_deleted(&object).await;
        eventually("the field is deleted", || async {
            (token.version().await > version).then_some(())
        })
        .await;
    });
}

/// The object has 500 fields that expire, so the first reads after the restart come before the
/// timers have deleted them.
#[test]
fn expired_field_is_not_read_before_it_is_deleted() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Token", guests::mailer(), "").await;
        let object = class.object("a");
        let keys = (0..500)
            .map(|number| format!("code/{number}"))
            .chain(["count".to_owned(), "n".to_owned()]);
        let at_ms = (SystemTime::now() + Duration::from_hours(1))
            .duration_since(UNIX_EPOCH)
            .unwrap()
            .as_secs()
            * 1_000;
        let times: Map<_, _> = keys
            .clone()
            .zip(at_ms..)
            .map(|(key, at_ms)| (key, json!(at_ms)))
            .collect();
        let fields: Map<_, _> = keys
            .chain(["kept".to_owned()])
            .map(|key| (key, json!(7)))
            .collect();
        let document = json!({ "fields": fields, "expires_at_ms": times });
        class
            .http
            .put(object.path())
            .json(&document)
            .send()
            .await
            .expect(201);
        assert_eq!(
            object.invoke("count", json!([])).await.expect(200).json(),
            7
        );

        server.restart_ahead(Duration::from_mins(90)).await;
        assert_eq!(object.fields().await, json!({ "kept": 7 }));
        object
            .field("GET", "count")
            .send()
            .await
            .problem(Code::NotFound);
        assert_eq!(
            object.invoke("count", json!([])).await.expect(200).json(),
            0
        );
        // The new value does not have the old time. The timers run in their order, so the one set
        // here is the last.
        object.invoke("bump", json!([])).await.expect(204);
        let version = object.version().await;
        object
            .invoke("expire", json!(["kept", 1]))
            .await
            .expect(204);
        eventually("the timers have run", || async {
            let inbox = class
                .http
                .get(format!(
                    "{}/work?kind=message&object={}",
                    class.path(),
                    object.id
                ))
                .send()
                .await
                .expect(200)
                .json();
            (inbox["items"] == json!([]) && object.version().await > version + 1).then_some(())
        })
        .await;
        assert_eq!(object.fields().await, json!({ "n": 1 }));
    });
}

#[test]
fn restored_field_keeps_its_time() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Token", guests::mailer(), "").await;
        let object = class.object("a");
        object
            .put(&json!({ "soon": 1, "later": 2, "never": 3 }))
            .send()
            .await
            .expect(201);
        for (field, hours) in [("soon", 1), ("later", 3)] {
            object
                .invoke("expire", json!([field, hours * 3_600_000]))
                .await
                .expect(204);
        }
        server.cli(&["backup", "create", "backups"]).await.ok();
        object.delete().send().await.expect(204);

        server.restart_ahead(Duration::from_hours(2)).await;
        server
            .cli(&["backup", "restore-objects", "backups", &class.name])
            .await
            .ok();
        assert_eq!(object.fields().await, json!({ "later": 2, "never": 3 }));
        server.restart_ahead(Duration::from_hours(4)).await;
        assert_eq!(object.fields().await, json!({ "never": 3 }));
    });
}
