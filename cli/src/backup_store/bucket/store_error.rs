//! Why a request to an object store failed, in words that have no secret.
//!
//! The messages of `object_store` have whole URLs and responses. A URL can have an Azure token, and
//! S3 repeats a session token in its response to a wrong signature. So only the status and the
//! error code are kept.

use std::error::Error;
use std::iter;

use object_store::RetryError;
use object_store::client::{HttpError, HttpErrorKind};
use reqwest::StatusCode;

use super::bucket_url::Provider;
use crate::failure::{Failure, innermost};

/// The codes of S3 and Google, and of Azure.
const MISSING_BUCKET: [&str; 2] = ["NoSuchBucket", "ContainerNotFound"];
const WRONG_REGION: [&str; 2] = ["PermanentRedirect", "AuthorizationHeaderMalformed"];
/// S3 reports these with the status 400: a connection was idle, or an upload was cut short.
const INTERRUPTED_UPLOAD: [&str; 2] = ["RequestTimeout", "IncompleteBody"];
/// Wrong credentials that S3 reports with the status 400.
const WRONG_TOKEN: [&str; 3] = ["ExpiredToken", "InvalidToken", "TokenRefreshRequired"];
/// The codes of Google and Azure for a file that must not be replaced or deleted.
const RETAINED_FILE: [&str; 3] = [
    "RetentionPolicyNotMet",
    "BlobImmutableDueToPolicy",
    "BlobImmutableDueToLegalHold",
];
const CODE_BYTES_MAX: usize = 64;
/// `object_store` asks these for credentials if the environment has none.
const METADATA_SERVERS: [&str; 2] = ["http://169.254.169.254", "http://metadata.google.internal"];

/// The response of a store that reports an error.
struct Rejection {
    status: StatusCode,
    code: Option<String>,
}

impl Rejection {
    /// `None` if the request got no response.
    fn of(request: &RetryError) -> Option<Self> {
        Some(Self {
            status: request.status()?,
            code: request.body().and_then(error_code),
        })
    }

    fn has_code(&self, codes: &[&str]) -> bool {
        self.code
            .as_deref()
            .is_some_and(|code| codes.contains(&code))
    }

    fn reason(&self) -> String {
        match &self.code {
            Some(code) => format!("the store responds with {} ({code})", self.status),
            None => format!("the store responds with {}", self.status),
        }
    }

    fn is_transient(&self) -> bool {
        self.status.is_server_error()
            || [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS].contains(&self.status)
            || self.has_code(&INTERRUPTED_UPLOAD)
    }

    fn hint(&self, provider: Provider) -> Option<&'static str> {
        let is_denied = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&self.status)
            || self.has_code(&WRONG_TOKEN);
        if self.has_code(&MISSING_BUCKET) {
            Some("check the name of the bucket, or create it; oprc does not create buckets")
        } else if self.has_code(&WRONG_REGION) {
            Some("set AWS_REGION to the region of the bucket")
        } else if self.has_code(&RETAINED_FILE) {
            Some("the bucket protects this file until its retention period or legal hold ends")
        } else {
            is_denied.then(|| credentials_hint(provider))
        }
    }
}

/// Whether the error says that a file does not exist. The library reports a missing bucket in the
/// same way.
pub(super) fn is_missing_file(error: &object_store::Error) -> bool {
    let rejection = failed_request(error).and_then(Rejection::of);
    matches!(error, object_store::Error::NotFound { .. })
        && !rejection.is_some_and(|rejection| rejection.has_code(&MISSING_BUCKET))
}

/// Whether another attempt can succeed: the store is overloaded or faulty, or the connection has
/// failed. A machine without a metadata server does not get one later.
pub(super) fn is_transient(error: &object_store::Error) -> bool {
    let request = failed_request(error);
    if let Some(rejection) = request.and_then(Rejection::of) {
        return rejection.is_transient();
    }
    let kind = source::<HttpError>(error).map(HttpError::kind);
    kind.is_some_and(|kind| kind != HttpErrorKind::InvalidRequest)
        && !request.is_some_and(is_for_credentials)
}

