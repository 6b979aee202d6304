//! Query parameters. An unknown parameter is an error, and so is one that occurs twice unless it is a list.
//! Otherwise a typo would silently select a default.

use std::borrow::Cow;
use std::collections::BTreeSet;

use oprc_types::limits::{PAGE_ITEMS_DEFAULT, PAGE_ITEMS_MAX};
use oprc_types::wire::Consistency;

use crate::http::api_error::ApiError;
use crate::http::request::page_token;
use crate::http::request::page_token::ListingKind;
use crate::http::request::path_params::decode;

/// Maximum of parameters in one query.
const PARAMETERS_MAX: usize = 2_048;

/// The parameters of a query, decoded as `application/x-www-form-urlencoded`.
///
/// They are sorted by name. A method can have a thousand parameters, and a scan for each would take milliseconds.
#[derive(Debug)]
pub(crate) struct Query<'a>(Vec<(Cow<'a, str>, Cow<'a, str>)>);

impl<'a> Query<'a> {
    /// Parses `query`, the part of the URI after `?`.
    ///
    /// # Errors
    /// `invalid` for a parameter that is not in `known`, and for malformed percent-encoding.
    pub(crate) fn parse(query: Option<&'a str>, known: &[&str]) -> Result<Self, ApiError> {
        let mut parameters = Vec::new();
        let Some(query) = query else {
            return Ok(Self(parameters));
        };
        let known_names: BTreeSet<&str> = known.iter().copied().collect();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decode_form(name)?;
            if !known_names.contains(&*name) {
                let supported = if known.is_empty() {
                    "none".to_owned()
                } else {
                    known.join(", ")
                };
                let name: String = name.chars().take(64).collect();
                return Err(
                    ApiError::invalid(format!("unknown query parameter {name:?}"))
                        .hint(format!("supported parameters: {supported}")),
                );
            }
            if parameters.len() == PARAMETERS_MAX {
                return Err(ApiError::invalid(format!(
                    "more than {PARAMETERS_MAX} query parameters"
                )));
            }
            parameters.push((name, decode_form(value)?));
        }
        parameters.sort_by(|(one, _), (other, _)| one.cmp(other)); // stable: the items of a list keep their order
        Ok(Self(parameters))
    }

    /// All values of a parameter, in order.
    pub(crate) fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        let first = self.0.partition_point(|(parameter, _)| **parameter < *name);
        self.0[first..]
            .iter()
            .take_while(move |(parameter, _)| parameter == name)
            .map(|(_, value)| &**value)
    }

    /// The value of a parameter, if present.
    ///
    /// # Errors
    /// `invalid` if it occurs twice.
    pub(crate) fn one(&self, name: &str) -> Result<Option<&str>, ApiError> {
        let mut values = self.all(name);
        let value = values.next();
        match values.next() {
            None => Ok(value),
            Some(_) => Err(ApiError::invalid(format!(
                "query parameter {name:?} is given more than once"
            ))),
        }
    }

    /// The value of a parameter as a number.
    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>, ApiError> {
        let parse = |text: &str| {
            let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
            is_number
                .then(|| text.parse().ok())
                .flatten()
                .ok_or_else(|| {
                    let text: String = text.chars().take(64).collect();
                    ApiError::invalid(format!(
                        "query parameter {name} = {text:?} is not a whole number"
                    ))
                })
        };
        self.one(name)?.map(parse).transpose()
    }

    /// The maximum number of items on a page.
    ///
    /// # Errors
    /// `invalid` unless it is 1 to [`PAGE_ITEMS_MAX`].
    pub(crate) fn page_limit(&self) -> Result<usize, ApiError> {
        let limit = self.number("limit")?.unwrap_or(PAGE_ITEMS_DEFAULT as u64);
        if (1..=PAGE_ITEMS_MAX as u64).contains(&limit) {
            return Ok(limit as usize);
        }
        let detail = format!("limit = {limit} is outside the range from 1 to {PAGE_ITEMS_MAX}");
        Err(ApiError::invalid(detail).hint("follow `next` for further items"))
    }

    /// The value of a parameter as a switch: `true` or `false`, which is the default.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, ApiError> {
        match self.one(name)? {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(_) => Err(ApiError::invalid(format!(
                "query parameter {name} must be true or false"
            ))),
        }
    }
}

