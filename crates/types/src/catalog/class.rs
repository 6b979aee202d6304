//! A deployed class and its methods.

use std::collections::BTreeMap;

use super::settings::{ClassSettings, Colocation, Index};
use super::state_shape::{STATE_VERSION_FIELD, StateShape};
use crate::id::{ClassId, ClassName, ObjectId, prefix_slot, slot};
use crate::schema::MethodSchema;
use crate::wit_types::WitType;

/// One revision of a deployed class.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Class {
    /// Its number, never used for another class; part of every storage key.
    #[prost(message, required, tag = "1")]
    pub id: ClassId,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The grid that stores its objects.
    #[prost(string, tag = "3")]
    pub grid: String,
    /// The revision of the catalog that deployed this component and these settings, or changed the
    /// configuration.
    #[prost(uint64, tag = "4")]
    pub revision: u64,
    /// Counts the deployments of the class from 1.
    #[prost(uint64, tag = "5")]
    pub version: u64,
    /// SHA-256 of the component.
    #[prost(bytes = "bytes", tag = "6")]
    pub digest: bytes::Bytes,
    /// The settings of the manifest.
    #[prost(message, required, tag = "7")]
    pub settings: ClassSettings,
    /// The exported methods and the external ones, sorted by name; only the external ones if
    /// [`Class::generic`] is set.
    #[prost(message, repeated, tag = "8")]
    pub methods: Vec<Method>,
    /// The component exports `oprc:odgm/handler`, which accepts any method name.
    #[prost(bool, tag = "9")]
    pub generic: bool,
    /// When it was deployed, in milliseconds since the Unix epoch, by the clock of the deploying
    /// host.
    #[prost(uint64, tag = "10")]
    pub deployed_at_ms: u64,
    /// A version that serves some of the objects, at the same revision; see [`crate::catalog`].
    #[prost(message, optional, boxed, tag = "11")]
    pub canary: Option<Box<Canary>>,
    /// Since when each of the schedules in the settings has its times, in their order and in
    /// milliseconds since the Unix epoch. Earlier times do not count as missed.
    #[prost(uint64, repeated, tag = "12")]
    pub schedule_starts_ms: Vec<u64>,
    /// What its objects store. `None` unless the component exports `oprc:odgm/stored-state`.
    #[prost(message, optional, tag = "13")]
    pub state: Option<StateShape>,
    /// Its documentation, from the manifest or the component; empty if neither has any.
    #[prost(string, tag = "14")]
    pub doc: String,
    /// Since when all objects have had a lifetime (`expire_after_hours`), in milliseconds since the
    /// Unix epoch. Earlier calls may not have been recorded, so no lifetime counts from an earlier
    /// time. 0 without a lifetime, and for one that is older than `Feature::ValueExpiry`. A canary
    /// uses the time of its class.
    #[prost(uint64, tag = "30")]
    pub lifetime_since_ms: u64,
    /// Indexes that partitions maintain besides those in the settings.
    #[prost(message, repeated, tag = "20")]
    pub standby_indexes: Vec<StandbyIndex>,
    /// The component exports `wasi:http/incoming-handler` or has assets, so the class serves HTTP
    /// requests itself.
    #[prost(bool, tag = "79")]
    pub serves_http: bool,
}

/// An index of the next version of a class, which is built before that version takes effect, or of
/// the previous one, which queries in flight still read.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StandbyIndex {
    /// Its definition.
    #[prost(message, required, tag = "1")]
    pub index: Index,
    /// When partitions drop it, in milliseconds since the Unix epoch. So an interrupted deployment
    /// leaves nothing behind.
    #[prost(uint64, tag = "2")]
    pub until_ms: u64,
    /// The index is unique and belongs to the next version, so commits must already keep it free of
    /// duplicates. `Feature::UniqueIndexes`.
    #[prost(bool, tag = "3")]
    pub is_enforced: bool,
}

/// A version of a class that serves a percentage of its objects.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Canary {
    /// 1 to [`crate::catalog::CANARY_PERCENT_MAX`].
    #[prost(uint32, tag = "1")]
    pub percent: u32,
    /// The class as these objects see it. Id, name, grid and revision are those of the class; the
    /// version is its own.
    #[prost(message, required, tag = "2")]
    pub class: Class,
}

/// An exported method or function.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Method {
    /// Its exported name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its parameters in order.
    #[prost(message, repeated, tag = "2")]
    pub params: Vec<Param>,
    /// The WIT type of its result, such as `result<u64, string>`; empty if it has none.
    #[prost(string, tag = "3")]
    pub result: String,
    /// The manifest or the component declares it read-only.
    #[prost(bool, tag = "4")]
    pub readonly: bool,
    /// Its documentation, from the manifest or the component; empty if neither has any.
    #[prost(string, tag = "5")]
    pub doc: String,
    /// Its types for callers, as the JSON of a [`MethodSchema`]. The WIT types are for guests.
    #[prost(string, tag = "6")]
    pub schema: String,
}

/// A parameter.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Param {
    /// Its name in WIT.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its WIT type, with named types written out.
    #[prost(string, tag = "2")]
    pub ty: String,
}

