//! The Zenoh session of this process, with its send queues and declarations.

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use zenoh::key_expr::KeyExpr;
use zenoh::liveliness::LivelinessToken;
use zenoh::pubsub::Publisher;
use zenoh::qos::{CongestionControl, Priority};
use zenoh::sample::{Sample, SampleKind};
use zenoh::{Session, Wait as _};

use crate::config::MeshConfig;
use crate::error::MeshError;
use crate::transport::flow_control::{QueueLoad, Receiver, SendFrame, Sender};
use crate::transport::frame::{Frame, FrameSender};
use crate::transport::key_expressions::{Route, session_key};
use crate::transport::zenoh_config;

/// How long a replaced session may take to close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the last messages may travel before the links close. They discard what they have
/// not delivered by then.
const CLOSE_LINGER: Duration = Duration::from_millis(100);
/// The pause before another attempt to open a session. A UDP port is free only when its last
/// connection has ended.
const REOPEN_PAUSE: Duration = Duration::from_millis(250);

/// A Zenoh session that can be replaced.
///
/// [`Self::renew`] replaces it to work around a problem of Zenoh. If one side of a link loses it
/// before the other, the other side takes the new link for a second one of the same peer, and does
/// not repeat its declarations on it. Almost no message arrives from then on, and neither side
/// notices (<https://github.com/eclipse-zenoh/zenoh/issues/2806>).
pub(crate) struct MeshSession {
    config: MeshConfig,
    /// Endpoints that each new session connects to, besides the configured ones.
    pub(crate) more_endpoints: RwLock<Vec<String>>,
    current: Arc<CurrentSession>,
    /// Subscribers have weak references to it, because its thread owns the session.
    sender: Arc<Sender>,
    declarations: Mutex<Declarations>,
}

/// The current session, shared with the thread that sends.
pub(crate) struct CurrentSession(RwLock<NumberedSession>);

#[derive(Clone)]
struct NumberedSession {
    /// Counts the sessions.
    generation: u64,
    session: Session,
}

/// The declarations of the session, which are repeated on each new session.
#[derive(Default)]
struct Declarations {
    closed: bool,
    /// In the order of declaration.
    declare_fns: Vec<Box<DeclareFn>>,
    /// Dropping an element undeclares it.
    active: Vec<Declaration>,
    /// The [token of the session](super::half_open_links). It must outlast the links, or others
    /// would take them for split.
    token: Option<LivelinessToken>,
}

/// Receives the key of a liveliness token, and whether it has appeared or disappeared.
pub type OnToken = Arc<dyn Fn(&str, bool) + Send + Sync>;
/// A declaration on a session, undeclared when dropped.
pub(crate) type Declaration = Box<dyn Any + Send>;
/// Declares something on a session.
pub(crate) type DeclareFn =
    dyn Fn(Session) -> BoxFuture<'static, Result<Declaration, MeshError>> + Send + Sync;

impl MeshSession {
    pub(crate) async fn open(config: &MeshConfig) -> Result<Self, MeshError> {
        let (session, token) = open_with_token(config, Vec::new()).await?;
        let current = Arc::new(CurrentSession::new(session));
        let publisher_session = current.clone();
        let open_route = move |route: &Route| frame_publisher(&publisher_session, route);
        let session = Self {
            config: config.clone(),
            more_endpoints: RwLock::default(),
            current,
            sender: Arc::new(Sender::start(config.node, open_route)?),
            declarations: Mutex::new(Declarations {
                token: Some(token),
                ..Declarations::default()
            }),
        };

        let sender = Arc::downgrade(&session.sender);
        let acknowledge = move |_, message| {
            if let Some(sender) = sender.upgrade() {
                sender.acknowledge(message);
            }
        };
        let key = session.sender.acknowledgement_key();
        session.subscribe(key, acknowledge).await?;
        Ok(session)
    }

    /// Queues a message.
    ///
    /// # Errors
    /// See [`Sender::push`].
    pub(crate) fn send(&self, route: &Route, message: impl Into<Bytes>) -> Result<(), MeshError> {
        self.sender.push(route, message.into())
    }

    /// See [`Sender::discard`].
    pub(crate) fn discard(&self, route: &Route) {
        self.sender.discard(route);
    }

    pub(crate) fn queue_load(&self) -> QueueLoad {
        self.sender.load()
    }

    /// Declares something on this session and all later ones.
    pub(crate) async fn declare(&self, declare: Box<DeclareFn>) -> Result<(), MeshError> {
        let mut declarations = self.declarations.lock().await;
        if declarations.closed {
            return Err(MeshError::Closed);
        }
        let declaration = declare(self.session()).await?;
        declarations.active.push(declaration);
        declarations.declare_fns.push(declare);
        Ok(())
    }

