//! Pulls components from OCI registries (OCI Distribution Specification 1.1, "Pull").

use bytes::Bytes;
use oprc_types::id::Digest;
use oprc_types::limits::COMPONENT_BYTES_MAX;
use reqwest::header::{HeaderValue, WWW_AUTHENTICATE};
use reqwest::{Response, StatusCode, Url};
use serde::Deserialize;

use super::auth_challenge::Challenge;
use super::component_reference::{Image, parse_digest};
use super::download_error::DownloadError;
use super::http_client::{HttpClient, host};
use super::registry_login;
use crate::args::DownloadArgs;

/// Size of a manifest that every registry accepts, and of other JSON documents.
const DOCUMENT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Most images of an index, or layers of an image, that an error lists.
const LISTED_IMAGES_MAX: usize = 8;
/// Most characters of a digest or media type that an error shows.
const SHOWN_CHARS_MAX: usize = 100;

/// Media types of manifests and of indexes. A registry can answer 404 if the type of the manifest is missing here.
const MANIFEST_TYPES: &str = "application/vnd.oci.image.manifest.v1+json, application/vnd.oci.image.index.v1+json, \
     application/vnd.docker.distribution.manifest.v2+json, application/vnd.docker.distribution.manifest.list.v2+json";
/// Media types of components: the one that is registered, and that of older tools.
const COMPONENT_TYPES: [&str; 2] = [
    "application/wasm",
    "application/vnd.wasm.content.layer.v1+wasm",
];

/// An image manifest, which has layers, or an index, which has manifests.
#[derive(Deserialize)]
struct ImageManifest {
    #[serde(default)]
    layers: Vec<Descriptor>,
    #[serde(default)]
    manifests: Vec<Descriptor>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    #[serde(default)]
    media_type: String,
    digest: String,
}

/// The response of a token server. Some have one of the members, others both.
#[derive(Deserialize)]
struct TokenResponse {
    token: Option<String>,
    access_token: Option<String>,
}

/// Downloads the component of an image. Returns the digest of its manifest, too, which is `expected` if that is given.
pub(super) async fn pull(
    http: &HttpClient,
    image: &Image,
    expected: Option<Digest>,
    args: &DownloadArgs,
) -> Result<(Bytes, Digest), DownloadError> {
    let mut registry = Registry {
        http,
        args,
        image,
        base: api_url(http, &image.host)?,
        authorization: None,
    };
    let version = expected.map_or_else(
        || image.tag.clone().unwrap_or_default(),
        |digest| format!("sha256:{digest}"),
    );
    let response = registry.get("manifests", &version, MANIFEST_TYPES).await?;
    let (text, digest) = http.read(response, DOCUMENT_BYTES_MAX, expected).await?;
    let manifest: ImageManifest =
        serde_json::from_slice(&text).map_err(|_| DownloadError::Document {
            host: host(&registry.base),
            document: "image manifest",
        })?;
    let layer = find_component(&manifest).map_err(DownloadError::Image)?;
    let response = registry
        .get("blobs", &format!("sha256:{layer}"), "*/*")
        .await?;
    let (component, _) = http
        .read(response, COMPONENT_BYTES_MAX, Some(layer))
        .await?;
    Ok((component, digest))
}

/// The URL of the registry's API.
fn api_url(http: &HttpClient, host: &str) -> Result<Url, DownloadError> {
    // the name of Docker Hub is not the one of its API
    let api_host = if host == "docker.io" {
        "registry-1.docker.io"
    } else {
        host
    };
    let url = |scheme: &str| {
        let url = Url::parse(&format!("{scheme}://{api_host}/v2/"));
        url.map_err(|error| DownloadError::Connection {
            host: host.to_owned(),
            cause: error.to_string(),
        })
    };
    let encrypted = url("https")?;
    if http.allows_plain_http(&encrypted) {
        url("http")
    } else {
        Ok(encrypted)
    }
}

