//! Publishes events for Zenoh clients: `oprc/events/<class>/<id>`, one JSON document per event
//! ([`oprc_types::events`]).
//!
//! Events may be lost. Gateways read the event log instead ([`oprc_types::wire::ReadEvents`]).

use std::sync::Arc;

use futures::future::BoxFuture;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::sync::watch;
use zenoh::matching::MatchingStatus;
use zenoh::qos::{CongestionControl, Priority};
use zenoh::{Session, Wait as _};

use crate::error::MeshError;
use crate::mesh::Mesh;
use crate::transport::session::Declaration;

const EVENTS_KEY: &str = "oprc/events";
/// Bytes of an id that are percent-encoded: all except the unreserved ones of RFC 3986. Zenoh gives
/// some others a meaning.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Publishes events while there are subscribers.
pub struct EventPublisher {
    mesh: Mesh,
    has_subscribers: Arc<watch::Sender<bool>>,
}

impl Mesh {
    /// Creates a publisher. Without a network connection it never has subscribers.
    ///
    /// # Errors
    /// [`MeshError::Declare`].
    pub async fn event_publisher(&self) -> Result<EventPublisher, MeshError> {
        let has_subscribers = Arc::new(watch::Sender::new(false));
        if let Some(session) = self.session() {
            let sender = has_subscribers.clone();
            let declare = move |session| -> BoxFuture<'static, _> {
                Box::pin(detect_subscribers(session, sender.clone()))
            };
            session.declare(Box::new(declare)).await?;
        }
        Ok(EventPublisher {
            mesh: self.clone(),
            has_subscribers,
        })
    }
}

/// Declares a publisher that never publishes, only to learn from Zenoh whether there are
/// subscribers.
async fn detect_subscribers(
    session: Session,
    has_subscribers: Arc<watch::Sender<bool>>,
) -> Result<Declaration, MeshError> {
    let key = format!("{EVENTS_KEY}/**");
    let failed = |source| MeshError::Declare {
        key: key.clone(),
        source,
    };
    let publisher = session
        .declare_publisher(key.clone())
        .await
        .map_err(failed)?;
    let update = move |matching: bool| {
        has_subscribers
            .send_if_modified(|current| std::mem::replace(current, matching) != matching);
    };
    update(false);
    let update_later = update.clone();
    let status_changed = move |status: MatchingStatus| update_later(status.matching());
    publisher
        .matching_listener()
        .callback(status_changed)
        .background()
        .await
        .map_err(failed)?;
    if publisher
        .matching_status()
        .await
        .map_err(failed)?
        .matching()
    {
        update(true);
    }
    Ok(Box::new(publisher))
}

impl EventPublisher {
    /// Reports whether there are subscribers.
    pub fn watch_subscribers(&self) -> watch::Receiver<bool> {
        self.has_subscribers.subscribe()
    }

    /// Publishes an event of an object. Does not wait: if a link is congested, the event is
    /// dropped.
    pub fn publish(&self, class: &str, object: &str, document: Vec<u8>) {
        let Some(session) = self.mesh.session() else {
            return;
        };
        let key = event_key(class, object);
        let session = session.session();
        let put = session
            .put(key, document)
            .encoding(zenoh::bytes::Encoding::APPLICATION_JSON)
            .priority(Priority::DataLow)
            .congestion_control(CongestionControl::Drop);
        if let Err(error) = put.wait() {
            tracing::debug!(%error, class, object, "publishing an event failed");
        }
    }
}

/// The key under which the events of an object are published.
fn event_key(class: &str, object: &str) -> String {
    format!(
        "{EVENTS_KEY}/{class}/{}",
        utf8_percent_encode(object, ENCODED)
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use zenoh::key_expr::KeyExpr;

    use super::*;

    #[test]
    fn every_object_has_a_valid_key() {
        assert_eq!(event_key("A", "a.b-c_d~e"), "oprc/events/A/a.b-c_d~e");
        let of_class = KeyExpr::try_from("oprc/events/A/*").unwrap();
        for id in [
            "auth0|5f7c",
            "@a",
            "a/b",
            "*",
            "$*",
            "a?b#c",
            "a%2Fb",
            "Jürgen",
            " ",
        ] {
            let key = KeyExpr::try_from(event_key("A", id)).unwrap();
            assert!(of_class.includes(&key), "{key}");
        }
    }
}
