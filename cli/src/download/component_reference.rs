//! References to components on other machines.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use oprc_types::id::Digest;
use reqwest::Url;

/// Length of a tag (OCI Distribution Specification, "Pulling manifests").
const TAG_BYTES_MAX: usize = 128;

const KINDS: &str = "expected https://HOST/PATH.wasm or oci://HOST/REPOSITORY:TAG";
const IMAGE: &str = "expected oci://HOST/REPOSITORY:TAG or oci://HOST/REPOSITORY@sha256:DIGEST";
const DIGEST: &str = "a digest is sha256: and 64 lower-case hexadecimal digits";
const CONTROL: &str = "control characters are not allowed";
const USER_INFO: &str = "a URL with a user name or password is not allowed";

/// `https://HOST/PATH.wasm` or `oci://HOST/REPOSITORY:TAG`, each optionally followed by
/// `@sha256:DIGEST`. With a digest, an image needs no tag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Reference {
    /// The text without the digest.
    address: String,
    pub(super) location: Location,
    /// The digest of the file, or of the image's manifest.
    pub(super) digest: Option<Digest>,
}

/// Where the component is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Location {
    File(Url),
    Image(Image),
}

/// An image in an OCI registry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Image {
    /// Name or address, with the port if there is one.
    pub(super) host: String,
    pub(super) repository: String,
    pub(super) tag: Option<String>,
}

/// The text is not a reference.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{given:?} names no component: {reason}")]
pub(crate) struct ReferenceError {
    given: String,
    reason: &'static str,
}

impl Reference {
    /// The last name in the path, without the extension of a file: `counter` of
    /// `https://example.com/counter.wasm` and of `oci://example.com/acme/counter:1.2`.
    pub(crate) fn name(&self) -> &str {
        match &self.location {
            Location::File(url) => Path::new(url.path())
                .file_stem()
                .and_then(|stem| stem.to_str())
                .unwrap_or_default(),
            Location::Image(image) => image.repository.rsplit('/').next().unwrap_or_default(),
        }
    }

    /// Whether the reference has a digest.
    pub(crate) fn is_pinned(&self) -> bool {
        self.digest.is_some()
    }

    /// The same reference with this digest.
    pub(super) fn pinned(&self, digest: Digest) -> Self {
        Self {
            digest: Some(digest),
            ..self.clone()
        }
    }
}

impl FromStr for Reference {
    type Err = ReferenceError;

    fn from_str(text: &str) -> Result<Self, ReferenceError> {
        let error = |reason| ReferenceError {
            given: without_user_info(text),
            reason,
        };
        // the parser of URLs skips or encodes them, but the address is printed as it is
        if text.chars().any(char::is_control) {
            return Err(error(CONTROL));
        }
        let (address, digest) = match text.rsplit_once('@') {
            Some((address, digest)) if digest.starts_with("sha") && !digest.contains('/') => {
                let digest = parse_digest(digest).ok_or_else(|| error(DIGEST))?;
                (address, Some(digest))
            }
            _ => (text, None),
        };
        let location = match address.split_once("://") {
            Some(("oci", path)) => {
                let image =
                    Image::parse(path).filter(|image| image.tag.is_some() || digest.is_some());
                Location::Image(image.ok_or_else(|| error(IMAGE))?)
            }
            Some(("http" | "https", _)) => {
                let url = Url::parse(address).map_err(|_| error(KINDS))?;
                if !url.username().is_empty() || url.password().is_some() {
                    let given = url.host_str().unwrap_or_default().to_owned();
                    return Err(ReferenceError {
                        given,
                        reason: USER_INFO,
                    });
                }
                Location::File(url)
            }
            _ => return Err(error(KINDS)),
        };
        Ok(Self {
            address: address.to_owned(),
            location,
            digest,
        })
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)?;
        self.digest
            .map_or(Ok(()), |digest| write!(f, "@sha256:{digest}"))
    }
}

