//! Translates objects and requests into SQL, and runs the program `sqlite3`.
//!
//! The table `product` has two columns for each field. `"price"` has the JSON that a method sees,
//! and `"price key"` has a value that SQLite compares as a query must, or `NULL`. Each statement
//! returns one line of JSON, in which the values of fields are strings with their JSON.

use std::collections::BTreeMap;
use std::process::Stdio;

use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use super::fields::{FIELDS, Field, Type, field};

/// Adding this number gives all numbers of the test the same width and no sign, so that their
/// strings compare as the numbers do. The collation `decimal` of SQLite 3.40 tells 1.0 from 1.
const BIAS: &str = "'5000000000000000000000000.000000000000'";

/// Runs a script in an empty database, and returns the JSON in each line of its output.
pub(super) async fn run(script: &str) -> Vec<Value> {
    let mut sqlite = Command::new("sqlite3")
        .args(["-init", "/dev/null", "-batch", "-bail", ":memory:"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = sqlite.stdin.take().unwrap();
    // If the program ends early, its status and its error say why.
    let write = async move { drop(input.write_all(script.as_bytes()).await) };
    let done = tokio::join!(write, sqlite.wait_with_output()).1.unwrap();
    let error = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{script}\n{error}");

    let output = String::from_utf8(done.stdout).unwrap();
    let parse = |line| serde_json::from_str(line).unwrap();
    output.lines().map(parse).collect()
}

/// The statements that create the table `product` with these objects.
pub(super) fn table(objects: &BTreeMap<String, Value>) -> String {
    let rows = joined(objects, ",\n", |(id, fields)| {
        format!("({}, {})", quoted(id), quoted(&fields.to_string()))
    });
    let values = joined(&FIELDS, ",\n", |Field { path, default, .. }| {
        let member = path.replace("#/", ".");
        format!("coalesce(doc -> '$.{member}', '{default}') || '' AS \"{path}\"")
    });
    let keys = joined(&FIELDS, ",\n", |field| {
        let path = field.path;
        format!("{} AS \"{path} key\"", key(field, &format!("\"{path}\"")))
    });
    format!(
        "CREATE TABLE stored(id, doc);\nINSERT INTO stored VALUES\n{rows};\n\
         CREATE TABLE product AS SELECT *, {keys}\nFROM (SELECT id, {values} FROM stored);\n"
    )
}

/// The statement for a request. [`super::results`] describes what it returns.
pub(super) fn statement(request: &Value) -> String {
    let mut conditions = vec![filter(&request["where"]), filter(&request["filter"])];
    if !request["ids"].is_null() {
        let ids = quoted(&request["ids"].to_string());
        conditions.push(format!("id IN (SELECT value FROM json_each({ids}))"));
    }
    let select = if request["count"] == true {
        "SELECT count(*) FROM matches".to_owned()
    } else if request["aggregate"].is_null() {
        items(request)
    } else {
        groups(&request["aggregate"])
    };
    let conditions = conditions.join(" AND ");
    format!("WITH matches AS (SELECT * FROM product WHERE {conditions})\n{select};\n")
}

/// The value that stands for `json`, an SQL expression with a value of `field`, in comparisons.
fn key(field: &Field, json: &str) -> String {
    let value = format!("({json} ->> '$')");
    match field.kind {
        Type::Number | Type::Decimal => number_key(&digits(json)),
        Type::Time => format!("strftime('%Y-%m-%d %H:%M:%f', {value})"),
        Type::Level => format!("instr('low medium high', {value})"),
        Type::Bool | Type::Text | Type::List | Type::Words => value,
    }
}

/// The exact number in `json` as a string, or `NULL`.
fn digits(json: &str) -> String {
    format!("nullif(trim({json}, '\"'), 'null')")
}

fn number_key(digits: &str) -> String {
    format!("iif({digits} IS NULL, NULL, decimal_add({digits}, {BIAS}))")
}

/// The expression for `where` or `filter`. It is never `NULL`, because their logic is two-valued.
fn filter(members: &Value) -> String {
    let mut conditions = vec!["1".to_owned()];
    for (name, value) in members.as_object().into_iter().flatten() {
        let operands = |neutral: &str, operator: &str| {
            let mut operands = vec![neutral.to_owned()];
            operands.extend(elements(value).map(filter));
            format!("({})", operands.join(operator))
        };
        match (name.as_str(), value.as_object()) {
            ("$or", _) => conditions.push(operands("0", " OR ")),
            ("$and", _) => conditions.push(operands("1", " AND ")),
            ("$not", _) => conditions.push(format!("NOT {}", filter(value))),
            (path, None) => conditions.push(condition(field(path), "eq", value)),
            (path, Some(operators)) => {
                let all = operators.iter();
                conditions.extend(all.map(|(name, value)| condition(field(path), name, value)));
            }
        }
    }
    format!("({})", conditions.join(" AND "))
}

fn condition(field: &Field, operator: &str, value: &Value) -> String {
    let own = format!("\"{} key\"", field.path);
    let other = key(field, &quoted(&value.to_string()));
    let any = |operator| {
        let alternatives = elements(value).map(|value| condition(field, operator, value));
        alternatives.fold("0".to_owned(), |all, next| all + " OR " + &next)
    };
    let expression = match operator {
        "eq" => format!("{own} IS {other}"),
        "ne" => format!("{own} IS NOT {other}"),
        "lt" => format!("{own} < {other}"),
        "lte" => format!("{own} <= {other}"),
        "gt" => format!("{own} > {other}"),
        "gte" => format!("{own} >= {other}"),
        "starts_with" => format!("substr({own}, 1, length({other})) = {other}"),
        "has" => format!("{other} IN (SELECT value FROM json_each({own}))"),
        "in" => any("eq"),
        "has_any" => any("has"),
        "search" => {
            let words = value.as_str().unwrap().split_whitespace();
            let prefixes = words.map(|word| format!("' ' || {own} LIKE '% {word}%'"));
            prefixes.fold("1".to_owned(), |all, next| all + " AND " + &next)
        }
        _ => panic!("{operator} is no operator"),
    };
    format!("coalesce({expression}, 0)")
}

/// Selects all matches in their order. The test repeats `offset` with each cursor, so the pages
/// leave out that many matches before each page.
fn items(request: &Value) -> String {
    let order = if !request["order"].is_null() {
        joined(strings(&request["order"]), ", ", |term| {
            format!("\"{} key\"{}", field(term).path, direction(term))
        })
    } else if request["ids"].is_null() {
        "NULL".to_owned()
    } else {
        let ids = quoted(&request["ids"].to_string());
        format!("(SELECT min(key) FROM json_each({ids}) WHERE value = matches.id)")
    };
    let offset = request["offset"].as_u64().unwrap_or(0);
    let period = offset + request["limit"].as_u64().unwrap_or(1_000_000);

    let includes = request["include"].as_object().into_iter().flatten();
    let members = joined(includes, ", ", |(path, include)| {
        let item = format!("json_object({})", item("other", &include["fields"]));
        let select = if field(path).kind == Type::List {
            format!(
                "SELECT json_group_array(json(item)) FROM (SELECT {item} AS item \
                 FROM json_each(own.\"{path}\") AS element \
                 JOIN product AS other ON other.id = element.value ORDER BY element.key)"
            )
        } else {
            format!("SELECT {item} FROM product AS other WHERE other.id = own.\"{path} key\"")
        };
        format!("'{path}', json(({select}))")
    });
    format!(
        "SELECT json_group_array(json_object('rank', rank, \
         'is_returned', (position - 1) % {period} >= {offset}, \
         'item', json_object({}, 'included', json_object({members}))))\n\
         FROM (SELECT *, dense_rank() OVER sorted AS rank, row_number() OVER sorted AS position \
         FROM matches WINDOW sorted AS (ORDER BY {order}) ORDER BY position) AS own",
        item("own", &request["fields"])
    )
}

/// The arguments of `json_object` for an item.
fn item(table: &str, fields: &Value) -> String {
    let fields = joined(strings(fields), ", ", |key| {
        format!("'{key}', {table}.\"{key}\"")
    });
    format!("'id', {table}.id, 'fields', json_object({fields})")
}

/// Selects the groups. The inner query has a column for each term of the aggregate's `order`.
fn groups(aggregate: &Value) -> String {
    let keys: Vec<_> = strings(&aggregate["group_by"]).map(field).collect();
    let mut source = "matches".to_owned();
    let mut columns = vec!["count(*) AS \"count()\"".to_owned()];
    for Field { path, kind, .. } in &keys {
        if *kind == Type::List {
            source = format!(
                "(SELECT DISTINCT matches.*, value AS element FROM matches, json_each(\"{path}\"))"
            );
            columns.push(format!("element AS \"by {path}\""));
        } else {
            columns.push(format!("\"{path} key\" AS \"by {path}\""));
        }
    }
    let key = joined(&keys, ", ", |it| {
        format!(
            "'{}', {}",
            it.path,
            spellings(it, &format!("by {}", it.path))
        )
    });
    let mut members = vec![format!("'key', json_object({key}), 'count', \"count()\"")];
    for function in ["sum", "avg", "min", "max"] {
        if !aggregate[function].is_null() {
            let values = joined(strings(&aggregate[function]), ", ", |path| {
                let value = aggregated(function, field(path), &mut columns);
                format!("'{path}', {value}")
            });
            members.push(format!("'{function}', json_object({values})"));
        }
    }

    let by_key: Vec<_> = keys
        .iter()
        .map(|it| format!("\"by {}\"", it.path))
        .collect();
    let order = strings(&aggregate["order"]).map(|term| {
        let prefix = if term.contains('(') { "" } else { "by " };
        format!(
            "\"{prefix}{}\"{}",
            term.trim_start_matches('-'),
            direction(term)
        )
    });
    let order: Vec<_> = order.chain(by_key.iter().cloned()).collect();
    let grouping = if keys.is_empty() {
        String::new()
    } else {
        format!(
            "GROUP BY {} ORDER BY {}",
            by_key.join(", "),
            order.join(", ")
        )
    };
    format!(
        "SELECT json_group_array(json_object({}))\n\
         FROM (SELECT {} FROM {source} {grouping} LIMIT {}) AS bucket",
        members.join(", "),
        columns.join(", "),
        aggregate["limit"].as_i64().unwrap_or(-1)
    )
}

/// Adds the columns for a function of a field, and returns the expression for its result.
fn aggregated(function: &str, field: &Field, columns: &mut Vec<String>) -> String {
    let path = field.path;
    let name = format!("{function}({path})");
    if matches!(function, "min" | "max") {
        columns.push(format!("{function}(\"{path} key\") AS \"{name}\""));
        return spellings(field, &name);
    }
    let digits = digits(&format!("\"{path}\""));
    let sum = format!("coalesce(decimal_sum({digits}), '0')");
    let sort_key = if function == "sum" {
        number_key(&sum)
    } else {
        format!("round(avg({digits}), 9)")
    };
    columns.push(format!(
        "{sort_key} AS \"{name}\", {sum} AS \"{name} sum\", count({digits}) AS \"{name} count\""
    ));
    format!("json_array(\"{name} sum\", \"{name} count\")")
}

/// An array with each stored JSON of the value whose key is in this column of a group.
fn spellings(field: &Field, column: &str) -> String {
    let path = field.path;
    if field.kind == Type::List {
        return format!("json_array(json_quote(bucket.\"{column}\") || '')");
    }
    format!(
        "json(iif(bucket.\"{column}\" IS NULL, '[\"null\"]', \
         (SELECT json_group_array(DISTINCT \"{path}\") FROM matches \
         WHERE \"{path} key\" = bucket.\"{column}\")))"
    )
}

fn direction(term: &str) -> &'static str {
    if term.starts_with('-') { " DESC" } else { "" }
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn strings(array: &Value) -> impl Iterator<Item = &str> {
    elements(array).map(|element| element.as_str().unwrap())
}

fn joined<T>(
    items: impl IntoIterator<Item = T>,
    separator: &str,
    text: impl FnMut(T) -> String,
) -> String {
    items
        .into_iter()
        .map(text)
        .collect::<Vec<_>>()
        .join(separator)
}
