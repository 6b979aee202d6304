//! Selects the objects of a class by `--where` and `--filter`, for `oprc ls`, `oprc class each` and
//! `oprc class export`.

use clap::Args;
use oprc_types::id::ClassName;
use oprc_types::indexes::parse_condition;
use oprc_types::limits::PAGE_ITEMS_MAX;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::arguments::address::class_path;
use crate::client::{Client, Request, Walk, WalkItem};
use crate::quoting::shell_word;

/// The flags that select objects.
#[derive(Debug, Args)]
pub(super) struct SelectionArgs {
    /// Only objects that meet the condition, such as 'status=open', 'due<5', 'tags@=red' (has the
    /// element) or 'name~=ben le' (has words that begin with these); can be repeated
    #[arg(long = "where", value_name = "CONDITION", value_parser = single_condition)]
    conditions: Vec<String>,
    /// Only objects that pass this filter of a JSON query, which can have $or and $not
    #[arg(long, value_name = "JSON", value_parser = parse_filter)]
    filter: Option<Box<RawValue>>,
}

/// Refuses conditions that are joined as in SQL, and shows the flags for them. The server checks
/// any other text.
fn single_condition(text: &str) -> Result<String, String> {
    if parse_condition(text).is_ok() {
        return Ok(text.to_owned());
    }
    let is_or = |word: &str| word.eq_ignore_ascii_case("or") || word == "||";
    let is_and = |word: &str| word.eq_ignore_ascii_case("and") || word == "&&";
    // After the last operator, these words are a part of a value.
    let (joined, _) = text.rsplit_once(['=', '<', '>']).unwrap_or_default();
    if joined.split(' ').any(is_or) {
        let example = r#"'{"$or": [{"status": "late"}, {"total": {"gt": 100}}]}'"#;
        return Err(format!(
            "alternatives need a filter, such as --filter {example}"
        ));
    }
    if !joined.split(' ').any(is_and) {
        return Ok(text.to_owned());
    }
    let words: Vec<&str> = text.split(' ').collect();
    let parts = words.split(|word| is_and(word));
    let parts: Vec<String> = parts.map(|words| words.join(" ")).collect();
    if parts.iter().any(|part| parse_condition(part).is_err()) {
        return Err(
            "repeat the flag for each condition, without spaces around the operator, as \
                    in --where status=open --where 'due<5'; a value can be a JSON string"
                .to_owned(),
        );
    }
    let flags = parts.iter().map(|it| format!("--where {}", shell_word(it)));
    let flags = flags.collect::<Vec<_>>().join(" ");
    Err(format!("repeat the flag for each condition: {flags}"))
}

fn parse_filter(text: &str) -> Result<Box<RawValue>, String> {
    serde_json::from_str(text).map_err(|error| {
        format!(r#"{error}; a filter is JSON, such as '{{"$not": {{"status": "done"}}}}'"#)
    })
}

/// The objects that the user has selected.
pub(super) struct Selection<'a> {
    pub(super) client: &'a Client,
    pub(super) class: &'a ClassName,
    /// In the syntax of `--where`.
    pub(super) conditions: &'a [String],
    pub(super) filter: Option<&'a RawValue>,
}

/// A JSON query. The filter is not parsed, so its numbers keep all their digits.
#[derive(Serialize)]
struct Query<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    filter: Option<&'a RawValue>,
    #[serde(flatten)]
    members: &'a Value,
}

/// The response to [`Selection::query_by_ids`].
#[derive(Deserialize)]
pub(super) struct Matches {
    pub(super) items: Vec<WalkItem>,
}

impl<'a> Selection<'a> {
    pub(super) fn new(client: &'a Client, class: &'a ClassName, args: &'a SelectionArgs) -> Self {
        Self {
            client,
            class,
            conditions: &args.conditions,
            filter: args.filter.as_deref(),
        }
    }

    /// Whether an existing object can fail to match.
    pub(super) fn has_conditions(&self) -> bool {
        !self.conditions.is_empty() || self.filter.is_some()
    }

    /// The request of an ordinary query, which has the further `members` of this JSON object.
    pub(super) fn query(&self, members: &Value) -> Request<'a> {
        let filter = self.filter;
        (self.client.post(&class_path(self.class, &["query"])))
            .query("where", self.conditions)
            .json(&Query { filter, members })
    }

    /// The request for those of the objects that match now. Its response is [`Matches`].
    pub(super) fn query_by_ids(&self, ids: &[String]) -> Request<'a> {
        self.query(&json!({ "ids": ids, "limit": PAGE_ITEMS_MAX }))
    }

    /// Begins a walk, whose query has the further `members` of this JSON object.
    pub(super) fn walk(&self, members: &Value) -> Walk<'a> {
        let filter = self.filter;
        let query = Query { filter, members };
        Walk::new(self.client, self.class, self.conditions, query)
    }

    /// Walks over the matches that follow the id `after`.
    pub(super) fn walk_after(&self, after: &str) -> Walk<'a> {
        self.walk(&json!({})).after_id(after)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn joined_conditions_get_the_right_flags() {
        for (text, hint) in [
            ("a>1 AND b<2", "--where 'a>1' --where 'b<2'"),
            ("a>1 && name=Ann Lee", "--where 'name=Ann Lee'"),
            ("a = 1 and b = 2", "without spaces around the operator"),
            ("a=1 OR b=2 AND c=3", "--filter"),
        ] {
            let error = single_condition(text).unwrap_err();
            assert!(error.contains(hint), "{error}");
        }
    }

    #[test]
    fn value_can_have_the_words_and_and_or() {
        for text in [
            "title=war and peace",
            "title~=this or that",
            "a='b or c'",
            r#"a="1 and b=2""#,
        ] {
            assert_eq!(single_condition(text).as_deref(), Ok(text));
        }
    }
}
