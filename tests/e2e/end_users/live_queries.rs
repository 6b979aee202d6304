//! A live query runs again after each commit that can change its result, and not after the commits
//! of objects that it has not selected.

use std::collections::BTreeMap;

use oprc_tests::{Class, Kind, both, embedded, guests, seed};
use rand::RngExt as _;
use rand::rngs::StdRng;
use serde_json::{Value, json};

use super::fixture::App;
use super::live_crowds::{runs, socket_of, sync};
use super::live_methods::set;
use crate::objects::queries::{built, index};
use crate::streams::web_sockets::Socket;

both!(live_results_equal_those_of_new_queries);
embedded!(
    object_that_leaves_runs_only_the_queries_of_its_owner,
    feed_runs_only_for_its_authors_and_included_objects,
    count_follows_deletions_after_its_index_is_dropped
);

const MANIFEST: &str = "readonly = ['query']\nallow.functions = ['query']\n";

/// A client that subscribes to JSON queries.
struct Client {
    app: App,
    class: Class,
    socket: Socket,
    requests: Vec<Value>,
    /// The latest result of each request, by its position.
    results: BTreeMap<usize, Value>,
}

impl Client {
    async fn start(kind: Kind) -> Self {
        let app = App::start(kind).await;
        let indexes = [
            index("by-owner", &["owner", "n"]),
            index("by-tag", &["tags", "n"]),
            index("by-n", &["n"]),
        ];
        let manifest = MANIFEST.to_owned() + &indexes.concat();
        let class = Class::deploy(&app.root, "Post", guests::waiter(), &manifest).await;
        built(&class).await;
        Self {
            socket: socket_of(&app, "ann").await,
            app,
            class,
            requests: Vec::new(),
            results: BTreeMap::new(),
        }
    }

    async fn subscribe(&mut self, request: Value) {
        let payload = json!([self.class.name, request.to_string()]);
        let call = json!({ "class": self.class.name, "method": "query", "payload": payload });
        let id = self.requests.len().to_string();
        self.socket.send(&json!({ "id": id, "live": call })).await;
        self.requests.push(request);
        while self.results.len() < self.requests.len() {
            let message = self.socket.next().await;
            self.receive(&message);
        }
    }

    fn receive(&mut self, message: &Value) {
        assert_eq!(message["event"], "result", "{message}");
        let position = message["id"].as_str().unwrap().parse().unwrap();
        let result = message["data"]["result"].as_str().unwrap();
        self.results
            .insert(position, serde_json::from_str(result).unwrap());
    }

    /// Waits until no run is due, and returns the number of all runs so far.
    async fn settle(&mut self) -> u64 {
        loop {
            let before = runs(&self.app, "query").await;
            for message in sync(&mut self.socket).await {
                self.receive(&message);
            }
            if runs(&self.app, "query").await == before {
                return before;
            }
        }
    }

    /// Checks that each subscription has the result of a new query.
    async fn check(&mut self) {
        self.settle().await;
        for (position, request) in self.requests.iter().enumerate() {
            let call = self.class.http.post(format!("{}/query", self.class.path()));
            let expected = call.json(request).send().await.expect(200).json();
            assert_eq!(self.results[&position], expected, "{request}");
        }
    }

    async fn set(&self, id: &str, fields: Value) {
        set(self.class.object(id), fields).await;
    }

    async fn delete(&self, id: &str) {
        self.class.object(id).delete().send().await.ok();
    }
}

async fn object_that_leaves_runs_only_the_queries_of_its_owner(kind: Kind) {
    let mut client = Client::start(kind).await;
    for users in [0..2, 2..8] {
        for user in users.clone() {
            let owner = format!("u{user}");
            for n in 1..=3 {
                let fields = json!({ "owner": owner, "n": n });
                client.set(&format!("{owner}-{n}"), fields).await;
            }
            let own = json!({ "owner": owner });
            for request in [
                json!({ "where": own, "count": true }),
                json!({ "where": own, "aggregate": { "sum": ["n"] } }),
                json!({ "where": own, "order": ["n"], "limit": 1 }),
            ] {
                client.subscribe(request).await;
            }
        }

        let before = client.settle().await;
        client.set("other", json!({ "owner": "absent" })).await;
        client.set("other", json!({ "owner": "away" })).await;
        client.delete("other").await;
        assert_eq!(client.settle().await, before, "{users:?}");

        client.delete(&format!("u{}-3", users.start)).await;
        assert_eq!(client.settle().await, before + 3, "{users:?}");
        let moved = format!("u{}-3", users.start + 1);
        client.set(&moved, json!({ "owner": "absent" })).await;
        assert_eq!(client.settle().await, before + 6, "{users:?}");
        client.check().await;
    }
}

