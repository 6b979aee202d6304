//! What a call printed before it trapped, for the caller that gets the error.

use std::time::Duration;

use oprc_types::access::Action;
use oprc_types::error::Code;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{LogLine, LogStream};

use super::hosts::{newest_lines, read_hosts};
use crate::auth::Permission;
use crate::context::Context;
use crate::error::ApiError;

/// Lines that an error has.
const LINES_MAX: usize = 10;
/// The newest lines of the object, or of the class for a function, in which those of the call are
/// searched.
const SEARCHED_LINES: usize = 100;
/// Timeout for the lines of a host. The error is sent without them after this time.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Adds the last lines that the call printed on standard error to the error of a trap, if the
/// caller may read the logs of the class.
pub(crate) async fn add_output(
    context: &Context,
    class: &ClassName,
    object: Option<&ObjectId>,
    error: ApiError,
) -> ApiError {
    let permission = Permission::InClass(Action::Deploy, class);
    if error.problem().kind() != Code::Trap || context.caller.check(permission).is_err() {
        return error;
    }
    let Some(invocation) = error.invocation_id().map(str::to_owned) else {
        return error;
    };
    let hosts = read_hosts(
        context,
        &newest_lines(class, object, SEARCHED_LINES),
        TIMEOUT,
    )
    .await;
    let pages = hosts.into_iter().filter_map(|(_, page)| page);
    error.output(printed_by(&invocation, pages.flat_map(|page| page.items)))
}

/// The last lines that a call printed on standard error, such as the message of a panic.
fn printed_by(invocation: &str, lines: impl Iterator<Item = LogLine>) -> Vec<String> {
    let printed =
        lines.filter(|line| line.invocation == invocation && line.stream() == LogStream::Stderr);
    // the Rust runtime ends a panic's message with advice that does not apply to a guest
    let is_useful =
        |text: &String| !text.is_empty() && !text.starts_with("note: run with `RUST_BACKTRACE");
    let mut texts: Vec<_> = printed.map(|line| line.text).filter(is_useful).collect();
    texts.split_off(texts.len().saturating_sub(LINES_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(invocation: &str, stream: LogStream, text: &str) -> LogLine {
        LogLine {
            invocation: invocation.to_owned(),
            stream: stream as i32,
            text: text.to_owned(),
            ..LogLine::default()
        }
    }

    #[test]
    fn only_useful_lines_of_the_call_are_found() {
        let lines = [
            line("a", LogStream::Stderr, "panicked at src/lib.rs:1:2:"),
            line("b", LogStream::Stderr, "of another call"),
            line("a", LogStream::Stdout, "a result"),
            line("a", LogStream::Stderr, "no such order"),
            line("a", LogStream::Stderr, ""),
            line(
                "a",
                LogStream::Stderr,
                "note: run with `RUST_BACKTRACE=1` environment variable",
            ),
            line("a", LogStream::Host, "the call failed"),
        ];
        assert_eq!(
            printed_by("a", lines.into_iter()),
            ["panicked at src/lib.rs:1:2:", "no such order"]
        );
    }

    #[test]
    fn last_lines_are_kept() {
        let lines = |count: usize| {
            (0..count).map(|number| line("a", LogStream::Stderr, &number.to_string()))
        };
        assert_eq!(printed_by("a", lines(LINES_MAX)).len(), LINES_MAX);
        let texts = printed_by("a", lines(LINES_MAX + 1));
        assert_eq!((texts.len(), texts[0].as_str()), (LINES_MAX, "1"));
    }
}
