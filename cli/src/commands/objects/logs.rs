//! `oprc logs`: prints the output of a class's methods. `--follow` reconnects after an interruption
//! and says that lines may be missing.

use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use oprc_gateway::documents::{LogLineDocument, LogLineList};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::{LOG_TAIL_DEFAULT, LOG_TAIL_MAX};

use crate::arguments::address::{class_path, method_text};
use crate::client::{Client, Event, Request, follow_events, parse_json};
use crate::failure::Result;
use crate::quoting::lines_below;
use crate::terminal::{message, output};

/// `oprc logs`.
#[derive(Debug, Args)]
pub(crate) struct LogsArgs {
    /// The class
    pub(crate) class: ClassName,
    /// Only the output of this object's methods
    #[arg(long, value_name = "ID")]
    pub(crate) object: Option<ObjectId>,
    /// Number of recent lines to begin with
    #[arg(long, value_name = "N", default_value_t = LOG_TAIL_DEFAULT as u32, value_parser = clap::value_parser!(u32).range(0..=LOG_TAIL_MAX as i64))]
    pub(crate) tail: u32,
    /// Keep printing new lines
    #[arg(long, short)]
    pub(crate) follow: bool,
}

pub(crate) async fn run(client: &Client, args: LogsArgs) -> Result<()> {
    if args.follow {
        return follow(client, &args, |line| Some(shown(line, None))).await;
    }
    let lines: LogLineList = args.request(client, args.tail).read().await?;
    if client.prints_json {
        return output::json(&lines);
    }
    for line in &lines.items {
        output::line(&shown(line, None))?;
    }
    if !lines.missing.is_empty() {
        let hosts = lines.missing.join(", ");
        message::print(&format!("no response from these hosts: {hosts}"));
    }
    Ok(())
}

/// Prints lines as they arrive. Unless the format is JSON, `text` returns what to print for a line,
/// if anything.
pub(crate) async fn follow(
    client: &Client,
    args: &LogsArgs,
    text: impl Fn(&LogLineDocument) -> Option<String>,
) -> Result<()> {
    // After an interruption, the recent lines have been printed already.
    let request = |was_open| args.request(client, if was_open { 0 } else { args.tail });
    let gap = "(lines are missing here: they were printed faster than they could be sent)";
    let print = |event: Event| match event.name.as_str() {
        _ if event.data.is_empty() => Ok(()),
        // one document per line, on a terminal, too
        _ if client.prints_json => output::exact_line(&event.data),
        "gap" => output::line(gap),
        _ => text(&parse_json(event.data.as_bytes())?).map_or(Ok(()), |text| output::line(&text)),
    };
    let receive = |event| print(event).map(|()| false);
    let consequence = "reconnecting, lines may be missing here";
    follow_events(request, || (), consequence, receive).await
}

impl LogsArgs {
    /// The last `tail` lines of all objects of a class.
    pub(crate) fn of_class(class: &ClassName, tail: u32) -> Self {
        Self {
            class: class.clone(),
            object: None,
            tail,
            follow: false,
        }
    }

    fn request<'c>(&self, client: &'c Client, tail: u32) -> Request<'c> {
        let request = client.get(&class_path(&self.class, &["logs"]));
        request.query("tail", [tail]).query("object", &self.object)
    }
}

/// `14:03:07.123456 alice.increment stderr: text`, in UTC. A failure has the id that an end user
/// gets, and its stack below. `class` precedes the object.
pub(crate) fn shown(line: &LogLineDocument, class: Option<&ClassName>) -> String {
    let of_day = UNIX_EPOCH + Duration::from_micros(line.time_us % 86_400_000_000);
    let time = humantime::format_rfc3339_micros(of_day).to_string();
    let time = time.trim_start_matches("1970-01-01T").trim_end_matches('Z');
    let class = class.map(|class| format!("{class}/")).unwrap_or_default();
    let of = method_text(line.object.as_deref(), &line.method);
    let text = line.text.replace('\n', "\n  ");
    let stack = lines_below(line.backtrace.as_deref().unwrap_or_default());
    let id = match line.stream.as_str() {
        "host" => format!(" (id {})", line.invocation),
        _ => String::new(),
    };
    format!("{time} {class}{of} {}: {text}{id}{stack}", line.stream)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn line_has_time_origin_and_text() {
        let shown = |text: &str| shown(&serde_json::from_str(text).unwrap(), None);
        let of_object = r#"{"time_us":1764165787123456,"host":"1","class":"C","object":"alice","method":"say","invocation":"i",
            "stream":"stdout","line":"a\tb"}"#;
        assert_eq!(shown(of_object), "14:03:07.123456 alice.say stdout: a\tb");
        let of_function = r#"{"time_us":0,"host":"1","class":"C","method":"f","invocation":"i","stream":"stderr","line":"x","trace_id":"t"}"#;
        assert_eq!(shown(of_function), "00:00:00.000000 f stderr: x");
        let failure = r#"{"time_us":0,"host":"1","class":"C","method":"f","invocation":"i","stream":"host","line":"x","backtrace":"a\nb"}"#;
        assert_eq!(shown(failure), "00:00:00.000000 f host: x (id i)\n  a\n  b");
    }
}
