//! Counts or aggregates objects, and prints the result with all digits of its numbers.

use std::collections::BTreeMap;
use std::iter::once;

use oprc_gateway::documents::ObjectCount;
use oprc_types::limits::QUERY_ITEMS_MAX;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::args::{AggregateArgs, LsArgs};
use super::fallback::or_walk;
use crate::arguments::address::class_path;
use crate::client::parse_json;
use crate::commands::selection::Selection;
use crate::failure::Result;
use crate::terminal::output;

/// JSON texts by the paths of their fields.
type Values = BTreeMap<String, Box<RawValue>>;

#[derive(Deserialize)]
struct Groups {
    groups: Vec<Group>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Group {
    key: Values,
    count: u64,
    sum: Values,
    avg: Values,
    min: Values,
    max: Values,
}

impl AggregateArgs {
    pub(super) fn is_empty(&self) -> bool {
        let lists = [&self.group_by, &self.sum, &self.avg, &self.min, &self.max];
        lists.into_iter().all(Vec::is_empty)
    }

    /// Converts the name of a column to an element of an aggregate's `order`.
    fn order_element(&self, column: &str) -> String {
        let name = column.strip_prefix('-').unwrap_or(column);
        let is_count = name == "count" && !self.group_by.iter().any(|path| path == name);
        format!("{column}{}", if is_count { "()" } else { "" })
    }

    fn header(&self) -> Vec<String> {
        let functions = [
            ("sum", &self.sum),
            ("avg", &self.avg),
            ("min", &self.min),
            ("max", &self.max),
        ];
        let values = functions.into_iter().flat_map(|(function, paths)| {
            paths.iter().map(move |path| format!("{function}({path})"))
        });
        let keys = self.group_by.iter().cloned();
        keys.chain(once("count".to_owned())).chain(values).collect()
    }

    fn row(&self, group: &Group) -> Vec<String> {
        let cells = |paths: &[String], values: &Values, cell: fn(&str) -> String| {
            let json = |path: &String| values.get(path).map_or("null", |value| value.get());
            paths.iter().map(json).map(cell).collect::<Vec<_>>()
        };
        [
            cells(&self.group_by, &group.key, value_cell),
            vec![group.count.to_string()],
            cells(&self.sum, &group.sum, number_cell),
            cells(&self.avg, &group.avg, number_cell),
            cells(&self.min, &group.min, value_cell),
            cells(&self.max, &group.max, value_cell),
        ]
        .concat()
    }
}

/// The sum of a decimal field is a JSON string.
fn number_cell(json: &str) -> String {
    json.trim_matches('"').to_owned()
}

/// A value in the syntax of `--where`. A string keeps its quotes and escapes if it could be taken
/// for another value, or for several cells or rows.
fn value_cell(json: &str) -> String {
    let is_plain = |text: &String| {
        let is_word = |word: &str| !word.is_empty() && !word.contains(char::is_whitespace);
        text.split(' ').all(is_word)
            && !text.contains(|c: char| c.is_control() || c == '"')
            && serde_json::from_str::<IgnoredAny>(text).is_err()
    };
    let text = serde_json::from_str::<String>(json).ok();
    text.filter(is_plain).unwrap_or_else(|| json.to_owned())
}

pub(super) async fn print_groups(selection: &Selection<'_>, args: &LsArgs) -> Result<()> {
    let wanted = &args.aggregate;
    let columns = args.order().into_iter();
    let order: Vec<_> = columns.map(|it| wanted.order_element(it)).collect();
    let members = json!({ "aggregate": {
        "group_by": wanted.group_by,
        "sum": wanted.sum,
        "avg": wanted.avg,
        "min": wanted.min,
        "max": wanted.max,
        "order": order,
        "limit": args.limit.map(|limit| QUERY_ITEMS_MAX.min(limit as usize)),
    } });
    let result = total(selection, &members).await?;
    let Groups { groups } = parse_json(result.get().as_bytes())?;
    let rows = groups.iter().map(|group| wanted.row(group));
    let table = output::table_of_rows(once(wanted.header()).chain(rows));
    selection.client.print(&result, &table)
}

pub(super) async fn print_count(selection: &Selection<'_>) -> Result<()> {
    let found = count(selection).await?;
    let count = found.count.to_string();
    selection.client.print(&found, &count)?;
    if found.more {
        selection.client.note(&format!(
            "there are more objects: before cluster version 33, a query counts at most {count}"
        ));
    }
    Ok(())
}

/// Begins with the route `object-count` if it can, which works in every cluster version.
async fn count(selection: &Selection<'_>) -> Result<ObjectCount> {
    let members = json!({ "count": true });
    if selection.filter.is_some() {
        return exact_count(&total(selection, &members).await?);
    }
    let request = (selection.client)
        .get(&class_path(selection.class, &["object-count"]))
        .query("where", selection.conditions);
    let walk = async { exact_count(&selection.walk(&members).finish().await?) };
    let found = or_walk(request.read().await, walk).await?;
    if !found.more {
        return Ok(found);
    }
    match total(selection, &members).await {
        Err(failure) if failure.code() == "conflict" => Ok(found),
        result => exact_count(&result?),
    }
}

/// Returns the result of a count or an aggregate, with or without an index.
async fn total(selection: &Selection<'_>, members: &Value) -> Result<Box<RawValue>> {
    let request = selection.query(members);
    let walk = async { selection.walk(members).finish().await };
    or_walk(request.read().await, walk).await
}

fn exact_count(result: &RawValue) -> Result<ObjectCount> {
    #[derive(Deserialize)]
    struct Count {
        count: u64,
    }

    let Count { count } = parse_json(result.get().as_bytes())?;
    Ok(ObjectCount { count, more: false })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn string_has_quotes_only_if_it_could_be_misread() {
        assert_eq!(value_cell(r#""in progress""#), "in progress");
        for json in [
            "null",
            "9007199254740993.10",
            r#""null""#,
            r#""5""#,
            r#""""#,
            r#""a  7""#,
            r#"" a""#,
            r#""a\nb""#,
            r#""\u001b[2J""#,
        ] {
            assert_eq!(value_cell(json), json);
        }
    }
}
