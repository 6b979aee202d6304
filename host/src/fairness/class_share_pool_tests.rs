#![allow(clippy::unwrap_used)]

use futures::FutureExt as _;
use oprc_types::catalog::ClassSettings;

use super::*;

fn class(name: &str) -> Shareholder {
    Shareholder::class(name)
}

/// Takes units for a class until it gets no more.
fn take_all(pool: &FairPool, name: &str) -> Vec<Share> {
    std::iter::from_fn(|| pool.take(&class(name)).ok()).collect()
}

#[test]
fn class_alone_gets_half_and_leaves_places_for_others() {
    let pool = FairPool::new(12);
    let first = take_all(&pool, "A");
    assert_eq!(first.len(), 6);
    let reached = pool.take(&class("A")).unwrap_err();
    assert_eq!(
        reached,
        ShareReached {
            holder: class("A"),
            held: 6,
            max: 12
        }
    );
    let problem = reached.problem("tests");
    assert_eq!(
        (problem.kind(), problem.execution()),
        (Code::Overloaded, Execution::NotRun)
    );
    assert_eq!(
        problem.detail,
        "class A uses its fair share of the places for tests on this host: 6 of 12"
    );
    let others = ["B", "C", "D", "E"].map(|name| take_all(&pool, name));
    assert_eq!(others.each_ref().map(Vec::len), [3, 2, 1, 0]);
    drop(others);
    assert!(pool.take(&class("A")).is_err());
    drop(first);
    assert_eq!(take_all(&pool, "A").len(), 6);
    assert_eq!(pool.usage(), PoolUsage { in_use: 0, max: 12 });
    assert!(pool.0.usage.lock().by_holder.is_empty());
}

#[test]
fn factor_of_three_allows_three_quarters() {
    let pool = FairPool::with_size(PoolSize {
        shared: 100,
        factor: 3,
        nested: 0,
    });
    let mut share = pool.share(class("A"), 0);
    assert!(share.grow(76).is_err() && share.grow(60).is_ok());
    assert!(share.grow(16).is_err() && share.grow(15).is_ok());
    assert_eq!((share.units(), pool.usage().in_use), (75, 75));
    let mut other = pool.share(class("B"), 0);
    assert!(other.grow(26).is_err() && other.grow(18).is_ok());
    drop(share);
    assert!(other.grow(50).is_ok());
}

#[test]
fn deep_calls_of_a_team_leave_units_for_a_chain_of_another_team() {
    let pool = FairPool::with_size(PoolSize {
        shared: 0,
        factor: 1,
        nested: LEVELS,
    });
    let nested = |team, depth| {
        let team = Shareholder::Team(ClassSettings::of_team(team).team().unwrap());
        let mut share = pool.share(team, depth);
        share.grow(1).ok().map(|()| share)
    };
    let hostile: Vec<_> = std::iter::from_fn(|| nested("Red*", LEVELS)).collect();
    assert_eq!(hostile.len(), TEAM_LEVELS);
    let mut chain = Vec::new();
    for depth in 1..=CALL_DEPTH.default as usize {
        chain.push(nested("Blue*", depth).unwrap());
        assert!(
            nested("Green*", depth).is_none(),
            "the rest is for deeper calls"
        );
    }
    assert!(nested("Blue*", LEVELS).is_none());
    drop((hostile, chain));
    assert!(pool.0.usage.lock().nested_by_holder.is_empty());
}

#[test]
fn deepest_call_always_gets_a_unit() {
    let pool = FairPool::with_size(PoolSize {
        shared: 4,
        factor: 1,
        nested: LEVELS,
    });
    let nested = |depth| {
        let mut share = pool.share(class("A"), depth);
        share.grow(1).map(|()| share)
    };
    let outermost = take_all(&pool, "A");
    assert_eq!(outermost.len(), 2);
    let mut chain: Vec<_> = (1..=LEVELS).map(|depth| nested(depth).unwrap()).collect();
    assert!(nested(LEVELS).is_err() && nested(LEVELS + 1).is_err());
    chain.pop();
    assert!(
        nested(LEVELS - 1).is_err(),
        "the unit is for the deepest level"
    );
    assert!(nested(LEVELS).is_ok());
    assert_eq!(
        take_all(&pool, "B").len(),
        1,
        "nested calls of another class leave the shared units"
    );
    drop((outermost, chain));
    assert_eq!(
        pool.usage(),
        PoolUsage {
            in_use: 0,
            max: 4 + LEVELS
        }
    );
}

#[tokio::test]
async fn waiting_requests_are_served_in_order_and_other_classes_before() {
    let pool = FairPool::new(4);
    let mut held = take_all(&pool, "A");
    let a = class("A");
    let mut first = Box::pin(pool.wait(&a));
    let mut second = Box::pin(pool.wait(&a));
    assert!((&mut first).now_or_never().is_none() && (&mut second).now_or_never().is_none());
    let b = class("B");
    drop(pool.wait(&b).now_or_never().unwrap());
    assert!((&mut first).now_or_never().is_none());
    held.pop();
    assert!((&mut second).now_or_never().is_none());
    let share = (&mut first).now_or_never().unwrap();
    assert!((&mut second).now_or_never().is_none());
    drop(first);
    drop(share);
    assert!((&mut second).now_or_never().is_some());
}

#[tokio::test]
async fn dropped_request_does_not_delay_the_next_one() {
    let pool = FairPool::new(2);
    let a = class("A");
    let held = pool.take(&a).unwrap();
    let mut dropped = Box::pin(pool.wait(&a));
    let mut next = Box::pin(pool.wait(&a));
    assert!((&mut dropped).now_or_never().is_none() && (&mut next).now_or_never().is_none());
    drop(held);
    drop(dropped);
    assert!((&mut next).now_or_never().is_some());
    drop(next);
    drop(pool.wait(&class("B")).await);
    assert_eq!(
        pool.0.queues.count(),
        1,
        "classes that no longer wait are forgotten"
    );
}

#[test]
fn share_of_any_size_leaves_half_of_the_room_of_its_class() {
    let pool = FairPool::new(80);
    let mut share = pool.share(class("A"), 0);
    for (wanted, total) in [(8, 8), (100, 24), (100, 32)] {
        share.grow_up_to(wanted);
        assert_eq!(share.units(), total);
    }
    assert_eq!(take_all(&pool, "A").len(), 8);
    share.grow_up_to(100);
    assert_eq!(share.units(), 36, "the other units were returned");
}

struct Cache(Mutex<Vec<Share>>);

impl Evictable for Cache {
    fn evict(&self) -> bool {
        self.0.lock().pop().is_some()
    }

    fn for_each_share(&self, visit: &mut dyn FnMut(&Share)) {
        self.0.lock().iter().for_each(visit);
    }
}

#[test]
fn cache_is_evicted_only_for_a_request_that_then_fits() {
    let pool = FairPool::new(12);
    let mut running = pool.share(class("A"), 0);
    running.grow(2).unwrap();
    let of_other_pool = FairPool::new(2).take(&class("A")).unwrap();
    let mut entries = vec![of_other_pool];
    entries.extend(["A", "B", "B"].map(|name| pool.take(&class(name)).unwrap()));
    let cache = Arc::new(Cache(Mutex::new(entries)));
    pool.set_cache(Arc::<Cache>::downgrade(&cache));
    assert!(running.grow(5).is_err());
    assert_eq!(cache.0.lock().len(), 4);
    running.grow(4).unwrap();
    assert_eq!(cache.0.lock().len(), 1);
}
