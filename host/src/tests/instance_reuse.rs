//! Turns of a class with `instances = "reused"`. The guest `tally` returns the runs of its
//! instance, and a field.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use oprc_types::id::Digest;
use oprc_types::manifest::Manifest;
use oprc_types::wire::Invoke;

use super::nested_calls::CallHandler;
use super::test_host::{TestHost, deploy_with, soon};
use crate::requests::invoke::invoke;
use crate::tests::guest;

#[tokio::test(flavor = "multi_thread")]
async fn turns_share_an_instance_unless_they_call_others_or_are_atomic() {
    let component = guest("guest_tally");
    let host = TestHost::with(&component, 16).await;
    let handler = Arc::new(CallHandler(host.turns.clone()));
    host.mesh.serve(handler).await.unwrap();
    let deploy = async |settings: &str| {
        let manifest = Manifest::parse(&format!("[class]\ninstances = \"reused\"\n{settings}"));
        deploy_with(&host.odgm, Digest::of(&component), manifest.unwrap()).await
    };
    let call = async |revision: u64, object: &str, method: &str, payload: &'static str| {
        let call = Invoke {
            class: "C".into(),
            object: Some(object.into()),
            method: method.into(),
            payload: payload.into(),
            revision,
            ..Invoke::default()
        };
        let invoked = invoke(&host.turns, call, soon()).await.unwrap();
        String::from_utf8(invoked.payload.unwrap().to_vec()).unwrap()
    };
    for _ in 0..2 {
        assert_eq!(call(host.revision, "a", "value", "").await, "1");
    }

    let revision = deploy("").await;
    assert_eq!(call(revision, "a", "step", r#"[""]"#).await, "[1,1]");
    assert_eq!(call(revision, "b", "step", r#"[""]"#).await, "[2,1]");
    assert_eq!(call(revision, "a", "value", "").await, "3");
    assert_eq!(call(revision, "a", "value", "").await, "4");
    // the abandoned run has neither written nor called
    assert_eq!(call(revision, "a", "step", r#"["call"]"#).await, "[1,2]");
    assert_eq!(call(revision, "other", "step", r#"[""]"#).await, "[1,2]");

    assert_eq!(call(revision, "a", "value", "").await, "1");
    let revision = deploy("atomic = [\"step\"]").await;
    assert_eq!(call(revision, "a", "value", "").await, "1");
    assert_eq!(call(revision, "a", "step", r#"[""]"#).await, "[1,3]");
    assert_eq!(call(revision, "a", "value", "").await, "2");
    host.odgm.shutdown().await;
}
