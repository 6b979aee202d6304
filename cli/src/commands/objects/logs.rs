//! `oprc logs`: prints the output of a class or of a project. `--follow` reconnects after an
//! interruption and says that lines may be missing.

use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use futures::future::try_join_all;
use oprc_gateway::documents::{LogLineDocument, LogLineList};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::{LOG_TAIL_DEFAULT, LOG_TAIL_MAX};

use crate::arguments::address::{class_path, method_text};
use crate::client::{Client, Event, Request, follow_events, parse_json};
use crate::commands::project_classes::project_classes;
use crate::failure::{Failure, Result};
use crate::quoting::lines_below;
use crate::terminal::output;

/// `oprc logs`.
#[derive(Debug, Args)]
pub(crate) struct LogsArgs {
    /// The class [default: the classes of oprc.toml in the current directory, or else all]
    class: Option<ClassName>,
    /// Only the output of this object's methods
    #[arg(long, value_name = "ID", requires = "class")]
    object: Option<ObjectId>,
    /// Number of recent lines to begin with
    #[arg(long, value_name = "N", default_value_t = LOG_TAIL_DEFAULT as u32, value_parser = clap::value_parser!(u32).range(0..=LOG_TAIL_MAX as i64))]
    tail: u32,
    /// Keep printing new lines
    #[arg(long, short)]
    follow: bool,
}

/// The last `tail` lines of a class, or of one of its objects.
pub(crate) struct LogSource<'a> {
    class: &'a ClassName,
    object: Option<&'a ObjectId>,
    tail: u32,
}

pub(crate) async fn run(client: &Client, args: LogsArgs) -> Result<()> {
    let classes = match &args.class {
        Some(class) => vec![class.clone()],
        None => project_classes(client).await?,
    };
    let source = |class, tail| LogSource {
        class,
        object: args.object.as_ref(),
        tail,
    };
    let has_class = args.class.is_none();

    let lists = read_lists(client, classes.iter().map(|it| source(it, args.tail))).await?;
    let recent = merge(&lists, args.tail as usize);
    if client.prints_json && !args.follow {
        return output::json(&recent);
    }
    print(client, &recent, has_class)?;
    if !args.follow {
        return Ok(());
    }

    // Each stream also begins with recent lines, so that none is lost since the list was read.
    let overlap = if args.tail == 0 {
        0
    } else {
        LOG_TAIL_MAX as u32
    };
    let streams = classes.iter().zip(&lists).map(|(class, list)| {
        let new_text =
            move |line: &LogLineDocument| is_after(line, list).then(|| shown(line, has_class));
        follow(client, source(class, overlap), new_text)
    });
    try_join_all(streams).await.map(drop)
}

/// Reads a list for each source.
pub(crate) async fn read_lists(
    client: &Client,
    sources: impl Iterator<Item = LogSource<'_>>,
) -> Result<Vec<LogLineList>> {
    let mut lists = Vec::new();
    for source in sources {
        lists.push(source.request(client, source.tail).read().await?);
    }
    Ok(lists)
}

/// Prints lines as a stream does: as text, or as a document each.
pub(crate) fn print(client: &Client, lines: &LogLineList, has_class: bool) -> Result<()> {
    for line in &lines.items {
        if client.prints_json {
            output::exact_line(&serde_json::to_string(line).map_err(Failure::unexpected)?)?;
        } else {
            output::line(&shown(line, has_class))?;
        }
    }
    if !lines.missing.is_empty() {
        let hosts = lines.missing.join(", ");
        client.note(&format!("no response from these hosts: {hosts}"));
    }
    Ok(())
}

/// The newest `count` lines of several classes, oldest first.
pub(crate) fn merge(lists: &[LogLineList], count: usize) -> LogLineList {
    let mut items: Vec<_> = lists.iter().flat_map(|list| list.items.clone()).collect();
    items.sort_by_key(|line| line.time_us);
    let missing: BTreeSet<_> = lists.iter().flat_map(|list| &list.missing).collect();
    LogLineList {
        items: items.split_off(items.len().saturating_sub(count)),
        missing: missing.into_iter().cloned().collect(),
    }
}

