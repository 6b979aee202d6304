#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::sync::Mutex;

use super::*;
use crate::metrics::cardinality_limit::{OUTCOMES, SOURCES_MAX};
use crate::metrics::{MetricSource, MetricsPage, SERIES_LIMITS};
use oprc_types::catalog::{Class, Method};
use oprc_types::id::ClassId;

const NAMES: CallMetricNames = CallMetricNames {
    counts: ("calls", "Calls."),
    durations: ("durations", "Durations."),
    source_label: "source",
    sources: &["here", "there", "beyond", "elsewhere"],
};

struct TestSource {
    calls: Arc<CallMetrics>,
    view: Mutex<CatalogView>,
}

impl MetricSource for TestSource {
    fn encode(&self, encoder: &mut Encoder<'_>) -> fmt::Result {
        let view = self.view.lock().unwrap();
        self.calls.encode(&view, &NAMES, encoder)?;
        self.calls.encode_sizes(&view, "sizes", "Sizes.", encoder)
    }
}

/// The samples of a family, by their labels.
async fn samples(
    calls: &Arc<CallMetrics>,
    view: &CatalogView,
    name: &str,
) -> BTreeMap<String, u64> {
    let source = TestSource {
        calls: calls.clone(),
        view: Mutex::new(view.clone()),
    };
    let text = MetricsPage::new([Arc::new(source) as Arc<dyn MetricSource>])
        .text()
        .await
        .unwrap();
    let lines = text
        .lines()
        .filter_map(|line| line.strip_prefix(name)?.strip_prefix('{')?.split_once("} "));
    lines
        .map(|(labels, value)| (labels.to_owned(), value.parse().unwrap()))
        .collect()
}

fn class(name: &str, methods: usize, revision: u64) -> Class {
    let method = |at| Method {
        name: format!("m{at:04}"),
        ..Method::default()
    };
    let methods = (0..methods).map(method).collect();
    Class {
        id: ClassId(1),
        name: name.to_owned(),
        revision,
        methods,
        ..Class::default()
    }
}

fn view(revision: u64, classes: Vec<Class>) -> CatalogView {
    CatalogView {
        revision,
        classes: classes.into_iter().collect(),
        ..CatalogView::default()
    }
}

fn record(calls: &CallMetrics, view: &CatalogView, class: &str, method: &str) {
    calls.record(view, class, method, 0, None, Duration::from_millis(1));
}

