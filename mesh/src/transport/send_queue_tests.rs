//! The order, the limits and the shares of send queues.

use super::*;
use std::sync::mpsc;

const SMALL_LIMITS: QueueLimits = QueueLimits {
    messages: 4,
    bytes: 100,
    small_bytes: 1,
    queues: 2,
};

type Frames = mpsc::Receiver<(Route, Vec<Bytes>)>;

fn to(node: u64) -> Route {
    Route::Requests(NodeId(node))
}

/// Queues whose frames arrive at the receiver. Each frame waits for a permit from the sender.
fn gated(limits: QueueLimits) -> (SendQueues, mpsc::Sender<()>, Frames) {
    let (permits, gate) = mpsc::channel();
    let (sent, frames) = mpsc::channel();
    let gate = Arc::new(Mutex::new(gate));
    let open = move |route: &Route| -> SendFrame {
        let route = route.clone();
        let gate = gate.clone();
        let sent = sent.clone();
        Box::new(move |frame| {
            let _ = gate.lock().recv();
            let frame = frame::unpack(&route.key(), &frame);
            assert_eq!(
                frame.sender,
                FrameSender {
                    node: NodeId(9),
                    router: None
                }
            );
            let _ = sent.send((route.clone(), frame.messages));
        })
    };
    (
        SendQueues::new(Some(NodeId(9)), limits, Arc::new(open)),
        permits,
        frames,
    )
}

fn until(condition: impl Fn() -> bool) {
    while !condition() {
        std::thread::yield_now();
    }
}

fn waiting(queues: &SendQueues, route: &Route) -> usize {
    queues.queues.lock().open[route].state.lock().messages
}

#[test]
fn waiting_messages_are_sent_in_one_frame_in_order() {
    let (queues, permits, frames) = gated(SMALL_LIMITS);
    queues
        .push(&to(1), Owner::NONE, Bytes::from_static(b"a"))
        .unwrap();
    until(|| waiting(&queues, &to(1)) == 0);
    for message in ["b", "c", "d"] {
        queues
            .push(&to(1), Owner::NONE, Bytes::from(message))
            .unwrap();
    }
    (0..2).for_each(|_| permits.send(()).unwrap());
    assert_eq!(frames.recv().unwrap().1, ["a"]);
    assert_eq!(frames.recv().unwrap().1, ["b", "c", "d"]);
}

#[test]
fn full_queue_rejects_messages_and_others_accept_them() {
    let (queues, _permits, _frames) = gated(SMALL_LIMITS);
    queues
        .push(&to(1), Owner::NONE, Bytes::from(vec![0; 1_000]))
        .unwrap(); // a single message may exceed the limit
    until(|| waiting(&queues, &to(1)) == 0);
    queues
        .push(&to(1), Owner::NONE, Bytes::from(vec![0; 99]))
        .unwrap();
    assert!(matches!(
        queues.push(&to(1), Owner::NONE, Bytes::from(vec![0; 2])),
        Err(MeshError::Congested { .. })
    ));
    for _ in 0..3 {
        queues.push(&to(1), Owner::NONE, Bytes::new()).unwrap();
    }
    assert!(matches!(
        queues.push(&to(1), Owner::NONE, Bytes::new()),
        Err(MeshError::Congested { .. })
    ));
    queues.push(&to(2), Owner::NONE, Bytes::new()).unwrap();
}

#[test]
fn frames_have_a_maximum_size() {
    let (queues, permits, frames) = gated(QUEUE_LIMITS);
    let half = Bytes::from(vec![0; FRAME_BYTES_MAX / 2]);
    queues.push(&to(1), Owner::NONE, half.clone()).unwrap();
    until(|| waiting(&queues, &to(1)) == 0);
    (0..5).for_each(|_| queues.push(&to(1), Owner::NONE, half.clone()).unwrap());
    (0..4).for_each(|_| permits.send(()).unwrap());
    let sizes: Vec<_> = (0..4).map(|_| frames.recv().unwrap().1.len()).collect();
    assert_eq!(sizes, [1, 2, 2, 1]);
}