/// The digest of the only component of an image, or why there is none.
fn find_component(manifest: &ImageManifest) -> Result<Digest, String> {
    if !manifest.manifests.is_empty() {
        return Err(format!(
            "this is an index of {} images: name one of them by its digest, such as {}",
            manifest.manifests.len(),
            listed(manifest.manifests.iter().map(|image| &image.digest))
        ));
    }
    let is_component = |layer: &&Descriptor| COMPONENT_TYPES.contains(&layer.media_type.as_str());
    let components: Vec<_> = manifest.layers.iter().filter(is_component).collect();
    let [component] = components.as_slice() else {
        return Err(format!(
            "the image has {} components instead of one; the types of its layers are [{}], and a component is {}",
            components.len(),
            listed(manifest.layers.iter().map(|layer| &layer.media_type)),
            COMPONENT_TYPES.join(" or ")
        ));
    };
    parse_digest(&component.digest).ok_or_else(|| {
        format!(
            "the component has the digest {}; sha256 is supported",
            shown(&component.digest)
        )
    })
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

/// The repository of one image.
struct Registry<'a> {
    http: &'a HttpClient,
    args: &'a DownloadArgs,
    image: &'a Image,
    base: Url,
    /// What the registry has asked for.
    authorization: Option<HeaderValue>,
}

impl Registry<'_> {
    /// Requests a manifest or a blob. Logs in if the registry asks for it.
    async fn get(
        &mut self,
        kind: &str,
        name: &str,
        accept: &str,
    ) -> Result<Response, DownloadError> {
        let mut url = self.base.clone();
        if let Ok(mut path) = url.path_segments_mut() {
            path.pop_if_empty()
                .extend(self.image.repository.split('/'))
                .extend([kind, name]);
        }
        let mut response = self
            .http
            .get(&url, accept, self.authorization.as_ref())
            .await?;
        // another server, to which the registry has redirected, must not choose where the password goes
        let is_own = response.url().origin() == url.origin();
        if response.status() == StatusCode::UNAUTHORIZED && is_own && self.authorization.is_none() {
            self.authorization = Some(self.log_in(&response).await?);
            response = self
                .http
                .get(&url, accept, self.authorization.as_ref())
                .await?;
        }
        self.check_access(response)
    }

    fn check_access(&self, response: Response) -> Result<Response, DownloadError> {
        match response.status() {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(self.denied()),
            _ => Ok(response),
        }
    }

    fn denied(&self) -> DownloadError {
        DownloadError::Denied {
            host: self.image.host.clone(),
        }
    }

    /// Returns the header `Authorization` that a response with the status 401 asks for.
    async fn log_in(&self, response: &Response) -> Result<HeaderValue, DownloadError> {
        let login = registry_login::find(self.args, &self.image.host)?;
        let basic = login.and_then(|login| authorization("Basic", &login));
        let headers = response.headers().get_all(WWW_AUTHENTICATE).iter();
        let mut challenges = headers.filter_map(|value| Challenge::parse(value.to_str().ok()?));
        match challenges.next() {
            Some(Challenge::Bearer(url)) => self.request_token(&url, basic.as_ref()).await,
            Some(Challenge::Basic) => basic.ok_or_else(|| self.denied()),
            None => Err(self.denied()),
        }
    }

    /// Gets a token from the server that the registry names. Public images need no login for that.
    async fn request_token(
        &self,
        url: &Url,
        login: Option<&HeaderValue>,
    ) -> Result<HeaderValue, DownloadError> {
        self.http.check_next(&self.base, url)?;
        let response = self.check_access(self.http.get(url, "application/json", login).await?)?;
        let (text, _) = self.http.read(response, DOCUMENT_BYTES_MAX, None).await?;
        parse_token(&text).ok_or_else(|| DownloadError::Document {
            host: host(url),
            document: "token",
        })
    }
}

/// The header `Authorization` for the response of a token server.
fn parse_token(text: &[u8]) -> Option<HeaderValue> {
    let response: TokenResponse = serde_json::from_slice(text).ok()?;
    authorization("Bearer", &response.token.or(response.access_token)?)
}

