//! Remembers the components that this host could not compile, so that it does not try again and again.
//!
//! The list survives a restart. A component is tried again after an upgrade of the engine, with higher limits, or if a deployer
//! forces it.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::{fs, io};

use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::Digest;
use serde::{Deserialize, Serialize};

use super::compile_error::GiveUpReason;
use super::config::CompileLimits;
use crate::error::invalid;

/// Remembered components. Beyond it, the host forgets the oldest one.
const REFUSALS_MAX: usize = 1_024;
/// How long an interrupted compilation is remembered. The machine may have been busy, or short of memory.
const INTERRUPTED_MS: u64 = 5 * 60_000;
/// Raise it if the same engine can now compile more within the same limits. From 1 on, the memory limits the threads.
const LIST_VERSION: u32 = 1;

/// The refused components, oldest first.
pub(super) struct Refusals {
    path: PathBuf,
    list: RefusalList,
}

/// The content of the file.
#[derive(Serialize, Deserialize)]
struct RefusalList {
    /// See [`LIST_VERSION`].
    #[serde(default)]
    version: u32,
    /// The engine that refused them; see [`crate::engine_config::code_version`].
    code_version: String,
    refusals: VecDeque<Refusal>,
}

/// A component that this host refuses to compile.
#[derive(Serialize, Deserialize)]
struct Refusal {
    digest: String,
    reason: GiveUpReason,
    /// The limits of the failed compilation.
    limits: CompileLimits,
    at_ms: u64,
}

impl Refusals {
    /// Reads the list. It begins empty if the file does not exist, is damaged, or is of another engine or version. Blocks on
    /// the file system.
    pub(super) fn open(path: PathBuf, code_version: String) -> Self {
        let text = fs::read(&path).ok();
        let list: Option<RefusalList> = text.and_then(|text| serde_json::from_slice(&text).ok());
        let list =
            list.filter(|list| list.version == LIST_VERSION && list.code_version == code_version);
        Self {
            path,
            list: list.unwrap_or_else(|| RefusalList {
                version: LIST_VERSION,
                code_version,
                refusals: VecDeque::new(),
            }),
        }
    }

    /// Returns the problem of a refused component, unless a compilation with these limits may succeed.
    pub(super) fn find(&self, digest: &Digest, limits: &CompileLimits) -> Option<Problem> {
        let digest = digest.to_string();
        let refusal = self
            .list
            .refusals
            .iter()
            .find(|refusal| refusal.digest == digest)?;
        refusal
            .applies_to(limits, now_ms())
            .then(|| refusal.problem())
    }

    /// Remembers a component, and returns its problem. Blocks on the file system.
    pub(super) fn add(
        &mut self,
        digest: &Digest,
        reason: GiveUpReason,
        limits: CompileLimits,
    ) -> Problem {
        self.remove(digest);
        let refusal = Refusal {
            digest: digest.to_string(),
            reason,
            limits,
            at_ms: now_ms(),
        };
        let problem = refusal.problem();
        if self.list.refusals.len() == REFUSALS_MAX {
            self.list.refusals.pop_front();
        }
        self.list.refusals.push_back(refusal);
        self.save();
        problem
    }

    /// Forgets a component, so that it is tried again. Blocks on the file system.
    pub(super) fn forget(&mut self, digest: &Digest) {
        if self.remove(digest) {
            self.save();
        }
    }

    fn remove(&mut self, digest: &Digest) -> bool {
        let digest = digest.to_string();
        let before = self.list.refusals.len();
        self.list
            .refusals
            .retain(|refusal| refusal.digest != digest);
        self.list.refusals.len() < before
    }

    fn save(&self) {
        // without the file, the next start only forgets
        if let Err(error) = self.write() {
            tracing::warn!(path = %self.path.display(), %error, "cannot store the list of refused components");
        }
    }

    fn write(&self) -> io::Result<()> {
        let temporary = self.path.with_extension("new");
        fs::write(&temporary, serde_json::to_vec_pretty(&self.list)?)?;
        fs::rename(temporary, &self.path)
    }
}

