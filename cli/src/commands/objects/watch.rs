//! `oprc watch`: prints the events of an object or a class. After an interruption it resumes after
//! the last event.

use std::cell::RefCell;
use std::collections::HashMap;

use clap::Args;
use oprc_types::id::{FieldKey, ObjectId};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::arguments::address::Address;
use crate::client::{Client, Event, follow_events, parse_json};
use crate::failure::{Failure, Result};
use crate::terminal::output;

/// `oprc watch`.
#[derive(Debug, Args)]
pub(crate) struct WatchArgs {
    /// An object, or a class for all its objects
    #[arg(value_name = "CLASS[/ID]")]
    pub(crate) address: Address,
    /// Only objects of the class whose ids begin with this
    #[arg(long, value_name = "PREFIX")]
    pub(crate) prefix: Option<ObjectId>,
    /// Only events that change a field whose key begins with this
    #[arg(long, value_name = "PREFIX")]
    pub(crate) keys: Option<FieldKey>,
    /// Continue after the event with this id; `oldest` begins with the oldest stored event
    #[arg(long, value_name = "ID")]
    pub(crate) since: Option<String>,
    /// Show the values of the changed fields
    #[arg(long)]
    pub(crate) values: bool,
    /// Exit after this number of events
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: Option<u64>,
}

pub(crate) async fn run(client: &Client, args: WatchArgs) -> Result<()> {
    if args.prefix.is_some() && args.address.object.is_some() {
        let usage = "--prefix selects objects of a class, not of a single object";
        return Err(Failure::usage(usage));
    }
    let last_id = RefCell::new(args.since);
    let mut printed = 0;
    let request = |_| {
        client
            .get(&args.address.path(&["events"]))
            .query("prefix", &args.prefix)
            .query("keys", &args.keys)
            .query("since", &*last_id.borrow())
            .switch("values", args.values)
    };
    let receive = |event: Event| {
        if !event.data.is_empty() {
            print(client, &event)?;
            printed += u64::from(event.name != "gap");
        }
        last_id.replace(event.id.or(last_id.take()));
        Ok(args.limit == Some(printed))
    };
    let on_open = || client.note(&format!("watching {}", args.address));
    follow_events(request, on_open, "resuming", receive).await
}

fn print(client: &Client, event: &Event) -> Result<()> {
    if client.prints_json {
        // one document per line, on a terminal, too
        return output::exact_line(&event.data);
    }
    if event.name == "gap" {
        let gap: Value = parse_json(event.data.as_bytes())?;
        let reason = gap["reason"].as_str().unwrap_or_default();
        return output::line(&format!("(events are missing here: {reason})"));
    }
    output::line(&parse_json::<ObjectEvent<'_>>(event.data.as_bytes())?.line())
}

/// The members of an event that are printed. The gateway has no type to share, because it writes
/// events directly as text.
#[derive(Deserialize)]
struct ObjectEvent<'a> {
    class: String,
    object: String,
    version: u64,
    incarnation: u64,
    action: String,
    changes: Vec<Change>,
    #[serde(default)]
    unlisted: u64,
    task: Option<Task>,
    #[serde(borrow)]
    values: Option<Values<'a>>,
    #[serde(borrow)]
    emitted: Vec<Emitted<'a>>,
}

/// The values of the changed fields, and the version that they are from.
#[derive(Deserialize)]
struct Values<'a> {
    /// 0 if the object no longer exists.
    version: u64,
    incarnation: u64,
    #[serde(borrow)]
    fields: HashMap<String, &'a RawValue>,
}

#[derive(Deserialize)]
struct Task {
    key: String,
    attempt: u32,
}

#[derive(Deserialize)]
struct Change {
    key: String,
    action: String,
}

#[derive(Deserialize)]
struct Emitted<'a> {
    topic: String,
    #[serde(borrow)]
    payload: &'a RawValue,
}

