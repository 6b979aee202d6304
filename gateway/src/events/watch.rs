//! Watches a set of dependencies, in the hubs of their classes.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::FutureExt as _;
use oprc_types::catalog::CatalogView;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::read_set::{Dependency, DependencyKind};
use tokio::sync::Notify;

use super::hub::EventContent;
use super::registry::{HubLease, Hubs};
use super::subscribe::open_hub;
use crate::context::Context;
use crate::error::Result;

/// Tells whether a commit has touched any of its dependencies.
#[derive(Default)]
pub(crate) struct Watch {
    signal: Arc<Notify>,
    entries: Vec<Entry>,
}

/// A dependency in its hub, until this is dropped.
struct Entry {
    dependency: Dependency,
    signal: Arc<Notify>,
    lease: Arc<HubLease>,
}

impl Watch {
    /// Watches exactly these dependencies, except those in classes that `view` lacks, and forgets
    /// the changes so far. Each commit that a later read does not see ends [`Self::changed`].
    ///
    /// # Errors
    /// That of a partition that does not respond in time.
    pub(crate) async fn reset(
        &mut self,
        context: &Context,
        hubs: &Hubs,
        view: &CatalogView,
        wanted: &BTreeSet<Dependency>,
    ) -> Result<()> {
        // First, so that a hub that ends from now on leaves its signal.
        self.signal.notified().now_or_never();

        let mut missing: BTreeSet<_> = wanted.iter().collect();
        // Dropped last, because new entries can need the same hubs.
        let _obsolete: Vec<_> = self
            .entries
            .extract_if(.., |entry| {
                entry.lease.hub.ended().is_some() || !missing.remove(&entry.dependency)
            })
            .collect();
        for dependency in missing {
            self.add(context, hubs, view, dependency).await?;
        }
        Ok(())
    }

    async fn add(
        &mut self,
        context: &Context,
        hubs: &Hubs,
        view: &CatalogView,
        dependency: &Dependency,
    ) -> Result<()> {
        let Some(deployed) = view.class(&dependency.class) else {
            return Ok(());
        };
        let class = ClassName::parse(&dependency.class)?;
        let subject = &dependency.subject;
        let (object, kind) = match dependency.kind() {
            DependencyKind::Object | DependencyKind::Connections => {
                (Some(ObjectId::parse(subject)?), EventContent::Changes)
            }
            DependencyKind::Class | DependencyKind::LostValue => (None, EventContent::Changes),
            DependencyKind::Value => (None, EventContent::Field(subject.clone())),
        };

        let object = object.as_ref();
        let (lease, _) = open_hub(context, hubs, view, deployed, &class, object, kind).await?;
        lease.hub.watch(dependency, &self.signal);
        self.entries.push(Entry {
            dependency: dependency.clone(),
            signal: self.signal.clone(),
            lease,
        });
        Ok(())
    }

    /// Waits until a commit may have touched a dependency since [`Self::reset`].
    pub(crate) async fn changed(&self) {
        self.signal.notified().await;
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.lease.hub.unwatch(&self.dependency, &self.signal);
    }
}
