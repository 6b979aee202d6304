//! What downloads from web servers and registries have in common: timeouts, the size limit and the
//! progress bar.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, TryStreamExt as _};
use indicatif::ProgressBar;
use oprc_types::limits::COMPONENT_BYTES_MAX;
use oprc_types::loopback::is_loopback;
use reqwest::Url;

use super::download_error::DownloadError;

pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest pause in a response.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(30);
pub(super) const USER_AGENT: &str = concat!("oprc/", env!("CARGO_PKG_VERSION"));

/// Whether the URL names this machine, which may be addressed over HTTP without a flag.
pub(super) fn is_local(url: &Url) -> bool {
    url.host_str().is_some_and(is_loopback)
}

/// Reads a response whose header has `announced` this many bytes.
///
/// # Errors
/// It breaks off, or has more than [`COMPONENT_BYTES_MAX`] bytes.
pub(super) async fn read_component(
    chunks: impl Stream<Item = Result<Bytes, DownloadError>>,
    announced: Option<u64>,
    progress: &ProgressBar,
) -> Result<Bytes, DownloadError> {
    if let Some(bytes) = announced {
        if bytes > COMPONENT_BYTES_MAX as u64 {
            return Err(DownloadError::TooLarge);
        }
        progress.set_length(bytes);
    }
    let mut chunks = pin!(chunks);
    let mut component = Vec::new();
    while let Some(chunk) = chunks.try_next().await? {
        if component.len() + chunk.len() > COMPONENT_BYTES_MAX {
            return Err(DownloadError::TooLarge);
        }
        component.extend_from_slice(&chunk);
        progress.set_position(component.len() as u64);
    }
    Ok(component.into())
}