/// The failure of `operation`, such as "cannot read FILE". `default_hint` is for errors other than
/// a failed request.
pub(super) fn failure(
    provider: Provider,
    operation: &str,
    error: &object_store::Error,
    default_hint: Option<&'static str>,
) -> Failure {
    let request = failed_request(error);
    let cause = innermost(error);
    let (reason, hint) = match request.and_then(Rejection::of) {
        Some(rejection) => (rejection.reason(), rejection.hint(provider)),
        None if request.is_some_and(is_for_credentials) => (
            format!("the environment has no credentials, and the machine has no identity: {cause}"),
            Some(credentials_hint(provider)),
        ),
        None if request.is_some() => (cause.to_string(), Some(endpoint_hint(provider))),
        // The message of a JSON error can quote the text.
        None if cause.is::<serde_json::Error>() => (
            "the credentials are not the expected JSON document".to_owned(),
            default_hint,
        ),
        None => (cause.to_string(), default_hint),
    };
    Failure::ObjectStore {
        message: format!("{operation}: {reason}"),
        hint,
    }
}

fn failed_request(error: &object_store::Error) -> Option<&RetryError> {
    source(error)
}

/// The first error of this type in the chain of sources.
fn source<E: Error + 'static>(error: &object_store::Error) -> Option<&E> {
    let first: &(dyn Error + 'static) = error;
    iter::successors(Some(first), |&error| error.source())
        .find_map(|source| source.downcast_ref::<E>())
}

/// Whether the request went to a metadata server. The library shows the URL only in its message.
fn is_for_credentials(request: &RetryError) -> bool {
    let message = request.to_string();
    METADATA_SERVERS
        .iter()
        .any(|server| message.contains(server))
}

/// The content of `<Code>` in an error document. All three providers use this element.
fn error_code(body: &str) -> Option<String> {
    let (_, rest) = body.split_once("<Code>")?;
    let (code, _) = rest.split_once("</Code>")?;
    let is_word = code.len() <= CODE_BYTES_MAX && code.bytes().all(|b| b.is_ascii_alphanumeric());
    is_word.then(|| code.to_owned())
}

pub(super) fn credentials_hint(provider: Provider) -> &'static str {
    match provider {
        Provider::S3 => {
            "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to a key that may list, read and write the bucket"
        }
        Provider::Google => {
            "set GOOGLE_APPLICATION_CREDENTIALS to the file of an account that may list, read and write the bucket"
        }
        Provider::Azure => {
            "set AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY to the account that has the container"
        }
    }
}

fn endpoint_hint(provider: Provider) -> &'static str {
    match provider {
        Provider::S3 => "check AWS_ENDPOINT_URL, AWS_REGION and the network",
        Provider::Google => "check the network",
        Provider::Azure => "check AZURE_STORAGE_ACCOUNT_NAME and the network",
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn rejection(status: u16, code: &str) -> Rejection {
        let body = format!("<Error><Code>{code}</Code><Token>hidden</Token></Error>");
        Rejection {
            status: StatusCode::from_u16(status).unwrap(),
            code: error_code(&body),
        }
    }

    #[test]
    fn reason_has_only_status_and_code() {
        assert_eq!(
            rejection(404, "ContainerNotFound").reason(),
            "the store responds with 404 Not Found (ContainerNotFound)"
        );
    }

    #[test]
    fn only_a_denial_blames_the_credentials() {
        for (status, code, is_blamed) in [
            (400, "InvalidRequest", false),
            (400, "ExpiredToken", true),
            (403, "AccessDenied", true),
            (403, "RetentionPolicyNotMet", false),
            (429, "SlowDown", false),
            (503, "SlowDown", false),
        ] {
            let hint = rejection(status, code).hint(Provider::S3);
            assert_eq!(
                hint == Some(credentials_hint(Provider::S3)),
                is_blamed,
                "{code}"
            );
        }
    }

    #[test]
    fn code_is_a_short_word() {
        let code = |text: &str| error_code(&format!("<Code>{text}</Code>"));
        assert!(code(&"a".repeat(CODE_BYTES_MAX)).is_some());
        assert_eq!(code(&"a".repeat(CODE_BYTES_MAX + 1)), None);
        assert_eq!(code("token=a"), None);
    }

    #[test]
    fn malformed_credentials_are_not_quoted() {
        let source = serde_json::from_str::<u8>("\"hidden\"").unwrap_err().into();
        let error = object_store::Error::Generic { store: "", source };
        let text = failure(Provider::Google, "cannot open", &error, None).with_sources();
        assert!(!text.contains("hidden"), "{text}");
    }
}
