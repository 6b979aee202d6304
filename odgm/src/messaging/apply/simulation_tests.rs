//! Simulates partitions that send messages to each other. The network loses, duplicates and
//! reorders deliveries, relays crash, and turns fail. Each message must take effect exactly once,
//! and the messages of each pair of objects in order.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use oprc_types::id::{ClassId, PartitionId};
use proptest::prelude::*;

use super::test_partition::{TestPartition, outgoing, settlement};
use super::*;
use crate::messaging::keys::{self, KeyParts as _};

const PARTITIONS: u64 = 3;
const OBJECTS: u64 = 4;
const BATCH: usize = 3;

/// An event of the simulation. `which` selects one of the existing deliveries or messages, modulo
/// their number.
#[derive(Debug, Clone, Copy)]
enum Event {
    /// An object sends messages in one entry, with or without a delay.
    Send {
        from: u64,
        to: u64,
        delay: u64,
        count: u8,
    },
    /// A relay sends a batch of messages.
    Relay { from: PartitionId, to: PartitionId },
    /// The network delivers a batch. It may deliver the batch again later.
    Deliver { which: usize },
    /// The network loses a batch.
    Lose { which: usize },
    /// A relay trims the outbox up to the high-water mark that it knows.
    Trim { from: PartitionId, to: PartitionId },
    /// A relay crashes. Its successor knows only what is stored.
    Crash { from: PartitionId, to: PartitionId },
    /// Time passes, and some timers fire.
    FireTimers { partition: PartitionId, ms: u64 },
    /// The turn of a ready message commits. It may fail, and its commit may be repeated.
    Run {
        partition: PartitionId,
        which: usize,
        fails: bool,
        twice: bool,
    },
}

fn event() -> impl Strategy<Value = Event> {
    let partition = (0..PARTITIONS).prop_map(PartitionId);
    prop_oneof![
        3 => (0..OBJECTS, 0..OBJECTS, prop_oneof![Just(0), 1..20_u64], 1..4_u8)
            .prop_map(|(from, to, delay, count)| Event::Send { from, to, delay, count }),
        4 => (partition.clone(), partition.clone()).prop_map(|(from, to)| Event::Relay { from, to }),
        4 => any::<usize>().prop_map(|which| Event::Deliver { which }),
        1 => any::<usize>().prop_map(|which| Event::Lose { which }),
        2 => (partition.clone(), partition.clone()).prop_map(|(from, to)| Event::Trim { from, to }),
        1 => (partition.clone(), partition.clone()).prop_map(|(from, to)| Event::Crash { from, to }),
        2 => (partition.clone(), 0..9_u64).prop_map(|(partition, ms)| Event::FireTimers { partition, ms }),
        4 => (partition, any::<usize>(), any::<bool>(), any::<bool>())
            .prop_map(|(partition, which, fails, twice)| Event::Run { partition, which, fails, twice }),
    ]
}

struct World {
    partitions: Vec<TestPartition>,
    now: u64,
    network: Vec<(PartitionId, AcceptMessages)>,
    /// The high-water mark that each relay knows, by (from, to).
    accepted: BTreeMap<(PartitionId, PartitionId), u64>,
    /// Due times and payloads of the sent messages in the order of sending, by pair of objects.
    expected: BTreeMap<(u64, u64), Vec<(u64, String)>>,
    /// Payloads of the messages that took effect, in order.
    executed: BTreeMap<(u64, u64), Vec<String>>,
    counter: u64,
}

/// An object's partition.
fn partition_of(object: u64) -> PartitionId {
    PartitionId(object % PARTITIONS)
}

impl World {
    fn new() -> Self {
        Self {
            partitions: (0..PARTITIONS)
                .map(PartitionId)
                .map(TestPartition::new)
                .collect(),
            now: 1,
            network: Vec::new(),
            accepted: BTreeMap::new(),
            expected: BTreeMap::new(),
            executed: BTreeMap::new(),
            counter: 0,
        }
    }

    fn partition(&mut self, partition: PartitionId) -> &mut TestPartition {
        &mut self.partitions[partition.0 as usize]
    }

    fn step(&mut self, event: Event) {
        match event {
            Event::Send {
                from,
                to,
                delay,
                count,
            } => self.send(from, to, delay, count),
            Event::Relay { from, to } => self.relay(from, to),
            Event::Deliver { which } => self.deliver(which),
            Event::Lose { which } if !self.network.is_empty() => {
                let which = which % self.network.len();
                self.network.remove(which);
            }
            Event::Lose { .. } => {}
            Event::Trim { from, to } => {
                let through = self.accepted.get(&(from, to)).copied().unwrap_or(0);
                let trim = MessageOperation::TrimOutbox(TrimOutbox {
                    to_partition: to,
                    through,
                });
                self.partition(from).command(1, trim);
            }
            Event::Crash { from, to } => drop(self.accepted.remove(&(from, to))),
            Event::FireTimers { partition, ms } => {
                self.now += ms;
                let now = self.now;
                self.partition(partition).fire_timers(now, 2);
            }
            Event::Run {
                partition,
                which,
                fails,
                twice,
            } => self.run(partition, which, fails, twice),
        }
    }