    /// Passes each message on `key` and its sender to `receive`, which must not block.
    pub(crate) async fn subscribe(
        &self,
        key: impl Into<String>,
        receive: impl Fn(FrameSender, Bytes) + Send + Sync + 'static,
    ) -> Result<(), MeshError> {
        let key = key.into();
        let streams = Receiver::default();
        let sender = Arc::downgrade(&self.sender);
        let unpack = Arc::new(move |sample: Sample| {
            let payload = sample.payload().to_bytes();
            let Some(frame) = Frame::unpack(sample.key_expr().as_str(), &payload) else {
                return;
            };
            let answer = |route, message| {
                if let Some(sender) = sender.upgrade() {
                    let _ = sender.push(&route, message); // otherwise the peer asks again
                }
            };

            let from = frame.sender();
            for message in streams.receive(frame, answer) {
                receive(from, message);
            }
        });

        self.declare(Box::new(move |session| {
            let key = key.clone();
            let unpack = unpack.clone();
            Box::pin(async move {
                let subscriber = session
                    .declare_subscriber(key.clone())
                    .callback(move |sample| unpack(sample))
                    .await;
                Ok(
                    Box::new(subscriber.map_err(|source| MeshError::Declare { key, source })?)
                        as Declaration,
                )
            })
        }))
        .await
    }

    /// Declares a liveliness token with this key.
    pub(crate) async fn declare_alive(&self, key: String) -> Result<(), MeshError> {
        self.declare(Box::new(move |session| {
            let key = key.clone();
            Box::pin(async move {
                let token = session.liveliness().declare_token(key.clone()).await;
                Ok(
                    Box::new(token.map_err(|source| MeshError::Declare { key, source })?)
                        as Declaration,
                )
            })
        }))
        .await
    }

    /// Reports the present and future liveliness tokens that match `tokens`.
    pub(crate) async fn watch_tokens(
        &self,
        tokens: &'static str,
        changed: OnToken,
    ) -> Result<(), MeshError> {
        let present = Arc::<parking_lot::Mutex<BTreeSet<String>>>::default();
        let declare = move |session: Session| {
            let changed = changed.clone();
            let present = present.clone();
            // a new session reports its tokens again, but not the removal of those that the old one
            // had
            for key in std::mem::take(&mut *present.lock()) {
                changed(&key, false);
            }
            let receive = move |sample: Sample| {
                let key = sample.key_expr().as_str();
                match sample.kind() {
                    SampleKind::Put => present.lock().insert(key.to_owned()),
                    SampleKind::Delete => present.lock().remove(key),
                };
                changed(key, sample.kind() == SampleKind::Put);
            };
            Box::pin(async move {
                let liveliness = session.liveliness();
                let subscriber = liveliness
                    .declare_subscriber(tokens)
                    .history(true)
                    .callback(receive)
                    .await;
                let subscriber = subscriber.map_err(|source| MeshError::Declare {
                    key: tokens.into(),
                    source,
                })?;
                Ok(Box::new(subscriber) as Declaration)
            }) as BoxFuture<'static, _>
        };
        self.declare(Box::new(declare)).await
    }

    pub(crate) fn session(&self) -> Session {
        self.current.get().session
    }

    /// The number of the current session, for [`Self::renew`].
    pub(crate) fn generation(&self) -> u64 {
        self.current.get().generation
    }

    /// Replaces the session with this generation, unless that has happened already. All links are
    /// connected again, and messages in transit are lost. Returns when there is a new session or
    /// this one was closed.
    pub(crate) async fn renew(&self, generation: u64) {
        self.renew_with(generation, None).await;
    }

    /// As [`Self::renew`]. If this call replaces the session, it first adds `endpoint` to
    /// [`Self::more_endpoints`].
    pub(crate) async fn renew_with(&self, generation: u64, endpoint: Option<&str>) {
        let mut declarations = self.declarations.lock().await;
        if self.generation() == generation {
            self.more_endpoints
                .write()
                .extend(endpoint.map(str::to_owned));
        }
        while !declarations.closed && self.generation() == generation {
            declarations.active.clear();
            let old_session = self.session();
            // a task, so that it completes even after the timeout: a half-closed session would
            // still connect to others
            let closing = tokio::spawn(async move { old_session.close().await });
            if timeout(CLOSE_TIMEOUT, closing).await.is_err() {
                tracing::warn!("closing the old mesh session takes long");
            }
            match self.open_with_declarations(&mut declarations).await {
                Ok(session) => {
                    tracing::info!(zid = %session.zid(), "renewed the mesh session");
                    self.current.replace(session);
                }
                Err(error) => {
                    tracing::error!(%error, "renewing the mesh session failed; retrying");
                    sleep(REOPEN_PAUSE).await;
                }
            }
        }
    }

