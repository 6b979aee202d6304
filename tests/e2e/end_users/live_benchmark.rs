//! The time from a commit to its subscribers, and their memory. Each user has a WebSocket,
//! and `authorize` decides about each.
//!
//! `OPRC_BENCH_COMPONENT` names another component with the methods `invite`, `post` and `notes` of
//! the private room.

#![allow(
    clippy::cast_precision_loss,
    reason = "figures for people, far from the ends of their types"
)]

use std::time::Duration;

use futures::{StreamExt as _, stream};
use oprc_tests::metrics::Metrics;
use oprc_tests::{Class, Kind, PATIENCE, Server, guests, run};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::fixture::App;
use crate::streams::idle_sockets::raise_file_limit;
use crate::streams::web_sockets::Socket;

const USERS: usize = 1_000;
const SECONDS: usize = 20;
/// Requests at once during the set-up.
const PARALLEL: usize = 32;

#[derive(Clone, Copy)]
struct Load {
    rooms: usize,
    rooms_per_user: usize,
    commits_per_s: usize,
}

impl Load {
    fn rooms_of(self, user: usize) -> impl Iterator<Item = usize> {
        (user..user + self.rooms_per_user).map(move |room| room % self.rooms)
    }

    /// Commits go to the rooms in turn.
    fn commits(self) -> usize {
        SECONDS * self.commits_per_s
    }

    /// When the call for a commit is due, from the first one.
    fn due(self, commit: usize) -> Duration {
        Duration::from_secs_f64(commit as f64 / self.commits_per_s as f64)
    }
}

#[test]
#[ignore = "manual: a measurement"]
fn many_objects() {
    run(measure(Load {
        rooms: 1_000,
        rooms_per_user: 10,
        commits_per_s: 100,
    }));
}

#[test]
#[ignore = "manual: a measurement"]
fn one_object() {
    run(measure(Load {
        rooms: 1,
        rooms_per_user: 1,
        commits_per_s: 1,
    }));
}

async fn measure(load: Load) {
    let (app, rooms) = start(load).await;
    let count = USERS * load.rooms_per_user;
    println!(
        "{count} subscriptions on {} objects, {} commits per second",
        load.rooms, load.commits_per_s
    );

    let before_kib = app.server.ingress_kib();
    let mut sockets = Vec::new();
    for user in 0..USERS {
        let bearer = format!("Bearer {}", app.token(&user.to_string()));
        let headers = [("authorization", bearer.as_str())];
        sockets.push(Socket::try_open(&app.root, &headers).await.unwrap());
    }
    let connected_kib = app.server.ingress_kib();
    let print_memory = |when: &str| {
        let each =
            |base_kib| app.server.ingress_kib().saturating_sub(base_kib) as f64 / count as f64;
        println!(
            "{when}: {:.1} KiB for each, {:.1} with the sockets",
            each(connected_kib),
            each(before_kib)
        );
    };

    let mut readers = JoinSet::new();
    let mut subscribed = stream::iter(sockets.into_iter().enumerate())
        .map(|(user, socket)| subscribe(socket, &rooms, load.rooms_of(user)))
        .buffer_unordered(PARALLEL);
    while let Some(socket) = subscribed.next().await {
        readers.spawn(receive(socket, load));
    }
    sleep(Duration::from_secs(1)).await;
    print_memory("idle");
    let instances = Metrics::of(&app.root)
        .await
        .sum("oprc_host_instances_running", &[]);
    println!("instances while idle: {instances}");

    let begin = Instant::now();
    write(&rooms, load, begin).await;
    let received = timeout(PATIENCE, readers.join_all())
        .await
        .expect("each subscriber gets each commit");
    print_memory("after the commits");

    let mut times: Vec<_> = received
        .iter()
        .flat_map(|(_, arrivals)| arrivals)
        .map(|&(commit, at)| at - (begin + load.due(commit)))
        .collect();
    times.sort();
    let [median, p99, longest] =
        [50, 99, 100].map(|percent| times[(times.len() - 1) * percent / 100]);
    println!(
        "from the writing call to a subscriber: median {median:.1?}, p99 {p99:.1?}, longest {longest:.1?}"
    );
}

/// Starts a server whose rooms have their members.
async fn start(load: Load) -> (App, Class) {
    raise_file_limit();
    let server = Server::prepare(Kind::Embedded);
    server.tune("max-streams", "16000");
    let app = App::launch(server, &[]).await;
    let component = std::env::var("OPRC_BENCH_COMPONENT").map_or_else(
        |_| guests::private_room(),
        |path| std::fs::read(path).unwrap().into(),
    );
    let manifest = "readonly = ['notes']\nallow.methods = ['notes']";
    let rooms = Class::deploy(&app.root, "Room", component, manifest).await;

    let members = (0..USERS).flat_map(|user| load.rooms_of(user).map(move |room| (user, room)));
    let invite = |(user, room): (usize, usize)| {
        let room = rooms.object(room.to_string());
        async move {
            room.invoke("invite", json!([user.to_string()])).await.ok();
        }
    };
    stream::iter(members)
        .for_each_concurrent(PARALLEL, invite)
        .await;
    (app, rooms)
}

async fn subscribe(mut socket: Socket, rooms: &Class, ids: impl Iterator<Item = usize>) -> Socket {
    for id in ids.map(|id| id.to_string()) {
        let call = json!({ "class": rooms.name, "object": id, "method": "notes" });
        socket.send(&json!({ "id": id, "live": call })).await;
        let first = socket.next().await;
        assert_eq!(first["data"]["result"], json!([]), "{first}");
    }
    socket
}

/// Makes each call at its time, however long the earlier ones take.
async fn write(rooms: &Class, load: Load, begin: Instant) {
    let mut calls = JoinSet::new();
    for commit in 0..load.commits() {
        sleep_until(begin + load.due(commit)).await;
        let room = rooms.object((commit % load.rooms).to_string());
        calls.spawn(async move { room.invoke("post", json!(["a note"])).await.ok() });
    }
    calls.join_all().await;
}

/// Returns each commit of the user's rooms, with the time of the first result that contains it.
async fn receive(mut socket: Socket, load: Load) -> (Socket, Vec<(usize, Instant)>) {
    let mut arrivals = Vec::new();
    let mut known = vec![0; load.rooms];
    while arrivals.len() < load.rooms_per_user * load.commits() / load.rooms {
        let message = socket.next().await;
        let room: usize = message["id"].as_str().unwrap().parse().unwrap();
        let notes = message["data"]["result"].as_array();
        let notes = notes.unwrap_or_else(|| panic!("{message}")).len();
        let commits = (known[room]..notes).map(|note| note * load.rooms + room);
        arrivals.extend(commits.map(|commit| (commit, Instant::now())));
        known[room] = notes;
    }
    (socket, arrivals)
}
