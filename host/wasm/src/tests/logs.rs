//! The output of guests in the log of the process.

use std::fmt::Write as _;
use std::sync::{Arc, Mutex};

use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

use super::{json, run, types};

/// Collects the log events of guests as text.
#[derive(Clone, Default)]
pub(super) struct CollectedEvents(pub(super) Arc<Mutex<Vec<String>>>);

struct Text(String);

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        write!(self.0, "{}={value:?} ", field.name()).unwrap();
    }
}

impl Subscriber for CollectedEvents {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == "guest"
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut text = Text(format!("{} ", event.metadata().level()));
        event.record(&mut text);
        self.0.lock().unwrap().push(text.0.trim_end().to_owned());
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// Returns the log lines of one call.
async fn log_lines(method: &str, body: &str) -> Vec<String> {
    let (_fixture, component) = types().await;
    let events = CollectedEvents::default();
    let _guard = tracing::subscriber::set_default(events.clone());
    drop(run(&component, json(method, body)).await);
    events.0.lock().unwrap().clone()
}

fn line(level: &str, stream: &str, method: &str, text: &str) -> String {
    format!(
        "{level} message={text} class=\"Bench\" object=\"object\" method=\"{method}\" invocation=\"invocation-1\" \
         stream=\"{stream}\""
    )
}

#[tokio::test]
async fn each_line_has_its_turn() {
    let lines = log_lines("say", "[\"one\\ntwo\",\"three\"]").await;
    let expected = [
        ("INFO", "stdout", "one"),
        ("INFO", "stdout", "two"),
        ("WARN", "stderr", "three"),
    ];
    assert_eq!(
        lines,
        expected.map(|(level, stream, text)| line(level, stream, "say", text))
    );
}

#[tokio::test]
async fn panic_message_is_logged() {
    let lines = log_lines("panic-with", "[\"oh no\"]").await;
    assert!(
        lines
            .iter()
            .any(|line| line.contains("oh no") && line.starts_with("WARN")),
        "{lines:?}"
    );
}

#[tokio::test]
async fn output_past_the_limit_is_dropped() {
    let text = "x".repeat(100_000);
    let lines = log_lines("say", &format!("[\"{text}\",\"\"]")).await;
    let written: usize = lines.iter().map(|line| line.matches('x').count()).sum();
    assert!((64 * 1024..66 * 1024).contains(&written), "{written}");
    assert!(
        lines.iter().all(|line| line.len() < 4_400),
        "long lines are split"
    );
    assert!(lines.last().unwrap().contains("the rest is dropped"));
}
