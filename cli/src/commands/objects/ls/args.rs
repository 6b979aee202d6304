//! The flags of `oprc ls`.

use clap::Args;
use oprc_types::id::{ClassName, FieldKey};

use crate::commands::selection::SelectionArgs;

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
    #[arg(conflicts_with_all = ["aggregate", "conditions", "filter"])]
    pub(super) prefix: Option<String>,
    #[command(flatten)]
    pub(super) selection: SelectionArgs,
    /// Order by these fields, such as -due,name; a - stands for descending order. Groups are
    /// ordered by their columns, such as -count or '-sum(total)'
    #[arg(
        long,
        value_name = "FIELDS",
        allow_hyphen_values = true,
        conflicts_with = "prefix"
    )]
    pub(super) order: Option<String>,
    /// Print this field of each object, too; can be repeated
    #[arg(long = "field", value_name = "FIELD", conflicts_with_all = ["prefix", "aggregate"])]
    pub(super) fields: Vec<FieldKey>,
    /// Print only the number of objects
    #[arg(long, conflicts_with_all = ["prefix", "order", "fields", "limit", "cursor"])]
    pub(super) count: bool,
    #[command(flatten)]
    pub(super) aggregate: AggregateArgs,
    /// Maximum number of objects or groups [default: 100 objects, or all groups]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) limit: Option<u32>,
    /// Continue after the page that printed this cursor
    #[arg(
        long,
        value_name = "CURSOR",
        allow_hyphen_values = true,
        conflicts_with = "aggregate"
    )]
    pub(super) cursor: Option<String>,
}

/// The flags that make `oprc ls` print groups instead of objects.
#[derive(Debug, Args)]
#[group(id = "aggregate", multiple = true)]
pub(super) struct AggregateArgs {
    /// Print the number of objects for each value of these fields, or for each element of a list
    #[arg(long, value_name = "FIELDS", value_delimiter = ',')]
    pub(super) group_by: Vec<String>,
    /// Print the exact sums of these fields
    #[arg(long, value_name = "FIELDS", value_delimiter = ',')]
    pub(super) sum: Vec<String>,
    /// Print the averages of these fields
    #[arg(long, value_name = "FIELDS", value_delimiter = ',')]
    pub(super) avg: Vec<String>,
    /// Print the least values of these fields
    #[arg(long, value_name = "FIELDS", value_delimiter = ',')]
    pub(super) min: Vec<String>,
    /// Print the greatest values of these fields
    #[arg(long, value_name = "FIELDS", value_delimiter = ',')]
    pub(super) max: Vec<String>,
}

impl LsArgs {
    /// The elements of `--order`.
    pub(super) fn order(&self) -> Vec<&str> {
        let elements = self.order.iter().flat_map(|order| order.split(','));
        elements.filter(|element| !element.is_empty()).collect()
    }
}
