//! A Zenoh client that is not part of oprc, such as a user's program on the mesh.

use bytes::Bytes;
use tokio::sync::mpsc;
use zenoh::Session;
use zenoh::sample::Sample;

use crate::error::MeshError;
use crate::transport::frame::{Frame, FrameSender};
use oprc_types::id::NodeId;

/// How the client connects.
#[derive(Debug, Clone, Default)]
pub struct LinkOptions {
    /// The cluster whose keys it uses; may be empty.
    pub cluster: String,
    /// User name and password.
    pub credentials: Option<(String, String)>,
    /// Connect as a Zenoh client, which has one link; otherwise as a peer.
    pub is_client: bool,
}

/// A Zenoh client with any number of subscriptions.
pub struct ForeignClient {
    session: Session,
    publications: mpsc::UnboundedReceiver<(String, Bytes)>,
    publications_tx: mpsc::UnboundedSender<(String, Bytes)>,
}

/// The content of a query.
#[derive(Debug, Clone, Default)]
pub struct ForeignQuery {
    /// The payload.
    pub payload: Vec<u8>,
    /// The encoding of the payload; may be empty.
    pub encoding: String,
    /// The attachment; may be empty.
    pub attachment: Vec<u8>,
}

/// A reply to a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignReply {
    /// Whether the query succeeded.
    pub is_ok: bool,
    /// The result, or the problem document.
    pub payload: Bytes,
    /// The encoding of the payload.
    pub encoding: String,
    /// The attachment.
    pub attachment: Bytes,
}

impl ForeignClient {
    /// Connects to `endpoint` and subscribes to `key`.
    ///
    /// # Errors
    /// [`MeshError::Open`] or [`MeshError::Declare`].
    pub async fn subscribed(endpoint: &str, key: &str) -> Result<Self, MeshError> {
        let client = Self::connect(endpoint, &LinkOptions::default()).await?;
        client.subscribe(key).await?;
        Ok(client)
    }

    /// Connects to `endpoint`. A peer retries without limit; a client fails if it gets no link.
    ///
    /// # Errors
    /// [`MeshError::Setting`] or [`MeshError::Open`].
    pub async fn connect(endpoint: &str, options: &LinkOptions) -> Result<Self, MeshError> {
        let session = zenoh::open(settings(endpoint, options)?)
            .await
            .map_err(|source| MeshError::Open {
                listen: String::new(),
                connect: endpoint.to_owned(),
                source,
            })?;
        let (publications_tx, publications) = mpsc::unbounded_channel();
        Ok(Self {
            session,
            publications,
            publications_tx,
        })
    }

    /// Subscribes to `key`.
    ///
    /// # Errors
    /// [`MeshError::Declare`].
    pub async fn subscribe(&self, key: &str) -> Result<(), MeshError> {
        let sender = self.publications_tx.clone();
        let receive = move |sample: Sample| {
            let payload = Bytes::copy_from_slice(&sample.payload().to_bytes());
            let _ = sender.send((sample.key_expr().as_str().to_owned(), payload)); // the client may have been dropped
        };
        let declared = self
            .session
            .declare_subscriber(key.to_owned())
            .callback(receive)
            .background()
            .await;
        declared.map_err(|source| MeshError::Declare {
            key: key.to_owned(),
            source,
        })
    }

    /// Declares a liveliness token, which lasts until the result is dropped.
    ///
    /// # Errors
    /// [`MeshError::Declare`].
    pub async fn declare_token(&self, key: String) -> Result<Box<dyn Send + Sync>, MeshError> {
        let token = self.session.liveliness().declare_token(key.clone()).await;
        Ok(Box::new(
            token.map_err(|source| MeshError::Declare { key, source })?,
        ))
    }

    /// The next publication: its key and payload. `None` once the session is closed.
    pub async fn next(&mut self) -> Option<(String, Bytes)> {
        self.publications.recv().await
    }

