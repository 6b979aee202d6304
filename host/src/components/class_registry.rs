//! The classes that this host runs: each with its catalog entry and its loaded component.
//!
//! A call that starts after a deployment gets the new revision. A running call keeps the revision
//! that it started with.

use std::collections::HashMap;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oprc_odgm::Odgm;
use oprc_types::access::{ClassPatterns, Team};
use oprc_types::catalog::{
    CallTarget, CatalogView, Class, ClassAccess, ClassList, ClassSettings, ConfigEntry,
    ExportChoice, merge_config,
};
use oprc_types::egress::EgressPolicy;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName, Digest, MethodName};
use oprc_types::wire::Severity;
use oprc_wasm::configuration::{ClassConfig, SecretKeys, secret_id};
use oprc_wasm::{Assets, ClassRevision, LoadPurpose, LoadedComponent, Runtime};
use parking_lot::{Mutex, RwLock};
use tokio::time::{Instant, timeout_at};

use super::fetch::ComponentFetcher;
use super::field_checks::FieldChecks;

/// How long a call waits until the catalog here is as new as the caller's. After that the caller
/// retries.
const CATALOG_WAIT_MAX: Duration = Duration::from_secs(2);

/// A class at one revision, or its canary, ready to run. It keeps its component in memory, so only
/// calls may keep it.
#[derive(Clone)]
pub(crate) struct LoadedClass {
    definition: Arc<ClassDefinition>,
    /// The component.
    pub(crate) component: Arc<LoadedComponent>,
}

impl LoadedClass {
    /// Returns whether the component has this method for the class, or accepts any.
    pub(crate) fn has_method(&self, name: &str) -> bool {
        (self.component).has_method(&self.name, &self.class.settings, name)
    }

    /// Returns whether the component's HTTP handler serves the class.
    pub(crate) fn has_http_handler(&self) -> bool {
        self.component.serves_http(&self.name, &self.class.settings)
    }
}

impl Deref for LoadedClass {
    type Target = ClassDefinition;

    fn deref(&self) -> &ClassDefinition {
        &self.definition
    }
}

/// All of a [`LoadedClass`] except its component, which the runtime may evict between calls.
pub(crate) struct ClassDefinition {
    /// The name.
    pub(crate) name: ClassName,
    /// The entry in the catalog, without the methods and the canary.
    pub(crate) class: Class,
    /// See [`Class::computed_fields`].
    pub(crate) computed_fields: Vec<String>,
    /// The team that has deployed it, if any.
    pub(crate) team: Option<Team>,
    digest: Digest,
    /// The exports that its manifest chooses.
    pub(crate) exports: Option<Arc<ExportChoice>>,
    /// The origins that its guests may send HTTP requests to.
    pub(crate) egress: Arc<EgressPolicy>,
    /// The classes that its guests may use.
    pub(crate) access: Arc<ClassAccess>,
    /// The configuration that its guests may read.
    pub(crate) config: Arc<ClassConfig>,
    /// Only turns of the same revision share instances.
    pub(crate) revision: Arc<ClassRevision>,
}

impl ClassDefinition {
    /// The computed fields that an object needs before a method: none unless an upgrade
    /// `can_compute` them.
    pub(crate) fn computed_fields_if(&self, can_compute: bool) -> &[String] {
        if can_compute {
            &self.computed_fields
        } else {
            &[]
        }
    }

    /// See [`ClassSettings::check_receiver`].
    pub(crate) fn check_receiver(&self, name: &str, has_object: bool) -> Result<(), Problem> {
        let settings = &self.class.settings;
        settings.check_receiver(self.name.as_str(), name, has_object)
    }

    /// Returns whether the manifest lists `method` as read-only.
    pub(crate) fn is_readonly(&self, method: &MethodName) -> bool {
        self.class.settings.is_readonly(method.as_str())
    }
}

