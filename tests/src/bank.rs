//! Accounts that pay each other during faults, and the invariants that hold at the end.
//!
//! Clients send each transfer under a key of its own until it is answered. Some disconnect first.
//! Meanwhile the class is deployed again and again. At the end the answers add up to the balances,
//! a repeated key gets the same answer, and no turn has locked an account.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt as _;
use oprc_types::error::Code;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::{
    BackgroundLoad, Call, Class, Http, Ingress, LoadStopped, Object, Reply, eventually, guests,
    within,
};

/// Few, so that transfers often wait for each other.
const ACCOUNTS: usize = 8;
/// Prefixes of accounts. Atomic transfers within a branch stay in one partition, all others need
/// two. These are the partitions 0, 13, 1 and 12: with two or three groups, some pairs share a
/// group and others do not.
const BRANCHES: [&str; 4] = ["north", "south", "west", "center"];
/// The balance at the beginning. Half of the transfers of a poor account fail.
const BALANCE: i64 = 50;
/// The sum of two accounts that are read while one pays the other.
const WATCHED: i64 = 1_000_000;
/// The share of calls whose clients disconnect before the answer, and then repeat them.
const DISCONNECTS: f64 = 0.3;
/// The longest time until a client disconnects: some transfers are complete by then.
const DISCONNECT_US_MAX: u64 = 20_000;
/// Answers between two deployments.
const ANSWERS_PER_DEPLOYMENT: usize = 100;
/// The limit of a run: longer than an election, and shorter than the recovery of a lost partition.
const WALL_MS: usize = 2_000;
/// How long a transfer may take to be answered, over all attempts.
const PATIENCE: Duration = Duration::from_mins(2);

/// How the two accounts of a transfer commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransferKind {
    /// One after the other, whatever happens in between.
    Durable,
    /// Together, in one partition or in two.
    Atomic,
}

impl TransferKind {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Durable, Self::Atomic];

    /// Its settings in the manifest.
    fn settings(self) -> &'static str {
        match self {
            Self::Durable => "",
            Self::Atomic => "atomic = [\"transfer\"]\ncolocate = \"prefix\"\n",
        }
    }
}

/// A class of accounts. A clone is the same one.
#[derive(Clone)]
pub struct Bank {
    class: Class,
    kind: TransferKind,
    opened: Instant,
    period: Option<Duration>,
    answers: Arc<Mutex<Vec<(Transfer, Answer)>>>,
    deployments: Arc<AtomicUsize>,
}

/// A transfer from one account to another, under a key of its own.
#[derive(Debug, Clone)]
struct Transfer {
    from: usize,
    to: usize,
    amount: i64,
    key: String,
}

/// The definite answer to a transfer.
#[derive(Debug, Clone, PartialEq)]
enum Answer {
    /// It was made, and left this balance.
    Made(Value),
    /// It was not made, for this reason.
    Refused(Value),
}

impl Answer {
    /// `None` if the transfer may yet be made.
    fn read(reply: &Reply) -> Option<Self> {
        match reply.status {
            200 => Some(Self::Made(reply.json())),
            422 => Some(Self::Refused(
                reply.problem(Code::FunctionError)["error"].take(),
            )),
            _ => {
                assert!(reply.is_transient(), "{reply:?}");
                // The stored failure of a transfer that took too long.
                reply
                    .header("idempotency-replayed")
                    .map(|_| Self::Refused(reply.json()["code"].take()))
            }
        }
    }

    fn is_made(&self) -> bool {
        matches!(self, Self::Made(_))
    }
}

impl Bank {
    /// Concurrent transfers of a test: more than there are accounts, so that each account has a
    /// queue.
    pub const LANES: usize = 60;

    /// Deploys the class, and fills its accounts.
    pub async fn open(at: &impl Ingress, kind: TransferKind) -> Self {
        let class = Class::deploy(at, "Account", guests::account(), &manifest(kind, 0)).await;
        let bank = Self {
            class,
            kind,
            opened: Instant::now(),
            period: None,
            answers: Arc::default(),
            deployments: Arc::default(),
        };
        for number in 0..ACCOUNTS {
            let deposit = bank
                .account(number)
                .method("deposit")
                .json(&json!({ "amount": BALANCE }));
            let answer = answered(
                "the first deposit",
                &deposit.header("idempotency-key", "first"),
            )
            .await;
            assert_eq!(answer, Answer::Made(json!(BALANCE)));
        }
        bank
    }

    /// The same with one transfer of each client in this period. All clients begin theirs at the
    /// same moment, so that they still wait for each other.
    #[must_use]
    pub fn period(mut self, period: Duration) -> Self {
        self.period = Some(period);
        self
    }

    async fn next_period(&self) {
        if let Some(period) = self.period {
            let passed = self.opened.elapsed().div_duration_f64(period).fract();
            sleep(period.mul_f64(1.0 - passed)).await;
        }
    }