    /// A publication that has arrived already.
    pub fn try_next(&mut self) -> Option<(String, Bytes)> {
        self.publications.try_recv().ok()
    }

    /// Queries `key` and returns all replies.
    ///
    /// # Errors
    /// [`MeshError::Declare`] for an invalid key expression.
    pub async fn query(
        &self,
        key: &str,
        query: ForeignQuery,
    ) -> Result<Vec<ForeignReply>, MeshError> {
        let failed = |source| MeshError::Declare {
            key: key.to_owned(),
            source,
        };
        let mut get = self
            .session
            .get(key)
            .timeout(std::time::Duration::from_secs(150));
        if !query.payload.is_empty() || !query.encoding.is_empty() {
            get = get.payload(query.payload).encoding(query.encoding);
        }
        if !query.attachment.is_empty() {
            get = get.attachment(query.attachment);
        }
        let replies = get.await.map_err(failed)?;
        let mut received = Vec::new();
        while let Ok(reply) = replies.recv_async().await {
            received.push(match reply.result() {
                Ok(sample) => ForeignReply {
                    is_ok: true,
                    payload: sample.payload().to_bytes().into_owned().into(),
                    encoding: sample.encoding().to_string(),
                    attachment: sample
                        .attachment()
                        .map(|bytes| bytes.to_bytes().into_owned().into())
                        .unwrap_or_default(),
                },
                Err(error) => ForeignReply {
                    is_ok: false,
                    payload: error.payload().to_bytes().into_owned().into(),
                    encoding: error.encoding().to_string(),
                    attachment: Bytes::new(),
                },
            });
        }
        Ok(received)
    }

    /// Publishes a payload.
    ///
    /// # Errors
    /// [`MeshError::Declare`] for an invalid key, or without a session.
    pub async fn put(&self, key: &str, payload: Vec<u8>) -> Result<(), MeshError> {
        let put = self
            .session
            .put(key, payload)
            .congestion_control(zenoh::qos::CongestionControl::Block);
        put.await.map_err(|source| MeshError::Declare {
            key: key.to_owned(),
            source,
        })
    }

    /// Publishes messages in the format of a host with the id `from`.
    ///
    /// # Errors
    /// Those of [`Self::put`].
    pub async fn put_frame(
        &self,
        from: u64,
        key: &str,
        messages: Vec<Bytes>,
    ) -> Result<(), MeshError> {
        let sender = FrameSender {
            node: NodeId(from),
            router: None,
        };
        let mut frame = Frame::new(sender, key);
        frame.messages = messages;
        self.put(key, frame.pack().into()).await
    }

    /// Number of connected processes.
    pub async fn links(&self) -> usize {
        let info = self.session.info();
        info.peers_zid().await.count() + info.routers_zid().await.count()
    }

    /// Closes the session.
    pub async fn leave(self) {
        let _ = self.session.close().await; // a broken session is as good as closed
    }
}

fn settings(endpoint: &str, options: &LinkOptions) -> Result<zenoh::Config, MeshError> {
    let mut config = zenoh::Config::default();
    let mode = if options.is_client { "client" } else { "peer" };
    let mut settings = vec![
        ("mode", format!("{mode:?}")),
        ("connect/endpoints", format!("[{endpoint:?}]")),
        ("listen/endpoints", "[]".to_owned()),
        ("scouting/multicast/enabled", "false".to_owned()),
    ];
    if !options.cluster.is_empty() {
        settings.push(("namespace", format!("{:?}", options.cluster)));
    }
    if let Some((user, password)) = &options.credentials {
        settings.push((
            "transport/auth/usrpwd",
            format!("{{ user: {user:?}, password: {password:?} }}"),
        ));
    }
    for (setting, value) in settings {
        let inserted = config.insert_json5(setting, &value);
        inserted.map_err(|source| MeshError::Setting {
            key: setting.into(),
            source,
        })?;
    }
    Ok(config)
}
