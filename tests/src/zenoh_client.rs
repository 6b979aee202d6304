//! Zenoh clients, as programs of users on the mesh would be.

use std::path::{Path, PathBuf};

use oprc_mesh::testing::{ForeignClient, ForeignQuery, ForeignReply, LinkOptions};
use serde_json::{Value, json};

use crate::{eventually, write_secret};

/// The secret of a mesh, in a file that only its owner can read.
pub struct SecretFile {
    path: PathBuf,
    text: String,
}

impl SecretFile {
    pub(crate) fn new(folder: &Path) -> Self {
        let path = folder.join("mesh-secret");
        let text = format!("{:032x}", rand::random::<u128>());
        write_secret(&path, &text);
        Self { path, text }
    }

    /// The arguments that pass it to a process.
    ///
    /// # Panics
    /// If the path is not UTF-8.
    pub fn args(&self) -> [String; 2] {
        let path = self.path.to_str().expect("a temporary path is UTF-8");
        ["--mesh-secret-file".to_owned(), path.to_owned()]
    }

    /// The link options of a foreign client that has the secret.
    pub fn link_options(&self, client: bool) -> LinkOptions {
        LinkOptions {
            is_client: client,
            credentials: Some(("oprc".to_owned(), self.text.clone())),
            ..LinkOptions::default()
        }
    }
}

/// A client that sends queries on the mesh.
pub struct ZenohClient {
    /// Its session.
    pub stranger: ForeignClient,
    token: Option<String>,
}

/// A successful reply.
#[derive(Debug)]
pub struct ZenohReply {
    /// The result.
    pub payload: bytes::Bytes,
    /// The media type of the result.
    pub encoding: String,
    /// The attachment.
    pub about: Value,
}

impl ZenohClient {
    pub(crate) async fn to(endpoint: &str, secret: &SecretFile, token: Option<&str>) -> Self {
        let stranger = ForeignClient::connect(endpoint, &secret.link_options(true))
            .await
            .expect("the client is accepted");
        let client = Self {
            stranger,
            token: token.map(str::to_owned),
        };
        eventually("questions on the mesh are answered", || async {
            let heard = client
                .stranger
                .query("oprc/api/Nobody/objects/o", ForeignQuery::default())
                .await;
            (!heard.expect("it is a key").is_empty()).then_some(())
        })
        .await;
        client
    }

    /// Sends a query with an optional JSON payload. `about` is the attachment, a JSON object.
    ///
    /// # Errors
    /// The problem document of an error reply.
    ///
    /// # Panics
    /// If there is not exactly one reply, or it is malformed.
    pub async fn ask(
        &self,
        key: &str,
        payload: Option<&Value>,
        about: Value,
    ) -> Result<ZenohReply, Value> {
        let payload = payload.map(ToString::to_string).unwrap_or_default();
        let query = ForeignQuery {
            payload: payload.into(),
            encoding: "application/json".into(),
            attachment: Vec::new(),
        };
        self.ask_with(key, query, about).await
    }

    /// Like [`Self::ask`], with any payload.
    ///
    /// # Errors
    /// As [`Self::ask`].
    ///
    /// # Panics
    /// As [`Self::ask`].
    pub async fn ask_with(
        &self,
        key: &str,
        query: ForeignQuery,
        mut about: Value,
    ) -> Result<ZenohReply, Value> {
        if let Some(token) = &self.token {
            about["key"] = json!(token);
        }
        let attachment = if about == json!({}) {
            Vec::new()
        } else {
            about.to_string().into()
        };
        let mut heard = self
            .stranger
            .query(
                key,
                ForeignQuery {
                    attachment,
                    ..query
                },
            )
            .await
            .expect("it is a key");
        assert_eq!(heard.len(), 1, "one answer about {key}: {heard:?}");
        let ForeignReply {
            is_ok: ok,
            payload,
            encoding,
            attachment,
        } = heard.remove(0);
        let json = |bytes: &[u8]| -> Value {
            serde_json::from_slice(bytes)
                .unwrap_or_else(|error| panic!("{key}: {error} in {bytes:?}"))
        };
        if ok {
            return Ok(ZenohReply {
                payload,
                encoding,
                about: json(&attachment),
            });
        }
        assert_eq!(encoding, "application/problem+json", "{key}");
        Err(json(&payload))
    }
}
