//! Query parameters. An unknown parameter is an error, and so is one that occurs twice unless it is
//! a list. Otherwise a typo would silently select a default.
//!
//! The layers [`check`] a query against the parameters that the handler documents. So a handler can
//! take several [`Query`] extractors. Each extractor reads its own parameters, and ignores the
//! rest.

use axum::extract::FromRequestParts;
use axum::http::Uri;
use axum::http::request::Parts;
use oprc_types::error::excerpt;
use oprc_types::wire::Consistency;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use utoipa::{IntoParams, ToSchema};

use super::operation::QueryParameter;
use super::path::decode;
use crate::error::{ApiError, Result};

/// Maximum of parameters in one query.
const PARAMETERS_MAX: usize = 2_048;

/// As the `Query` of `axum_extra`, with the errors of the gateway. A member of type `Vec` takes a
/// parameter that is repeated.
pub(crate) struct Query<T>(pub(crate) T);

impl<S: Sync, T: DeserializeOwned> FromRequestParts<S> for Query<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self> {
        match axum_extra::extract::Query::from_request_parts(parts, &()).await {
            Ok(query) => Ok(Self(query.0)),
            Err(rejection) => {
                let text = rejection.body_text();
                let reason = text.split_once(": ").map_or("", |(_, reason)| reason);
                Err(ApiError::invalid(format!("query parameter {reason}")))
            }
        }
    }
}

/// The names and values in the query of `uri`, in their order.
///
/// # Errors
/// `invalid` for malformed percent-encoding, and beyond the maximum of parameters.
pub(crate) fn pairs(uri: &Uri) -> Result<Vec<(String, String)>> {
    // a plus means a space, but `%2B` means a plus: replace first, then decode
    let decoded = |text: &str| decode(&text.replace('+', " ")).map(String::from);
    let pairs = uri
        .query()
        .unwrap_or_default()
        .split('&')
        .filter(|pair| !pair.is_empty());
    if pairs.clone().count() > PARAMETERS_MAX {
        return Err(ApiError::invalid(format!(
            "more than {PARAMETERS_MAX} query parameters"
        )));
    }
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs
        .map(|(name, value)| Ok((decoded(name)?, decoded(value)?)))
        .collect()
}

/// Checks that a query has only the `known` parameters, each in its form.
///
/// # Errors
/// `invalid`.
pub(crate) fn check(pairs: &[(String, String)], known: &[QueryParameter]) -> Result<()> {
    let mut seen = vec![false; if pairs.is_empty() { 0 } else { known.len() }];
    for (name, value) in pairs {
        let Some(index) = known.iter().position(|known| known.name == *name) else {
            let names: Vec<_> = known.iter().map(|known| known.name.as_str()).collect();
            let names = if names.is_empty() {
                "none".to_owned()
            } else {
                names.join(", ")
            };
            let error = ApiError::invalid(format!("unknown query parameter {:?}", excerpt(name)));
            return Err(error.hint(format!("supported parameters: {names}")));
        };
        if std::mem::replace(&mut seen[index], true) && !known[index].is_list {
            return Err(ApiError::invalid(format!(
                "query parameter {name:?} is given more than once"
            )));
        }
        if value.is_empty() && !known[index].is_text {
            return Err(ApiError::invalid(format!(
                "query parameter {name} has no value"
            )));
        }
    }
    Ok(())
}

/// The parameter of reads and calls.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ConsistencyParam {
    /// `lease` and `linearizable` include every acknowledged write; only `linearizable` does not
    /// depend on clocks. With `stale`, any replica responds, possibly with older data. The
    /// gateway's configuration has the default, usually `linearizable`.
    #[param(inline)]
    consistency: Option<ConsistencyName>,
}

#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum ConsistencyName {
    Lease,
    Linearizable,
    Stale,
}

impl ConsistencyParam {
    /// `None` for the gateway's default.
    pub(crate) fn get(&self) -> Option<Consistency> {
        self.consistency.map(|name| match name {
            ConsistencyName::Lease => Consistency::Lease,
            ConsistencyName::Linearizable => Consistency::Linearizable,
            ConsistencyName::Stale => Consistency::Stale,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(query: &str) -> Result<Vec<(String, String)>, ApiError> {
        pairs(&format!("/?{query}").parse().unwrap())
    }

    #[test]
    fn parameters_are_decoded_in_their_order() {
        let expected = [("a", "x y z+"), ("b", ""), ("a", "2")];
        assert_eq!(
            parsed("a=x%20y+z%2B&b&a=2").unwrap(),
            expected.map(|(name, value)| (name.to_owned(), value.to_owned()))
        );
        for malformed in ["a=%", "a=%FF", &"a&".repeat(PARAMETERS_MAX + 1)] {
            assert!(parsed(malformed).is_err(), "{malformed}");
        }
    }

    #[test]
    fn unknown_repeated_and_empty_parameters_are_rejected() {
        let known = [
            ("list", true, true),
            ("text", false, true),
            ("number", false, false),
        ];
        let known = known.map(|(name, is_list, is_text)| QueryParameter {
            name: name.to_owned(),
            is_list,
            is_text,
        });
        let check = |query| check(&parsed(query).unwrap(), &known);
        assert!(check("list=1&text=&list=2&number=1").is_ok());
        for invalid in ["other=1", "text=a&text=a", "number=", "number"] {
            assert!(check(invalid).is_err(), "{invalid}");
        }
    }
}