/// Whether a line is newer than the list of its class. Clocks differ, so it is compared with the
/// last line of its own host. The lines of a host without one were too old for the list.
fn is_after(line: &LogLineDocument, list: &LogLineList) -> bool {
    let newest = list.items.iter().rfind(|listed| listed.host == line.host);
    newest
        .or(list.items.first())
        .is_none_or(|listed| line.time_us > listed.time_us)
}

/// Prints lines as they arrive. `text` returns the text of a line, or `None` to leave it out.
pub(crate) async fn follow(
    client: &Client,
    source: LogSource<'_>,
    text: impl Fn(&LogLineDocument) -> Option<String>,
) -> Result<()> {
    // After an interruption, the recent lines have been printed already.
    let request = |was_open| source.request(client, if was_open { 0 } else { source.tail });
    let gap = "(lines are missing here: they were printed faster than they could be sent)";
    let receive = |event: Event| {
        let shown = match event.name.as_str() {
            _ if event.data.is_empty() => None,
            "gap" => Some(gap.to_owned()),
            _ => text(&parse_json(event.data.as_bytes())?),
        };
        match shown {
            // one document per line, on a terminal, too
            Some(_) if client.prints_json => output::exact_line(&event.data)?,
            Some(text) => output::line(&text)?,
            None => {}
        }
        Ok(false)
    };
    let consequence = "reconnecting, lines may be missing here";
    follow_events(request, || (), consequence, receive).await
}

impl<'a> LogSource<'a> {
    /// The last `tail` lines of all objects of a class.
    pub(crate) fn of_class(class: &'a ClassName, tail: u32) -> Self {
        Self {
            class,
            object: None,
            tail,
        }
    }

    fn request<'c>(&self, client: &'c Client, tail: u32) -> Request<'c> {
        let request = client.get(&class_path(self.class, &["logs"]));
        request.query("tail", [tail]).query("object", self.object)
    }
}

/// `14:03:07.123456 alice.increment stderr: text`, in UTC. A failure has the id that an end user
/// gets, and its stack below. With `has_class`, the class precedes the object.
pub(crate) fn shown(line: &LogLineDocument, has_class: bool) -> String {
    let of_day = UNIX_EPOCH + Duration::from_micros(line.time_us % 86_400_000_000);
    let time = humantime::format_rfc3339_micros(of_day).to_string();
    let time = time.trim_start_matches("1970-01-01T").trim_end_matches('Z');
    let class = has_class.then(|| format!("{}/", line.class));
    let class = class.unwrap_or_default();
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
        let shown = |text: &str| shown(&serde_json::from_str(text).unwrap(), false);
        let of_object = r#"{"time_us":1764165787123456,"host":"1","class":"C","object":"alice","method":"say","invocation":"i",
            "stream":"stdout","line":"a\tb"}"#;
        assert_eq!(shown(of_object), "14:03:07.123456 alice.say stdout: a\tb");
        let of_function = r#"{"time_us":0,"host":"1","class":"C","method":"f","invocation":"i","stream":"stderr","line":"x","trace_id":"t"}"#;
        assert_eq!(shown(of_function), "00:00:00.000000 f stderr: x");
        let failure = r#"{"time_us":0,"host":"1","class":"C","method":"f","invocation":"i","stream":"host","line":"x","backtrace":"a\nb"}"#;
        assert_eq!(shown(failure), "00:00:00.000000 f host: x (id i)\n  a\n  b");
    }

    fn line(host: &str, time_us: u64) -> LogLineDocument {
        let line = serde_json::json!({
            "time_us": time_us, "host": host, "class": "C", "method": "f", "invocation": "i",
            "stream": "stdout", "line": "x",
        });
        serde_json::from_value(line).unwrap()
    }

    #[test]
    fn stream_continues_a_list_although_clocks_differ() {
        let list = LogLineList {
            items: vec![line("slow", 10), line("fast", 50)],
            missing: Vec::new(),
        };
        let streamed = [
            ("slow", 10),
            ("slow", 11),
            ("fast", 50),
            ("idle", 3),
            ("idle", 60),
        ];
        let are_new = streamed.map(|(host, time_us)| is_after(&line(host, time_us), &list));
        assert_eq!(are_new, [false, true, false, false, true]);
    }
}
