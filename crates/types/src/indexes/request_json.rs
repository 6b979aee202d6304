//! Reads the JSON form of a query, which guests, REST and gRPC share. A new operator or member is
//! added here, and changes no WIT or proto file.

use std::borrow::Cow;
use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::{ObjectQuery, QueryOutput, QueryRequest};
use crate::error::{Code, Problem, excerpt};
use crate::json::JsonMembers;
use crate::limits::{KIB, QUERY_ITEMS_MAX};
use crate::wire::{Condition, ConditionOperator};

/// The members of a request, for errors.
const MEMBERS: &str = "where, order, fields, limit, after, count, scan, snapshot";

/// The operators in `where`, by their names.
const OPERATORS: [(&str, ConditionOperator); 9] = [
    ("eq", ConditionOperator::Equal),
    ("ne", ConditionOperator::NotEqual),
    ("lt", ConditionOperator::Less),
    ("lte", ConditionOperator::AtMost),
    ("gt", ConditionOperator::Greater),
    ("gte", ConditionOperator::AtLeast),
    ("starts_with", ConditionOperator::Prefix),
    ("has", ConditionOperator::Has),
    ("search", ConditionOperator::Search),
];

impl QueryRequest {
    /// Size of the JSON text of a request.
    pub const JSON_BYTES_MAX: usize = 128 * KIB;

    /// Parses a request such as `{"where": {"total": {"gte": 5}}, "order": ["-total"]}`. Numbers
    /// keep their exact text. A member of the request that is `null` counts as absent.
    ///
    /// # Errors
    /// `invalid` for malformed JSON, for an unknown member, for a repeated member or field, and for
    /// a part that exceeds its limit.
    pub fn from_json(json: &[u8]) -> Result<Self, Problem> {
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
        let mut query = ObjectQuery::default();
        let mut limit = None;
        let (mut is_count, mut may_scan, mut is_unchecked) = (false, false, false);
        for (name, value) in distinct_members(json, "the query")? {
            let flag =
                || member::<bool>(&name, value, "true or false").map(Option::unwrap_or_default);
            let names = || member::<Vec<String>>(&name, value, "an array of field names");
            match &*name {
                "where" => query.conditions = conditions(value)?,
                "order" => query.order = order(&names()?.unwrap_or_default())?,
                "fields" => query.fields = names()?.unwrap_or_default(),
                "limit" => limit = checked_limit(value)?,
                "after" => query.after = cursor(value)?,
                "count" => is_count = flag()?,
                "scan" => may_scan = flag()?,
                "snapshot" => is_unchecked = flag()?,
                _ => {
                    return Err(invalid(format!(
                        "the query has the unknown member {:?}; the members are {MEMBERS}",
                        excerpt(&name)
                    )));
                }
            }
        }
        query.check_limits()?;

        let output = if is_count {
            check_countable(&query, limit)?;
            QueryOutput::Count(u64::MAX)
        } else {
            QueryOutput::Objects(limit)
        };
        Ok(Self {
            query,
            output,
            may_scan,
            is_unchecked,
        })
    }
}

/// The members of a JSON object in their order, with unparsed values.
type Members<'a> = Vec<(Cow<'a, str>, &'a RawValue)>;

/// Parses a JSON object. `subject` names the object in errors.
fn members<'a>(json: &'a [u8], subject: &str) -> Result<Members<'a>, Problem> {
    match serde_json::from_slice(json) {
        Ok(JsonMembers(members)) => Ok(members),
        Err(error) if error.is_data() && !json.trim_ascii_start().starts_with(b"{") => {
            Err(invalid(format!("{subject} must be a JSON object")))
        }
        Err(error) => Err(invalid(format!("{subject} is malformed: {error}"))),
    }
}

/// Like [`members`], but a repeated name is an error: parsers disagree about which value counts.
fn distinct_members<'a>(json: &'a [u8], subject: &str) -> Result<Members<'a>, Problem> {
    let members = members(json, subject)?;
    let mut seen = BTreeSet::new();
    if let Some((name, _)) = members.iter().find(|(name, _)| !seen.insert(name.clone())) {
        return Err(invalid(format!(
            "{subject} has the member {:?} twice",
            excerpt(name)
        )));
    }
    Ok(members)
}

