//! A log line in the format of the API.

use oprc_types::id::{ClassName, NodeId};
use oprc_types::wire::{LogLine, LogPage};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A line that a guest printed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = LogLine)]
pub struct LogLineDocument {
    /// The time on the host's clock, in microseconds since the Unix epoch.
    pub time_us: u64,
    /// The host.
    pub host: String,
    pub class: String,
    /// The id of the object, or of a task's owner; absent for another function.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object: Option<String>,
    /// The method or function.
    pub method: String,
    /// The invocation id.
    pub invocation: String,
    /// `host` if the line is the reason why the call failed.
    #[schema(pattern = "^(stdout|stderr|host)$")]
    pub stream: String,
    /// Absent if the call was not traced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace_id: Option<String>,
    /// The text without the line break.
    #[serde(rename = "line")]
    pub text: String,
    /// The stack of a trap or an exception, in a line of the stream `host`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backtrace: Option<String>,
}

impl LogLineDocument {
    pub(super) fn new(class: &ClassName, host: NodeId, line: LogLine) -> Self {
        let nonempty = |text: String| Some(text).filter(|text| !text.is_empty());
        Self {
            time_us: line.time_us,
            host: host.to_string(),
            class: class.as_str().to_owned(),
            stream: line.stream().as_str().to_owned(),
            object: nonempty(line.object),
            method: line.method,
            invocation: line.invocation,
            trace_id: nonempty(line.trace),
            text: line.text,
            backtrace: nonempty(line.backtrace),
        }
    }
}

/// The newest `count` lines of all hosts, oldest first. Lines of one host keep their order.
pub(super) fn merge_newest(
    class: &ClassName,
    pages: Vec<(NodeId, LogPage)>,
    count: usize,
) -> Vec<LogLineDocument> {
    let mut lines = Vec::new();
    for (host, page) in pages {
        lines.extend(
            page.items
                .into_iter()
                .map(|line| LogLineDocument::new(class, host, line)),
        );
    }
    lines.sort_by_key(|line| line.time_us);
    lines.split_off(lines.len().saturating_sub(count))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn merge_returns_the_newest_lines_in_order() {
        let page = |times: &[u64]| {
            let line = |time_us: &u64| LogLine {
                time_us: *time_us,
                ..LogLine::default()
            };
            LogPage {
                items: times.iter().map(line).collect(),
                ..LogPage::default()
            }
        };
        let class = ClassName::parse("C").unwrap();
        let pages = vec![
            (NodeId(1), page(&[1, 4, 6])),
            (NodeId(2), page(&[2, 3, 7])),
            (NodeId(3), page(&[])),
        ];
        let times = |count| -> Vec<u64> {
            merge_newest(&class, pages.clone(), count)
                .iter()
                .map(|line| line.time_us)
                .collect()
        };
        assert_eq!(times(9), [1, 2, 3, 4, 6, 7]);
        assert_eq!(times(2), [6, 7]);
        assert!(times(0).is_empty());
    }

    #[test]
    fn empty_members_are_omitted() {
        let class = ClassName::parse("C").unwrap();
        let line = LogLine {
            text: "x".into(),
            method: "f".into(),
            stream: 1,
            ..LogLine::default()
        };
        let text = serde_json::to_string(&LogLineDocument::new(&class, NodeId(1), line)).unwrap();
        assert_eq!(
            text,
            r#"{"time_us":0,"host":"0000000000000001","class":"C","method":"f","invocation":"","stream":"stderr","line":"x"}"#
        );
    }
}
