//! Upload, deployment and removal of components and classes.

use bytes::Bytes;

use crate::catalog::{Class, ClassSettings};
use crate::error::Problem;

/// Uploads a chunk of a component. Chunks are sent in order, and offset 0 starts again. The host
/// checks the digest after the last one.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PutChunk {
    /// SHA-256 of the whole component.
    #[prost(bytes = "bytes", tag = "1")]
    pub digest: Bytes,
    /// Size of the whole component in bytes.
    #[prost(uint64, tag = "2")]
    pub size: u64,
    /// Position of `data` in the component.
    #[prost(uint64, tag = "3")]
    pub offset: u64,
    /// Up to [`crate::limits::COMPONENT_CHUNK_BYTES`].
    #[prost(bytes = "bytes", tag = "4")]
    pub data: Bytes,
    /// Distinguishes concurrent uploads of the same component.
    #[prost(string, tag = "5")]
    pub upload: String,
}

/// A chunk was stored.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct ChunkStored {
    /// The component is complete, its digest is correct, and it is durable.
    #[prost(bool, tag = "1")]
    pub complete: bool,
}

/// Deploys classes whose components the host has stored: all of them, or none.
#[derive(Clone, PartialEq, prost::Message)]
#[allow(clippy::struct_excessive_bools, reason = "a protobuf message")]
pub struct Deploy {
    /// At least one class.
    #[prost(message, repeated, tag = "1")]
    pub classes: Vec<ClassDeployment>,
    /// Deploy even if this breaks callers of the previous versions.
    #[prost(bool, tag = "2")]
    pub force: bool,
    /// Deploy canaries for this percentage of the objects, 1 to
    /// [`crate::catalog::CANARY_PERCENT_MAX`].
    #[prost(uint32, optional, tag = "3")]
    pub canary_percent: Option<u32>,
    /// Answer with the state of the deployment instead of waiting for its end.
    #[prost(bool, tag = "4")]
    pub respond_async: bool,
    /// Deploy even if waiting workflows would pause.
    #[prost(bool, tag = "5")]
    pub pause_workflows: bool,
    /// Refuse a deployment that cannot be rolled back.
    #[prost(bool, tag = "6")]
    pub reversible: bool,
    /// Deploy even if the new code would reject waiting timers or messages
    /// (`Feature::MessageTrial`).
    #[prost(bool, tag = "12")]
    pub fail_messages: bool,
    /// If the deploying key can deploy all classes, give the classes the rights of that key.
    /// Otherwise a class of a team keeps its rights. A host without `Feature::KeptTeams` always
    /// gives the classes the rights of the key.
    #[prost(bool, tag = "13")]
    pub unconfine: bool,
    /// The [names of the changes](crate::consent) that do not refuse the deployment
    /// (`Feature::AcceptedChanges`).
    #[prost(string, repeated, tag = "14")]
    pub accepted: Vec<String>,
}

impl Deploy {
    /// The names of the classes, as the subject of an error.
    pub fn subject(&self) -> String {
        let names: Vec<_> = self.classes.iter().map(|it| it.class.as_str()).collect();
        names.join(", ")
    }
}

/// One class of a [`Deploy`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct ClassDeployment {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// SHA-256 of the component.
    #[prost(bytes = "bytes", tag = "2")]
    pub digest: Bytes,
    /// The settings of the manifest.
    #[prost(message, required, tag = "3")]
    pub settings: ClassSettings,
    /// The fields whose stored values may be lost, or [`Self::ANY_FIELD`].
    #[prost(string, repeated, tag = "4")]
    pub lose_state: Vec<String>,
    /// The upload has no manifest, so the settings are those that the gateway knows of the class.
    /// The host refuses them if the class has others by now.
    #[prost(bool, tag = "5")]
    pub keeps_settings: bool,
}

impl ClassDeployment {
    /// Gives up all stored values of a class that is under development.
    pub const ANY_FIELD: &str = crate::catalog::GivenUpFields::ANY;
}

/// Checks a deployment without deploying it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PreviewDeployment {
    /// The classes and their new components.
    #[prost(message, required, tag = "1")]
    pub deploy: Deploy,
}

/// What a deployment would do.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DeploymentPlan {
    /// The classes as they would be, without those that no consent would make acceptable.
    #[prost(message, repeated, tag = "1")]
    pub classes: Vec<Class>,
    /// All reasons for which the deployment would be refused.
    #[prost(message, optional, tag = "2")]
    pub refusal: Option<Problem>,
    /// Those of [`Deployed::warnings`], each after the name of its class.
    #[prost(string, repeated, tag = "3")]
    pub warnings: Vec<String>,
}

/// Makes the canaries of classes their current versions, all at once.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Promotion {
    /// The names of the classes. At least one must have a canary.
    #[prost(string, repeated, tag = "1")]
    pub classes: Vec<String>,
    /// As [`Rollback::scopes`], for the canaries.
    #[prost(string, repeated, tag = "2")]
    pub scopes: Vec<String>,
    /// As [`Deploy::pause_workflows`].
    #[prost(bool, tag = "3")]
    pub pause_workflows: bool,
    /// As [`Deploy::fail_messages`] (`Feature::MessageTrial`).
    #[prost(bool, tag = "12")]
    pub fail_messages: bool,
    /// As [`Deploy::accepted`] (`Feature::AcceptedChanges`).
    #[prost(string, repeated, tag = "14")]
    pub accepted: Vec<String>,
}

