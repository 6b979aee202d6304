//! Flags of the commands that read and write objects.

use std::path::PathBuf;

use clap::Args;
use oprc_types::id::{ClassName, FieldKey};

use super::client::ClientArgs;
use crate::consistency::Consistency;
use crate::object_address::{Address, Assignment, ObjectAddress};
use crate::past_time::PastTime;

/// `oprc get`.
#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    /// The object
    #[arg(value_name = "CLASS/ID")]
    pub(crate) address: ObjectAddress,
    /// Print only this field, as the bytes that are stored
    #[arg(value_name = "FIELD")]
    pub(crate) field: Option<FieldKey>,
    /// Consistency of the read [default: that of the gateway]
    #[arg(long, value_name = "CONSISTENCY")]
    pub(crate) consistency: Option<Consistency>,
    /// Show the object as of this time, such as 2026-12-01T14:05:00Z or '10m ago'; this needs --backups, and no server
    #[arg(long, value_name = "TIME", conflicts_with = "consistency")]
    pub(crate) at: Option<PastTime>,
    /// Location of the backups and their archive, for --at
    #[arg(long, value_name = "LOCATION")]
    pub(crate) backups: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// `oprc set`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc set Counter/alice note=hello count=10\n  oprc set Album/cover picture=@cover.png"
)]
pub(crate) struct SetArgs {
    /// The object; it is created if it does not exist
    #[arg(value_name = "CLASS/ID")]
    pub(crate) address: ObjectAddress,
    /// The value is stored unchanged; @FILE reads a file, @- standard input, and @@ stands for a leading @
    #[arg(value_name = "FIELD=VALUE", required = true)]
    pub(crate) assignments: Vec<Assignment>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// `oprc ls`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc ls Order eu:\n  oprc ls Order --where status=open --order -due\n  oprc ls Order --where status=open --count"
)]
pub(crate) struct LsArgs {
    /// The class
    #[arg(value_name = "CLASS")]
    pub(crate) class: ClassName,
    /// Only objects whose ids begin with this
    #[arg(value_name = "PREFIX")]
    pub(crate) prefix: Option<String>,
    /// Only objects that meet the condition, such as 'status=open' or 'due<5'; can be repeated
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
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// `oprc rm`.
#[derive(Debug, Args)]
pub(crate) struct RmArgs {
    /// An object, or a class; the objects of a removed class are back when the class is deployed again
    #[arg(value_name = "CLASS[/ID]")]
    pub(crate) address: Address,
    /// Remove only this field of the object
    #[arg(value_name = "FIELD")]
    pub(crate) field: Option<FieldKey>,
    /// Remove the objects of the class, too
    #[arg(long, conflicts_with = "field")]
    pub(crate) purge: bool,
    /// Purge a class with its own grid without waiting for its atomic methods and messages; needs the scope admin
    #[arg(long, requires = "purge")]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}