impl Class {
    /// Copies all but the methods, the documentation, the schema of the state and the canary, for a
    /// request that keeps the class while it waits.
    ///
    /// The methods can take a megabyte, and each waiting request could keep those of another
    /// revision.
    #[must_use]
    pub fn without_methods(&self) -> Self {
        Self {
            name: self.name.clone(),
            grid: self.grid.clone(),
            digest: self.digest.clone(),
            settings: ClassSettings {
                doc: String::new(),
                method_docs: BTreeMap::new(),
                ..self.settings.clone()
            },
            schedule_starts_ms: self.schedule_starts_ms.clone(),
            standby_indexes: self.standby_indexes.clone(),
            methods: Vec::new(),
            doc: String::new(),
            canary: None,
            state: self.state.as_ref().map(|state| StateShape {
                version: state.version,
                schema: String::new(),
                given_up: state.given_up.clone(),
            }),
            ..*self
        }
    }

    /// The methods that descriptions of the class show: all but the private ones.
    pub fn described_methods(&self) -> impl Iterator<Item = &Method> {
        let methods = self.methods.iter();
        methods.filter(|method| !self.settings.is_private(&method.name))
    }

    /// An index of the settings as partitions store it. Each state version has indexes of its own,
    /// so that those of the next one can be prepared while this one serves.
    pub fn stored_index(&self, index: Index) -> Index {
        let version = self.state_version();
        Index {
            state_version: if version > 1 { version } else { 0 },
            ..index
        }
    }

    /// The index without fields that lists the objects with another state version, if there can be
    /// any.
    pub fn state_version_index(&self) -> Option<Index> {
        let index = || Index {
            name: STATE_VERSION_FIELD.to_owned(),
            ..Index::default()
        };
        (self.state_version() > 1).then(|| self.stored_index(index()))
    }

    /// The stored indexes that list the objects which need an upgrade: for their state version, or
    /// for the computed initial value of an indexed field.
    pub fn upgrade_indexes(&self) -> Vec<Index> {
        let declared = self.settings.indexes.iter();
        let computing = declared.filter(|index| index.has_computed_field());
        let computing = computing.map(|index| self.stored_index(index.clone()));
        let versions = self.state_version_index().into_iter();
        versions.chain(computing).collect()
    }

    /// All indexes that partitions store for this version.
    pub fn stored_indexes(&self) -> Vec<Index> {
        let declared = self.settings.indexes.iter().cloned();
        let declared = declared.map(|index| self.stored_index(index));
        declared.chain(self.state_version_index()).collect()
    }

    /// The indexes that partitions maintain at a time, in milliseconds since the Unix epoch.
    pub fn indexes_at(&self, at_ms: u64) -> Vec<Index> {
        let standby = self.standby_indexes.iter().filter(|it| it.until_ms > at_ms);
        let mut indexes = self.stored_indexes();
        indexes.extend(standby.map(|it| it.index.clone()));
        indexes
    }

    /// The unique indexes that commits must satisfy, as partitions store them. `now_ms` returns the
    /// milliseconds since the Unix epoch.
    pub fn unique_indexes(&self, now_ms: impl Fn() -> u64) -> Vec<Index> {
        let declared = self.settings.indexes.iter().filter(|it| it.is_unique);
        let standby = self.standby_indexes.iter();
        let next = standby.filter(|it| it.is_enforced && it.until_ms > now_ms());
        declared
            .map(|index| self.stored_index(index.clone()))
            .chain(next.map(|it| it.index.clone()))
            .collect()
    }

    /// The state version. 0 if the class does not declare its state.
    pub fn state_version(&self) -> u32 {
        self.state.as_ref().map_or(0, |state| state.version)
    }

    /// The slot of one of the class's objects. `name` is the parsed name of the class.
    pub(super) fn slot(&self, name: &ClassName, object: &ObjectId) -> u16 {
        let shared = match self.settings.colocate() {
            Colocation::None => None,
            Colocation::Prefix => prefix_slot(object),
        };
        shared.unwrap_or_else(|| slot(name, object))
    }
}

impl Method {
    /// A method with these WIT types, and the schema that follows from them.
    pub fn from_wit(name: &str, params: &[(String, WitType)], result: Option<&WitType>) -> Self {
        let param = |(name, ty): &(String, WitType)| Param {
            name: name.clone(),
            ty: ty.to_string(),
        };
        Self {
            name: name.to_owned(),
            params: params.iter().map(param).collect(),
            result: result.map(ToString::to_string).unwrap_or_default(),
            schema: MethodSchema::from_wit(name, params, result).to_json(),
            ..Self::default()
        }
    }

    /// Its types for callers. An empty [`Self::schema`] takes and gives nothing.
    pub fn parsed_schema(&self) -> MethodSchema {
        // any other text is one that a host has written
        serde_json::from_str(&self.schema).unwrap_or_else(|_| MethodSchema {
            name: self.name.clone(),
            ..MethodSchema::default()
        })
    }

    /// The signature in WIT: `increment: func(by: u64) -> u64`.
    pub fn signature(&self) -> String {
        let params: Vec<_> = self
            .params
            .iter()
            .map(|param| format!("{}: {}", param.name, param.ty))
            .collect();
        let result = if self.result.is_empty() {
            String::new()
        } else {
            format!(" -> {}", self.result)
        };
        format!("{}: func({}){result}", self.name, params.join(", "))
    }
}