async fn feed_runs_only_for_its_authors_and_included_objects(kind: Kind) {
    let mut client = Client::start(kind).await;
    let authors: Vec<_> = (0..1_000).map(|number| format!("u{number}")).collect();
    let feed = json!({
        "where": { "owner": { "in": authors } },
        "order": ["-n"],
        "limit": 2,
        "include": { "owner": { "class": client.class.name, "fields": ["name"] } },
    });
    client.subscribe(feed).await;
    for (n, author) in ["u0", "u500", "u999"].into_iter().enumerate() {
        let id = format!("post-{n}");
        client.set(&id, json!({ "owner": author, "n": n })).await;
        client.settle().await;
        assert_eq!(client.results[&0]["items"][0]["id"], id);
    }

    let before = client.settle().await;
    client
        .set("post", json!({ "owner": "stranger", "n": 9 }))
        .await;
    client.set("u0", json!({ "name": "not on the page" })).await;
    client.delete("post").await;
    assert_eq!(client.settle().await, before);

    for name in ["created", "renamed"] {
        client.set("u999", json!({ "name": name })).await;
        client.settle().await;
        let author = &client.results[&0]["items"][0]["included"]["owner"];
        assert_eq!(author["fields"]["name"], name);
    }
    client.delete("post-0").await;
    client.check().await;
    assert_eq!(client.results[&0]["next"], Value::Null);
}

async fn count_follows_deletions_after_its_index_is_dropped(kind: Kind) {
    let mut client = Client::start(kind).await;
    for id in ["a", "b"] {
        client.set(id, json!({ "owner": "ann" })).await;
    }
    let count = json!({ "where": { "owner": "ann" }, "count": true, "scan": true });
    client.subscribe(count).await;
    client.class.redeploy(guests::waiter(), MANIFEST).await.ok();
    for (id, left) in [("a", 1), ("b", 0)] {
        client.settle().await;
        client.delete(id).await;
        client.settle().await;
        assert_eq!(client.results[&0]["count"], left);
    }
}

async fn live_results_equal_those_of_new_queries(kind: Kind) {
    let mut client = Client::start(kind).await;
    let owners = json!({ "owner": { "in": ["o0", "o1", null] } });
    let filter = json!({ "$or": [{ "size": { "lt": 2 } }, { "$not": { "tags": { "has": 0 } } }] });
    let groups = json!({ "group_by": ["tags"], "sum": ["size"], "max": ["n"] });
    let include = json!({ "owner": { "class": client.class.name, "fields": ["size"] } });
    let ids = json!(["o0", "o2", "o4", "o6", ""]);
    for request in [
        json!({ "where": owners, "count": true }),
        json!({ "where": owners, "order": ["-n"], "limit": 2 }),
        json!({ "where": { "owner": "o1" }, "order": ["n"], "offset": 1 }),
        json!({ "where": { "owner": "o2" }, "filter": filter, "include": include }),
        json!({ "where": { "owner": "o0" }, "filter": filter, "aggregate": groups }),
        json!({ "where": { "tags": { "has_any": [1, 2] } }, "count": true }),
        json!({ "where": { "n": { "gte": 5 } }, "filter": filter, "count": true }),
        json!({ "where": { "n": { "lt": 5 } }, "aggregate": groups }),
        json!({ "order": ["n"], "offset": 2, "limit": 1 }),
        json!({ "order": ["-n"], "filter": { "size": 1 }, "limit": 1 }),
        json!({ "ids": ids, "filter": filter, "order": ["n"], "limit": 2, "fields": ["owner"] }),
        json!({ "ids": ids, "where": { "size": 1 }, "count": true }),
        json!({ "ids": ids, "aggregate": groups }),
    ] {
        client.subscribe(request).await;
    }

    let mut rng = seed::rng("live queries");
    for _ in 0..40 {
        for _ in 0..rng.random_range(1..3) {
            let object = client.class.object(format!("o{}", rng.random_range(0..8)));
            let write = match rng.random_range(0..8) {
                0 => object.delete(),
                1 | 2 => object.force_put(&random_fields(&mut rng, 0.9)),
                _ => object.patch(&random_fields(&mut rng, 0.3)),
            };
            let status = write.send().await.status;
            assert!(status < 300 || status == 404, "{status}");
        }
        client.check().await;
    }
}

/// Some of the queried fields, each with this probability, and one other field.
fn random_fields(rng: &mut StdRng, probability: f64) -> Value {
    let mut fields = json!({
        "owner": format!("o{}", rng.random_range(0..3)),
        "n": rng.random_range(0..10),
        "size": rng.random_range(0..3),
        "tags": [rng.random_range(0..4), rng.random_range(0..4)],
    });
    let members = fields.as_object_mut().unwrap();
    members.retain(|_, _| rng.random_bool(probability));
    fields["other"] = json!(rng.random::<u32>());
    fields
}
