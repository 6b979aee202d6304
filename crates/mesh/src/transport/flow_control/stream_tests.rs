//! A send queue and a receiver on a link that is slow, loses frames, or leads to a new process.

use std::collections::VecDeque;

use bytes::Bytes;
use oprc_types::id::NodeId;
use oprc_types::limits::MIB;
use proptest::prelude::*;
use prost::Message as _;

use super::receiver::Receiver;
use super::send_queue::{
    BYTES_MAX, MESSAGES_MAX, SILENT_TICKS_MAX, SMALL_MESSAGE_BYTES, SendQueue, TICK,
};
use super::send_window::WINDOW_BYTES_MAX;
use crate::peer_network::Priority;
use crate::transport::frame::{Acknowledgement, FRAME_BYTES_MAX, Frame};
use crate::transport::key_expressions::{Route, RouterId};

struct Link {
    queue: SendQueue,
    receiver: Receiver,
    frames: VecDeque<Bytes>,
    answers: VecDeque<Bytes>,
    pushed: Vec<Bytes>,
    received: Vec<Bytes>,
    now_us: u64,
    has_restarted: bool,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Push(usize),
    Deliver,
    Answer,
    Tick,
    LoseFrame,
    LoseAnswer,
    RestartReceiver,
    GiveUp,
    Discard,
}

impl Link {
    fn new(route: Route) -> Self {
        Self {
            queue: SendQueue::new(NodeId(1), route, 7),
            receiver: Receiver::default(),
            frames: VecDeque::new(),
            answers: VecDeque::new(),
            pushed: Vec::new(),
            received: Vec::new(),
            now_us: 0,
            has_restarted: false,
        }
    }

    /// A link on which a first message has arrived.
    fn open(route: Route) -> Self {
        let mut link = Self::new(route);
        link.run(Step::Push(8));
        link.settle();
        link
    }

    fn of_requests() -> Self {
        Self::open(Route::Requests(NodeId(2)))
    }

    fn run(&mut self, step: Step) {
        self.now_us += 1;
        match step {
            Step::Push(size) => self.push(size),
            Step::Deliver => self.deliver(),
            Step::Answer => self.answer(),
            Step::Tick => {
                self.now_us += TICK.as_micros() as u64;
                self.queue.tick();
            }
            Step::LoseFrame => drop(self.frames.pop_front()),
            Step::LoseAnswer => drop(self.answers.pop_front()),
            Step::RestartReceiver => self.restart_receiver(),
            Step::GiveUp => (0..=SILENT_TICKS_MAX).for_each(|_| self.queue.tick()),
            Step::Discard => self.queue.clear(),
        }

        while let Some(frame) = self.queue.next_frame(9, self.now_us) {
            self.frames.push_back(frame);
        }
    }

    /// Queues a message that differs from all others.
    fn push(&mut self, size: usize) {
        let pattern = format!("{:6},", self.pushed.len());
        let message = Bytes::from(pattern.repeat(size / pattern.len() + 1)).slice(..size);
        assert!(self.queue.push(message.clone()));
        self.pushed.push(message);
    }

    /// A Zenoh router can pass frames and answers on after one restart. None stays in transit for
    /// the whole life of the next process.
    fn restart_receiver(&mut self) {
        if std::mem::replace(&mut self.has_restarted, true) {
            self.settle();
        }
        self.receiver = Receiver::default();
    }

    fn deliver(&mut self) {
        if let Some(frame) = self.frames.pop_front() {
            let frame = Frame::unpack(&self.queue.route.key(), &frame).unwrap();
            let send = |_, answer| self.answers.push_back(answer);
            self.received.extend(self.receiver.receive(frame, send));
        }
    }

    fn answer(&mut self) {
        if let Some(answer) = self.answers.pop_front() {
            let answer = Acknowledgement::decode(answer).unwrap();
            self.queue.acknowledge(&answer, self.now_us);
        }
    }

    /// Runs without faults until all is delivered.
    fn settle(&mut self) {
        for _ in 0..3 {
            while !self.frames.is_empty() || !self.answers.is_empty() {
                self.run(Step::Deliver);
                self.run(Step::Answer);
            }
            self.run(Step::Tick);
        }
    }

    fn bytes_in_flight(&self) -> usize {
        self.frames.iter().map(Bytes::len).sum()
    }
}

fn lossy_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        2 => (8..100_usize).prop_map(Step::Push),
        1 => (FRAME_BYTES_MAX - 4..FRAME_BYTES_MAX + 4).prop_map(Step::Push),
        2 => (8..8 * FRAME_BYTES_MAX).prop_map(Step::Push),
        12 => Just(Step::Deliver),
        4 => Just(Step::Answer),
        1 => Just(Step::Tick),
        1 => Just(Step::LoseFrame),
        1 => Just(Step::LoseAnswer),
    ]
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        40 => lossy_step(),
        1 => Just(Step::RestartReceiver),
        1 => Just(Step::GiveUp),
        1 => Just(Step::Discard),
    ]
}

