//! Reads the JSON form of a query, which guests, REST and gRPC share. A new operator or member is
//! added here, and changes no WIT or proto file.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::conditions_json::{conditions, distinct_members, filter};
use super::{Aggregation, Include, ObjectQuery, QueryOutput, QueryRequest};
use crate::error::{Code, Problem, excerpt};
use crate::limits::{KIB, QUERY_ITEMS_MAX, QUERY_OFFSET_MAX};

/// The members of a request, for errors.
const MEMBERS: [&str; 13] = [
    "where",
    "ids",
    "filter",
    "order",
    "fields",
    "include",
    "offset",
    "limit",
    "after",
    "count",
    "aggregate",
    "scan",
    "snapshot",
];
/// The members that only a request for objects can have.
const PAGE_MEMBERS: [&str; 5] = ["fields", "include", "offset", "limit", "after"];

impl QueryRequest {
    /// Size of the JSON text of a request.
    pub const JSON_BYTES_MAX: usize = 512 * KIB;

    /// Parses a request such as `{"where": {"total": {"gte": 5}}, "order": ["-total"]}`. Numbers
    /// keep their exact text. A member other than `ids` that is `null` counts as absent.
    ///
    /// # Errors
    /// `invalid` for malformed JSON, for an unknown member, for a repeated member or field, and for
    /// a part that exceeds its limit.
    pub fn from_json(json: &[u8]) -> Result<Self, Problem> {
        Self::parse(json, false)
    }

    /// Like [`Self::from_json`], but the query may scan unless it says otherwise.
    pub fn from_client_json(json: &[u8]) -> Result<Self, Problem> {
        Self::parse(json, true)
    }

    fn parse(json: &[u8], may_scan: bool) -> Result<Self, Problem> {
        if json.len() > Self::JSON_BYTES_MAX {
            return Err(invalid(format!(
                "the query has {} bytes; {} are allowed",
                json.len(),
                Self::JSON_BYTES_MAX
            )));
        }

        if json.trim_ascii().is_empty() {
            return Err(invalid("the query is empty".to_owned()).hint("`{}` finds all objects"));
        }

        let mut request = Self::new(ObjectQuery::default(), QueryOutput::Objects(None), may_scan);
        let mut limit = None;
        let mut totals = Vec::new();
        let mut page_member = None;
        for (name, value) in distinct_members(json, "the query")? {
            let Some(name) = MEMBERS.into_iter().find(|known| *known == name) else {
                return Err(invalid(format!(
                    "the query has the unknown member {:?}; the members are {}",
                    excerpt(&name),
                    MEMBERS.join(", ")
                )));
            };
            // Without its ids, the query would find all objects.
            if value.get() == "null" && name != "ids" {
                continue;
            }
            if PAGE_MEMBERS.contains(&name) && !matches!(value.get(), "[]" | "{}" | "0") {
                page_member = Some(name);
            }

            let query = &mut request.query;
            let flag = || member::<bool>(name, value, "true or false");
            let names = || member::<Vec<String>>(name, value, "an array of field names");
            match name {
                "where" => query.conditions = conditions(value)?,
                "ids" => query.ids = Some(member(name, value, "an array of strings")?),
                "filter" => query.filter = Some(filter(value, 1)?).filter(|it| !it.is_empty()),
                "order" => query.order = order(&names()?)?,
                "fields" => query.fields = names()?,
                "include" => request.includes = Include::from_json(value)?,
                "offset" => query.offset = number(name, value, 0, QUERY_OFFSET_MAX)?,
                "limit" => limit = Some(number(name, value, 1, QUERY_ITEMS_MAX as u64)? as usize),
                "after" => query.after = cursor(value)?,
                "count" => totals.extend(flag()?.then_some(QueryOutput::Count(u64::MAX))),
                "aggregate" => totals.push(QueryOutput::Aggregate(Aggregation::from_json(value)?)),
                "scan" => request.may_scan = flag()?,
                _ => request.is_unchecked = flag()?,
            }
        }
        Include::request_keys(&mut request.includes, &mut request.query.fields);
        request.query.check_limits()?;

        request.output = match (totals.pop(), page_member) {
            (None, _) => QueryOutput::Objects(limit),
            (Some(_), Some(name)) => {
                return Err(invalid(format!(
                    "a query with `count` or `aggregate` covers all matches, so it cannot have `{name}`"
                ))
                .hint("groups have their own `order` and `limit`, inside `aggregate`"));
            }
            (Some(_), None) if !totals.is_empty() => {
                let detail = "a query cannot have both `count` and `aggregate`".to_owned();
                return Err(invalid(detail).hint("each group of an aggregate has its `count`"));
            }
            (Some(total), None) => total,
        };
        Ok(request)
    }
}

