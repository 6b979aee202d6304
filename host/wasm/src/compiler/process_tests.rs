//! Compilers that are shell scripts: each ends in another way.

#![allow(clippy::unwrap_used)]

use std::os::fd::AsRawFd as _;

use super::*;

/// Runs a shell script as the compiler. The component is on its standard input.
async fn compile_with(script: &str, wall_s: u64) -> Result<Vec<u8>, CompileError> {
    run_script(script, wall_s, || false).await
}

async fn run_script(
    script: &str,
    wall_s: u64,
    is_memory_short: impl Fn() -> bool,
) -> Result<Vec<u8>, CompileError> {
    let request = CompileRequest {
        digest: "ab".into(),
        component_bytes: 5,
        code_version: "1".into(),
        on_demand: None,
        cache_dir: String::new(),
        limits: CompileLimits {
            cpu_s: 30,
            wall_s,
            memory_mib: 64,
        },
    };
    let args = ["-c", script].map(OsString::from);
    compile_in("/bin/sh", &args, &request, is_memory_short).await
}

async fn compile_in(
    program: &str,
    args: &[OsString],
    request: &CompileRequest,
    is_memory_short: impl Fn() -> bool,
) -> Result<Vec<u8>, CompileError> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.code");
    let output = File::create(&path).unwrap();
    compile_unless(
        Path::new(program),
        args,
        request,
        b"wasm\n".to_vec(),
        output,
        is_memory_short,
    )
    .await?;
    Ok(std::fs::read(path).unwrap())
}

async fn end_of(script: &str) -> CompileError {
    compile_with(script, 600).await.unwrap_err()
}

#[tokio::test]
async fn compiler_gets_the_component_and_returns_the_code() {
    let script = "read -r line; echo \"$0 $line\"; echo \"$1\"";
    let output = String::from_utf8(compile_with(script, 600).await.unwrap()).unwrap();
    let (first, request) = output.split_once('\n').unwrap();
    assert_eq!(first, "compile-component wasm");
    let request: CompileRequest = serde_json::from_str(request).unwrap();
    assert_eq!((request.component_bytes, request.limits.cpu_s), (5, 30));
}

#[tokio::test]
async fn compiler_has_neither_the_environment_nor_the_sockets_of_the_host() {
    let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let socket = std::fs::read_link(format!("/proc/self/fd/{}", socket.as_raw_fd())).unwrap();
    let script = "/usr/bin/env; for file in /proc/$$/fd/*; do readlink \"$file\"; done; true";
    let output = String::from_utf8(compile_with(script, 600).await.unwrap()).unwrap();
    assert!(
        output.contains("MIMALLOC_ARENA_EAGER_COMMIT=0") && output.contains("pipe:["),
        "{output}"
    );
    assert!(output.contains("RAYON_NUM_THREADS=1\n"), "{output}");
    // every test has this variable
    assert!(!output.contains("CARGO_MANIFEST_DIR"), "{output}");
    assert!(!output.contains(socket.to_str().unwrap()), "{output}");
}

#[test]
fn memory_and_processors_limit_the_threads() {
    assert_eq!(thread_count(MIB_PER_THREAD - 1, 64), 1);
    assert_eq!(thread_count(3 * MIB_PER_THREAD - 1, 64), 2);
    assert_eq!(thread_count(3 * MIB_PER_THREAD, 64), 3);
    assert_eq!(thread_count(3 * MIB_PER_THREAD, 2), 2);
}

#[tokio::test]
async fn reason_of_an_invalid_component_is_returned() {
    let CompileError::Failed(problem) = end_of("printf 'bad section' >&2; exit 65").await else {
        panic!()
    };
    assert_eq!(problem.kind(), Code::InvalidComponent);
    assert_eq!(
        problem.detail,
        "the component does not compile: bad section"
    );
}

#[tokio::test]
async fn end_of_the_compiler_tells_the_reason() {
    for (script, reason) in [
        ("kill -XCPU $$", "30 s of processor time"),
        (
            "echo 'memory allocation of 64 bytes failed' >&2; kill -ABRT $$",
            "64 MiB of memory",
        ),
        ("kill -ABRT $$", "crashes"),
        ("kill -SEGV $$", "crashes"),
        ("exit 101", "crashes"),
        ("kill -KILL $$", "too busy"),
        ("kill -TERM $$", "too busy"),
    ] {
        let CompileError::Refused(problem, _) = end_of(script).await else {
            panic!("{script}")
        };
        assert!(problem.detail.contains(reason), "{script}: {problem}");
    }
}

#[tokio::test]
async fn compiler_that_cannot_begin_is_an_internal_error() {
    let CompileError::Failed(problem) = end_of("echo 'wrong version' >&2; exit 1").await else {
        panic!()
    };
    assert_eq!(
        (problem.kind(), problem.execution()),
        (Code::Internal, Execution::NotRun)
    );
    assert!(problem.detail.contains("wrong version"), "{problem}");
    let request = CompileRequest {
        digest: String::new(),
        component_bytes: 0,
        code_version: String::new(),
        on_demand: None,
        cache_dir: String::new(),
        limits: CompileLimits {
            cpu_s: 1,
            wall_s: 1,
            memory_mib: 1,
        },
    };
    let absent = compile_in("/no/such/program", &[], &request, || false).await;
    let Err(CompileError::Failed(problem)) = absent else {
        panic!("{absent:?}")
    };
    assert!(problem.detail.contains("/no/such/program"), "{problem}");
}

#[tokio::test]
async fn compiler_that_waits_is_killed_past_its_wall_time() {
    let compiling = Box::pin(compile_with("exec sleep 1000", 0));
    let ended = tokio::time::timeout(Duration::from_mins(1), compiling)
        .await
        .expect("the compiler is killed");
    assert_eq!(ended, Err(interrupted()));
}

#[tokio::test]
async fn compiler_is_killed_when_the_memory_of_the_container_gets_short() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("pid");
    let ended = run_script(&sleeper(&file), 1_000, || file.exists()).await;
    assert_eq!(ended, Err(interrupted()));
    wait_for_end(&file).await;
}

#[tokio::test]
async fn dropped_compilation_kills_its_process() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("pid");
    let script = sleeper(&file);
    let compilation = tokio::spawn(async move { compile_with(&script, 1_000).await });
    while !file.exists() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    compilation.abort();
    wait_for_end(&file).await;
}

/// A script that writes its process id to `file`, and then sleeps.
fn sleeper(file: &Path) -> String {
    format!(
        "echo $$ > {0}.new; mv {0}.new {0}; exec sleep 1000",
        file.display()
    )
}

/// Waits until the process whose id is in `file` has ended.
async fn wait_for_end(file: &Path) {
    let pid = std::fs::read_to_string(file).unwrap();
    let pid = rustix::process::Pid::from_raw(pid.trim().parse().unwrap()).unwrap();
    // the runtime reaps the child after its end
    while rustix::process::test_kill_process(pid).is_ok() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
