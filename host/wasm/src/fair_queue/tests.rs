use std::future::pending;

use futures::FutureExt;
use oprc_types::future::yield_to_ready_tasks;
use tokio::task::JoinSet;

use super::*;

fn with_clients(threads: usize) -> FairQueue {
    let queue = FairQueue::new(threads);
    queue.note_client();
    queue
}

fn messages(queue: &FairQueue, class: &str) -> Flow {
    queue.flow(&ClassName::parse(class).unwrap(), Work::Messages)
}

#[tokio::test(start_paused = true)]
async fn only_flow_of_a_class_does_not_wait() {
    let queue = with_clients(1);
    let _of_other_class = messages(&queue, "B");
    let flow = messages(&queue, "A");
    assert!(flow.step().now_or_never().is_some());

    let _second = messages(&queue, "A");
    assert!(flow.step().now_or_never().is_none());
    flow.step().await; // the cancelled step has not blocked the flow
}

#[tokio::test(start_paused = true)]
async fn task_beside_a_backlog_waits_for_few_steps() {
    let queue = with_clients(1);
    let finished = Arc::new(AtomicU64::new(0));
    let flows: Vec<_> = (0..2_000).map(|_| messages(&queue, "Busy")).collect();
    let mut backlog = JoinSet::new();
    for flow in flows {
        let finished = finished.clone();
        backlog.spawn(async move {
            flow.step().await.cost = ROUND_MAX;
            finished.fetch_add(1, Ordering::Relaxed);
        });
    }
    while finished.load(Ordering::Relaxed) == 0 {
        yield_now().await;
    }

    let before = finished.load(Ordering::Relaxed);
    messages(&queue, "Quiet").step().await;
    let waited_for = finished.load(Ordering::Relaxed) - before;
    assert!(waited_for < 100, "{waited_for} steps");
    backlog.join_all().await;
    assert_eq!(finished.load(Ordering::Relaxed), 2_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nested_and_abandoned_work_blocks_nothing() {
    let queue = with_clients(2);
    let abandoned = messages(&queue, "A");
    let _other = messages(&queue, "A");
    let mut never_polled = Box::pin(async { abandoned.run(pin!(pending::<()>())).await });
    assert!(never_polled.as_mut().now_or_never().is_none());

    let mut tasks = JoinSet::new();
    for number in 0..200 {
        let [outer, inner] = ["A", "B"].map(|class| messages(&queue, class));
        tasks.spawn(async move {
            let work = async {
                yield_to_ready_tasks().await;
                number
            };
            outer.run(pin!(inner.run(pin!(work)))).await
        });
    }
    assert_eq!(tasks.join_all().await.into_iter().sum::<u32>(), 19_900);
}

#[tokio::test(start_paused = true)]
async fn round_has_a_long_step_for_each_thread() {
    let queue = with_clients(3);
    let flows = [(); 5].map(|()| messages(&queue, "A"));
    flows[0].step().await.cost = ROUND_MAX * 10;

    let mut steps: Vec<_> = flows.iter().map(|flow| Box::pin(flow.step())).collect();
    let mut release_count = || steps.iter_mut().filter_map(FutureExt::now_or_never).count();
    assert_eq!(release_count(), 0);
    let releaser = Releaser {
        queue,
        has_ended: true,
    };
    releaser.release(ROUND_MIN);
    assert_eq!(release_count(), 3);
}

#[tokio::test(start_paused = true)]
async fn messages_queue_only_while_clients_call() {
    let queue = FairQueue::new(1);
    let [flow, _other] = [(); 2].map(|()| messages(&queue, "A"));
    let waits = || flow.step().now_or_never().is_none();
    assert!(!waits());
    queue.note_client();
    assert!(waits());
    tokio::time::advance(CLIENT_TIME / 2).await;
    assert!(waits());
    tokio::time::advance(CLIENT_TIME).await;
    assert!(!waits());
}
