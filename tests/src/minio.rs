//! An S3 server on loopback that checks the signature and the expiry of presigned URLs: `MinIO`,
//! from the folder where `scripts/setup --all` installs it, or from `PATH`.

use std::fs;
use std::path::{Path, PathBuf};

use crate::files::tool_dir;
use crate::http::Http;
use crate::process::Process;
use crate::requirements::require_program;
use crate::test_dirs::free_port;
use crate::waiting::{PATIENCE, within};

/// A server with one private bucket. It is killed when this is dropped.
pub struct Minio {
    /// Its port on 127.0.0.1.
    pub port: u16,
    bucket: PathBuf,
    _process: Process,
}

impl Minio {
    /// The id of the server's only key.
    pub const KEY_ID: &str = "test-key";
    /// The secret of that key.
    pub const SECRET: &str = "test-secret";

    /// Starts a server whose data and log are in `dir`. It accepts any region, and any origin.
    ///
    /// # Panics
    /// If `MinIO` is not installed, or does not start.
    pub async fn start(bucket: &str, dir: &Path) -> Self {
        let cached = tool_dir("minio").map(|prefix| prefix.join("bin/minio"));
        let program = cached.filter(|it| it.exists()).unwrap_or("minio".into());
        require_program(&program.to_string_lossy(), &["--version"]);
        let data = dir.join("minio");
        let bucket = data.join(bucket);
        fs::create_dir_all(&bucket).expect("a folder can be created");

        let port = free_port();
        let args = [
            "server".to_owned(),
            format!("--address=127.0.0.1:{port}"),
            format!("--certs-dir={}", dir.join("minio-certificates").display()),
            data.display().to_string(),
        ];
        let env = [
            ("MINIO_ROOT_USER", Self::KEY_ID),
            ("MINIO_ROOT_PASSWORD", Self::SECRET),
            ("MINIO_BROWSER", "off"),
            // Otherwise it asks a server of its maker for updates.
            ("MINIO_UPDATE", "off"),
        ];
        let log = dir.join("minio.log");
        let process = Process::spawn_as(None, &env, "minio", &program, &args, &log);
        within(4 * PATIENCE, "MinIO is ready", || async {
            let health = Http::to(port).get("/minio/health/cluster");
            (health.try_send().await.ok()?.status == 200).then_some(())
        })
        .await;
        Self {
            port,
            bucket,
            _process: process,
        }
    }

    /// The number of objects in the bucket.
    pub fn files(&self) -> usize {
        objects_in(&self.bucket)
    }
}

/// Counts the objects below a folder. Each object is a folder with a file `xl.meta`.
fn objects_in(folder: &Path) -> usize {
    if folder.join("xl.meta").exists() {
        return 1;
    }
    // The server removes the folder of a deleted object at any time.
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|entry| objects_in(&entry.path())).sum()
}
