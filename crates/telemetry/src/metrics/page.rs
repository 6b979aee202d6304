//! The metrics page that Prometheus reads: all sources of a process.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::encoder::{Encoder, MetricSource};

/// The media type of the page.
pub const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The page could not be written.
#[derive(Debug, thiserror::Error)]
pub enum PageError {
    /// A source wrote metrics that the format does not allow.
    #[error("writing the metrics page failed: {0}")]
    Write(#[from] fmt::Error),
    /// A source panicked.
    #[error("reading the metrics failed: {0}")]
    Read(#[from] tokio::task::JoinError),
}

/// The metrics page of a process.
pub struct MetricsPage {
    registry: Arc<Registry>,
    /// When the latest page was started, and its text. Locked while a page is written, so that
    /// concurrent readers cause one page at a time.
    latest: Mutex<Option<(Instant, Arc<str>)>>,
}

impl MetricsPage {
    /// Creates a page of these sources and of the build's version. Each metric family must belong
    /// to one source only.
    pub fn new(sources: impl IntoIterator<Item = Arc<dyn MetricSource>>) -> Self {
        let mut registry = Registry::default();
        let build = Info::new([("version", env!("CARGO_PKG_VERSION"))]);
        registry.register("oprc_build", "The version of this process", build);
        for source in sources {
            registry.register_collector(Box::new(SourceCollector(source)));
        }
        Self {
            registry: Arc::new(registry),
            latest: Mutex::new(None),
        }
    }

    /// The current metrics. Concurrent readers may share a page that was started after both
    /// requests.
    ///
    /// # Errors
    /// [`PageError`].
    pub async fn text(&self) -> Result<Arc<str>, PageError> {
        let requested = Instant::now();
        let mut latest = self.latest.lock().await;
        if let Some((start, text)) = &*latest
            && *start >= requested
        {
            return Ok(text.clone()); // written for another reader meanwhile
        }
        let start = Instant::now();
        let registry = self.registry.clone();
        let written = spawn_blocking(move || {
            let mut text = String::new();
            encode_registry(&mut text, &registry)?;
            encode_eof(&mut text)?;
            Ok::<_, fmt::Error>(text)
        });
        let text: Arc<str> = written.await??.into();
        *latest = Some((start, text.clone()));
        Ok(text)
    }
}

struct SourceCollector(Arc<dyn MetricSource>);

impl fmt::Debug for SourceCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Collected")
    }
}

impl Collector for SourceCollector {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0.encode(&mut Encoder(encoder))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::metrics::{COUNTS, Histogram};

    struct TestSource;

    impl MetricSource for TestSource {
        fn encode(&self, encoder: &mut Encoder<'_>) -> fmt::Result {
            encoder.counters("a", "A.", [([("by", "x\"\n")], 3)])?;
            encoder.gauge("b", "B.", 0.5)?;
            let histogram = Histogram::new(&COUNTS);
            histogram.observe(2);
            encoder.histogram("c", "C.", &histogram)
        }
    }

    #[tokio::test]
    async fn page_is_in_the_openmetrics_text_format() {
        let page = MetricsPage::new([Arc::new(TestSource) as Arc<dyn MetricSource>]);
        let text = page.text().await.unwrap();
        let version = env!("CARGO_PKG_VERSION");
        for line in [
            "# TYPE oprc_build info",
            &format!("oprc_build_info{{version=\"{version}\"}} 1"),
            "# TYPE a counter",
            "a_total{by=\"x\\\"\\n\"} 3",
            "# HELP b B.",
            "b 0.5",
            "c_count 1",
            "c_sum 2.0",
            "c_bucket{le=\"1.0\"} 0",
            "c_bucket{le=\"2.0\"} 1",
            "c_bucket{le=\"+Inf\"} 1",
        ] {
            assert!(
                text.lines().any(|actual| actual == line),
                "{line} is not in\n{text}"
            );
        }
        assert!(text.ends_with("\n# EOF\n"), "{text}");
    }

    #[tokio::test]
    async fn concurrent_readers_share_a_page() {
        let page = MetricsPage::new([]);
        let lock = page.latest.lock().await;
        let first = page.text();
        let second = page.text();
        tokio::pin!(first, second);
        assert!(
            futures::poll!(&mut first).is_pending() && futures::poll!(&mut second).is_pending()
        );
        drop(lock);
        let first = first.await.unwrap();
        assert!(Arc::ptr_eq(&first, &second.await.unwrap()));
        assert!(!Arc::ptr_eq(&first, &page.text().await.unwrap()));
    }
}
