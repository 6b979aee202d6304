//! A task streams the answer of a model to event streams, also to those that join late,
//! and replies once whatever happens to its host.
//!
//! These tests mostly wait. So they are in this binary, which runs more tests at a time than that
//! of the clusters, and in a module whose name lets them start early.

use std::collections::VecDeque;
use std::time::Duration;

use oprc_tests::metrics::Metrics;
use oprc_tests::{
    Cluster, Events, Kind, ModelRequest, ModelServer, Object, Party, Plan, Server, eventually,
    guests, run, saga, within,
};
use serde_json::{Value, json};
use tokio::time::{Instant, interval};

const TOKENS: usize = 5_000;
/// Tokens come in bursts, which need a third of the commits of an even flow, and so less processor
/// time.
const BURST_TOKENS: usize = 10;
/// Two minutes for all tokens.
const BURST_INTERVAL: Duration = Duration::from_millis(240);
/// The log message of a host whose wait for running tasks timed out.
const GAVE_UP: &str = "unfinished tasks will run again";

/// Reads the output of tasks from the events of an object, piece by piece.
struct Listener {
    events: Events,
    pieces: VecDeque<Value>,
}

impl Listener {
    async fn open(object: &Object) -> Self {
        Self {
            events: watch(object, None).await,
            pieces: VecDeque::new(),
        }
    }

    /// The next piece, with the key and the attempt of its task.
    async fn next(&mut self) -> Value {
        loop {
            if let Some(piece) = self.pieces.pop_front() {
                return piece;
            }
            let event = self.events.event().await;
            let Some(task) = event.get("task") else {
                continue;
            };
            for mut piece in event["emitted"].as_array().unwrap().clone() {
                piece["task"] = task["key"].clone();
                piece["attempt"] = task["attempt"].clone();
                self.pieces.push_back(piece);
            }
        }
    }

    async fn expect(&mut self, attempt: u32, token: &str) {
        let expected =
            json!({ "task": "job", "attempt": attempt, "topic": "token", "payload": token });
        assert_eq!(self.next().await, expected);
    }

    /// Lets the model send a token, which must be the next message.
    async fn relay(&mut self, answer: &mut ModelRequest, attempt: u32, token: &str) {
        answer.send(token).await;
        self.expect(attempt, token).await;
    }

    /// Expects the numbers below [`TOKENS`], and returns when each has arrived.
    async fn read_answer(&mut self) -> Vec<Instant> {
        let mut arrivals = Vec::new();
        for n in 0..TOKENS {
            self.expect(1, &n.to_string()).await;
            arrivals.push(Instant::now());
        }
        arrivals
    }
}

/// Starts the task, and waits for its request.
async fn begin(object: &Object, model: &ModelServer) -> ModelRequest {
    saga::call(object, "begin", json!([model.url()])).await;
    model.request().await
}

async fn watch(object: &Object, last: Option<&str>) -> Events {
    let path = format!(
        "/classes/{}/objects/{}/events",
        object.class.name, object.id
    );
    Events::watch(&object.class.http, &path, last).await
}

/// The only token of the next event, which must be output.
async fn next_token(events: &mut Events) -> Value {
    let event = events.event().await;
    assert_eq!(
        event["task"],
        json!({ "key": "job", "attempt": 1 }),
        "{event}"
    );
    event["emitted"][0]["payload"].clone()
}

