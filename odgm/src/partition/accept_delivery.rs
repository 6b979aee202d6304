//! Accepts messages that another partition delivers.

use oprc_telemetry::failpoint::failpoint;
use oprc_types::error::{Code, Problem};
use oprc_types::wire::{Deliver, Delivered};
use prost::Message as _;

use super::local_partitions::LocalPartitions;
use super::problems::not_leader;
use crate::records::{AcceptMessages, Message};

/// Stores delivered messages in the receiving partition. Returns its high-water mark, up to which
/// the sender can delete them.
///
/// # Errors
/// `invalid` for a message that cannot be decoded; `not-leader`, `no-quorum` or `unavailable`.
pub(crate) async fn accept_delivery(
    partitions: &LocalPartitions,
    deliver: Deliver,
) -> Result<Delivered, Problem> {
    let partition = partitions
        .get(deliver.to_partition)
        .ok_or_else(|| not_leader(None))?;
    let messages = deliver
        .messages
        .into_iter()
        .map(Message::decode)
        .collect::<Result<Vec<_>, _>>();
    let messages = messages.map_err(|error| {
        Problem::new(
            Code::Invalid,
            format!("a message cannot be decoded: {error}"),
        )
    })?;
    failpoint("before-take");
    let batch = AcceptMessages {
        from_partition: deliver.from_partition,
        first: deliver.first_number,
        messages,
        trimmed: deliver.trimmed,
    };
    let mark = partition.accept_messages(batch).await?;
    failpoint("after-take");
    Ok(Delivered {
        high_water_mark: mark,
    })
}
