//! The errors of all commands. Each has a text with a hint, a JSON document and an exit code.

use std::error::Error;
use std::fmt::{self, Write as _};
use std::io;
use std::path::Path;
use std::process::ExitCode;

use oprc_types::id::ObjectId;
use reqwest::Url;
use serde_json::{Value, json};

use crate::problem::{self, Problem};

const EXIT_FAILURE: u8 = 1;
/// The same as clap's for a command line that does not parse.
const EXIT_USAGE: u8 = 2;

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

/// A command that failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The server answered with a problem document.
    #[error("{0}")]
    Problem(Box<Problem>),
    /// No connection could be opened.
    #[error("cannot reach {}", without_slash(server))]
    Unreachable { server: Url, source: reqwest::Error },
    /// The connection broke after the request was sent.
    #[error("the connection to {} failed", without_slash(server))]
    Transport { server: Url, source: reqwest::Error },

    #[error("cannot read {what}")]
    Read { what: String, source: io::Error },
    #[error("cannot create {what}")]
    Create { what: String, source: io::Error },
    #[error("cannot write the output")]
    Write(#[from] io::Error),
    /// The flags parse, but contradict each other or have invalid values.
    #[error("{0}")]
    Usage(String),
    /// An operation of this process failed, such as starting a server.
    #[error("{operation}")]
    Operation {
        operation: String,
        source: Box<dyn Error + Send + Sync>,
    },

    /// A server ended before it was asked to.
    #[error("{0}")]
    Stopped(String),
    /// A host has stopped, and recovers from a storage fault by its next start.
    #[error("the host must start again: {0}")]
    Restart(&'static str),

    /// A file of a backup is missing, or its content has changed.
    #[error("{0} is missing or damaged")]
    DamagedBackup(String),
    /// The object store of the backups cannot be used.
    #[error("{message}")]
    ObjectStore {
        message: String,
        hint: Option<&'static str>,
    },
    /// A command has not done all of its work, or has found something wrong. The second text says
    /// what to do.
    #[error("{0}")]
    Unsuccessful(String, &'static str),
}

impl Failure {
    /// An error of `operation`, such as "starting the gateway".
    pub(crate) fn operation(
        operation: impl Into<String>,
        source: impl Into<Box<dyn Error + Send + Sync>>,
    ) -> Self {
        Self::Operation {
            operation: operation.into(),
            source: source.into(),
        }
    }

    /// Wrong usage, which has an exit code of its own.
    pub(crate) fn usage(text: impl Into<String>) -> Self {
        Self::Usage(text.into())
    }

    /// A response that an oprc gateway does not send.
    pub(crate) fn unexpected(detail: impl fmt::Display) -> Self {
        let hint = "check that --server names an oprc gateway of the same version";
        Self::Unsuccessful(format!("unexpected response: {detail}"), hint)
    }

    /// Adds the object that a failed request was for.
    pub(crate) fn of_object(mut self, object: Option<&ObjectId>) -> Self {
        if let Self::Problem(problem) = &mut self {
            problem.object = object.map(ToString::to_string);
        }
        self
    }

    /// Whether the same request may succeed later, because the server is unreachable or overloaded.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::Transport { .. } => true,
            Self::Problem(problem) => problem.is_transient(),
            _ => false,
        }
    }

    /// Whether the server would refuse the same request for all other objects of the class, too.
    pub(crate) fn concerns_class(&self) -> bool {
        matches!(
            self.code(),
            "unauthenticated" | "denied" | "not-found" | "suspended" | "disk-full" | "no-quorum"
        )
    }

    /// The exit code of a process that ends with this error.
    pub(crate) fn exit_code(&self) -> ExitCode {
        ExitCode::from(if matches!(self, Self::Usage(_)) {
            EXIT_USAGE
        } else {
            EXIT_FAILURE
        })
    }

    /// The error for people: `error: ...`, and a hint if there is one.
    pub(crate) fn text(&self) -> String {
        if let Self::Problem(problem) = self {
            return format!("error: {}\n", problem::text(problem));
        }
        let mut text = format!("error: {}\n", self.with_sources());
        if let Some(hint) = self.hint() {
            let _ = writeln!(text, "hint: {hint}"); // writing to a String cannot fail, here and below
        }
        text
    }

    /// The server's problem document unchanged, or a document of the same form.
    pub(crate) fn document(&self) -> Value {
        match self {
            Self::Problem(problem) => problem.document(),
            _ => json!({ "code": self.code(), "detail": self.with_sources(), "hint": self.hint() }),
        }
    }

    /// The message with those of its sources. Of a network error only the innermost source is
    /// informative.
    pub(crate) fn with_sources(&self) -> String {
        let mut text = self.to_string();
        let mut source = self.source();
        if matches!(self, Self::Unreachable { .. } | Self::Transport { .. }) {
            source = source.map(innermost);
        }
        while let Some(error) = source {
            let message = error.to_string();
            // some libraries repeat the source in their own message
            if !text.ends_with(&message) {
                let _ = write!(text, ": {message}");
            }
            source = error.source();
        }
        text
    }

    /// The error code of the server, or the kind of a failure in this process.
    pub(crate) fn code(&self) -> &str {
        match self {
            Self::Problem(problem) => problem.member("code"),
            Self::Unreachable { .. } | Self::Transport { .. } => "unreachable",
            Self::Usage(_) => "usage",
            _ => "client",
        }
    }

    /// What to do if a connection failed because client and server disagree about TLS.
    pub(crate) fn tls_hint(&self) -> Option<&'static str> {
        let (Self::Unreachable { source, .. } | Self::Transport { source, .. }) = self else {
            return None;
        };
        tls_hint(&innermost(source).to_string())
    }

    fn hint(&self) -> Option<&'static str> {
        if let Some(hint) = self.tls_hint() {
            return Some(hint);
        }
        match self {
            Self::Unreachable { .. } => Some(
                "start a server with `oprc up`, or select another one with --server or OPRC_SERVER",
            ),
            Self::Transport { .. } => {
                Some("the call may have taken effect; read the state before you try again")
            }
            Self::Read { what, source }
                if what.contains('\\') && source.kind() == io::ErrorKind::NotFound =>
            {
                Some("separate the folders of a path with /, and not with \\")
            }
            Self::Read { what, source }
                if Path::new(what).extension() == Some("wasm".as_ref())
                    && source.kind() == io::ErrorKind::NotFound =>
            {
                Some(
                    "build it first, such as with `cargo component build --release`, `cargo build --target wasm32-wasip2 --release`, `npm run build` or `python -m oprc_sdk.build`",
                )
            }
            Self::Create { source, .. } if source.kind() == io::ErrorKind::AlreadyExists => Some(
                "nothing was changed; choose another name, or remove the existing file or directory",
            ),
            Self::Operation { source, .. } if is_address_in_use(source.as_ref()) => Some(
                "another process uses this address; stop it, or choose another address with --listen",
            ),

            Self::DamagedBackup(_) => Some(
                "choose another backup; if the cluster still has this data, `oprc backup create` writes it again",
            ),
            Self::ObjectStore { hint, .. } => *hint,
            Self::Unsuccessful(_, hint) => Some(hint),
            _ => None,
        }
    }
}

