//! Forwards messages and announcements in a router.
//!
//! For each process that it sees, the router declares a liveliness token of its own. Other
//! processes then send it messages for that process, which it forwards in order without decoding
//! them. Each of the two links has its own flow control.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;
use zenoh::Session;
use zenoh::liveliness::LivelinessToken;
use zenoh::sample::{Sample, SampleKind};

use crate::error::MeshError;
use crate::transport::flow_control::{Receiver, Sender};
use crate::transport::frame::Frame;
use crate::transport::key_expressions::{
    CONTROL_PRIORITY, ForwardedRoute, Route, RouterId, forward_destination, inbox_in_key,
    node_in_key, parse_announcement, random_id, router_alive_key, split_cluster_prefix,
};
use crate::transport::session::{CurrentSession, frame_publisher};

/// The liveliness tokens of all clusters.
const ALIVE_TOKENS: &str = "**/oprc/n/*/alive/*";
/// The announcements of all clusters.
const ANNOUNCEMENTS: [&str; 2] = ["**/oprc/n/*/leads", "**/oprc/n/*/catalog"];

/// The forwarding part of a router.
pub(crate) struct Relay {
    forwarder: Arc<Forwarder>,
    /// Maintains the tokens of the reachable processes.
    token_task: tokio::task::JoinHandle<()>,
}

impl Relay {
    pub(crate) async fn start(session: &Session) -> Result<Self, MeshError> {
        let router = RouterId(random_id());
        let publisher_session = Arc::new(CurrentSession::new(session.clone()));
        let open_route = move |route: &Route| frame_publisher(&publisher_session, route);
        let forwarder = Arc::new(Forwarder {
            router,
            sender: Sender::start(None, open_route)?,
            receiver: Receiver::default(),
        });

        let acknowledgements = format!("**/{}", forwarder.sender.acknowledgement_key());
        subscribe(
            session,
            &acknowledgements,
            &forwarder,
            Forwarder::acknowledge,
        )
        .await?;
        let messages = format!("**/oprc/v/{router}/f/**");
        subscribe(session, &messages, &forwarder, Forwarder::forward).await?;
        for announcements in ANNOUNCEMENTS {
            subscribe(session, announcements, &forwarder, Forwarder::repeat).await?;
        }

        // last, so that the router forwards messages before others learn of the route
        let token_task = mirror_tokens(session, router).await?;
        Ok(Self {
            forwarder,
            token_task,
        })
    }

    pub(crate) async fn close(self) {
        self.forwarder.sender.close().await;
        self.token_task.abort();
    }
}

/// A frame that has reached the router.
struct Arrival<'s> {
    cluster_prefix: &'s str,
    /// The key without that prefix.
    key: &'s str,
    is_control: bool,
    frame: Frame,
}

impl<'s> Arrival<'s> {
    fn parse(sample: &'s Sample) -> Option<Self> {
        let (cluster_prefix, key) = split_cluster_prefix(sample.key_expr().as_str())?;
        Some(Self {
            cluster_prefix,
            key,
            is_control: sample.priority() == CONTROL_PRIORITY,
            frame: Frame::unpack(key, &sample.payload().to_bytes())?,
        })
    }
}

/// Passes the frames on `keys` to a method of `forwarder`.
async fn subscribe(
    session: &Session,
    keys: &str,
    forwarder: &Arc<Forwarder>,
    method: fn(&Forwarder, Arrival<'_>),
) -> Result<(), MeshError> {
    let forwarder = Arc::downgrade(forwarder); // its thread owns the session
    let receive = move |sample: Sample| {
        if let Some(forwarder) = forwarder.upgrade()
            && let Some(arrival) = Arrival::parse(&sample)
        {
            method(&forwarder, arrival);
        }
    };

    let subscriber = session.declare_subscriber(keys).callback(receive);
    let declared = subscriber.background().await;
    declared.map_err(|source| MeshError::Declare {
        key: keys.into(),
        source,
    })
}

struct Forwarder {
    router: RouterId,
    sender: Sender,
    receiver: Receiver,
}

impl Forwarder {
    fn acknowledge(&self, arrival: Arrival<'_>) {
        for message in arrival.frame.messages {
            self.sender.acknowledge(message);
        }
    }

    /// Forwards messages to one process.
    fn forward(&self, arrival: Arrival<'_>) {
        match forward_destination(arrival.key) {
            Some(route) if arrival.is_control => {
                self.pass_on(arrival, Route::Control(route.into()));
            }
            Some(route) => self.pass_on(arrival, route),
            None => tracing::debug!(arrival.key, "dropped a message without a destination"),
        }
    }

    /// Repeats announcements for all processes.
    fn repeat(&self, arrival: Arrival<'_>) {
        if let Some(route) = parse_announcement(arrival.key) {
            self.pass_on(arrival, Route::FromRouter(self.router, route.into()));
        }
    }

    fn pass_on(&self, arrival: Arrival<'_>, destination: Route) {
        let sender = arrival.frame.sender().node;
        let in_cluster = |destination| {
            Route::Forwarded(Box::new(ForwardedRoute {
                sender,
                router: self.router,
                cluster_prefix: arrival.cluster_prefix.to_owned(),
                destination,
            }))
        };

        let answer = |route, message| self.send(&in_cluster(route), message);
        let route = in_cluster(destination);
        for message in self.receiver.receive(arrival.frame, answer) {
            self.send(&route, message);
        }
    }

    /// The sender of a message that does not fit notices the loss as on a broken link.
    fn send(&self, route: &Route, message: Bytes) {
        if let Err(error) = self.sender.push(route, message) {
            tracing::debug!(%error, "dropped a message that was to be forwarded");
        }
    }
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
