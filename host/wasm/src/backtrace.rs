//! Formats the backtrace of a trap, with a limit on each name.
//!
//! The guest chooses the names. Never use `Display` or `Debug` of [`WasmBacktrace`], or of an error
//! that contains one. The engine demangles C++ names without a limit, and a name of 300 bytes can
//! expand to gigabytes.

use std::fmt::{self, Write as _};

use wasmtime::WasmBacktrace;

/// Bytes that a backtrace shows of the name of a module or function. The engine limits the number
/// of frames.
const NAME_BYTES_MAX: usize = 256;
/// A longer name of a function is not demangled.
const MANGLED_BYTES_MAX: usize = 4_096;

/// Returns a heading and one line for each frame.
pub(crate) fn format_backtrace(backtrace: &WasmBacktrace) -> String {
    let mut lines = vec!["error while executing at wasm backtrace:".to_owned()];
    for (index, frame) in backtrace.frames().iter().enumerate() {
        let offset = frame
            .module_offset()
            .map(|offset| format!("{offset:#8x} - "))
            .unwrap_or_default();
        let module = truncated(frame.module().name().unwrap_or("<unknown>"));
        let function = frame.func_name().map_or_else(
            || format!("<wasm function {}>", frame.func_index()),
            function_name,
        );
        lines.push(format!("  {index:>3}: {offset}{module}!{function}"));
    }
    lines.join("\n")
}

/// The name that backtraces show. Only Rust names are demangled.
fn function_name(name: &str) -> String {
    if name.len() > MANGLED_BYTES_MAX {
        return truncated(name);
    }
    // the alternate form has no hashes
    truncated(format_args!("{:#}", rustc_demangle::demangle(name)))
}

/// Formats `name` up to [`NAME_BYTES_MAX`], and marks a longer one with `...`. It stays on one
/// line, so it cannot imitate a hint.
pub(crate) fn truncated(name: impl fmt::Display) -> String {
    let mut writer = NameWriter(String::new());
    if write!(writer, "{name}").is_err() {
        writer.0.push_str("...");
    }
    writer.0.replace(char::is_control, "?")
}

/// Fails at [`NAME_BYTES_MAX`], which stops the demangler.
struct NameWriter(String);

impl fmt::Write for NameWriter {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let end = text.floor_char_boundary(NAME_BYTES_MAX - self.0.len());
        self.0.push_str(&text[..end]);
        if end < text.len() {
            return Err(fmt::Error);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_adds_no_line() {
        assert_eq!(function_name("f\nhint: run this"), "f?hint: run this");
    }

    #[test]
    fn name_past_the_limit_is_truncated_between_characters() {
        let longest = "a".repeat(NAME_BYTES_MAX);
        assert_eq!(function_name(&longest), longest);
        assert_eq!(
            function_name(&format!("{longest}a")),
            format!("{longest}...")
        );
        let shorter = &longest[1..];
        assert_eq!(
            function_name(&format!("{shorter}\u{e9}")),
            format!("{shorter}...")
        );
    }

    #[test]
    fn rust_name_is_demangled_up_to_the_limit() {
        assert_eq!(function_name("_ZN4shop3buyE"), "shop::buy");
        assert_eq!(function_name("_RNvC4shop3buy"), "shop::buy");
        // 13 bytes are not part of the last segment
        let mangled = |bytes: usize| format!("_ZN4shop{0}{1}E", bytes - 13, "a".repeat(bytes - 13));
        assert_eq!(mangled(MANGLED_BYTES_MAX).len(), MANGLED_BYTES_MAX);
        let name = function_name(&mangled(MANGLED_BYTES_MAX));
        assert!(name.starts_with("shop::aaa"), "{name}");
        assert_eq!(name.len(), NAME_BYTES_MAX + "...".len());
        assert!(function_name(&mangled(MANGLED_BYTES_MAX + 1)).starts_with("_ZN4shop"));
    }
}