    fn send(&mut self, from: u64, to: u64, delay: u64, count: u8) {
        let now = self.now;
        let mut batch = Vec::new();
        for _ in 0..count {
            self.counter += 1;
            let payload = format!("{from}>{to}:{}", self.counter);
            let due = if delay == 0 { 0 } else { now + delay };
            batch.push(OutgoingMessage {
                due_ms: due,
                ..outgoing(
                    &from.to_string(),
                    &to.to_string(),
                    partition_of(to),
                    &payload,
                )
            });
            self.expected
                .entry((from, to))
                .or_default()
                .push((due.max(now), payload));
        }
        self.partition(partition_of(from)).entry(now, |messages| {
            for outgoing in &batch {
                send(messages, ClassId(1), outgoing).unwrap();
            }
        });
    }

    fn relay(&mut self, from: PartitionId, to: PartitionId) {
        let accepted = self
            .accepted
            .get(&(from, to))
            .copied()
            .unwrap_or_else(|| self.trimmed(from, to));
        let messages = self.partition(from).outbox(to, accepted + 1, BATCH);
        if !messages.is_empty() {
            let trimmed = self.trimmed(from, to);
            let batch = AcceptMessages {
                from_partition: from,
                first: accepted + 1,
                messages,
                trimmed,
            };
            self.network.push((to, batch));
        }
    }

    fn trimmed(&self, from: PartitionId, to: PartitionId) -> u64 {
        let outbox = self.partitions[from.0 as usize]
            .get(&keys::OUTBOX.partition(to))
            .unwrap();
        outbox.map_or(0, |bytes| {
            <OutboxRecord as prost::Message>::decode(&*bytes)
                .unwrap()
                .trimmed
        })
    }

    fn deliver(&mut self, which: usize) {
        if self.network.is_empty() {
            return;
        }
        let (to, batch) = self.network[which % self.network.len()].clone();
        let from = batch.from_partition;
        let now = self.now;
        let reply = self
            .partition(to)
            .command(now, MessageOperation::Accept(batch));
        let MessageReply::Done(high_water_mark) = reply else {
            panic!("{reply:?}")
        };
        // Replies may arrive out of order.
        let known = self.accepted.entry((from, to)).or_insert(0);
        *known = high_water_mark.max(*known);
    }

    fn run(&mut self, partition: PartitionId, which: usize, fails: bool, twice: bool) {
        let now = self.now;
        let ready = self.partition(partition).ready(now);
        if ready.is_empty() {
            return;
        }
        let (key, payload, _) = ready[which % ready.len()].clone();
        let action = if fails {
            SettleAction::Retry
        } else {
            SettleAction::Consumed
        };
        for _ in 0..=u8::from(twice) {
            let settlement = SettleMessage {
                retry_at_ms: now + 2,
                ..settlement(key, action)
            };
            let was_ready = self.partition(partition).entry(now, |messages| {
                let was_ready = is_ready(messages, key).unwrap();
                settle(messages, &settlement).unwrap();
                was_ready
            });
            if was_ready && !fails {
                let (pair, _) = payload.split_once(':').unwrap();
                let (from, to) = pair.split_once('>').unwrap();
                let pair = (from.parse().unwrap(), to.parse().unwrap());
                self.executed.entry(pair).or_default().push(payload.clone());
            }
        }
    }

    /// Delivers and runs all messages, without further faults.
    fn finish(&mut self) {
        self.now += 1_000;
        for _ in 0..10_000 {
            for from in (0..PARTITIONS).map(PartitionId) {
                let now = self.now;
                self.partition(from).fire_timers(now, 99);
                for to in (0..PARTITIONS).map(PartitionId) {
                    self.relay(from, to);
                    while !self.network.is_empty() {
                        self.deliver(0);
                        self.network.remove(0);
                    }
                    self.step(Event::Trim { from, to });
                }
                self.run(from, 0, false, false);
            }
            if self
                .partitions
                .iter()
                .all(|partition| partition.record_count() == 0)
            {
                return;
            }
        }
        panic!("messages remain");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn each_message_takes_effect_once_and_in_order(
        events in proptest::collection::vec(event(), 0..120)
    ) {
        let mut world = World::new();
        for event in events {
            world.step(event);
        }
        world.finish();
        let mut expected = std::mem::take(&mut world.expected);
        for sent in expected.values_mut() {
            sent.sort_by_key(|(due, _)| *due); // The sort is stable: equal due times stay in the order of sending.
        }
        let expected: BTreeMap<_, Vec<String>> = expected
            .into_iter()
            .map(|(pair, sent)| (pair, sent.into_iter().map(|(_, payload)| payload).collect()))
            .collect();
        prop_assert_eq!(world.executed, expected);
    }
}