/// The [computed fields](Class::computed_fields) of a version. Only the catalog has the state
/// schema, so a version that serves no new calls has none.
fn computed_fields(catalog: &CatalogView, class: &Class) -> Vec<String> {
    let mut versions = catalog
        .class(&class.name)
        .into_iter()
        .flat_map(Class::variants);
    let deployed = versions.find(|it| (it.id, it.version) == (class.id, class.version));
    deployed.map(Class::computed_fields).unwrap_or_default()
}

/// The loaded classes of this host: for each called class its newest revision, and its canary if
/// that was called. Loading a class drops those that are no longer in the catalog.
pub(crate) struct ClassRegistry {
    pub(crate) odgm: Arc<Odgm>,
    pub(crate) runtime: Runtime,
    pub(crate) fetcher: ComponentFetcher,
    pub(crate) secret_keys: SecretKeys,
    pub(crate) field_checks: FieldChecks,
    /// The classes that this host does not load.
    paused: ClassPatterns,
    loaded: RwLock<HashMap<ClassName, Vec<Arc<ClassDefinition>>>>,
    /// The deployed classes at the last load. They include all of `loaded`.
    deployed: Mutex<ClassList>,
    is_warm: AtomicBool,
}

impl ClassRegistry {
    /// Creates a registry without loaded classes.
    pub(crate) fn new(
        odgm: Arc<Odgm>,
        runtime: Runtime,
        fetcher: ComponentFetcher,
        secret_keys: SecretKeys,
        paused: ClassPatterns,
    ) -> Self {
        Self {
            field_checks: FieldChecks::new(odgm.clone()),
            odgm,
            runtime,
            fetcher,
            secret_keys,
            paused,
            loaded: RwLock::default(),
            deployed: Mutex::default(),
            is_warm: AtomicBool::new(false),
        }
    }

    /// Whether the host has stopped waiting for the compilations of its start.
    pub(crate) fn is_warm(&self) -> bool {
        self.is_warm.load(Ordering::Relaxed)
    }

