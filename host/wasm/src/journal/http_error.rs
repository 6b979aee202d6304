//! The encoding of errors of HTTP requests. It is stored with held turns: codes and tags never change.

use wasmtime_wasi_http::Error;

/// An error that a guest got instead of a response, or while it read one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HttpError {
    #[prost(uint32, tag = "1")]
    code: u32,
    #[prost(string, optional, tag = "2")]
    text: Option<String>,
    #[prost(uint64, optional, tag = "3")]
    number: Option<u64>,
}

/// Maps errors without data to their codes and back.
macro_rules! plain_errors {
    ($($code:literal => $name:ident),+ $(,)?) => {
        fn plain_code(error: &Error) -> Option<u32> {
            match error {
                $(Error::$name => Some($code),)+
                _ => None,
            }
        }

        fn plain_error(code: u32) -> Option<Error> {
            match code {
                $($code => Some(Error::$name),)+
                _ => None,
            }
        }

        #[cfg(test)]
        const PLAIN_CODES: &[u32] = &[$($code),+];
    };
}

plain_errors! {
    1 => DnsTimeout,
    2 => DestinationNotFound,
    3 => DestinationUnavailable,
    4 => DestinationIpProhibited,
    5 => DestinationIpUnroutable,
    6 => ConnectionRefused,
    7 => ConnectionTerminated,
    8 => ConnectionTimeout,
    9 => ConnectionReadTimeout,
    10 => ConnectionWriteTimeout,
    11 => ConnectionLimitReached,
    12 => TlsProtocolError,
    13 => TlsCertificateError,
    14 => HttpRequestUriInvalid,
    15 => HttpResponseIncomplete,
    16 => HttpResponseTimeout,
    17 => HttpUpgradeFailed,
    18 => HttpProtocolError,
    19 => ConfigurationError,
}

// errors with data
const INTERNAL: u32 = 32;
const DNS: u32 = 33;
const TLS_ALERT: u32 = 34;
const REQUEST_BODY_SIZE: u32 = 35;
const RESPONSE_HEAD_SIZE: u32 = 36;
const RESPONSE_BODY_SIZE: u32 = 37;

impl HttpError {
    pub(super) fn of(error: &Error) -> Self {
        let (code, text, number) = match error {
            Error::InternalError(text) => (INTERNAL, text.clone(), None),
            Error::DnsError { rcode, info_code } => (DNS, rcode.clone(), info_code.map(u64::from)),
            Error::TlsAlertReceived {
                alert_id,
                alert_message,
            } => (TLS_ALERT, alert_message.clone(), alert_id.map(u64::from)),
            Error::HttpRequestBodySize(bytes) => (REQUEST_BODY_SIZE, None, *bytes),
            Error::HttpResponseHeaderSectionSize(bytes) => {
                (RESPONSE_HEAD_SIZE, None, bytes.map(u64::from))
            }
            Error::HttpResponseBodySize(bytes) => (RESPONSE_BODY_SIZE, None, *bytes),
            _ => match plain_code(error) {
                Some(code) => (code, None, None),
                None => (INTERNAL, Some(error.to_string()), None),
            },
        };
        Self { code, text, number }
    }

    /// The error as the guest got it.
    pub(crate) fn into_error(self) -> Error {
        let Self { code, text, number } = self;
        match code {
            DNS => Error::DnsError {
                rcode: text,
                info_code: number.and_then(|code| code.try_into().ok()),
            },
            TLS_ALERT => Error::TlsAlertReceived {
                alert_id: number.and_then(|id| id.try_into().ok()),
                alert_message: text,
            },
            REQUEST_BODY_SIZE => Error::HttpRequestBodySize(number),
            RESPONSE_HEAD_SIZE => {
                Error::HttpResponseHeaderSectionSize(number.and_then(|bytes| bytes.try_into().ok()))
            }
            RESPONSE_BODY_SIZE => Error::HttpResponseBodySize(number),
            _ => plain_error(code).unwrap_or(Error::InternalError(text)),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_read_as_they_were_recorded() {
        let with_data = [
            Error::InternalError(Some("x".into())),
            Error::DnsError {
                rcode: Some("x".into()),
                info_code: Some(7),
            },
            Error::TlsAlertReceived {
                alert_id: Some(7),
                alert_message: Some("x".into()),
            },
            Error::HttpRequestBodySize(Some(7)),
            Error::HttpResponseHeaderSectionSize(Some(7)),
            Error::HttpResponseBodySize(None),
        ];
        let plain = PLAIN_CODES.iter().map(|code| plain_error(*code).unwrap());
        for error in plain.chain(with_data) {
            let read = HttpError::of(&error).into_error();
            assert_eq!(format!("{read:?}"), format!("{error:?}"));
        }
    }

    #[test]
    fn error_without_a_code_keeps_its_text() {
        let read = HttpError::of(&Error::LoopDetected).into_error();
        assert_eq!(
            format!("{read:?}"),
            format!(
                "{:?}",
                Error::InternalError(Some("request loop detected".into()))
            )
        );
    }
}
