//! Parses and writes the W3C trace context (Trace Context, Level 1: <https://www.w3.org/TR/trace-context/>)
//! as headers and as a mesh message.

use opentelemetry::trace::{SpanContext, SpanId, TraceFlags, TraceId, TraceState};

use oprc_types::wire;

/// Length of a `traceparent` header of version 0: version, trace id, span id and flags, with separators.
const TRACEPARENT_BYTES: usize = 55;
/// Length of a `tracestate` that must be passed on. A longer one is omitted, which the specification allows.
const TRACESTATE_BYTES_MAX: usize = 512;

/// The trace context of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TraceParent {
    /// There is none, or it is malformed.
    Absent,
    /// The request belongs to a trace that is not recorded.
    Unsampled,
    /// The request belongs to this trace; its parent is this span.
    Sampled(SpanContext),
}

impl TraceParent {
    /// Parses the headers. Several `traceparent`s are malformed. Several `tracestate`s are one list, which is
    /// omitted if it is malformed.
    pub fn parse<'h>(
        mut traceparents: impl Iterator<Item = &'h [u8]>,
        tracestates: impl Iterator<Item = &'h [u8]>,
    ) -> Self {
        let Some(header) = traceparents.next() else {
            return Self::Absent;
        };
        let parsed = parse_traceparent(header).filter(|_| traceparents.next().is_none());
        let Some((trace, span, flags)) = parsed else {
            return Self::Absent;
        };
        if !flags.is_sampled() {
            return Self::Unsampled;
        }
        Self::Sampled(SpanContext::new(
            trace,
            span,
            flags,
            true,
            parse_tracestate(tracestates),
        ))
    }

    /// Parses a stored `traceparent`.
    pub(super) fn from_traceparent(traceparent: &str) -> Self {
        if traceparent.is_empty() {
            return Self::Absent;
        }
        Self::parse(std::iter::once(traceparent.as_bytes()), std::iter::empty())
    }
}

/// Parses a `traceparent`; `None` if it is malformed. Of a later version only the known part is parsed, as
/// the specification requires.
fn parse_traceparent(header: &[u8]) -> Option<(TraceId, SpanId, TraceFlags)> {
    let head = header.get(..TRACEPARENT_BYTES)?;
    let parts: Vec<&[u8]> = head.split(|byte| *byte == b'-').collect();
    let [version, trace, span, flags] = parts.as_slice() else {
        return None;
    };
    let rest = &header[TRACEPARENT_BYTES..];
    let version = parse_hex::<2>(version)?;
    let is_valid_rest = if version == 0 {
        rest.is_empty()
    } else {
        rest.first().is_none_or(|byte| *byte == b'-')
    };
    if version == 0xff || !is_valid_rest {
        return None;
    }
    let trace = parse_hex::<32>(trace)?;
    let span = parse_hex::<16>(span)?;
    // only the flag `sampled` is defined
    let flags = TraceFlags::new(parse_hex::<2>(flags)? as u8 & 1);
    (trace != 0 && span != 0).then(|| (TraceId::from(trace), SpanId::from(span as u64), flags))
}

/// Parses exactly `DIGITS` lower-case hexadecimal digits.
fn parse_hex<const DIGITS: usize>(text: &[u8]) -> Option<u128> {
    if text.len() != DIGITS
        || !text
            .iter()
            .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
    {
        return None;
    }
    u128::from_str_radix(std::str::from_utf8(text).ok()?, 16).ok()
}

fn parse_tracestate<'h>(tracestates: impl Iterator<Item = &'h [u8]>) -> TraceState {
    let lists: Vec<&str> = tracestates
        .filter_map(|list| std::str::from_utf8(list).ok())
        .collect();
    let list = lists.join(",");
    // the opentelemetry crate accepts members without a key
    let has_key = |member: &str| member.trim().is_empty() || !member.trim().starts_with('=');
    if list.len() > TRACESTATE_BYTES_MAX || !list.split(',').all(has_key) {
        return TraceState::default();
    }
    list.parse().unwrap_or_default()
}

/// The context as a `traceparent` header.
pub(super) fn traceparent(context: &SpanContext) -> String {
    let flags = context.trace_flags().to_u8();
    format!(
        "00-{:032x}-{:016x}-{flags:02x}",
        context.trace_id(),
        context.span_id()
    )
}

/// The context as a mesh message.
pub(super) fn to_wire(context: &SpanContext) -> wire::Trace {
    let trace = u128::from_be_bytes(context.trace_id().to_bytes());
    wire::Trace {
        id_high: (trace >> 64) as u64,
        id_low: trace as u64,
        parent_span: u64::from_be_bytes(context.span_id().to_bytes()),
        state: context.trace_state().header(),
    }
}

