//! Buffers an uploaded component and sends it to a host. The host needs digest and size with the first chunk,
//! so the gateway receives the whole component first. It keeps the chunks for some time, to repeat the
//! deployment on another host if one fails. The chunks count against the gateway's memory for request bodies.

use bytes::{Bytes, BytesMut};
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::access::ClassPatterns;
use oprc_types::error::Code;
use oprc_types::id::{Digest, NodeId};
use oprc_types::limits::{COMPONENT_BYTES_MAX, COMPONENT_CHUNK_BYTES};
use oprc_types::wire::{Answer, Op, PutChunk};
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;
use uuid::Uuid;

use crate::admission::{Admission, CallerShare};
use crate::http::api_error::ApiError;
use crate::http::request::body::too_large;
use crate::shared_state::GatewayState;

/// A component that is still arriving.
pub(crate) struct ComponentUpload<'a> {
    admission: &'a Admission,
    caller: &'a str,
    hash: Sha256,
    size_bytes: usize,
    chunks: Vec<UploadChunk>,
    /// The bytes after the last full chunk.
    partial_chunk: BytesMut,
    partial_memory: Option<CallerShare>,
}

/// The data of one message to the host.
struct UploadChunk {
    data: Bytes,
    _memory: CallerShare,
}

impl<'a> ComponentUpload<'a> {
    /// An upload of `caller`.
    pub(crate) fn new(admission: &'a Admission, caller: &'a str) -> Self {
        Self {
            admission,
            caller,
            hash: Sha256::new(),
            size_bytes: 0,
            chunks: Vec::new(),
            partial_chunk: BytesMut::new(),
            partial_memory: None,
        }
    }

    /// Appends the next bytes.
    ///
    /// # Errors
    /// `payload-too-large` if the component exceeds its limit; `overloaded` if the gateway has no memory for
    /// it.
    pub(crate) fn push(&mut self, mut data: Bytes) -> Result<(), ApiError> {
        self.size_bytes += data.len();
        if self.size_bytes > COMPONENT_BYTES_MAX {
            return Err(too_large(COMPONENT_BYTES_MAX));
        }
        self.hash.update(&data);
        while !data.is_empty() {
            let free = COMPONENT_CHUNK_BYTES - self.partial_chunk.len();
            self.partial_chunk
                .extend_from_slice(&data.split_to(free.min(data.len())));
            if self.partial_chunk.len() == COMPONENT_CHUNK_BYTES {
                self.finish_chunk()?;
            }
        }
        if !self.partial_chunk.is_empty() {
            self.partial_memory = Some(self.reserve_partial_chunk()?);
        }
        Ok(())
    }

    /// Replaces the share of the partial chunk with one for its current size.
    fn reserve_partial_chunk(&mut self) -> Result<CallerShare, ApiError> {
        self.partial_memory = None;
        self.admission
            .reserve_body_memory(self.caller, self.partial_chunk.len())
    }

    fn finish_chunk(&mut self) -> Result<(), ApiError> {
        let memory = self.reserve_partial_chunk()?;
        self.chunks.push(UploadChunk {
            data: self.partial_chunk.split().freeze(),
            _memory: memory,
        });
        Ok(())
    }

    /// Returns the component after its last byte.
    ///
    /// # Errors
    /// `invalid-component` if it is empty; `overloaded` if the gateway has no memory for it.
    pub(crate) fn finish(mut self) -> Result<UploadedComponent, ApiError> {
        if self.size_bytes == 0 {
            return Err(
                ApiError::new(Code::InvalidComponent, "the component is empty")
                    .hint("send the content of the .wasm file: curl -T FILE.wasm"),
            );
        }
        if !self.partial_chunk.is_empty() {
            self.finish_chunk()?;
        }
        let digest = Digest::from_bytes(&self.hash.finalize())?;
        Ok(UploadedComponent {
            digest,
            size_bytes: self.size_bytes,
            chunks: self.chunks,
        })
    }
}

/// A component that has arrived completely.
pub(crate) struct UploadedComponent {
    digest: Digest,
    size_bytes: usize,
    chunks: Vec<UploadChunk>,
}

