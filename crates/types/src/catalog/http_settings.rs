//! What the table `[class.http]` of a manifest says about the HTTP requests to a class.

use percent_encoding::percent_decode_str;

use crate::path_segment::SEPARATORS;

/// How often a path is percent-decoded to find its dot segments. A path with more layers of
/// encoding is not public.
const DECODINGS_MAX: usize = 3;

/// How a class serves HTTP requests.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HttpSettings {
    /// The paths that need no token, sorted. One that ends with `/*` stands for all that begin with
    /// the text before the star.
    #[prost(string, repeated, tag = "1")]
    pub public: Vec<String>,
    /// Its static files, if it has some.
    #[prost(message, optional, tag = "2")]
    pub assets: Option<AssetSettings>,
}

/// The static files of a class. Its component contains them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AssetSettings {
    /// Their folder, relative to the manifest. The component lists them under this name.
    #[prost(string, tag = "1")]
    pub folder: String,
    /// The file in that folder for page navigations that nothing else answers.
    #[prost(string, optional, tag = "2")]
    pub fallback: Option<String>,
}

impl HttpSettings {
    /// Whether a request needs no token. `path` is as the handler gets it: percent-encoded, and
    /// without the query.
    ///
    /// The router of a handler may decode the path and resolve its dot segments. So the comparison
    /// is literal, and what a star matches must not be able to lead out of its folder.
    pub fn is_public(&self, path: &str) -> bool {
        self.public
            .iter()
            .any(|pattern| match pattern.strip_suffix('*') {
                Some("/") => true,
                Some(folder) => path.strip_prefix(folder).is_some_and(stays_in_folder),
                None => pattern == path,
            })
    }
}

/// Whether no router finds the segment `..` in a relative path. Parsers of URLs drop some control
/// characters, and end a segment at various others.
fn stays_in_folder(path: &str) -> bool {
    let mut path = path.to_owned();
    for _ in 0..=DECODINGS_MAX {
        let decoded = percent_decode_str(&path).decode_utf8_lossy().into_owned();
        if decoded == path {
            return !path.contains(|c: char| c.is_ascii_control())
                && !path.split(SEPARATORS).any(|part| part.starts_with(".."));
        }
        path = decoded;
    }
    false
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::manifest::Manifest;

    fn settings(public: &[&str]) -> HttpSettings {
        let manifest = Manifest::parse(&format!("[class.http]\npublic = {public:?}"));
        manifest.unwrap().settings.http.unwrap()
    }

    #[test]
    fn path_is_public_if_it_is_listed_or_below_a_star() {
        let http = settings(&["/hook", "/app/*"]);
        for path in ["/hook", "/app/", "/app/a/b..c", "/app/%C3%A4%2F100%25"] {
            assert!(http.is_public(path), "{path}");
        }
        for path in ["/", "/hook/", "/hooks", "/Hook", "/app", "/apple"] {
            assert!(!http.is_public(path), "{path}");
        }
    }

    #[test]
    fn path_that_a_router_could_resolve_to_another_is_not_public() {
        let http = settings(&["/app/*"]);
        for path in [
            "/app/..",
            "/app/../admin",
            "/app/%2e%2E/admin",
            "/app/a%2f..%2f..%2fadmin",
            "/app/a\\..\\..\\admin",
            "/app/..;/admin",
            "/app/%C3%2f%2e./admin",
            "/app/.%09./admin",
            "/app/%252e%25%32%65/admin",
            "/app/%252525252e./admin",
            "//app/admin",
            "/%61pp/a",
        ] {
            assert!(!http.is_public(path), "{path}");
            assert!(settings(&["/*"]).is_public(path), "{path}");
        }
    }
}
