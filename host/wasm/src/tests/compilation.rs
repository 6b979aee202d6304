//! Compilations that end at a limit, are abandoned by their callers, or run while the host stops.

use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::time::Duration;

use futures::FutureExt as _;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::Digest;

use super::{Fixture, class, guest, upload};
use crate::{
    AssetFile, CompilerConfig, CompilerProgram, LoadPurpose, Runtime, RuntimeConfig, with_assets,
};

/// A runtime whose compiler is a shell script. The script runs in the directory `dir`.
fn runtime_with(dir: &Path, script: &str) -> Runtime {
    let script = format!("cd '{}'; {script}", dir.display());
    let args = ["-c", &script].map(OsString::from).into();
    let program = CompilerProgram::ChildProcess {
        program: "/bin/sh".into(),
        args,
    };
    let compiler = CompilerConfig {
        cpu_time: Duration::from_secs(30),
        ..CompilerConfig::new(program)
    };
    Runtime::new(&RuntimeConfig {
        turns_max: 8,
        ..RuntimeConfig::new(dir, compiler)
    })
    .unwrap()
}

async fn load_error(runtime: &Runtime, digest: &Digest, purpose: LoadPurpose) -> Problem {
    runtime
        .load(digest, &class("Bench"), None, purpose)
        .await
        .err()
        .unwrap()
}

#[tokio::test]
async fn refused_component_is_not_compiled_again() {
    const SCRIPT: &str = "echo >> starts; kill -XCPU $$";
    let dir = tempfile::tempdir().unwrap();
    let starts = || fs::read(dir.path().join("starts")).unwrap().len();
    let runtime = runtime_with(dir.path(), SCRIPT);
    let digest = upload(&runtime, &guest("guest_empty")).await.unwrap();
    let problem = load_error(&runtime, &digest, LoadPurpose::Deployment).await;
    assert_eq!(problem.kind(), Code::InvalidComponent);
    assert!(
        problem.detail.contains("30 s of processor time"),
        "{problem}"
    );
    assert_eq!(
        load_error(&runtime, &digest, LoadPurpose::Deployment).await,
        problem
    );
    assert_eq!((starts(), runtime.usage().refused), (1, 1));
    // a deployed class gets more time
    let problem = load_error(&runtime, &digest, LoadPurpose::Calls).await;
    assert!(
        problem.detail.contains("120 s of processor time"),
        "{problem}"
    );
    assert_eq!(starts(), 2);
    load_error(&runtime, &digest, LoadPurpose::Calls).await;
    assert_eq!(starts(), 2);
    runtime.compiler().forget_refusal(&digest);
    load_error(&runtime, &digest, LoadPurpose::Deployment).await;
    assert_eq!(starts(), 3);
}

#[tokio::test]
async fn change_of_only_the_assets_needs_no_compiler() {
    let code = guest("guest_empty");
    let mut fixture = Fixture::new();
    fixture.load(&code).await.unwrap();
    fixture.runtime = runtime_with(fixture.dir.path(), "exit 1");

    let mut previous = Digest::of(&code);
    for content in ["first", "second"] {
        let file = AssetFile {
            folder: "dist".into(),
            path: "index.html".into(),
            content: content.into(),
        };
        let component = with_assets(&code, &[file]);
        fixture.load(&component).await.unwrap();
        fixture.runtime.remove(previous).await;
        previous = Digest::of(&component);
    }

    let other_code = with_assets(&guest("guest_types"), &[]);
    assert!(fixture.load(&other_code).await.is_err());
}

#[tokio::test]
async fn stopping_host_ends_compilations_and_starts_none() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = runtime_with(dir.path(), "echo > started; exec sleep 1000");
    let digest = upload(&runtime, &guest("guest_empty")).await.unwrap();
    let compilation = tokio::spawn({
        let runtime = runtime.clone();
        async move { load_error(&runtime, &digest, LoadPurpose::Deployment).await }
    });
    while !dir.path().join("started").exists() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    runtime.compiler().stop().await;
    for problem in [
        compilation.await.unwrap(),
        load_error(&runtime, &digest, LoadPurpose::Deployment).await,
    ] {
        assert_eq!(
            (problem.kind(), problem.execution()),
            (Code::Unavailable, Execution::NotRun)
        );
    }
}

#[tokio::test]
async fn compilation_continues_after_its_caller_was_dropped() {
    let fixture = Fixture::new();
    let digest = upload(&fixture.runtime, &guest("guest_empty"))
        .await
        .unwrap();
    let paused = fixture.runtime.compiler().pause();
    {
        let mut load = Box::pin(fixture.load_stored(&digest));
        while fixture.runtime.usage().compilations == 0 {
            assert!((&mut load).now_or_never().is_none());
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
    drop(paused);
    let aot = fixture.dir.path().join("aot");
    while fixture.runtime.usage().compilations > 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(fs::read_dir(aot).unwrap().count(), 1);
}

#[tokio::test]
async fn output_is_written_while_the_compiler_runs_and_deleted_if_it_fails() {
    const SCRIPT: &str =
        "head -c 3000000 /dev/zero; until [ -e go ]; do sleep 0.01; done; exit 101";
    let dir = tempfile::tempdir().unwrap();
    let runtime = runtime_with(dir.path(), SCRIPT);
    let digest = upload(&runtime, &guest("guest_empty")).await.unwrap();
    let files = || fs::read_dir(dir.path().join("aot")).unwrap().flatten();
    let observer = async {
        while !files().any(|file| file.metadata().is_ok_and(|file| file.len() > 2_000_000)) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        fs::write(dir.path().join("go"), b"").unwrap();
    };
    let load = load_error(&runtime, &digest, LoadPurpose::Deployment);
    let (problem, ()) = tokio::join!(load, observer);
    assert_eq!(problem.kind(), Code::InvalidComponent);
    assert_eq!(files().count(), 0);
}

#[tokio::test]
async fn failed_disk_does_not_refuse_the_component() {
    let fixture = Fixture::new();
    let runtime = &fixture.runtime;
    let digest = upload(runtime, &guest("guest_empty")).await.unwrap();
    let aot = fixture.dir.path().join("aot");
    fs::remove_dir(&aot).unwrap();
    fs::write(&aot, b"no directory").unwrap();
    let problem = load_error(runtime, &digest, LoadPurpose::Deployment).await;
    assert_eq!(problem.kind(), Code::Unavailable);
    fs::remove_file(&aot).unwrap();
    fixture.load_stored(&digest).await.unwrap();
}

#[tokio::test]
async fn failed_disk_starts_no_compiler() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = runtime_with(dir.path(), "echo > started; echo code");
    let digest = upload(&runtime, &guest("guest_empty")).await.unwrap();
    let aot = dir.path().join("aot");
    fs::remove_dir(&aot).unwrap();
    fs::write(&aot, b"no directory").unwrap();
    let problem = load_error(&runtime, &digest, LoadPurpose::Calls).await;
    assert_eq!(problem.kind(), Code::Unavailable);
    assert!(!dir.path().join("started").exists());
}
