//! `oprc watch`: prints the events of an object or a class. After an interruption it resumes after the last
//! event.

use std::collections::HashMap;
use std::time::Duration;

use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::time::sleep;

use crate::args::{Format, WatchArgs};
use crate::client::{Client, Event, StreamEnd};
use crate::failure::Failure;
use crate::message;
use crate::output;

/// Pause before a reconnection.
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

pub(crate) async fn run(args: WatchArgs) -> Result<(), Failure> {
    if args.prefix.is_some() && args.address.object.is_some() {
        return Err(Failure::Usage(
            "--prefix selects objects of a class, not of a single object".into(),
        ));
    }
    let client = Client::for_streams(&args.client)?;
    let mut position = Position {
        last_id: args.since.clone(),
        left: args.limit,
    };
    let mut was_connected = false;
    loop {
        match follow(&client, &args, &mut position, &mut was_connected).await {
            Ok(StreamEnd::Complete) => return Ok(()),
            Ok(StreamEnd::Interrupted(reason)) => message::print(&format!("{reason}; resuming")),
            Err(failure) if was_connected && failure.is_transient() => {
                message::print(&format!("{failure}; trying again"));
            }
            Err(failure) => return Err(failure),
        }
        sleep(RECONNECT_PAUSE).await;
    }
}

struct Position {
    /// Id of the last event, to resume after it.
    last_id: Option<String>,
    /// Number of events until the command exits.
    left: Option<u64>,
}

impl Position {
    /// Advances past an event. Returns whether it was the last one to print.
    fn advance(&mut self, event: Event) -> bool {
        self.last_id = event.id.or(self.last_id.take());
        if event.data.is_empty() || event.name == "gap" {
            return false;
        }
        self.left = self.left.map(|left| left - 1);
        self.left == Some(0)
    }
}

/// Prints the events of one connection.
async fn follow(
    client: &Client,
    args: &WatchArgs,
    position: &mut Position,
    was_connected: &mut bool,
) -> Result<StreamEnd, Failure> {
    let class = args.address.class.as_str();
    let path = match &args.address.object {
        Some(object) => vec!["classes", class, "objects", object.as_str(), "events"],
        None => vec!["classes", class, "events"],
    };
    let since = position.last_id.clone();
    let mut query = Vec::new();
    query.extend(
        args.prefix
            .as_ref()
            .map(|prefix| ("prefix", prefix.as_str())),
    );
    query.extend(args.keys.as_ref().map(|keys| ("keys", keys.as_str())));
    query.extend(since.as_deref().map(|since| ("since", since)));
    query.extend(args.values.then_some(("values", "true")));
    let on_open = || {
        if !std::mem::replace(was_connected, true) && args.client.output == Format::Table {
            message::print(&format!("watching {}", args.address));
        }
    };
    let receive = |event: Event| {
        if !event.data.is_empty() {
            print(client, args.client.output, &event)?;
        }
        Ok(position.advance(event))
    };
    client.follow(&path, &query, on_open, receive).await
}

fn print(client: &Client, format: Format, event: &Event) -> Result<(), Failure> {
    match (format, event.name.as_str()) {
        // one document per line, on a terminal, too
        (Format::Json, _) => output::exact_line(&event.data),
        (Format::Table, "gap") => {
            let gap: Gap = client.parse(event.data.as_bytes())?;
            output::line(&format!("(events are missing here: {})", gap.reason))
        }
        (Format::Table, _) => {
            let change: ObjectEvent<'_> = client.parse_borrowed(&event.data)?;
            output::line(&change.line())
        }
    }
}

#[derive(Deserialize)]
struct Gap {
    reason: String,
}

/// The members of an event that are printed.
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
        let mut words = vec![
            format!("{}/{}", self.class, self.object),
            self.version.to_string(),
        ];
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
            let value = self
                .values
                .as_ref()
                .and_then(|values| values.fields.get(&change.key));
            let value = value.map_or_else(String::new, |value| format!("={}", value.get()));
            format!("{mark}{}{value}", change.key)
        }));
        if self.unlisted > 0 {
            words.push(format!("and {} more", self.unlisted));
        }
        words.extend(
            self.emitted
                .iter()
                .map(|emitted| format!("{}={}", emitted.topic, emitted.payload.get())),
        );
        words.extend(self.values.as_ref().and_then(|values| self.note_on(values)));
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
