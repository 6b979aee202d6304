//! The order and the limits of send queues.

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
    queues.queues.lock().open[route].state.lock().len()
}

#[test]
fn waiting_messages_are_sent_in_one_frame_in_order() {
    let (queues, permits, frames) = gated(SMALL_LIMITS);
    queues.push(&to(1), Bytes::from_static(b"a")).unwrap();
    until(|| waiting(&queues, &to(1)) == 0);
    for message in ["b", "c", "d"] {
        queues.push(&to(1), Bytes::from(message)).unwrap();
    }
    (0..2).for_each(|_| permits.send(()).unwrap());
    assert_eq!(frames.recv().unwrap().1, ["a"]);
    assert_eq!(frames.recv().unwrap().1, ["b", "c", "d"]);
}

#[test]
fn full_queue_rejects_messages_and_others_accept_them() {
    let (queues, _permits, _frames) = gated(SMALL_LIMITS);
    queues.push(&to(1), Bytes::from(vec![0; 1_000])).unwrap(); // a single message may exceed the limit
    until(|| waiting(&queues, &to(1)) == 0);
    queues.push(&to(1), Bytes::from(vec![0; 99])).unwrap();
    assert!(matches!(
        queues.push(&to(1), Bytes::from(vec![0; 2])),
        Err(MeshError::Congested { .. })
    ));
    for _ in 0..3 {
        queues.push(&to(1), Bytes::new()).unwrap();
    }
    assert!(matches!(
        queues.push(&to(1), Bytes::new()),
        Err(MeshError::Congested { .. })
    ));
    queues.push(&to(2), Bytes::new()).unwrap();
}

#[test]
fn frames_have_a_maximum_size() {
    let (queues, permits, frames) = gated(QUEUE_LIMITS);
    let half = Bytes::from(vec![0; FRAME_BYTES_MAX / 2]);
    queues.push(&to(1), half.clone()).unwrap();
    until(|| waiting(&queues, &to(1)) == 0);
    (0..5).for_each(|_| {
        queues.push(&to(1), half.clone()).unwrap();
    });
    (0..4).for_each(|_| permits.send(()).unwrap());
    let sizes: Vec<_> = (0..4).map(|_| frames.recv().unwrap().1.len()).collect();
    assert_eq!(sizes, [1, 2, 2, 1]);
}

#[test]
fn idle_queues_are_closed_when_the_limit_is_reached() {
    let (queues, permits, frames) = gated(SMALL_LIMITS);
    queues.push(&to(1), Bytes::from_static(b"1")).unwrap();
    queues.push(&to(2), Bytes::from_static(b"2")).unwrap();
    assert!(matches!(
        queues.push(&to(3), Bytes::new()),
        Err(MeshError::Congested { .. })
    ));
    (0..3).for_each(|_| permits.send(()).unwrap());
    (0..2).for_each(|_| drop(frames.recv().unwrap()));
    until(|| queues.push(&to(3), Bytes::from_static(b"3")).is_ok());
    assert_eq!(
        frames.recv().unwrap(),
        (to(3), vec![Bytes::from_static(b"3")])
    );
}

#[tokio::test]
async fn close_sends_waiting_messages_and_rejects_new_ones() {
    let (queues, permits, frames) = gated(SMALL_LIMITS);
    queues.push(&to(1), Bytes::from_static(b"a")).unwrap();
    permits.send(()).unwrap();
    queues.close().await;
    assert_eq!(frames.recv().unwrap().1, ["a"]);
    assert!(matches!(
        queues.push(&to(1), Bytes::new()),
        Err(MeshError::Closed)
    ));
}

/// Adds messages of this size until the queue rejects one. Returns their number.
fn fill(queue: &mut QueueState, size: usize) -> usize {
    let message = Bytes::from(vec![0; size]);
    let mut added = 0;
    while queue.add(message.clone(), QUEUE_LIMITS) {
        added += 1;
    }
    added
}

#[test]
fn cancellation_does_not_overtake_its_large_request() {
    let mut queue = QueueState::default();
    let sizes = [1, FRAME_BYTES_MAX + 1, 2];
    for size in sizes {
        assert!(queue.add(vec![0; size].into(), QUEUE_LIMITS));
    }
    assert_eq!(sizes.map(|_| queue.take_frame()[0].len()), sizes);
}

#[test]
fn only_their_number_limits_small_messages() {
    let mut queue = QueueState::default();
    let large = fill(&mut queue, 2 * FRAME_BYTES_MAX);
    assert_eq!(fill(&mut queue, QUEUE_LIMITS.small_bytes + 1), 0);
    let small = fill(&mut queue, QUEUE_LIMITS.small_bytes);
    assert_eq!(large + small, QUEUE_LIMITS.messages);
}
