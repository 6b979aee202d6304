//! A host that is its cluster's only one, with one class `C`.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use crate::tests::support::{compiler_in_this_process, upload};
use oprc_mesh::{Mesh, MeshConfig};
use oprc_odgm::{NewRevision, Odgm, OdgmConfig};
use oprc_types::access::ClassPatterns;
use oprc_types::id::{ClassName, Digest};
use oprc_types::manifest::Manifest;
use oprc_wasm::configuration::SecretKeys;
use oprc_wasm::{Runtime, RuntimeConfig};
use tempfile::TempDir;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::atomic::recovery::watch_branches;
use crate::components::class_registry::ClassRegistry;
use crate::components::fetch::ComponentFetcher;
use crate::executor::TurnExecutor;
use crate::recovery;

/// Two methods that write nothing. `value` is listed as read-only.
pub(super) const COMPONENT: &str = r#"(component
    (core module $m (func (export "f") (result i32) i32.const 42))
    (core instance $i (instantiate $m))
    (func (export "value") (result u32) (canon lift (core func $i "f")))
    (func (export "other") (result u32) (canon lift (core func $i "f"))))"#;

pub(crate) struct TestHost {
    pub(crate) odgm: Arc<Odgm>,
    pub(super) mesh: Mesh,
    pub(super) runtime: Runtime,
    pub(super) classes: Arc<ClassRegistry>,
    pub(crate) turns: Arc<TurnExecutor>,
    /// The revision of class `C`.
    pub(super) revision: u64,
    _stop: DropGuard,
    _dir: TempDir,
}

impl TestHost {
    pub(crate) async fn new() -> Self {
        Self::with(&wat::parse_str(COMPONENT).unwrap(), 1_000).await
    }

    /// A host that runs at most `turns_max` guests at the same time, half of them of one class,
    /// nested calls not counted.
    pub(super) async fn with(component: &[u8], turns_max: u32) -> Self {
        Self::configured(component, |config| config.turns_max = turns_max).await
    }

    /// A host whose runtime has other limits than by default.
    pub(super) async fn configured(
        component: &[u8],
        change: impl FnOnce(&mut RuntimeConfig),
    ) -> Self {
        Self::with_groups(component, 16, change).await
    }

    /// A host whose partitions share this many groups. With 16, each has its own.
    pub(super) async fn with_groups(
        component: &[u8],
        groups: u32,
        change: impl FnOnce(&mut RuntimeConfig),
    ) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let config = OdgmConfig {
            groups,
            ..OdgmConfig::new(dir.path())
        };
        let odgm = Odgm::open(config).await.unwrap();
        let node = Some(odgm.node_id());
        let mesh = Mesh::open(MeshConfig {
            node,
            ..MeshConfig::default()
        })
        .await
        .unwrap();
        let mut config = RuntimeConfig::new(dir.path(), compiler_in_this_process());
        config.turns_max = 256; // the hosts of all tests share one address space
        change(&mut config);
        let runtime = Runtime::new(&config).unwrap();
        let digest = upload(&runtime, component).await.unwrap();
        let revision = deploy(&odgm, digest).await;
        let components = runtime.components().clone();
        let tasks = TaskTracker::new();
        let stop = CancellationToken::new();
        let fetcher = ComponentFetcher::new(
            odgm.node_id(),
            Arc::new(mesh.clone()),
            components,
            tasks.clone(),
            stop.clone(),
        );
        let classes = Arc::new(ClassRegistry::new(
            odgm.clone(),
            runtime.clone(),
            fetcher,
            SecretKeys::default(),
            ClassPatterns::default(),
        ));
        let turns = Arc::new(TurnExecutor::new(
            odgm.clone(),
            mesh.clone(),
            classes.clone(),
            tasks,
            false,
        ));
        tokio::spawn(recovery::run(odgm.clone(), turns.clone(), stop.clone()));
        let watch = watch_branches(turns.transactions.clone());
        tokio::spawn(stop.clone().run_until_cancelled_owned(watch));
        Self {
            odgm,
            mesh,
            runtime,
            classes,
            turns,
            revision,
            _stop: stop.drop_guard(),
            _dir: dir,
        }
    }
}

/// Deploys class `C` and returns its revision.
pub(super) async fn deploy(odgm: &Odgm, digest: Digest) -> u64 {
    deploy_with(odgm, digest, Manifest::default()).await
}

/// As [`deploy`], with a manifest.
pub(super) async fn deploy_with(odgm: &Odgm, digest: Digest, manifest: Manifest) -> u64 {
    let mut settings = manifest.settings;
    // on a busy machine, chains of nested calls take longer than the default
    settings.limits.wall_ms = oprc_types::limits::WALL_MS.cap;
    settings.readonly = vec!["value".into()];
    deploy_revision(odgm, new_revision("C", digest, settings)).await
}

/// A plain deployment of a class without typed methods.
pub(super) fn new_revision(
    class: &str,
    digest: Digest,
    settings: oprc_types::catalog::ClassSettings,
) -> NewRevision {
    NewRevision {
        class: ClassName::parse(class).unwrap(),
        digest,
        settings,
        methods: Vec::new(),
        generic: false,
        serves_http: false,
        doc: String::new(),
        state: None,
        force: false,
        accepted: Vec::new(),
        lose_state: Vec::new(),
        canary: None,
        start: None,
    }
}

/// Deploys `revision`, and returns its number.
pub(super) async fn deploy_revision(odgm: &Odgm, revision: NewRevision) -> u64 {
    odgm.catalog()
        .change_classes(vec![revision.into()], 0, &[])
        .await
        .unwrap()[0]
        .class
        .revision
}

/// A deadline that no test reaches.
pub(crate) fn soon() -> Instant {
    Instant::now() + Duration::from_secs(30)
}
