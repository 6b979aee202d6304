//! Flags about tracing.

use clap::Args;
use reqwest::Url;

/// Where a server sends spans, and which part of the calls it traces.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Traces")]
pub(crate) struct TraceArgs {
    /// OpenTelemetry collector that receives spans by OTLP over gRPC, such as
    /// `http://127.0.0.1:4317`
    #[arg(long, env = "OTEL_EXPORTER_OTLP_ENDPOINT", value_name = "URL", value_parser = endpoint)]
    pub(crate) otlp_endpoint: Option<Url>,
    /// Fraction of the calls to trace, from 0 to 1
    ///
    /// A call with a `traceparent` header follows the sampling decision in that header.
    #[arg(long, value_name = "RATIO", default_value = "1", value_parser = ratio)]
    pub(crate) trace_sample_ratio: f64,
    /// Service name in traces
    #[arg(
        long,
        env = "OTEL_SERVICE_NAME",
        value_name = "NAME",
        default_value = "oprc"
    )]
    pub(crate) trace_service: String,
}

fn endpoint(text: &str) -> Result<Url, String> {
    let url = Url::parse(text)
        .ok()
        .filter(|url| url.scheme() == "http" && url.has_host());
    url.map(without_credentials).ok_or_else(|| {
        "expected a URL such as http://127.0.0.1:4317; for TLS, run a collector on this machine that forwards the spans"
            .into()
    })
}

/// The exporter sends no credentials from its URL, but logs would show them.
fn without_credentials(mut url: Url) -> Url {
    // these fail only for a URL without a host
    let _ = url.set_username("");
    let _ = url.set_password(None);
    url
}

fn ratio(text: &str) -> Result<f64, String> {
    let ratio: Option<f64> = text
        .parse()
        .ok()
        .filter(|ratio| (0.0..=1.0).contains(ratio));
    ratio.ok_or_else(|| "expected a number from 0 to 1".to_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn collector_needs_an_http_url() {
        assert!(
            endpoint("http://127.0.0.1:4317").is_ok() && endpoint("http://collector:4317/").is_ok()
        );
        for bad in [
            "https://collector:4317",
            "collector:4317",
            "127.0.0.1:4317",
            "grpc://c:1",
            "",
        ] {
            assert!(endpoint(bad).unwrap_err().contains("http://"), "{bad}");
        }
    }

    #[test]
    fn url_of_the_collector_keeps_no_credentials() {
        let url = endpoint("http://user:secret@collector:4317").unwrap();
        assert_eq!(url.as_str(), "http://collector:4317/");
    }

    #[test]
    fn ratio_is_between_0_and_1() {
        assert!(
            ["0", "1", "0.01", "1.0"]
                .iter()
                .all(|text| ratio(text).is_ok())
        );
        for bad in ["-0.1", "1.1", "NaN", "inf", "1%", ""] {
            assert!(ratio(bad).is_err(), "{bad}");
        }
    }
}