impl Image {
    /// Parses `HOST/REPOSITORY[:TAG]`. All parts can be in a URL as they are.
    fn parse(text: &str) -> Option<Self> {
        let (host, path) = text.split_once('/')?;
        let (repository, tag) = match path.split_once(':') {
            Some((repository, tag)) => (repository, Some(tag)),
            None => (path, None),
        };
        let is_valid =
            is_host(host) && repository.split('/').all(is_path_part) && tag.is_none_or(is_tag);
        is_valid.then(|| Self {
            host: host.to_owned(),
            repository: repository.to_owned(),
            tag: tag.map(str::to_owned),
        })
    }
}

/// The text without `USER:PASSWORD@` before its host, because errors end up in logs.
fn without_user_info(text: &str) -> String {
    let Some((scheme, rest)) = text.split_once("://") else {
        return text.to_owned();
    };
    let authority = rest.split('/').next().unwrap_or_default();
    let host_at = authority.rfind('@').map_or(0, |at| at + 1);
    format!("{scheme}://{}", &rest[host_at..])
}

/// Parses `sha256:DIGEST`.
pub(super) fn parse_digest(text: &str) -> Option<Digest> {
    text.strip_prefix("sha256:")?.parse().ok()
}

fn is_host(text: &str) -> bool {
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b".-_:[]".contains(&b);
    text.bytes().all(is_allowed) && Url::parse(&format!("https://{text}/")).is_ok()
}

fn is_path_part(text: &str) -> bool {
    let is_alphanumeric = |b: &u8| b.is_ascii_lowercase() || b.is_ascii_digit();
    let bytes = text.as_bytes();
    bytes.first().is_some_and(is_alphanumeric)
        && bytes.last().is_some_and(is_alphanumeric)
        && bytes
            .iter()
            .all(|b| is_alphanumeric(b) || b"._-".contains(b))
}

