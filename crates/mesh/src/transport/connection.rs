//! The connection of a process to the others: a Zenoh session, or the network of the simulator.

use std::sync::Arc;

use bytes::Bytes;
use oprc_types::id::NodeId;

use super::frame::FrameSender;
use super::key_expressions::Route;
use super::session::{MeshSession, OnToken};
use super::traffic_class::TrafficClass;
use crate::error::MeshError;

/// Receives a message, and the host that has sent it. The id is 0 if the sender is not a host.
pub type OnMessage = Arc<dyn Fn(NodeId, Bytes) + Send + Sync>;

/// Replaces the Zenoh session of one process. In a pattern, `*` matches one segment of a key.
pub trait SimulatedSession: Send + Sync {
    /// Sends a message to the subscribers of `key`. A link transmits messages with a lower
    /// `priority` first.
    fn publish(&self, key: &str, priority: u8, message: Bytes);
    /// Passes the messages whose keys match `pattern` to `receive`.
    fn subscribe(&self, pattern: String, receive: OnMessage);
    /// Declares a token that other processes see while they have a link to this one.
    fn declare_token(&self, key: String);
    /// Reports the present and future tokens whose keys match `pattern`.
    fn watch_tokens(&self, pattern: String, changed: OnToken);
}

/// See [`MeshSession`] for the methods.
pub(crate) enum Connection {
    Zenoh(Box<MeshSession>),
    Simulated(Box<dyn SimulatedSession>),
}

impl Connection {
    pub(crate) fn zenoh(&self) -> Option<&MeshSession> {
        match self {
            Self::Zenoh(session) => Some(session),
            Self::Simulated(_) => None,
        }
    }

    pub(crate) fn send(
        &self,
        route: &Route,
        class: TrafficClass,
        message: impl Into<Bytes>,
    ) -> Result<(), MeshError> {
        let route = match class {
            TrafficClass::Control => &Route::Control(Box::new(route.clone())),
            TrafficClass::Data => route,
        };
        match self {
            Self::Zenoh(session) => session.send(route, message)?,
            Self::Simulated(session) => {
                session.publish(&route.key(), route.priority() as u8, message.into());
            }
        }
        Ok(())
    }

    pub(crate) async fn subscribe(
        &self,
        key: impl Into<String>,
        receive: impl Fn(FrameSender, Bytes) + Send + Sync + 'static,
    ) -> Result<(), MeshError> {
        match self {
            Self::Zenoh(session) => session.subscribe(key, receive).await?,
            Self::Simulated(session) => {
                let receive =
                    move |node, message| receive(FrameSender { node, router: None }, message);
                session.subscribe(key.into(), Arc::new(receive));
            }
        }
        Ok(())
    }

    pub(crate) async fn declare_alive(&self, key: String) -> Result<(), MeshError> {
        match self {
            Self::Zenoh(session) => session.declare_alive(key).await?,
            Self::Simulated(session) => session.declare_token(key),
        }
        Ok(())
    }

    pub(crate) async fn watch_tokens(
        &self,
        pattern: &'static str,
        changed: OnToken,
    ) -> Result<(), MeshError> {
        match self {
            Self::Zenoh(session) => session.watch_tokens(pattern, changed).await?,
            Self::Simulated(session) => session.watch_tokens(pattern.into(), changed),
        }
        Ok(())
    }
}
