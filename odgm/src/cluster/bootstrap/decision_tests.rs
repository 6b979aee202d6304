//! Each decision, and a simulation in which hosts with delayed, lost and repeated messages found
//! exactly one cluster.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::decision::*;
use oprc_types::wire::Greeting;

fn host(node: u64) -> Greeting {
    Greeting {
        node,
        expect: 3,
        ..Greeting::default()
    }
}

fn voted(node: u64, founder: u64, attempt: u64) -> Greeting {
    Greeting {
        founder,
        attempt,
        ..host(node)
    }
}

fn waits(me: Greeting, others: &[Greeting]) -> bool {
    matches!(decide(&me, others), BootstrapDecision::Wait(_))
}

#[test]
fn existing_cluster_is_joined_and_several_are_an_error() {
    let member = |node, cluster| Greeting {
        cluster,
        ..host(node)
    };
    assert_eq!(
        decide(&host(1), &[host(2), member(3, 7)]),
        BootstrapDecision::Join(7)
    );
    let joining = Greeting {
        expect: 0,
        ..host(9)
    };
    assert_eq!(
        decide(&joining, &[member(3, 7)]),
        BootstrapDecision::Join(7)
    );
    assert!(waits(joining, &[host(1), host(2)]));
    let BootstrapDecision::Fail(detail) = decide(&host(1), &[member(2, 7), member(3, 8)]) else {
        panic!()
    };
    assert!(
        detail.contains("0000000000000007") && detail.contains("0000000000000008"),
        "{detail}"
    );
}

#[test]
fn host_that_reaches_too_few_others_names_the_settings_to_check() {
    for expect in [0, 3] {
        let decision = decide(&Greeting { expect, ..host(1) }, &[]);
        let BootstrapDecision::Wait(reason) = &decision else {
            panic!("{decision:?}")
        };
        assert!(reason.contains("--cluster and the mesh secret"), "{reason}");
    }
}

#[test]
fn host_with_the_lowest_id_gathers_the_others_and_founds() {
    assert!(waits(host(1), &[host(2)]));
    // A host that only joins does not count.
    assert!(waits(
        host(1),
        &[
            host(2),
            Greeting {
                expect: 0,
                ..host(3)
            }
        ]
    ));
    assert_eq!(
        decide(&host(1), &[host(2), host(3)]),
        BootstrapDecision::BeginAttempt
    );
    let me = voted(1, 1, 5);
    assert_eq!(
        decide(&me, &[host(2), host(3)]),
        BootstrapDecision::RequestVotes([2, 3].into())
    );
    assert_eq!(
        decide(&me, &[voted(2, 1, 5), voted(3, 1, 4)]),
        BootstrapDecision::RequestVotes([3].into())
    );
    assert!(waits(me, &[voted(2, 1, 5), voted(3, 2, 9)]));
    assert_eq!(
        decide(&me, &[voted(2, 1, 5), voted(3, 1, 5)]),
        BootstrapDecision::Found
    );
}

#[test]
fn hosts_with_higher_ids_wait_or_withdraw() {
    assert!(waits(host(2), &[host(1), host(3)]));
    assert!(waits(voted(2, 1, 5), &[voted(1, 1, 5), host(3)]));
    let decision = decide(&voted(2, 2, 6), &[host(1), voted(3, 2, 6)]);
    assert_eq!(
        decision,
        BootstrapDecision::Withdraw {
            own: true,
            others: vec![Vote {
                host: 3,
                attempt: 6
            }]
        }
    );
    // A late message has made host 3 vote.
    let decision = decide(&host(2), &[host(1), voted(3, 2, 6)]);
    assert_eq!(
        decision,
        BootstrapDecision::Withdraw {
            own: false,
            others: vec![Vote {
                host: 3,
                attempt: 6
            }]
        }
    );
}

