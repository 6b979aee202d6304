//! `oprc cluster audit`.

use std::time::Duration;

use clap::Args;
use oprc_types::id::ClassName;

use super::client::ClientArgs;
use crate::duration;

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
    /// Show up to this number of records: the newest, or the next ones with --after [default: 100; all with --since or --after]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) limit: Option<u32>,
    /// Keep printing new records
    #[arg(long, short)]
    pub(crate) follow: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}
