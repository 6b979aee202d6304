//! Pages come and go while notes and members change, and hosts are killed.
//!
//! One writer makes all changes, so it knows each state of the room. The number of notes in a
//! result says which of these states it can be from, and its user must be a member in one of them.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use oprc_tests::{
    Class, Cli, Cluster, Http, Object, PATIENCE, Party, Plan, eventually, guests, run, seed,
    write_secret,
};
use rand::Rng as _;
use rand::rngs::StdRng;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::access::authorization::key;
use crate::streams::web_sockets::Socket;

const USERS: usize = 8;
const ROUNDS: usize = 3;
const CHANGES_PER_ROUND: usize = 150;
const MANIFEST: &str = "readonly = ['has-member', 'notes', 'look']
allow.methods = ['notes', 'look']";

/// The subscriptions of each page: shared, shared with a read of the room by another object, and
/// one for each user.
fn calls(rooms: &Class) -> [Value; 3] {
    let call = |method, payload| json!({ "class": rooms.name, "object": "r", "method": method, "payload": payload });
    [
        call("notes", json!([])),
        call("look", json!([rooms.name, "via get r"])),
        call("look", json!([rooms.name, "me"])),
    ]
}

#[test]
#[ignore = "slow"]
fn pages_get_only_what_they_may_and_end_with_the_last_result() {
    run(async {
        let secrets = tempfile::tempdir().unwrap();
        let token = Cli::run(&["key", "token"], secrets.path(), &[], None)
            .await
            .ok();
        let file = secrets.path().join("root");
        write_secret(&file, &token);
        let args = ["--auth", "--root-key-file", file.to_str().unwrap()];
        let plan = Plan::of(3).gateways(2).gateway_args(&args);
        let cluster = plan.token(token.trim()).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let rooms = Class::deploy(
            &cluster.gateway(0),
            "Room",
            guests::private_room(),
            MANIFEST,
        )
        .await;

        let mut rng = seed::rng("live methods");
        let mut pages = Vec::new();
        for number in 0..USERS {
            let (name, client) = key(&cluster.gateway(number % 2), &["call".into()]).await;
            pages.push(Page::new(
                format!("key:{name}"),
                rooms.through(&client),
                rng.random(),
            ));
        }
        let mut writer = Writer::new(rooms.object("r"), &pages, rng);
        let (end, has_ended) = watch::channel(false);
        let changes = async {
            writer.change_with_kills(&cluster).await;
            end.send_replace(true);
        };
        let visits = join_all(pages.iter_mut().map(|page| page.visit(has_ended.clone())));
        tokio::join!(changes, visits);

        assert!(pages.iter().map(|page| page.counts.len()).sum::<usize>() > CHANGES_PER_ROUND);
        for page in &pages {
            for count in &page.counts {
                let admitted = &writer.admitted[*count];
                assert!(
                    admitted.contains(&page.user),
                    "{} got {count} notes",
                    page.user
                );
            }
        }
    });
}

struct Writer {
    room: Object,
    users: Vec<String>,
    members: BTreeSet<String>,
    /// For each number of notes, all who were members while the room had that number.
    admitted: Vec<BTreeSet<String>>,
    calls: usize,
    rng: StdRng,
}

impl Writer {
    fn new(room: Object, pages: &[Page], rng: StdRng) -> Self {
        Self {
            room,
            users: pages.iter().map(|page| page.user.clone()).collect(),
            members: BTreeSet::new(),
            admitted: vec![BTreeSet::new()],
            calls: 0,
            rng,
        }
    }

    async fn change_with_kills(&mut self, cluster: &Cluster) {
        self.post().await;
        for round in 1..=ROUNDS {
            for _ in 0..CHANGES_PER_ROUND {
                self.change().await;
                sleep(Duration::from_millis(self.rng.random_range(0..30))).await;
            }
            if round < ROUNDS {
                let leader = cluster.leader_of(&self.room.class.name, "r").await;
                cluster.kill(Party::Host(leader));
                self.change().await;
                cluster.start_host(leader).await;
            }
        }
        // All pages that are open now need a further result.
        self.post().await;
    }

