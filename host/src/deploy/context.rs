//! What all steps of a deployment share.

use std::sync::Arc;

use oprc_mesh::PeerNetwork;
use oprc_odgm::Odgm;

use super::deployments::Deployments;
use crate::components::class_registry::ClassRegistry;
use crate::grid::object_client::ObjectClient;

/// The parts of the host that changes of classes use.
#[derive(Clone)]
pub(crate) struct DeployContext {
    pub(crate) odgm: Arc<Odgm>,
    pub(crate) peers: Arc<dyn PeerNetwork>,
    pub(crate) classes: Arc<ClassRegistry>,
    pub(crate) objects: Arc<ObjectClient>,
    pub(crate) deployments: Deployments,
}
