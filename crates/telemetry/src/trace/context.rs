//! Parses and writes the W3C trace context (Trace Context, Level 1:
//! <https://www.w3.org/TR/trace-context/>) as headers and as a mesh message. OpenTelemetry's
//! propagator parses the headers.

use opentelemetry::Context;
use opentelemetry::propagation::{Extractor, TextMapPropagator as _};
use opentelemetry::trace::{SpanContext, TraceContextExt as _, TraceFlags};
use opentelemetry_sdk::propagation::TraceContextPropagator;

use oprc_types::wire;

/// Digits of the fields of a `traceparent`: version, trace id, span id and flags.
const FIELD_DIGITS: [usize; 4] = [2, 32, 16, 2];
/// Length of a `tracestate` that must be passed on. A longer one is omitted, which the
/// specification allows.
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
    /// Parses the headers. Several `traceparent`s are malformed. Several `tracestate`s are one
    /// list, which is omitted if it is malformed.
    pub fn parse<'h>(
        mut traceparents: impl Iterator<Item = &'h [u8]>,
        tracestates: impl Iterator<Item = &'h [u8]>,
    ) -> Self {
        let Some(Ok(traceparent)) = traceparents.next().map(str::from_utf8) else {
            return Self::Absent;
        };
        if traceparents.next().is_some() || !has_exact_fields(traceparent) {
            return Self::Absent;
        }

        let headers = TraceHeaders {
            traceparent,
            tracestate: join_tracestates(tracestates),
        };
        let context = TraceContextPropagator::new().extract_with_context(&Context::new(), &headers);
        match context.span().span_context() {
            parent if !parent.is_valid() => Self::Absent,
            parent if parent.is_sampled() => Self::Sampled(parent.clone()),
            _ => Self::Unsampled,
        }
    }

    /// Parses a stored `traceparent`.
    pub(super) fn from_traceparent(traceparent: &str) -> Self {
        if traceparent.is_empty() {
            return Self::Absent;
        }
        Self::parse(std::iter::once(traceparent.as_bytes()), std::iter::empty())
    }
}

/// The headers of a request, as the propagator reads them.
struct TraceHeaders<'h> {
    traceparent: &'h str,
    tracestate: String,
}

impl Extractor for TraceHeaders<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        match key {
            "traceparent" => Some(self.traceparent),
            "tracestate" => Some(&self.tracestate),
            _ => None,
        }
    }

    fn keys(&self) -> Vec<&str> {
        vec!["traceparent", "tracestate"]
    }
}

/// Whether each field has its number of lower-case hexadecimal digits. Only a later version may
/// have more fields. The propagator does not check this, and would accept a truncated id.
fn has_exact_fields(traceparent: &str) -> bool {
    let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let mut fields = traceparent.split('-');
    let are_exact = FIELD_DIGITS.into_iter().all(|digits| {
        fields
            .next()
            .is_some_and(|field| field.len() == digits && field.bytes().all(is_digit))
    });
    are_exact && (fields.next().is_none() || !traceparent.starts_with("00"))
}

/// Joins the headers into one list. It is empty if it would be too long, or a member has no key.
fn join_tracestates<'h>(tracestates: impl Iterator<Item = &'h [u8]>) -> String {
    let lists: Vec<&str> = tracestates
        .filter_map(|list| std::str::from_utf8(list).ok())
        .collect();
    let list = lists.join(",");
    // the opentelemetry crate accepts members without a key
    let has_key = |member: &str| member.trim().is_empty() || !member.trim().starts_with('=');
    if list.len() > TRACESTATE_BYTES_MAX || !list.split(',').all(has_key) {
        return String::new();
    }
    list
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
    let state = join_tracestates(std::iter::once(trace.state.as_bytes()))
        .parse()
        .unwrap_or_default();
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
