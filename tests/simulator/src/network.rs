//! The network, in place of Zenoh: publications and liveliness tokens over reliable links with a
//! lease.
//!
//! | state of one direction of a link | messages | tokens of the sender |
//! | --- | --- | --- |
//! | open | arrive after their latency, in order within a priority | visible |
//! | interrupted: it is cut, or a process does not run | wait, as for a retransmission | visible |
//! | expired: interrupted for [`LEASE`] | are lost | gone |

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use oprc_mesh::{OnMessage, OnToken, SimulatedSession};
use oprc_types::id::NodeId;
use parking_lot::Mutex;

use crate::clock;

/// That of the real links.
const LEASE: Duration = Duration::from_secs(2);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(100);
/// Zenoh's priorities.
const PRIORITIES: usize = 8;

/// The index of a machine.
pub(crate) type MachineId = usize;
/// The index of a session. Each process has a new one.
type SessionId = usize;
/// A callback that must run in the receiving process.
pub(crate) type Delivery = Box<dyn FnOnce() + Send>;

/// A fault of one direction between two machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkFault {
    Cut,
    Delay(Duration),
    Narrow { bytes_per_second: u32 },
}

#[derive(Default)]
pub(crate) struct Network {
    /// Of all links, in one direction.
    pub(crate) latency: Duration,
    /// By sender and receiver.
    pub(crate) faults: BTreeMap<(MachineId, MachineId), LinkFault>,
    /// The messages that each machine has sent.
    pub(crate) sent: BTreeMap<MachineId, u64>,
    sessions: Vec<SessionState>,
    /// The subscribers of each pattern without a wildcard, and of each one with one.
    exact: BTreeMap<String, Vec<Subscriber>>,
    wildcards: BTreeMap<String, Vec<Subscriber>>,
    /// By the time of arrival, in the order of sending.
    in_flight: BTreeMap<Duration, Vec<Message>>,
    next_keep_alive: Duration,
    /// A hash of the time, the ends, the key and the size of each message.
    trace: DefaultHasher,
}

struct SessionState {
    machine: MachineId,
    is_open: bool,
    is_paused: bool,
    tokens: Vec<String>,
    watchers: Vec<(String, OnToken)>,
    /// By sender.
    incoming: BTreeMap<SessionId, Link>,
    inbox: Vec<Delivery>,
}

#[derive(Default)]
struct Link {
    expires_at: Duration,
    /// How many tokens of the sender the receiver sees.
    visible_tokens: usize,
    waiting: Vec<Delivery>,
    /// When the last message of each priority arrives.
    last_arrivals: [Duration; PRIORITIES],
}

#[derive(Clone)]
struct Subscriber {
    session: SessionId,
    receive: OnMessage,
}

struct Message {
    from: SessionId,
    to: SessionId,
    deliver: Delivery,
}

impl Network {
    /// Closes the session of a machine's process. The others notice that after the lease.
    pub(crate) fn close(&mut self, machine: MachineId) {
        if let Some(session) = self.session_of(machine) {
            session.is_open = false;
        }
    }

    pub(crate) fn set_paused(&mut self, machine: MachineId, is_paused: bool) {
        if let Some(session) = self.session_of(machine) {
            session.is_paused = is_paused;
        }
    }

    /// Takes the messages and the changes of tokens that have arrived at a machine.
    pub(crate) fn take_inbox(&mut self, machine: MachineId) -> Vec<Delivery> {
        self.session_of(machine)
            .map(|session| take(&mut session.inbox))
            .unwrap_or_default()
    }

    /// Moves the messages that arrive until `now` to their receivers. Returns when the next one
    /// arrives.
    pub(crate) fn advance(&mut self, now: Duration) -> Option<Duration> {
        if now >= self.next_keep_alive {
            self.next_keep_alive = now + KEEP_ALIVE_INTERVAL;
            for to in 0..self.sessions.len() {
                for from in 0..self.sessions.len() {
                    self.keep_alive(from, to, now);
                }
            }
        }
        while let Some(due) = self
            .in_flight
            .first_entry()
            .filter(|first| *first.key() <= now)
        {
            for Message { from, to, deliver } in due.remove() {
                let is_cut = self.fault(from, to) == Some(LinkFault::Cut);
                let receiver = &mut self.sessions[to];
                let link = receiver.incoming.entry(from).or_default();
                if link.expires_at <= now {
                    continue;
                }
                if is_cut || !link.waiting.is_empty() {
                    link.waiting.push(deliver);
                } else {
                    receiver.inbox.push(deliver);
                }
            }
        }
        self.in_flight.keys().next().copied()
    }

    /// Identifies everything that was sent so far.
    pub(crate) fn trace(&self) -> u64 {
        self.trace.finish()
    }

