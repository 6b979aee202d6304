//! Buffers an uploaded component and sends it to a host.
//!
//! The host needs digest and size with the first chunk, so the gateway receives the whole component
//! first. The component counts in the gateway's memory for request bodies.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_pool::Reservation;
use oprc_types::error::Code;
use oprc_types::id::NodeId;
use oprc_types::limits::{COMPONENT_BYTES_MAX, COMPONENT_CHUNK_BYTES, KIB};
use oprc_types::wire::PutChunk;
use sha2::{Digest as _, Sha256};
use tokio::time::timeout;
use uuid::Uuid;

use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{timed_out, too_large};
use crate::limits::Resource;

/// A component that has arrived completely.
pub(super) struct Component {
    /// SHA-256 of the content.
    pub(super) digest: Bytes,
    content: Bytes,
    _memory: Reservation,
}

impl Component {
    /// Collects a component from its `pieces`, and takes the KiB that it occupies from `memory`.
    ///
    /// # Errors
    /// `invalid-component` if it is empty; `payload-too-large` beyond its limit; `overloaded`
    /// without free memory; `deadline` if no piece arrives for `pause_max`.
    pub(super) async fn receive(
        pieces: impl Stream<Item = Result<Bytes>>,
        memory: &Resource,
        pause_max: Duration,
    ) -> Result<Self> {
        let mut pieces = pin!(pieces);
        let mut content = Vec::new();
        let mut hash = Sha256::new();
        let mut permit = memory.reservation(None);
        loop {
            let next = timeout(pause_max, pieces.next()).await;
            let Some(piece) = next.map_err(|_| timed_out())?.transpose()? else {
                break;
            };
            let length = content.len() + piece.len();
            if length > COMPONENT_BYTES_MAX {
                return Err(too_large(COMPONENT_BYTES_MAX));
            }
            let kib = length.div_ceil(KIB) - permit.units();
            memory.grow(&mut permit, kib)?;
            hash.update(&piece);
            content.extend_from_slice(&piece);
        }
        if content.is_empty() {
            let error = ApiError::new(Code::InvalidComponent, "the component is empty");
            return Err(error.hint("send the content of the .wasm file: curl -T FILE.wasm"));
        }
        Ok(Self {
            digest: Bytes::copy_from_slice(&hash.finalize()),
            content: content.into(),
            _memory: permit,
        })
    }

    /// Sends the component to `host`. Stops early if the host already has it.
    ///
    /// # Errors
    /// The host's error for the chunk that it rejected.
    pub(super) async fn send(&self, context: &Context, host: NodeId) -> Result<()> {
        let upload = Uuid::now_v7().simple().to_string();
        for (index, chunk) in self.content.chunks(COMPONENT_CHUNK_BYTES).enumerate() {
            let op = PutChunk {
                digest: self.digest.clone(),
                size: self.content.len() as u64,
                offset: (index * COMPONENT_CHUNK_BYTES) as u64,
                data: self.content.slice_ref(chunk),
                upload: upload.clone(),
            };
            let answer = context.call(Target::Node(host), Idempotency::None, |_| op.clone());
            if answer.await?.complete {
                return Ok(());
            }
        }
        let detail = "the host did not complete the component after its last chunk";
        Err(ApiError::new(Code::Internal, detail))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::stream;
    use oprc_types::id::Digest;

    use super::*;

    async fn receive(memory: &Resource, sizes: &[usize]) -> Result<Component, Code> {
        let pieces = stream::iter(sizes).map(|size| Ok(vec![7; *size].into()));
        let received = Component::receive(pieces, memory, Duration::from_mins(1)).await;
        received.map_err(|error| error.problem().kind())
    }

    #[tokio::test]
    async fn digest_covers_all_pieces() {
        let component = receive(&Resource::new(8, "KiB"), &[1, 0, 2 * KIB])
            .await
            .unwrap();
        assert_eq!(component.content, vec![7; 2 * KIB + 1]);
        assert_eq!(
            component.digest[..],
            Digest::of(&component.content).as_bytes()[..]
        );
    }

    #[tokio::test]
    async fn empty_and_oversized_components_are_rejected() {
        let memory = Resource::new(2 * COMPONENT_BYTES_MAX / KIB, "KiB");
        assert_eq!(
            receive(&memory, &[]).await.err(),
            Some(Code::InvalidComponent)
        );
        assert_eq!(
            receive(&memory, &[0]).await.err(),
            Some(Code::InvalidComponent)
        );
        let oversized = receive(&memory, &[1, COMPONENT_BYTES_MAX]).await;
        assert_eq!(oversized.err(), Some(Code::PayloadTooLarge));
    }

    #[tokio::test]
    async fn memory_is_limited_and_released() {
        let memory = Resource::new(2, "KiB");
        let component = receive(&memory, &[1, 1, 2 * KIB - 2]).await.unwrap();
        assert_eq!(receive(&memory, &[1]).await.err(), Some(Code::Overloaded));
        drop(component);
        assert!(receive(&memory, &[1]).await.is_ok());
    }

    #[tokio::test]
    async fn stalled_upload_ends() {
        let memory = Resource::new(2, "KiB");
        let received = Component::receive(stream::pending(), &memory, Duration::from_millis(1));
        assert_eq!(
            received.await.err().unwrap().problem().kind(),
            Code::Deadline
        );
    }
}
