//! Tests of the limits of the gateway as a whole.

#![allow(clippy::unwrap_used)]

use oprc_types::error::Code;
use oprc_types::rate_limits::RateLimits;

use super::load_shedding::{
    ADMIN_REQUESTS_MAX, Admission, AdmissionLimits, BODIES_PER_CALL, CallPermit,
    RESERVE_CALLS_PER_CLASS, RequestKind, UNIT_BYTES,
};
use crate::http::api_error::{ApiError, retry_after_ms};

fn admission(calls_max: usize, body_bytes_max: usize) -> Admission {
    Admission::new(AdmissionLimits {
        calls_min: 4,
        queue_delay_us: 4_000,
        calls_max,
        body_bytes_max,
        response_bytes_max: usize::MAX,
    })
}

fn unlimited() -> RateLimits {
    RateLimits::default()
}

fn expect_overloaded<T>(result: Result<T, ApiError>) -> ApiError {
    let error = result.err().unwrap();
    assert_eq!(error.problem().kind(), Code::Overloaded);
    error
}

#[test]
fn calls_beyond_the_maximum_are_rejected() {
    let admission = admission(2, 0);
    let first = admission.admit_call("", "A", None, unlimited()).unwrap();
    let _second = admission.admit_call("", "A", None, unlimited()).unwrap();
    for _ in 0..3 {
        expect_overloaded(admission.admit_call("", "A", None, unlimited()));
        expect_overloaded(admission.admit_request(RequestKind::Call, "", unlimited()));
    }
    assert!(
        admission
            .admit_request(RequestKind::Admin, "", unlimited())
            .is_ok()
    );
    drop(first);
    let _third = admission.admit_call("", "A", None, unlimited()).unwrap();
    expect_overloaded(admission.admit_call("", "A", None, unlimited()));
}

#[test]
fn other_classes_get_reserve_slots_if_one_uses_all() {
    let admission = admission(100, 0);
    let all: Vec<_> = (0..100)
        .map(|_| admission.admit_call("", "A", None, unlimited()).unwrap())
        .collect();
    expect_overloaded(admission.admit_call("", "A", None, unlimited()));
    let few: Vec<_> = (0..RESERVE_CALLS_PER_CLASS)
        .map(|_| admission.admit_call("", "B", None, unlimited()).unwrap())
        .collect();
    expect_overloaded(admission.admit_call("", "B", None, unlimited()));
    let _third = [
        admission.admit_call("", "C", None, unlimited()).unwrap(),
        admission.admit_call("", "C", None, unlimited()).unwrap(),
    ];
    expect_overloaded(admission.admit_call("", "C", None, unlimited()));
    expect_overloaded(admission.admit_request(RequestKind::Call, "", unlimited()));
    drop((all, few));
    assert_eq!(admission.load().calls, 2);
}

#[test]
fn error_names_the_limit_and_when_to_retry() {
    let admission = admission(100, 0);
    let slow = RateLimits {
        calls_per_s: 1,
        burst: 2,
        ..unlimited()
    };
    for _ in 0..2 {
        drop(admission.admit_call("", "A", None, slow).unwrap());
        drop(
            admission
                .admit_request(RequestKind::Admin, "key:ci", slow)
                .unwrap(),
        );
    }
    let error = expect_overloaded(admission.admit_call("", "A", None, slow));
    assert!(
        error.problem().detail.contains("class A")
            && error.problem().detail.contains("calls_per_s")
    );
    assert!((1..=1_000).contains(&retry_after_ms(error.problem()).unwrap()));
    let error = expect_overloaded(admission.admit_request(RequestKind::Admin, "key:ci", slow));
    assert!(
        error.problem().detail.contains("the key's limit"),
        "{}",
        error.problem().detail
    );
    assert!(
        admission
            .admit_request(RequestKind::Call, "key:other", slow)
            .is_ok()
    );
    let narrow = RateLimits {
        concurrency: 1,
        ..unlimited()
    };
    let _permit = admission
        .admit_request(RequestKind::Call, "key:narrow", narrow)
        .unwrap();
    let error = expect_overloaded(admission.admit_request(RequestKind::Call, "key:narrow", narrow));
    assert!(error.problem().detail.contains("limit concurrency"));
}

#[test]
fn body_memory_is_limited_and_released() {
    let admission = admission(1, 10 * UNIT_BYTES);
    let almost_all = admission
        .reserve_body_memory("", 9 * UNIT_BYTES + 1)
        .unwrap();
    expect_overloaded(admission.reserve_body_memory("", 1));
    drop(almost_all);
    assert!(admission.reserve_body_memory("", 10 * UNIT_BYTES).is_ok());
    assert!(admission.reserve_body_memory("", usize::MAX).is_err());
}

#[test]
fn bodies_and_admin_requests_beyond_their_maximum_are_rejected() {
    let admission = admission(2, 0);
    let bodies: Vec<_> = (0..2 * BODIES_PER_CALL)
        .map(|_| admission.admit_body("").unwrap())
        .collect();
    expect_overloaded(admission.admit_body(""));
    drop(bodies);
    assert!(admission.admit_body("").is_ok());
    let admit = || admission.admit_request(RequestKind::Admin, "", unlimited());
    let _all: Vec<_> = (0..ADMIN_REQUESTS_MAX).map(|_| admit().unwrap()).collect();
    expect_overloaded(admit());
}

#[test]
fn deployers_cannot_take_the_places_of_administrators() {
    let admission = admission(2, 0);
    let admit = |kind, caller: &str| admission.admit_request(kind, caller, unlimited());
    let _all: Vec<_> = (0..ADMIN_REQUESTS_MAX)
        .map(|key| admit(RequestKind::Management, &format!("key:{key}")).unwrap())
        .collect();
    expect_overloaded(admit(RequestKind::Management, "key:other"));
    assert!(admit(RequestKind::Admin, "key:root").is_ok());
}

