//! Runs `worker.py`.

use std::fs;
use std::path::PathBuf;

use oprc_tests::{Class, Cluster, Party, Process, eventually, require, root, tool_dir};
use tempfile::TempDir;

/// Declares all functions of the worker but `misspelled`.
pub(super) const MANIFEST: &str = "
external.functions = ['repeat-text', 'scaled', 'summarise', 'who']
external.tasks = ['encode', 'endless', 'endless-wait', 'flaky', 'work']";

/// The runs that a worker has at once.
pub(super) const CAPACITY: usize = 4;

pub(super) struct Worker {
    pub(super) process: Process,
    hold_file: PathBuf,
    _folder: TempDir,
}

impl Worker {
    /// Starts a worker that joins `party`, and waits until it has announced its functions.
    pub(super) async fn start(cluster: &Cluster, party: Party, class: &Class, name: &str) -> Self {
        let packages = tool_dir("worker").filter(|folder| folder.join(".tools").exists());
        let python = require("the packages of workers", packages).join("bin/python");

        let folder = tempfile::tempdir().unwrap();
        let hold_file = folder.path().join("hold");
        let script = root().join("tests/cluster/python_workers/worker.py");
        let args = [
            "-B",
            script.to_str().unwrap(),
            &class.name,
            name,
            hold_file.to_str().unwrap(),
        ]
        .map(str::to_owned);

        let mut env = cluster.worker_env(party);
        let sdk = root().join("sdk/python");
        env.push(("PYTHONPATH", sdk.display().to_string()));
        let env: Vec<_> = env.iter().map(|(key, text)| (*key, &**text)).collect();

        let log = folder.path().join("log");
        let worker = Self {
            process: Process::spawn_as(None, &env, name, &python, &args, &log),
            hold_file,
            _folder: folder,
        };
        worker.printed("serving", 1).await;
        worker
    }

    /// Waits until the worker has printed `text` at least `count` times.
    pub(super) async fn printed(&self, text: &str, count: usize) {
        let what = format!("the worker prints {text:?} {count} times");
        eventually(&what, || async {
            (self.process.log().matches(text).count() >= count).then_some(())
        })
        .await;
    }

    /// From now on, `who`, `work` and `encode` print `holding`, and wait for [`Self::release`].
    pub(super) fn hold(&self) {
        fs::write(&self.hold_file, "").unwrap();
    }

    pub(super) fn release(&self) {
        fs::remove_file(&self.hold_file).unwrap();
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the output of a worker:\n{}", self.process.log());
        }
    }
}
