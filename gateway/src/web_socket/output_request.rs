//! The request for the task output of a call, and the positions in that output.

use std::fmt;

use oprc_types::id::{ClassName, ObjectId};
use serde::Deserialize;

use crate::error::{ApiError, Result};

/// The member `output` of a message.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OutputDocument {
    class: String,
    object: String,
    idempotency_key: String,
    #[serde(default)]
    since: String,
}

/// Names a call of the client.
#[derive(Debug)]
pub(super) struct OutputRequest {
    pub(super) class: ClassName,
    pub(super) object: ObjectId,
    pub(super) idempotency_key: String,
    /// The last piece that the client has.
    pub(super) since: OutputPosition,
}

impl OutputRequest {
    pub(super) fn parse(document: OutputDocument) -> Result<Self> {
        let since = OutputPosition::parse(&document.since).ok_or_else(|| {
            ApiError::invalid("since is no position in the output of a call")
                .hint("send the last received position unchanged, or omit it for all output")
        })?;
        Ok(Self {
            class: ClassName::parse(&document.class)?,
            object: ObjectId::parse(&document.object)?,
            idempotency_key: document.idempotency_key,
            since,
        })
    }
}

/// Identifies a piece of output. An event has several, and a connection can break between them.
/// The default precedes all output.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OutputPosition {
    /// The number of the event in its partition.
    pub(super) seq: u64,
    /// The index within the event.
    pub(super) piece: usize,
}

impl OutputPosition {
    fn parse(text: &str) -> Option<Self> {
        if text.is_empty() {
            return Some(Self::default());
        }
        let (seq, piece) = text.split_once('-')?;
        Some(Self {
            seq: seq.parse().ok()?,
            piece: piece.parse().ok()?,
        })
    }
}

impl fmt::Display for OutputPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.seq, self.piece)
    }
}
