//! Failed operations: one stable code per case, in one table with its HTTP and gRPC status.
//!
//! A [`Problem`] is sent over the mesh unchanged. The gateway turns it into
//! `application/problem+json` (RFC 9457).

use std::borrow::Cow;
use std::fmt;

use crate::limits::KIB;
use crate::read_set::ReadSet;

/// Size of the detail, the subject and the hint of a problem. A longer text loses its middle.
const TEXT_BYTES_MAX: usize = 8 * KIB;
/// How much an error message repeats of one text of a client or guest.
const EXCERPT_BYTES_MAX: usize = 256;
/// Stands for the omitted part of a text.
const OMISSION: &str = "...";

/// Declares [`Code`] with its table: variant, number, text, HTTP status, gRPC code, title.
macro_rules! codes {
    ($($(#[$doc:meta])* $variant:ident = $tag:literal, $text:literal, $http:literal, $grpc:literal, $title:literal;)*) => {
        /// The stable code of a problem. Clients may rely on its text and number, which never
        /// change.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, prost::Enumeration)]
        #[repr(i32)]
        pub enum Code { $($(#[$doc])* $variant = $tag,)* }

        impl Code {
            /// All codes, in the order of their numbers.
            pub const ALL: &[Code] = &[$(Code::$variant,)*];

            /// The text in member `code` of a problem document.
            pub const fn as_str(self) -> &'static str {
                match self { $(Code::$variant => $text,)* }
            }

            /// The HTTP status (RFC 9110).
            pub const fn http_status(self) -> u16 {
                match self { $(Code::$variant => $http,)* }
            }

            /// The number of the gRPC status code (google.rpc.Code).
            pub const fn grpc_code(self) -> i32 {
                match self { $(Code::$variant => $grpc,)* }
            }

            /// A short description, the same for all problems with this code.
            pub const fn title(self) -> &'static str {
                match self { $(Code::$variant => $title,)* }
            }
        }
    };
}

codes! {
    /// The platform failed; the host's log has details.
    Internal = 0, "internal", 500, 13, "the platform failed";
    /// The request is malformed.
    Invalid = 1, "invalid", 400, 3, "the request is not valid";
    /// The request has no valid credentials.
    Unauthenticated = 2, "unauthenticated", 401, 16, "credentials are needed";
    /// The credentials do not permit the request.
    Denied = 3, "denied", 403, 7, "not allowed";
    /// The class, method, object or field does not exist.
    NotFound = 4, "not-found", 404, 5, "not found";
    /// The request contradicts the current state.
    Conflict = 5, "conflict", 409, 10, "conflict";
    /// A nested call to an object that already waits in the chain of callers.
    ReentrantCall = 6, "reentrant-call", 409, 9, "the call would re-enter an object";
    /// A precondition (`If-Match`, `If-None-Match`) failed.
    VersionMismatch = 7, "version-mismatch", 412, 9, "the precondition does not hold";
    /// A body, field or result exceeds its limit.
    PayloadTooLarge = 8, "payload-too-large", 413, 11, "too large";
    /// The object is too large to be read as a whole.
    ObjectTooLarge = 9, "object-too-large", 413, 11, "the object is too large to be read whole";
    /// The method returned an error, which is in member `error`.
    FunctionError = 10, "function-error", 422, 9, "the method returned an error";
    /// The idempotency key was used for another call.
    IdempotencyMismatch = 11, "idempotency-mismatch", 422, 3, "the idempotency key belongs to another call";
    /// The component cannot be deployed.
    InvalidComponent = 12, "invalid-component", 422, 3, "the component is not valid";
    /// A limit of concurrency, rate or memory is reached; retry later.
    Overloaded = 13, "overloaded", 429, 8, "overloaded";
    /// The guest trapped; `backtrace` shows where.
    Trap = 14, "trap", 500, 13, "the method trapped";
    /// The turn exceeded its processor time.
    CpuLimit = 15, "cpu-limit", 500, 8, "out of processor time";
    /// The turn exceeded its memory.
    MemoryLimit = 16, "memory-limit", 500, 8, "out of memory";
    /// The turn wrote more than its limit.
    WriteLimit = 17, "write-limit", 500, 8, "too much written";
    /// The partition has no leader that can commit.
    NoQuorum = 18, "no-quorum", 503, 14, "no quorum";
    /// The host is unreachable, stopping or unhealthy.
    Unavailable = 19, "unavailable", 503, 14, "unavailable";
    /// The deadline of the request passed.
    Deadline = 20, "deadline", 504, 4, "the deadline passed";
    /// The turn took longer than its class allows.
    WallLimit = 21, "wall-limit", 504, 4, "the method took too long";
    /// A nested call or an HTTP request did not respond in time.
    CallTimeout = 22, "call-timeout", 504, 4, "a nested call or request timed out";
    /// Only within the mesh: this host does not lead the partition; `leader` may name the leader.
    /// Callers retry.
    NotLeader = 23, "not-leader", 503, 14, "not the leader";
    /// Only within the mesh: this host does not know the class yet. Callers retry.
    StaleClass = 24, "stale-class", 503, 14, "the class is not known here yet";
    /// A chain of nested calls exceeds the limit of its class.
    CallDepth = 26, "call-depth", 500, 8, "the chain of calls is too deep";
    /// A replay of a turn made another nested call than the first run.
    NondeterministicReplay = 27, "nondeterministic-replay", 500, 9, "run again, the method called something else";
    /// Only within the mesh: the called object waits for the caller, which must abort and run
    /// again.
    Yield = 28, "yield", 503, 14, "another turn goes first";
    /// The host has too little disk space for new data, or the class has reached its storage quota.
    /// The host accepts only deletions.
    DiskFull = 32, "disk-full", 507, 8, "the disk or the storage quota of the class is full";
    /// An administrator has made the class read-only, or has quarantined the method.
    Suspended = 33, "suspended", 503, 14, "suspended by an administrator";
    /// The function is external, and no worker serves it.
    NoWorker = 34, "no-worker", 503, 14, "no worker serves the function";
    /// The worker of an external function stopped or lost its connection during the run.
    WorkerLost = 35, "worker-lost", 502, 2, "the worker was lost";
    /// The time of a temporary idempotency key is over.
    KeyExpired = 36, "key-expired", 422, 9, "the time of the idempotency key is over";
    /// Only within the mesh: a run that subscribers share has asked for its caller, so each of
    /// them needs a run of its own.
    NeedsCaller = 37, "needs-caller", 500, 13, "the run needs its caller";
    /// A write would give two objects the same values in a unique index. `Feature::UniqueIndexes`.
    UniqueViolation = 38, "unique-violation", 409, 6, "the value is already in use";
    /// No index of the class serves the query of a method. `Feature::QueryOperators`.
    MissingIndex = 39, "missing-index", 500, 9, "the query needs an index";
}

/// Whether a failed operation may have taken effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Execution {
    /// The code implies it.
    Unspecified = 0,
    /// It did not run. A retry is safe.
    NotRun = 1,
    /// It may have run.
    Unknown = 2,
}

/// One failed operation.
#[derive(Clone, PartialEq, prost::Message)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "independent flags on the wire"
)]
pub struct Problem {
    /// The stable code.
    #[prost(enumeration = "Code", tag = "1")]
    pub code: i32,
    /// What went wrong, in one sentence.
    #[prost(string, tag = "2")]
    pub detail: String,
    /// The operation, such as `invoke` or `deploy`.
    #[prost(string, tag = "3")]
    pub operation: String,
    /// The subject of the operation, such as `Counter/alice.increment`.
    #[prost(string, tag = "4")]
    pub subject: String,
    /// Advice for the client; may be empty.
    #[prost(string, tag = "5")]
    pub hint: String,
    /// Whether the operation may have taken effect.
    #[prost(enumeration = "Execution", tag = "6")]
    pub execution: i32,
    /// When to retry, in milliseconds; 0 if not specified.
    #[prost(uint64, tag = "7")]
    pub retry_after_ms: u64,
    /// For `function-error`: the error value of the method, as JSON; otherwise empty.
    #[prost(string, tag = "8")]
    pub error: String,
    /// For `trap`: the WebAssembly backtrace; otherwise empty.
    #[prost(string, tag = "9")]
    pub backtrace: String,
    /// For `not-leader`: the leader; 0 if not known.
    #[prost(uint64, tag = "10")]
    pub leader: u64,
    /// The stored error of an earlier call with the same id. The call did not run again.
    #[prost(bool, tag = "11")]
    pub replayed: bool,
    /// The call itself causes this failure, and not the load of others. A `call-timeout` then
    /// counts as an attempt of its message, because the next one would not respond faster. It ends
    /// an asynchronous call from outside.
    #[prost(bool, tag = "12")]
    pub counts_as_attempt: bool,
    /// What the run has read, if it was one of a live method.
    #[prost(message, optional, boxed, tag = "14")]
    pub reads: Option<Box<ReadSet>>,
    /// For `yield`: the object that another turn keeps. The caller waits until it is free, and runs
    /// again.
    #[prost(message, optional, boxed, tag = "13")]
    pub busy: Option<Box<BusyObject>>,
    /// End users may read the texts; see [`Self::public`].
    #[prost(bool, tag = "15")]
    pub is_public: bool,
    /// `error` is that of a callee, and the method does not declare it. End users do not get it.
    #[prost(bool, tag = "16")]
    pub is_passed_on: bool,
    /// For `overloaded`: the host has more calls of the class than it can run in time, so the
    /// gateway sends fewer.
    #[prost(bool, tag = "17")]
    pub is_shed: bool,
}

