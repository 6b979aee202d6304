//! Pulls components from OCI registries, with the crate `oci-client`.

use bytes::Bytes;
use docker_credential::DockerCredential;
use futures::TryStreamExt as _;
use indicatif::ProgressBar;
use oci_client::client::{ClientConfig, ClientProtocol};
use oci_client::errors::{OciDistributionError, OciError, OciErrorCode};
use oci_client::manifest::{OciDescriptor, OciManifest, WASM_LAYER_MEDIA_TYPE};
use oci_client::secrets::RegistryAuth;
use oci_client::{Client, Reference, RegistryOperation};
use oprc_types::id::Digest;
use reqwest::Url;

use super::component_reference::{Image, parse_digest};
use super::download_error::DownloadError;
use super::flags::DownloadArgs;
use super::transfer::{self, CONNECT_TIMEOUT, READ_TIMEOUT, USER_AGENT};
use super::{identity_token, registry_login};
use crate::failure::innermost;

/// Most images of an index, or layers of an image, that an error lists.
const LISTED_IMAGES_MAX: usize = 8;
/// Most characters of a text of the registry that an error shows. Two digests fit.
const SHOWN_CHARS_MAX: usize = 250;

/// Media types of components: the one that is registered, and that of older tools.
const COMPONENT_TYPES: [&str; 2] = ["application/wasm", WASM_LAYER_MEDIA_TYPE];

/// Downloads the component of an image. Returns the digest of its manifest, too, which is
/// `expected` if that is given. The library verifies the digests of the manifest and of the
/// component.
pub(super) async fn pull(
    image: &Image,
    expected: Option<Digest>,
    args: &DownloadArgs,
    progress: &ProgressBar,
) -> Result<(Bytes, Digest), DownloadError> {
    let failed = |error| registry_error(&image.host, error);
    let client = Client::try_from(client_config(&image.host, args.plain_http)).map_err(failed)?;
    let reference = reference(image, expected);
    let login = login(image, &reference, args).await?;
    // A pull logs in by itself, but goes on without a login if that fails, and so hides the cause.
    client
        .auth(&reference, &login, RegistryOperation::Pull)
        .await
        .map_err(failed)?;
    let (manifest, digest) = client
        .pull_manifest(&reference, &login)
        .await
        .map_err(failed)?;
    let digest = expected.map_or_else(|| supported_digest(&digest), Ok)?;
    let layer = format!("sha256:{}", find_component(&manifest)?);
    let blob = client
        .pull_blob_stream(&reference, layer.as_str())
        .await
        .map_err(failed)?;
    let chunks = blob
        .stream
        .map_err(|error| DownloadError::Transfer(innermost(&error).to_string()));
    let component = transfer::read_component(chunks, blob.content_length, progress).await?;
    Ok((component, digest))
}

/// Returns the login for the registry of an image, in the form that the library sends.
async fn login(
    image: &Image,
    reference: &Reference,
    args: &DownloadArgs,
) -> Result<RegistryAuth, DownloadError> {
    Ok(match registry_login::find(args, &image.host)? {
        None => RegistryAuth::Anonymous,
        Some(DockerCredential::UsernamePassword(user, password)) => {
            RegistryAuth::Basic(user, password)
        }
        Some(DockerCredential::IdentityToken(token)) => {
            let scheme = if uses_http(&image.host, args.plain_http) {
                "http"
            } else {
                "https"
            };
            let api_url = format!("{scheme}://{}/v2/", reference.resolve_registry());
            let access = identity_token::exchange(&token, &api_url, image, args.plain_http);
            access
                .await?
                .map_or(RegistryAuth::Anonymous, RegistryAuth::Bearer)
        }
    })
}

fn uses_http(host: &str, plain_http: bool) -> bool {
    plain_http || Url::parse(&format!("http://{host}")).is_ok_and(|url| transfer::is_local(&url))
}

fn client_config(host: &str, plain_http: bool) -> ClientConfig {
    ClientConfig {
        protocol: if uses_http(host, plain_http) {
            ClientProtocol::Http
        } else {
            ClientProtocol::Https
        },
        connect_timeout: Some(CONNECT_TIMEOUT),
        read_timeout: Some(READ_TIMEOUT),
        user_agent: USER_AGENT,
        ..ClientConfig::default()
    }
}

fn reference(image: &Image, digest: Option<Digest>) -> Reference {
    let Image {
        host,
        repository,
        tag,
    } = image.clone();
    match digest {
        Some(digest) => Reference::with_digest(host, repository, format!("sha256:{digest}")),
        None => Reference::with_tag(host, repository, tag.unwrap_or_default()),
    }
}

