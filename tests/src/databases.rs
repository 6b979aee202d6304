//! A real PostgreSQL and a real Redis on loopback, from the packages that `scripts/setup --all`
//! installs.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::binary::root;
use crate::process::Process;
use crate::requirements::{require, require_program};
use crate::test_dirs::free_port;
use crate::waiting::{PATIENCE, within};

/// Both servers, on 127.0.0.1. They stop when this is dropped.
pub struct Databases {
    /// Requires SCRAM, and offers TLS. The user and the database are `postgres`.
    pub postgres_port: u16,
    pub redis_port: u16,
    pub redis_tls_port: u16,
    /// The issuer of the servers' certificate for `localhost` and 127.0.0.1, in PEM.
    pub authority: String,
    _process: Process,
    folder: TempDir,
}

impl Databases {
    /// The password of both servers.
    pub const PASSWORD: &str = "secret";

    /// Starts servers without data.
    ///
    /// # Panics
    /// If they are not installed, or do not start.
    pub async fn start() -> Self {
        let programs = require("PostgreSQL", postgres_programs());
        require_program("redis-cli", &["--version"]);

        // The servers may run as another user, who cannot enter a private `TMPDIR`.
        let folder = TempDir::new_in("/tmp").unwrap();
        let postgres_port = free_port();
        let redis_port = free_port();
        let redis_tls_port = free_port();
        let args = [
            folder.path().display().to_string(),
            programs.display().to_string(),
            Self::PASSWORD.to_owned(),
            postgres_port.to_string(),
            redis_port.to_string(),
            redis_tls_port.to_string(),
        ];
        let script = root().join("tests/src/databases.sh");
        let log = folder.path().join("log");
        let mut process = Process::spawn_as(None, &[], "databases", &script, &args, &log);

        within(4 * PATIENCE, "both databases are ready", || {
            let log = process.log();
            assert!(process.status().is_none(), "{log}");
            let is_ready =
                log.contains("database system is ready") && log.contains("* Ready to accept");
            std::future::ready(is_ready.then_some(()))
        })
        .await;
        Self {
            postgres_port,
            redis_port,
            redis_tls_port,
            authority: fs::read_to_string(folder.path().join("ca.pem")).unwrap(),
            _process: process,
            folder,
        }
    }

    /// The line of `[class.allow]` for all three ports of `localhost`.
    pub fn allow_tcp(&self) -> String {
        let ports = [self.postgres_port, self.redis_port, self.redis_tls_port];
        format!("tcp = {:?}", ports.map(|port| format!("localhost:{port}")))
    }

    /// The folder with `ca.pem`, and with the servers' `server.pem` and `server.key`.
    pub fn certificates(&self) -> &Path {
        self.folder.path()
    }

    pub fn postgres_url(&self) -> String {
        let port = self.postgres_port;
        format!(
            "postgres://postgres:{}@localhost:{port}/postgres",
            Self::PASSWORD
        )
    }

    pub fn redis_url(&self) -> String {
        format!("redis://:{}@localhost:{}", Self::PASSWORD, self.redis_port)
    }
}

/// The folder of `initdb`: one in `PATH`, or where Debian has it.
fn postgres_programs() -> Option<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten();
    let of_debian = versions.flatten().map(|version| version.path().join("bin"));
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path)
        .chain(of_debian)
        .find(|folder| folder.join("initdb").exists())
}
