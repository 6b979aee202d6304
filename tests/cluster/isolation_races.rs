//! A failover or a split does not let a transaction commit on outdated reads, and does not let two
//! objects take one unique value. The conflict table is only in the leader's memory.

use futures::future::join_all;
use oprc_tests::scripted::steps::{add, call, count, equal, get, require_below, set};
use oprc_tests::scripted::{
    Gate, deploy, holders, index, put, read, spread, transact, unique_index, write,
};
use oprc_tests::{Call, Class, Cluster, Object, Party, Plan, Reply, eventually, run};
use oprc_types::error::Code;
use serde_json::json;

use crate::log_split::{begin_split, wait_for_logs};

const HOSTS: usize = 3;

/// Repeats a call with an idempotency key until the cluster has decided it.
async fn decided(call: Call, key: &str) -> Reply {
    let call = call.header("idempotency-key", key);
    eventually("the call is decided", || async {
        let reply = call.clone().try_send().await.ok()?;
        (!reply.is_transient()).then_some(reply)
    })
    .await
}

/// Two objects whose groups have different leaders, and the second object's leader.
async fn led_apart(cluster: &Cluster, class: &Class) -> (Object, Object, usize) {
    let [first, others @ ..] = spread::<3>(class).await;
    eventually("two hosts lead groups", || async {
        let own = cluster.leader_of(&class.name, &first.id).await;
        for other in &others {
            let leader = cluster.leader_of(&class.name, &other.id).await;
            if leader != own {
                return Some((first.clone(), other.clone(), leader));
            }
        }
        None
    })
    .await
}

/// The rival's insert is committed before the failover, so only the old leader has noted the
/// conflict, or after it, so the new leader has never seen the read.
#[test]
#[ignore = "slow"]
fn failover_between_the_read_and_the_validation_causes_a_retry() {
    run(async {
        let cluster = Plan::of(HOSTS).groups("3").start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let gate = Gate::new().await;
        for is_insert_first in [true, false] {
            let class = deploy(&cluster, &gate, &index(&["email"])).await;
            let (user, rival, leader) = led_apart(&cluster, &class).await;
            let register = [
                count(&class, &equal("email", "al")),
                require_below(1),
                gate.wait(),
                set("email", "al"),
            ];

            let reply = gate.hold(transact(&user, &register), async {
                if !is_insert_first {
                    cluster.kill(Party::Host(leader));
                }
                decided(write(&rival, &[set("email", "al")]), "k")
                    .await
                    .ok();
                if is_insert_first {
                    cluster.kill(Party::Host(leader));
                }
            });
            reply.await.problem(Code::FunctionError);
            assert_eq!(holders(&class, "email", "al").await, [rival.id]);
            cluster.start_host(leader).await;
            cluster.settled(HOSTS).await;
        }
    });
}

#[test]
#[ignore = "slow"]
fn failover_between_two_reads_shows_no_part_of_a_transfer() {
    run(async {
        let cluster = Plan::of(HOSTS).groups("3").start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let gate = Gate::new().await;
        let class = deploy(&cluster, &gate, "").await;
        let (receiver, payer, leader) = led_apart(&cluster, &class).await;
        put(&payer, "n", 1).await.ok();
        put(&receiver, "n", 1).await.ok();
        let reads = [get(&payer, "n"), gate.wait(), get(&receiver, "n")];

        let reply = gate.hold(read(&receiver, &reads), async {
            cluster.kill(Party::Host(leader));
            let transfer = [add("n", -1), call(&receiver, &[add("n", 1)])];
            decided(transact(&payer, &transfer), "k").await.ok();
        });
        let seen = reply.await.expect(200).json();
        assert!([json!([1, 1]), json!([0, 2])].contains(&seen), "{seen}");
    });
}