impl ObjectEvent<'_> {
    /// One line, such as `Counter/alice 3 update +new ~changed -gone topic={"a":1}`, or with values
    /// `Counter/alice 3 update ~count=5`.
    fn line(&self) -> String {
        let mut words = vec![format!("{}/{} {}", self.class, self.object, self.version)];
        let values = self.values.as_ref();
        if self.action != "none" {
            words.push(self.action.clone());
        }
        if let Some(Task { key, attempt }) = &self.task {
            words.push(format!("task {key} (attempt {attempt})"));
        }
        words.extend(self.changes.iter().map(|change| {
            let mark = match change.action.as_str() {
                "create" => '+',
                "delete" => '-',
                _ => '~',
            };
            let value = values.and_then(|values| values.fields.get(&change.key));
            let value = value.map_or_else(String::new, |value| format!("={}", value.get()));
            format!("{mark}{}{value}", change.key)
        }));
        if self.unlisted > 0 {
            words.push(format!("and {} more", self.unlisted));
        }
        for Emitted { topic, payload } in &self.emitted {
            words.push(format!("{topic}={payload}"));
        }
        words.extend(values.and_then(|values| self.note_on(values)));
        words.join(" ")
    }

    /// Describes values that are not those of this event.
    fn note_on(&self, values: &Values<'_>) -> Option<String> {
        let is_same = values.version == self.version && values.incarnation == self.incarnation;
        match values.version {
            _ if is_same || self.action == "delete" => None,
            0 => Some("(deleted since)".to_owned()),
            version => Some(format!("(values of version {version})")),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn event_is_one_line() {
        let line = |text: &str| {
            serde_json::from_str::<ObjectEvent<'_>>(text)
                .unwrap()
                .line()
        };
        let text = r#"{"id":"X","class":"C","object":"o","version":3,"incarnation":1,"action":"update","changes":[
            {"key":"a","action":"create"},{"key":"b","action":"update"},{"key":"c","action":"delete"}],"unlisted":2,
            "emitted":[{"topic":"t","payload":{"x": 1}}]}"#;
        assert_eq!(line(text), "C/o 3 update +a ~b -c and 2 more t={\"x\": 1}");
        let text = r#"{"class":"C","object":"o","version":0,"incarnation":0,"action":"none","changes":[],"emitted":[{"topic":"t","payload":1}]}"#;
        assert_eq!(line(text), "C/o 0 t=1");
        let output = text.replacen('{', r#"{"task":{"key":"job","attempt":2},"#, 1);
        assert_eq!(line(&output), "C/o 0 task job (attempt 2) t=1");
    }

    #[test]
    fn values_of_another_version_are_marked() {
        let line = |action: &str, values: &str| {
            let text = format!(
                r#"{{"class":"C","object":"o","version":3,"incarnation":1,"action":"{action}","changes":[
                {{"key":"a","action":"update"}},{{"key":"b","action":"delete"}}],"values":{values},"emitted":[]}}"#
            );
            serde_json::from_str::<ObjectEvent<'_>>(&text)
                .unwrap()
                .line()
        };
        let values = |version, incarnation| {
            format!(
                r#"{{"version":{version},"incarnation":{incarnation},"fields":{{"a":{{"$text":"x"}}}}}}"#
            )
        };
        assert_eq!(
            line("update", &values(3, 1)),
            r#"C/o 3 update ~a={"$text":"x"} -b"#
        );
        assert_eq!(
            line("update", &values(4, 1)),
            r#"C/o 3 update ~a={"$text":"x"} -b (values of version 4)"#
        );
        assert_eq!(
            line("update", &values(3, 9)),
            r#"C/o 3 update ~a={"$text":"x"} -b (values of version 3)"#
        );
        let deleted = r#"{"version":0,"incarnation":0,"fields":{}}"#;
        assert_eq!(
            line("update", deleted),
            "C/o 3 update ~a -b (deleted since)"
        );
        assert_eq!(line("delete", deleted), "C/o 3 delete ~a -b");
    }
}
