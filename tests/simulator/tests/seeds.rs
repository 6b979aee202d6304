//! Runs the simulator. The seeds are fixed, so a failure repeats; `make simulate` tries many more.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::process::Command;

/// What some runs must go through. Those with a slash are the obstacle of an order and its result.
const SITUATIONS: [&str; 13] = [
    "nothing/shipped",
    "nothing/refunded:cancelled",
    "sold-out/refunded:function-error",
    "no-approval/refunded:timeout",
    "late-carrier/refunded:timeout",
    "lost-carrier/refunded:cancelled",
    "fallback-cancelled",
    "retried",
    "redeployed",
    "patched",
    "looped",
    "grid-moved",
    "finalised",
];

/// Returns the report of each run, which includes the hash of its trace. Fails if a run does.
fn simulate(arguments: &[&str]) -> BTreeSet<String> {
    let done = Command::new(env!("CARGO_BIN_EXE_simulate"))
        .args(arguments)
        .output()
        .unwrap();
    let output = String::from_utf8([done.stdout, done.stderr].concat()).unwrap();
    let (passed, others): (Vec<_>, Vec<_>) =
        output.lines().partition(|line| line.contains(", trace "));
    assert!(done.status.success(), "{}", others.join("\n"));
    passed.into_iter().map(str::to_owned).collect()
}

#[test]
#[ignore = "merge: takes seconds of processor time"]
fn first_seeds_keep_their_promises() {
    assert_eq!(simulate(&["--runs=20"]).len(), 20);
}

#[test]
#[ignore = "merge: 220 simulations"]
fn clusters_keep_their_promises_and_a_seed_repeats_its_trace() {
    let first = simulate(&["--runs=200"]);
    let again = simulate(&["--runs=20"]);
    assert_eq!((first.len(), again.len()), (200, 20));
    assert_eq!(&again - &first, BTreeSet::new());
    for situation in SITUATIONS {
        let runs = first.iter().filter(|run| run.contains(situation)).count();
        assert!(runs >= 5, "only {runs} runs have {situation}");
    }
}

#[test]
#[ignore = "slow"]
fn cluster_of_30_hosts_keeps_its_promises() {
    assert_eq!(simulate(&["--hosts=30"]).len(), 1);
}