/// Name of the parameter for the consistency of reads.
pub(crate) const CONSISTENCY: &str = "consistency";

impl Query<'_> {
    /// The consistency of a read; `None` for the gateway's default.
    ///
    /// # Errors
    /// `invalid` unless it is `lease`, `linearizable` or `stale`.
    pub(crate) fn consistency(&self) -> Result<Option<Consistency>, ApiError> {
        match self.one(CONSISTENCY)? {
            None => Ok(None),
            Some("lease") => Ok(Some(Consistency::Lease)),
            Some("linearizable") => Ok(Some(Consistency::Linearizable)),
            Some("stale") => Ok(Some(Consistency::Stale)),
            Some(_) => {
                let detail = "query parameter consistency must be lease, linearizable or stale";
                Err(ApiError::invalid(detail).hint("omit it to see every acknowledged write"))
            }
        }
    }
}

fn decode_form(text: &str) -> Result<Cow<'_, str>, ApiError> {
    if !text.contains('+') {
        return decode(text);
    }
    // a plus means a space, but `%2B` means a plus: replace first, then decode
    let spaced = text.replace('+', " ");
    decode(&spaced).map(|decoded| Cow::Owned(decoded.into_owned()))
}

/// Parameters that a listing supports.
pub(crate) const fn page_parameters(kind: ListingKind) -> &'static [&'static str] {
    match kind {
        ListingKind::Version
        | ListingKind::DeadLetter
        | ListingKind::HeldTurn
        | ListingKind::AuditRecord
        | ListingKind::ClassInbox
        | ListingKind::ObjectInbox
        | ListingKind::Mailbox
        | ListingKind::Outcome
        | ListingKind::Timer => &["limit", "cursor"],
        ListingKind::Query => &["where", "order", "field", "limit", "cursor", CONSISTENCY],
        ListingKind::Class => &["prefix", "limit", "cursor"],
        ListingKind::Object | ListingKind::Field => &["prefix", "limit", "cursor", CONSISTENCY],
    }
}

/// Which page of a listing to return.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Page {
    /// Only names with this prefix.
    pub(crate) prefix: String,
    /// Maximum of items, 1 to [`PAGE_ITEMS_MAX`].
    pub(crate) limit: usize,
    /// Only names after this one; empty for the first page.
    pub(crate) after: String,
    /// Required consistency of the listing; `None` for the gateway's default.
    pub(crate) consistency: Option<Consistency>,
}

impl Page {
    /// Parses the parameters of a page. The cursor must come from a listing of this `kind`.
    pub(crate) fn parse(query: Option<&str>, kind: ListingKind) -> Result<Self, ApiError> {
        Self::from_query(&Query::parse(query, page_parameters(kind))?, kind)
    }

    /// Like [`Self::parse`], for a listing that has further parameters.
    pub(crate) fn from_query(query: &Query<'_>, kind: ListingKind) -> Result<Self, ApiError> {
        let after = query
            .one("cursor")?
            .map(|cursor| page_token::decode(kind, cursor))
            .transpose()?;
        Ok(Self {
            prefix: query.one("prefix")?.unwrap_or_default().to_owned(),
            limit: query.page_limit()?,
            after: after.unwrap_or_default(),
            consistency: query.consistency()?,
        })
    }

