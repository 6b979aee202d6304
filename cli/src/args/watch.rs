//! `oprc watch`.

use clap::Args;
use oprc_types::id::{FieldKey, ObjectId};

use super::client::ClientArgs;
use crate::object_address::Address;

/// `oprc watch`.
#[derive(Debug, Args)]
pub(crate) struct WatchArgs {
    /// An object, or a class for all its objects
    #[arg(value_name = "CLASS[/ID]")]
    pub(crate) address: Address,
    /// Only objects of the class whose ids begin with this
    #[arg(long, value_name = "PREFIX")]
    pub(crate) prefix: Option<ObjectId>,
    /// Only events that change a field whose key begins with this
    #[arg(long, value_name = "PREFIX")]
    pub(crate) keys: Option<FieldKey>,
    /// Continue after the event with this id; `oldest` begins with the oldest stored event
    #[arg(long, value_name = "ID")]
    pub(crate) since: Option<String>,
    /// Show the values of the changed fields
    #[arg(long)]
    pub(crate) values: bool,
    /// Exit after this number of events
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: Option<u64>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}
