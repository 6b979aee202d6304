//! The settings of a runtime.

use std::path::PathBuf;

use super::capacity::TURN_SLOTS_DEFAULT;
use crate::compiler::CompilerConfig;
use crate::limits::TotalMemory;

/// The directory and the limits of a runtime.
#[derive(Debug, Clone)]
pub struct RuntimeConfig {
    /// The data directory. Components are in its `components/`, compiled code in its `aot/`.
    pub data_dir: PathBuf,
    pub compiler: CompilerConfig,
    pub memory: TotalMemory,
    /// The size of the address space. A small one lowers `memory`, `turns_max` and
    /// `code_bytes_max`.
    pub address_space_bytes: usize,
    /// Slots for concurrent turns; most turns take one. One class can have half of them.
    pub turns_max: u32,
    /// Loaded components in memory. The cache evicts an idle one; its next call loads it from
    /// `aot/`.
    pub components_max: usize,
    /// The same for their bytes.
    pub code_bytes_max: usize,
    /// The classes of teams may use the async engine.
    pub allow_team_async: bool,
}

impl RuntimeConfig {
    /// Returns the default limits, with files in `data_dir`.
    pub fn new(data_dir: impl Into<PathBuf>, compiler: CompilerConfig) -> Self {
        Self::with_memory(data_dir, compiler, None)
    }

    /// Like [`Self::new`], for a host that may use only this many MiB of its machine.
    pub fn with_memory(
        data_dir: impl Into<PathBuf>,
        compiler: CompilerConfig,
        mib: Option<u32>,
    ) -> Self {
        let memory = TotalMemory::new(mib);
        Self {
            memory,
            data_dir: data_dir.into(),
            compiler,
            address_space_bytes: oprc_system::address_space_bytes(),
            turns_max: TURN_SLOTS_DEFAULT,
            components_max: 512,
            code_bytes_max: memory.code_bytes(),
            allow_team_async: false,
        }
    }
}