impl Refusal {
    fn applies_to(&self, limits: &CompileLimits, now_ms: u64) -> bool {
        match self.reason {
            GiveUpReason::CpuTime => limits.cpu_s <= self.limits.cpu_s,
            GiveUpReason::Memory => limits.memory_mib <= self.limits.memory_mib,
            GiveUpReason::CodeSize | GiveUpReason::Crash => true,
            // a clock that was set back must not extend it
            GiveUpReason::Interrupted => {
                (self.at_ms..self.at_ms.saturating_add(INTERRUPTED_MS)).contains(&now_ms)
            }
        }
    }

    fn problem(&self) -> Problem {
        let CompileLimits {
            cpu_s, memory_mib, ..
        } = self.limits;
        let detail = match self.reason {
            GiveUpReason::CpuTime => {
                format!("compiling the component takes more than {cpu_s} s of processor time")
            }
            GiveUpReason::Memory => {
                format!("compiling the component takes more than {memory_mib} MiB of memory")
            }
            GiveUpReason::CodeSize => "the machine code of the component is too large".to_owned(),
            GiveUpReason::Crash => {
                "the compiler crashes on the component; the host's log has details".to_owned()
            }
            GiveUpReason::Interrupted => {
                let detail =
                    "the machine was too busy or had too little memory to compile the component";
                return Problem::new(Code::Overloaded, detail)
                    .with_execution(Execution::NotRun)
                    .retry_after_ms(INTERRUPTED_MS);
            }
        };
        invalid(detail).with_execution(Execution::NotRun).hint(
            "the host remembers this; `oprc deploy --force` tries again. The limits are --compile-cpu-time and \
             --compile-memory-mib of the host",
        )
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const LIMITS: CompileLimits = CompileLimits {
        cpu_s: 30,
        wall_s: 600,
        memory_mib: 100,
    };

    fn open(dir: &tempfile::TempDir, code_version: &str) -> Refusals {
        Refusals::open(dir.path().join("refused.json"), code_version.to_owned())
    }

    #[test]
    fn refusal_survives_a_restart_but_no_upgrade() {
        let dir = tempfile::tempdir().unwrap();
        let digest = Digest::of(b"bomb");
        let problem = open(&dir, "1").add(&digest, GiveUpReason::CpuTime, LIMITS);
        assert_eq!(problem.kind(), Code::InvalidComponent);
        assert!(
            problem.detail.contains("30 s of processor time"),
            "{problem}"
        );
        assert_eq!(open(&dir, "1").find(&digest, &LIMITS), Some(problem));
        assert!(
            open(&dir, "1")
                .find(&Digest::of(b"other"), &LIMITS)
                .is_none()
        );
        assert!(open(&dir, "2").find(&digest, &LIMITS).is_none());
        open(&dir, "1").forget(&digest);
        assert!(open(&dir, "1").find(&digest, &LIMITS).is_none());
        fs::write(dir.path().join("refused.json"), "{").unwrap();
        assert!(open(&dir, "1").find(&digest, &LIMITS).is_none());
    }

    #[test]
    fn refusal_from_before_the_limit_on_threads_is_forgotten() {
        let dir = tempfile::tempdir().unwrap();
        let digest = Digest::of(b"python");
        open(&dir, "1").add(&digest, GiveUpReason::Memory, LIMITS);
        let path = dir.path().join("refused.json");
        let mut list: serde_json::Value =
            serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        list.as_object_mut().unwrap().remove("version").unwrap();
        fs::write(&path, list.to_string()).unwrap();
        assert!(open(&dir, "1").find(&digest, &LIMITS).is_none());
    }

    #[test]
    fn higher_limit_allows_another_try() {
        let dir = tempfile::tempdir().unwrap();
        let mut refusals = open(&dir, "1");
        let digest = Digest::of(b"large");
        let more_time = CompileLimits {
            cpu_s: 31,
            ..LIMITS
        };
        let more_memory = CompileLimits {
            memory_mib: 101,
            ..LIMITS
        };
        for (reason, time_helps, memory_helps) in [
            (GiveUpReason::CpuTime, true, false),
            (GiveUpReason::Memory, false, true),
            (GiveUpReason::CodeSize, false, false),
            (GiveUpReason::Crash, false, false),
        ] {
            refusals.add(&digest, reason, LIMITS);
            assert!(refusals.find(&digest, &LIMITS).is_some());
            assert_eq!(
                refusals.find(&digest, &more_time).is_none(),
                time_helps,
                "{reason:?}"
            );
            assert_eq!(
                refusals.find(&digest, &more_memory).is_none(),
                memory_helps,
                "{reason:?}"
            );
        }
    }

    #[test]
    fn interrupted_compilation_is_tried_again_after_some_minutes() {
        let refusal = Refusal {
            digest: "ab".into(),
            reason: GiveUpReason::Interrupted,
            limits: LIMITS,
            at_ms: 1_000,
        };
        assert_eq!(refusal.problem().kind(), Code::Overloaded);
        let applies = |now_ms| refusal.applies_to(&LIMITS, now_ms);
        assert!(applies(1_000) && applies(999 + INTERRUPTED_MS));
        assert!(!applies(1_000 + INTERRUPTED_MS) && !applies(999));
    }

    #[test]
    fn oldest_refusal_is_forgotten_past_the_limit() {
        let dir = tempfile::tempdir().unwrap();
        let mut refusals = open(&dir, "1");
        let digest = |number: usize| Digest::of(&number.to_le_bytes());
        let is_refused =
            |refusals: &Refusals, number| refusals.find(&digest(number), &LIMITS).is_some();
        for number in 0..REFUSALS_MAX {
            let digest = digest(number).to_string();
            let refusal = Refusal {
                digest,
                reason: GiveUpReason::Crash,
                limits: LIMITS,
                at_ms: 0,
            };
            refusals.list.refusals.push_back(refusal);
        }
        // the same component again takes no slot
        refusals.add(&digest(1), GiveUpReason::Crash, LIMITS);
        assert!(is_refused(&refusals, 0));
        refusals.add(&digest(REFUSALS_MAX), GiveUpReason::Crash, LIMITS);
        assert!(
            !is_refused(&refusals, 0)
                && is_refused(&refusals, 1)
                && is_refused(&refusals, REFUSALS_MAX)
        );
    }

    /// The file with the list.
    mod fuzz_tests {
        use proptest::prelude::*;

        use super::*;

        fn number() -> impl Strategy<Value = u64> {
            prop_oneof![0..4_u64, Just(u64::MAX), any::<u64>()]
        }

        proptest! {
            #[test]
            fn list_with_any_numbers_is_read(
                reason in prop::sample::select(&["cpu-time", "memory", "code-size", "crash", "interrupted", "x"][..]),
                cpu_s in number(), memory_mib in number(), at_ms in number(), end: prop::sample::Index,
            ) {
                let dir = tempfile::tempdir().unwrap();
                let digest = Digest::of(b"bomb");
                let limits = serde_json::json!({ "cpu_s": cpu_s, "wall_s": cpu_s, "memory_mib": memory_mib });
                let refusal = serde_json::json!({
                    "digest": digest.to_string(), "reason": reason, "limits": limits, "at_ms": at_ms,
                });
                let list = serde_json::json!({ "version": LIST_VERSION, "code_version": "1", "refusals": [refusal] }).to_string();
                let _ = fs::write(dir.path().join("refused.json"), &list);
                let is_refused = open(&dir, "1").find(&digest, &LIMITS).is_some();
                prop_assert!(is_refused || !["code-size", "crash"].contains(&reason));
                let _ = fs::write(dir.path().join("refused.json"), &list[..end.index(list.len())]);
                prop_assert!(open(&dir, "1").find(&digest, &LIMITS).is_none());
            }
        }
    }
}
