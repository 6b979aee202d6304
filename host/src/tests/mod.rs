//! Tests of the host's parts together, without a gateway.

mod commit_memory;
mod function_replays;
mod grid_drain;
mod instance_reuse;
mod large_reads;
mod loaded_classes;
mod lost_answers;
mod nested_calls;
mod object_lock_recovery;
mod object_locks;
mod old_values;
mod output_gate;
mod partition_load;
mod purged_classes;
mod reads;
mod refused_calls;
mod silent_callees;
#[path = "../../wasm/src/tests/support.rs"]
pub(crate) mod support;
pub(crate) mod test_host;
mod transaction_conflicts;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use oprc_types::id::ClassName;
use parking_lot::Mutex;

/// Returns the component of the guest `guest_NAME` in `host/tests/guests/NAME`. It is built at its
/// first use.
pub(crate) fn guest(name: &str) -> Vec<u8> {
    static BUILT: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    let mut built = BUILT.lock();
    if !built.contains(name) {
        let output = Command::new(root.join("scripts/guests"))
            .arg(name.replace("guest_", "host/tests/guests/"))
            // the settings of the build that runs this test are not for the guests
            .env_remove("RUSTFLAGS")
            .env_remove("RUSTC_BOOTSTRAP")
            .env_remove("CARGO_ENCODED_RUSTFLAGS")
            .output()
            .unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{errors}");
        built.insert(name.to_owned());
    }
    std::fs::read(root.join(format!("target/guests/{name}.wasm"))).unwrap()
}

pub(crate) fn test_class(name: &str) -> ClassName {
    ClassName::parse(name).unwrap()
}
