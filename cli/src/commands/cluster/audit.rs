//! `oprc cluster audit`: prints the audit log, one record per line, the oldest first.

use std::io;
use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use oprc_gateway::documents::AuditRecordDocument;
use oprc_types::clock::now_ms;
use oprc_types::id::ClassName;
use oprc_types::limits::{PAGE_ITEMS_DEFAULT, PAGE_ITEMS_MAX};
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use tokio::time::sleep;

use crate::arguments::address::address_text;
use crate::arguments::duration;
use crate::client::{Client, Request};
use crate::failure::Result;
use crate::terminal::message;
use crate::terminal::output::{self, short_digest};

/// Pause between two requests for new records.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The last millisecond that has a date with four digits for the year.
const DATE_MS_MAX: u64 = 253_402_300_799_999;

/// `oprc cluster audit`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc cluster audit --since 7d --class Order\n  oprc cluster audit --after 1200 --output json >> audit.jsonl"
)]
pub(crate) struct AuditArgs {
    /// Only operations that concern this class
    #[arg(long, value_name = "CLASS")]
    pub(crate) class: Option<ClassName>,
    /// Only operations of this client, such as key:ci or jwt:alice
    #[arg(long, value_name = "CALLER")]
    pub(crate) by: Option<String>,
    /// Only operations within this time before now, such as 1h or 7d
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) since: Option<Duration>,
    /// Only records with a higher number, to continue an export
    #[arg(long, value_name = "NUMBER")]
    pub(crate) after: Option<u64>,
    /// Show up to this number of records: the newest, or the next ones with --after [default: 100;
    /// all with --since or --after]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) limit: Option<u32>,
    /// Keep printing new records
    #[arg(long, short)]
    pub(crate) follow: bool,
}

pub(super) async fn run(client: &Client, args: AuditArgs) -> Result<()> {
    let ms_ago = |time: Duration| u128::from(now_ms()).saturating_sub(time.as_millis());
    let since_ms = args.since.map(ms_ago);
    let records = |after: Option<u64>| {
        client
            .get(&["audit"])
            .query("class", &args.class)
            .query("caller", &args.by)
            .query("since_ms", since_ms)
            .query("after", after)
    };
    // The highest number of a record that need not be read again.
    let mut last = args.after.unwrap_or(0);
    if args.follow && args.after.is_none() {
        let newest = newest(client.get(&["audit"]), 1).await?;
        last = newest.first().map_or(0, |record| record.number);
    }
    match (args.limit, args.after) {
        // An export that continues must leave no gap.
        (limit, Some(_)) => print_oldest(client, records(args.after), limit, &mut last).await?,
        (None, None) if since_ms.is_some() => {
            print_oldest(client, records(None), None, &mut last).await?;
        }
        (limit, None) => {
            let limit = limit.map_or(PAGE_ITEMS_DEFAULT, |limit| limit as usize);
            print(client, &newest(records(None), limit).await?, &mut last)?;
        }
    }
    if !args.follow {
        return Ok(());
    }
    loop {
        sleep(POLL_INTERVAL).await;
        match print_oldest(client, records(Some(last)), None, &mut last).await {
            Err(failure) if failure.is_transient() => {
                message::print(&format!("{failure}; trying again"));
            }
            result => result?,
        }
    }
}

/// The newest records, the oldest of them first.
async fn newest(request: Request<'_>, limit: usize) -> Result<Vec<AuditRecordDocument>> {
    let request = request.query("order", ["newest"]);
    let page = request.items(None, limit).await?;
    Ok(page.items.into_iter().rev().collect())
}

/// Prints up to `limit` records page by page, the oldest first.
async fn print_oldest(
    client: &Client,
    request: Request<'_>,
    limit: Option<u32>,
    last: &mut u64,
) -> Result<()> {
    let mut left = limit.map_or(usize::MAX, |limit| limit as usize);
    let mut cursor = None;
    loop {
        let page = request.items(cursor, left.min(PAGE_ITEMS_MAX)).await?;
        print(client, &page.items, last)?;
        left = left.saturating_sub(page.items.len());
        cursor = page.next;
        if cursor.is_none() || left == 0 {
            return Ok(());
        }
    }
}

fn print(client: &Client, records: &[AuditRecordDocument], last: &mut u64) -> Result<()> {
    for record in records {
        *last = record.number.max(*last);
        if client.prints_json {
            // one document per line, on a terminal, too
            output::exact_line(&serde_json::to_string(record).map_err(io::Error::from)?)?;
        } else {
            output::line(&shown(record))?;
        }
    }
    Ok(())
}

/// `12 2026-10-14T12:03:07Z key:ci deploy Counter version=3 digest=5f0c6a1be2d9 from
/// 10.0.0.7:50412`, in UTC.
fn shown(it: &AuditRecordDocument) -> String {
    let at = UNIX_EPOCH + Duration::from_millis(it.at_ms.min(DATE_MS_MAX));
    let at = humantime::format_rfc3339_seconds(at);
    let caller = it.caller.as_deref().unwrap_or("(a client)");
    let subject = it.class.as_ref().or(it.key.as_ref()).or(it.host.as_ref());
    let digest = it.digest.as_deref().map(short_digest);
    let details = it.details.as_deref().map_or("{}", RawValue::get);
    let details: Map<_, _> = serde_json::from_str(details).unwrap_or_default();
    let mut words = vec![format!("{} {at} {caller} {}", it.number, it.operation)];
    words.extend(subject.map(|name| address_text(name, it.object.as_deref())));
    words.extend(it.version.map(|version| format!("version={version}")));
    words.extend(digest.map(|digest| format!("digest={digest}")));
    for (name, value) in details {
        words.push(format!("{name}={}", plain(&value)));
    }
    words.extend(it.address.as_ref().map(|address| format!("from {address}")));
    words.join(" ")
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
        let shown = |record: Value| shown(&serde_json::from_value(record).unwrap());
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
            "operation": "create-key", "key": "shop", "details": { "scopes": ["read", "write:Order"], "token": "oprc_1" },
        });
        assert_eq!(
            shown(created),
            "13 9999-12-31T23:59:59Z (a client) create-key shop scopes=read,write:Order token=oprc_1"
        );
        let released = json!({
            "number": 14, "at_ms": 0, "caller": "jwt:alice", "address": "::1", "gateway": null,
            "operation": "cancel-work", "class": "Account", "object": "bob",
        });
        assert_eq!(
            shown(released),
            "14 1970-01-01T00:00:00Z jwt:alice cancel-work Account/bob from ::1"
        );
    }
}
