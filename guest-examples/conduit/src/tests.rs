//! A unit test with queries, and end-to-end tests on a server. All need the program `oprc`.

use std::time::Duration;

use oprc::Class;
use oprc::http::Request;
use oprc::testing::{self, TestServer};
use serde_json::{Value, json};

use crate::Conduit;
use crate::account::{Account, Changes};
use crate::article::{Article, Edit};
use crate::favorite::Favorite;
use crate::views::{self, Filter, Paging};

#[test]
fn lists_and_tags_follow_the_articles() {
    for name in ["ann", "bob"] {
        let changes = Changes {
            email: Some(format!("{name}@example.com")),
            username: Some(name.into()),
            ..Changes::default()
        };
        Account::at(name).save(changes, None).unwrap();
    }
    for (id, author, tag) in [
        ("1", "ann", "wasm"),
        ("2", "ann", "raft"),
        ("3", "bob", "wasm"),
    ] {
        let edit = json!({ "title": "T", "description": "D", "body": "B", "tagList": [tag] });
        let edit: Edit = serde_json::from_value(edit).unwrap();
        Article::at(id).publish(author, edit).unwrap();
    }
    Favorite::at("bob:2").add("bob", "2").unwrap();

    let count = |filter: Value| {
        let filter: Filter = serde_json::from_value(filter).unwrap();
        let list = views::list(filter, Paging::default(), None).unwrap();
        list.articles_count
    };
    assert_eq!(count(json!({ "tag": "wasm" })), 2);
    assert_eq!(count(json!({ "tag": "wasm", "author": "ann" })), 1);
    assert_eq!(count(json!({ "tag": "raft", "favorited": "bob" })), 1);
    assert_eq!(count(json!({ "tag": "wasm", "favorited": "bob" })), 0);
    assert_eq!(count(json!({ "author": "nobody" })), 0);
    assert_eq!(views::popular_tags(), ["wasm", "raft"]);

    Article::at("2").delete("ann").unwrap();
    testing::advance(Duration::ZERO);
    assert_eq!(Favorite::query().scan().count(), 0);
}

/// A client of the API with its token, which is empty for a visitor.
struct Client(String);

const VISITOR: Client = Client(String::new());

impl Client {
    /// Sends a request such as `GET /tags`, checks the status, and returns the JSON.
    #[track_caller]
    fn send(&self, line: &str, body: Value, status: u16) -> Value {
        let (method, path) = line.split_once(' ').unwrap();
        let mut request = Request::new(method, format!("/api{path}"));
        if !self.0.is_empty() {
            request = request.header("authorization", format!("Token {}", self.0));
        }
        if !body.is_null() {
            request = request.json(&body);
        }
        let response = TestServer::shared().as_visitor().fetch::<Conduit>(request);
        assert_eq!(response.status, status, "{line}: {}", response.text());
        response.json().unwrap_or_default()
    }

    #[track_caller]
    fn call(&self, line: &str, status: u16) -> Value {
        self.send(line, Value::Null, status)
    }

    fn of(reply: Value) -> Self {
        Self(reply["user"]["token"].as_str().unwrap().into())
    }

    fn register(name: &str) -> Self {
        Self::of(VISITOR.send("POST /users", user(name, name), 201))
    }
}

fn user(name: &str, mailbox: &str) -> Value {
    let email = format!("{mailbox}@example.com");
    json!({ "user": { "username": name, "email": email, "password": "long enough" } })
}

#[test]
fn accounts_are_unique_and_a_new_password_ends_sessions() {
    let eve = Client::register("eve");
    let taken = VISITOR.send("POST /users", user("eva", "EVE"), 409);
    assert!(taken["errors"]["email"].is_array(), "{taken}");
    let taken = VISITOR.send("POST /users", user("eve", "eva"), 409);
    assert!(taken["errors"]["username"].is_array(), "{taken}");
    VISITOR.send("POST /users/login", user("eve", "eve"), 200);

    let change = json!({ "user": { "password": "another one" } });
    let renewed = Client::of(eve.send("PUT /user", change, 200));
    assert_eq!(renewed.call("GET /user", 200)["user"]["username"], "eve");
    eve.call("GET /user", 401);
    VISITOR.call("GET /user", 401);
    VISITOR.send("POST /users/login", user("eve", "eve"), 401);
}

#[test]
fn readers_follow_mark_and_comment_but_only_authors_change() {
    let [ann, bob] = ["ann", "bob"].map(Client::register);
    let draft = json!({ "title": "Hi!", "description": "D", "body": "B", "tagList": ["raft"] });
    let [first, second] = [(); 2].map(|()| {
        let reply = ann.send("POST /articles", json!({ "article": draft }), 201);
        reply["article"]["slug"].as_str().unwrap().to_owned()
    });
    let path = format!("/articles/{first}");

    assert_eq!(bob.call("GET /articles/feed", 200)["articlesCount"], 0);
    bob.call("POST /profiles/ann/follow", 200);
    bob.call(&format!("POST {path}/favorite"), 200);
    let feed = bob.call("GET /articles/feed?offset=1", 200);
    assert_eq!(feed["articlesCount"], 2);
    let article = &feed["articles"][0];
    assert_eq!(article["slug"], first);
    assert_eq!(article["favorited"], true);
    assert_eq!(article["favoritesCount"], 1);
    assert_eq!(article["author"]["following"], true);
    assert_eq!(VISITOR.call("GET /tags", 200)["tags"], json!(["raft"]));

    let comment = json!({ "comment": { "body": "Nice" } });
    bob.send(&format!("POST {path}/comments"), comment, 201);
    ann.call(&format!("DELETE {path}/comments/1"), 403);
    let comments = VISITOR.call(&format!("GET {path}/comments"), 200);
    assert_eq!(comments["comments"][0]["author"]["username"], "bob");

    let tags = Vec::from_iter('a'..='k');
    let edit = json!({ "article": { "tagList": tags } });
    bob.send(&format!("PUT {path}"), edit.clone(), 403);
    ann.send(&format!("PUT {path}"), edit, 422);
    VISITOR.call(&format!("GET /articles?tag={}", "x".repeat(41)), 422);

    bob.call(&format!("DELETE {path}"), 403);
    ann.call(&format!("DELETE {path}"), 204);
    VISITOR.call(&format!("GET {path}"), 404);
    let rest = VISITOR.call("GET /articles?author=ann&tag=raft", 200);
    assert_eq!(rest["articles"][0]["slug"], second);
    assert_eq!(rest["articlesCount"], 1);
}
