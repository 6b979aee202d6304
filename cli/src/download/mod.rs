//! Downloads a component from a web server or an OCI registry. The server of oprc never does: it
//! gets components only from its clients.
//!
//! A [`Reference`] names the component. [`web_file`] and [`oci_registry`] fetch it, and
//! [`registry_login`] finds the password or the [`identity_token`] for a registry.

mod component_reference;
mod download_error;
mod flags;
mod identity_token;
mod oci_registry;
mod registry_login;
mod transfer;
mod web_file;

use bytes::Bytes;

use crate::failure::{Failure, Result};
use crate::terminal::output;
use component_reference::Location;

pub(crate) use component_reference::Reference;
pub(crate) use flags::DownloadArgs;

/// A downloaded component.
pub(crate) struct Download {
    pub(crate) component: Bytes,
    /// The reference with the digest of the content. It always names the same component.
    pub(crate) pinned: Reference,
}

/// Downloads a component.
///
/// # Errors
/// It cannot be read, has more than [`oprc_types::limits::COMPONENT_BYTES_MAX`] bytes, or another
/// digest than the reference.
pub(crate) async fn download(reference: &Reference, args: &DownloadArgs) -> Result<Download> {
    let login = [
        args.registry_host.is_some(),
        args.registry_user.is_some(),
        args.registry_password.is_some(),
    ];
    if login.contains(&true) && login.contains(&false) {
        return Err(Failure::usage(
            "a login needs all of --registry-host, --registry-user and --registry-password \
             (OPRC_REGISTRY_HOST, OPRC_REGISTRY_USER, OPRC_REGISTRY_PASSWORD)",
        ));
    }
    let progress = output::byte_progress(&format!("downloading {reference}"));
    // The digest is that of what the reference names: a file, or the manifest of an image.
    let expected = reference.digest;
    let result = match &reference.location {
        Location::File(url) => web_file::download(url, expected, args.plain_http, &progress).await,
        Location::Image(image) => oci_registry::pull(image, expected, args, &progress).await,
    };
    progress.finish_and_clear();
    let (component, digest) = result
        .map_err(|error| Failure::operation(format!("cannot download {reference}"), error))?;
    Ok(Download {
        component,
        pinned: reference.pinned(digest),
    })
}
