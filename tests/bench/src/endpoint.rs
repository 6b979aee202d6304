//! A measured system: its servers, and requests to it as they are sent.

use std::net::SocketAddr;

use bytes::Bytes;
use futures::future::try_join_all;
use reqwest::Url;

use crate::args::BenchArgs;
use crate::connection::{Route, Server};

/// Where requests go, and what each of them contains.
#[derive(Debug, Clone)]
pub(super) struct Endpoint {
    pub(super) route: Route,
    /// The value of the header `authorization`.
    authorization: Option<String>,
}

impl Endpoint {
    /// The servers that the flags name.
    ///
    /// # Errors
    /// A URL is not for plain HTTP, its name has no address, or the credentials are not valid.
    pub(super) async fn resolve(args: &BenchArgs) -> Result<Self, String> {
        let servers = try_join_all(args.server.iter().map(Self::at)).await?;
        let authorization = args
            .key
            .as_ref()
            .map(|key| format!("Bearer {}", key.trim()));
        Ok(Self {
            route: Route::new(servers),
            authorization,
        })
    }

    /// The server at a URL.
    async fn at(server: &Url) -> Result<Server, String> {
        let name = server.host_str().unwrap_or_default();
        let port = server.port_or_known_default().unwrap_or(80);
        let found =
            tokio::net::lookup_host((name.trim_start_matches('[').trim_end_matches(']'), port))
                .await;
        let found = found.map_err(|error| format!("cannot find the address of {name}: {error}"))?;
        let mut found: Vec<_> = found.collect();
        found.sort_by_key(SocketAddr::is_ipv6);
        let address = *found
            .first()
            .ok_or_else(|| format!("{name} has no address"))?;
        Ok(Server {
            address,
            host_header: format!("host: {name}:{port}\r\n"),
        })
    }

    /// A request as it is sent, but without the header `host`, which depends on the server.
    pub(super) fn request(&self, method: &str, path: &str, media_type: &str, body: &[u8]) -> Bytes {
        let authorization = self.authorization.as_ref();
        let authorization = authorization
            .map(|value| format!("authorization: {value}\r\n"))
            .unwrap_or_default();
        let head = format!(
            "{method} {path} HTTP/1.1\r\ncontent-type: {media_type}\r\naccept: {media_type}\r\n\
             {authorization}content-length: {}\r\n\r\n",
            body.len()
        );
        Bytes::from([head.as_bytes(), body].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_has_headers_and_body() {
        let endpoint = Endpoint {
            route: Route::new(Vec::new()),
            authorization: Some("Bearer x".to_owned()),
        };
        let text = "PUT /a HTTP/1.1\r\ncontent-type: x/y\r\naccept: x/y\r\nauthorization: Bearer x\r\n\
                    content-length: 2\r\n\r\nhi";
        assert_eq!(
            &endpoint.request("PUT", "/a", "x/y", b"hi")[..],
            text.as_bytes()
        );
    }
}