#[test]
fn one_key_cannot_take_the_places_of_others() {
    let admission = admission(100, 1000 * UNIT_BYTES);
    let admit = |caller| admission.admit_request(RequestKind::Admin, caller, unlimited());
    let _requests: Vec<_> = std::iter::from_fn(|| admit("key:a").ok()).collect();
    let _bodies: Vec<_> = std::iter::from_fn(|| admission.admit_body("key:a").ok()).collect();
    let _memory = admission
        .reserve_body_memory("key:a", 700 * UNIT_BYTES)
        .unwrap();
    let error = expect_overloaded(admission.reserve_body_memory("key:a", 100 * UNIT_BYTES));
    assert!(
        error.problem().detail.contains("this caller has 700 KiB"),
        "{}",
        error.problem().detail
    );
    assert!(admit("key:b").is_ok() && admission.admit_body("key:b").is_ok());
    assert!(
        admission
            .reserve_body_memory("key:b", 100 * UNIT_BYTES)
            .is_ok()
    );
}

/// Takes slots until `caller` gets no more for `class`.
fn take_all<'a>(admission: &'a Admission, caller: &str, class: &str) -> Vec<CallPermit<'a>> {
    std::iter::from_fn(|| admission.admit_call(caller, class, None, unlimited()).ok()).collect()
}

/// Passes both checks of a call.
fn is_admitted(admission: &Admission, caller: &str, class: &str) -> bool {
    let request = admission.admit_request(RequestKind::Call, caller, unlimited());
    request.is_ok()
        && admission
            .admit_call(caller, class, None, unlimited())
            .is_ok()
}

#[test]
fn key_that_withholds_its_bodies_cannot_take_all_slots() {
    let admission = admission(1_024, 0);
    let head = |_| {
        admission
            .admit_request(RequestKind::Call, "key:a", unlimited())
            .unwrap()
    };
    let _heads: Vec<_> = (0..1_088).map(head).collect();
    let first = take_all(&admission, "key:a", "A");
    assert_eq!(first.len(), 768);
    let error = expect_overloaded(admission.admit_call("key:a", "A", None, unlimited()));
    let detail = &error.problem().detail;
    assert!(detail.contains("has 768 calls in progress"), "{detail}");
    let in_new_class = |number| {
        admission
            .admit_call("key:a", &format!("A{number}"), None, unlimited())
            .ok()
    };
    let further: Vec<_> = (0..320).filter_map(in_new_class).collect();
    assert_eq!(first.len() + further.len(), 816);
    assert!(is_admitted(&admission, "key:b", "A") && is_admitted(&admission, "key:b", "B"));
    let second = take_all(&admission, "key:b", "B");
    assert_eq!(second.len(), 192);
    assert!(is_admitted(&admission, "key:c", "C"));
    drop((first, further, second));
    assert_eq!(take_all(&admission, "key:a", "A").len(), 768);
}

#[test]
fn key_with_a_stuck_class_can_call_its_other_classes() {
    let admission = admission(1_024, 0);
    let _stuck = take_all(&admission, "key:a", "A");
    assert_eq!(take_all(&admission, "key:a", "B").len(), 46);
}

#[test]
fn many_keys_can_use_all_slots() {
    let admission = admission(100, 0);
    let call = |number| admission.admit_call(&format!("key:{number}"), "A", None, unlimited());
    let _all: Vec<_> = (0..100).map(|number| call(number % 20).unwrap()).collect();
    expect_overloaded(call(20));
}

#[test]
fn many_subjects_leave_slots_to_keys() {
    let admission = admission(1_024, 0);
    let admit = |caller: &str, class| {
        let request = admission
            .admit_request(RequestKind::Call, caller, unlimited())
            .ok()?;
        Some((
            request,
            admission
                .admit_call(caller, class, None, unlimited())
                .ok()?,
        ))
    };
    let subjects = (0..2_000).filter_map(|number| admit(&format!("jwt:{number}"), "A"));
    let calls: Vec<_> = subjects.collect();
    assert_eq!(calls.len(), 952);
    let of_key = || std::iter::from_fn(|| admit("key:a", "B")).collect::<Vec<_>>();
    assert_eq!(of_key().len(), 72);
    admission.latency.set_limit(64);
    assert_eq!(of_key().len(), 4);
}

#[test]
fn calls_of_one_subject_do_not_lock_out_others_after_the_limit_has_fallen() {
    let admission = admission(1_024, 0);
    let _slow = take_all(&admission, "jwt:a", "A");
    admission.latency.set_limit(64);
    assert!(is_admitted(&admission, "jwt:b", "B"));
}

#[test]
fn calls_of_one_key_do_not_lock_out_others_after_the_limit_has_fallen() {
    let admission = admission(1_024, 0);
    let _slow = take_all(&admission, "key:a", "A");
    admission.latency.set_limit(64);
    assert!(is_admitted(&admission, "key:b", "B"));
    expect_overloaded(admission.admit_call("key:a", "A1", None, unlimited()));
    assert_eq!(take_all(&admission, "key:b", "B").len(), 12);
}

#[tokio::test]
async fn page_that_waits_for_the_rate_leaves_a_call_to_other_requests() {
    let admission = admission(2, 0);
    let rates = RateLimits {
        calls_per_s: 10,
        burst: 2,
        ..unlimited()
    };
    loop {
        let mut page = Box::pin(admission.wait_for_rate("key:a", rates));
        if futures::poll!(&mut page).is_pending() {
            page.await;
            break;
        }
    }
    let other = admission.admit_request(RequestKind::Call, "key:a", rates);
    assert!(other.is_ok());
}
