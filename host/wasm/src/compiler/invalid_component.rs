//! Explains why the engine rejects a component.

use oprc_types::error::Problem;

use crate::error::invalid;

/// The prefix of the reason if a component exceeds a limit of the pool.
pub(crate) const EXCEEDS_A_LIMIT: &str = "the component exceeds a limit of this host";

/// A feature of WebAssembly or the component model that this host does not support.
struct UnsupportedFeature {
    /// How the engine names it in its errors.
    names: &'static [&'static str],
    /// Completes "the component uses ...".
    uses: &'static str,
    hint: &'static str,
}

const UNSUPPORTED_FEATURES: [UnsupportedFeature; 9] = [
    UnsupportedFeature {
        names: &["component model async stackful feature"],
        uses: "async functions without a callback",
        hint: "build it with a toolchain for WASI 0.3.0, such as wit-bindgen",
    },
    UnsupportedFeature {
        names: &["component model more async builtins feature"],
        uses: "async built-ins that are newer than WASI 0.3.0",
        hint: "build it with a toolchain for WASI 0.3.0, such as wit-bindgen",
    },
    UnsupportedFeature {
        names: &["component model threading feature"],
        uses: "threads",
        hint: "build it without threads, such as with the target wasm32-wasip2",
    },
    UnsupportedFeature {
        names: &["component model map feature"],
        uses: "the type `map`",
        hint: "use a list of tuples instead, such as list<tuple<string, u32>>",
    },
    UnsupportedFeature {
        names: &["component model fixed-length lists feature"],
        uses: "a list of fixed length",
        hint: "use a list of any length instead, such as list<u8>",
    },
    UnsupportedFeature {
        names: &["component model error-context feature"],
        uses: "the type `error-context`",
        hint: "use a string or a variant instead",
    },
    UnsupportedFeature {
        names: &["`cm64` feature"],
        uses: "memories with 64-bit addresses",
        hint: "build it for 32-bit addresses, such as with the target wasm32-wasip2",
    },
    UnsupportedFeature {
        names: &[
            "gc proposal",
            "`gc` proposal",
            "gc support",
            "gc feature",
            "gc types",
        ],
        uses: "the garbage collection proposal",
        hint: "build it with a toolchain that keeps its data in linear memory",
    },
    UnsupportedFeature {
        names: &["function references", "function-references"],
        uses: "typed function references",
        hint: "build and optimise it without that proposal",
    },
];

/// Returns the problem `invalid-component` for the engine's reason.
pub(super) fn does_not_compile(reason: &str) -> Problem {
    if reason.starts_with(EXCEEDS_A_LIMIT) {
        return invalid(reason);
    }
    match UNSUPPORTED_FEATURES
        .iter()
        .find(|feature| feature.names.iter().any(|name| reason.contains(name)))
    {
        Some(UnsupportedFeature { uses, hint, .. }) => invalid(format!(
            "the component uses {uses}, which this host does not support"
        ))
        .hint(*hint),
        None => invalid(format!("the component does not compile: {reason}"))
            .hint("build it again, and check the file with `wasm-tools validate`"),
    }
}

/// Checks the first bytes of an uploaded file, to explain common mistakes.
///
/// # Errors
/// `invalid-component` if the file is not WebAssembly, or is a core module.
pub(crate) fn check_header(bytes: &[u8]) -> Result<(), Problem> {
    const MAGIC: &[u8] = b"\0asm";
    const CORE_MODULE: &[u8] = &[1, 0, 0, 0];
    if !bytes.starts_with(MAGIC) {
        let detail = "this is not WebAssembly: it does not begin with the bytes \"\\0asm\"";
        let hint = "upload the .wasm file of a component; curl needs `--data-binary @FILE`";
        return Err(invalid(detail).hint(hint));
    }
    if bytes[MAGIC.len()..].starts_with(CORE_MODULE) {
        let hint = "build for the target wasm32-wasip2 (`cargo build --target wasm32-wasip2`) or with `cargo component build`, \
                    or wrap the module with `wasm-tools component new`";
        return Err(invalid("this is a core WebAssembly module, not a component").hint(hint));
    }
    Ok(())
}
