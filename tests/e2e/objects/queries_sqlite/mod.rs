//! Random queries have the same results as in SQLite, with writes and deletions in between.
//! Clients, read-only functions and transactions with uncommitted writes make the queries.
//!
//! [`fields`] generates the objects, and [`requests`] the queries. [`sql`] translates both, and
//! [`results`] compares the results.

mod fields;
mod requests;
mod results;
mod sql;

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use oprc_tests::{Class, Kind, Reply, Server, guests, require_program, run, run_on, seed};
use rand::RngExt as _;
use rand::rngs::StdRng;
use serde_json::{Value, json};

use self::fields::{OBJECTS, any_object, manifest};
use self::requests::{Request, all_features, any_request};
use super::queries::built;
use crate::isolation::shared_three_groups;

/// The requests of each caller between two batches of writes.
const REQUESTS: usize = 20;
const CALLERS: [Caller; 3] = [Caller::Client, Caller::Function, Caller::Transaction];
/// A run goes on after this number of rounds until each caller has found objects with each feature.
const ROUNDS: usize = 8;
/// A feature that has found no object in this number of rounds fails the test.
const ROUNDS_MAX: usize = 200;
/// The long test uses this number of classes, each with new objects and requests.
const CLASSES: usize = 5;

#[test]
#[ignore = "merge: needs sqlite3"]
fn results_agree_in_one_group() {
    run_on(Kind::Embedded, |server| compare(server, 1));
}

#[test]
#[ignore = "merge: needs sqlite3"]
fn results_agree_in_three_groups() {
    run(async {
        let server = shared_three_groups().await;
        let _logs_on_panic = server.show_logs_on_panic();
        compare(server.clone(), 1).await;
    });
}

