#![allow(clippy::unwrap_used)]

use futures::FutureExt as _;
use tokio::time::advance;

use super::*;

/// The commits of 1 KiB that fit into the smallest window.
const LEAST: usize = WINDOW_BYTES_MIN / KIB;
/// [`fill`] stops at this many.
const UNLIMITED: usize = 10_000;

fn work(class: u64, lane: Lane, kib: usize) -> Work {
    Work {
        class: ClassId(class),
        lane,
        bytes: kib * KIB,
        limit_bytes: usize::MAX,
    }
}

/// Acquires permits of 1 KiB until one would wait.
fn fill(log: &BytesInFlight, class: u64, lane: Lane) -> Vec<BytesPermit> {
    let acquire = || log.acquire(work(class, lane, 1)).ok();
    std::iter::from_fn(acquire).take(UNLIMITED).collect()
}

fn commit(log: &BytesInFlight, class: u64, kib: usize) -> BytesPermit {
    let work = work(class, Lane::of_commit(kib * KIB), kib);
    log.acquire(work).ok().unwrap()
}

#[tokio::test(start_paused = true)]
async fn window_is_the_lowest_recent_demand_of_another_class() {
    let log = BytesInFlight::default();
    let window = || fill(&log, 1, Lane::Small).len();
    drop(commit(&log, ClassId::NONE.0, 1));
    drop(fill(&log, 2, Lane::Background));
    assert_eq!(window(), UNLIMITED, "this work does not compete");

    drop([commit(&log, 2, 300), commit(&log, 2, 200)]);
    drop(commit(&log, 2, 1));
    assert_eq!(window(), 500, "a busy class");
    advance(DEMAND_KEPT_FOR).await;
    drop(commit(&log, 2, 1));
    assert_eq!(window(), LEAST, "the same class has become light");
    advance(COMPETES_FOR).await;
    assert_eq!(window(), UNLIMITED);

    drop(commit(&log, 3, 1));
    assert_eq!(log.0.lock().classes.len(), 2, "the idle class is forgotten");
}

#[tokio::test(start_paused = true)]
async fn background_work_yields_to_the_commits_of_its_own_class() {
    let log = BytesInFlight::default();
    drop(commit(&log, 1, 1));
    let background = fill(&log, 1, Lane::Background);
    assert_eq!(background.len(), LEAST);
    let step_bytes = log.step_bytes(ClassId(1), Lane::Background);
    assert_eq!(step_bytes, WINDOW_BYTES_MIN);
    assert_eq!(fill(&log, 1, Lane::Small).len(), UNLIMITED);
}

#[tokio::test(start_paused = true)]
async fn work_past_the_limit_waits_in_order_and_only_for_its_own_lane() {
    let log = BytesInFlight::default();
    let acquire = |kib| {
        log.acquire(Work {
            limit_bytes: 64 * KIB,
            ..work(1, Lane::Large, kib)
        })
    };
    let first = acquire(50).ok().unwrap();
    let [cancelled, oversized, last] = [20, 100, 5].map(|kib| acquire(kib).err().unwrap());
    drop(commit(&log, 1, 1));
    let mut last = Box::pin(last.permit());

    drop((cancelled, first));
    let oversized = oversized.permit().now_or_never().unwrap();
    assert!((&mut last).now_or_never().is_none());
    drop(oversized);
    assert!(last.now_or_never().is_some());
    assert_eq!(log.0.lock().in_flight_bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn window_covers_the_round_trip_but_not_the_time_behind_a_backlog() {
    let log = BytesInFlight::default();
    let window_after = async |ms| {
        let permit = commit(&log, 2, 1);
        advance(Duration::from_millis(ms)).await;
        permit.applied();
        fill(&log, 1, Lane::Small).len()
    };
    let backlog = commit(&log, 3, 1_024);
    assert_eq!(window_after(100).await, LEAST);
    drop(backlog);

    let per_ms = WINDOW_ROUND_TRIPS * BYTES_PER_MS / KIB;
    assert_eq!(window_after(10).await, 10 * per_ms);
    assert_eq!(window_after(5).await, 5 * per_ms);
    advance(ROUND_TRIP_PERIOD).await;
    assert_eq!(window_after(12).await, 5 * per_ms);
    advance(ROUND_TRIP_PERIOD).await;
    assert_eq!(window_after(12).await, 12 * per_ms);
}

#[tokio::test(start_paused = true)]
async fn commit_that_exceeds_the_window_pauses_its_lane_only_beside_a_competitor() {
    let log = BytesInFlight::default();
    let pause_after = async |kib| {
        let permit = commit(&log, 1, kib);
        advance(Duration::from_millis(40)).await;
        drop(permit);
        let ended = Instant::now();
        if let Err(waiting) = log.acquire(work(1, Lane::Large, 5)) {
            waiting.permit().await.unwrap();
        }
        ended.elapsed().as_millis()
    };
    assert_eq!(pause_after(4 * LEAST).await, 0);
    drop(commit(&log, 2, 1));
    assert_eq!(pause_after(LEAST).await, 0);
    assert_eq!(pause_after(4 * LEAST).await, 30);
}
