//! A deployment as the host requests it, and its command for the log.

use bytes::Bytes;
use oprc_types::catalog::{ClassSettings, Method, StateShape};
use oprc_types::id::{ClassName, Digest};
use oprc_types::wire::DeploymentStart;

use crate::catalog::records::{CanaryRecord, CatalogCommand, DeployRecord};

/// A class to deploy.
#[derive(Debug, Clone)]
pub struct NewRevision {
    /// The class's name.
    pub class: ClassName,
    /// The component. Hosts must have it already.
    pub digest: Digest,
    /// The settings from the manifest.
    pub settings: ClassSettings,
    /// The exported methods, ordered by name.
    pub methods: Vec<Method>,
    /// The component exports the generic handler.
    pub generic: bool,
    /// The component handles HTTP requests itself.
    pub serves_http: bool,
    /// The documentation of the class.
    pub doc: String,
    /// What the objects store, if the component declares it.
    pub state: Option<StateShape>,
    /// The clock of the deploying host, in milliseconds since the Unix epoch.
    pub deployed_at_ms: u64,
    /// Deploy it even if that breaks callers or the stored state of the previous version.
    pub force: bool,
    /// Deploy it as a canary that serves this percentage of the objects.
    pub canary: Option<u32>,
    /// When the deployment began; `None` if it may overwrite any change.
    pub start: Option<DeploymentStart>,
}

impl NewRevision {
    pub(crate) fn into_command(self) -> CatalogCommand {
        let deploy = DeployRecord {
            class: self.class.as_str().to_owned(),
            digest: Bytes::copy_from_slice(self.digest.as_bytes()),
            settings: self.settings,
            methods: self.methods,
            generic: self.generic,
            serves_http: self.serves_http,
            doc: self.doc,
            state: self.state,
            deployed_at_ms: self.deployed_at_ms,
            keep_methods: !self.force,
            start: self.start,
        };
        match self.canary {
            None => CatalogCommand::Deploy(deploy),
            Some(share) => CatalogCommand::Canary(CanaryRecord { deploy, share }),
        }
    }
}
