//! A removed class cannot be used. Unless it was purged, its objects are available again after a
//! new deployment.

use oprc_tests::{Class, Object, Server, both, embedded, eventually, guests};
use oprc_types::error::Code;
use serde_json::json;

both!(purge_deletes_objects);
embedded!(
    next_class_gets_no_messages_from_before_its_deployment,
    removal_keeps_objects,
    removed_twice,
    under_load,
    purged_under_load
);

async fn filled(server: &Server) -> Class {
    let class = Class::deploy(server, "Removed", guests::counter(), "").await;
    for n in 1..=20 {
        class
            .object(format!("o{n}"))
            .invoke("increment", json!({ "by": n }))
            .await
            .expect(200);
    }
    class
}

/// Waits until the class is gone. The gateway may learn of a removal shortly after its
/// acknowledgement.
async fn gone(class: &Class) {
    eventually("the class is gone", || async {
        (class.http.get(class.path()).send().await.status == 404).then_some(())
    })
    .await;
    class
        .object("o1")
        .invoke("value", json!({}))
        .await
        .problem(Code::NotFound);
    class.object("o1").get().await.problem(Code::NotFound);
    class
        .object("o1")
        .put(&json!({}))
        .send()
        .await
        .problem(Code::NotFound);
    class
        .http
        .get(format!("{}/objects", class.path()))
        .send()
        .await
        .problem(Code::NotFound);
}

async fn removal_keeps_objects(server: Server) {
    let class = filled(&server).await;
    let before = class.object("o7").get().await.expect(200);
    class.http.delete(class.path()).send().await.ok();
    gone(&class).await;
    let deployed = class
        .redeploy(guests::counter(), "")
        .await
        .expect(201)
        .json();
    assert!(deployed["version"].as_u64().unwrap() >= 1);
    let after = class.object("o7").get().await.expect(200);
    assert_eq!(
        (before.json(), before.etag()),
        (after.json(), after.etag()),
        "as if nothing had been"
    );
    for n in 1..=20 {
        assert_eq!(
            class
                .object(format!("o{n}"))
                .invoke("value", json!({}))
                .await
                .expect(200)
                .json(),
            n
        );
    }
}

async fn purge_deletes_objects(server: Server) {
    let class = filled(&server).await;
    let before = class.object("o7").get().await.expect(200).etag();
    for bad in ["purge=1", "purge=yes", "purge=", "prune=true"] {
        class
            .http
            .delete(format!("{}?{bad}", class.path()))
            .send()
            .await
            .problem(Code::Invalid);
    }
    class.object("o7").get().await.expect(200);
    class
        .http
        .delete(format!("{}?purge=true", class.path()))
        .send()
        .await
        .ok();
    gone(&class).await;
    class.redeploy(guests::counter(), "").await.expect(201);
    let listed = class
        .http
        .get(format!("{}/objects", class.path()))
        .send()
        .await
        .expect(200)
        .json();
    assert_eq!(listed, json!({ "items": [], "next": null }));
    for n in 1..=20 {
        class
            .object(format!("o{n}"))
            .get()
            .await
            .problem(Code::NotFound);
        class
            .object(format!("o{n}"))
            .field("GET", "count")
            .send()
            .await
            .problem(Code::NotFound);
    }
    assert_eq!(
        class
            .object("o7")
            .invoke("increment", json!({ "by": 1 }))
            .await
            .expect(200)
            .json(),
        1
    );
    let after = class.object("o7").get().await.expect(200);
    assert_ne!(after.etag(), before, "another object");
    class
        .object("o7")
        .put(&json!({}))
        .header("if-match", &before)
        .send()
        .await
        .problem(Code::VersionMismatch);
}

/// One timer is from before the first class with the name, and one from after the purge of that
/// class. Both are due when the next class has the name.
async fn next_class_gets_no_messages_from_before_its_deployment(server: Server) {
    let mailer = Class::deploy(&server, "Mailer", guests::mailer(), "").await;
    let receiver = Class {
        name: format!("{}Receiver", mailer.name),
        ..mailer.clone()
    };
    let post = async || {
        let arguments = json!({ "class": receiver.name, "id": "o1", "method": "note",
                                "payload": r#"{"n": 1}"#, "delay": 2000, "key": null });
        mailer
            .object("s")
            .invoke("post", arguments)
            .await
            .expect(204);
    };
    post().await;
    receiver.redeploy(guests::mailer(), "").await.expect(201);
    let purge = format!("{}?purge=true", receiver.path());
    receiver.http.delete(purge).send().await.ok();
    gone(&receiver).await;
    post().await;
    receiver.redeploy(guests::mailer(), "").await.expect(201);
    post().await;

    let count = async || {
        let reply = receiver.object("o1").invoke("count", json!({})).await;
        reply.expect(200).json()
    };
    eventually("the last message has run", || async {
        (count().await != 0).then_some(())
    })
    .await;
    eventually("the next class has no messages or dead letters", || async {
        let work = receiver.http.get(format!("{}/work", receiver.path()));
        (work.send().await.expect(200).json()["items"] == json!([])).then_some(())
    })
    .await;
    assert_eq!(count().await, 1);
}

async fn removed_twice(server: Server) {
    let class = filled(&server).await;
    class
        .http
        .delete(format!("{}?purge=false", class.path()))
        .send()
        .await
        .ok();
    gone(&class).await;
    class
        .http
        .delete(class.path())
        .send()
        .await
        .problem(Code::NotFound);
    class.redeploy(guests::counter(), "").await.expect(201);
    assert_eq!(
        class
            .object("o3")
            .invoke("value", json!({}))
            .await
            .expect(200)
            .json(),
        3
    );
}

/// A call that races with the removal either succeeds or finds no class. It never has a partial
/// effect.
async fn under_load(server: Server) {
    let class = filled(&server).await;
    for (object, done) in remove_during_calls(&class, "").await {
        assert_eq!(
            object.invoke("value", json!({})).await.expect(200).json(),
            done
        );
    }
}

/// A call that races with a purge leaves no data in the class that is deployed afterwards.
async fn purged_under_load(server: Server) {
    let class = filled(&server).await;
    for round in 0..3 {
        for (object, _) in remove_during_calls(&class, "?purge=true").await {
            object.get().await.problem(Code::NotFound);
        }
        let listed = class
            .http
            .get(format!("{}/objects", class.path()))
            .send()
            .await
            .expect(200)
            .json();
        assert_eq!(listed["items"], json!([]), "round {round}");
    }
}

/// Removes the class while clients increment, and deploys it again. Returns each client's object
/// and its number of acknowledged calls.
async fn remove_during_calls(class: &Class, query: &str) -> Vec<(Object, u64)> {
    let mut clients = tokio::task::JoinSet::new();
    for client in 0..8 {
        let object = class.object(format!("load{client}"));
        clients.spawn(async move {
            let mut done = 0u64;
            loop {
                let reply = object.invoke("increment", json!({ "by": 1 })).await;
                if reply.status == 200 {
                    done += 1;
                } else {
                    reply.problem(Code::NotFound);
                    return (object, done);
                }
            }
        });
    }
    eventually("the load is on", || async {
        (class.object("load0").get().await.status == 200).then_some(())
    })
    .await;
    class
        .http
        .delete(format!("{}{query}", class.path()))
        .send()
        .await
        .ok();
    let counts = clients.join_all().await;
    class.redeploy(guests::counter(), "").await.expect(201);
    counts
}
