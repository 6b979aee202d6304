//! Measures small datagrams between two sessions over loopback TCP: combined into frames by the
//! mesh, and as a baseline one Zenoh publication for each.

#![allow(clippy::unwrap_used, missing_docs)]

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use oprc_mesh::{DatagramReceiver, Mesh, MeshConfig, MeshError, PeerNetwork as _, Priority};
use oprc_types::id::NodeId;
use zenoh::Wait as _;
use zenoh::qos::{CongestionControl, Priority as ZenohPriority};

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const MESSAGES: usize = 20_000;

#[derive(Default)]
struct Counter(AtomicUsize);

impl DatagramReceiver for Counter {
    fn receive(&self, _from: NodeId, _priority: Priority, _message: Bytes) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

impl Counter {
    fn wait(&self, count: usize) {
        while self.0.load(Ordering::Relaxed) < count {
            std::thread::sleep(Duration::from_micros(20));
        }
    }
}

fn free_endpoint() -> String {
    format!(
        "tcp/{}",
        std::net::TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap()
    )
}

async fn pair() -> (Mesh, Mesh, Arc<Counter>) {
    let endpoint = vec![free_endpoint()];
    let listen = MeshConfig {
        node: Some(ONE),
        listen: endpoint.clone(),
        ..MeshConfig::default()
    };
    let connect = MeshConfig {
        node: Some(TWO),
        connect: endpoint,
        ..MeshConfig::default()
    };
    let one = Mesh::open(listen).await.unwrap();
    let two = Mesh::open(connect).await.unwrap();
    let counter = Arc::<Counter>::default();
    two.receive_datagrams(counter.clone()).await.unwrap();
    while counter.0.load(Ordering::Relaxed) == 0 {
        one.send_datagram(TWO, Priority::Data, Bytes::from_static(b"hello"))
            .unwrap();
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    (one, two, counter)
}

/// Sends a datagram as soon as the queue has space for it.
fn send(mesh: &Mesh, message: &Bytes) {
    while let Err(error) = mesh.send_datagram(TWO, Priority::Data, message.clone()) {
        assert!(matches!(error, MeshError::Congested { .. }), "{error}");
        std::thread::sleep(Duration::from_micros(50));
    }
}

fn session(listen: &[String], connect: &[String]) -> zenoh::Session {
    let mut config = zenoh::Config::default();
    for (key, value) in [
        ("scouting/multicast/enabled", "false".to_owned()),
        ("listen/endpoints", format!("{listen:?}")),
        ("connect/endpoints", format!("{connect:?}")),
    ] {
        config.insert_json5(key, &value).unwrap();
    }
    zenoh::open(config).wait().unwrap()
}

/// The time until all messages of `send` have arrived.
fn measure(rounds: u64, counter: &Counter, mut send: impl FnMut()) -> Duration {
    let begin = Instant::now();
    for _ in 0..rounds {
        let until = counter.0.load(Ordering::Relaxed) + MESSAGES;
        (0..MESSAGES).for_each(|_| send());
        counter.wait(until);
    }
    begin.elapsed()
}

fn datagrams(criterion: &mut Criterion) {
    let message = Bytes::from(vec![7; 200]);
    let mut group = criterion.benchmark_group("datagrams of 200 B");
    group
        .throughput(Throughput::Elements(MESSAGES as u64))
        .sample_size(10);

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (one, two, counter) = runtime.block_on(pair());
    group.bench_function("combined into frames", |bencher| {
        bencher.iter_custom(|rounds| measure(rounds, &counter, || send(&one, &message)));
    });
    runtime.block_on(async {
        one.close().await;
        two.close().await;
    });

    let endpoint = [free_endpoint()];
    let one = session(&endpoint, &[]);
    let two = session(&[], &endpoint);
    let counter = Arc::<Counter>::default();
    let counting = counter.clone();
    let count = move |_| {
        counting.0.fetch_add(1, Ordering::Relaxed);
    };
    two.declare_subscriber("datagrams")
        .callback(count)
        .background()
        .wait()
        .unwrap();
    let publisher = one.declare_publisher("datagrams");
    let publisher = publisher
        .congestion_control(CongestionControl::Block)
        .priority(ZenohPriority::DataHigh);
    let publisher = publisher.wait().unwrap();
    while counter.0.load(Ordering::Relaxed) == 0 {
        publisher.put("hello").wait().unwrap();
        std::thread::sleep(Duration::from_millis(20));
    }
    group.bench_function("one publication each", |bencher| {
        bencher.iter_custom(|rounds| {
            measure(rounds, &counter, || {
                publisher.put(message.to_vec()).wait().unwrap();
            })
        });
    });
    group.finish();
}

criterion_group!(benches, datagrams);
criterion_main!(benches);