/// Parses a member of the request. `expected` describes the type `T`.
fn member<T: DeserializeOwned>(name: &str, value: &RawValue, expected: &str) -> Result<T, Problem> {
    serde_json::from_str(value.get()).map_err(|_| wrong_member(name, value, expected))
}

fn wrong_member(name: &str, value: &RawValue, expected: &str) -> Problem {
    invalid(format!(
        "`{name}` of the query must be {expected}, not {}",
        excerpt(value.get())
    ))
}

/// Joins the elements of `order` to an [`ObjectQuery::order`].
fn order(fields: &[String]) -> Result<String, Problem> {
    match fields.iter().find(|it| it.is_empty() || it.contains(',')) {
        Some(field) => Err(invalid(format!(
            "each element of `order` must name one field, as in [\"-due\", \"name\"]; {:?} does not",
            excerpt(field)
        ))),
        None => Ok(fields.join(",")),
    }
}

fn number(name: &str, value: &RawValue, least: u64, most: u64) -> Result<u64, Problem> {
    let number = serde_json::from_str(value.get()).ok();
    (number.filter(|it| (least..=most).contains(it))).ok_or_else(|| {
        wrong_member(
            name,
            value,
            &format!("a whole number from {least} to {most}"),
        )
    })
}

fn cursor(value: &RawValue) -> Result<Bytes, Problem> {
    let expected = "the cursor in `next` of the previous result";
    let text: String = member("after", value, expected)?;
    let position = URL_SAFE_NO_PAD.decode(text);
    position
        .map(Bytes::from)
        .map_err(|_| wrong_member("after", value, expected))
}