    pub(super) fn set_warm(&self) {
        self.odgm.report_compiling(0);
        self.is_warm.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_paused(&self, class: &str) -> bool {
        self.paused.contain(class)
    }

    /// Checks that a call which any host can serve would not wait here for the compilations of the
    /// start, while another host has finished them.
    ///
    /// # Errors
    /// `unavailable`, after which the caller asks another host.
    pub(crate) fn check_warm(&self, name: &ClassName) -> Result<(), Problem> {
        if self.is_warm() {
            return Ok(());
        }
        let lacks_code = |variant: &Class| {
            let digest = Digest::from_bytes(&variant.digest);
            digest.is_ok_and(|digest| !self.runtime.is_compiled(&digest))
        };
        let view = self.odgm.catalog().view();
        let class = view.class(name.as_str());
        let would_wait = class.is_some_and(|class| class.variants().any(lacks_code));
        if would_wait && self.odgm.has_healthier_host(Severity::Compiling) {
            let detail = format!("this host has just started, and still compiles class {name}");
            return Err(Problem::not_run(Code::Unavailable, detail));
        }
        Ok(())
    }

    /// Returns the class or canary that serves `target`, at the newest revision that this host
    /// knows. All code runs through here, so every call of an object runs the same code at one
    /// revision.
    ///
    /// # Errors
    /// `not-found` for the class, `unavailable` if its component cannot be fetched, `overloaded` if
    /// it cannot be loaded now, `stale-class` if it is replaced at this moment, `suspended` if it
    /// is paused.
    pub(crate) async fn resolve(
        &self,
        name: &ClassName,
        target: CallTarget<'_>,
    ) -> Result<LoadedClass, Problem> {
        let view = self.odgm.catalog().view();
        let class = find_class(&view, name)?.serving(target);
        if let Some(loaded) = self.get(name, class) {
            return Ok(loaded);
        }
        let id = class.id;
        drop(view);
        Box::pin(self.load_newest(name, target, id)).await
    }

    /// Loads the class with the number `id`. A compilation can take minutes, so the class is looked
    /// up again afterwards.
    async fn load_newest(
        &self,
        name: &ClassName,
        target: CallTarget<'_>,
        id: ClassId,
    ) -> Result<LoadedClass, Problem> {
        let catalog = self.odgm.catalog();
        let newest = || match find_class(&catalog.view(), name)?.serving(target) {
            class if class.id == id => Ok(class.without_methods()),
            _ => Err(not_found(name)),
        };
        loop {
            let before = newest()?;
            let component = self.component(name, &before).await?;
            let class = newest()?;
            if class.digest == before.digest && class.settings.team() == before.settings.team() {
                let set_config = catalog.config_for(&class).ok_or_else(replaced)?;
                return self.store(self.define(name, &class, &set_config, component)?);
            }
        }
    }

    /// Returns the static files of `component`, which has this digest.
    ///
    /// # Errors
    /// `unavailable` if no host provides its file, `invalid-component` for a malformed list.
    pub(crate) async fn assets(&self, digest: Digest) -> Result<Arc<Assets>, Problem> {
        let read = || self.runtime.assets(digest, LoadPurpose::Calls);
        self.fetcher.read_or_fetch(digest, read).await
    }

    /// Returns this deployed version of a class.
    ///
    /// # Errors
    /// As [`Self::resolve`].
    pub(crate) async fn get_or_load(
        &self,
        name: &ClassName,
        class: &Class,
    ) -> Result<LoadedClass, Problem> {
        if let Some(loaded) = self.get(name, class) {
            return Ok(loaded);
        }
        // The configuration is read first, because the revision may be replaced while its component
        // loads.
        let set_config = self.odgm.catalog().config_for(class).ok_or_else(replaced)?;
        let component = self.component(name, class).await?;
        self.store(self.define(name, class, &set_config, component)?)
    }

    fn get(&self, name: &ClassName, class: &Class) -> Option<LoadedClass> {
        let matches =
            |loaded: &&Arc<ClassDefinition>| loaded.class.is_variant(class.revision, class.version);
        let definition = self.loaded.read().get(name)?.iter().find(matches)?.clone();
        Some(LoadedClass {
            component: self.runtime.loaded(&definition.digest)?,
            definition,
        })
    }

    /// Returns the class of a durable turn exactly as given. It may be older than the deployed one.
    ///
    /// Code that was replaced must not get later secrets, so it gets only those with `secret_ids`.
    ///
    /// # Errors
    /// `unavailable` if its component cannot be fetched, `internal` if no host has it any longer,
    /// `not-found` if the class was purged.
    pub(crate) async fn load_revision(
        &self,
        name: &ClassName,
        class: &Class,
        secret_ids: &[u64],
    ) -> Result<LoadedClass, Problem> {
        let catalog = self.odgm.catalog();
        let is_same = |other: &&Class| other.is_variant(class.revision, class.version);
        let deployed = catalog
            .view()
            .class(name.as_str())
            .and_then(|deployed| deployed.variants().find(is_same))
            .map(Class::without_methods);
        if let Some(deployed) = deployed {
            return self.get_or_load(name, &deployed).await;
        }
        let is_earlier =
            |secret: &ConfigEntry| secret_id(secret).is_some_and(|id| secret_ids.contains(&id));
        let set_config = catalog.config_for(class).unwrap_or_else(|| {
            let mut current = catalog.class_config(name);
            current.retain(|entry| !entry.is_secret() || is_earlier(entry));
            current
        });
        // Checked after the read: the configuration is stored by name, so after a purge it belongs
        // to another class.
        if catalog.is_purged(class.id) {
            return Err(not_found(name));
        }
        let component = self.component(name, class).await?;
        self.define(name, class, &set_config, component)
    }

    /// Returns a version that is about to be deployed.
    ///
    /// # Errors
    /// Those of [`Self::load_revision`].
    pub(crate) async fn load_planned(
        &self,
        name: &ClassName,
        class: &Class,
    ) -> Result<LoadedClass, Problem> {
        let catalog = self.odgm.catalog();
        let set_config = catalog.class_config(name);
        if catalog.is_purged(class.id) {
            return Err(not_found(name));
        }
        let component = self.component(name, class).await?;
        self.define(name, class, &set_config, component)
    }

    /// Keeps a definition for later calls. Drops those of earlier revisions and of removed classes.
    fn store(&self, mut loaded: LoadedClass) -> Result<LoadedClass, Problem> {
        let revision = loaded.class.revision;
        let version = loaded.class.version;
        let mut classes = self.loaded.write();
        let view = self.odgm.catalog().view();
        let before = std::mem::replace(&mut *self.deployed.lock(), view.classes.clone());
        for old in view.classes.changes_since(&before).old {
            if view.class(&old.name).is_none() {
                classes.remove(&ClassName::parse(&old.name)?);
            }
        }
        if view.class(loaded.name.as_str()).is_none() {
            return Ok(loaded);
        }
        let known = classes.entry(loaded.name.clone()).or_default();
        let is_same = |other: &&Arc<ClassDefinition>| other.class.is_variant(revision, version);
        if let Some(same) = known.iter().find(is_same) {
            // All calls of a revision share one definition, also after its component was evicted.
            loaded.definition = same.clone();
        } else if known.iter().all(|other| other.class.revision <= revision) {
            known.retain(|other| other.class.revision == revision);
            known.push(loaded.definition.clone());
        }
        Ok(loaded)
    }

    async fn component(
        &self,
        name: &ClassName,
        class: &Class,
    ) -> Result<Arc<LoadedComponent>, Problem> {
        if self.is_paused(name.as_str()) {
            return Err(paused(name));
        }
        let digest = Digest::from_bytes(&class.digest)?;
        let load = self.load_component(&digest, name, class.settings.team(), LoadPurpose::Calls);
        Box::pin(load).await.map_err(component_missing)
    }

    /// Loads a component for `class`, and fetches it from another host if this one does not store
    /// it.
    ///
    /// # Errors
    /// `not-found` if the cluster has no other host, `unavailable` if no host provides it,
    /// `invalid-component` if it cannot run.
    pub(crate) async fn load_component(
        &self,
        digest: &Digest,
        class: &ClassName,
        team: Option<Team>,
        purpose: LoadPurpose,
    ) -> Result<Arc<LoadedComponent>, Problem> {
        let has_peers = || self.odgm.catalog().view().nodes.len() > 1;
        match self.runtime.load(digest, class, team, purpose).await {
            Err(problem) if problem.kind() == Code::NotFound && has_peers() => {
                self.fetcher.fetch(*digest, None).await?;
                self.runtime.load(digest, class, team, purpose).await
            }
            loaded => loaded,
        }
    }

    fn define(
        &self,
        name: &ClassName,
        class: &Class,
        set_config: &[ConfigEntry],
        component: Arc<LoadedComponent>,
    ) -> Result<LoadedClass, Problem> {
        let egress = Arc::new(egress_policy(&class.settings)?);
        let access = Arc::new(class.settings.access.clone().unwrap_or_default());
        let config = merge_config(&class.settings.config, set_config);
        let config = Arc::new(ClassConfig::new(config, self.secret_keys.clone()));
        let revision = Arc::new(ClassRevision {
            class: name.clone(),
            revision: class.revision,
            version: class.version,
        });
        let definition = Arc::new(ClassDefinition {
            name: name.clone(),
            class: class.without_methods(),
            computed_fields: computed_fields(&self.odgm.catalog().view(), class),
            team: class.settings.team(),
            digest: Digest::from_bytes(&class.digest)?,
            exports: class.settings.exports.clone().map(Arc::new),
            egress,
            access,
            config,
            revision,
        });
        Ok(LoadedClass {
            definition,
            component,
        })
    }

    /// Waits until the catalog here has `class` at `revision`. The caller may have seen a
    /// deployment earlier.
    ///
    /// # Errors
    /// `stale-class` after [`CATALOG_WAIT_MAX`] or at the deadline.
    pub(crate) async fn wait_for_class(
        &self,
        class: &ClassName,
        revision: u64,
        deadline: Instant,
    ) -> Result<(), Problem> {
        let is_current = |view: &CatalogView| {
            view.revision >= revision
                || view
                    .class(class.as_str())
                    .is_some_and(|class| class.revision >= revision)
        };
        if is_current(&self.odgm.catalog().view()) {
            return Ok(());
        }
        self.wait_for_revision(revision, deadline.min(Instant::now() + CATALOG_WAIT_MAX))
            .await
    }

    /// Fetches the components of a class and its canary before the first call, and compiles them if
    /// `compile` is set. It then also loads them if there is capacity. Returns whether that
    /// succeeded.
    ///
    /// A host outside the grid of the class loads nothing. It compiles while its disk has space,
    /// so that no call waits for the compiler if the grid moves here.
    pub(crate) async fn preload(&self, class: &Class, compile: bool) -> bool {
        let node = self.odgm.node_id();
        let is_served = self.odgm.catalog().view().serves_class(node, &class.name);
        if !is_served && self.odgm.check_disk_space().is_err() {
            return false;
        }

        let mut is_complete = true;
        for variant in class.variants() {
            let preload = async {
                let name = ClassName::parse(&class.name)?;
                if compile && is_served && self.runtime.has_capacity_to_preload() {
                    return self.get_or_load(&name, variant).await.map(drop);
                }
                let digest = Digest::from_bytes(&variant.digest)?;
                self.fetcher.fetch(digest, None).await?;
                if compile {
                    self.runtime.compile(&digest, &name).await?;
                }
                Ok(())
            };
            if let Err(problem) = preload.await {
                let version = variant.version;
                tracing::debug!(class = class.name, version, %problem, "cannot preload a class yet");
                // a class that was removed meanwhile needs no retry
                is_complete &= self.odgm.catalog().view().class(&class.name).is_none();
            }
        }
        is_complete
    }

    /// Waits until the catalog here is at `revision` or later.
    ///
    /// # Errors
    /// `stale-class` at the deadline.
    pub(crate) async fn wait_for_revision(
        &self,
        revision: u64,
        deadline: Instant,
    ) -> Result<(), Problem> {
        let mut views = self.odgm.catalog().watch();
        let is_current = views.wait_for(|view| view.revision >= revision);
        match timeout_at(deadline, is_current).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(Problem::not_run(
                Code::StaleClass,
                "the catalog of this host is older than the caller's",
            )),
        }
    }
}

