//! Visitors: those who request a public path of a class without a token.

use axum::http::HeaderValue;
use oprc_types::access::Token;
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::id::ClassName;
use oprc_types::rate_limits::RateLimits;

/// The right to request one public path.
#[derive(Debug)]
pub(crate) struct Visitor {
    pub(crate) class: ClassName,
    path: String,
    /// The limits of all visitors of the class together.
    pub(super) rate_limits: RateLimits,
}

impl Visitor {
    /// Returns `None` unless `path` is public. `limits` are those of the gateway for visitors.
    pub(crate) fn admit(
        view: &CatalogView,
        class: ClassName,
        path: &str,
        limits: RateLimits,
    ) -> Option<Self> {
        let deployed = view.class(class.as_str())?;
        is_public(deployed, path).then(|| Self {
            class,
            path: path.to_owned(),
            rate_limits: within_half(limits, deployed.settings.limits.rates()),
        })
    }

    /// Whether the path is still public. A deployment can close it while a body is on its way.
    pub(super) fn is_valid(&self, view: &CatalogView) -> bool {
        let class = view.class(self.class.as_str());
        class.is_some_and(|class| is_public(class, &self.path))
    }
}

/// Whether a value of `Authorization` contains an API key, under whatever scheme.
pub(crate) fn has_api_key(value: &HeaderValue) -> bool {
    let text = String::from_utf8_lossy(value.as_bytes());
    text.split_whitespace().any(Token::has_prefix)
}

/// The class or its canary may serve a request, so both must have opened its path.
fn is_public(class: &Class, path: &str) -> bool {
    class.variants().all(|version| {
        let http = version.settings.http.as_ref();
        http.is_some_and(|http| http.is_public(path))
    })
}

/// Lowers the limits of visitors to half of those of their class, which leaves the other half to
/// callers with a token. In both, 0 stands for no limit.
fn within_half(visitors: RateLimits, class: RateLimits) -> RateLimits {
    let lowered = |own: u64, of_class: u64| match (own, of_class) {
        (_, 0) => own,
        (0, _) => (of_class / 2).max(1),
        _ => (of_class / 2).clamp(1, own),
    };
    RateLimits {
        rate: lowered(visitors.rate, class.rate),
        burst: lowered(visitors.burst, class.burst),
        concurrency: lowered(visitors.concurrency, class.concurrency),
        ..visitors
    }
}
