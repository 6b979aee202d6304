//! `oprc ls`: lists the objects of a class, or finds some of them by their fields.

use serde::Deserialize;
use serde_json::value::RawValue;

use super::pagination::Page;
use crate::args::{Format, LsArgs};
use crate::client::Client;
use crate::failure::Failure;
use crate::message;
use crate::output;

#[derive(Debug, Deserialize)]
struct Object {
    id: String,
    version: u64,
    /// The requested fields.
    fields: Option<Box<RawValue>>,
}

/// The number of objects that a query finds.
#[derive(Debug, Deserialize)]
struct ObjectCount {
    count: u64,
    more: bool,
}

pub(crate) async fn run(args: LsArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let mut query: Vec<_> = args
        .conditions
        .iter()
        .map(|condition| ("where", condition.as_str()))
        .collect();
    if args.count {
        return count(&client, &args, &query).await;
    }
    let path = ["classes", args.class.as_str(), "objects"];
    query.extend(args.order.as_deref().map(|order| ("order", order)));
    query.extend(args.fields.iter().map(|field| ("field", field.as_str())));
    query.extend(args.prefix.as_deref().map(|prefix| ("prefix", prefix)));
    let page = Page::collect(&client, &path, &query, args.cursor, args.limit as usize).await?;
    if args.client.output == Format::Json {
        return output::json(&page);
    }
    let mut rows = Vec::new();
    for item in &page.items {
        let Object {
            id,
            version,
            fields,
        } = client.parse(item.get().as_bytes())?;
        let fields = fields.map_or_else(String::new, |fields| fields.get().to_owned());
        rows.push([id, version.to_string(), fields]);
    }
    let table = if args.fields.is_empty() {
        output::table(
            ["id", "version"],
            rows.into_iter().map(|[id, version, _]| [id, version]),
        )
    } else {
        output::table(["id", "version", "fields"], rows)
    };
    output::line(&table)?;
    if let Some(next) = &page.next {
        message::print(&format!(
            "there are more objects: raise --limit, or continue with --cursor {next}"
        ));
    }
    Ok(())
}

async fn count(client: &Client, args: &LsArgs, query: &[(&str, &str)]) -> Result<(), Failure> {
    let response = client
        .get(&["classes", args.class.as_str(), "object-count"], query)
        .await?;
    if args.client.output == Format::Json {
        return output::json_text(&response.body);
    }
    let ObjectCount { count, more } = client.parse(&response.body)?;
    output::line(&count.to_string())?;
    if more {
        message::print(&format!(
            "there are more objects: a query counts at most {count}"
        ));
    }
    Ok(())
}
