//! Each result of a read-only method equals that of a fresh run, across random writes, deployments,
//! changes of the configuration, callers and failovers.
//!
//! The guest ignores its argument `nonce`. All calls with the nonce 0 can share a memoized result,
//! while a call with a new nonce has to run.

use futures::future::join_all;
use oprc_tests::metrics::Metrics;
use oprc_tests::{
    Call, Class, Cli, Cluster, Http, Party, Plan, Reply, eventually, guests, run, seed,
    write_secret,
};
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use serde_json::{Value, json};

const MANIFEST: &str = "readonly = ['view']\nallow.methods = ['view']";
const OBJECTS: [&str; 2] = ["a", "other"];
const KEYS: [&str; 2] = ["ann", "bob"];
/// The host may memoize the first row of these inputs, and must not memoize the second row.
#[rustfmt::skip]
const INPUTS: [&str; 10] = [
    "field", "scan", "version", "configuration", "admitted",
    "user", "header", "other-object", "listing", "call",
];
/// The changes between two failovers.
const STEPS: usize = 40;
/// A planted bug must show within this many changes.
const STEPS_MAX: usize = 2_000;

#[test]
#[ignore = "merge: a cluster"]
fn results_equal_fresh_runs() {
    run(async {
        let mut history = History::start(Plan::of(3).short_lease(), "memoization").await;
        let _logs_on_panic = history.cluster.show_logs_on_panic();
        for round in 0..3 {
            if round > 0 {
                history.fail_over().await;
            }
            let outcome = history.advance(STEPS).await;
            outcome.unwrap_or_else(|difference| panic!("{difference}"));
        }

        let token = create_key(&history.class.http, "scraper", "metrics").await;
        let mut hits = 0;
        for host in history.cluster.hosts() {
            let health = history.cluster.health(host).with_key(&token);
            // A follower can learn of the key a moment later.
            eventually("the host knows the key", || async {
                (health.get("/metrics").send().await.status == 200).then_some(())
            })
            .await;
            hits += Metrics::of(&health)
                .await
                .sum("oprc_host_memo_hits_total", &[]);
        }
        println!("{hits} hits since the last start of each host");
        assert!(hits > 0, "no result was memoized");
    });
}

#[test]
#[ignore = "slow"]
fn comparison_finds_a_result_of_a_deleted_object() {
    run(find_planted_bug("memo-no-incarnation"));
}

#[test]
#[ignore = "slow"]
fn comparison_finds_a_result_of_another_caller() {
    run(find_planted_bug("memo-no-caller"));
}

async fn find_planted_bug(bug: &'static str) {
    let mut history = History::start(Plan::of(1).env(&[("OPRC_TEST_BUG", bug)]), bug).await;
    let _logs_on_panic = history.cluster.show_logs_on_panic();
    let difference = history.advance(STEPS_MAX).await;
    println!("{}", difference.expect_err("the host has a bug"));
}

/// A cluster with one class, and the generator of its changes and reads.
struct History {
    cluster: Cluster,
    /// With the administrator's client.
    class: Class,
    /// The administrator, and the holders of [`KEYS`], about whom `authorize` decides.
    callers: Vec<Http>,
    rng: StdRng,
    edition: u8,
    has_canary: bool,
    last_nonce: u32,
    _key_folder: tempfile::TempDir,
}

impl History {
    async fn start(plan: Plan, name: &str) -> Self {
        let rng = seed::rng(name);
        let folder = tempfile::tempdir().unwrap();
        let token = Cli::run(&["key", "token"], folder.path(), &[], None)
            .await
            .ok();
        let file = folder.path().join("root");
        write_secret(&file, &token);
        let plan = plan.gateway_args(&["--auth", "--root-key-file", file.to_str().unwrap()]);
        let cluster = plan.token(token.trim()).start().await;
        let class = Class::deploy(&cluster, "Viewer", guests::viewer(0), MANIFEST).await;

        let root = &class.http;
        let mut callers = vec![root.clone()];
        for name in KEYS {
            callers.push(root.with_key(&create_key(root, name, "call").await));
        }
        Self {
            cluster,
            class,
            callers,
            rng,
            edition: 0,
            has_canary: false,
            last_nonce: 0,
            _key_folder: folder,
        }
    }

    /// Makes `steps` changes, with reads after each. Fails with the first wrong result.
    async fn advance(&mut self, steps: usize) -> Result<(), String> {
        for step in 0..steps {
            let change = self.change().await;
            let outcome = self.compare_reads().await;
            outcome.map_err(|difference| format!("step {step}, {change}: {difference}"))?;
        }
        Ok(())
    }

