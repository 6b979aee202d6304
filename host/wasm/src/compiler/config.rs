//! Where a host compiles components, and the limits of a compilation.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A larger component gets more processor time: the configured time for each of these bytes that it
/// begins. Ordinary code takes about 5 s for as many.
const CPU_TIME_BYTES: u64 = 2 * 1024 * 1024;
/// More processor time for the component of a deployed class. Another host has compiled it within
/// the limit, and this one may be slower.
const DEPLOYED_FACTOR: u64 = 4;
/// A compilation may take this many times its processor time, and [`WALL_S_MIN`], because
/// everything else on the machine goes first. Only one that hangs takes so long.
const WALL_FACTOR: u64 = 10;
const WALL_S_MIN: u64 = 300;
/// Compiler processes that run at the same time. Each one uses several threads.
const PROCESSES_MAX: u64 = 2;
/// The memory in which a Python or JavaScript component compiles. A small host runs fewer processes
/// instead of giving them less.
const PROCESS_MIB_MIN: u64 = 512;

/// How a host compiles components.
#[derive(Debug, Clone)]
pub struct CompilerConfig {
    /// Where the compiler runs.
    pub program: CompilerProgram,
    /// Processor time for a component of up to 2 MiB. A larger one gets more in proportion to its
    /// size.
    pub cpu_time: Duration,
    /// Memory for one compilation. The host lowers it so that all together fit into their part of
    /// its memory. Enforced on Linux only.
    pub memory_mib: u64,
    /// How long a host that starts waits for the code of the deployed classes, before it reports
    /// that it is ready.
    pub startup_wait: Duration,
}

/// Where the compiler runs.
#[derive(Debug, Clone)]
pub enum CompilerProgram {
    /// In a child process for each component. The program must call [`super::run_as_compiler`]
    /// before anything else.
    ChildProcess {
        /// An absolute path.
        program: PathBuf,
        /// Arguments before those of the compiler.
        args: Vec<OsString>,
    },
    /// In this process, without limits: a component can occupy it forever. Only for components that
    /// are trusted, as in tests and benchmarks.
    ThisProcess,
}

/// Why a component is loaded. That decides how long its compilation may take, and what is checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoadPurpose {
    /// A client deploys it for the first time. All checks and limits apply.
    Deployment,
    /// A deployment has accepted it, possibly that of an earlier release. The checks and limits of
    /// deployments do not apply, so that a stricter one stops no class that runs.
    Calls,
}

/// The limits of one compilation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CompileLimits {
    /// Processor time in seconds.
    pub(super) cpu_s: u64,
    /// The time in seconds after which it is ended, whatever it waits for.
    pub(super) wall_s: u64,
    pub(super) memory_mib: u64,
}

impl CompilerConfig {
    /// Processor time by default.
    pub const CPU_TIME_DEFAULT: Duration = Duration::from_secs(30);
    /// Memory by default. A component of 64 MiB takes more than half of it.
    pub const MEMORY_MIB_DEFAULT: u64 = 4_096;

    /// The default limits for a compiler in `program`.
    pub fn new(program: CompilerProgram) -> Self {
        Self {
            program,
            cpu_time: Self::CPU_TIME_DEFAULT,
            memory_mib: Self::MEMORY_MIB_DEFAULT,
            startup_wait: Duration::from_mins(10),
        }
    }

    /// The limits for a component of this size.
    pub(super) fn limits(&self, component_bytes: u64, purpose: LoadPurpose) -> CompileLimits {
        let cpu_s = (self.cpu_time.as_millis() as u64).div_ceil(1_000);
        let size_factor = component_bytes.div_ceil(CPU_TIME_BYTES).max(1);
        let purpose_factor = match purpose {
            LoadPurpose::Deployment => 1,
            LoadPurpose::Calls => DEPLOYED_FACTOR,
        };
        let cpu_s = cpu_s.saturating_mul(size_factor * purpose_factor);
        let wall_s = cpu_s.saturating_mul(WALL_FACTOR).saturating_add(WALL_S_MIN);
        CompileLimits {
            cpu_s,
            wall_s,
            memory_mib: self.memory_mib,
        }
    }
}

/// Returns how many compiler processes run at the same time, if they may use `total_mib` together.
pub(super) fn process_count(total_mib: u64) -> u64 {
    (total_mib / PROCESS_MIB_MIN).clamp(1, PROCESSES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_host_runs_one_compiler() {
        assert_eq!([0, 1_023, 1_024, u64::MAX].map(process_count), [1, 1, 2, 2]);
    }

    #[test]
    fn processor_time_grows_with_the_component() {
        let config = CompilerConfig {
            cpu_time: Duration::from_millis(1_500),
            memory_mib: 100,
            ..CompilerConfig::new(CompilerProgram::ThisProcess)
        };
        let cpu_s = |bytes, purpose| config.limits(bytes, purpose).cpu_s;
        for (bytes, expected) in [
            (0, 2),
            (1, 2),
            (CPU_TIME_BYTES, 2),
            (CPU_TIME_BYTES + 1, 4),
            (16 * CPU_TIME_BYTES, 32),
        ] {
            assert_eq!(cpu_s(bytes, LoadPurpose::Deployment), expected, "{bytes}");
            assert_eq!(
                cpu_s(bytes, LoadPurpose::Calls),
                expected * DEPLOYED_FACTOR,
                "{bytes}"
            );
        }
        assert_eq!(config.limits(1, LoadPurpose::Calls).memory_mib, 100);
    }
}
