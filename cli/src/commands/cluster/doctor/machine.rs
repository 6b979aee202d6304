//! Checks what a server needs from this machine.

use std::process::Command;

use oprc_gateway::GatewayConfig;
use oprc_host::Capacity;

use super::finding::Finding;
use crate::failure::Result;
use crate::server::settings_check;

const OPEN_FILES: &str = "open files";
const MEMORY: &str = "memory";
const ADDRESS_SPACE: &str = "address space";
const CLOCK: &str = "clock";

pub(super) fn check() -> Vec<Finding> {
    let mut findings = vec![open_files(settings_check::connections_max())];
    findings.extend(oprc_system::linux::overcommit_policy().map(|policy| memory(&policy)));
    findings.push(address_space());
    findings.extend(clock(&clock_state().unwrap_or_default()));
    findings
}

/// `connections_max` is how many connections the limit on open files permits.
fn open_files(connections_max: Result<usize>) -> Finding {
    let remedy = "ulimit -n 65536, or LimitNOFILE=65536 in a systemd unit";
    match connections_max {
        Err(failure) => Finding::error(OPEN_FILES, failure.with_sources()).remedy(remedy),
        Ok(connections) if connections < GatewayConfig::default().connections_max => {
            let detail =
                format!("a gateway that is started here accepts only {connections} connections");
            Finding::warning(OPEN_FILES, detail).remedy(remedy)
        }
        Ok(_) => Finding::ok(
            OPEN_FILES,
            "a server that is started here can open enough files",
        ),
    }
}

fn memory(overcommit_policy: &str) -> Finding {
    if overcommit_policy.trim() == "2" {
        let detail = "vm.overcommit_memory is 2: the kernel can refuse memory to a server although most of it is free";
        return Finding::warning(MEMORY, detail).remedy("sysctl vm.overcommit_memory=0");
    }
    Finding::ok(
        MEMORY,
        "the kernel permits to reserve more memory than is used",
    )
}

fn address_space() -> Finding {
    let here = |capacity: &Capacity| format!("for a server that is started here, {capacity}");
    match Capacity::of_this_process() {
        Err(error) => Finding::error(ADDRESS_SPACE, format!("a host cannot {error}")),
        Ok(capacity) if capacity.has_pool() => Finding::ok(ADDRESS_SPACE, here(&capacity)),
        Ok(capacity) => Finding::warning(ADDRESS_SPACE, here(&capacity)).remedy(
            "ulimit -v unlimited, LimitAS=infinity in a systemd unit, or a kernel with virtual \
             addresses of at least 47 bits",
        ),
    }
}

/// What systemd says about the clock. `None` if this machine has no systemd.
fn clock_state() -> Option<String> {
    let query = ["show", "--property=NTPSynchronized", "--value"];
    let output = Command::new("timedatectl").args(query).output().ok()?;
    String::from_utf8(output.stdout).ok()
}

/// Returns `None` if the state is unknown.
fn clock(state: &str) -> Option<Finding> {
    match state.trim() {
        "yes" => Some(Finding::ok(CLOCK, "it is synchronized")),
        "no" => {
            let detail = "it is not synchronized. A host leads nothing if its clock differs by more than 5 s";
            Some(Finding::warning(CLOCK, detail).remedy("timedatectl set-ntp true"))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::commands::cluster::doctor::finding::Severity;

    #[test]
    fn few_files_are_a_warning_and_too_few_an_error() {
        let enough = GatewayConfig::default().connections_max;
        let severity = |connections| open_files(connections).severity;
        assert_eq!(severity(Ok(enough)), Severity::Ok);
        assert_eq!(severity(Ok(enough - 1)), Severity::Warning);
        assert_eq!(
            severity(Err(crate::failure::Failure::usage("too few"))),
            Severity::Error
        );
    }

    #[test]
    fn strict_overcommit_and_an_unsynchronized_clock_are_warnings() {
        assert_eq!(
            ["0\n", "1\n", "2\n"].map(|policy| memory(policy).severity),
            [Severity::Ok, Severity::Ok, Severity::Warning]
        );
        assert_eq!(clock("yes\n").unwrap().severity, Severity::Ok);
        assert_eq!(clock("no\n").unwrap().severity, Severity::Warning);
        assert_eq!(clock(""), None);
    }
}