/// A value of the header `Authorization`; `None` if the secret has invalid characters.
fn authorization(scheme: &str, secret: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::try_from(format!("{scheme} {secret}")).ok()?;
    value.set_sensitive(true);
    Some(value)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    fn component(layers: &[(&str, &str)]) -> Result<Digest, String> {
        let layers: Vec<_> = layers
            .iter()
            .map(|(media_type, digest)| json!({ "mediaType": media_type, "digest": digest }))
            .collect();
        find_component(&serde_json::from_value(json!({ "layers": layers })).unwrap())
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
            .map(|n| json!({ "digest": format!("sha256:{n}") }))
            .collect();
        let error =
            find_component(&serde_json::from_value(json!({ "manifests": images })).unwrap())
                .unwrap_err();
        assert!(
            error.contains("index of 9 images") && error.contains("sha256:7"),
            "{error}"
        );
        assert!(!error.contains("sha256:8"), "{error}");
    }

    #[test]
    fn shown_text_is_limited() {
        for chars in [SHOWN_CHARS_MAX, SHOWN_CHARS_MAX + 1] {
            assert_eq!(shown(&"é".repeat(chars)), "é".repeat(SHOWN_CHARS_MAX));
        }
    }

    mod fuzz_tests {
        use proptest::prelude::*;
        use proptest::sample::Index;
        use serde_json::Value;

        use super::*;

        fn text() -> impl Strategy<Value = String> {
            prop_oneof![4 => "[ -~é\r\n\x1b]{0,8}", 1 => Just("x".repeat(5_000))]
        }

        fn descriptors() -> impl Strategy<Value = Vec<Value>> {
            let media_type = prop_oneof![Just(COMPONENT_TYPES[0].to_owned()), text()];
            let digest = prop_oneof![Just(format!("sha256:{}", Digest::of(b""))), text()];
            let descriptor = (media_type, digest).prop_map(
                |(media_type, digest)| json!({ "mediaType": media_type, "digest": digest }),
            );
            let count = prop_oneof![4 => 0..3_usize, 1 => Just(40)];
            (descriptor, count).prop_map(|(descriptor, count)| vec![descriptor; count])
        }

        /// The text of a document, sometimes with a changed byte.
        fn damaged(document: impl Strategy<Value = Value>) -> impl Strategy<Value = Vec<u8>> {
            (document, prop::option::of((any::<Index>(), any::<u8>()))).prop_map(
                |(document, change)| {
                    let mut bytes = document.to_string().into_bytes();
                    if let Some((position, byte)) = change {
                        *position.get_mut(&mut bytes) = byte;
                    }
                    bytes
                },
            )
        }

        fn manifest() -> impl Strategy<Value = Vec<u8>> {
            let images = prop_oneof![3 => Just(Vec::new()), 1 => descriptors()];
            let parts = (descriptors(), images);
            damaged(
                parts.prop_map(|(layers, images)| json!({ "layers": layers, "manifests": images })),
            )
        }

        fn token_response() -> impl Strategy<Value = Vec<u8>> {
            let tokens = (prop::option::of(text()), prop::option::of(text()));
            damaged(
                tokens
                    .prop_map(|(token, access)| json!({ "token": token, "access_token": access })),
            )
        }

        proptest! {
            #[test]
            fn image_manifest_gives_a_layer_or_one_short_line(text in manifest()) {
                let Ok(manifest) = serde_json::from_slice::<ImageManifest>(&text) else { return Ok(()) };
                match find_component(&manifest) {
                    Ok(digest) => {
                        let digest = format!("sha256:{digest}");
                        prop_assert!(manifest.layers.iter().any(|layer| layer.digest == digest));
                    }
                    Err(error) => {
                        prop_assert!(error.chars().count() < 2 * LISTED_IMAGES_MAX * SHOWN_CHARS_MAX);
                        prop_assert!(!error.chars().any(char::is_control), "{:?}", error);
                    }
                }
            }

            #[test]
            fn token_gives_one_header_that_is_not_logged(text in token_response()) {
                if let Some(header) = parse_token(&text) {
                    let bytes = header.as_bytes();
                    prop_assert!(header.is_sensitive() && bytes.starts_with(b"Bearer "));
                    prop_assert!(!bytes.contains(&b'\r') && !bytes.contains(&b'\n'));
                }
            }
        }
    }
}
