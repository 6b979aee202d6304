//! Reports what Zenoh clients publish.

use futures::future::BoxFuture;
use zenoh::Session;
use zenoh::sample::Sample;

use crate::error::MeshError;
use crate::mesh::Mesh;
use crate::transport::session::Declaration;

impl Mesh {
    /// Passes the key of each `put` and `delete` that matches `keys` to `report`, which must not
    /// block. This lasts until the mesh is closed.
    ///
    /// # Errors
    /// [`MeshError::Declare`] or [`MeshError::Closed`].
    pub async fn watch_publications(
        &self,
        keys: &'static str,
        report: impl Fn(&str) + Clone + Send + Sync + 'static,
    ) -> Result<(), MeshError> {
        let Some(session) = self.session() else {
            return Ok(());
        };

        let declare = move |session| -> BoxFuture<'static, _> {
            Box::pin(subscribe(session, keys, report.clone()))
        };
        session.declare(Box::new(declare)).await
    }
}

async fn subscribe(
    session: Session,
    keys: &'static str,
    report: impl Fn(&str) + Send + Sync + 'static,
) -> Result<Declaration, MeshError> {
    let receive = move |sample: Sample| report(sample.key_expr().as_str());
    let subscriber = session.declare_subscriber(keys).callback(receive).await;
    let subscriber = subscriber.map_err(|source| MeshError::Declare {
        key: keys.to_owned(),
        source,
    })?;
    Ok(Box::new(subscriber))
}
