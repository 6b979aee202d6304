//! The limits on compiled code: of one component, of all in memory, and of all on disk.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::Digest;
use oprc_types::limits::{KIB, MIB};

use super::{Fixture, call_json, class, fixture, upload};
use crate::exports::interface::NAME_BYTES_MAX;
use crate::{LoadPurpose, LoadedComponent};

/// A component whose method `last` returns the byte at `address`, which is `value`. It has `items` besides.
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

/// A runtime with memory for three components of [`one_mib`] if they are of different classes, and for two of one class.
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
async fn class_with_many_components_evicts_its_own() {
    let fixture = small_memory();
    let other = one_mib(1);
    load(&fixture, "Other", &other).await.unwrap();
    for value in 2..6 {
        load(&fixture, "Evil", &one_mib(value)).await.unwrap();
    }
    assert!(is_loaded(&fixture, &other));
}

#[tokio::test]
async fn load_is_rejected_while_components_with_calls_use_the_share() {
    let fixture = small_memory();
    let idle = component(0, 1, "");
    load(&fixture, "Idle", &idle).await.unwrap();
    let first = load(&fixture, "Evil", &one_mib(1)).await.unwrap();
    let _second = load(&fixture, "Evil", &one_mib(2)).await.unwrap();
    let problem = load(&fixture, "Evil", &one_mib(3)).await.err().unwrap();
    assert_eq!(
        (problem.kind(), problem.execution()),
        (Code::Overloaded, Execution::NotRun)
    );
    assert!(problem.detail.contains("class Evil"), "{problem}");
    assert!(is_loaded(&fixture, &idle), "a rejected load evicts nothing");
    load(&fixture, "Other", &one_mib(4)).await.unwrap();
    drop(first);
    load(&fixture, "Evil", &one_mib(3)).await.unwrap();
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

#[tokio::test]
async fn component_past_the_number_evicts_from_the_class_with_the_most() {
    let fixture = fixture(|config| config.components_max = 3);
    let components = [1, 2, 3, 4].map(|value| component(0, value, ""));
    for (name, component) in ["A", "Evil", "Evil", "B"].into_iter().zip(&components) {
        load(&fixture, name, component).await.unwrap();
    }
    let loaded = components.each_ref().map(|c| is_loaded(&fixture, c));
    assert_eq!(loaded, [true, false, true, true]);
}

#[tokio::test]
async fn code_that_no_class_runs_is_limited_on_disk() {
    let fixture = fixture(|config| config.undeployed_code_bytes_max = 2 * MIB as u64);
    let deployed = component(0, 1, "");
    let digest = Digest::of(&deployed);
    fixture.runtime.set_deployed(BTreeSet::from([digest]));
    fixture.load(&deployed).await.unwrap();
    for (value, count) in [(2, 2), (3, 3), (4, 3), (5, 3)] {
        let newest = component(0, value, "");
        fixture.load(&newest).await.unwrap();
        let files = code_files(&fixture);
        assert_eq!(files.len(), count);
        for kept in [digest, Digest::of(&newest)] {
            let name = kept.to_string();
            let is_kept = |file: &PathBuf| file.to_string_lossy().contains(&name);
            assert!(files.iter().any(is_kept), "{files:?}");
        }
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn loaded_code_is_a_mapping_of_its_file() {
    // beside the test's program, because the directory for temporary files may forbid executable mappings
    let dir = tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
    let runtime = super::runtime_in(dir.path());
    let fixture = Fixture { runtime, dir };
    let _loaded = fixture.load(&component(0, 1, "")).await.unwrap();
    let [file] = code_files(&fixture).try_into().unwrap();
    let file = fs::canonicalize(file).unwrap();
    let maps = fs::read_to_string("/proc/self/maps").unwrap();
    assert!(maps.contains(file.to_str().unwrap()));
}

#[tokio::test]
async fn name_past_the_limit_is_rejected_only_in_a_deployment() {
    let fixture = Fixture::new();
    let with_names = |import: usize, export: usize, item: usize| {
        let import = format!("spin:a/{}", "a".repeat(import - "spin:a/".len()));
        let export = "b".repeat(export);
        let item = "c".repeat(item);
        let text = format!(
            r#"(component
                (import "{import}" (instance (export "{item}" (func))))
                (core module $m (func (export "f") (result i32) (i32.const 7)))
                (core instance $i (instantiate $m))
                (func $f (result u32) (canon lift (core func $i "f")))
                (instance $x (export "get" (func $f)))
                (export "{export}" (instance $x)))"#
        );
        wat::parse_str(text).unwrap()
    };
    let max = NAME_BYTES_MAX;
    fixture.load(&with_names(max, max, max)).await.unwrap();
    for component in [
        with_names(max + 1, max, max),
        with_names(max, max + 1, max),
        with_names(max, max, max + 1),
    ] {
        let problem = fixture.load(&component).await.err().unwrap();
        assert_eq!(problem.kind(), Code::InvalidComponent);
        assert!(problem.detail.contains("1024 bytes"), "{problem}");
        let digest = Digest::of(&component);
        let holder = class("Old");
        let deployed = fixture
            .runtime
            .load(&digest, &holder, None, LoadPurpose::Calls);
        assert_eq!(call_json(&deployed.await.unwrap(), "get", "").await, "7");
    }
}

#[tokio::test]
async fn load_past_the_share_of_threads_waits_and_other_classes_go_on() {
    let fixture = Fixture::new();
    let first = component(0, 1, "");
    let digest = upload(&fixture.runtime, &first).await.unwrap();
    let holder = class("Evil");
    fixture.runtime.compile(&digest, &holder).await.unwrap();
    let slots = fixture.runtime.disk_loads();
    let mut taken: Vec<_> = std::iter::from_fn(|| slots.take(&holder).ok()).collect();
    let runtime = fixture.runtime.clone();
    let waiting = tokio::spawn(async move {
        runtime
            .load(&digest, &holder, None, LoadPurpose::Calls)
            .await
    });
    load(&fixture, "Other", &component(0, 2, "")).await.unwrap();
    assert!(!is_loaded(&fixture, &first));
    drop(taken.pop());
    waiting.await.unwrap().unwrap();
}

#[tokio::test]
async fn repeated_load_without_memory_does_not_read_the_code() {
    let fixture = small_memory();
    let _first = load(&fixture, "Evil", &one_mib(1)).await.unwrap();
    let _second = load(&fixture, "Evil", &one_mib(2)).await.unwrap();
    let third = one_mib(3);
    let assert_rejected = async || {
        let problem = load(&fixture, "Evil", &third).await.err().unwrap();
        assert_eq!(problem.kind(), Code::Overloaded);
    };
    assert_rejected().await; // just compiled
    assert_rejected().await; // from disk
    let name = Digest::of(&third).to_string();
    let mut files = code_files(&fixture).into_iter();
    let file = files.find(|file| file.to_string_lossy().contains(&name));
    let file = file.unwrap();
    // a load that read this would replace it
    fs::write(&file, "damaged").unwrap();
    assert_rejected().await;
    assert_eq!(fs::read(&file).unwrap(), b"damaged");
}
