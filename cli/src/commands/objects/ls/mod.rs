//! `oprc ls`: lists, finds, counts or aggregates the objects of a class.
//!
//! Each form sends an ordinary query first, so that an index is used if there is one. If the server
//! refuses that query, a walk over all objects computes the result.

mod page;
mod question;
mod totals;

use clap::Args;
use oprc_types::id::{ClassName, FieldKey};
use serde_json::value::RawValue;

use self::question::Question;
use self::totals::AggregateArgs;
use crate::client::Client;
use crate::failure::Result;

const EXAMPLES: &str = r#"Examples:
  oprc ls Order eu:
  oprc ls Order --where status=open --order -due
  oprc ls Order --where status=open --count
  oprc ls Order --filter '{"$or": [{"status": "late"}, {"total": {"gt": 100}}]}'
  oprc ls Order --group-by status --sum total --order '-sum(total)' --limit 10"#;

/// `oprc ls`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct LsArgs {
    /// The class
    pub(crate) class: ClassName,
    /// Only objects whose ids begin with this
    #[arg(conflicts_with = "aggregate")]
    prefix: Option<String>,
    /// Only objects that meet the condition, such as 'status=open', 'due<5', 'tags@=red' (has the
    /// element) or 'name~=ben le' (has words that begin with these); can be repeated
    #[arg(long = "where", value_name = "CONDITION", conflicts_with = "prefix")]
    conditions: Vec<String>,
    /// Only objects that pass this filter of a JSON query, which can have $or and $not
    #[arg(long, value_name = "JSON", value_parser = parse_filter, conflicts_with = "prefix")]
    filter: Option<Box<RawValue>>,
    /// Order by these fields, such as -due,name; a - stands for descending order. Groups are
    /// ordered by their columns, such as -count or '-sum(total)'
    #[arg(
        long,
        value_name = "FIELDS",
        allow_hyphen_values = true,
        conflicts_with = "prefix"
    )]
    order: Option<String>,
    /// Print this field of each object, too; can be repeated
    #[arg(long = "field", value_name = "FIELD", conflicts_with_all = ["prefix", "aggregate"])]
    fields: Vec<FieldKey>,
    /// Print only the number of objects
    #[arg(long, conflicts_with_all = ["prefix", "order", "fields", "limit", "cursor"])]
    count: bool,
    #[command(flatten)]
    aggregate: AggregateArgs,
    /// Maximum number of objects or groups [default: 100 objects, or all groups]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// Continue after the page that printed this cursor
    #[arg(
        long,
        value_name = "CURSOR",
        allow_hyphen_values = true,
        conflicts_with = "aggregate"
    )]
    cursor: Option<String>,
}

fn parse_filter(text: &str) -> Result<Box<RawValue>, String> {
    serde_json::from_str(text).map_err(|error| {
        format!(r#"{error}; a filter is JSON, such as '{{"$not": {{"status": "done"}}}}'"#)
    })
}

pub(crate) async fn run(client: &Client, args: LsArgs) -> Result<()> {
    let question = Question {
        client,
        class: &args.class,
        conditions: &args.conditions,
        filter: args.filter.as_deref(),
    };
    if !args.aggregate.is_empty() {
        Box::pin(totals::print_groups(&question, &args)).await
    } else if args.count {
        Box::pin(totals::print_count(&question)).await
    } else {
        Box::pin(page::print(&question, &args)).await
    }
}

impl LsArgs {
    /// The elements of `--order`.
    fn order(&self) -> Vec<&str> {
        let elements = self.order.iter().flat_map(|order| order.split(','));
        elements.filter(|element| !element.is_empty()).collect()
    }
}
