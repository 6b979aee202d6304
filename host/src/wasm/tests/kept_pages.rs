//! The limit on the pages that free slots of the main engine keep.

use std::time::Duration;

use oprc_types::id::Digest;
use oprc_types::limits::MIB;
use wasmtime::Engine;

use super::{Fixture, call_json, compiler_in_this_process};
use crate::wasm::engine_config::keeps_pages;
use crate::wasm::{Runtime, RuntimeConfig};

/// Its method `grow` adds pages to its memory, and writes to the last 512 KiB. It has `items` besides.
fn component(items: &str) -> Vec<u8> {
    let text = format!(
        r#"(component
            (core module $m
                (memory 8)
                {items}
                (func (export "f") (param $pages i32) (result i32)
                    (drop (memory.grow (local.get $pages)))
                    (memory.fill (i32.shl (local.get $pages) (i32.const 16)) (i32.const 1) (i32.const 524288))
                    (memory.size)))
            (core instance $i (instantiate $m))
            (func (export "grow") (param "pages" u32) (result u32) (canon lift (core func $i "f"))))"#
    );
    wat::parse_str(text).unwrap()
}

#[tokio::test]
async fn turns_with_ever_smaller_memories_retire_the_main_engine() {
    // `make test` reports a test with this message as skipped
    assert!(
        keeps_pages(),
        "cannot run here: keeping pages needs Linux 6.7 or newer, and no swap space"
    );
    let dir = tempfile::tempdir().unwrap();
    let mut config = RuntimeConfig::new(dir.path(), compiler_in_this_process());
    config.turns_max = 8;
    config.kept_bytes_max = 8 * MIB;
    let runtime = Runtime::new(&config).unwrap();
    let fixture = Fixture { runtime, dir };
    let bytes = component("");
    let digest = Digest::of(&bytes);
    let before = fixture.load(&bytes).await.unwrap();
    // leaves 16 MiB, of which the pool knows 512 KiB
    for pages in (1..=32).rev().map(|step| step * 8) {
        call_json(&before, "grow", &format!(r#"{{"pages":{pages}}}"#)).await;
    }
    let retirement = async {
        while fixture.runtime.loaded(&digest).is_some() {
            call_json(&before, "grow", r#"{"pages":0}"#).await;
            tokio::task::yield_now().await;
        }
    };
    let retired = tokio::time::timeout(Duration::from_mins(1), retirement).await;
    retired.expect("the host finds the pages");

    let after = fixture.load_stored(&digest).await.unwrap();
    assert!(!Engine::same(&before.engine, &after.engine));
    assert!(fixture.runtime.loaded(&digest).is_some());
    for loaded in [before, after] {
        assert_eq!(call_json(&loaded, "grow", r#"{"pages":1}"#).await, "9");
    }
}

#[tokio::test]
async fn component_with_two_memories_stays_out_of_an_engine_that_keeps_pages() {
    let fixture = Fixture::new();
    let one = fixture.load(&component("")).await.unwrap();
    let two = fixture.load(&component("(memory 1)")).await.unwrap();
    assert_eq!(Engine::same(&one.engine, &two.engine), !keeps_pages());
    assert_eq!(call_json(&two, "grow", r#"{"pages":1}"#).await, "9");
}