    async fn open_with_declarations(
        &self,
        declarations: &mut Declarations,
    ) -> Result<Session, MeshError> {
        let more_endpoints = self.more_endpoints.read().clone();
        let (session, token) = open_with_token(&self.config, more_endpoints).await?;
        let mut active = Vec::with_capacity(declarations.declare_fns.len());
        for declare in &declarations.declare_fns {
            active.push(declare(session.clone()).await?);
        }
        declarations.active = active;
        declarations.token = Some(token);
        Ok(session)
    }

    /// Sends the waiting messages, undeclares everything, and closes. Other processes fail their
    /// calls to this one when the liveliness token disappears, so the token is among the last.
    pub(crate) async fn close(&self) {
        self.sender.close().await;
        let mut declarations = self.declarations.lock().await;
        *declarations = Declarations {
            closed: true,
            token: declarations.token.take(),
            ..Declarations::default()
        };
        sleep(CLOSE_LINGER).await;
        if let Err(error) = self.session().close().await {
            tracing::warn!(%error, "closing the mesh session failed");
        }
    }
}

async fn open_with_token(
    config: &MeshConfig,
    more_endpoints: Vec<String>,
) -> Result<(Session, LivelinessToken), MeshError> {
    let session = zenoh_config::open_dialing(config, more_endpoints).await?;
    let key = session_key(session.zid());
    let token = session.liveliness().declare_token(key.clone()).await;
    let token = token.map_err(|source| MeshError::Declare { key, source })?;
    Ok((session, token))
}

impl CurrentSession {
    pub(crate) fn new(session: Session) -> Self {
        Self(RwLock::new(NumberedSession {
            generation: 0,
            session,
        }))
    }

    fn get(&self) -> NumberedSession {
        self.0.read().clone()
    }

    fn replace(&self, session: Session) {
        let mut current = self.0.write();
        *current = NumberedSession {
            generation: current.generation + 1,
            session,
        };
    }
}

/// A publisher on the session of one generation.
struct OpenPublisher {
    generation: u64,
    publisher: Publisher<'static>,
}

/// Publishes the frames of one route on the current session.
pub(crate) fn frame_publisher(current: &Arc<CurrentSession>, route: &Route) -> SendFrame {
    let current = current.clone();
    let route = route.clone();
    let mut open: Option<OpenPublisher> = None;
    Box::new(move |frame| {
        let NumberedSession {
            generation,
            session,
        } = current.get();
        let publisher = match open.take_if(|open| open.generation == generation) {
            Some(open) => open.publisher,
            None => match declare_publisher(&session, &route) {
                Ok(publisher) => publisher,
                Err(error) => {
                    return tracing::warn!(key = route.key(), %error, "a frame cannot be published");
                }
            },
        };
        match publisher.put(frame).wait() {
            Err(error) if session.is_closed() => {
                tracing::debug!(key = route.key(), %error, "a frame was lost while the session was renewed");
            }
            Err(error) => tracing::warn!(key = route.key(), %error, "a frame was lost"),
            Ok(()) => {}
        }
        open = Some(OpenPublisher {
            generation,
            publisher,
        });
    })
}

fn declare_publisher(session: &Session, route: &Route) -> zenoh::Result<Publisher<'static>> {
    session
        .declare_publisher(KeyExpr::try_from(route.key())?)
        .congestion_control(CongestionControl::Drop)
        .priority(route.priority())
        .express(route.priority() == Priority::RealTime)
        .wait()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::key_expressions::Inbox;

    /// A UDP port is free only when all its connections have ended, and a publisher of the old
    /// session must not keep one.
    #[tokio::test(flavor = "multi_thread")]
    async fn renewed_session_listens_on_the_same_quic_port() {
        let config = MeshConfig::on_free_quic_port();
        let listener = MeshSession::open(&config).await.unwrap();
        let config = MeshConfig {
            listen: Vec::new(),
            connect: config.listen.clone(),
            ..config
        };
        let peer = MeshSession::open(&config).await.unwrap();
        let route = Route::Replies(Inbox(7));
        let (received, last) = tokio::sync::watch::channel(Bytes::new());
        let receive = move |_, message| drop(received.send_replace(message));
        peer.subscribe(route.key(), receive).await.unwrap();
        let exchange = async {
            for text in ["before", "after"] {
                while *last.borrow() != text {
                    listener.send(&route, text).unwrap();
                    sleep(Duration::from_millis(20)).await;
                }
                listener.renew(0).await;
            }
        };
        timeout(Duration::from_mins(1), exchange).await.unwrap();
        tokio::join!(listener.close(), peer.close());
    }
}