#[test]
#[ignore = "slow"]
fn task_streams_for_two_minutes_while_its_object_serves_and_is_deployed() {
    run(async {
        let cluster = Plan::of(3).long_lease().gateways(2).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let model = ModelServer::start().await;
        let class = saga::deploy(&cluster, &model.allow()).await;
        let chat = class.object("chat");
        let mut early = Listener::open(&chat).await;
        let mut answer = begin(&chat, &model).await;

        let sent = tokio::sync::watch::Sender::new(Vec::new());
        let stream = async {
            let mut ticks = interval(BURST_INTERVAL);
            for n in 0..TOKENS {
                if n.is_multiple_of(BURST_TOKENS) {
                    ticks.tick().await;
                }
                sent.send_modify(|sent| sent.push(Instant::now()));
                answer.send(&n.to_string()).await;
            }
        };
        let meanwhile = async {
            // Not after one minute, at which the gateway closes the idle connection of the client.
            let is_under_way = |sent: &Vec<Instant>| sent.len() >= TOKENS / 10;
            sent.subscribe().wait_for(is_under_way).await.unwrap();
            saga::call(&chat, "note", json!(["meanwhile"])).await;
            class.redeploy(guests::saga_v2(), &model.allow()).await.ok();
            let elsewhere = class.through(&cluster.gateway(1)).object("chat");
            Listener::open(&elsewhere).await.read_answer().await;
        };
        // All this ends before the model's response does, and so while the task runs.
        let ((), (), arrivals) = tokio::join!(stream, meanwhile, early.read_answer());
        answer.finish().await;
        assert_eq!(
            saga::notes(&chat, 2).await,
            json!(["meanwhile", "job:ok:5000"])
        );
        assert_eq!(model.keys().len(), 1);

        let times = arrivals.into_iter().zip(sent.borrow().clone());
        let mut delays: Vec<_> = times.map(|(arrived, sent)| arrived - sent).collect();
        delays.sort();
        let median = delays[TOKENS / 2];
        let p99 = delays[TOKENS * 99 / 100];
        println!("the delay of a token: median {median:.0?}, p99 {p99:.0?}");

        let mut answer = begin(&chat, &model).await;
        early.relay(&mut answer, 1, "cancel me").await;
        saga::call(&chat, "stop", json!([])).await;
        answer.closed().await;
        assert_eq!(saga::notes(&chat, 3).await[2], "job:cancelled");
    });
}

#[test]
#[ignore = "slow"]
fn task_replies_once_if_its_host_is_killed_stopped_or_drained() {
    run(async {
        let cluster = Plan::of(3).long_lease().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let model = ModelServer::start().await;
        let class = saga::deploy(&cluster, &model.allow()).await;
        let chat = class.object("chat");
        killed_host_is_replaced(&cluster, &chat, &model).await;
        stopping_host_finishes(&cluster, &chat, &model).await;
        drained_host_waits_up_to_its_limit(&cluster, &chat, &model).await;
        let replies = json!(["job:ok:2", "job:ok:30", "job:ok:0"]);
        assert_eq!(saga::notes(&chat, 3).await, replies);
        assert_eq!(model.keys().len(), 5);
    });
}

async fn killed_host_is_replaced(cluster: &Cluster, chat: &Object, model: &ModelServer) {
    let mut early = Listener::open(chat).await;
    let mut first = begin(chat, model).await;
    let host = cluster.leader_of(&chat.class.name, &chat.id).await;
    early.relay(&mut first, 1, "old").await;
    first.send("in flight").await;
    cluster.kill(Party::Host(host));

    let mut second = model.request().await;
    assert!(!first.key.is_empty());
    assert_eq!(second.key, first.key);
    second.send("a").await;
    while early.next().await["attempt"] == 1 {}
    cluster.start_host(host).await;
    cluster.settled(3).await;
    let mut late = Listener::open(chat).await;
    early.relay(&mut second, 2, "b").await;
    late.expect(2, "a").await;
    late.expect(2, "b").await;
    second.finish().await;
    saga::notes(chat, 1).await;
}

