//! Downloads a component from a web server or an OCI registry. The server of oprc never does: it gets components only from
//! its clients.
//!
//! A [`Reference`] names the component. [`http_client`] limits redirects and sizes and checks digests, [`oci_registry`] follows
//! the OCI Distribution Specification, and [`registry_login`] finds the user name and password.

mod auth_challenge;
mod component_reference;
mod download_error;
mod http_client;
mod oci_registry;
mod registry_login;

use bytes::Bytes;
use component_reference::Location;
pub(crate) use component_reference::Reference;
use download_error::DownloadError;
use http_client::HttpClient;
use indicatif::ProgressBar;
use oprc_types::id::Digest;
use oprc_types::limits::COMPONENT_BYTES_MAX;

use crate::args::DownloadArgs;
use crate::failure::Failure;
use crate::output;

/// A downloaded component.
pub(crate) struct Download {
    pub(crate) component: Bytes,
    /// The reference with the digest of the content. It always names the same component.
    pub(crate) pinned: Reference,
}

/// Downloads a component.
///
/// # Errors
/// It cannot be read, has more than [`COMPONENT_BYTES_MAX`] bytes, or another digest than the reference.
pub(crate) async fn download(
    reference: &Reference,
    args: &DownloadArgs,
) -> Result<Download, Failure> {
    let login = [
        args.registry_host.is_some(),
        args.registry_user.is_some(),
        args.registry_password.is_some(),
    ];
    if login.contains(&true) && login.contains(&false) {
        return Err(Failure::Usage(
            "a login needs all of --registry-host, --registry-user and --registry-password \
             (OPRC_REGISTRY_HOST, OPRC_REGISTRY_USER, OPRC_REGISTRY_PASSWORD)"
                .into(),
        ));
    }
    let progress = output::byte_progress(&format!("downloading {reference}"));
    let result = fetch(reference, args, progress.clone()).await;
    progress.finish_and_clear();
    let (component, digest) = result
        .map_err(|error| Failure::operation(format!("cannot download {reference}"), error))?;
    Ok(Download {
        component,
        pinned: reference.pinned(digest),
    })
}

/// Returns the component, and the digest of what the reference names: a file, or the manifest of an image.
async fn fetch(
    reference: &Reference,
    args: &DownloadArgs,
    progress: ProgressBar,
) -> Result<(Bytes, Digest), DownloadError> {
    let http = HttpClient::new(args.plain_http, progress)?;
    match &reference.location {
        Location::File(url) => {
            let response = http.get(url, "*/*", None).await?;
            http.read(response, COMPONENT_BYTES_MAX, reference.digest)
                .await
        }
        Location::Image(image) => oci_registry::pull(&http, image, reference.digest, args).await,
    }
}
