//! `oprc ls`: lists the objects of a class, or finds some of them by their fields.

use clap::Args;
use oprc_gateway::documents::{Listing, ObjectCount, ObjectSummary};
use oprc_types::id::{ClassName, FieldKey};
use serde_json::value::RawValue;

use crate::arguments::address::class_path;
use crate::client::Client;
use crate::failure::Result;
use crate::terminal::output;

/// `oprc ls`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc ls Order eu:\n  oprc ls Order --where status=open --order -due\n  oprc ls Order --where status=open --count"
)]
pub(crate) struct LsArgs {
    /// The class
    pub(crate) class: ClassName,
    /// Only objects whose ids begin with this
    pub(crate) prefix: Option<String>,
    /// Only objects that meet the condition, such as 'status=open', 'due<5', 'tags@=red' (has the
    /// element) or 'name~=ben le' (has words that begin with these); can be repeated
    #[arg(long = "where", value_name = "CONDITION", conflicts_with = "prefix")]
    pub(crate) conditions: Vec<String>,
    /// Order by these fields, such as -due,name; a - stands for descending order
    #[arg(
        long,
        value_name = "FIELDS",
        allow_hyphen_values = true,
        conflicts_with = "prefix"
    )]
    pub(crate) order: Option<String>,
    /// Print this field of each object, too; can be repeated
    #[arg(long = "field", value_name = "FIELD", conflicts_with = "prefix")]
    pub(crate) fields: Vec<FieldKey>,
    /// Print only the number of objects, up to 100000
    #[arg(long, conflicts_with_all = ["prefix", "order", "fields", "limit", "cursor"])]
    pub(crate) count: bool,
    /// Maximum number of objects
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) limit: u32,
    /// Continue after the page that printed this cursor
    #[arg(long, value_name = "CURSOR")]
    pub(crate) cursor: Option<String>,
}

pub(crate) async fn run(client: &Client, args: LsArgs) -> Result<()> {
    if args.count {
        return count(client, &args).await;
    }
    let page: Listing<ObjectSummary> = client
        .get(&class_path(&args.class, &["objects"]))
        .query("where", &args.conditions)
        .query("order", &args.order)
        .query("field", &args.fields)
        .query("prefix", &args.prefix)
        .items(args.cursor, args.limit as usize)
        .await?;
    let rows = page.items.iter().map(|object| {
        let fields = object.fields.as_deref().map_or("", RawValue::get);
        [object.id.clone(), object.version.to_string(), fields.into()]
    });
    let fields = if args.fields.is_empty() { "" } else { "fields" };
    client.print(&page, &output::table(["id", "version", fields], rows))?;
    if let Some(next) = &page.next {
        client.note(&format!(
            "there are more objects: raise --limit, or continue with --cursor {next}"
        ));
    }
    Ok(())
}

async fn count(client: &Client, args: &LsArgs) -> Result<()> {
    let request = client.get(&class_path(&args.class, &["object-count"]));
    let found: ObjectCount = request.query("where", &args.conditions).read().await?;
    let count = found.count.to_string();
    client.print(&found, &count)?;
    if found.more {
        client.note(&format!(
            "there are more objects: a query counts at most {count}"
        ));
    }
    Ok(())
}
