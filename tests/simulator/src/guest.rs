//! The class of the workload: `tests/guests/ledger`. It is compiled once, and all hosts of all runs
//! load the same code.

use std::path::Path;

use bytes::Bytes;
use oprc_types::id::{ClassName, Digest};
use oprc_types::manifest::Manifest;
use oprc_types::wire::{ClassDeployment, Deploy, PutChunk};
use oprc_wasm::{CompilerConfig, CompilerProgram, Runtime, RuntimeConfig};

const MANIFEST: &str = include_str!("../../guests/ledger/oprc.toml");
/// The folder of a data directory with compiled code.
pub(crate) const CODE_DIR: &str = "aot";

/// The code of the class. The editions differ in the steps of a workflow.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Edition {
    First,
    Second,
}

impl Edition {
    fn file(self) -> &'static str {
        match self {
            Self::First => "ledger-v1.wasm",
            Self::Second => "ledger-v2.wasm",
        }
    }
}

pub(crate) fn class() -> ClassName {
    ClassName::parse("Ledger").unwrap()
}

pub(crate) fn compiler() -> CompilerConfig {
    CompilerConfig::new(CompilerProgram::ThisProcess)
}

/// Builds both editions, and stores them with their machine code in `dir`.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn prepare(dir: &Path) {
    let runtime = Runtime::new(&RuntimeConfig::new(dir, compiler())).unwrap();
    for (edition, component) in [
        (Edition::First, oprc_tests::guests::ledger()),
        (Edition::Second, oprc_tests::guests::ledger_v2()),
    ] {
        std::fs::write(dir.join(edition.file()), &component).unwrap();
        runtime
            .components()
            .put(upload(dir, edition))
            .await
            .unwrap();
        runtime
            .compile(&Digest::of(&component), &class())
            .await
            .unwrap();
    }
}

/// The request that uploads the component from the folder of [`prepare`].
pub(crate) fn upload(dir: &Path, edition: Edition) -> PutChunk {
    let data = Bytes::from(std::fs::read(dir.join(edition.file())).unwrap());
    PutChunk {
        digest: Bytes::copy_from_slice(Digest::of(&data).as_bytes()),
        size: data.len() as u64,
        offset: 0,
        data,
        upload: format!("{edition:?}"),
    }
}

pub(crate) fn deployment(upload: &PutChunk) -> Deploy {
    let class = ClassDeployment {
        class: class().to_string(),
        digest: upload.digest.clone(),
        settings: Manifest::parse(MANIFEST).unwrap().settings,
        ..ClassDeployment::default()
    };
    Deploy {
        classes: vec![class],
        ..Deploy::default()
    }
}
