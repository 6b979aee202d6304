//! The classes of a host keep no component in memory between calls.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use oprc_types::canary::CallTarget;
use oprc_types::id::{ClassName, Digest};

use super::test_host::{COMPONENT, TestHost};
use crate::fairness::Shareholder;
use crate::wasm::LoadPurpose;
use crate::wasm::bench::upload;

/// Loads a component that no class uses.
async fn load_other(host: &TestHost) -> Arc<crate::wasm::LoadedComponent> {
    let component = wat::parse_str(COMPONENT.replace("\"other\"", "\"third\"")).unwrap();
    let digest = upload(&host.runtime, &component).await.unwrap();
    let class = Shareholder::class("Other");
    let load = host.runtime.load(&digest, &class, LoadPurpose::Deployment);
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
