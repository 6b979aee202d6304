//! The limits on the page tables and memory mappings that free slots keep.

use std::sync::Arc;

use oprc_types::catalog::ClassSettings;
use oprc_types::error::{Code, Problem};

use super::{call_error, call_json, fixture, json, run, upload};
use crate::fairness::Shareholder;
use crate::wasm::{LoadPurpose, LoadedComponent, Runtime};

/// Loads a component for a team. Its method `grow` adds pages to the first of its `memories`, and returns the old size.
async fn load(runtime: &Runtime, memories: usize) -> Result<Arc<LoadedComponent>, Problem> {
    let memories = "(memory 1)".repeat(memories);
    let text = format!(
        r#"(component
            (core module $m {memories} (func (export "f") (param i32) (result i32) (memory.grow (local.get 0))))
            (core instance $i (instantiate $m))
            (func (export "grow") (param "pages" u32) (result u32) (canon lift (core func $i "f"))))"#
    );
    let digest = upload(runtime, &wat::parse_str(text).unwrap()).await?;
    let team = Shareholder::Team(ClassSettings::of_team("Shop*").team().unwrap());
    runtime.load(&digest, &team, LoadPurpose::Deployment).await
}

fn has_pool(component: &LoadedComponent) -> bool {
    component.engine.pooling_allocator_metrics().is_some()
}

#[tokio::test]
async fn page_tables_past_the_limit_move_teams_to_an_engine_without_a_pool() {
    let fixture = fixture(|config| config.page_table_bytes_max = 0);
    let before = load(&fixture.runtime, 1).await.unwrap();
    assert!(has_pool(&before));
    // together more than the 1 GiB after which the host measures
    for _ in 0..20 {
        assert_eq!(call_json(&before, "grow", "[1000]").await, "1");
    }
    let large_call = || {
        let mut call = json("grow", "[1024]");
        call.limits.memory_mib = 128;
        call
    };
    call_error(&before, large_call(), Code::Overloaded).await;

    let after = load(&fixture.runtime, 1).await.unwrap();
    assert!(!has_pool(&after));
    run(&after, large_call()).await.unwrap();
    let again = load(&fixture.runtime, 1).await.unwrap();
    assert!(Arc::ptr_eq(&after, &again));

    // the limits of the pool still apply, and a class without a team keeps its engine
    let rejected = load(&fixture.runtime, 9).await.err().unwrap();
    assert_eq!(rejected.kind(), Code::InvalidComponent);
    let without_team = fixture.load(&super::guest("guest_types")).await.unwrap();
    assert!(has_pool(&without_team));
}

#[tokio::test]
async fn mappings_past_the_limit_move_teams_to_an_engine_without_a_pool() {
    let fixture = fixture(|config| {
        config.turns_max = 16;
        config.mappings_max = 0;
    });
    // the host counts after 512 memories
    for _ in 0..64 {
        let component = load(&fixture.runtime, 8).await.unwrap();
        assert!(has_pool(&component));
        assert_eq!(call_json(&component, "grow", "[1]").await, "1");
    }
    let after = load(&fixture.runtime, 8).await.unwrap();
    assert!(!has_pool(&after));
    assert_eq!(call_json(&after, "grow", "[1]").await, "1");
}