#[test]
#[ignore = "slow"]
fn many_results_agree_with_a_separate_gateway() {
    run_on(Kind::Apart, |server| compare(server, CLASSES));
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Caller {
    Client,
    Function,
    Transaction,
}

/// A new state of an object, or `None` for its deletion.
type Write = (String, Option<Value>);

/// A class, and the objects that it must have.
struct Products {
    class: Class,
    objects: BTreeMap<String, Value>,
    /// The features that have not found any object for a caller yet.
    untested: BTreeSet<(Caller, String)>,
}

async fn compare(server: Server, classes: usize) {
    require_program("sqlite3", &["-version"]);
    let mut rng = seed::rng("queries_sqlite");
    for _ in 0..classes {
        let mut products = Products::deploy(&server).await;
        products.write(0..OBJECTS, &mut rng).await;
        let mut rounds = 0;
        while rounds < ROUNDS || !products.untested.is_empty() {
            assert!(rounds < ROUNDS_MAX, "no results: {:?}", products.untested);
            products.round(&mut rng).await;
            rounds += 1;
        }
        println!("{} requests agree", rounds * REQUESTS * CALLERS.len());
    }
}

impl Products {
    async fn deploy(server: &Server) -> Self {
        let class = Class::deploy(server, "Product", guests::product(), &manifest()).await;
        built(&class).await;
        let features = |caller| all_features().into_iter().map(move |it| (caller, it));
        Self {
            class,
            objects: BTreeMap::new(),
            untested: CALLERS.into_iter().flat_map(features).collect(),
        }
    }

    async fn round(&mut self, rng: &mut StdRng) {
        for caller in CALLERS {
            let requests = self.requests(caller, rng);
            let (objects, pages) = if caller == Caller::Transaction {
                self.transact(&requests, rng).await
            } else {
                let pages = requests.iter().map(|it| self.pages(caller, &it.json));
                (self.objects.clone(), join_all(pages).await)
            };
            self.check(caller, &objects, requests, &pages).await;
        }
        let numbers = rand::seq::index::sample(rng, OBJECTS, 8);
        self.write(numbers.into_iter(), rng).await;
    }

    /// Half of the requests have a feature that is still untested, as long as there is one.
    fn requests(&self, caller: Caller, rng: &mut StdRng) -> Vec<Request> {
        let is_untested = |feature: &String| self.untested.contains(&(caller, feature.clone()));
        let mut requests = Vec::new();
        for number in 0..REQUESTS {
            let attempts = if number % 2 == 0 { 20 } else { 0 };
            let mut candidates = (0..attempts).map(|_| any_request(rng));
            let found = candidates.find(|it| it.features.iter().any(is_untested));
            let mut request = found.unwrap_or_else(|| any_request(rng));
            if let Some(Value::Object(includes)) = request.json.get_mut("include") {
                for include in includes.values_mut() {
                    include["class"] = json!(self.class.name);
                }
            }
            requests.push(request);
        }
        requests
    }

    /// Replaces or deletes the objects with these numbers over REST.
    async fn write(&mut self, numbers: impl Iterator<Item = usize>, rng: &mut StdRng) {
        let writes: Vec<_> = numbers.map(|number| any_write(number, rng)).collect();
        let calls = writes.iter().filter_map(|(id, fields)| {
            let object = self.class.object(id);
            match fields {
                Some(fields) => Some(object.put(fields).send()),
                None => self
                    .objects
                    .contains_key(id)
                    .then(|| object.delete().send()),
            }
        });
        for reply in join_all(calls).await {
            reply.ok();
        }
        apply(&mut self.objects, writes);
    }

    /// Returns all pages of a request.
    async fn pages(&self, caller: Caller, request: &Value) -> Vec<String> {
        if caller == Caller::Function {
            let arguments = json!([self.class.name, request.to_string()]);
            let reply = self.class.function("pages").json(&arguments).send().await;
            return serde_json::from_value(reply.json()).unwrap_or_else(|_| vec![text(&reply)]);
        }
        let mut request = request.clone();
        let mut pages = Vec::new();
        loop {
            let call = self.class.http.post(format!("{}/query", self.class.path()));
            let reply = call.json(&request).send().await;
            pages.push(text(&reply));
            request["after"] = reply.json()["next"].clone();
            if request["after"].is_null() || pages.len() > OBJECTS {
                return pages;
            }
        }
    }

    /// Makes the requests in a transaction that has written its own object and others, and that may
    /// fail afterwards. Returns the objects that the transaction must see, and the pages.
    async fn transact(
        &mut self,
        requests: &[Request],
        rng: &mut StdRng,
    ) -> (BTreeMap<String, Value>, Vec<Vec<String>>) {
        // The low numbers are those that other objects refer to.
        let numbers = [4, 12, OBJECTS, OBJECTS, OBJECTS, OBJECTS].map(|it| rng.random_range(0..it));
        let writes = numbers.map(|number| any_write(number, rng));
        let own = self.class.object(&writes[rng.random_range(0..4)].0);
        let commits: bool = rng.random();

        let encoded = writes.each_ref().map(|(id, fields)| {
            let fields = fields.iter().flat_map(|it| it.as_object().unwrap());
            let fields: Vec<_> = fields.map(|(key, it)| (key, it.to_string())).collect();
            json!({ "id": id, "fields": fields })
        });
        let requests: Vec<_> = requests.iter().map(|it| it.json.to_string()).collect();
        let arguments = json!([self.class.name, encoded, requests, commits]);
        let call = own.method("transact").json(&arguments);
        let reply = call.header("x-request-timeout-ms", 60_000).send().await;
        let status = if commits { 200 } else { 422 };
        assert_eq!(reply.status, status, "{reply:?}\n{}", requests.join("\n"));

        let mut objects = self.objects.clone();
        apply(&mut objects, writes);
        let mut pages = reply.json();
        if commits {
            self.objects.clone_from(&objects);
        } else {
            pages = pages["error"].take();
        }
        (objects, serde_json::from_value(pages).unwrap())
    }

    async fn check(
        &mut self,
        caller: Caller,
        objects: &BTreeMap<String, Value>,
        requests: Vec<Request>,
        pages: &[Vec<String>],
    ) {
        let table = sql::table(objects);
        let statements: Vec<_> = requests.iter().map(|it| sql::statement(&it.json)).collect();
        let expected = sql::run(&(table.clone() + &statements.concat())).await;
        assert_eq!([expected.len(), pages.len()], [requests.len(); 2]);

        for (number, Request { json, features }) in requests.into_iter().enumerate() {
            let (pages, expected) = (&pages[number], &expected[number]);
            let has_objects = results::compare(&json, pages, expected).unwrap_or_else(|fault| {
                let (statement, pages) = (&statements[number], pages.join("\n"));
                panic!(
                    "{table}{statement}\nSQLite: {expected}\n\nhost: {pages}\n\n\
                     request of a {caller:?}: {json}\n\n{fault}"
                )
            });
            if has_objects {
                for feature in features {
                    self.untested.remove(&(caller, feature));
                }
            }
        }
    }
}

fn any_write(number: usize, rng: &mut StdRng) -> Write {
    let fields = rng.random_bool(0.8).then(|| any_object(number, rng));
    (format!("p{number}"), fields)
}

fn apply(objects: &mut BTreeMap<String, Value>, writes: impl IntoIterator<Item = Write>) {
    for (id, fields) in writes {
        match fields {
            Some(fields) => objects.insert(id, fields),
            None => objects.remove(&id),
        };
    }
}

fn text(reply: &Reply) -> String {
    String::from_utf8(reply.body.to_vec()).unwrap()
}
