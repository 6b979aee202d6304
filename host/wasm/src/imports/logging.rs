//! Implements `wasi:logging`. A message is a line of the turn's standard output or error, so the
//! same limits apply.

use wasmtime::component::{ComponentType, Lift, Linker};
use wasmtime_wasi::cli::WasiCliView as _;
use wasmtime_wasi::p2::bindings::cli::{stderr, stdout};

use crate::instance::StoreData;

/// Components import the interface by both names.
const INTERFACES: [&str; 2] = ["wasi:logging/logging", "wasi:logging/logging@0.1.0-draft"];
/// Bytes of a message with its level and context. The rest is dropped.
const MESSAGE_BYTES_MAX: usize = 16 * 1024;

#[derive(Clone, Copy, ComponentType, Lift)]
#[component(enum)]
#[repr(u8)]
#[allow(dead_code, reason = "the engine creates the values")]
enum Level {
    #[component(name = "trace")]
    Trace,
    #[component(name = "debug")]
    Debug,
    #[component(name = "info")]
    Info,
    #[component(name = "warn")]
    Warn,
    #[component(name = "error")]
    Error,
    #[component(name = "critical")]
    Critical,
}

/// Adds the interface.
pub(crate) fn add_to_linker(linker: &mut Linker<StoreData>) -> wasmtime::Result<()> {
    for name in INTERFACES {
        linker.instance(name)?.func_wrap(
            "log",
            |mut store, (level, context, message): (Level, String, String)| {
                write_line(store.data_mut(), level, line(level, &context, &message))
            },
        )?;
    }
    Ok(())
}

fn write_line(data: &mut StoreData, level: Level, line: Vec<u8>) -> wasmtime::Result<()> {
    let stream = match level {
        Level::Trace | Level::Debug | Level::Info => stdout::Host::get_stdout(&mut data.cli()),
        Level::Warn | Level::Error | Level::Critical => stderr::Host::get_stderr(&mut data.cli()),
    };
    Ok(data.table.delete(stream?)?.write(line.into())?)
}

/// Formats a message, such as `warn payments: the card has expired`.
fn line(level: Level, context: &str, message: &str) -> Vec<u8> {
    let level = match level {
        Level::Trace => "trace",
        Level::Debug => "debug",
        Level::Info => "info",
        Level::Warn => "warn",
        Level::Error => "error",
        Level::Critical => "critical",
    };
    let space = if context.is_empty() { "" } else { " " };
    let parts = [level, space, context, ": ", message];
    let text = parts.into_iter().flat_map(str::bytes);
    text.take(MESSAGE_BYTES_MAX).chain(*b"\n").collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_has_level_and_context_and_is_limited() {
        assert_eq!(line(Level::Warn, "shop", "late"), b"warn shop: late\n");
        let longest = "x".repeat(MESSAGE_BYTES_MAX - "info: ".len());
        let expected = format!("info: {longest}\n").into_bytes();
        assert_eq!(line(Level::Info, "", &longest), expected);
        assert_eq!(line(Level::Info, "", &format!("{longest}y")), expected);
    }
}