/// An object that a nested call must not wait for.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BusyObject {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The id of the object.
    #[prost(string, tag = "2")]
    pub object: String,
}

impl Problem {
    /// Creates a problem. The caller adds operation and subject where they are known.
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Self {
            code: code as i32,
            detail: bounded(detail.into()),
            ..Self::default()
        }
    }

    /// Creates the problem of a request that has had no effect, so that its caller may send it
    /// again.
    pub fn not_run(code: Code, detail: impl Into<String>) -> Self {
        Self::new(code, detail).with_execution(Execution::NotRun)
    }

    /// Sets the operation and its subject, unless they are set already.
    #[must_use]
    pub fn on(mut self, operation: &str, subject: impl fmt::Display) -> Self {
        if self.operation.is_empty() {
            operation.clone_into(&mut self.operation);
            self.subject = bounded(subject.to_string());
        }
        self
    }

    /// Combines the reasons for which one request is refused, so that its sender learns all of them
    /// at once. Each distinct detail and hint gets a line. The code is that of the first problem.
    pub fn combine(problems: &[Self]) -> Option<Self> {
        let join = |separator: &str, text: fn(&Self) -> &str| {
            let mut seen = std::collections::BTreeSet::from([""]);
            let texts = problems.iter().map(text).filter(|text| seen.insert(*text));
            bounded(texts.collect::<Vec<_>>().join(separator))
        };
        Some(Self {
            subject: join(", ", |problem| &problem.subject),
            detail: join("\n", |problem| &problem.detail),
            hint: join("\n", |problem| &problem.hint),
            ..problems.first()?.clone()
        })
    }

    /// Sets the advice for the client.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = bounded(hint.into());
        self
    }

    /// Sets whether the operation may have taken effect.
    #[must_use]
    pub fn with_execution(mut self, effect: Execution) -> Self {
        self.execution = effect as i32;
        self
    }

    /// Lets end users read the texts, which must be only about the caller's own request. Of any
    /// other problem, a gateway tells them the code and an id.
    #[must_use]
    pub fn public(mut self) -> Self {
        self.is_public = true;
        self
    }

    /// Sets when to retry.
    #[must_use]
    pub fn retry_after_ms(mut self, ms: u64) -> Self {
        self.retry_after_ms = ms;
        self
    }

    /// Whether the cause can pass without a commit. It must become neither a refusal, which clients
    /// do not retry, nor the outcome of a live method, which nothing would replace.
    pub fn leaves_undecided(&self) -> bool {
        matches!(
            self.kind(),
            Code::NotLeader
                | Code::NoQuorum
                | Code::Unavailable
                | Code::StaleClass
                | Code::Overloaded
                | Code::DiskFull
                | Code::Deadline
                | Code::CallTimeout
                | Code::WallLimit
                | Code::Yield
                | Code::Suspended
                | Code::NoWorker
                | Code::WorkerLost
                | Code::Internal
        )
    }

    /// The code. An unknown number of a newer version becomes [`Code::Internal`].
    pub fn kind(&self) -> Code {
        Code::try_from(self.code).unwrap_or(Code::Internal)
    }
}

