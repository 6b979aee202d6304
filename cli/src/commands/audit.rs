//! `oprc cluster audit`: prints the audit log, one record per line, the oldest first.

use std::time::{Duration, UNIX_EPOCH};

use oprc_types::clock::now_ms;
use oprc_types::limits::{PAGE_ITEMS_DEFAULT, PAGE_ITEMS_MAX};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use tokio::time::sleep;

use super::pagination::Page;
use crate::args::{AuditArgs, Format};
use crate::client::Client;
use crate::failure::Failure;
use crate::message;
use crate::output;

const PATH: [&str; 1] = ["audit"];
/// Pause between two requests for new records.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The last millisecond that has a date with four digits for the year.
const DATE_MS_MAX: u64 = 253_402_300_799_999;
/// Digits of a component's digest that are shown.
const DIGEST_DIGITS: usize = 12;

pub(crate) async fn run(args: AuditArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let mut printer = Printer {
        client: &client,
        format: args.client.output,
        last: args.after.unwrap_or(0),
    };
    if args.follow && args.after.is_none() {
        // records that the filters exclude need not be read again
        let newest = Page::collect(&client, &PATH, &[("order", "newest")], None, 1).await?;
        if let Some(item) = newest.items.first() {
            printer.last = printer.parse(item)?.number;
        }
    }
    let mut filters = Filters::new(&args);
    let shows_all = args.since.is_some() || args.after.is_some();
    match args
        .limit
        .or((!shows_all).then_some(PAGE_ITEMS_DEFAULT as u32))
    {
        // An export that continues must leave no gap.
        Some(limit) if args.after.is_some() => {
            let query = filters.query(None);
            let next = Page::collect(&client, &PATH, &query, None, limit as usize).await?;
            next.items.iter().try_for_each(|item| printer.print(item))?;
        }
        Some(limit) => {
            let query = filters.query(Some(("order", "newest")));
            let newest = Page::collect(&client, &PATH, &query, None, limit as usize).await?;
            newest
                .items
                .iter()
                .rev()
                .try_for_each(|item| printer.print(item))?;
        }
        None => printer.print_all(&filters).await?,
    }
    if !args.follow {
        return Ok(());
    }
    loop {
        sleep(POLL_INTERVAL).await;
        filters.after = Some(printer.last.to_string());
        match printer.print_all(&filters).await {
            Err(failure) if failure.is_transient() => {
                message::print(&format!("{failure}; trying again"));
            }
            result => result?,
        }
    }
}

/// The records to show.
struct Filters {
    class: Option<String>,
    caller: Option<String>,
    since_ms: Option<String>,
    after: Option<String>,
}

impl Filters {
    fn new(args: &AuditArgs) -> Self {
        let ms_ago = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Self {
            class: args.class.as_ref().map(|class| class.as_str().to_owned()),
            caller: args.by.clone(),
            since_ms: args
                .since
                .map(|time| now_ms().saturating_sub(ms_ago(time)).to_string()),
            after: args.after.map(|number| number.to_string()),
        }
    }

    /// The query parameters, with another one.
    fn query<'a>(&'a self, other: Option<(&'a str, &'a str)>) -> Vec<(&'a str, &'a str)> {
        let Self {
            class,
            caller,
            since_ms,
            after,
        } = self;
        let named = [
            ("class", class),
            ("caller", caller),
            ("since_ms", since_ms),
            ("after", after),
        ];
        let filters = named
            .into_iter()
            .filter_map(|(name, value)| Some((name, value.as_deref()?)));
        filters.chain(other).collect()
    }
}

struct Printer<'a> {
    client: &'a Client,
    format: Format,
    /// The highest number of a printed record.
    last: u64,
}