    /// Checks the length of the name that the page begins after. The gateway sends it to all partitions at once, and gRPC clients
    /// can choose any text.
    ///
    /// # Errors
    /// `invalid` if no name is so long.
    pub(crate) fn check_after(&self, name_bytes_max: usize) -> Result<(), ApiError> {
        let bytes = self.after.len();
        if bytes <= name_bytes_max {
            return Ok(());
        }
        Err(ApiError::invalid(format!(
            "a page after a name of {bytes} bytes; {name_bytes_max} are allowed"
        ))
        .hint("send the last name of the page before"))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn parameters_are_decoded() {
        let query = Query::parse(Some("a=x%20y+z%2B&b&a=2"), &["a", "b", "c"]).unwrap();
        assert_eq!(query.all("a").collect::<Vec<_>>(), ["x y z+", "2"]);
        assert_eq!(
            (query.one("b").unwrap(), query.one("c").unwrap()),
            (Some(""), None)
        );
        assert!(query.one("a").is_err());
    }

    #[test]
    fn interleaved_lists_keep_their_order_up_to_the_limit() {
        let names = ["c", "a", "b"];
        let pairs = |count: usize| {
            let pairs = (0..count).rev().map(|n| format!("{}={n}", names[n % 3]));
            pairs.collect::<Vec<_>>().join("&")
        };
        let text = pairs(PARAMETERS_MAX);
        let query = Query::parse(Some(&text), &names).unwrap();
        for (first, name) in names.into_iter().enumerate() {
            let values = query.all(name).map(|value| value.parse::<usize>().unwrap());
            assert!(values.eq((first..PARAMETERS_MAX).step_by(3).rev()));
        }
        assert!(Query::parse(Some(&pairs(PARAMETERS_MAX + 1)), &names).is_err());
    }

    #[test]
    fn unknown_or_malformed_parameter_is_rejected() {
        for (query, known) in [
            ("x=1", &["y"][..]),
            ("x=1", &[]),
            ("y=%", &["y"]),
            ("y=%FF", &["y"]),
        ] {
            assert!(Query::parse(Some(query), known).is_err(), "{query}");
        }
    }

    #[test]
    fn numbers_and_flags_are_strict() {
        let invalid = [
            "limit=",
            "limit=-1",
            "limit=+1",
            "limit=1.0",
            "limit=0x1",
            "limit=99999999999999999999",
        ];
        for invalid in invalid {
            assert!(
                Query::parse(Some(invalid), &["limit"])
                    .unwrap()
                    .number("limit")
                    .is_err(),
                "{invalid}"
            );
        }
        let purge = |query| Query::parse(Some(query), &["purge"]).unwrap().flag("purge");
        assert!(
            purge("purge=true").unwrap() && !purge("purge=false").unwrap() && !purge("").unwrap()
        );
        assert!(purge("purge=1").is_err());
    }

    #[test]
    fn consistency_is_supported_for_objects_and_fields_alone() {
        let consistency = |query| {
            Query::parse(Some(query), &[CONSISTENCY])
                .unwrap()
                .consistency()
        };
        assert_eq!(consistency("").unwrap(), None);
        assert_eq!(
            consistency("consistency=lease").unwrap(),
            Some(Consistency::Lease)
        );
        assert_eq!(
            consistency("consistency=linearizable").unwrap(),
            Some(Consistency::Linearizable)
        );
        assert_eq!(
            consistency("consistency=stale").unwrap(),
            Some(Consistency::Stale)
        );
        for invalid in [
            "consistency=",
            "consistency=Stale",
            "consistency=stale&consistency=stale",
        ] {
            assert!(consistency(invalid).is_err(), "{invalid}");
        }
        for (kind, is_supported) in [
            (ListingKind::Object, true),
            (ListingKind::Field, true),
            (ListingKind::Class, false),
            (ListingKind::Version, false),
        ] {
            assert_eq!(
                Page::parse(Some("consistency=stale"), kind).is_ok(),
                is_supported
            );
        }
    }

    #[test]
    fn page_limit_outside_its_range_is_rejected() {
        let page = |query| Page::parse(Some(query), ListingKind::Object);
        let default = Page {
            prefix: String::new(),
            limit: 100,
            after: String::new(),
            consistency: None,
        };
        assert_eq!(page("").unwrap(), default);
        assert_eq!(page("limit=1000&prefix=a").unwrap().limit, 1_000);
        assert!(
            page("limit=0").is_err()
                && page("limit=1001").is_err()
                && page("limit=1&limit=1").is_err()
        );
        let cursor = page_token::encode(ListingKind::Object, "alice");
        assert_eq!(page(&format!("cursor={cursor}")).unwrap().after, "alice");
    }
}