fn invalid(detail: String) -> Problem {
    Problem::new(Code::Invalid, detail)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::indexes::parse_condition;

    fn parse(json: &str) -> Result<QueryRequest, Problem> {
        QueryRequest::from_json(json.as_bytes())
    }

    #[test]
    fn all_members_are_optional() {
        let all = QueryRequest::new(ObjectQuery::default(), QueryOutput::Objects(None), false);
        assert_eq!(parse("{}").unwrap(), all);
        let nulls = r#"{"where": null, "order": null, "limit": null, "after": null, "scan": null}"#;
        assert_eq!(parse(nulls).unwrap(), all);
    }

    #[test]
    fn request_has_the_conditions_of_a_url_with_exact_numbers() {
        let request = parse(
            r#"{"where": {"status": "open", "n": {"gt": 9007199254740993, "lte": 1.10e400},
                "a": {"ne": null, "ne": 5, "lt": 2, "gte": 1}, "name": {"starts_with": "Al"},
                "tags": {"has": 5}, "text": {"search": "ben le"}, "at#/city": {"eq": true}},
                "order": ["-due", "name"], "fields": ["due"], "limit": 10000, "after": "-_8",
                "scan": true, "snapshot": true}"#,
        );
        let conditions = [
            "status=\"open\"",
            "n>9007199254740993",
            "n<=1.10e400",
            "a!=null",
            "a!=5",
            "a<2",
            "a>=1",
            "name^=Al",
            "tags@=5",
            "text~=ben le",
            "at#/city=true",
        ];
        let query = ObjectQuery {
            conditions: conditions.map(|it| parse_condition(it).unwrap()).into(),
            order: "-due,name".into(),
            fields: vec!["due".into()],
            after: Bytes::from_static(&[0xfb, 0xff]),
            ..ObjectQuery::default()
        };
        let expected = QueryRequest {
            is_unchecked: true,
            ..QueryRequest::new(query, QueryOutput::Objects(Some(10_000)), true)
        };
        assert_eq!(request.unwrap(), expected);
        let count = parse(r#"{"count": true}"#).unwrap();
        assert_eq!(count.output, QueryOutput::Count(u64::MAX));
    }

    #[test]
    fn error_names_the_mistake() {
        let long = format!(r#"{{"where": {{"a": "{}"}}}}"#, "x".repeat(5_000));
        let deep = format!(
            r#"{{"filter": {}{{}}{}}}"#,
            r#"{"$not":"#.repeat(16),
            "}".repeat(16)
        );
        let huge = format!("{{{}}}", " ".repeat(QueryRequest::JSON_BYTES_MAX));
        for (json, expected) in [
            ("", "the query is empty"),
            ("{} {}", "the query is malformed"),
            ("[]", "must be a JSON object"),
            (r#"{"limt": null}"#, "unknown member \"limt\""),
            (r#"{"limit": 1, "limit": 2}"#, "\"limit\" twice"),
            (r#"{"where": ["a=1"]}"#, "`where` of the query must be"),
            (r#"{"where": {"a": 1, "\u0061": 2}}"#, "\"a\" twice"),
            (r#"{"where": {"a": {}}}"#, "no operator"),
            (r#"{"where": {"a": {"like": 1}}}"#, "operator \"like\""),
            (r#"{"where": {"a": [1]}}"#, "a list or a record"),
            (r#"{"where": {"a": {"starts_with": 1}}}"#, "not a string"),
            (r#"{"order": "-due"}"#, "an array of field names"),
            (r#"{"order": ["a,b"]}"#, "must name one field"),
            (r#"{"fields": ["a", "a"]}"#, "\"a\" twice"),
            (r#"{"limit": 0}"#, "from 1 to 10000"),
            (r#"{"limit": 10001}"#, "from 1 to 10000"),
            (r#"{"limit": 1.5}"#, "from 1 to 10000"),
            (r#"{"after": "a+b="}"#, "`after` of the query"),
            (r#"{"scan": 1}"#, "true or false"),
            (r#"{"count": true, "limit": 5}"#, "cannot have `limit`"),
            (r#"{"count": true, "aggregate": {}}"#, "both"),
            (r#"{"aggregate": {}, "offset": 1}"#, "cannot have `offset`"),
            (
                r#"{"aggregate": {"total": ["a"]}}"#,
                "unknown field `total`",
            ),
            (
                r#"{"aggregate": {"order": ["sum(a)"]}}"#,
                "not in its result",
            ),
            (r#"{"where": {"$or": []}}"#, "no index can serve"),
            (r#"{"where": {"a": {"in": 1}}}"#, "must be an array"),
            (r#"{"where": {"a": {"in": [[1]]}}}"#, "a list or a record"),
            (r#"{"filter": {"$or": {}}}"#, "an array of filters"),
            (r#"{"ids": null}"#, "an array of strings"),
            (r#"{"filter": {"OR": [{"a": 1}]}}"#, "write $or"),
            (r#"{"ids": [1]}"#, "an array of strings"),
            (r#"{"offset": -1}"#, "from 0 to 1000000"),
            (r#"{"include": {"a": {}}}"#, "missing field `class`"),
            (&deep, "more than 16 nested levels"),
            (&long, "a value of 5000 bytes"),
            (&huge, "are allowed"),
        ] {
            let problem = parse(json).unwrap_err();
            assert_eq!(problem.kind(), Code::Invalid);
            assert!(problem.detail.contains(expected), "{json}: {problem}");
        }
    }
}
