//! Flags of the commands about calls: `invoke` and `invocation`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use oprc_types::id::MethodName;

use super::client::ClientArgs;
use crate::consistency::Consistency;
use crate::duration;
use crate::object_address::Address;

/// `oprc invoke`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc invoke Counter/alice increment '{\"by\": 5}'\n  oprc invoke Counter/alice value\n  \
    oprc invoke Echo echo - --raw < FILE"
)]
pub(crate) struct InvokeArgs {
    /// An object to call a method, or a class to call a function
    #[arg(value_name = "CLASS[/ID]")]
    pub(crate) address: Address,
    /// Name of the method or function
    #[arg(value_name = "METHOD")]
    pub(crate) method: MethodName,
    /// Arguments as JSON; @FILE reads a file, - reads standard input
    #[arg(value_name = "JSON|@FILE|-", allow_negative_numbers = true)]
    pub(crate) payload: Option<String>,
    /// Send and receive bytes (application/octet-stream) instead of JSON
    #[arg(long)]
    pub(crate) raw: bool,
    /// Deduplicate the call of a method: another call with the same key returns the first result. A function runs again
    #[arg(long, value_name = "KEY")]
    pub(crate) idempotency_key: Option<String>,
    /// Deadline of the call, such as 5s or 500ms
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) timeout: Option<Duration>,
    /// Return at once and print the id of the call, for `oprc call show`. The call of a workflow always does
    #[arg(long = "async", conflicts_with = "consistency")]
    pub(crate) asynchronous: bool,
    /// Consistency of a read-only method's reads [default: that of the gateway]
    #[arg(long, value_name = "CONSISTENCY")]
    pub(crate) consistency: Option<Consistency>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// `oprc call show`.
#[derive(Debug, Args)]
#[command(allow_missing_positional = true)]
pub(crate) struct InvocationArgs {
    /// What to do instead of showing the call
    #[arg(value_name = "ACTION", conflicts_with = "wait")]
    pub(crate) action: Option<InvocationAction>,
    /// Id of the call, as `oprc invoke --async` prints it
    #[arg(value_name = "ID")]
    pub(crate) id: String,
    /// Wait up to this time for the result, such as 30s
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) wait: Option<Duration>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Actions of `oprc call show`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum InvocationAction {
    /// Let the call fail, unless it has finished, so that those behind it can run. A workflow compensates, and decides its outcome itself
    Cancel,
}