/// Returns the catalog entry of a class.
///
/// # Errors
/// `not-found` if the class is not deployed.
pub(crate) fn find_class<'v>(
    view: &'v CatalogView,
    name: &ClassName,
) -> Result<&'v Class, Problem> {
    view.class(name.as_str()).ok_or_else(|| not_found(name))
}

fn paused(name: &ClassName) -> Problem {
    Problem::not_run(
        Code::Suspended,
        format!("class {name} is paused on its host"),
    )
    .hint("an administrator ends this by starting the hosts without --pause-classes")
}

/// The problem of a request whose revision is gone. Its caller retries.
pub(crate) fn replaced() -> Problem {
    Problem::not_run(
        Code::StaleClass,
        "the class was replaced before the request could run",
    )
}

/// The problem of a class that is not deployed.
pub(crate) fn not_found(name: &ClassName) -> Problem {
    Problem::new(Code::NotFound, format!("class {name} is not deployed"))
        .hint("`oprc class ls` lists the deployed classes")
}

/// Returns where the guests of a class may connect.
///
/// # Errors
/// `invalid` if an origin or network does not parse.
pub(crate) fn egress_policy(settings: &ClassSettings) -> Result<EgressPolicy, Problem> {
    let policy = settings.egress_policy();
    policy.map_err(|error| Problem::new(Code::Invalid, error))
}

/// Maps `not-found` for the component of a deployed class to `internal`, because the caller named
/// an existing class.
pub(crate) fn component_missing(problem: Problem) -> Problem {
    if problem.kind() != Code::NotFound {
        return problem;
    }
    Problem::not_run(Code::Internal, problem.detail).hint("deploy the class again")
}
