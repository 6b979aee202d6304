//! What any test of a runtime needs. The benchmark and the tests of the host include this file too,
//! so it uses only the public API.

use std::time::Duration;

use bytes::Bytes;
use oprc_types::error::Problem;
use oprc_types::id::Digest;
use oprc_types::limits::COMPONENT_CHUNK_BYTES;
use oprc_types::wire::PutChunk;
use oprc_wasm::{CallContext, CompilerConfig, CompilerProgram, Runtime};
use tokio::time::Instant;

/// Returns a compiler for trusted components, which needs no other program.
pub(crate) fn compiler_in_this_process() -> CompilerConfig {
    CompilerConfig::new(CompilerProgram::ThisProcess)
}

/// Uploads a component to the runtime's store in chunks.
pub(crate) async fn upload(runtime: &Runtime, component: &[u8]) -> Result<Digest, Problem> {
    let digest = Digest::of(component);
    for (number, data) in component.chunks(COMPONENT_CHUNK_BYTES).enumerate() {
        let chunk = PutChunk {
            digest: Bytes::copy_from_slice(digest.as_bytes()),
            size: component.len() as u64,
            offset: (number * COMPONENT_CHUNK_BYTES) as u64,
            data: Bytes::copy_from_slice(data),
            upload: "bench".into(),
        };
        runtime.components().put(chunk).await?;
    }
    Ok(digest)
}

/// Returns a call without arguments and with the default limits.
pub(crate) fn call(class: &str, method: &str) -> Result<CallContext, Problem> {
    Ok(CallContext {
        invocation: "invocation-1".into(),
        deadline: Instant::now() + Duration::from_secs(10),
        ..CallContext::blank(class, method)?
    })
}