    /// Makes a random change, and returns its name.
    async fn change(&mut self) -> &'static str {
        let object = self.class.object(*OBJECTS.choose(&mut self.rng).unwrap());
        let value = json!({ "value": self.rng.random::<u32>() });
        match self.rng.random_range(0..20) {
            0..5 => {
                settled(object.force_put(&value)).await.ok();
                "a write"
            }
            // The new object has the version 1, which an earlier incarnation has had too.
            5..10 => {
                settled(object.delete()).await;
                settled(object.force_put(&value)).await.ok();
                "a new incarnation"
            }
            10 => {
                settled(object.delete()).await;
                "a deletion"
            }
            11..13 => {
                let banned = format!("key:{}", KEYS.choose(&mut self.rng).unwrap());
                settled(object.force_put(&json!({ "banned": banned })))
                    .await
                    .ok();
                "a ban"
            }
            13..16 => {
                let request = self
                    .class
                    .http
                    .patch(format!("{}/config", self.class.path()));
                settled(request.json(&json!({ "COLOR": value.to_string() })))
                    .await
                    .ok();
                "a new configuration"
            }
            16..18 => self.deploy().await,
            _ => "no change",
        }
    }

    async fn deploy(&mut self) -> &'static str {
        if std::mem::take(&mut self.has_canary) {
            self.class.promote().await.ok();
            return "a promotion";
        }
        self.edition = (self.edition + 1) % 2;
        let component = guests::viewer(self.edition);
        self.has_canary = self.rng.random();
        if self.has_canary {
            self.class.canary(component, MANIFEST, 50).await.ok();
            return "a canary";
        }
        self.class.redeploy(component, MANIFEST).await.ok();
        "a deployment"
    }

    /// Kills the leader of an object, and starts it again after a new leader has taken over.
    async fn fail_over(&mut self) {
        let id = *OBJECTS.choose(&mut self.rng).unwrap();
        let leader = self.cluster.leader_of(&self.class.name, id).await;
        self.cluster.kill(Party::Host(leader));
        let outcome = self.compare_reads().await;
        outcome.unwrap_or_else(|difference| panic!("during a failover: {difference}"));
        self.cluster.start_host(leader).await;
        self.cluster.settled(3).await;
    }

    /// Makes concurrent reads, and compares each with a fresh run. Most reads are the same after
    /// each change, so that they meet the results from before that change.
    async fn compare_reads(&mut self) -> Result<(), String> {
        let mut reads = Vec::new();
        for id in OBJECTS {
            reads.extend([(0, id, "field"), (0, id, "configuration")]);
        }
        let id = *OBJECTS.choose(&mut self.rng).unwrap();
        let input = *INPUTS.choose(&mut self.rng).unwrap();
        reads.extend((0..self.callers.len()).map(|caller| (caller, id, input)));

        let comparisons = reads.into_iter().map(|(caller, id, input)| {
            self.last_nonce += 1;
            let object = self.class.through(&self.callers[caller]).object(id);
            let call = object
                .method("view")
                .header("x-color", self.rng.random::<u8>());
            let [shared, fresh] =
                [0, self.last_nonce].map(|nonce| call.clone().json(&json!([input, nonce])));
            async move {
                let (shared, fresh) = tokio::join!(outcome(shared), outcome(fresh));
                if shared == fresh {
                    return Ok(());
                }
                Err(format!(
                    "caller {caller} read {input} of {id} as {shared}, and not as {fresh}"
                ))
            }
        });
        join_all(comparisons).await.into_iter().collect()
    }
}

/// Returns the token of a new API key.
async fn create_key(root: &Http, name: &str, scope: &str) -> String {
    let key = json!({ "name": name, "scopes": [scope] });
    let made = root
        .post("/api/v1/keys")
        .json(&key)
        .send()
        .await
        .expect(201);
    made.json()["token"].as_str().unwrap().to_owned()
}

/// The result of a call, or the code of its refusal by `authorize`.
async fn outcome(call: Call) -> Value {
    let reply = settled(call).await;
    if reply.status == 403 {
        return reply.json()["code"].take();
    }
    reply.expect(200).json()
}

/// Sends a request, and retries it while a failover lasts.
async fn settled(call: Call) -> Reply {
    eventually("the cluster responds", || async {
        Some(call.clone().send().await).filter(|reply| !reply.is_transient())
    })
    .await
}