/// Parses a member of the request; `None` for `null`. `expected` describes the type `T`.
fn member<T: DeserializeOwned>(
    name: &str,
    value: &RawValue,
    expected: &str,
) -> Result<Option<T>, Problem> {
    serde_json::from_str(value.get()).map_err(|_| wrong_member(name, value, expected))
}

fn wrong_member(name: &str, value: &RawValue, expected: &str) -> Problem {
    invalid(format!(
        "`{name}` of the query must be {expected}, not {}",
        excerpt(value.get())
    ))
}

/// Parses `where`, which maps each field to a value or to an object of operators. An operator can
/// repeat, as in `{"ne": "a", "ne": "b"}`, and an object must then meet each of these conditions.
fn conditions(fields: &RawValue) -> Result<Vec<Condition>, Problem> {
    let mut conditions = Vec::new();
    if fields.get() == "null" {
        return Ok(conditions);
    }
    for (field, wanted) in distinct_members(fields.get().as_bytes(), "`where` of the query")? {
        let wanted = wanted.get();
        if !wanted.starts_with('{') {
            conditions.push(Condition::from_json(
                &field,
                ConditionOperator::Equal,
                wanted,
            )?);
            continue;
        }

        let subject = format!("the condition for {}", excerpt(&field));
        let comparisons = members(wanted.as_bytes(), &subject)?;
        if comparisons.is_empty() {
            // It would match all objects, which is rarely what its author meant.
            return Err(operator_error(&subject, "no operator"));
        }
        for (name, value) in comparisons {
            let Some((_, operator)) = OPERATORS.iter().find(|(known, _)| *known == name) else {
                let fault = format!("the unknown operator {:?}", excerpt(&name));
                return Err(operator_error(&subject, &fault));
            };
            conditions.push(Condition::from_json(&field, *operator, value.get())?);
        }
    }
    Ok(conditions)
}

fn operator_error(subject: &str, fault: &str) -> Problem {
    let names = OPERATORS.map(|(name, _)| name).join(", ");
    invalid(format!("{subject} has {fault}; the operators are {names}")).hint(
        "an object must meet all conditions, so alternatives need one query each; name a \
             member of a record as in \"address#/city\"",
    )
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

fn checked_limit(value: &RawValue) -> Result<Option<usize>, Problem> {
    let limit = serde_json::from_str::<Option<usize>>(value.get()).ok();
    let is_allowed = |limit: usize| (1..=QUERY_ITEMS_MAX).contains(&limit);
    limit.filter(|it| it.is_none_or(is_allowed)).ok_or_else(|| {
        let expected = format!("a whole number from 1 to {QUERY_ITEMS_MAX}");
        wrong_member("limit", value, &expected)
    })
}

fn cursor(value: &RawValue) -> Result<Bytes, Problem> {
    let expected = "the cursor in `next` of the previous result";
    let text: String = member("after", value, expected)?.unwrap_or_default();
    let position = URL_SAFE_NO_PAD.decode(text);
    position
        .map(Bytes::from)
        .map_err(|_| wrong_member("after", value, expected))
}

/// Refuses the members that a count would ignore.
fn check_countable(query: &ObjectQuery, limit: Option<usize>) -> Result<(), Problem> {
    let members = [
        ("order", !query.order.is_empty()),
        ("fields", !query.fields.is_empty()),
        ("limit", limit.is_some()),
        ("after", !query.after.is_empty()),
    ];
    match members.into_iter().find(|(_, is_present)| *is_present) {
        Some((name, _)) => Err(invalid(format!(
            "a query with `count` counts all matches, so it cannot have `{name}`"
        ))),
        None => Ok(()),
    }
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
            (&long, "a value of 5000 bytes"),
            (&huge, "are allowed"),
        ] {
            let problem = parse(json).unwrap_err();
            assert_eq!(problem.kind(), Code::Invalid);
            assert!(problem.detail.contains(expected), "{json}: {problem}");
        }
    }
}
