//! Backup, archive, verification and restore succeed with a bucket that is far away, slow or
//! unreliable. The tests print their durations, and assert only results and counts of requests.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use hyper::Method;
use oprc_tests::{Class, Kind, Server, run, seed};
use oprc_types::id::Digest;
use rand::RngExt as _;
use serde_json::{Value, json};

use super::mock_bucket::{AZURE, Fault, GOOGLE, Latency, MockBucket, S3};
use super::providers::archive_and_verify;

const LATENCY: Duration = Duration::from_millis(50);
/// 2 Mbit/s.
const BYTES_PER_SECOND: u32 = 250_000;
/// The default of `--interval`.
const RESTORE_POINT_MS: u64 = 5_000;
const RESTORE_POINTS_PER_DAY: u64 = 86_400_000 / RESTORE_POINT_MS;

const FAULTS: [Fault; 6] = [
    Fault::StalledBody,
    Fault::CutBody,
    Fault::Reject(503, "SlowDown"),
    Fault::Reject(400, "RequestTimeout"),
    Fault::LostResponse,
    Fault::NoResponse,
];

/// Starts a server with a class whose component is larger than `bytes`.
async fn server_with_class(bytes: usize) -> (Server, Class) {
    let padding = "x".repeat(bytes);
    let text = format!(
        r#"(component
            (core module $code (func (export "run")))
            (core instance $code (instantiate $code))
            (func (export "run") (canon lift (core func $code "run")))
            (@custom "padding" "{padding}"))"#
    );
    let server = Server::start(Kind::Embedded).await;
    let component = wat::parse_str(text).unwrap().into();
    let class = Class::deploy(&server, "Order", component, "").await;
    (server, class)
}

/// Runs `oprc backup COMMAND` with the bucket, and prints how long it took. Returns the output.
async fn backup(server: &Server, bucket: &MockBucket, command: &str, flags: &[&str]) -> String {
    let before = bucket.state().requests.len();
    let start = Instant::now();
    let args = [&["backup", command, S3], flags].concat();
    let output = server.cli_with(&args, &bucket.env(), None).await.ok();
    let requests = bucket.state().requests.len() - before;
    println!("{command}: {:.1?}, {requests} requests", start.elapsed());
    output
}

/// Restores the bucket into a new server. Returns the server and the output of the restore.
async fn restore(server: &Server, bucket: &MockBucket) -> (Server, String) {
    let restored = Server::prepare(Kind::Embedded);
    let data_dir = restored.data_dir();
    let flags = ["--data-dir", data_dir.to_str().unwrap()];
    let output = backup(server, bucket, "restore", &flags).await;
    restored.launch().await;
    (restored, output)
}

#[test]
#[ignore = "slow"]
fn waits_for_a_slow_link_with_latency_and_5_percent_of_faults() {
    run(async {
        let mut rng = seed::rng("unreliable bucket");
        let (server, class) = server_with_class(500_000).await;
        let bucket = MockBucket::start();
        bucket.state().latency = Latency::Fixed(LATENCY);
        bucket.state().bytes_per_second = Some(BYTES_PER_SECOND);
        bucket.state().faults = Some(Box::new(move |_, _| {
            let fault = FAULTS[rng.random_range(0..FAULTS.len())];
            rng.random_bool(0.05).then_some(fault)
        }));
        let fields = |number: usize| json!({ "text": format!("{number:05}").repeat(20_000) });
        let write = async |number: usize| {
            let object = class.object(number.to_string());
            object.put(&fields(number)).send().await.expect(201);
        };
        for number in 0..30 {
            write(number).await;
        }
        backup(&server, &bucket, "create", &[]).await;
        for number in 30..35 {
            write(number).await;
            backup(&server, &bucket, "archive", &[]).await;
        }
        let report = backup(&server, &bucket, "verify", &[]).await;
        assert!(report.contains("archive: intact"), "{report}");
        let (restored, _) = restore(&server, &bucket).await;
        let class = class.through(&restored.http());
        for number in 0..35 {
            assert!(class.object(number.to_string()).fields().await == fields(number));
        }
    });
}

#[test]
#[ignore = "slow"]
fn waits_for_a_large_file_on_a_slow_link_without_a_retry() {
    run(async {
        let (server, _) = server_with_class(9_000_000).await;
        let bucket = MockBucket::start();
        bucket.state().bytes_per_second = Some(BYTES_PER_SECOND);
        backup(&server, &bucket, "create", &[]).await;
        backup(&server, &bucket, "verify", &[]).await;
        let state = bucket.state();
        let (component, _) = state
            .files
            .iter()
            .max_by_key(|(_, content)| content.len())
            .unwrap();
        let requests = state.requests.iter().filter(|(_, file)| file == component);
        let methods: Vec<&Method> = requests.map(|(method, _)| method).collect();
        assert_eq!(methods, [Method::PUT, Method::GET]);
    });
}

