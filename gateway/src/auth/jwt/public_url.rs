//! The URL at which clients reach the gateways. Only the operator can name it: a client that holds
//! a token for another server could send that server's name in the header `Host`.

use std::fmt;
use std::str::FromStr;

use super::key_source::secure_url;

/// The URL that precedes `/api/v1` for clients. It does not end with a slash.
#[derive(Debug, Clone)]
pub struct PublicUrl(String);

/// A text that is no [`PublicUrl`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected the part before /api/v1, such as https://app.example; http only on this machine")]
pub struct PublicUrlError;

impl PublicUrl {
    /// The path of `url` at the gateway, if it is that of a class's MCP server.
    pub(super) fn mcp_path<'u>(&self, url: &'u str) -> Option<&'u str> {
        let path = url.strip_prefix(&self.0)?;
        let class = path
            .strip_prefix("/api/v1/classes/")?
            .strip_suffix("/mcp")?;
        (!class.contains('/')).then_some(path)
    }
}

impl FromStr for PublicUrl {
    type Err = PublicUrlError;

    fn from_str(text: &str) -> Result<Self, PublicUrlError> {
        let url = secure_url(text).ok_or(PublicUrlError)?;
        if url.query().is_some() || url.fragment().is_some() || url.path().contains("/api/v1") {
            return Err(PublicUrlError);
        }
        Ok(Self(url.as_str().trim_end_matches('/').to_owned()))
    }
}

impl fmt::Display for PublicUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mcp_servers_below_the_url_have_a_path() {
        let url: PublicUrl = "https://App.example:443/".parse().unwrap();
        let path = "/api/v1/classes/A/mcp";
        assert_eq!(
            url.mcp_path(&format!("https://app.example{path}")),
            Some(path)
        );
        for other in [
            "https://app.example",
            "https://app.example.org/api/v1/classes/A/mcp",
            "https://app.example/api/v1/classes/A/http/mcp",
        ] {
            assert_eq!(url.mcp_path(other), None, "{other}");
        }
    }

    #[test]
    fn url_must_be_secure_and_end_before_the_api() {
        for text in [
            "a.example",
            "http://a.example",
            "https://a.example/?b",
            "https://a.example/api/v1",
        ] {
            assert!(text.parse::<PublicUrl>().is_err(), "{text}");
        }
    }
}
