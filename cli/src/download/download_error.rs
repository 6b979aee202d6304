//! Why a download failed.

use std::io;

use oprc_types::id::Digest;
use oprc_types::limits::COMPONENT_BYTES_MAX;

use crate::failure::innermost;

/// Why a download failed. The caller adds the reference.
#[derive(Debug, thiserror::Error)]
pub(super) enum DownloadError {
    /// The cause of a failed request or response.
    #[error("{0}")]
    Transfer(String),
    #[error("the server answers with the status {0}")]
    Status(u16),
    #[error(
        "{host} denies access: log in with `docker login {host}`, or set OPRC_REGISTRY_HOST={host}, OPRC_REGISTRY_USER and OPRC_REGISTRY_PASSWORD"
    )]
    Denied { host: String },
    #[error("the connection to {host} would not be encrypted; --plain-http allows it")]
    PlainHttp { host: String },
    #[error("{host} refers to a URL that does not begin with https://")]
    Downgrade { host: String },
    #[error("the component has more than {COMPONENT_BYTES_MAX} bytes")]
    TooLarge,
    #[error("the content has the digest sha256:{actual} instead of sha256:{expected}")]
    Digest { expected: Digest, actual: Digest },
    /// The registry reports an error, or its image has not exactly one component.
    #[error("{0}")]
    Registry(String),
    #[error("cannot read {file}")]
    DockerConfig { file: String, source: io::Error },
}

impl From<reqwest::Error> for DownloadError {
    /// Leaves out the URL. After a redirect, it can contain the signature of a storage service.
    fn from(error: reqwest::Error) -> Self {
        Self::Transfer(innermost(&error.without_url()).to_string())
    }
}
