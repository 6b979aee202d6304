//! `oprc logs`: prints the output of a class's methods. `--follow` reconnects after an interruption and says
//! that lines may be missing.

use std::time::Duration;

use oprc_types::id::ClassName;
use serde::Deserialize;
use tokio::time::sleep;

use crate::args::{Format, LogsArgs};
use crate::client::{Client, Event, StreamEnd};
use crate::failure::Failure;
use crate::message;
use crate::output;

/// Pause before a reconnection.
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

pub(crate) async fn run(args: LogsArgs) -> Result<(), Failure> {
    if args.follow {
        follow(&args, |line| Some(line.shown(None))).await
    } else {
        read(&args).await
    }
}

async fn read(args: &LogsArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let tail = args.tail.to_string();
    let response = client.get(&path(args), &query(args, &tail)).await?;
    if args.client.output == Format::Json {
        return output::json_text(&response.body);
    }
    let lines: Lines = client.parse(&response.body)?;
    for line in &lines.items {
        output::line(&line.shown(None))?;
    }
    if !lines.missing.is_empty() {
        message::print(&format!(
            "no response from these hosts: {}",
            lines.missing.join(", ")
        ));
    }
    Ok(())
}

/// Prints lines as they arrive. Unless the format is JSON, `text` returns what to print for a line, if anything.
pub(super) async fn follow(
    args: &LogsArgs,
    text: impl Fn(&Line) -> Option<String>,
) -> Result<(), Failure> {
    let client = Client::for_streams(&args.client)?;
    let mut tail = args.tail.to_string();
    let mut was_connected = false;
    loop {
        let receive = |event| show(&client, args.client.output, &event, &text).map(|()| false);
        match client
            .follow(
                &path(args),
                &query(args, &tail),
                || was_connected = true,
                receive,
            )
            .await
        {
            Ok(StreamEnd::Complete) => return Ok(()),
            Ok(StreamEnd::Interrupted(reason)) => {
                message::print(&format!(
                    "{reason}; reconnecting, lines may be missing here"
                ));
            }
            Err(failure) if was_connected && failure.is_transient() => {
                message::print(&format!("{failure}; trying again"));
            }
            Err(failure) => return Err(failure),
        }
        "0".clone_into(&mut tail); // the recent lines were printed already
        sleep(RECONNECT_PAUSE).await;
    }
}

fn show(
    client: &Client,
    format: Format,
    event: &Event,
    text: impl Fn(&Line) -> Option<String>,
) -> Result<(), Failure> {
    if event.data.is_empty() {
        return Ok(());
    }
    match (format, event.name.as_str()) {
        // one document per line, on a terminal, too
        (Format::Json, _) => output::exact_line(&event.data),
        (Format::Table, "gap") => output::line(
            "(lines are missing here: they were printed faster than they could be sent)",
        ),
        (Format::Table, _) => {
            let line: Line = client.parse(event.data.as_bytes())?;
            text(&line).map_or(Ok(()), |text| output::line(&text))
        }
    }
}

fn path(args: &LogsArgs) -> [&str; 3] {
    ["classes", args.class.as_str(), "logs"]
}

fn query<'a>(args: &'a LogsArgs, tail: &'a str) -> Vec<(&'a str, &'a str)> {
    let object = args
        .object
        .as_ref()
        .map(|object| ("object", object.as_str()));
    std::iter::once(("tail", tail)).chain(object).collect()
}

#[derive(Deserialize)]
struct Lines {
    items: Vec<Line>,
    missing: Vec<String>,
}

#[derive(Deserialize)]
pub(super) struct Line {
    time_us: u64,
    #[serde(default)]
    object: Option<String>,
    method: String,
    invocation: String,
    stream: String,
    #[serde(rename = "line")]
    text: String,
    #[serde(default)]
    backtrace: String,
}

impl Line {
    /// Whether the host reports in this line why the invocation has failed.
    pub(super) fn is_failure_of(&self, invocation: &str) -> bool {
        self.stream == "host" && self.invocation == invocation
    }

    /// `14:03:07.123456 alice.increment stderr: text`, in UTC, and the stack of a failure below. `class` precedes the object.
    pub(super) fn shown(&self, class: Option<&ClassName>) -> String {
        let Self {
            object,
            method,
            stream,
            text,
            ..
        } = self;
        let of = object
            .as_ref()
            .map_or_else(|| method.clone(), |object| format!("{object}.{method}"));
        let class = class.map(|class| format!("{class}/")).unwrap_or_default();
        let (time, stack) = (
            time_of_day(self.time_us),
            output::lines_below(&self.backtrace),
        );
        let text = text.replace('\n', "\n  ");
        format!("{time} {class}{of} {stream}: {text}{stack}")
    }
}

fn time_of_day(us: u64) -> String {
    let seconds = us / 1_000_000 % 86_400;
    format!(
        "{:02}:{:02}:{:02}.{:06}",
        seconds / 3_600,
        seconds / 60 % 60,
        seconds % 60,
        us % 1_000_000
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn line_has_time_origin_and_text() {
        let shown = |text: &str| serde_json::from_str::<Line>(text).unwrap().shown(None);
        let of_object = r#"{"time_us":1764165787123456,"node":"1","class":"C","object":"alice","method":"say","invocation":"i",
            "stream":"stdout","line":"a\tb"}"#;
        assert_eq!(shown(of_object), "14:03:07.123456 alice.say stdout: a\tb");
        let of_function = r#"{"time_us":0,"method":"f","invocation":"i","stream":"stderr","line":"x","trace_id":"t"}"#;
        assert_eq!(shown(of_function), "00:00:00.000000 f stderr: x");
        let failure = r#"{"time_us":0,"method":"f","invocation":"i","stream":"host","line":"x","backtrace":"a\nb"}"#;
        assert_eq!(shown(failure), "00:00:00.000000 f host: x\n  a\n  b");
    }
}