/// The last source of an error, or the error itself if it has none.
pub(crate) fn innermost<'e>(error: &'e (dyn Error + 'static)) -> &'e (dyn Error + 'static) {
    let mut last = error;
    while let Some(source) = last.source() {
        last = source;
    }
    last
}

/// The libraries have no public types for these errors, so their texts are compared.
fn tls_hint(cause: &str) -> Option<&'static str> {
    if cause.contains("UnknownIssuer") {
        return Some(
            "name the authority that has signed the server's certificate, with --ca or OPRC_CA",
        );
    }
    // a TLS server replies to a plain request with a TLS alert
    cause.contains("invalid HTTP version").then_some(
        "the server does not reply in plain HTTP: use https:// in --server or OPRC_SERVER; the call did not run",
    )
}

fn is_address_in_use(error: &(dyn Error + 'static)) -> bool {
    let in_use = |error: &io::Error| error.kind() == io::ErrorKind::AddrInUse;
    error.downcast_ref::<io::Error>().is_some_and(in_use)
        || error.source().is_some_and(is_address_in_use)
}

fn without_slash(server: &Url) -> &str {
    server.as_str().trim_end_matches('/')
}

/// For `map_err`: the error occurred during `operation`, such as "starting the gateway".
pub(crate) fn during<E: Error + Send + Sync + 'static>(operation: &str) -> impl Fn(E) -> Failure {
    move |source| Failure::operation(operation, source)
}

