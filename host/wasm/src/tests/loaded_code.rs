//! The size of compiled code, and its eviction from memory.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use oprc_types::error::Problem;
use oprc_types::id::Digest;
use oprc_types::limits::{KIB, MIB};

use super::{Fixture, call_json, class, fixture, upload};
use crate::{LoadPurpose, LoadedComponent};

/// A component whose method `last` returns the byte at `address`, which is `value`. It has `items`
/// besides.
fn component(address: usize, value: u8, items: &str) -> Vec<u8> {
    let text = format!(
        r#"(component
            (core module $m
                (memory 256)
                {items}
                (data (i32.const {address}) "\{value:02x}")
                (func $f (export "f") (result i32) (i32.load8_u (i32.const {address}))))
            (core instance $i (instantiate $m))
            (func (export "last") (result u32) (canon lift (core func $i "f"))))"#
    );
    wat::parse_str(text).unwrap()
}

/// A component that takes a little more than 1 MiB when it is loaded.
fn one_mib(value: u8) -> Vec<u8> {
    let data = format!(r#"(data (i32.const 0) "{}")"#, "x".repeat(MIB));
    component(MIB, value, &data)
}

/// A runtime with memory for three components of [`one_mib`].
fn small_memory() -> Fixture {
    fixture(|config| config.code_bytes_max = 3_900 * KIB)
}

async fn load(
    fixture: &Fixture,
    name: &str,
    component: &[u8],
) -> Result<Arc<LoadedComponent>, Problem> {
    let digest = upload(&fixture.runtime, component).await?;
    let purpose = LoadPurpose::Deployment;
    fixture
        .runtime
        .load(&digest, &class(name), None, purpose)
        .await
}

fn is_loaded(fixture: &Fixture, component: &[u8]) -> bool {
    fixture.runtime.loaded(&Digest::of(component)).is_some()
}

fn code_files(fixture: &Fixture) -> Vec<PathBuf> {
    let entries = fs::read_dir(fixture.dir.path().join("aot")).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

#[tokio::test]
async fn gap_between_data_segments_takes_no_space() {
    let fixture = Fixture::new();
    let sparse = component(15_000_000, 7, r#"(data (i32.const 0) "x")"#);
    let loaded = fixture.load(&sparse).await.unwrap();
    assert_eq!(call_json(&loaded, "last", "").await, "7");
    assert!(fixture.runtime.usage().code_bytes < 512 * KIB);
    let [file] = code_files(&fixture).try_into().unwrap();
    assert!(fs::metadata(file).unwrap().len() < 512 * KIB as u64);
}

#[tokio::test]
async fn idle_component_is_evicted_for_another_and_loaded_again() {
    let fixture = small_memory();
    let components = [1, 2, 3, 4].map(one_mib);
    for (name, component) in ["A", "B", "C"].into_iter().zip(&components) {
        load(&fixture, name, component).await.unwrap();
    }
    // now the second one is unused for the longest time
    assert!(is_loaded(&fixture, &components[0]));
    load(&fixture, "D", &components[3]).await.unwrap();
    let loaded = components.each_ref().map(|c| is_loaded(&fixture, c));
    assert_eq!(loaded, [true, false, true, true]);
    let again = load(&fixture, "B", &components[1]).await.unwrap();
    assert_eq!(call_json(&again, "last", "").await, "2");
    let usage = fixture.runtime.usage();
    assert_eq!(usage.loads, [("memory", 0), ("disk", 1), ("compiled", 4)]);
    assert!((3 * MIB..=usage.code_bytes_max).contains(&usage.code_bytes));
}

#[tokio::test]
async fn replaced_component_is_unloaded_after_its_last_use() {
    let fixture = Fixture::new();
    let components = [1, 2, 3, 4].map(|value| component(0, value, ""));
    let [deployed, running, just_used, _] = &components;
    let sweep = || {
        let deployed = BTreeSet::from([Digest::of(deployed)]);
        fixture.runtime.unload_replaced(deployed)
    };
    for component in &components {
        fixture.load(component).await.unwrap();
    }
    let _call = fixture.load(running).await.unwrap();

    sweep().await;
    assert!(is_loaded(&fixture, just_used));
    sweep().await;
    let loaded = components.each_ref().map(|c| is_loaded(&fixture, c));
    assert_eq!(loaded, [true, true, true, false]);
}

#[tokio::test]
async fn component_runs_on_without_its_compiled_code_and_is_compiled_again() {
    let fixture = Fixture::new();
    let old = component(0, 7, "");
    let loaded = fixture.load(&old).await.unwrap();
    let digests = BTreeSet::from([Digest::of(&old)]);
    fixture.runtime.remove_compiled_code(digests).await;
    assert!(code_files(&fixture).is_empty());
    assert_eq!(call_json(&loaded, "last", "").await, "7");

    drop(loaded);
    for _ in 0..2 {
        fixture.runtime.unload_replaced(BTreeSet::new()).await;
    }
    let again = fixture.load(&old).await.unwrap();
    assert_eq!(call_json(&again, "last", "").await, "7");
    assert_eq!(fixture.runtime.usage().loads[2], ("compiled", 2));
}

#[tokio::test]
async fn component_past_the_number_evicts_an_idle_one() {
    let fixture = fixture(|config| config.components_max = 2);
    let components = [1, 2, 3].map(|value| component(0, value, ""));
    let _busy = fixture.load(&components[0]).await.unwrap();
    fixture.load(&components[1]).await.unwrap();
    assert!(is_loaded(&fixture, &components[1]));
    fixture.load(&components[2]).await.unwrap();
    let loaded = components.each_ref().map(|c| is_loaded(&fixture, c));
    assert_eq!(loaded, [true, false, true]);
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn loaded_code_is_a_mapping_of_its_file() {
    // beside the test's program, because the directory for temporary files may forbid executable
    // mappings
    let dir = tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
    let runtime = super::runtime_in(dir.path());
    let fixture = Fixture { runtime, dir };
    let _loaded = fixture.load(&component(0, 1, "")).await.unwrap();
    let [file] = code_files(&fixture).try_into().unwrap();
    let file = fs::canonicalize(file).unwrap();
    let maps = fs::read_to_string("/proc/self/maps").unwrap();
    assert!(maps.contains(file.to_str().unwrap()));
}
