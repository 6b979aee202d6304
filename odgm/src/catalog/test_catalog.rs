//! A catalog without Raft and disk, for tests.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use bytes::Bytes;
use oprc_types::access::{ClassPattern, ClassPatterns};
use oprc_types::catalog::{CatalogView, ClassSettings, Founding, Node, OwnGrid};
use oprc_types::error::Problem;
use oprc_types::wire::{ChangeGrid, CreateGrid, Deployed, GridChange};

use super::apply_command::apply_change;
use super::change_set::{Accepted, CatalogReply};
use super::record_keys::{CatalogKey, CatalogWrite};
use super::state::CatalogState;
use crate::catalog::records::{CatalogChange, CatalogCommand, CatalogItem, DeployRecord};

/// The state of a catalog, and the records that would be stored. Checks after each command that
/// both have the same content.
pub(crate) struct TestCatalog {
    pub(crate) state: CatalogState,
    /// `None` in long simulations, which would be slow with it.
    stored: Option<BTreeMap<Vec<u8>, CatalogItem>>,
    /// The log index of the last command.
    pub(super) index: u64,
}

impl Default for TestCatalog {
    fn default() -> Self {
        Self {
            stored: Some(BTreeMap::new()),
            ..Self::without_store()
        }
    }
}

pub(crate) fn node(id: u64) -> Node {
    Node {
        id,
        ..Node::default()
    }
}

/// A host that is reserved for `tenant=NAME`.
pub(crate) fn reserved_node(id: u64, tenant: &str) -> Node {
    let label = format!("tenant={tenant}");
    Node {
        labels: label.parse().unwrap(),
        reserved_for: Some(label),
        ..node(id)
    }
}

/// A grid on the hosts of a tenant, for the classes whose names begin with that of the tenant.
pub(crate) fn tenant_grid(tenant: &str, replicas: u32) -> GridChange {
    GridChange::Create(CreateGrid {
        partitions: 2,
        replicas,
        selector: format!("tenant={tenant}").parse().unwrap(),
        classes: ClassPatterns::new(ClassPattern::parse(&format!("{tenant}*"))),
    })
}

impl TestCatalog {
    /// A catalog that does not check the stored records.
    pub(crate) fn without_store() -> Self {
        Self {
            state: CatalogState::default(),
            stored: None,
            index: 0,
        }
    }

    /// A founded cluster with hosts 1 to `nodes`.
    pub(crate) fn founded(founding: Founding, nodes: u64) -> Self {
        let mut catalog = Self::default();
        catalog.run(&CatalogCommand::Found(founding)).unwrap();
        for id in 1..=nodes {
            catalog.run(&CatalogCommand::SetNode(node(id))).unwrap();
        }
        catalog
    }

    /// Like [`Self::founded`], with the default grid on host 1.
    pub(super) fn with_nodes(nodes: u64) -> Self {
        Self::founded(
            Founding {
                cluster: 7,
                expect: 1,
                replicas: 1,
                groups: 1,
                partitions: 16,
                cluster_version: 0,
                timeless_keys_since_ms: 0,
                is_recovered: false,
                first_issuer: None,
                backups: None,
            },
            nodes,
        )
    }

    /// Applies a command.
    pub(crate) fn run(&mut self, command: &CatalogCommand) -> Result<CatalogReply, Problem> {
        self.run_change(&command.clone().into())
    }

    /// Applies the command of a log entry.
    pub(super) fn run_change(&mut self, change: &CatalogChange) -> Result<CatalogReply, Problem> {
        self.index += 1;
        let command = change.command.as_ref().unwrap();
        let Accepted { writes, reply } = apply_change(&self.state, change, command, self.index)?;
        let before = self.stored.is_some().then(|| self.view());
        let classes: Vec<_> = writes
            .iter()
            .filter_map(CatalogWrite::class)
            .cloned()
            .collect();
        for write in writes {
            if let Some(stored) = &mut self.stored {
                match &write {
                    CatalogWrite::Put(item) => {
                        stored.insert(CatalogKey::of(item).to_bytes(), item.clone())
                    }
                    CatalogWrite::Delete(key) => stored.remove(&key.to_bytes()),
                };
            }
            self.state.apply(write);
        }
        if let Some(stored) = &self.stored {
            let mut loaded = CatalogState::default();
            for item in stored.values() {
                loaded.apply(CatalogWrite::Put(item.clone()));
            }
            assert_eq!(loaded, self.state);
        }
        if let Some(before) = before {
            assert_eq!(self.state.view_after(&before, &classes), self.view());
        }
        Ok(reply)
    }

    /// Applies a command that deploys a class.
    pub(super) fn run_deployment(&mut self, command: &CatalogCommand) -> Result<Deployed, Problem> {
        Ok(self.run(command)?.deployed.remove(0))
    }

    /// Deploys a component. Its digest is any text.
    pub(super) fn deploy(
        &mut self,
        class: &str,
        digest: &'static str,
        own_grid: Option<OwnGrid>,
    ) -> Result<Deployed, Problem> {
        self.run_deployment(&CatalogCommand::Deploy(DeployRecord {
            class: class.into(),
            digest: Bytes::from_static(digest.as_bytes()),
            settings: ClassSettings {
                own_grid,
                ..ClassSettings::default()
            },
            ..DeployRecord::default()
        }))
    }

    pub(crate) fn change_grid(
        &mut self,
        name: &str,
        change: GridChange,
    ) -> Result<CatalogReply, Problem> {
        self.run(&CatalogCommand::ChangeGrid(ChangeGrid {
            name: name.into(),
            change: Some(change),
        }))
    }

    pub(crate) fn view(&self) -> CatalogView {
        self.state.view()
    }
}
