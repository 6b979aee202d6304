//! The process of a host, with the same steps as `oprc host`.

use std::path::PathBuf;
use std::sync::{Arc, Weak};

use oprc_host::{Host, HostConfig, Retention, SecretKeys};
use oprc_mesh::Mesh;
use oprc_odgm::{Odgm, OdgmConfig, OdgmError};
use oprc_types::access::ClassPatterns;
use parking_lot::Mutex;

use crate::guest;
use crate::network::{MachineId, Network, Session};

pub(crate) struct HostProcess {
    pub(crate) machine: MachineId,
    pub(crate) network: Arc<Mutex<Network>>,
    pub(crate) config: OdgmConfig,
    /// The compiled guest.
    pub(crate) code_dir: PathBuf,
    pub(crate) state: Arc<Mutex<ProcessState>>,
}

#[derive(Default)]
pub(crate) enum ProcessState {
    #[default]
    Starting,
    Joined(Weak<Odgm>),
    /// It has stopped after a storage fault, and would now execute its program again.
    Restarting,
}

impl HostProcess {
    /// Fails the run if the process ends for good, because no simulated fault is a reason for that.
    pub(crate) async fn run(self) {
        let error = self.serve().await;
        assert!(
            matches!(error, OdgmError::Restart { .. }),
            "machine {} has stopped: {error}",
            self.machine
        );
        tracing::info!(%error, "restarting");
        *self.state.lock() = ProcessState::Restarting;
    }

    async fn serve(&self) -> OdgmError {
        let prepared = Odgm::prepare(self.config.clone())
            .await
            .expect("the data directory opens");
        let node = prepared.node_id();
        tracing::info!(%node, "starting");
        let session = Session::open(&self.network, self.machine, node);
        let mesh = Mesh::simulated(Some(node), session).await.unwrap();
        let odgm = match prepared.start(Arc::new(mesh.clone())).await {
            Ok(odgm) => odgm,
            Err(error) => return error,
        };
        mesh.receive_datagrams(odgm.receiver()).await.unwrap();
        let host = self.start_host(&mesh, &odgm).await;
        let error = if let Err(error) = odgm.ready().await {
            error
        } else {
            *self.state.lock() = ProcessState::Joined(Arc::downgrade(&odgm));
            tokio::select! {
                error = odgm.failed() => error,
                reason = odgm.removed() => panic!("machine {} is rejected: {reason}", self.machine),
            }
        };
        host.drain().await;
        mesh.close().await;
        host.shutdown().await;
        odgm.shutdown().await;
        error
    }

    async fn start_host(&self, mesh: &Mesh, odgm: &Arc<Odgm>) -> Host {
        let data_dir = self.config.data_dir.clone();
        let link = data_dir.join(guest::CODE_DIR);
        if !link.exists() {
            std::os::unix::fs::symlink(&self.code_dir, link).unwrap();
        }
        let config = HostConfig {
            data_dir,
            compiler: guest::compiler(),
            memory_mib: Some(4_096),
            health: None,
            secret_keys: SecretKeys::default(),
            allow_team_async: false,
            paused_classes: ClassPatterns::default(),
            always_replays: false,
            retention: Retention::default(),
        };
        Host::start(config, mesh.clone(), odgm.clone())
            .await
            .expect("the host starts")
    }
}
