use std::pin::pin;

use futures::FutureExt as _;

use super::*;

fn class(name: &str) -> Holder {
    Holder::Class(name.parse().unwrap())
}

fn take_all(pool: &Pool, holder: &Holder) -> Vec<Reservation> {
    std::iter::from_fn(|| pool.take(holder.clone()).ok()).collect()
}

/// Takes units for each of 20 holders until the pool refuses the holder.
fn fill(pool: &Pool, holder: fn(Arc<str>) -> Holder) -> Vec<Vec<Reservation>> {
    let of_one = |number: u8| take_all(pool, &holder(number.to_string().into()));
    (0..20).map(of_one).collect()
}

fn assert_empty(pool: &Pool) {
    let ledger = pool.0.ledger.lock();
    let counts = [ledger.shared, ledger.of_visitors, ledger.of_end_users];
    assert_eq!((counts, ledger.by_holder.len()), ([0; 3], 0));
}

#[test]
fn each_class_leaves_units_for_the_next_class() {
    let pool = Pool::new(8);
    let taken = ["A", "B", "C", "D", "E"].map(|name| take_all(&pool, &class(name)));
    assert_eq!(taken.each_ref().map(Vec::len), [4, 2, 1, 1, 0]);
    drop(taken);
    assert_empty(&pool);
}

#[test]
fn visitors_leave_units_for_users_and_users_for_keys() {
    let pool = Pool::new(100);
    let refusal = |holder: Holder| pool.check(holder).unwrap_err().limit;
    let visitors = fill(&pool, Holder::Visitor);
    assert_eq!([visitors[0].len(), visitors[1].len()], [10, 9]);
    assert_eq!(pool.usage().in_use, 50);
    assert_eq!(refusal(Holder::Visitor("new".into())), Limit::Visitors);

    let users = fill(&pool, Holder::User);
    assert_eq!((users[0].len(), pool.usage().in_use), (5, 75));
    assert_eq!(refusal(Holder::User("new".into())), Limit::EndUsers);

    let keys = take_all(&pool, &Holder::Trusted);
    assert_eq!((keys.len(), refusal(Holder::Trusted)), (25, Limit::Size));
    let largest = (Holder::Visitor("0".into()), 10);
    assert_eq!(pool.largest_holder(), Some(largest));

    drop((visitors, users, keys));
    assert_empty(&pool);
}

#[test]
fn tasks_of_a_class_wait_in_order_and_delay_no_other_class() {
    let pool = Pool::new(2);
    let taken = take_all(&pool, &class("A"));
    let mut first = pin!(pool.wait(class("A")));
    let mut second = pin!(pool.wait(class("A")));
    assert!(first.as_mut().now_or_never().is_none());
    assert!(pool.wait(class("B")).now_or_never().is_some());
    drop(taken);
    assert!(second.as_mut().now_or_never().is_none());
    assert!(first.now_or_never().is_some());
    assert!(second.now_or_never().is_some());
}

#[test]
fn ceiling_lowers_the_quotas_and_takes_no_units_back() {
    let pool = Pool::new(1_000);
    let eve = Holder::User("eve".into());
    let mut hers = take_all(&pool, &eve);
    pool.set_ceiling(Some(50));
    assert_eq!((hers.len(), pool.usage().in_use), (100, 100));
    assert_eq!(pool.check(Holder::Trusted).unwrap_err().limit, Limit::Size);

    hers.truncate(5);
    let mut next = pin!(pool.wait(eve));
    assert!(next.as_mut().now_or_never().is_none());
    pool.set_ceiling(None);
    assert!(next.now_or_never().is_some());
}

#[test]
fn released_units_count_only_for_their_holder() {
    let pool = Pool::new(1);
    let [eve, ann] = ["eve", "ann"].map(|name| Holder::Visitor(name.into()));
    let mut abandoned = pool.take(eve.clone()).unwrap();
    abandoned.release_to_others();
    assert_eq!(pool.check(eve).unwrap_err().limit, Limit::Own);
    assert!(pool.check(ann).is_ok());

    drop(abandoned);
    assert_empty(&pool);
}