fn is_tag(text: &str) -> bool {
    let is_word = |b: u8| b.is_ascii_alphanumeric() || b == b'_';
    (1..=TAG_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|b| is_word(b) || b".-".contains(&b))
        && !text.starts_with(['.', '-'])
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn parsed(text: &str) -> Reference {
        text.parse().unwrap()
    }

    fn reason(text: &str) -> &'static str {
        text.parse::<Reference>().unwrap_err().reason
    }

    #[test]
    fn digest_is_optional_and_stays_in_the_text() {
        let digest = Digest::of(b"component");
        for address in [
            "https://example.com/a/counter.wasm",
            "http://127.0.0.1:8000/counter.wasm?version=2",
            "oci://ghcr.io/acme/counter:1.2",
            "oci://localhost:5000/counter:latest",
            "oci://[::1]:5000/a/b/counter:V1",
        ] {
            let reference = parsed(address);
            assert_eq!(
                (reference.is_pinned(), reference.name()),
                (false, "counter"),
                "{address}"
            );
            assert_eq!(reference.to_string(), address);
            let pinned = reference.pinned(digest);
            assert_eq!(pinned.to_string(), format!("{address}@sha256:{digest}"));
            assert_eq!(parsed(&pinned.to_string()), pinned);
        }
        let untagged = parsed(&format!("oci://ghcr.io/acme/counter@sha256:{digest}"));
        assert_eq!((untagged.is_pinned(), untagged.name()), (true, "counter"));
    }

    #[test]
    fn image_has_host_repository_and_tag() {
        let image = Image::parse("localhost:5000/acme/my_app.v-2:1.0").unwrap();
        let expected = ("localhost:5000", "acme/my_app.v-2", Some("1.0"));
        assert_eq!(
            (
                image.host.as_str(),
                image.repository.as_str(),
                image.tag.as_deref()
            ),
            expected
        );
        assert!(Image::parse(&format!("h/r:{}", "t".repeat(TAG_BYTES_MAX))).is_some());
        for text in [
            "",
            "h",
            "h/",
            "/r:1",
            "h/r:",
            "h/r:.1",
            "h/r:a/b",
            "h/../r:1",
            "h//r:1",
            "h/R:1",
            "h/r?x:1",
            "u@h/r:1",
            "h:port/r:1",
            &format!("h/r:{}", "t".repeat(TAG_BYTES_MAX + 1)),
        ] {
            assert_eq!(Image::parse(text), None, "{text}");
        }
    }

    #[test]
    fn errors_say_what_is_allowed() {
        for text in [
            "ftp://example.com/a.wasm",
            "counter.wasm",
            "https://",
            "file:///a.wasm",
        ] {
            assert_eq!(reason(text), KINDS, "{text}");
        }
        for text in [
            "oci://ghcr.io",
            "oci://ghcr.io/acme/counter",
            "oci://ghcr.io/a:1@md5:00",
        ] {
            assert_eq!(reason(text), IMAGE, "{text}");
        }
        for digest in [
            "sha256:",
            "sha256:00",
            "sha512:00",
            &format!("sha256:{}", "A".repeat(64)),
        ] {
            assert_eq!(
                reason(&format!("https://example.com/a.wasm@{digest}")),
                DIGEST,
                "{digest}"
            );
        }
    }

    #[test]
    fn secrets_in_urls_are_rejected_and_not_repeated() {
        let error = "https://me:secret@example.com/a.wasm"
            .parse::<Reference>()
            .unwrap_err();
        assert_eq!(error.reason, USER_INFO);
        assert!(!error.to_string().contains("secret"), "{error}");
    }

    mod fuzz_tests {
        use proptest::prelude::*;

        use super::*;

        fn scheme() -> impl Strategy<Value = &'static str> {
            prop::sample::select(vec!["oci://", "oci://", "https://", "http://", "ftp://"])
        }

        /// What follows the scheme.
        fn address() -> impl Strategy<Value = String> {
            let start = prop::sample::select(vec!["h/r", "h:5000/a/b", "[::1]/r", "h", ""]);
            let digest = format!("@sha256:{}", Digest::of(b""));
            let elements = [
                "/a",
                "/..",
                ".",
                ":1",
                ":1",
                "@",
                "@sha256:0",
                "?",
                "#",
                "\\",
                "%2e",
                "é",
                "\n",
                "\x1b",
                &digest,
            ];
            let rest = prop::collection::vec(
                prop::sample::select(elements.map(str::to_owned).to_vec()),
                0..4,
            );
            (start, rest).prop_map(|(start, rest)| format!("{start}{}", rest.concat()))
        }

        proptest! {
            #[test]
            fn accepted_reference_is_printed_as_it_was_read(scheme in scheme(), address in address()) {
                let text = format!("{scheme}{address}");
                if let Ok(reference) = text.parse::<Reference>() {
                    prop_assert_eq!(&reference.to_string(), &text);
                    prop_assert!(!text.chars().any(char::is_control));
                    let pinned = reference.pinned(Digest::of(b"other"));
                    prop_assert_eq!(pinned.to_string().parse::<Reference>(), Ok(pinned));
                }
            }

            #[test]
            fn accepted_image_stays_in_its_repository(address in address()) {
                if let Some(Image { host, repository, tag }) = Image::parse(&address) {
                    let path = format!("/v2/{repository}/manifests/{}", tag.unwrap_or_default());
                    let url = Url::parse(&format!("https://{host}{path}")).unwrap();
                    prop_assert_eq!((url.username(), url.path()), ("", path.as_str()));
                }
            }

            #[test]
            fn password_is_rejected_and_not_repeated(scheme in scheme(), address in address()) {
                let error = format!("{scheme}me:secret@{address}").parse::<Reference>().unwrap_err();
                prop_assert!(!error.to_string().contains("secret"), "{}", error);
            }
        }
    }
}
