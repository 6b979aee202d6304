//! Forwards messages and announcements in a router.
//!
//! For each process that it sees, the router declares a liveliness token of its own. Other
//! processes then send it messages for that process, which it forwards in order without decoding
//! them.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use tokio::sync::mpsc;
use zenoh::Session;
use zenoh::liveliness::LivelinessToken;
use zenoh::sample::{Sample, SampleKind};

use crate::error::MeshError;
use crate::transport::frame;
use crate::transport::key_expressions::{
    ForwardedRoute, Route, RouterId, forward_destination, inbox_in_key, node_in_key,
    parse_announcement, router_alive_key, split_cluster_prefix,
};
use crate::transport::send_queue::{QUEUE_LIMITS, SendQueues};
use crate::transport::session::{CurrentSession, frame_publisher};

/// The liveliness tokens of all clusters.
const ALIVE_TOKENS: &str = "**/oprc/n/*/alive/*";
/// The announcements of all clusters.
const ANNOUNCEMENTS: [&str; 2] = ["**/oprc/n/*/leads", "**/oprc/n/*/catalog"];

/// The forwarding part of a router.
pub(crate) struct Relay {
    send_queues: Arc<SendQueues>,
    /// Maintains the tokens of the reachable processes.
    token_task: tokio::task::JoinHandle<()>,
}

impl Relay {
    pub(crate) async fn start(session: &Session) -> Result<Self, MeshError> {
        let router = RouterId(uuid::Uuid::new_v4().as_u64_pair().0.max(1));
        let publisher_session = Arc::new(CurrentSession::new(session.clone()));
        let open_route = Arc::new(move |route: &Route| frame_publisher(&publisher_session, route));
        let send_queues = Arc::new(SendQueues::new(None, QUEUE_LIMITS, open_route));
        let messages = format!("**/oprc/v/{router}/f/**");
        forward(
            session,
            messages,
            router,
            send_queues.clone(),
            forward_destination,
        )
        .await?;
        for announcements in ANNOUNCEMENTS {
            let repeat = move |key: &str| {
                Some(Route::FromRouter(
                    router,
                    Box::new(parse_announcement(key)?),
                ))
            };
            forward(
                session,
                announcements.to_owned(),
                router,
                send_queues.clone(),
                repeat,
            )
            .await?;
        }
        // last, so that the router forwards messages before others learn of the route
        let token_task = mirror_tokens(session, router).await?;
        Ok(Self {
            send_queues,
            token_task,
        })
    }

    pub(crate) async fn close(self) {
        self.send_queues.close().await;
        self.token_task.abort();
    }
}

/// Forwards messages on `keys`. `destination` returns the route for each key.
async fn forward(
    session: &Session,
    keys: String,
    router: RouterId,
    send_queues: Arc<SendQueues>,
    destination: impl Fn(&str) -> Option<Route> + Send + Sync + 'static,
) -> Result<(), MeshError> {
    let receive = move |sample: Sample| {
        let Some((cluster_prefix, key)) = split_cluster_prefix(sample.key_expr().as_str()) else {
            return;
        };
        let Some(destination) = destination(key) else {
            return tracing::debug!(key, "dropped a message without a destination");
        };
        let frame = frame::unpack(key, &sample.payload().to_bytes());
        let cluster_prefix = cluster_prefix.to_owned();
        let route = ForwardedRoute {
            sender: frame.sender.node,
            router,
            cluster_prefix,
            destination,
        };
        let route = Route::Forwarded(Box::new(route));
        for message in frame.messages {
            // the sender notices a lost message as on a broken link
            if let Err(error) = send_queues.push(&route, message) {
                tracing::debug!(%error, "dropped a message that was to be forwarded");
            }
        }
    };
    let declared = session
        .declare_subscriber(keys.clone())
        .callback(receive)
        .background()
        .await;
    declared.map_err(|source| MeshError::Declare { key: keys, source })
}

/// Declares a token for each process that this router sees.
async fn mirror_tokens(
    session: &Session,
    router: RouterId,
) -> Result<tokio::task::JoinHandle<()>, MeshError> {
    // unbounded, but its length is limited by the number of processes
    let (sender, changes) = mpsc::unbounded_channel();
    let receive = move |sample: Sample| {
        let Some((cluster_prefix, key)) = split_cluster_prefix(sample.key_expr().as_str()) else {
            return;
        };
        let Some(node) = node_in_key(key) else { return };
        let Some(inbox) = inbox_in_key(key) else {
            return;
        };
        let key = format!("{cluster_prefix}{}", router_alive_key(router, node, inbox));
        let change = TokenChange {
            key,
            is_alive: sample.kind() == SampleKind::Put,
        };
        let _ = sender.send(change); // the receiver exists until the router closes
    };
    let tokens = session
        .liveliness()
        .declare_subscriber(ALIVE_TOKENS)
        .history(true)
        .callback(receive);
    let declared = tokens.background().await;
    declared.map_err(|source| MeshError::Declare {
        key: ALIVE_TOKENS.into(),
        source,
    })?;
    Ok(tokio::spawn(declare_tokens(session.clone(), changes)))
}

/// A process appeared or disappeared.
struct TokenChange {
    /// The key of the router's token for it.
    key: String,
    is_alive: bool,
}

async fn declare_tokens(session: Session, mut changes: mpsc::UnboundedReceiver<TokenChange>) {
    let mut tokens: HashMap<String, LivelinessToken> = HashMap::new();
    while let Some(TokenChange { key, is_alive }) = changes.recv().await {
        if !is_alive {
            tokens.remove(&key); // dropping it undeclares it
        } else if let Entry::Vacant(entry) = tokens.entry(key) {
            match session
                .liveliness()
                .declare_token(entry.key().clone())
                .await
            {
                Ok(token) => drop(entry.insert(token)),
                Err(error) => {
                    tracing::warn!(key = entry.key(), %error, "declaring the liveliness token of a host failed");
                }
            }
        }
    }
}