/// A message in flight. It may arrive late, or twice.
#[derive(Debug, Clone, Copy)]
struct Message {
    from: u64,
    to: u64,
    attempt: u64,
    withdraw: bool,
}

#[derive(Default)]
struct World {
    hosts: BTreeMap<u64, Greeting>,
    messages: Vec<Message>,
    attempts: u64,
    founded: Vec<u64>,
}

impl World {
    fn new(count: u64) -> Self {
        let hosts = (1..=count).map(|id| {
            (
                id,
                Greeting {
                    expect: count as u32,
                    ..host(id)
                },
            )
        });
        Self {
            hosts: hosts.collect(),
            ..Self::default()
        }
    }

    /// One round of a host that reaches some of the others.
    fn round(&mut self, id: u64, reaches: impl Fn(u64) -> bool) {
        let me = self.hosts[&id];
        if me.cluster != 0 {
            return;
        }
        let others: Vec<_> = self
            .hosts
            .values()
            .filter(|other| other.node != id && reaches(other.node))
            .copied()
            .collect();
        let mine = self.hosts.get_mut(&id).unwrap();
        match decide(&me, &others) {
            BootstrapDecision::Wait(_) => {}
            BootstrapDecision::Join(cluster) => mine.cluster = cluster,
            BootstrapDecision::BeginAttempt => {
                self.attempts += 1;
                mine.founder = id;
                mine.attempt = self.attempts;
            }
            BootstrapDecision::RequestVotes(hosts) => {
                let attempt = me.attempt;
                let messages = hosts.into_iter().map(|to| Message {
                    from: id,
                    to,
                    attempt,
                    withdraw: false,
                });
                self.messages.extend(messages);
            }
            BootstrapDecision::Withdraw { own, others } => {
                if own {
                    mine.founder = 0;
                    mine.attempt = 0;
                }
                let messages = others.into_iter().map(|vote| Message {
                    from: id,
                    to: vote.host,
                    attempt: vote.attempt,
                    withdraw: true,
                });
                self.messages.extend(messages);
            }
            BootstrapDecision::Found => {
                mine.cluster = id;
                self.founded.push(id);
            }
            BootstrapDecision::Fail(detail) => panic!("{detail}"),
        }
    }

    /// Handles a message like [`crate::storage::cluster_identity::ClusterIdentity`].
    fn deliver(&mut self, message: Message) {
        let host = self.hosts.get_mut(&message.to).unwrap();
        if host.cluster != 0 {
            return;
        }
        if message.withdraw {
            if (host.founder, host.attempt) == (message.from, message.attempt) {
                host.founder = 0;
                host.attempt = 0;
            }
        } else if host.founder == 0 || host.founder == message.from {
            host.founder = message.from;
            host.attempt = message.attempt;
        }
    }
}

proptest! {
    #[test]
    fn one_cluster_is_founded(
        count in 2..6_u64,
        chaos in proptest::collection::vec((1..6_u64, any::<u8>(), any::<prop::sample::Index>(), 0..4_u8), 0..200),
    ) {
        let mut world = World::new(count);
        for (id, reachable, pick, action) in chaos {
            match action {
                // The message is delivered, and may be delivered again later.
                0 | 1 if !world.messages.is_empty() => {
                    let at = pick.index(world.messages.len());
                    let message = world.messages[at];
                    if action == 0 {
                        world.messages.swap_remove(at);
                    }
                    world.deliver(message);
                }
                _ => world.round(1 + id % count, |other| reachable & (1 << other) != 0),
            }
        }
        // Then all hosts reach each other, and all messages arrive.
        for _ in 0..20 {
            for message in std::mem::take(&mut world.messages) {
                world.deliver(message);
            }
            (1..=count).for_each(|id| world.round(id, |_| true));
        }
        prop_assert_eq!(world.founded.len(), 1, "{:?}", world.hosts);
        prop_assert!(world.hosts.values().all(|host| host.cluster == world.founded[0]));
    }
}