    fn account(&self, number: usize) -> Object {
        self.class.object(id(number))
    }

    /// Starts clients that transfer, spread over `gateways`, and one that deploys, until the load
    /// is stopped.
    pub async fn load(&self, gateways: &[Http], lanes: usize, rng: &mut StdRng) -> BackgroundLoad {
        let banks: Vec<Self> = gateways
            .iter()
            .map(|http| Self {
                class: self.class.through(http),
                ..self.clone()
            })
            .collect();
        for bank in &banks {
            bank.class.known().await;
        }
        let mut load = BackgroundLoad::default();
        for lane in 0..lanes {
            let bank = banks[lane % banks.len()].clone();
            let rng = StdRng::seed_from_u64(rng.random());
            load.spawn(|over| bank.transfer_until(over, rng));
        }
        load.spawn(|over| self.clone().deploy_until(over));
        if self.kind == TransferKind::Atomic {
            load.spawn(|over| self.clone().watch_until(over));
        }
        load
    }

    async fn transfer_until(self, over: LoadStopped, mut rng: StdRng) {
        while !over.is_over() {
            self.next_period().await;
            let from = rng.random_range(0..ACCOUNTS);
            let to = (from + rng.random_range(1..ACCOUNTS)) % ACCOUNTS;
            let amount = rng.random_range(1..=BALANCE);
            let transfer = Transfer {
                from,
                to,
                amount,
                key: format!("{:016x}", rng.random::<u64>()),
            };
            if rng.random_bool(DISCONNECTS) {
                let patience = Duration::from_micros(rng.random_range(100..DISCONNECT_US_MAX));
                // A call that is dropped closes its connection.
                drop(timeout(patience, self.call(&transfer).try_send()).await);
            }
            let answer = answered(&format!("{transfer:?}"), &self.call(&transfer)).await;
            self.answers.lock().unwrap().push((transfer, answer));
        }
    }

    fn call(&self, transfer: &Transfer) -> Call {
        let arguments = json!({ "to": id(transfer.to), "amount": transfer.amount });
        let call = self
            .account(transfer.from)
            .method("transfer")
            .json(&arguments);
        call.header("idempotency-key", &transfer.key)
            .header("x-request-timeout-ms", 3_000)
    }

    async fn deploy_until(self, over: LoadStopped) {
        for number in 1.. {
            let goal = self.answer_count() + ANSWERS_PER_DEPLOYMENT;
            within(
                PATIENCE,
                "transfers are answered between two deployments",
                || async { (over.is_over() || self.answer_count() >= goal).then_some(()) },
            )
            .await;
            if over.is_over() {
                return;
            }
            let component = other_code(&guests::account(), number);
            let reply = self
                .class
                .redeploy(component, &manifest(self.kind, number))
                .await;
            // Without a leader of the catalog the outcome is unknown. The next deployment is
            // another one.
            assert!(reply.status == 201 || reply.is_transient(), "{reply:?}");
            self.deployments
                .fetch_add(usize::from(reply.status == 201), Ordering::Relaxed);
        }
    }

    /// Transfers from one account to another, and reads both meanwhile.
    async fn watch_until(self, over: LoadStopped) {
        let [sender, receiver] =
            [BRANCHES[0], BRANCHES[1]].map(|branch| self.class.object(format!("{branch}:watched")));
        let call = |method: &str, arguments: Value, key: u64| {
            sender
                .method(method)
                .json(&arguments)
                .header("idempotency-key", key)
        };
        answered(
            "the first deposit",
            &call("deposit", json!({ "amount": WATCHED }), 0),
        )
        .await;
        for key in 1.. {
            self.next_period().await;
            if over.is_over() {
                return;
            }
            let transfer = call("transfer", json!({ "to": receiver.id, "amount": 1 }), key);
            let answer = answered("a watched transfer", &transfer);
            tokio::pin!(answer);
            loop {
                tokio::select! {
                    _ = &mut answer => break,
                    sums = sums(&sender, &receiver) => {
                        // Half of a transfer would be missing in the first sum, or twice in the
                        // second one.
                        let is_whole = sums.is_none_or(|[first, second]| first >= WATCHED && second <= WATCHED);
                        assert!(is_whole, "half a transfer was visible: {sums:?} of {WATCHED}");
                    }
                }
            }
        }
    }

    fn answer_count(&self) -> usize {
        self.answers.lock().unwrap().len()
    }

    fn deployments(&self) -> usize {
        self.deployments.load(Ordering::Relaxed)
    }

    /// Waits until this number of further transfers were answered.
    ///
    /// # Panics
    /// If they are not.
    pub async fn transfers(&self, more: usize) {
        let goal = self.answer_count() + more;
        within(PATIENCE, "transfers go on", || async {
            (self.answer_count() >= goal).then_some(())
        })
        .await;
    }

