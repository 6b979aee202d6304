//! The time limit and the slot of a replay.

use std::iter::from_fn;

use oprc_types::error::Code;

use super::{call_error, json, types};
use crate::CallContext;

fn replay(method: &str, body: &str) -> CallContext {
    let mut call = json(method, body).replay_if(true);
    call.limits.wall_ms = 100;
    call
}

#[tokio::test]
async fn replay_that_sleeps_too_long_fails() {
    let (_fixture, component) = types().await;
    let mut call = replay("sleep-for", "[60000]");
    call.limits.wall_ms = 2_000;
    call_error(&component, call, Code::WallLimit).await;
}

#[tokio::test]
async fn late_replay_that_only_computes_has_no_outcome() {
    let (_fixture, component) = types().await;
    let mut call = replay("spin", "");
    call.limits.cpu_ms = 10_000;
    call_error(&component, call, Code::CallTimeout).await;
}

#[tokio::test]
async fn replay_gets_a_slot_in_a_full_class() {
    let (_fixture, component) = types().await;
    let call = json("increment", "[1]");
    let _taken: Vec<_> = from_fn(|| component.limits.permits.acquire(&call, 1).ok()).collect();
    call_error(&component, call.clone(), Code::Overloaded).await;
    super::run(&component, call.replay_if(true)).await.unwrap();
}
