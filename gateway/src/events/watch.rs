//! Watches a set of dependencies, in the hubs of their classes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::try_join_all;
use oprc_types::catalog::CatalogView;
use oprc_types::id::{ClassName, ObjectId, PartitionId};
use oprc_types::read_set::{Dependency, DependencyKind};
use oprc_types::wire::{Event, Tag};
use tokio::time::Instant;

use super::hub::EventContent;
use super::partition_reader::catch_up;
use super::registry::{HubLease, Hubs};
use super::subscribe::open_hub;
use super::watchers::{Outdated, Signal};
use crate::context::Context;
use crate::error::Result;
use crate::state::GatewayState;

/// Tells whether a commit has touched any of its dependencies.
#[derive(Default)]
pub(crate) struct Watch {
    signal: Arc<Signal>,
    entries: Vec<Entry>,
}

/// A dependency in its hub, until this is dropped.
struct Entry {
    dependency: Arc<Dependency>,
    signal: Arc<Signal>,
    source: Arc<Source>,
}

/// The partitions of a hub whose commits can touch a dependency. The dependencies on the values of
/// one query share a source.
struct Source {
    lease: Arc<HubLease>,
    partitions: Vec<PartitionId>,
}

/// What a [`Watch`] learns from one reset to the next.
#[derive(Clone)]
pub(crate) struct Period {
    outdated: Arc<Outdated>,
    /// The partitions whose commits count.
    sources: Arc<[(Arc<HubLease>, PartitionId)]>,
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
        std::mem::take(&mut *self.signal.lock()).set(None);
        self.replace(context, hubs, view, wanted).await
    }

    /// As [`Self::reset`], but keeps the changes so far. No commit is missed if the present
    /// dependencies cover the new ones in the same hubs.
    pub(crate) async fn replace(
        &mut self,
        context: &Context,
        hubs: &Hubs,
        view: &CatalogView,
        wanted: &BTreeSet<Dependency>,
    ) -> Result<()> {
        let mut missing: BTreeSet<_> = wanted.iter().collect();
        // Dropped last, because new entries can need the same hubs, and take over from these.
        let _obsolete: Vec<_> = self
            .entries
            .extract_if(.., |entry| {
                entry.source.lease.hub.ended().is_some() || !missing.remove(&*entry.dependency)
            })
            .collect();
        // The dependencies are sorted, so those with the same source follow each other.
        let mut previous: Option<(&Dependency, Arc<Source>)> = None;
        for dependency in missing {
            let source = match previous.take() {
                Some((other, source)) if has_same_subject(dependency, other) => Some(source),
                _ => Source::open(context, hubs, view, dependency).await?,
            };
            let Some(source) = source else { continue };
            previous = Some((dependency, source.clone()));
            let dependency = Arc::new(dependency.clone());
            source.lease.hub.watch(&dependency, &self.signal);
            self.entries.push(Entry {
                dependency,
                signal: self.signal.clone(),
                source,
            });
        }
        Ok(())
    }

    /// Waits until a commit may have touched a dependency since [`Self::reset`].
    pub(crate) async fn changed(&self) {
        let outdated = self.signal.lock().clone();
        outdated.token.cancelled().await;
    }

    /// Acts as if a commit had touched a dependency.
    pub(crate) fn touch(&self) {
        let outdated = self.signal.lock();
        outdated.is_incomplete.store(true, Ordering::SeqCst);
        outdated.set(None);
    }

    /// The time since [`Self::reset`].
    pub(crate) fn period(&self) -> Period {
        let mut known = BTreeSet::new();
        let mut sources = Vec::new();
        let runs = self
            .entries
            .chunk_by(|one, next| Arc::ptr_eq(&one.source, &next.source));
        for entries in runs {
            let Source { lease, partitions } = &*entries[0].source;
            let is_new = |partition: &&PartitionId| known.insert((Arc::as_ptr(lease), **partition));
            sources.extend(
                partitions
                    .iter()
                    .filter(is_new)
                    .map(|it| (lease.clone(), *it)),
            );
        }
        Period {
            outdated: self.signal.lock().clone(),
            sources: sources.into(),
        }
    }
}

impl Source {
    /// Opens the hub of a dependency. Returns `None` if `view` lacks its class.
    async fn open(
        context: &Context,
        hubs: &Hubs,
        view: &CatalogView,
        dependency: &Dependency,
    ) -> Result<Option<Arc<Self>>> {
        let Some(deployed) = view.class(&dependency.class) else {
            return Ok(None);
        };
        let class = ClassName::parse(&dependency.class)?;
        let subject = &dependency.subject;
        let (object, kind) = match dependency.kind() {
            DependencyKind::Object | DependencyKind::Fields | DependencyKind::Connections => {
                (Some(ObjectId::parse(subject)?), EventContent::Changes)
            }
            DependencyKind::Class | DependencyKind::LostValue => (None, EventContent::Changes),
            DependencyKind::Value
            | DependencyKind::HeldValue
            | DependencyKind::Values
            | DependencyKind::Words => (None, EventContent::Field(subject.clone())),
        };

        let object = object.as_ref();
        let (lease, partitions) =
            open_hub(context, hubs, view, deployed, &class, object, kind).await?;
        Ok(Some(Arc::new(Self { lease, partitions })))
    }
}

/// Whether two dependencies differ only in their values or ranges.
fn has_same_subject(one: &Dependency, other: &Dependency) -> bool {
    (one.kind, &one.subject, &one.class) == (other.kind, &other.subject, &other.class)
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.signal.lock().set(None);
    }
}

impl Period {
    /// Whether no commit before `time` has touched a dependency. If it returns `false`, then
    /// [`Watch::changed`] has ended.
    pub(crate) async fn lasts_until(&self, state: &GatewayState, time: Instant) -> bool {
        if !self.has_ended() {
            let sources = self.sources.iter();
            let all =
                sources.map(|(lease, partition)| catch_up(state, &lease.hub, *partition, time));
            if try_join_all(all).await.is_err() {
                self.end();
            }
        }
        !self.has_ended()
    }

    /// Whether a commit may have touched a dependency, as far as the events have arrived.
    pub(crate) fn has_ended(&self) -> bool {
        self.outdated.cause.get().is_some()
    }

    /// Ends [`Watch::changed`], unless the watch was reset since.
    pub(crate) fn end(&self) {
        self.outdated.set(None);
    }

    /// The version from the commit that has ended it, if one has.
    pub(crate) fn ended_by(&self) -> Option<Tag> {
        let is_known = !self.outdated.is_incomplete.load(Ordering::SeqCst);
        self.outdated.cause.get()?.filter(|_| is_known)
    }

    /// Whether all events up to this one have arrived, and the watch has no other partition.
    pub(crate) fn has_seen(&self, event: &Event) -> bool {
        let [(lease, partition)] = &*self.sources else {
            return false;
        };
        event.seq > 0 && lease.hub.watched_position(*partition) >= Some(event.seq)
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let hub = &self.source.lease.hub;
        hub.unwatch(&self.dependency, &self.signal);
    }
}