impl Printer<'_> {
    /// Prints all records page by page, the oldest first.
    async fn print_all(&mut self, filters: &Filters) -> Result<(), Failure> {
        let mut cursor = None;
        loop {
            let page = Page::collect(
                self.client,
                &PATH,
                &filters.query(None),
                cursor,
                PAGE_ITEMS_MAX,
            )
            .await?;
            page.items.iter().try_for_each(|item| self.print(item))?;
            cursor = page.next;
            if cursor.is_none() {
                return Ok(());
            }
        }
    }

    fn print(&mut self, item: &RawValue) -> Result<(), Failure> {
        let record = self.parse(item)?;
        self.last = self.last.max(record.number);
        match self.format {
            // one document per line, on a terminal, too
            Format::Json => output::exact_line(item.get()),
            Format::Table => output::line(&record.shown()),
        }
    }

    fn parse(&self, item: &RawValue) -> Result<Record, Failure> {
        self.client.parse(item.get().as_bytes())
    }
}

#[derive(Debug, Deserialize)]
struct Record {
    number: u64,
    at_ms: u64,
    caller: Option<String>,
    address: Option<String>,
    operation: String,
    class: Option<String>,
    object: Option<String>,
    key: Option<String>,
    host: Option<String>,
    version: Option<u64>,
    digest: Option<String>,
    #[serde(default)]
    details: Option<Map<String, Value>>,
}

impl Record {
    /// `12 2026-10-14T12:03:07Z key:ci deploy Counter version=3 digest=5f0c6a1be2d9 from 10.0.0.7:50412`, in UTC.
    fn shown(&self) -> String {
        let at = UNIX_EPOCH + Duration::from_millis(self.at_ms.min(DATE_MS_MAX));
        let mut words = vec![
            self.number.to_string(),
            humantime::format_rfc3339_seconds(at).to_string(),
        ];
        words.push(
            self.caller
                .clone()
                .unwrap_or_else(|| "(a client)".to_owned()),
        );
        words.push(self.operation.clone());
        words.extend(self.subject());
        words.extend(self.version.map(|version| format!("version={version}")));
        let short = |digest: &String| digest.chars().take(DIGEST_DIGITS).collect::<String>();
        words.extend(
            self.digest
                .as_ref()
                .map(|digest| format!("digest={}", short(digest))),
        );
        let details = self.details.iter().flatten();
        words.extend(details.map(|(name, value)| format!("{name}={}", plain(value))));
        words.extend(
            self.address
                .as_ref()
                .map(|address| format!("from {address}")),
        );
        words.join(" ")
    }

    fn subject(&self) -> Option<String> {
        match (&self.class, &self.object) {
            (Some(class), Some(object)) => Some(format!("{class}/{object}")),
            (Some(class), None) => Some(class.clone()),
            _ => self.key.clone().or_else(|| self.host.clone()),
        }
    }
}

/// A JSON value without quotes and brackets.
fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(plain).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use serde_json::json;

    #[test]
    fn record_is_one_line_with_subject_and_details() {
        let shown = |record: Value| serde_json::from_value::<Record>(record).unwrap().shown();
        let deployed = json!({
            "number": 12, "at_ms": 1_791_979_387_123_u64, "caller": "key:ci", "address": "10.0.0.7:50412",
            "gateway": "10.0.0.2:8080", "operation": "deploy-canary", "class": "Counter", "version": 3,
            "digest": "5f0c6a1be2d94c37", "details": { "percent": 10 },
        });
        assert_eq!(
            shown(deployed),
            "12 2026-10-14T12:03:07Z key:ci deploy-canary Counter version=3 digest=5f0c6a1be2d9 percent=10 \
             from 10.0.0.7:50412"
        );
        let created = json!({
            "number": 13, "at_ms": u64::MAX, "caller": null, "address": null, "gateway": null,
            "operation": "create-key", "key": "shop", "details": { "scopes": ["read", "invoke:Order"], "token": "oprc_1" },
        });
        assert_eq!(
            shown(created),
            "13 9999-12-31T23:59:59Z (a client) create-key shop scopes=read,invoke:Order token=oprc_1"
        );
        let released = json!({
            "number": 14, "at_ms": 0, "caller": "jwt:alice", "address": "::1", "gateway": null,
            "operation": "release-lock", "class": "Account", "object": "bob",
        });
        assert_eq!(
            shown(released),
            "14 1970-01-01T00:00:00Z jwt:alice release-lock Account/bob from ::1"
        );
    }
}