/// Deploys earlier versions of classes again, all at once.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Rollback {
    /// The names of the classes. Only those that were changed last are rolled back.
    #[prost(string, repeated, tag = "1")]
    pub classes: Vec<String>,
    /// The version; absent for the one before the current one.
    #[prost(uint64, optional, tag = "2")]
    pub version: Option<u64>,
    /// The scopes of a caller that can deploy only some classes. The version must not reach more
    /// than they allow.
    #[prost(string, repeated, tag = "3")]
    pub scopes: Vec<String>,
    /// As [`Deploy::pause_workflows`].
    #[prost(bool, tag = "4")]
    pub pause_workflows: bool,
    /// As [`Deploy::fail_messages`] (`Feature::MessageTrial`).
    #[prost(bool, tag = "12")]
    pub fail_messages: bool,
    /// The fields whose new members the earlier code may drop, each as `CLASS.FIELD`. Needs
    /// `Feature::StoredValueChecks`.
    #[prost(string, repeated, tag = "10")]
    pub lose_state: Vec<String>,
    /// As [`Deploy::accepted`] (`Feature::AcceptedChanges`).
    #[prost(string, repeated, tag = "14")]
    pub accepted: Vec<String>,
}

/// A class or canary was deployed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Deployed {
    /// The class as it is now, or its canary if [`Deployed::canary_percent`] is set.
    #[prost(message, required, tag = "1")]
    pub class: Class,
    /// Component and settings are those of the current version, so nothing changed.
    #[prost(bool, tag = "2")]
    pub unchanged: bool,
    /// The catalog revision that contains the deployment.
    #[prost(uint64, tag = "3")]
    pub revision: u64,
    /// The percentage of the deployed canary; 0 if the class itself was deployed.
    #[prost(uint32, tag = "4")]
    pub canary_percent: u32,
    /// The version of the canary that this deployment ended; 0 if there was none.
    #[prost(uint64, tag = "5")]
    pub ended_canary_version: u64,
    /// The fields whose stored values this version loses or misreads, with the deployer's consent.
    #[prost(string, repeated, tag = "6")]
    pub lost_state: Vec<String>,
    /// What will not work as expected with this version, as texts for people.
    #[prost(string, repeated, tag = "7")]
    pub warnings: Vec<String>,
    /// The names in [`Deploy::accepted`] whose changes break callers of the previous version
    /// (`Feature::AcceptedChanges`).
    #[prost(string, repeated, tag = "8")]
    pub accepted: Vec<String>,
}

/// The classes that one entry of the catalog has deployed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DeployedClasses {
    /// In the order of the request.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<Deployed>,
}

impl DeployedClasses {
    /// The catalog revision that contains all of them.
    pub fn revision(&self) -> u64 {
        self.items.iter().map(|it| it.revision).max().unwrap_or(0)
    }
}

/// Removes a class.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RemoveClass {
    /// Its name.
    #[prost(string, tag = "1")]
    pub class: String,
    /// Also delete its objects. Otherwise they are available again after another deployment.
    #[prost(bool, tag = "2")]
    pub purge: bool,
    /// Refuse to purge a class that is read-only or has a quarantined method, because the caller is
    /// not an administrator.
    #[prost(bool, tag = "3")]
    pub keeps_suspended: bool,
    /// Delete the class's own grid without waiting for its transactions and messages. Only for
    /// administrators.
    #[prost(bool, tag = "4")]
    pub force: bool,
}

/// Makes a class read-only or quarantines one of its methods, or ends that.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ChangeSuspension {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The method or function to quarantine; absent to make the class read-only.
    #[prost(string, optional, tag = "2")]
    pub method: Option<String>,
    /// The suspension begins; otherwise it ends.
    #[prost(bool, tag = "3")]
    pub suspended: bool,
}

/// A revision of the catalog.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Revision {
    /// The index in the catalog's log.
    #[prost(uint64, tag = "1")]
    pub revision: u64,
}

/// Lists the deployments of a class.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ListVersions {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
}

/// The deployments of a class.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ClassVersions {
    /// Oldest first, without settings and methods.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<Class>,
}

/// Downloads a chunk of a component.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReadChunk {
    /// SHA-256 of the component.
    #[prost(bytes = "bytes", tag = "1")]
    pub digest: Bytes,
    /// Position of the chunk in the component.
    #[prost(uint64, tag = "2")]
    pub offset: u64,
}

/// A chunk of a component. All but the last have [`crate::limits::COMPONENT_CHUNK_BYTES`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct ChunkRead {
    /// Size of the whole component in bytes.
    #[prost(uint64, tag = "1")]
    pub size: u64,
    /// Empty if the offset is past the end.
    #[prost(bytes = "bytes", tag = "2")]
    pub data: Bytes,
}

/// Stores a component durably on a host, which fetches it from another one if necessary.
#[derive(Clone, PartialEq, prost::Message)]
pub struct FetchComponent {
    /// SHA-256 of the component.
    #[prost(bytes = "bytes", tag = "1")]
    pub digest: Bytes,
    /// A host that has stored it.
    #[prost(uint64, tag = "2")]
    pub from: u64,
    /// Also compile it, because this class is about to use it.
    #[prost(string, optional, tag = "3")]
    pub compile_for: Option<String>,
}

/// Deletes the old versions of a class.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PruneVersions {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The number of the newest versions that remain. The current one always does.
    #[prost(uint32, tag = "2")]
    pub keep: u32,
    /// The time of the request, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "3")]
    pub at_ms: u64,
}
