//! Flags about the compiler of a host, and the code that it runs.

use std::time::Duration;

use clap::Args;
use oprc_host::{CompilerConfig, CompilerProgram};
use oprc_types::access::ClassPattern;

use super::class_pattern::class_pattern;
use crate::duration;

/// The smallest limit on memory. The compiler itself needs some of it.
const MEMORY_MIB_MIN: u64 = 64;

/// Limits on the compilation of components, and on which of them run.
#[derive(Debug, Args)]
#[command(next_help_heading = "Components")]
pub(crate) struct CompilerArgs {
    /// Processor time to compile a component of up to 2 MiB; larger ones get more in proportion
    ///
    /// Beyond it, the host refuses the component and remembers that.
    #[arg(
        long,
        env = "OPRC_COMPILE_CPU_TIME",
        value_name = "DURATION",
        default_value = "30s",
        value_parser = duration::parse,
        hide_short_help = true
    )]
    pub(crate) compile_cpu_time: Duration,
    /// Memory for one compilation, in MiB; all together get at most a third of the host's memory, or half on a small host
    #[arg(
        long,
        env = "OPRC_COMPILE_MEMORY_MIB",
        value_name = "MIB",
        default_value_t = CompilerConfig::MEMORY_MIB_DEFAULT,
        value_parser = clap::value_parser!(u64).range(MEMORY_MIB_MIN..),
        hide_short_help = true
    )]
    pub(crate) compile_memory_mib: u64,
    /// Memory from which the host derives its limits for calls and compilers, in MiB; by default that of the machine or container
    #[arg(
        long,
        env = "OPRC_HOST_MEMORY_MIB",
        value_name = "MIB",
        value_parser = clap::value_parser!(u32).range(512..),
        hide_short_help = true
    )]
    pub(crate) host_memory_mib: Option<u32>,
    /// Let classes that were deployed with a key for only some classes use async functions and WASI 0.3; set it on all hosts
    #[arg(long, env = "OPRC_ALLOW_TEAM_ASYNC", hide_short_help = true)]
    pub(crate) allow_team_async: bool,
    /// Run no code of these classes, such as `Order,Shop*` or `*`, so that you can remove one that crashes its host
    ///
    /// Their calls fail, and their messages wait.
    #[arg(long, env = "OPRC_PAUSE_CLASSES", value_name = "CLASS", value_delimiter = ',', value_parser = class_pattern, hide_short_help = true)]
    pub(crate) pause_classes: Vec<ClassPattern>,
}

impl CompilerArgs {
    /// The configuration of a compiler in `program`.
    pub(crate) fn config(&self, program: CompilerProgram) -> CompilerConfig {
        CompilerConfig {
            program,
            cpu_time: self.compile_cpu_time,
            memory_mib: self.compile_memory_mib,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Parsed {
        #[command(flatten)]
        compiler: CompilerArgs,
    }

    #[test]
    fn flags_override_the_defaults_of_the_host() {
        let config = |args: &[&str]| {
            let parsed = Parsed::try_parse_from([&["oprc"][..], args].concat()).ok()?;
            let config = parsed.compiler.config(CompilerProgram::ThisProcess);
            Some((config.cpu_time, config.memory_mib))
        };
        let defaults = CompilerConfig::new(CompilerProgram::ThisProcess);
        assert_eq!(
            config(&[]).unwrap(),
            (defaults.cpu_time, defaults.memory_mib)
        );
        let given = config(&["--compile-cpu-time", "2m", "--compile-memory-mib", "64"]).unwrap();
        assert_eq!(given, (Duration::from_mins(2), 64));
        assert!(config(&["--compile-memory-mib", "63"]).is_none());
    }
}
