//! Tests of the limits on unfinished turns.

#![allow(clippy::unwrap_used)]

use oprc_types::access::Team;
use oprc_types::catalog::ClassSettings;
use oprc_types::wire::WaitingCaller;

use super::*;
use crate::wasm::bench;

const TOTAL_MAX: usize = LIMITS[0].0;
const CLIENT_MAX: usize = LIMITS[1].0;
const CLASS_MAX: usize = LIMITS[2].0;
const CALLER_MAX: usize = LIMITS[3].0;

fn team(scope: &str) -> Option<Team> {
    ClassSettings::of_team(scope).team()
}

/// A call of a class of team Red.
fn call(caller: &str, class: &str) -> CallContext {
    CallContext {
        team: team("Red*"),
        caller: caller.into(),
        ..bench::call(class, "m").unwrap()
    }
}

/// A call of `RedLast` by a method of `class`.
fn nested(caller: &str, class: &str, scope: &str) -> CallContext {
    let mut call = call(caller, "RedLast");
    call.chain.push(WaitingCaller {
        class: class.into(),
        object: Some("o".into()),
        team: team(scope).unwrap().number(),
        is_rerun: false,
    });
    call
}

fn add<'b>(backlog: &'b Backlog, call: &CallContext, turns: usize) -> Vec<BacklogEntry<'b>> {
    let invoke = Invoke {
        caller: call.caller.clone(),
        chain: call.chain.clone(),
        ..Invoke::default()
    };
    let entry = |_| {
        let mut entry = backlog.entry(Shareholder::new(&call.class, call.team));
        entry.count(&call.class, &invoke);
        entry.count(&call.class, &invoke); // each run counts it again
        entry
    };
    (0..turns).map(entry).collect()
}

/// Adds turns like `call` until `probe` is refused, and checks their number.
fn fill<'b>(
    backlog: &'b Backlog,
    call: &CallContext,
    turns: usize,
    probe: &CallContext,
) -> Vec<BacklogEntry<'b>> {
    let mut entries = add(backlog, call, turns - 1);
    backlog.admit(probe).unwrap();
    entries.extend(add(backlog, call, 1));
    assert_eq!(backlog.admit(probe).unwrap_err().kind(), Code::Overloaded);
    entries
}

#[test]
fn client_fills_only_its_own_backlog() {
    let backlog = Backlog::default();
    let [first, second, third] = ["Red1", "Red2", "Red3"].map(|class| call("a", class));
    let mut entries = fill(&backlog, &first, CALLER_MAX, &first);
    entries.extend(add(&backlog, &first, TOTAL_MAX));
    entries.extend(add(&backlog, &second, CALLER_MAX));
    let rest = CLIENT_MAX - 2 * CALLER_MAX;
    entries.extend(fill(&backlog, &third, rest, &call("a", "Red4")));
    for caller in ["b", ""] {
        backlog.admit(&call(caller, "Red1")).unwrap();
    }
    backlog.admit(&nested("a", "Red1", "Red*")).unwrap();
    drop(entries);
    assert!(backlog.holders.lock().is_empty());
}

#[test]
fn subjects_of_tokens_stop_no_key_and_no_other_class() {
    let backlog = Backlog::default();
    let subject = |n: usize| call(&format!("jwt:{n}"), "Red1");
    let _first = add(&backlog, &subject(0), TOTAL_MAX);
    let _second = fill(&backlog, &subject(1), CLASS_MAX - CALLER_MAX, &subject(2));
    let _more: Vec<_> = (2..20)
        .map(|n| add(&backlog, &subject(n), CALLER_MAX))
        .collect();
    backlog.admit(&call("jwt:0", "Red2")).unwrap();
    backlog.admit(&call("key:a", "Red1")).unwrap();
}

#[test]
fn team_has_a_limit_for_all_clients() {
    let backlog = Backlog::default();
    let add_client = |n| add(&backlog, &call(&format!("key:{n}"), "Red1"), CALLER_MAX);
    let _clients: Vec<_> = (1..TOTAL_MAX / CALLER_MAX).map(add_client).collect();
    let [last, probe] = ["a", "b"].map(|caller| call(caller, "Red0"));
    let _last = fill(&backlog, &last, CALLER_MAX, &probe);
    backlog.admit(&bench::call("Blue", "m").unwrap()).unwrap();
}

#[test]
fn nested_turns_count_for_their_first_class_or_another_team() {
    let backlog = Backlog::default();
    let turns = NESTED_FACTOR * CALLER_MAX;
    let own = nested("a", "Red1", "Red*");
    let _own = fill(&backlog, &own, turns, &own);
    backlog.admit(&nested("a", "Red2", "Red*")).unwrap();
    backlog.admit(&call("a", "RedLast")).unwrap();

    let mut of_rerun = own.clone();
    of_rerun.chain[0].is_rerun = true;
    let _reserve = fill(&backlog, &own, RERUN_FACTOR * CALLER_MAX - turns, &of_rerun);

    let [first, second, third] = ["a", "b", "c"].map(|caller| nested(caller, "Blue1", "Blue*"));
    let _first = add(&backlog, &first, turns);
    let _second = fill(&backlog, &second, turns, &third);
    backlog.admit(&nested("b", "Red1", "Red*")).unwrap();
}

#[test]
fn only_its_own_backlog_fails_the_call_of_a_subject() {
    let backlog = Backlog::default();
    let subject = |name: &str| call(&format!("{JWT_CALLER_PREFIX}{name}"), "RedA");
    let _entries = ["a", "b"].map(|name| add(&backlog, &subject(name), CALLER_MAX));
    let is_final = |name| backlog.admit(&subject(name)).unwrap_err().counts_as_attempt;
    assert!(is_final("a") && !is_final("c"));
}
