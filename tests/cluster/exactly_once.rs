//! Leaders are killed at random while clients retry calls with idempotency keys until they succeed.
//! Every call takes effect exactly once, and each retry gets the same result.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use oprc_tests::{Class, Cluster, Object, Party, Plan, guests, run, seed, within};
use rand::RngExt as _;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;

const CLIENTS: usize = 12;
const OBJECTS: usize = 5;
const PATIENCE: Duration = Duration::from_mins(2);

/// The results of the calls, by object and idempotency key.
type Answers = Arc<Mutex<BTreeMap<(usize, String), Value>>>;

/// Retries the call with `key` until it has a result.
async fn add(object: &Object, key: &str) -> Value {
    within(PATIENCE, "a keyed call is answered", || async {
        let call = object
            .method("add")
            .json(&json!({ "by": 1 }))
            .header("idempotency-key", key);
        let reply = call
            .header("x-request-timeout-ms", 2_000)
            .try_send()
            .await
            .ok()?;
        assert!([200, 429, 503, 504].contains(&reply.status), "{reply:?}");
        (reply.status == 200).then(|| reply.json())
    })
    .await
}

async fn kill_leaders_while_clients_call(name: &str, calls: usize, kills: usize) {
    let mut rng = seed::rng(name);
    let cluster = Plan::of(3).short_lease().gateways(2).start().await;
    let _logs_on_panic = cluster.show_logs_on_panic();
    let class = Class::deploy(&cluster, "Once", guests::prober(), "").await;
    let answers = Answers::default();
    let answered = Arc::new(AtomicUsize::new(0));
    // Clients send only the calls below this number, so that some are in flight at each kill.
    let allowed = watch::Sender::new(0);
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        let class = class.through(&cluster.gateways()[client % 2]);
        let answers = answers.clone();
        let answered = answered.clone();
        let mut allowed = allowed.subscribe();
        clients.spawn(async move {
            class.known().await;
            for number in (client..calls).step_by(CLIENTS) {
                drop(allowed.wait_for(|allowed| number < *allowed).await.unwrap());
                let place = number % OBJECTS;
                let key = format!("call-{number}");
                let answer = add(&class.object(format!("o{place}")), &key).await;
                answers.lock().unwrap().insert((place, key), answer);
                answered.fetch_add(1, Ordering::SeqCst);
            }
        });
    }
    for kill in 1..=kills {
        let host = cluster
            .leader_of(&class.name, &format!("o{}", rng.random_range(0..OBJECTS)))
            .await;
        allowed.send_replace(calls * kill / kills);
        let due = calls * kill / kills - calls / kills / 2;
        within(PATIENCE, "calls make progress", || async {
            (answered.load(Ordering::SeqCst) >= due).then_some(())
        })
        .await;
        cluster.kill(Party::Host(host));
        tokio::time::sleep(cluster.past_the_lease().mul_f64(rng.random())).await;
        cluster.start_host(host).await;
        cluster.settled(3).await;
    }
    clients.join_all().await;
    let answers = answers.lock().unwrap().clone();
    check(&cluster, &class, &answers).await;
}

async fn check(cluster: &Cluster, class: &Class, answers: &BTreeMap<(usize, String), Value>) {
    for place in 0..OBJECTS {
        let of_it = answers.iter().filter(|((at, _), _)| *at == place);
        let mut sums: Vec<u64> = of_it.map(|(_, answer)| answer.as_u64().unwrap()).collect();
        sums.sort_unstable();
        assert_eq!(
            sums,
            (1..=sums.len() as u64).collect::<Vec<_>>(),
            "o{place}: each sum is one call's"
        );
        assert_eq!(
            class.object(format!("o{place}")).fields().await,
            json!({ "n": sums.len() })
        );
    }
    let class = class.through(&cluster.gateways()[1]);
    for ((place, key), answer) in answers {
        assert_eq!(
            add(&class.object(format!("o{place}")), key).await,
            *answer,
            "{key}, tried again"
        );
    }
}

#[test]
fn calls_run_once_despite_leader_kills() {
    run(kill_leaders_while_clients_call(
        "calls_run_once_despite_leader_kills",
        1_500,
        3,
    ));
}

#[test]
#[ignore = "manual: `make soak` runs it"]
fn ten_thousand_calls_run_once_despite_leader_kills() {
    run(kill_leaders_while_clients_call(
        "ten_thousand_calls",
        10_000,
        20,
    ));
}