impl UploadedComponent {
    /// Sends the component to `host` and returns its digest. Stops early if the host already has the
    /// component. `deployable` are the classes that the uploader can deploy; `None` for all.
    ///
    /// # Errors
    /// The host's error for the chunk that it rejected.
    pub(crate) async fn send(
        &self,
        state: &GatewayState,
        host: NodeId,
        deployable: Option<ClassPatterns>,
        deadline: Instant,
    ) -> Result<Digest, ApiError> {
        let upload = Uuid::now_v7().simple().to_string();
        let mut offset = 0;
        for chunk in &self.chunks {
            let put = PutChunk {
                digest: Bytes::copy_from_slice(self.digest.as_bytes()),
                size: self.size_bytes as u64,
                offset,
                data: chunk.data.clone(),
                upload: upload.clone(),
                deployable: deployable.clone(),
            };
            offset += chunk.data.len() as u64;
            let operation = |_| Op::PutChunk(put.clone());
            match state
                .call_admitted(Target::Node(host), deadline, Idempotency::None, operation)
                .await?
            {
                Answer::ChunkStored(stored) if stored.complete => return Ok(self.digest),
                Answer::ChunkStored(_) => {}
                _ => return Err(ApiError::unexpected_answer()),
            }
        }
        let detail = "the host did not complete the component after its last chunk";
        Err(ApiError::new(Code::Internal, detail))
    }

    /// Frees the memory of the component, which cannot be sent any more.
    pub(crate) fn release(&mut self) {
        self.chunks.clear();
    }

    /// Whether the component can still be sent.
    pub(crate) fn can_be_sent(&self) -> bool {
        !self.chunks.is_empty()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::admission::AdmissionLimits;

    fn upload(admission: &Admission, sizes: &[usize]) -> Result<UploadedComponent, Code> {
        let mut upload = ComponentUpload::new(admission, "");
        for &size in sizes {
            upload
                .push(vec![7; size].into())
                .map_err(|error| error.problem().kind())?;
        }
        upload.finish().map_err(|error| error.problem().kind())
    }

    #[test]
    fn all_chunks_but_the_last_have_the_full_size() {
        let admission = Admission::new(AdmissionLimits {
            calls_min: 1,
            queue_delay_us: 0,
            calls_max: 1,
            body_bytes_max: 2 * COMPONENT_BYTES_MAX,
            response_bytes_max: usize::MAX,
        });
        for sizes in [
            &[1][..],
            &[COMPONENT_CHUNK_BYTES],
            &[COMPONENT_CHUNK_BYTES - 1, 2],
            &[0, 3 * COMPONENT_CHUNK_BYTES],
        ] {
            let component = upload(&admission, sizes).unwrap();
            let total: usize = sizes.iter().sum();
            assert_eq!(component.size_bytes, total);
            assert_eq!(component.digest, Digest::of(&vec![7; total]));
            let lengths: Vec<_> = component
                .chunks
                .iter()
                .map(|chunk| chunk.data.len())
                .collect();
            assert_eq!(lengths.iter().sum::<usize>(), total);
            assert_eq!(lengths.len(), total.div_ceil(COMPONENT_CHUNK_BYTES));
        }
    }

    #[test]
    fn empty_and_oversized_components_are_rejected() {
        let admission = Admission::new(AdmissionLimits {
            calls_min: 1,
            queue_delay_us: 0,
            calls_max: 1,
            body_bytes_max: 2 * COMPONENT_BYTES_MAX,
            response_bytes_max: usize::MAX,
        });
        assert_eq!(upload(&admission, &[]).err(), Some(Code::InvalidComponent));
        assert_eq!(upload(&admission, &[0]).err(), Some(Code::InvalidComponent));
        assert!(upload(&admission, &[COMPONENT_BYTES_MAX]).is_ok());
        assert_eq!(
            upload(&admission, &[COMPONENT_BYTES_MAX, 1]).err(),
            Some(Code::PayloadTooLarge)
        );
    }

    #[test]
    fn memory_is_limited_and_released() {
        let admission = Admission::new(AdmissionLimits {
            calls_min: 1,
            queue_delay_us: 0,
            calls_max: 1,
            body_bytes_max: 2 * COMPONENT_CHUNK_BYTES,
            response_bytes_max: usize::MAX,
        });
        let mut component = upload(&admission, &[2 * COMPONENT_CHUNK_BYTES]).unwrap();
        assert_eq!(upload(&admission, &[1]).err(), Some(Code::Overloaded));
        let partial = ComponentUpload::new(&admission, "").push("a".into());
        assert!(partial.is_err(), "a partial chunk counts too");
        assert!(component.can_be_sent());
        component.release();
        assert!(!component.can_be_sent());
        assert!(upload(&admission, &[1]).is_ok());
    }
}