async fn stopping_host_finishes(cluster: &Cluster, chat: &Object, model: &ModelServer) {
    let mut answer = begin(chat, model).await;
    let host = cluster.leader_of(&chat.class.name, &chat.id).await;
    cluster.signal(Party::Host(host), "TERM");
    eventually("the host drains", || async {
        let ready = cluster.health(host).get("/readyz").send().await;
        (ready.status == 503).then_some(())
    })
    .await;
    let mut listener = Listener::open(chat).await;
    for n in 0..30 {
        listener.relay(&mut answer, 1, &n.to_string()).await;
    }
    answer.finish().await;
    assert!(cluster.ended(Party::Host(host)).await.success());
    assert!(!cluster.log(Party::Host(host)).contains(GAVE_UP));
    cluster.start_host(host).await;
    cluster.settled(3).await;
}

async fn drained_host_waits_up_to_its_limit(cluster: &Cluster, chat: &Object, model: &ModelServer) {
    cluster.add_host().await;
    cluster.settled(4).await;
    let first = begin(chat, model).await;
    let host = cluster.leader_of(&chat.class.name, &chat.id).await;
    let id = cluster.node_id(host).unwrap();
    cluster.cli(&["cluster", "drain", &id]).await.ok();
    within(Duration::from_mins(3), "the host gives up", || async {
        let log = cluster.log(Party::Host(host));
        log.contains(GAVE_UP).then_some(())
    })
    .await;
    first.closed().await;
    model.request().await.finish().await;
}

#[test]
#[ignore = "slow"]
fn single_host_replays_output_counts_tasks_and_stops_without_them() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let model = ModelServer::start().await;
        let class = saga::deploy(&server, &model.allow()).await;
        let chat = class.object("chat");
        // an earlier task with the same key
        saga::call(&chat, "begin", json!(["ok"])).await;
        saga::notes(&chat, 1).await;
        let mut answer = begin(&chat, &model).await;
        late_stream_gets_only_the_output_and_resumes(&chat, &mut answer).await;
        late_clients_learn_of_trimmed_output(&chat, &mut answer).await;

        saga::start(&chat, "relay", json!(["peer"])).await;
        eventually("the task and the workflow are no backlog", || async {
            let metrics = Metrics::of_host(&server).await;
            let gauges = ["running_tasks", "inbox_messages", "inbox_oldest_seconds"];
            let values = gauges.map(|name| metrics.sum(&format!("oprc_odgm_{name}"), &[]));
            (values == [1, 0, 0]).then_some(())
        })
        .await;

        assert!(server.stop().await.success());
        assert!(!server.host_log().contains(GAVE_UP));
        server.launch().await;
        assert_eq!(model.request().await.key, answer.key);
    });
}

async fn late_stream_gets_only_the_output_and_resumes(chat: &Object, answer: &mut ModelRequest) {
    let mut early = Listener::open(chat).await;
    early.relay(answer, 1, "one").await;
    saga::call(chat, "note", json!(["between"])).await;
    early.relay(answer, 1, "two").await;
    early.relay(answer, 1, "three").await;

    let mut late = watch(chat, None).await;
    let mut from_start = watch(chat, Some(late.last())).await;
    assert_eq!(next_token(&mut from_start).await, "one");
    assert_eq!(next_token(&mut late).await, "one");
    assert_eq!(next_token(&mut late).await, "two");
    let resumed = watch(chat, Some(late.last())).await;
    early.relay(answer, 1, "four").await;
    saga::call(chat, "note", json!(["after"])).await;
    for mut events in [late, resumed] {
        assert_eq!(next_token(&mut events).await, "three");
        assert_eq!(next_token(&mut events).await, "four");
        assert_eq!(events.event().await["action"], "update");
    }
}

async fn late_clients_learn_of_trimmed_output(chat: &Object, answer: &mut ModelRequest) {
    let mut early = Listener::open(chat).await;
    // more than the 8 MiB of the event log
    let large = "x".repeat(60_000);
    for _ in 0..150 {
        answer.send(&large).await;
        while early.next().await["payload"] != large {}
    }
    let mut late = Listener::open(chat).await;
    assert_eq!(late.events.named("gap").await["reason"], "trimmed");
    late.expect(1, &large).await;
}