#[tokio::test]
async fn calls_of_unknown_names_are_counted_as_overflow() {
    let calls = Arc::new(CallMetrics::new(SERIES_LIMITS));
    let view = view(1, vec![class("A", 2, 1)]);
    for i in 0..100 {
        record(&calls, &view, &format!("Unknown{i}"), "method");
        record(&calls, &view, "A", &format!("unknown{i}"));
    }
    record(&calls, &view, "A", "m0001");
    calls.record(
        &view,
        "A",
        "m0001",
        1,
        Some(Code::Trap),
        Duration::from_secs(1),
    );
    let series = samples(&calls, &view, "calls_total").await;
    let expected = [
        (
            r#"class="A",method="_other",outcome="ok",source="here""#,
            100,
        ),
        (r#"class="A",method="m0001",outcome="ok",source="here""#, 1),
        (
            r#"class="A",method="m0001",outcome="trap",source="there""#,
            1,
        ),
        (
            r#"class="_other",method="_other",outcome="ok",source="here""#,
            100,
        ),
    ];
    assert_eq!(
        series,
        expected
            .map(|(labels, count)| (labels.to_owned(), count))
            .into()
    );
    let durations = samples(&calls, &view, "durations_count").await;
    assert_eq!(durations[r#"class="A",method="m0001""#], 2);
}

#[tokio::test]
async fn series_survive_a_deployment_and_end_with_the_class() {
    let calls = Arc::new(CallMetrics::new(SERIES_LIMITS));
    let before = view(1, vec![class("A", 2, 1), class("B", 1, 1)]);
    for (class, method) in [("A", "m0000"), ("A", "m0001"), ("B", "m0000")] {
        record(&calls, &before, class, method);
        calls.record_size(&before, class, 1);
    }
    // the new version has one method less
    let deployed = view(2, vec![class("A", 1, 2), class("B", 1, 1)]);
    record(&calls, &deployed, "A", "m0000");
    record(&calls, &deployed, "A", "m0001");
    let series = samples(&calls, &deployed, "calls_total").await;
    assert_eq!(
        series[r#"class="A",method="m0000",outcome="ok",source="here""#],
        2
    );
    assert_eq!(
        series[r#"class="A",method="_other",outcome="ok",source="here""#],
        1
    );
    assert_eq!(series.len(), 3, "{series:?}");
    let removed = view(3, vec![class("B", 1, 1)]);
    assert_eq!(samples(&calls, &removed, "calls_total").await.len(), 1);
    assert_eq!(
        samples(&calls, &removed, "sizes_count").await,
        [(r#"class="B""#.to_owned(), 1)].into()
    );
}

#[tokio::test]
async fn generic_class_has_series_for_methods_of_its_manifest() {
    let calls = Arc::new(CallMetrics::new(SERIES_LIMITS));
    let mut generic = class("G", 0, 1);
    generic.generic = true;
    generic.settings.readonly = vec!["get".to_owned()];
    let view = view(1, vec![generic]);
    for method in ["get", "unknown", "method"] {
        record(&calls, &view, "G", method);
    }
    let series = samples(&calls, &view, "calls_total").await;
    assert_eq!(
        series[r#"class="G",method="get",outcome="ok",source="here""#],
        1
    );
    assert_eq!(
        series[r#"class="G",method="_other",outcome="ok",source="here""#],
        2
    );
}

#[tokio::test]
async fn methods_beyond_the_limit_are_counted_as_overflow() {
    let calls = Arc::new(CallMetrics::new(SERIES_LIMITS));
    let all = view(1, vec![class("A", SERIES_LIMITS.methods + 1, 1)]);
    let methods = all.class("A").unwrap().methods.clone();
    for method in &methods {
        record(&calls, &all, "A", &method.name);
    }
    let series = samples(&calls, &all, "calls_total").await;
    assert_eq!(series.len(), SERIES_LIMITS.methods + 1);
    assert!(!series.contains_key(&format!(
        r#"class="A",method="m{:04}",outcome="ok",source="here""#,
        SERIES_LIMITS.methods
    )));
    assert_eq!(
        series[r#"class="_other",method="_other",outcome="ok",source="here""#],
        1
    );
    assert_eq!(
        samples(&calls, &all, "durations_count").await.len(),
        SERIES_LIMITS.methods + 1
    );
    // removed methods release their series
    let others = view(
        2,
        vec![Class {
            id: ClassId(2),
            ..class("B", 1, 2)
        }],
    );
    record(&calls, &others, "B", "m0000");
    assert_eq!(samples(&calls, &others, "calls_total").await.len(), 2);
}

#[tokio::test]
async fn outcomes_beyond_the_limit_are_counted_as_overflow() {
    let calls = Arc::new(CallMetrics::new(SERIES_LIMITS));
    let all = view(1, vec![class("A", SERIES_LIMITS.methods, 1)]);
    let methods = all.class("A").unwrap().methods.clone();
    let mut sent = 0;
    for code in [None]
        .into_iter()
        .chain(Code::ALL.iter().copied().map(Some))
    {
        for source in 0..SOURCES_MAX {
            for method in &methods {
                calls.record(&all, "A", &method.name, source, code, Duration::ZERO);
                sent += 1;
            }
        }
    }
    let series = samples(&calls, &all, "calls_total").await;
    let own = series
        .keys()
        .filter(|labels| labels.starts_with(r#"class="A""#))
        .count();
    assert_eq!(own, SERIES_LIMITS.series - SOURCES_MAX * OUTCOMES);
    assert!(series.len() <= SERIES_LIMITS.series, "{}", series.len());
    assert_eq!(
        series.values().sum::<u64>(),
        sent,
        "every call is counted once"
    );
}

#[tokio::test]
async fn sizes_of_classes_beyond_the_limit_are_counted_as_overflow() {
    let calls = Arc::new(CallMetrics::new(SERIES_LIMITS));
    let classes = (0..=SERIES_LIMITS.classes)
        .map(|at| class(&format!("C{at}"), 0, 1))
        .collect();
    let all = view(1, classes);
    for class in all.classes.iter() {
        calls.record_size(&all, &class.name, 1 << 20);
    }
    let series = samples(&calls, &all, "sizes_count").await;
    assert_eq!(series.len(), SERIES_LIMITS.classes + 1);
    assert_eq!(series[r#"class="_other""#], 1);
}

#[test]
fn recent_calls_are_listed_by_method_with_their_errors() {
    let calls = CallMetrics::new(SERIES_LIMITS);
    let view = view(
        1,
        vec![
            class("A", 2, 1),
            Class {
                id: ClassId(2),
                ..class("B", 1, 1)
            },
        ],
    );
    record(&calls, &view, "A", "m0001");
    calls.record(
        &view,
        "A",
        "m0001",
        1,
        Some(Code::Trap),
        Duration::from_secs(1),
    );
    record(&calls, &view, "B", "m0000");
    let methods = calls.recent_calls(&view, "A").methods;
    assert_eq!(
        methods
            .iter()
            .map(|method| method.method.as_str())
            .collect::<Vec<_>>(),
        ["m0001"]
    );
    // both calls can be in different intervals
    let intervals = &methods[0].intervals;
    let counts = intervals
        .iter()
        .flat_map(|interval| &interval.durations)
        .map(|duration| duration.count);
    assert_eq!(counts.sum::<u64>(), 2);
    let errors: Vec<_> = intervals
        .iter()
        .flat_map(|interval| &interval.errors)
        .collect();
    assert_eq!(
        (errors.len(), errors[0].code(), errors[0].count),
        (1, Code::Trap, 1)
    );
    assert!(calls.recent_calls(&view, "Unknown").methods.is_empty());
}