    /// Waits until this number of further transfers were answered, and the class was deployed
    /// again.
    ///
    /// # Panics
    /// If that does not happen.
    pub async fn progress(&self, more: usize) {
        let deployments = self.deployments() + 1;
        self.transfers(more).await;
        within(PATIENCE, "deployments go on", || async {
            (self.deployments() >= deployments).then_some(())
        })
        .await;
    }

    /// Checks the whole history, after the load was stopped.
    ///
    /// # Panics
    /// If a repeated key gets another answer, a turn still locks an account, or the balances are
    /// not what the answers say.
    pub async fn check(&self) {
        let answers = self.answers.lock().unwrap().clone();
        let made = answers
            .iter()
            .filter(|(_, answer)| answer.is_made())
            .count();
        println!(
            "{:?}: {made} of {} transfers were made, during {} deployments",
            self.kind,
            answers.len(),
            self.deployments()
        );
        assert!(
            made > 0 && made < answers.len(),
            "some transfers were made, and some refused"
        );
        futures::stream::iter(&answers)
            .for_each_concurrent(Self::LANES, |(transfer, answer)| async move {
                let again = answered(&format!("{transfer:?} again"), &self.call(transfer)).await;
                assert_eq!(again, *answer, "{transfer:?}, repeated");
            })
            .await;
        let found = self.check_money().await;
        assert_eq!(
            found,
            expected(&answers),
            "balance and number of transfers of each account"
        );
    }

    /// Waits until no turn has locked an account, and checks the balances. Returns balance and
    /// number of transfers of each account.
    ///
    /// # Panics
    /// If money was lost or made.
    pub async fn check_money(&self) -> Vec<[i64; 2]> {
        eventually("no turn holds an account", || async {
            let reply = self
                .class
                .http
                .get(format!("{}/work?kind=lock", self.class.path()))
                .try_send()
                .await
                .ok()?;
            (reply.status == 200 && reply.json()["items"] == json!([])).then_some(())
        })
        .await;
        let mut found = Vec::new();
        for number in 0..ACCOUNTS {
            let fields = self.account(number).fields().await;
            found.push(
                ["balance", "transfers"].map(|field| fields[field].as_i64().expect("a number")),
            );
        }
        assert!(
            found.iter().all(|[balance, _]| *balance >= 0),
            "an account is negative: {found:?}"
        );
        let sum: i64 = found.iter().map(|[balance, _]| balance).sum();
        assert_eq!(
            sum,
            [BALANCE; ACCOUNTS].iter().sum::<i64>(),
            "money was lost or made"
        );
        found
    }
}

/// Balance and number of transfers of each account, as the answers say.
fn expected(answers: &[(Transfer, Answer)]) -> Vec<[i64; 2]> {
    let mut accounts = vec![[BALANCE, 1]; ACCOUNTS];
    for (transfer, _) in answers.iter().filter(|(_, answer)| answer.is_made()) {
        for (account, amount) in [
            (transfer.from, -transfer.amount),
            (transfer.to, transfer.amount),
        ] {
            let [balance, transfers] = &mut accounts[account];
            *balance += amount;
            *transfers += 1;
        }
    }
    accounts
}

/// Sends a call again and again, always under its key, until the answer is definite.
async fn answered(what: &str, call: &Call) -> Answer {
    within(PATIENCE, &format!("{what} is answered"), || async {
        Answer::read(&call.clone().try_send().await.ok()?)
    })
    .await
}

/// Reads the sender, the receiver, and the sender again. Returns what the receiver and the sender
/// have together, with the first balance of the sender and with the second one. `None` if a read
/// failed.
async fn sums(sender: &Object, receiver: &Object) -> Option<[i64; 2]> {
    let mut balances = Vec::new();
    for account in [sender, receiver, sender] {
        let reply = account
            .method("balance")
            .json(&json!({}))
            .try_send()
            .await
            .ok()?;
        balances.push(reply.json().as_i64().filter(|_| reply.status == 200)?);
    }
    Some([balances[0] + balances[1], balances[1] + balances[2]])
}

fn id(account: usize) -> String {
    format!("{}:a{account}", BRANCHES[account % BRANCHES.len()])
}

fn manifest(kind: TransferKind, deployment: usize) -> String {
    let wall_ms = WALL_MS + deployment;
    format!(
        "readonly = [\"balance\"]\n{}[class.limits]\nwall_ms = {wall_ms}",
        kind.settings()
    )
}

/// The component with one more custom section: other code, which does the same. The hosts compile
/// only two of them.
fn other_code(component: &Bytes, deployment: usize) -> Bytes {
    /// Kind 0, the size of the rest, then the size of the name and the name. The content follows.
    const SECTION: &[u8] = b"\x00\x09\x07edition";
    [&component[..], SECTION, &[(deployment % 2) as u8]]
        .concat()
        .into()
}
