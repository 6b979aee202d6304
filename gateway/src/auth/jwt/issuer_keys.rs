//! The current keys of a JWT issuer, kept up to date from a file or a URL.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwapOption, Guard};
use oprc_text::TextReader;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::jwks::{KEY_SET_BYTES_MAX, KeySet};
use super::jwks_fetcher::JwksFetcher;
use super::key_source::KeySource;
use super::load_error::IssuerKeysError;
use crate::file_watcher::{LastError, reload_on_change};

/// Pause after a failed download without any keys.
pub(super) const RETRY_WITHOUT_KEYS: Duration = Duration::from_secs(2);
/// Pause after a failed download while older keys are still in use.
pub(super) const RETRY_WITH_KEYS: Duration = Duration::from_secs(30);
/// How long keys that cannot be refreshed stay in use after their freshness lifetime has ended, as
/// with `stale-if-error` (RFC 5861, section 4). Without a limit, an attacker who blocks the
/// connection to the issuer could keep a revoked key valid.
pub(super) const STALENESS_MAX: Duration = Duration::from_hours(24);

/// Minimum time between two refreshes on demand. Anyone can make up a token that names an unknown
/// key.
const ON_DEMAND_INTERVAL: Duration = Duration::from_secs(30);

/// What the last downloads have left.
#[derive(Default)]
struct Downloads {
    /// The end of the freshness lifetime of the last downloaded keys.
    fresh_until: Option<Instant>,
    demanded_at: Option<Instant>,
    last_error: LastError,
}

/// The keys of a JWT issuer.
pub(super) struct IssuerKeys {
    source: KeySource,
    /// `None` until the keys are loaded.
    current: ArcSwapOption<KeySet>,
    /// `None` if the source is a file.
    fetcher: Option<JwksFetcher>,
    /// Locked during a download, so that they do not overlap.
    downloads: Mutex<Downloads>,
}

impl IssuerKeys {
    /// Loads the keys if the source is a file. Keys from a URL are loaded by
    /// [`Self::refresh_forever`], because the server may be unavailable at the moment.
    ///
    /// # Errors
    /// [`IssuerKeysError`].
    pub(super) fn new(source: KeySource) -> Result<Self, IssuerKeysError> {
        let fetcher = match &source {
            KeySource::File(_) => None,
            KeySource::Url(url) => Some(JwksFetcher::new(url.clone(), None)?),
            KeySource::Discovery { metadata, issuer } => {
                Some(JwksFetcher::new(metadata.clone(), Some(issuer.clone()))?)
            }
        };
        let keys = Self {
            source,
            current: ArcSwapOption::empty(),
            fetcher,
            downloads: Mutex::default(),
        };
        if let KeySource::File(path) = &keys.source {
            keys.reload_file(path)?;
            if keys
                .current()
                .as_ref()
                .is_none_or(|current| current.len() == 0)
            {
                return Err(IssuerKeysError::NoSupportedKey {
                    location: path.display().to_string(),
                });
            }
        }
        Ok(keys)
    }

    /// The current keys; `None` if none are loaded.
    pub(super) fn current(&self) -> Guard<Option<Arc<KeySet>>> {
        self.current.load()
    }

    /// Refreshes the keys at once, unless a request has done so recently. Waits for a download in
    /// progress. A file is polled anyway.
    pub(super) async fn refresh_now(&self) {
        let Some(fetcher) = &self.fetcher else { return };
        let mut downloads = self.downloads.lock().await;
        if downloads
            .demanded_at
            .is_none_or(|at| at.elapsed() >= ON_DEMAND_INTERVAL)
        {
            downloads.demanded_at = Some(Instant::now());
            self.download(fetcher, &mut downloads).await;
        }
    }

    /// Keeps the keys up to date, forever.
    pub(super) async fn refresh_forever(self: Arc<Self>) {
        match (&self.source, &self.fetcher) {
            (_, Some(fetcher)) => loop {
                let pause = self
                    .download(fetcher, &mut *self.downloads.lock().await)
                    .await;
                sleep(pause).await;
            },
            (KeySource::File(path), None) => {
                let keys = self.clone();
                let path = path.clone();
                reload_on_change("the keys of the JWT issuer", move || {
                    keys.reload_file(&path)
                })
                .await;
            }
            (_, None) => {} // `new` creates a fetcher for each URL
        }
    }

    /// Reads the file, and returns whether it has changed.
    pub(super) fn reload_file(&self, path: &Path) -> Result<bool, IssuerKeysError> {
        let read = || {
            let mut text = Vec::new();
            TextReader::new(File::open(path)?)
                .take(KEY_SET_BYTES_MAX as u64 + 1)
                .read_to_end(&mut text)?;
            Ok(text)
        };
        let text = read().map_err(|source| IssuerKeysError::Read {
            path: path.to_owned(),
            source,
        })?;
        let location = || path.display().to_string();
        if text.len() > KEY_SET_BYTES_MAX {
            return Err(IssuerKeysError::TooLarge {
                location: location(),
            });
        }
        if self
            .current()
            .as_ref()
            .is_some_and(|keys| keys.is_parsed_from(&text))
        {
            return Ok(false);
        }
        let keys = KeySet::parse(&text).map_err(|source| IssuerKeysError::Form {
            location: location(),
            source,
        })?;
        self.replace(keys);
        Ok(true)
    }

    /// Replaces the keys. An empty set is valid too: with it, an issuer revokes all its keys.
    pub(super) fn replace(&self, keys: KeySet) {
        let supported = keys.len();
        let ignored = keys.ignored();
        if supported == 0 {
            tracing::warn!(
                ignored,
                "the JWT issuer has no supported key: all JWTs are rejected"
            );
        } else {
            tracing::debug!(supported, ignored, "loaded the keys of the JWT issuer");
        }
        self.current.store(Some(Arc::new(keys)));
    }

    /// Downloads the keys once. Returns the pause before the next download.
    async fn download(&self, fetcher: &JwksFetcher, downloads: &mut Downloads) -> Duration {
        match fetcher.fetch().await {
            Ok(response) => {
                if downloads.last_error.clear() {
                    tracing::info!("the keys of the JWT issuer are available again");
                }
                self.replace(response.keys);
                downloads.fresh_until = Some(Instant::now() + response.fresh_for);
                response.fresh_for
            }
            Err(error) => {
                // `elapsed` is zero for an instant in the future
                let staleness = downloads
                    .fresh_until
                    .map_or(Duration::ZERO, |end| end.elapsed());
                self.handle_failure(&error, &mut downloads.last_error, staleness)
            }
        }
    }

    /// Logs a failed download, and drops the keys if their `staleness` has reached
    /// [`STALENESS_MAX`]. Returns the pause before the next attempt.
    pub(super) fn handle_failure(
        &self,
        error: &IssuerKeysError,
        last_error: &mut LastError,
        staleness: Duration,
    ) -> Duration {
        let has_keys = self.current().is_some();
        if has_keys && staleness >= STALENESS_MAX {
            self.current.store(None);
            tracing::error!(%error, "the keys of the JWT issuer are too old: all JWTs are rejected until it is available");
            return RETRY_WITHOUT_KEYS;
        }
        if last_error.is_new(error) {
            let effect = if has_keys {
                "the previous keys stay in use"
            } else {
                "all JWTs are rejected"
            };
            tracing::error!(%error, "cannot load the keys of the JWT issuer: {effect}");
        }
        if has_keys {
            RETRY_WITH_KEYS
        } else {
            RETRY_WITHOUT_KEYS
        }
    }
}