/// The first listing, upload, download and deletion each meet the faults one after the other.
#[test]
#[ignore = "slow"]
fn waits_out_each_fault_in_each_kind_of_request_to_each_provider() {
    let meet_faults = async |location| {
        let server = Server::start(Kind::Embedded).await;
        let bucket = MockBucket::start();
        // For each kind of request, its first file and the faults that remain.
        let mut kinds = HashMap::new();
        let mut written = Vec::new();
        bucket.state().faults = Some(Box::new(move |head, file| {
            if head.method == Method::PUT {
                written.push(file.to_owned());
            }
            if !file.is_empty() && !written.iter().any(|name| name == file) {
                return None;
            }
            let kind = kinds.entry((head.method.clone(), file.is_empty()));
            let (first, faults) = kind.or_insert_with(|| (file.to_owned(), FAULTS.to_vec()));
            if first == file { faults.pop() } else { None }
        }));
        archive_and_verify(&server, &bucket, location).await;
        if location != AZURE {
            let create = ["backup", "create", location];
            server.cli_with(&create, &bucket.env(), None).await.ok();
            let prune = ["backup", "prune-archive", location, "--before", "1ms ago"];
            server.cli_with(&prune, &bucket.env(), None).await.ok();
            let state = bucket.state();
            assert!(
                !state
                    .files
                    .keys()
                    .any(|file| file.starts_with("archive/segments"))
            );
        }
    };
    run(join_all(
        [S3, GOOGLE, AZURE].map(|location| Box::pin(meet_faults(location))),
    ));
}

#[test]
#[ignore = "slow"]
fn day_of_archive_needs_less_than_a_minute_of_round_trips() {
    run(async {
        let bucket = MockBucket::start();
        read_day_of_archive(&bucket, Latency::Lockstep(LATENCY)).await;
        // The round trips of the verification and of the restore together.
        let round_trips = bucket.round_trips() as u32;
        println!("{round_trips} round trips");
        assert!(
            LATENCY * round_trips < Duration::from_mins(1),
            "{round_trips}"
        );
    });
}

#[test]
#[ignore = "manual: a measurement"]
fn duration_of_reading_a_day_of_archive() {
    run(async { read_day_of_archive(&MockBucket::start(), Latency::Fixed(LATENCY)).await });
}

/// Fills the bucket with a backup and a day of archive, and then verifies and restores them.
async fn read_day_of_archive(bucket: &MockBucket, latency: Latency) {
    let (server, class) = server_with_class(0).await;
    backup(&server, bucket, "create", &[]).await;
    let object = class.object("a");
    object.put(&json!({ "n": 1 })).send().await.expect(201);
    backup(&server, bucket, "archive", &[]).await;
    repeat_segment(bucket, RESTORE_POINTS_PER_DAY);
    let times = backup(&server, bucket, "ls", &[]).await;
    let end = times.split_whitespace().next_back().unwrap();

    bucket.state().latency = latency;
    backup(&server, bucket, "verify", &[]).await;
    bucket.state().requests.clear();
    let (restored, output) = restore(&server, bucket).await;
    assert!(output.contains(&format!("the state of {end}")), "{output}");
    assert!(bucket.state().requests.len() as u64 > 2 * RESTORE_POINTS_PER_DAY);
    let object = class.through(&restored.http()).object("a");
    assert_eq!(object.fields().await, json!({ "n": 1 }));
}

/// Continues the only segment of the archive with copies of it, each with its own file of entries.
/// A restore reads these entries, and skips them because it has applied them before.
fn repeat_segment(bucket: &MockBucket, copies: u64) {
    let files = &mut bucket.state().files;
    let only_file = |folder: &str| {
        let found = files.iter().find(|(name, _)| name.starts_with(folder));
        found.unwrap().1.clone()
    };
    let (segment, entries) = (
        only_file("archive/segments/"),
        only_file("archive/entries/"),
    );
    let (_, text) = std::str::from_utf8(&segment)
        .unwrap()
        .split_once('\n')
        .unwrap();
    let mut segment: Value = serde_json::from_str(text).unwrap();
    let origin = segment["mark"]["origin"].clone();
    let cluster = origin["cluster"].as_str().unwrap();
    let digest = Digest::of(&entries);
    for copy in 0..copies {
        let from_ms = origin["time_ms"].as_u64().unwrap() + copy * RESTORE_POINT_MS;
        let to_ms = from_ms + RESTORE_POINT_MS;
        segment["mark"]["origin"]["time_ms"] = to_ms.into();
        let text = segment.to_string();
        let content = Bytes::from(format!("{}\n{text}", Digest::of(text.as_bytes())));
        files.insert(
            format!("archive/segments/{to_ms}-{from_ms}-{cluster}"),
            content,
        );
        files.insert(format!("archive/entries/{to_ms}-{digest}"), entries.clone());
    }
}