proptest! {
    #[test]
    fn all_messages_arrive_in_order_although_frames_are_lost(
        steps in prop::collection::vec(lossy_step(), 0..200),
    ) {
        let mut link = Link::of_requests();
        for step in steps {
            link.run(step);
        }

        link.settle();
        prop_assert!(link.received == link.pushed);
    }

    #[test]
    fn no_message_arrives_twice_or_damaged_after_restarts_and_timeouts(
        steps in prop::collection::vec(any_step(), 0..200),
    ) {
        let mut link = Link::of_requests();
        for step in steps {
            link.run(step);
        }

        link.run(Step::Push(3 * FRAME_BYTES_MAX));
        link.settle();
        let mut pushed = link.pushed.iter();
        prop_assert!(link.received.iter().all(|message| pushed.any(|sent| sent == message)));
        prop_assert!(link.received.last() == link.pushed.last());
    }
}

#[test]
fn waiting_messages_leave_in_one_frame() {
    let mut link = Link::of_requests();
    link.push(0);
    link.push(100);
    link.run(Step::Push(100));
    link.run(Step::Deliver);
    assert_eq!(link.received, link.pushed);
}

#[test]
fn silent_peer_gets_one_window_and_its_backlog_is_given_up() {
    let mut link = Link::of_requests();
    link.run(Step::Push(8 * MIB));
    (0..SILENT_TICKS_MAX).for_each(|_| link.run(Step::Tick));
    assert!(link.bytes_in_flight() < WINDOW_BYTES_MAX + FRAME_BYTES_MAX);
    assert!(link.queue.has_unsent());

    link.run(Step::Tick);
    assert_eq!(link.queue.bytes(), 0);
}

#[test]
fn message_for_a_peer_that_returns_at_the_last_moment_is_not_given_up() {
    for old_size in [100, 2 * WINDOW_BYTES_MAX] {
        let mut link = Link::of_requests();
        link.run(Step::Push(old_size));
        (0..SILENT_TICKS_MAX).for_each(|_| link.run(Step::Tick));
        link.frames.clear();

        link.run(Step::Push(100));
        link.run(Step::Tick);
        link.settle();
        assert_eq!(link.received[1..], link.pushed[2..]);
    }
}

#[test]
fn discarded_messages_are_not_repeated_on_a_new_link() {
    let mut link = Link::of_requests();
    link.run(Step::Push(100));
    link.run(Step::LoseFrame);
    link.run(Step::Discard);

    link.run(Step::Push(100));
    link.settle();
    assert_eq!(link.received[1..], link.pushed[2..]);
}

#[test]
fn first_message_through_a_router_arrives_although_the_first_frame_is_lost() {
    let requests = Route::Requests(NodeId(2));
    let mut link = Link::new(Route::ThroughRouter(RouterId(3), requests.into()));
    link.run(Step::Push(100));
    link.run(Step::LoseFrame);
    link.settle();
    assert_eq!(link.received, link.pushed);
}

#[test]
fn heartbeats_need_no_acknowledgement() {
    let mut link = Link::open(Route::Datagrams(NodeId(2), Priority::Urgent));
    for _ in 0..3 {
        link.run(Step::Push(WINDOW_BYTES_MAX));
        link.run(Step::Deliver);
    }
    assert!(link.received == link.pushed);
}

#[test]
fn window_shrinks_on_a_slow_link() {
    const BYTES_PER_SECOND: usize = 250_000;
    let mut link = Link::of_requests();
    link.run(Step::Push(16 * MIB));

    while link.queue.has_unsent() {
        link.now_us += (link.frames[0].len() * 1_000_000 / BYTES_PER_SECOND) as u64;
        link.run(Step::Deliver);
        link.run(Step::Answer);
        if link.queue.bytes() < 14 * MIB {
            assert!(link.bytes_in_flight() < BYTES_PER_SECOND / 2);
        }
    }
}

#[test]
fn window_recovers_on_a_path_that_has_become_longer() {
    let mut link = Link::of_requests();
    link.run(Step::Push(32 * MIB));

    for _ in 0..50 {
        link.now_us += 300_000;
        (0..link.frames.len()).for_each(|_| link.run(Step::Deliver));
        (0..link.answers.len()).for_each(|_| link.run(Step::Answer));
    }
    assert!(link.bytes_in_flight() > WINDOW_BYTES_MAX / 2);
}

#[test]
fn only_their_number_limits_small_messages() {
    let mut queue = Link::of_requests().queue;
    assert!(queue.push(vec![0; BYTES_MAX + 1].into()), "a single one");
    assert!(!queue.push(vec![0; SMALL_MESSAGE_BYTES + 1].into()));

    let small = Bytes::from(vec![0; SMALL_MESSAGE_BYTES]);
    assert!((1..MESSAGES_MAX).all(|_| queue.push(small.clone())));
    assert!(!queue.push(small));
}