/// The context of a mesh message; `None` if it has no trace id.
pub(super) fn from_wire(trace: &wire::Trace) -> Option<SpanContext> {
    let id = u128::from(trace.id_high) << 64 | u128::from(trace.id_low);
    let state =
        parse_tracestate(std::iter::once(trace.state.as_bytes()).filter(|state| !state.is_empty()));
    let is_valid = id != 0 && trace.parent_span != 0;
    is_valid.then(|| {
        SpanContext::new(
            id.into(),
            trace.parent_span.into(),
            TraceFlags::SAMPLED,
            true,
            state,
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    fn parse(traceparents: &[&str], tracestates: &[&str]) -> TraceParent {
        let bytes = |text: &&'static str| text.as_bytes();
        let leak = |texts: &[&str]| -> Vec<&'static str> {
            texts.iter().map(|text| &*text.to_string().leak()).collect()
        };
        TraceParent::parse(
            leak(traceparents).iter().map(bytes),
            leak(tracestates).iter().map(bytes),
        )
    }

    #[test]
    fn valid_headers_survive_round_trip() {
        let TraceParent::Sampled(context) = parse(&[HEADER], &["a=1", "b=2"]) else {
            panic!("it is valid")
        };
        assert_eq!(
            (traceparent(&context).as_str(), context.is_remote()),
            (HEADER, true)
        );
        assert_eq!(context.trace_state().header(), "a=1,b=2");
        // the known part of a later version counts, unknown flags are ignored
        let later = format!("01{}-more", &HEADER[2..]);
        assert!(matches!(parse(&[&later], &[]), TraceParent::Sampled(_)));
        let flagged = format!("{}ff", &HEADER[..53]);
        let TraceParent::Sampled(context) = parse(&[&flagged], &[]) else {
            panic!("it is valid")
        };
        assert_eq!(traceparent(&context), HEADER);
        for unsampled in ["00", "02", "fe"] {
            let header = format!("{}{unsampled}", &HEADER[..53]);
            assert!(
                matches!(parse(&[&header], &[]), TraceParent::Unsampled),
                "{header}"
            );
        }
    }

    #[test]
    fn malformed_headers_count_as_absent() {
        let upper = HEADER.to_uppercase();
        let with = |at: usize, byte: &str| {
            let mut header = HEADER.to_owned();
            header.replace_range(at..=at, byte);
            header
        };
        let bad = [
            String::new(),
            "00".into(),
            HEADER[..54].into(),
            format!("{HEADER}-"),
            format!("{HEADER}0"),
            format!("ff{}", &HEADER[2..]),
            format!("01{}0", &HEADER[2..]),
            upper,
            with(2, "_"),
            with(10, "-"),
            with(10, "g"),
            with(54, "x"),
            format!("00-{}-00f067aa0ba902b7-01", "0".repeat(32)),
            format!("00-4bf92f3577b34da6a3ce929d0e0e4736-{}-01", "0".repeat(16)),
            format!(" {HEADER}"),
        ];
        for header in &bad {
            assert!(
                matches!(parse(&[header], &["a=1"]), TraceParent::Absent),
                "{header:?}"
            );
        }
        assert!(
            matches!(parse(&[HEADER, HEADER], &[]), TraceParent::Absent),
            "several headers are malformed"
        );
        assert!(matches!(parse(&[], &["a=1"]), TraceParent::Absent));
        // a malformed `tracestate` is omitted, and the rest remains
        for list in ["=", "a", &format!("a={}", "x".repeat(600))] {
            let TraceParent::Sampled(context) = parse(&[HEADER], &[list]) else {
                panic!("{list}")
            };
            assert_eq!(context.trace_state().header(), "", "{list}");
        }
    }

    #[test]
    fn context_survives_round_trip_over_the_mesh() {
        let TraceParent::Sampled(context) = parse(&[HEADER], &["a=1"]) else {
            panic!("it is valid")
        };
        assert_eq!(from_wire(&to_wire(&context)), Some(context));
        assert_eq!(from_wire(&wire::Trace::default()), None);
    }

    #[test]
    fn stored_traceparent_is_parsed() {
        assert!(matches!(
            TraceParent::from_traceparent(HEADER),
            TraceParent::Sampled(_)
        ));
        assert!(matches!(
            TraceParent::from_traceparent(""),
            TraceParent::Absent
        ));
    }
}