#[test]
fn idle_queues_are_closed_when_the_limit_is_reached() {
    let (queues, permits, frames) = gated(SMALL_LIMITS);
    queues
        .push(&to(1), Owner::NONE, Bytes::from_static(b"1"))
        .unwrap();
    queues
        .push(&to(2), Owner::NONE, Bytes::from_static(b"2"))
        .unwrap();
    assert!(matches!(
        queues.push(&to(3), Owner::NONE, Bytes::new()),
        Err(MeshError::Congested { .. })
    ));
    (0..3).for_each(|_| permits.send(()).unwrap());
    (0..2).for_each(|_| drop(frames.recv().unwrap()));
    until(|| {
        queues
            .push(&to(3), Owner::NONE, Bytes::from_static(b"3"))
            .is_ok()
    });
    assert_eq!(
        frames.recv().unwrap(),
        (to(3), vec![Bytes::from_static(b"3")])
    );
}

#[tokio::test]
async fn close_sends_waiting_messages_and_rejects_new_ones() {
    let (queues, permits, frames) = gated(SMALL_LIMITS);
    queues
        .push(&to(1), Owner::NONE, Bytes::from_static(b"a"))
        .unwrap();
    permits.send(()).unwrap();
    queues.close().await;
    assert_eq!(frames.recv().unwrap().1, ["a"]);
    assert!(matches!(
        queues.push(&to(1), Owner::NONE, Bytes::new()),
        Err(MeshError::Closed)
    ));
}

#[test]
fn owner_with_a_full_share_neither_keeps_out_nor_delays_others() {
    let [red, blue] = [1, 2].map(Owner);
    for (size, share) in [(1, QUEUE_LIMITS.messages), (16 * FRAME_BYTES_MAX, 4)] {
        let mut queue = QueueState::default();
        let message = Bytes::from(vec![0; size]);
        while queue.add(red, Recipient::default(), message.clone(), QUEUE_LIMITS) {}
        assert_eq!(queue.messages - queue.first_frame.len() / 2, share);
        assert!(queue.add(blue, Recipient::default(), message, QUEUE_LIMITS));
        assert!(queue.add(blue, Recipient::default(), "last".into(), QUEUE_LIMITS));
        // at most two frames of each owner
        let sent: Vec<_> = (0..4).flat_map(|_| queue.take_frame()).collect();
        assert!(sent.contains(&"last".into()));
        while !queue.take_frame().is_empty() {}
        assert_eq!((queue.messages, queue.bytes), (0, 0));
    }
}

#[test]
fn cancellation_does_not_overtake_its_large_request() {
    let mut queue = QueueState::default();
    let sizes = [1, FRAME_BYTES_MAX + 1, 2];
    for size in sizes {
        assert!(queue.add(
            Owner(1),
            Recipient::default(),
            vec![0; size].into(),
            QUEUE_LIMITS
        ));
    }
    assert_eq!(sizes.map(|_| queue.take_frame()[0].len()), sizes);
}

#[test]
fn small_messages_of_many_backlogs_leave_in_one_frame() {
    let mut queue = QueueState::default();
    for owner in 0..5_000 {
        assert!(queue.add(
            Owner(owner % 100),
            Recipient::default(),
            "small".into(),
            QUEUE_LIMITS
        ));
    }
    assert!(!queue.backlogs.is_empty());
    assert_eq!(queue.take_frame().len(), 5_000);
    assert!(queue.backlogs.is_empty());
}

