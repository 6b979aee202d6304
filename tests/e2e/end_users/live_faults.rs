//! Pages come and go while notes and members change, memberships expire, tokens lose their scopes,
//! and hosts are killed.
//!
//! One writer makes all changes, so it knows each state of the room. The number of notes in a
//! result says which of these states it can be from, and its user must be a member in one of them.
//! Only the notes that were posted while a page had scopes need no membership.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs;
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use oprc_tests::jwt_issuer::{AUDIENCE, ISSUER, JwtIssuer, key_set};
use oprc_tests::{
    Class, Cli, Cluster, Object, PATIENCE, Party, Plan, eventually, guests, run, seed, write_secret,
};
use rand::RngExt as _;
use rand::rngs::StdRng;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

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
        let issuer = JwtIssuer::new("a");
        let keys = secrets.path().join("jwks.json");
        fs::write(&keys, key_set(&[&issuer]).to_string()).unwrap();
        let args = [
            "--auth".to_owned(),
            format!("--root-key-file={}", file.display()),
            format!("--jwt-jwks={}", keys.display()),
            format!("--jwt-issuer={ISSUER}"),
            format!("--jwt-audience={AUDIENCE}"),
            "--jwt-scopes-claim=scope".to_owned(),
        ];
        let args = args.each_ref().map(String::as_str);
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
        // Without it, the subscribers of a nested call could not share its runs.
        let manifest = format!("{MANIFEST}\nallow.as_class = ['{}.look']", rooms.name);
        rooms.redeploy(guests::private_room(), &manifest).await.ok();

        let mut rng = seed::rng("live methods");
        let posts = Rc::new(Cell::new(0));
        let mut pages = Vec::new();
        for number in 0..USERS {
            let rooms = rooms.through(&cluster.gateway(number % 2));
            let user = format!("user-{number}");
            pages.push(Page::new(
                user,
                &issuer,
                &rooms,
                posts.clone(),
                rng.random(),
            ));
        }
        let mut writer = Writer::new(rooms.object("r"), &pages, posts, rng);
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
    /// The number of posts that it has begun.
    posts: Rc<Cell<usize>>,
    calls: usize,
    rng: StdRng,
}

impl Writer {
    fn new(room: Object, pages: &[Page], posts: Rc<Cell<usize>>, rng: StdRng) -> Self {
        Self {
            room,
            users: pages.iter().map(|page| page.user.clone()).collect(),
            members: BTreeSet::new(),
            admitted: vec![BTreeSet::new()],
            posts,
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
            self.call("invite", json!([user])).await;
            self.admitted.last_mut().unwrap().insert(user);
            return;
        }
        if self.rng.random_bool(0.3) {
            self.members.remove(&user);
            if self.rng.random_bool(0.5) {
                self.call("kick", json!([user])).await;
            } else {
                self.expire(&user).await;
            }
        }
        self.post().await;
    }

    /// Lets a membership expire, and returns as soon as it has, whether or not it is deleted.
    async fn expire(&mut self, user: &str) {
        let ms = self.rng.random_range(1..100);
        self.call("admit", json!([user, ms])).await;
        sleep(Duration::from_millis(ms + 1)).await;
    }

    async fn post(&mut self) {
        self.posts.set(self.posts.get() + 1);
        self.call("post", json!(["a"])).await;
        self.admitted.push(self.members.clone());
    }

    async fn call(&mut self, method: &str, arguments: Value) {
        self.calls += 1;
        let call = self.room.method(method).json(&arguments);
        let call = call.header("idempotency-key", self.calls);
        eventually("the call takes effect", || async {
            (call.clone().try_send().await.ok()?.status < 300).then_some(())
        })
        .await;
    }
}

struct Page {
    user: String,
    /// With the `token`.
    rooms: Class,
    /// It has no scopes.
    token: String,
    /// Its scopes make `authorize` needless.
    staff_token: String,
    /// See [`Writer::posts`].
    posts: Rc<Cell<usize>>,
    /// The scopes of the open socket have allowed results with up to this number of notes.
    allowed_by_scopes: usize,
    /// The numbers of notes in all other results that it has got.
    counts: BTreeSet<usize>,
    /// The last result of each subscription, or its refusal.
    last: [Value; 3],
    rng: StdRng,
}

impl Page {
    fn new(
        user: String,
        issuer: &JwtIssuer,
        rooms: &Class,
        posts: Rc<Cell<usize>>,
        seed: u64,
    ) -> Self {
        let token = issuer.token(&user, "openid");
        Self {
            rooms: rooms.through(&rooms.http.with_key(&token)),
            token,
            staff_token: issuer.token(&user, "oprc:call oprc:write"),
            user,
            posts,
            allowed_by_scopes: 0,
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
        let is_staff = self.rng.random_bool(0.4);
        let token = if is_staff {
            &self.staff_token
        } else {
            &self.token
        };
        let bearer = format!("Bearer {token}");
        let credentials = [("authorization", bearer.as_str())];
        let mut socket = eventually("the gateway accepts the token", || async {
            Socket::try_open(&self.rooms.http, &credentials).await.ok()
        })
        .await;
        for (id, call) in calls(&self.rooms).iter().enumerate() {
            socket
                .send(&json!({ "id": id.to_string(), "live": call }))
                .await;
        }
        self.last = Default::default();
        self.allowed_by_scopes = 0;
        if is_staff {
            self.give_up_scopes(&mut socket).await;
        }
        socket
    }

    /// Waits for the first results, and then renews the token with one that has no scopes.
    async fn give_up_scopes(&mut self, socket: &mut Socket) {
        self.allowed_by_scopes = usize::MAX;
        while self.last.contains(&Value::Null) {
            self.note(&socket.next().await);
        }
        let renewal = json!({ "id": "renewal", "token": self.token });
        socket.send(&renewal).await;
        loop {
            let message = socket.next().await;
            if message["id"] == "renewal" {
                assert_eq!(message["error"], Value::Null);
                self.allowed_by_scopes = self.posts.get();
                return;
            }
            self.note(&message);
        }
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
        let count = count_of(result).filter(|count| *count > self.allowed_by_scopes);
        self.counts.extend(count);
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
