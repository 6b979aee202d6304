//! Explains why the engine rejects a component.

use oprc_types::error::Problem;

use crate::wasm::error::invalid;

/// A feature of the component model that this host does not support.
struct UnsupportedFeature {
    /// How the engine names it in its errors.
    name: &'static str,
    /// Completes "the component uses ...".
    uses: &'static str,
    hint: &'static str,
}

const UNSUPPORTED_FEATURES: [UnsupportedFeature; 5] = [
    UnsupportedFeature {
        name: "component model async feature",
        uses: "async functions, futures or streams of WASI 0.3",
        hint: "build it for WASI 0.2, such as with the target wasm32-wasip2, and without `async` in its WIT",
    },
    UnsupportedFeature {
        name: "component model map feature",
        uses: "the type `map`",
        hint: "use a list of tuples instead, such as list<tuple<string, u32>>",
    },
    UnsupportedFeature {
        name: "component model fixed-length lists feature",
        uses: "a list of fixed length",
        hint: "use a list of any length instead, such as list<u8>",
    },
    UnsupportedFeature {
        name: "component model error-context feature",
        uses: "the type `error-context`",
        hint: "use a string or a variant instead",
    },
    UnsupportedFeature {
        name: "`cm64` feature",
        uses: "memories with 64-bit addresses",
        hint: "build it for 32-bit addresses, such as with the target wasm32-wasip2",
    },
];

/// Returns the problem `invalid-component` for the engine's reason.
pub(super) fn does_not_compile(reason: &str) -> Problem {
    match UNSUPPORTED_FEATURES
        .iter()
        .find(|feature| reason.contains(feature.name))
    {
        Some(UnsupportedFeature { uses, hint, .. }) => invalid(format!(
            "the component uses {uses}, which this host does not support"
        ))
        .hint(*hint),
        None => invalid(format!("the component does not compile: {reason}"))
            .hint("build it again, and check the file with `wasm-tools validate`"),
    }
}