/// The digest of the only component of an image.
fn find_component(manifest: &OciManifest) -> Result<Digest, DownloadError> {
    let layers = match manifest {
        OciManifest::Image(image) => &image.layers,
        OciManifest::ImageIndex(index) => {
            return Err(DownloadError::Registry(format!(
                "this is an index of {} images: name one of them by its digest, such as {}",
                index.manifests.len(),
                listed(index.manifests.iter().map(|image| &image.digest))
            )));
        }
    };
    let is_component =
        |layer: &&OciDescriptor| COMPONENT_TYPES.contains(&layer.media_type.as_str());
    let components: Vec<_> = layers.iter().filter(is_component).collect();
    let [component] = components.as_slice() else {
        return Err(DownloadError::Registry(format!(
            "the image has {} components instead of one; the types of its layers are [{}], and a component is {}",
            components.len(),
            listed(layers.iter().map(|layer| &layer.media_type)),
            COMPONENT_TYPES.join(" or ")
        )));
    };
    supported_digest(&component.digest)
}

fn supported_digest(text: &str) -> Result<Digest, DownloadError> {
    parse_digest(text).ok_or_else(|| {
        DownloadError::Registry(format!(
            "the image has the digest {}; sha256 is supported",
            shown(text)
        ))
    })
}

/// Leaves out the URLs that the messages of the library have. After a redirect, they can contain
/// the signature of a storage service.
fn registry_error(host: &str, error: OciDistributionError) -> DownloadError {
    let denied = || DownloadError::Denied {
        host: host.to_owned(),
    };
    let is_denial = |error: &OciError| {
        matches!(
            error.code,
            OciErrorCode::Denied | OciErrorCode::Unauthorized
        )
    };
    match error {
        OciDistributionError::AuthenticationFailure(_)
        | OciDistributionError::UnauthorizedError { .. }
        | OciDistributionError::ServerError { code: 403, .. } => denied(),
        OciDistributionError::RegistryError { envelope, .. }
            if envelope.errors.iter().any(is_denial) =>
        {
            denied()
        }
        OciDistributionError::RegistryError { envelope, .. } => {
            let messages = listed(envelope.errors.iter().map(|error| &error.message));
            DownloadError::Registry(format!("{host} answers: {messages}"))
        }
        OciDistributionError::ServerError { code, .. } => DownloadError::Status(code),
        OciDistributionError::RequestError(error) => error.into(),
        other => DownloadError::Registry(shown(&other.to_string())),
    }
}

fn listed<'a>(texts: impl Iterator<Item = &'a String>) -> String {
    texts
        .take(LISTED_IMAGES_MAX)
        .map(|text| shown(text))
        .collect::<Vec<_>>()
        .join(", ")
}

/// The beginning of a text of the registry, on one line.
fn shown(text: &str) -> String {
    text.escape_debug().take(SHOWN_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oci_client::manifest::OciImageManifest;
    use serde_json::json;

    use super::*;

    fn component(layers: &[(&str, &str)]) -> Result<Digest, String> {
        let layers = layers.iter().map(|&(media_type, digest)| OciDescriptor {
            media_type: media_type.to_owned(),
            digest: digest.to_owned(),
            ..OciDescriptor::default()
        });
        let manifest = OciManifest::Image(OciImageManifest {
            layers: layers.collect(),
            ..OciImageManifest::default()
        });
        find_component(&manifest).map_err(|error| error.to_string())
    }

    #[test]
    fn image_has_one_component() {
        let digest = Digest::of(b"component");
        let text = format!("sha256:{digest}");
        for media_type in COMPONENT_TYPES {
            assert_eq!(
                component(&[("text/plain", "sha256:0"), (media_type, text.as_str())]),
                Ok(digest)
            );
        }
        let wasm = COMPONENT_TYPES[0];
        for (layers, reason) in [
            (vec![], "has 0 components"),
            (vec![("text/plain", text.as_str())], "[text/plain]"),
            (
                vec![(wasm, text.as_str()), (wasm, text.as_str())],
                "has 2 components",
            ),
            (vec![(wasm, "sha512:00")], "sha512:00"),
        ] {
            assert!(component(&layers).unwrap_err().contains(reason), "{reason}");
        }
    }

    #[test]
    fn error_of_an_index_lists_some_images() {
        let images: Vec<_> = (0..=LISTED_IMAGES_MAX)
            .map(|n| json!({ "mediaType": "", "digest": format!("sha256:{n}"), "size": 1 }))
            .collect();
        let index = serde_json::from_value(json!({ "schemaVersion": 2, "manifests": images }));
        let error = find_component(&index.unwrap()).unwrap_err().to_string();
        assert!(
            error.contains("index of 9 images") && error.contains("sha256:7"),
            "{error}"
        );
        assert!(!error.contains("sha256:8"), "{error}");
    }

    #[test]
    fn error_has_no_url() {
        let error = OciDistributionError::ServerError {
            code: 503,
            url: "https://storage.example/blob?signature=hidden".to_owned(),
            message: String::new(),
        };
        let error = registry_error("registry.example", error).to_string();
        assert!(
            error.contains("503") && !error.contains("hidden"),
            "{error}"
        );
    }

    #[test]
    fn shown_text_is_limited() {
        for chars in [SHOWN_CHARS_MAX, SHOWN_CHARS_MAX + 1] {
            assert_eq!(shown(&"é".repeat(chars)), "é".repeat(SHOWN_CHARS_MAX));
        }
    }
}
