//! Measures how long it takes to record one call, which the gateway and the host do for every call.

use std::hint::black_box;
use std::time::Duration;

use criterion::{Criterion, criterion_group, criterion_main};
use oprc_telemetry::metrics::{CallMetrics, SERIES_LIMITS};
use oprc_types::catalog::{CatalogView, Class, Method};
use oprc_types::id::ClassId;

fn record(criterion: &mut Criterion) {
    let method = |at: usize| Method {
        name: format!("method-{at}"),
        ..Method::default()
    };
    let class = |at: usize| Class {
        id: ClassId(at as u64),
        name: format!("Class{at}"),
        methods: (0..10).map(method).collect(),
        ..Class::default()
    };
    let view = CatalogView {
        revision: 1,
        classes: (0..1_000).map(class).collect(),
        ..CatalogView::default()
    };
    let calls = CallMetrics::new(SERIES_LIMITS);
    let duration = Duration::from_micros(50);
    criterion.bench_function("record_one_call_of_1000_classes", |bencher| {
        bencher.iter(|| {
            calls.record(
                &view,
                black_box("Class500"),
                black_box("method-7"),
                0,
                None,
                duration,
            );
        });
    });
    criterion.bench_function("record_one_call_of_an_unknown_class", |bencher| {
        bencher.iter(|| {
            calls.record(
                &view,
                black_box("Unknown"),
                black_box("method"),
                0,
                None,
                duration,
            );
        });
    });
}

criterion_group!(benches, record);
criterion_main!(benches);
