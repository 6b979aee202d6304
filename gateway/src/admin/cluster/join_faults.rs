//! Describes the endpoints in `--join` by which hosts and gateways could not join again.

use std::collections::{BTreeMap, BTreeSet};

use oprc_types::wire::JoinFault;

/// A sentence for each endpoint and cause, with all processes that report it.
pub(super) fn describe(faults: impl IntoIterator<Item = JoinFault>) -> Vec<String> {
    let mut grouped: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
    for fault in faults {
        let processes = grouped.entry((fault.endpoint, fault.cause)).or_default();
        processes.insert(fault.process);
    }
    let sentences = grouped.into_iter().map(|((endpoint, cause), processes)| {
        let processes = Vec::from_iter(processes).join(", ");
        format!("{endpoint} in the --join of {processes} fails: {cause}")
    });
    sentences.collect()
}