    fn keep_alive(&mut self, from: SessionId, to: SessionId, now: Duration) {
        let is_cut = self.fault(from, to) == Some(LinkFault::Cut);
        let Ok([sender, receiver]) = self.sessions.get_disjoint_mut([from, to]) else {
            return;
        };
        let passes = !is_cut && sender.is_running() && receiver.is_running();
        let link = receiver.incoming.entry(from).or_default();
        let changed = if passes {
            link.expires_at = now + LEASE;
            receiver.inbox.append(&mut link.waiting);
            &sender.tokens[std::mem::replace(&mut link.visible_tokens, sender.tokens.len())..]
        } else if link.expires_at <= now {
            link.waiting.clear();
            &sender.tokens[..take(&mut link.visible_tokens)]
        } else {
            return;
        };
        for token in changed {
            for (_, watcher) in receiver
                .watchers
                .iter()
                .filter(|(pattern, _)| matches(pattern, token))
            {
                let watcher = watcher.clone();
                let token = token.clone();
                receiver
                    .inbox
                    .push(Box::new(move || watcher(&token, passes)));
            }
        }
    }

    /// When a message of this size arrives, if it is sent now.
    fn arrival(
        &mut self,
        from: SessionId,
        to: SessionId,
        priority: usize,
        bytes: usize,
    ) -> Duration {
        let fault = self.fault(from, to);
        let last = &mut self.sessions[to]
            .incoming
            .entry(from)
            .or_default()
            .last_arrivals;
        let earliest =
            clock::now() + self.latency + Duration::from_millis(rand::random_range(0..3));
        let arrival = match fault {
            None | Some(LinkFault::Cut) => earliest,
            Some(LinkFault::Delay(delay)) => earliest + delay,
            Some(LinkFault::Narrow { bytes_per_second }) => {
                let is_free_at = last[..=priority]
                    .iter()
                    .copied()
                    .fold(earliest, Duration::max);
                is_free_at + Duration::from_secs(bytes as u64) / bytes_per_second
            }
        };
        last[priority] = last[priority].max(arrival);
        last[priority]
    }

    fn subscribers(&self, key: &str) -> Vec<Subscriber> {
        if let Some(exact) = self.exact.get(key) {
            return exact.clone();
        }
        let matching = self
            .wildcards
            .iter()
            .filter(|(pattern, _)| matches(pattern, key));
        matching
            .flat_map(|(_, subscribers)| subscribers.clone())
            .collect()
    }

    fn fault(&self, from: SessionId, to: SessionId) -> Option<LinkFault> {
        let machines = (self.sessions[from].machine, self.sessions[to].machine);
        self.faults.get(&machines).copied()
    }

    fn session_of(&mut self, machine: MachineId) -> Option<&mut SessionState> {
        self.sessions
            .iter_mut()
            .find(|session| session.is_open && session.machine == machine)
    }
}

impl SessionState {
    fn is_running(&self) -> bool {
        self.is_open && !self.is_paused
    }
}

fn matches(pattern: &str, key: &str) -> bool {
    let mut segments = key.split('/');
    let is_next = |expected| {
        segments
            .next()
            .is_some_and(|segment| expected == "*" || expected == segment)
    };
    pattern.split('/').all(is_next) && segments.next().is_none()
}

/// The connection of one process.
pub(crate) struct Session {
    network: Arc<Mutex<Network>>,
    id: SessionId,
    /// 0 if the process is not a host.
    node: NodeId,
}

impl Session {
    pub(crate) fn open(
        network: &Arc<Mutex<Network>>,
        machine: MachineId,
        node: NodeId,
    ) -> Box<dyn SimulatedSession> {
        let mut state = network.lock();
        state.close(machine);
        state.sessions.push(SessionState {
            machine,
            is_open: true,
            is_paused: false,
            tokens: Vec::new(),
            watchers: Vec::new(),
            incoming: BTreeMap::new(),
            inbox: Vec::new(),
        });
        Box::new(Self {
            network: network.clone(),
            id: state.sessions.len() - 1,
            node,
        })
    }
}

impl SimulatedSession for Session {
    fn publish(&self, key: &str, priority: u8, message: Bytes) {
        let from = self.id;
        let node = self.node;
        let mut network = self.network.lock();
        for Subscriber {
            session: to,
            receive,
        } in network.subscribers(key)
        {
            if from == to || !network.sessions[from].is_open || !network.sessions[to].is_open {
                continue;
            }
            let arrival = network.arrival(from, to, priority.into(), message.len());
            let machine = network.sessions[from].machine;
            *network.sent.entry(machine).or_default() += 1;
            tracing::trace!(key, bytes = message.len(), ?arrival, "sent");
            (arrival, from, to, key, message.len()).hash(&mut network.trace);
            let message = message.clone();
            let deliver = Box::new(move || receive(node, message));
            network
                .in_flight
                .entry(arrival)
                .or_default()
                .push(Message { from, to, deliver });
        }
    }

    fn subscribe(&self, pattern: String, receive: OnMessage) {
        let mut network = self.network.lock();
        let table = if pattern.contains('*') {
            &mut network.wildcards
        } else {
            &mut network.exact
        };
        table.entry(pattern).or_default().push(Subscriber {
            session: self.id,
            receive,
        });
    }

    fn declare_token(&self, key: String) {
        self.network.lock().sessions[self.id].tokens.push(key);
    }

    fn watch_tokens(&self, pattern: String, changed: OnToken) {
        self.network.lock().sessions[self.id]
            .watchers
            .push((pattern, changed));
    }
}
