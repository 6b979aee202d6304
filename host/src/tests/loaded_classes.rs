//! The classes of a host keep no component in memory between calls, and waiting calls keep no old
//! revision.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use crate::tests::support::upload;
use futures::FutureExt as _;
use oprc_types::catalog::{CallTarget, Method};
use oprc_types::id::{ClassName, Digest, ObjectId};
use oprc_types::manifest::Manifest;
use oprc_types::wire::{Invoke, WriteObject};
use oprc_wasm::LoadPurpose;
use tokio::time::{sleep, timeout_at};

use super::test_host::{COMPONENT, TestHost, deploy_revision, new_revision, soon};
use crate::requests::invoke::invoke;
use crate::tests::test_class;
use crate::turn::request::TurnRequest;

/// Loads a component that no class uses.
async fn load_other(host: &TestHost) -> Arc<oprc_wasm::LoadedComponent> {
    let component = wat::parse_str(COMPONENT.replace("\"other\"", "\"third\"")).unwrap();
    let digest = upload(&host.runtime, &component).await.unwrap();
    let class = test_class("Other");
    let load = host
        .runtime
        .load(&digest, &class, None, LoadPurpose::Deployment);
    load.await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn component_of_an_idle_class_is_evicted_and_loaded_again() {
    let component = wat::parse_str(COMPONENT).unwrap();
    let host = TestHost::configured(&component, |config| config.components_max = 1).await;
    let name = ClassName::parse("C").unwrap();
    let resolve = || host.classes.resolve(&name, CallTarget::Function("call"));
    let loaded = Arc::downgrade(&resolve().await.unwrap().component);
    assert!(loaded.upgrade().is_some());
    let access = Arc::clone(&resolve().await.unwrap().access);
    load_other(&host).await;
    assert!(loaded.upgrade().is_none());
    assert!(!resolve().await.unwrap().component.is_generic());
    let access_after = Arc::clone(&resolve().await.unwrap().access);
    assert!(Arc::ptr_eq(&access, &access_after), "a load adds no copy");
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn preload_only_compiles_if_half_of_the_memory_is_used() {
    let component = wat::parse_str(COMPONENT).unwrap();
    let digest = Digest::of(&component);
    let preload = async |host: &TestHost| {
        let view = host.odgm.catalog().view();
        assert!(host.classes.preload(view.class("C").unwrap(), true).await);
    };
    let large = TestHost::new().await;
    preload(&large).await;
    assert!(large.runtime.loaded(&digest).is_some());
    let bytes = large.runtime.usage().code_bytes;
    large.odgm.shutdown().await;

    let bytes_max = bytes * 3 / 2;
    let small = TestHost::configured(&component, |config| config.code_bytes_max = bytes_max).await;
    load_other(&small).await;
    preload(&small).await;
    assert!(small.runtime.loaded(&digest).is_none());
    let name = ClassName::parse("C").unwrap();
    let target = CallTarget::Function("call");
    small.classes.resolve(&name, target).await.unwrap();
    let loads = small.runtime.usage().loads;
    assert_eq!(loads, [("memory", 0), ("disk", 1), ("compiled", 1)]);
    small.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_call_keeps_no_old_view_or_class() {
    let host = TestHost::new().await;
    let name = ClassName::parse("C").unwrap();
    let object = ObjectId::parse("o").unwrap();
    let resolve = || host.classes.resolve(&name, CallTarget::Object(&object));
    let call = Invoke {
        class: "C".into(),
        object: Some("o".into()),
        method: "other".into(),
        ..Invoke::default()
    };
    invoke(&host.turns, call.clone(), soon()).await.unwrap();
    let view = Arc::downgrade(&host.odgm.catalog().view());
    let access = Arc::downgrade(&resolve().await.unwrap().access);
    let write = WriteObject::default();
    let request = TurnRequest::write(&name, &object, &write, soon());
    let first = host.turns.queue(&request, None).await.unwrap();
    let mut waiting = Box::pin(invoke(&host.turns, call, soon()));
    assert!(waiting.as_mut().now_or_never().is_none());

    let digest = Digest::of(&wat::parse_str(COMPONENT).unwrap());
    let mut revision = new_revision("C", digest, Manifest::default().settings);
    revision.methods = vec![Method {
        name: "other".into(),
        ..Method::default()
    }];
    revision.force = true;
    deploy_revision(&host.odgm, revision).await;
    assert!(resolve().await.unwrap().class.methods.is_empty());
    let freed = async {
        while view.strong_count() > 0 || access.strong_count() > 0 {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout_at(soon(), freed).await.unwrap();
    drop(first);
    waiting.await.unwrap();
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn call_that_waits_for_a_load_gets_the_newest_revision() {
    let host = TestHost::new().await;
    let name = ClassName::parse("C").unwrap();
    let mut waiting = Box::pin(host.classes.resolve(&name, CallTarget::Function("call")));
    assert!(waiting.as_mut().now_or_never().is_none());
    let digest = Digest::of(&wat::parse_str(COMPONENT).unwrap());
    let revision = new_revision("C", digest, Manifest::default().settings);
    let revision = deploy_revision(&host.odgm, revision).await;
    assert_eq!(waiting.await.unwrap().class.revision, revision);
    host.odgm.shutdown().await;
}
