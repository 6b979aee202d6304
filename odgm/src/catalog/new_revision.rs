//! Changes of classes as the host requests them, and their command for the log.

use bytes::Bytes;
use oprc_types::catalog::{ClassSettings, Method, StateShape};
use oprc_types::id::{ClassName, Digest};
use oprc_types::wire::{AuditedOperation, DeploymentStart};

use crate::catalog::records::{
    AuditEntry, CanaryRecord, CatalogChange, CatalogCommand, DeployRecord, PromoteRecord,
    RollbackRecord, TogetherRecord,
};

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
    /// Deploy it even if that breaks callers of the previous version.
    pub force: bool,
    /// See [`oprc_types::wire::Deploy::accepted`].
    pub accepted: Vec<String>,
    /// See [`oprc_types::wire::ClassDeployment::lose_state`].
    pub lose_state: Vec<String>,
    /// Deploy it as a canary that serves this percentage of the objects.
    pub canary: Option<u32>,
    /// When the deployment began; `None` if it may overwrite any change.
    pub start: Option<DeploymentStart>,
}

impl NewRevision {
    fn into_command(self, deployed_at_ms: u64) -> CatalogCommand {
        let deploy = DeployRecord {
            class: self.class.as_str().to_owned(),
            digest: Bytes::copy_from_slice(self.digest.as_bytes()),
            settings: self.settings,
            methods: self.methods,
            generic: self.generic,
            serves_http: self.serves_http,
            doc: self.doc,
            state: self.state,
            deployed_at_ms,
            keep_methods: !self.force,
            accepted: self.accepted,
            lose_state: self.lose_state,
            start: self.start,
        };
        match self.canary {
            None => CatalogCommand::Deploy(deploy),
            Some(share) => CatalogCommand::Canary(CanaryRecord { deploy, share }),
        }
    }
}

/// What gives a class another version.
#[derive(Debug, Clone)]
pub enum ClassChange {
    /// Deploys a class or a canary. With the same component, settings and methods as before,
    /// nothing changes.
    Deploy(Box<NewRevision>),
    /// Deploys an earlier version again, as a new version.
    Rollback {
        /// The name of the class.
        class: String,
        /// The number of the earlier version.
        to: u64,
    },
    /// Makes the canary the current version.
    Promote {
        /// The name of the class.
        class: String,
        /// See [`oprc_types::wire::Promotion::scopes`].
        scopes: Vec<String>,
    },
}

impl From<NewRevision> for ClassChange {
    fn from(revision: NewRevision) -> Self {
        Self::Deploy(Box::new(revision))
    }
}

impl ClassChange {
    fn class(&self) -> &str {
        match self {
            Self::Deploy(revision) => revision.class.as_str(),
            Self::Rollback { class, .. } | Self::Promote { class, .. } => class,
        }
    }

    fn into_command(self, at_ms: u64) -> CatalogCommand {
        match self {
            Self::Deploy(revision) => revision.into_command(at_ms),
            Self::Rollback { class, to } => {
                CatalogCommand::Rollback(RollbackRecord { class, to, at_ms })
            }
            Self::Promote { class, scopes } => CatalogCommand::Promote(PromoteRecord {
                class,
                at_ms,
                scopes,
            }),
        }
    }
}

/// One log entry with all `changes`. Each has the one of `operations` that names its class.
pub(crate) fn log_entry(
    changes: Vec<ClassChange>,
    at_ms: u64,
    operations: &[AuditedOperation],
) -> CatalogChange {
    let part = |change: ClassChange| {
        let operation = operations.iter().find(|it| it.class == change.class());
        CatalogChange {
            audit: operation.map(AuditEntry::new),
            command: Some(change.into_command(at_ms)),
        }
    };
    let parts = changes.into_iter().map(part).collect();
    CatalogCommand::Together(TogetherRecord { parts }).into()
}
