//! Bounds the allocations of a call through REST, in a process with a gateway and a host. Unlike
//! times, they do not depend on the machine. Those of `RocksDB` are not counted.
//!
//! With `OPRC_ALLOCATION_STACKS=1` and `--nocapture`, the test prints the size and the stack of
//! each allocation of one call of each kind.

#![allow(clippy::unwrap_used)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::backtrace::Backtrace;
use std::cell::Cell;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex};

use oprc_gateway::{Gateway, GatewayConfig};
use oprc_host::{CompilerConfig, CompilerProgram, Host, HostConfig, Retention, SecretKeys};
use oprc_mesh::{Mesh, MeshConfig};
use oprc_odgm::{Odgm, OdgmConfig};
use oprc_types::access::ClassPatterns;

const JSON: &str = "application/json";
const OCTETS: &str = "application/octet-stream";
/// The path below the classes, the media type, the body, and the most allocations. Each write has a
/// log entry of its own, whose allocations concurrent calls would share. On a slow machine, a
/// method counts as costly and enters the fair queue, so the limits allow for that queue.
const CALLS: [(&str, &str, &str, usize); 4] = [
    ("Echo/functions/echo", OCTETS, "hello", 68),
    (
        "Counter/objects/a/invoke/increment",
        JSON,
        r#"{"by":1}"#,
        176,
    ),
    ("Counter/objects/a/invoke/value", JSON, "{}", 79),
    (
        "Account/objects/a/invoke/transfer",
        JSON,
        r#"{"to":"b","amount":1}"#,
        342,
    ),
];
const ROUNDS: usize = 100;

static COUNT: AtomicUsize = AtomicUsize::new(0);
static RECORDS_STACKS: AtomicBool = AtomicBool::new(false);
static STACKS: Mutex<Vec<(usize, Backtrace)>> = Mutex::new(Vec::new());

thread_local! {
    /// Set on the client's thread, and while a thread records a stack.
    static IS_IGNORED: Cell<bool> = const { Cell::new(false) };
}

/// Counts allocations. The default `realloc` calls `alloc`, so growth counts too.
struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

#[allow(unsafe_code, reason = "the system's allocator gets the same arguments")]
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if !IS_IGNORED.replace(true) {
            COUNT.fetch_add(1, Relaxed);
            if RECORDS_STACKS.load(Relaxed) {
                let stack = Backtrace::force_capture();
                STACKS.lock().unwrap().push((layout.size(), stack));
            }
            IS_IGNORED.set(false);
        }
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[test]
fn calls_stay_within_their_allocations() {
    IS_IGNORED.set(true);
    let components = ["echo", "counter", "account"].map(guest);
    let dir = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (address, odgm, host) = runtime.block_on(start(dir.path()));
    let mut client = Client(BufReader::new(TcpStream::connect(address).unwrap()));
    let classes = [
        ("Echo", ""),
        ("Counter", "class.readonly = ['value']"),
        ("Account", "class.atomic = ['transfer']"),
    ];
    for ((class, manifest), component) in classes.into_iter().zip(components) {
        let part = |name| format!("--b\r\nContent-Disposition: form-data; name={name}\r\n\r\n");
        let head = format!("{}{manifest}\r\n{}", part("manifest"), part("component"));
        let form = [head.as_bytes(), &component, b"\r\n--b--\r\n"].concat();
        client.send("PUT", class, "multipart/form-data; boundary=b", &form);
    }
    client.send(
        "POST",
        "Account/objects/a/invoke/deposit",
        JSON,
        br#"{"amount":1000}"#,
    );

    let mut exceeded = Vec::new();
    for (path, media_type, body, count_max) in CALLS {
        let mut body = body.to_owned();
        let mut call = || {
            // With other arguments, a read runs its method, and does not get a memoized result.
            body.push(' ');
            client.send("POST", path, media_type, body.as_bytes());
            COUNT.swap(0, Relaxed)
        };
        // Cold caches, background work and interrupts of the guest add to some calls, and the end
        // of one can count for the next.
        let mut counts: Vec<_> = (0..ROUNDS).map(|_| call()).collect();
        counts.sort_unstable();
        let count = counts[ROUNDS / 4];
        println!("{path}: {count} allocations, of at most {count_max}");
        exceeded.extend((count > count_max).then_some(path));

        RECORDS_STACKS.store(
            std::env::var_os("OPRC_ALLOCATION_STACKS").is_some(),
            Relaxed,
        );
        call();
        RECORDS_STACKS.store(false, Relaxed);
        let stacks = std::mem::take(&mut *STACKS.lock().unwrap());
        for (bytes, stack) in stacks {
            println!("{bytes} bytes\n{stack}");
        }
    }
    runtime.block_on(host.shutdown());
    runtime.block_on(odgm.shutdown());
    assert!(exceeded.is_empty(), "too many allocations: {exceeded:?}");
}

async fn start(dir: &Path) -> (SocketAddr, Arc<Odgm>, Host) {
    let odgm = Odgm::open(OdgmConfig::new(dir)).await.unwrap();
    let config = MeshConfig {
        node: Some(odgm.node_id()),
        ..MeshConfig::default()
    };
    let mesh = Mesh::open(config).await.unwrap();
    let config = HostConfig {
        data_dir: dir.to_owned(),
        compiler: CompilerConfig::new(CompilerProgram::ThisProcess),
        memory_mib: None,
        health: None,
        secret_keys: SecretKeys::default(),
        allow_team_async: false,
        paused_classes: ClassPatterns::default(),
        always_replays: false,
        retention: Retention::default(),
    };
    let host = Host::start(config, mesh.clone(), odgm.clone()).await;
    let config = GatewayConfig {
        listen: ([127, 0, 0, 1], 0).into(),
        ..GatewayConfig::default()
    };
    let gateway = Gateway::bind(config, mesh).await.unwrap();
    let address = gateway.local_addr();
    tokio::spawn(gateway.run(std::future::pending()));
    (address, odgm, host.unwrap())
}

/// The component of an example, which is built if it is missing.
fn guest(name: &str) -> Vec<u8> {
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    let file = root.join(format!("target/guests/{name}.wasm"));
    if !file.exists() {
        let mut build = Command::new(root.join("scripts/guests"));
        // the settings of the build that runs this test are not for the guests
        for variable in ["RUSTFLAGS", "RUSTC_BOOTSTRAP", "CARGO_ENCODED_RUSTFLAGS"] {
            build.env_remove(variable);
        }
        assert!(build.arg(name).status().unwrap().success());
    }
    std::fs::read(file).unwrap()
}

/// An HTTP client that does all its work on the thread of the test.
struct Client(BufReader<TcpStream>);

impl Client {
    /// Sends a request, and checks that it succeeds.
    fn send(&mut self, method: &str, path: &str, media_type: &str, body: &[u8]) {
        let head = format!(
            "{method} /api/v1/classes/{path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: {media_type}\r\n\
             accept: {media_type}\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        let request = [head.as_bytes(), body].concat();
        self.0.get_mut().write_all(&request).unwrap();
        let mut response = String::new();
        while !response.ends_with("\r\n\r\n") {
            assert_ne!(self.0.read_line(&mut response).unwrap(), 0);
        }
        let length = response
            .lines()
            .find_map(|line| line.strip_prefix("content-length: "));
        let length = length.map_or(0, |length| length.parse().unwrap());
        let mut body = self.0.by_ref().take(length);
        body.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 20"), "{path}: {response}");
    }
}