#[test]
fn lane_that_got_the_rest_of_a_frame_begins_the_next_one() {
    let mut queue = QueueState::default();
    let large = FRAME_BYTES_MAX;
    for (owner, size) in [(1, 1), (2, large), (3, large + 1), (2, large)] {
        assert!(queue.add(
            Owner(owner),
            Recipient::default(),
            vec![0; size].into(),
            QUEUE_LIMITS
        ));
    }
    let sizes = [1, large, large + 1, large];
    assert_eq!(sizes.map(|_| queue.take_frame()[0].len()), sizes);
}

fn caller(caller: u64) -> Recipient {
    Recipient {
        caller,
        deadline: None,
    }
}

/// Adds copies of `message` for a caller until the queue rejects one. Returns their number.
fn fill_share(queue: &mut QueueState, number: u64, message: &Bytes) -> usize {
    let mut added = 0;
    while queue.add(Owner(1), caller(number), message.clone(), QUEUE_LIMITS) {
        added += 1;
    }
    added
}

#[test]
fn caller_with_a_full_share_neither_keeps_out_nor_delays_other_callers_of_its_owner() {
    let mut queue = QueueState::default();
    let large = Bytes::from(vec![0; 2 * FRAME_BYTES_MAX]);
    assert_eq!(fill_share(&mut queue, 1, &large), 32);
    let reply = Bytes::from(vec![1; 1_000]);
    for _ in 0..1_000 {
        assert!(queue.add(Owner(1), caller(2), reply.clone(), QUEUE_LIMITS));
    }
    let frames = [(); 3].map(|()| queue.take_frame().len());
    assert_eq!(frames, [1, 1_000, 1]);
}

#[test]
fn further_callers_neither_keep_out_nor_delay_other_owners() {
    let mut queue = QueueState::default();
    let large = Bytes::from(vec![0; 2 * FRAME_BYTES_MAX]);
    let shares: Vec<_> = (1..=100)
        .map(|number| fill_share(&mut queue, number, &large))
        .collect();
    assert_eq!(shares[..2], [32, 8]);
    assert!(queue.bytes <= QUEUE_LIMITS.bytes / 3 * 4);
    let other = Bytes::from(vec![1; 16 * FRAME_BYTES_MAX]);
    assert!(queue.add(Owner(2), caller(1), other.clone(), QUEUE_LIMITS));
    let sizes = [(); 2].map(|()| queue.take_frame()[0].len());
    assert_eq!(sizes, [large.len(), other.len()]);
}

#[test]
fn only_their_number_limits_small_messages() {
    let mut queue = QueueState::default();
    let large = fill_share(&mut queue, 1, &vec![0; 2 * FRAME_BYTES_MAX].into());
    let small = QUEUE_LIMITS.small_bytes;
    assert_eq!(fill_share(&mut queue, 1, &vec![0; small + 1].into()), 0);
    let added = fill_share(&mut queue, 1, &vec![0; small].into());
    assert_eq!(large + added, QUEUE_LIMITS.messages);
    assert!(queue.add(Owner(1), caller(2), vec![0; small + 1].into(), QUEUE_LIMITS));
}

#[test]
fn replies_past_their_deadline_are_dropped_and_the_queue_goes_on() {
    let (queues, permits, frames) = gated(QUEUE_LIMITS);
    let push = |deadline: Instant, size: usize| {
        let recipient = Recipient {
            caller: 1,
            deadline: Some(deadline),
        };
        let reply = Bytes::from(vec![0; size]);
        queues.push_for(&to(1), Owner(1), recipient, reply).unwrap();
    };
    let past = Instant::now();
    until(|| Instant::now() > past);
    push(past, FRAME_BYTES_MAX + 1);
    until(|| waiting(&queues, &to(1)) == 0);
    push(past, FRAME_BYTES_MAX + 1);
    push(past + Duration::from_hours(1), FRAME_BYTES_MAX + 2);
    permits.send(()).unwrap();
    assert_eq!(frames.recv().unwrap().1[0].len(), FRAME_BYTES_MAX + 2);
    let load = queues.load();
    assert_eq!((load.messages, load.bytes), (0, 0));
}