/// Limits a text to [`TEXT_BYTES_MAX`]. The end remains, because parsers put their reason after the
/// input that they repeat.
fn bounded(text: String) -> String {
    if text.len() <= TEXT_BYTES_MAX {
        return text;
    }
    let half = (TEXT_BYTES_MAX - OMISSION.len()) / 2;
    let start = &text[..text.floor_char_boundary(half)];
    let end = &text[text.ceil_char_boundary(text.len() - half)..];
    [start, OMISSION, end].concat()
}

/// Returns the start of an unchecked text, for an error message. With `{:?}`, the whole text could
/// grow to six times its size.
pub fn excerpt(text: &str) -> Cow<'_, str> {
    if text.len() <= EXCERPT_BYTES_MAX {
        return Cow::Borrowed(text);
    }
    let start = &text[..text.floor_char_boundary(EXCERPT_BYTES_MAX)];
    Cow::Owned([start, OMISSION].concat())
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.operation.is_empty() {
            write!(f, "{} {}: ", self.operation, self.subject)?;
        }
        write!(f, "{} ({})", self.detail, self.kind().as_str())
    }
}

impl std::error::Error for Problem {}

impl From<crate::id::IdError> for Problem {
    fn from(error: crate::id::IdError) -> Self {
        Problem::new(Code::Invalid, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn codes_have_unique_texts_and_error_statuses() {
        let texts: HashSet<_> = Code::ALL.iter().map(|code| code.as_str()).collect();
        assert_eq!(texts.len(), Code::ALL.len());
        for code in Code::ALL {
            assert!((400..600).contains(&code.http_status()), "{code:?}");
            assert!((1..=16).contains(&code.grpc_code()), "{code:?}");
        }
    }

    #[test]
    fn innermost_subject_is_kept() {
        let problem = Problem::new(Code::NotFound, "no such field")
            .on("get", "A/b.c")
            .on("invoke", "A/b");
        assert_eq!(problem.to_string(), "get A/b.c: no such field (not-found)");
    }

    #[test]
    fn text_past_the_limit_loses_its_middle() {
        let longest = "a".repeat(TEXT_BYTES_MAX);
        assert_eq!(Problem::new(Code::Invalid, &longest).detail, longest);
        let long = format!("start{}end.", "\u{e9}".repeat(TEXT_BYTES_MAX / 2 - 4));
        assert_eq!(long.len(), TEXT_BYTES_MAX + 1);
        let problem = Problem::new(Code::Invalid, &long)
            .hint(&long)
            .on("get", &long);
        for text in [problem.detail, problem.hint, problem.subject] {
            assert!(text.capacity() <= TEXT_BYTES_MAX && text.contains(OMISSION));
            assert!(text.starts_with("start") && text.ends_with("end."));
        }
    }

    #[test]
    fn excerpt_ends_between_characters() {
        let longest = "a".repeat(EXCERPT_BYTES_MAX);
        assert_eq!(excerpt(&longest), longest);
        let shorter = &longest[1..];
        assert_eq!(
            excerpt(&format!("{shorter}\u{e9}")),
            format!("{shorter}...")
        );
    }
}