/// For `map_err`: the error occurred while `what` was read.
pub(crate) fn cannot_read(what: impl ToString) -> impl Fn(io::Error) -> Failure {
    move |source| Failure::Read {
        what: what.to_string(),
        source,
    }
}

/// For `map_err`: the error occurred while `what` was created.
pub(crate) fn cannot_create(what: impl ToString) -> impl Fn(io::Error) -> Failure {
    move |source| Failure::Create {
        what: what.to_string(),
        source,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// An error as `reqwest` returns it if no process listens.
    async fn refused() -> reqwest::Error {
        let port = std::net::TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap()
            .port();
        crate::client::crypto_provider::install();
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        client
            .get(format!("http://127.0.0.1:{port}"))
            .send()
            .await
            .unwrap_err()
    }

    #[tokio::test]
    async fn failures_of_this_program() {
        let server: Url = "http://127.0.0.1:8080".parse().unwrap();
        let read = |what: &str| Failure::Read {
            what: what.into(),
            source: io::ErrorKind::NotFound.into(),
        };
        let failures = [
            Failure::Unreachable {
                server: server.clone(),
                source: refused().await,
            },
            Failure::Transport {
                server: server.clone(),
                source: refused().await,
            },
            Failure::unexpected(format!(
                "status 404 from {server} without a problem document"
            )),
            read("target/counter.wasm"),
            read("arguments.json"),
            Failure::Create {
                what: "counter".into(),
                source: io::ErrorKind::AlreadyExists.into(),
            },
            Failure::Write(io::ErrorKind::StorageFull.into()),
            Failure::usage("no component is given"),
            Failure::operation("opening .oprc", io::Error::other("disk on fire")),
            Failure::operation(
                "cannot listen on 127.0.0.1:8080",
                io::Error::from(io::ErrorKind::AddrInUse),
            ),
        ];
        insta::assert_snapshot!(
            failures
                .iter()
                .map(Failure::text)
                .collect::<Vec<_>>()
                .join("\n")
        );
    }

    #[test]
    fn unknown_certificate_authority_can_be_named() {
        let hint = tls_hint("invalid peer certificate: UnknownIssuer").unwrap();
        assert!(hint.contains("--ca or OPRC_CA"), "{hint}");
        assert_eq!(tls_hint("Connection refused (os error 111)"), None);
    }

    #[tokio::test]
    async fn plain_request_to_a_tls_server_suggests_https() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server: Url = format!("http://{}", listener.local_addr().unwrap())
            .parse()
            .unwrap();
        let send_alert = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let received = stream.read(&mut [0; 1_024]).await.unwrap();
            assert!(received > 0);
            // fatal alert: unexpected message
            stream.write_all(&[21, 3, 3, 0, 2, 2, 10]).await.unwrap();
        };
        crate::client::crypto_provider::install();
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        let (response, ()) = tokio::join!(client.get(server.clone()).send(), send_alert);
        let text = Failure::Transport {
            server,
            source: response.unwrap_err(),
        }
        .text();
        assert!(
            text.contains("use https://") && text.contains("the call did not run"),
            "{text}"
        );
    }

    /// The documents are those of the gateway's own snapshot, each after a line with its code.
    #[test]
    fn problems_of_the_server() {
        let documents = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../gateway/src/snapshots/oprc_gateway__error__tests__problem_documents.snap"
        );
        let documents = std::fs::read_to_string(documents).unwrap();
        let text = |document: &str| {
            let end = document.find("\n}").unwrap() + "\n}".len();
            Failure::Problem(Box::new(
                Problem::parse(&document.as_bytes()[..end]).unwrap(),
            ))
            .text()
        };
        let starts = documents.match_indices("\n{\n").map(|found| found.0);
        let texts: Vec<_> = starts.map(|start| text(&documents[start..])).collect();
        insta::assert_snapshot!(texts.join("\n"));
    }

    #[test]
    fn json_document_has_the_same_content() {
        let failure = Failure::usage("name a component");
        assert_eq!(
            failure.document(),
            json!({ "code": "usage", "detail": "name a component", "hint": null })
        );
    }
}