    /// A note follows each removal at once, because that is the result that must not leak.
    async fn change(&mut self) {
        let user = self.users[self.rng.random_range(0..USERS)].clone();
        if self.members.insert(user.clone()) {
            self.call("invite", &user).await;
            self.admitted.last_mut().unwrap().insert(user);
            return;
        }
        if self.rng.random_bool(0.3) {
            self.members.remove(&user);
            self.call("kick", &user).await;
        }
        self.post().await;
    }

    async fn post(&mut self) {
        self.call("post", "a").await;
        self.admitted.push(self.members.clone());
    }

    async fn call(&mut self, method: &str, argument: &str) {
        self.calls += 1;
        let call = self.room.method(method).json(&json!([argument]));
        let call = call.header("idempotency-key", self.calls);
        eventually("the call takes effect", || async {
            (call.clone().try_send().await.ok()?.status < 300).then_some(())
        })
        .await;
    }
}

struct Page {
    user: String,
    rooms: Class,
    /// The numbers of notes in all results that it has got.
    counts: BTreeSet<usize>,
    /// The last result of each subscription, or its refusal.
    last: [Value; 3],
    rng: StdRng,
}

impl Page {
    fn new(user: String, rooms: Class, seed: u64) -> Self {
        Self {
            user,
            rooms,
            counts: BTreeSet::new(),
            last: Default::default(),
            rng: rand::SeedableRng::seed_from_u64(seed),
        }
    }

    /// Opens the page again and again. The last one stays until it has the results of fresh calls.
    async fn visit(&mut self, mut has_ended: watch::Receiver<bool>) {
        loop {
            let mut socket = self.open().await;
            let stay = Duration::from_millis(self.rng.random_range(50..3_000));
            let mut leave = Box::pin(sleep(stay));
            while !self.last.contains(&json!("denied")) {
                tokio::select! {
                    message = socket.next() => self.note(&message),
                    () = &mut leave => break,
                    _ = has_ended.wait_for(|it| *it) => return self.catch_up(&mut socket).await,
                }
            }
            if *has_ended.borrow() {
                return;
            }
            sleep(Duration::from_millis(self.rng.random_range(0..100))).await;
        }
    }

    async fn open(&mut self) -> Socket {
        let http: &Http = &self.rooms.http;
        let credentials = [("authorization", http.authorization().unwrap())];
        let mut socket = eventually("the gateway knows the key", || async {
            Socket::try_open(http, &credentials).await.ok()
        })
        .await;
        for (id, call) in calls(&self.rooms).iter().enumerate() {
            socket
                .send(&json!({ "id": id.to_string(), "live": call }))
                .await;
        }
        self.last = Default::default();
        socket
    }

    fn note(&mut self, message: &Value) {
        let id: usize = message["id"].as_str().unwrap().parse().unwrap();
        if message["event"] == "failure" {
            return;
        }
        if message["event"] != "result" {
            self.last[id] = message["error"]["code"].clone();
            return assert_eq!(self.last[id], "denied", "{message}");
        }

        let result = &message["data"]["result"];
        let count_of = |result: &Value| match result {
            Value::Array(notes) => Some(notes.len()),
            text => text.as_str()?.trim_matches('"').parse().ok(),
        };
        assert!(id < 2 || *result == self.user, "{} got {result}", self.user);
        assert!(
            count_of(result) >= count_of(&self.last[id]),
            "{message} goes back"
        );
        self.counts.extend(count_of(result));
        self.last[id] = result.clone();
    }

    async fn catch_up(&mut self, socket: &mut Socket) {
        for (id, call) in calls(&self.rooms).iter().enumerate() {
            let room = self.rooms.object("r");
            let method = call["method"].as_str().unwrap();
            let fresh = eventually("a fresh call has an answer", || async {
                let reply = room.invoke(method, call["payload"].clone()).await;
                match reply.status {
                    200 => Some(reply.json()),
                    403 => Some(json!("denied")),
                    _ => None,
                }
            });
            let fresh = fresh.await;
            // An earlier refusal ends a subscription, even if its user is a member again.
            let deadline = Instant::now() + PATIENCE;
            while self.last[id] != fresh && self.last[id] != "denied" {
                let message = timeout_at(deadline, socket.next()).await;
                self.note(&message.unwrap_or_else(|_| panic!("{call} stays at {}", self.last[id])));
            }
        }
    }
}