/// Transactions and a reader have read the partitions of another group. Then that group is split,
/// and the objects on both sides change. A split of their own group would wait for these calls.
#[test]
#[ignore = "slow"]
fn split_between_the_read_and_the_validation_causes_a_retry() {
    run(async {
        let cluster = Plan::of(HOSTS).groups("2").start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let gate = Gate::new().await;
        let class = deploy(&cluster, &gate, &index(&["email"])).await;
        let [objects @ .., _, reader] = spread::<26>(&class).await;
        let pairs = objects.as_chunks().0.iter();
        let (rivals, users): (Vec<_>, Vec<_>) = pairs.map(|[rival, user]| (rival, user)).unzip();
        let mut calls = Vec::new();
        for (number, user) in users.iter().enumerate() {
            let taken = count(&class, &equal("email", number));
            let register = [taken, require_below(1), gate.wait(), set("email", number)];
            calls.push(transact(user, &register));
        }
        let all = count(&class, &json!({ "where": [["email", ">=", 0]] }));
        calls.push(read(&reader, &[all.clone(), gate.wait(), all]));

        let mut replies = gate
            .hold_all(calls, async {
                begin_split(&cluster, "default/0").await;
                wait_for_logs(&cluster, 3).await;
                for (number, rival) in rivals.iter().enumerate() {
                    put(rival, "email", number).await.expect(201);
                }
            })
            .await;
        let seen = replies.pop().unwrap().expect(200).json();
        assert_eq!(seen[0], seen[1]);
        for (number, (reply, rival)) in replies.iter().zip(rivals).enumerate() {
            reply.problem(Code::FunctionError);
            assert_eq!(holders(&class, "email", number).await, [rival.id.as_str()]);
        }
    });
}

/// The coordinator dies after its decision, and then the leader of the prepared branch is replaced.
/// The new leader finds the address only in the stored object lock.
#[test]
#[ignore = "slow"]
fn prepared_unique_value_stays_taken_after_a_failover() {
    run(async {
        let crashing = |plan: Plan, host| plan.host_env(host, "OPRC_TEST_CRASH", "after-decision");
        let plan = (0..HOSTS).fold(Plan::of(HOSTS).groups("3"), crashing);
        let cluster = plan.start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let gate = Gate::new().await;
        let class = deploy(&cluster, &gate, &unique_index(&["email"])).await;
        let (caller, user, participant) = led_apart(&cluster, &class).await;
        let coordinator = cluster.leader_of(&class.name, &caller.id).await;

        let register = [add("n", 1), call(&user, &[set("email", "al")])];
        let register = transact(&caller, &register).header("idempotency-key", "k");
        let sent = tokio::spawn(register.try_send());
        cluster.ended(Party::Host(coordinator)).await;
        cluster.kill(Party::Host(participant));
        cluster.start_host(coordinator).await;

        let rival = class.object("rival").put(&json!({ "email": "al" }));
        decided(rival, "rival").await.problem(Code::UniqueViolation);
        assert_eq!(holders(&class, "email", "al").await, [user.id]);
        sent.abort();
    });
}

/// In each round, one writer in each group wants the same address. Leaders are killed or paused
/// while many rounds run, so some of them fail between the probe and the commit.
#[test]
#[ignore = "slow"]
fn failovers_after_probes_leave_one_holder_of_each_value() {
    const ROUNDS: usize = 40;
    run(async {
        let cluster = Plan::of(HOSTS).groups("3").short_lease().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let gate = Gate::new().await;
        for (victim, is_paused) in [(0, false), (1, true), (2, false)] {
            let class = deploy(&cluster, &gate, &unique_index(&["email"])).await;
            let users = spread::<{ 3 * ROUNDS }>(&class).await;
            let leader = Party::Host(cluster.leader_of(&class.name, &users[victim].id).await);
            let claim = async |(number, user): (usize, &Object)| {
                let method = if number % 2 == 0 { write } else { transact };
                let call = method(user, &[set("email", number / 3)]);
                let reply = decided(call, &user.id).await;
                // The first response comes while the other calls are in flight.
                if number == 0 && is_paused {
                    cluster.signal(leader, "STOP");
                    tokio::time::sleep(cluster.past_the_lease()).await;
                    cluster.signal(leader, "CONT");
                } else if number == 0 {
                    cluster.kill(leader);
                }
                reply
            };

            let replies = join_all(users.iter().enumerate().map(claim)).await;
            for (round, (users, replies)) in users.chunks(3).zip(replies.chunks(3)).enumerate() {
                let mut accepted = Vec::new();
                for (user, reply) in users.iter().zip(replies) {
                    if reply.status == 200 {
                        accepted.push(user.id.as_str());
                    } else {
                        reply.problem(Code::UniqueViolation);
                    }
                }
                assert_eq!(accepted.len(), 1, "round {round}: {accepted:?}");
                assert_eq!(holders(&class, "email", round).await, accepted);
            }
            for host in cluster.hosts() {
                cluster.start_host(host).await;
            }
            cluster.settled(HOSTS).await;
        }
    });
}
