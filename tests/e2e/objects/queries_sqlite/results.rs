//! Compares the pages of the host with the result of SQLite. Numbers are compared by their text.
//!
//! The host may choose among objects that tie in the order, and among the stored spellings of one
//! decimal or instant. So SQLite returns:
//!
//! - for a count, the number;
//! - for objects, all matches, each with its `item`, its `rank` in the order, and whether a page
//!   has its position (`is_returned`);
//! - for an aggregate, the groups. A key, minimum or maximum is the list of its spellings, and a
//!   sum or average is the sum and the number of its values.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use super::fields::{Type, field};

/// An average has 34 significant digits, like this number.
const SMALLEST_FULL_AVERAGE: u128 = 10_u128.pow(33);

type Members<'a> = BTreeMap<String, &'a RawValue>;

/// Returns whether the result has any object, or else describes the first difference.
pub(super) fn compare(request: &Value, pages: &[String], expected: &Value) -> Result<bool, String> {
    let pages: Vec<_> = pages.iter().map(|page| members(page)).collect();
    if pages.iter().any(|page| page.contains_key("code")) {
        return Err("the host has refused the request".to_owned());
    }
    if request["count"] == true {
        same("the count", pages[0]["count"].get(), &expected.to_string())?;
        return Ok(expected != 0);
    }
    let expected = expected.as_array().unwrap();
    if request["aggregate"].is_null() {
        return compare_items(request, &pages, expected);
    }
    let groups = objects(pages[0]["groups"]);
    same("the number of groups", &groups.len(), &expected.len())?;
    for (position, (group, expected)) in groups.iter().zip(expected).enumerate() {
        compare_group(group, expected).map_err(|fault| format!("group {position}: {fault}"))?;
    }
    Ok(expected.iter().any(|group| group["count"] != 0))
}

fn compare_items(request: &Value, pages: &[Members], matches: &[Value]) -> Result<bool, String> {
    let limit = request["limit"]
        .as_u64()
        .map_or(usize::MAX, |it| it as usize);
    let mut seen = BTreeSet::new();
    let mut ranks = Vec::new();
    for (number, page) in (1..).zip(pages) {
        let items = objects(page["items"]);
        if items.len() > limit || (number < pages.len() && items.len() < limit) {
            return Err(format!("page {number} has {} items", items.len()));
        }
        for found in &items {
            let mut found_item = item(found);
            found_item["included"] = included(found);
            let id = found_item["id"].as_str().unwrap().to_owned();
            let row = matches.iter().find(|row| row["item"]["id"] == id);
            let row = row.ok_or_else(|| format!("{id} does not match"))?;
            same(&id, &found_item, &without_null_fields(&row["item"]))?;
            ranks.push(&row["rank"]);
            if !seen.insert(id) {
                return Err(format!("{} is returned twice", found_item["id"]));
            }
        }
    }
    let returned = matches.iter().filter(|row| row["is_returned"] == 1);
    let expected: Vec<_> = returned.map(|row| &row["rank"]).collect();
    same("the order of the ranks", &json!(ranks), &json!(expected))?;
    Ok(!ranks.is_empty())
}

/// An item in the form that SQLite returns. A field that is `null` counts as missing.
fn item(found: &Members) -> Value {
    let fields = members(found["fields"].get()).into_iter();
    let fields: Map<_, _> = fields.map(|(key, json)| (key, json.get().into())).collect();
    let id: Value = serde_json::from_str(found["id"].get()).unwrap();
    without_null_fields(&json!({ "id": id, "fields": fields }))
}

fn included(found: &Members) -> Value {
    let included = members(found.get("included").map_or("{}", |json| json.get()));
    let convert = |json: &RawValue| match json.get().as_bytes()[0] {
        b'[' => objects(json).iter().map(item).collect(),
        b'{' => item(&members(json.get())),
        _ => serde_json::from_str(json.get()).unwrap(),
    };
    let included = included.into_iter();
    included.map(|(path, json)| (path, convert(json))).collect()
}

fn without_null_fields(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(without_null_fields).collect(),
        Value::Object(members) => {
            let kept = members.iter().filter(|(_, value)| *value != "null");
            kept.map(|(key, value)| (key.clone(), without_null_fields(value)))
                .collect()
        }
        other => other.clone(),
    }
}

fn compare_group(group: &Members, expected: &Value) -> Result<(), String> {
    same_names(group, expected)?;
    same(
        "count",
        group["count"].get(),
        &expected["count"].to_string(),
    )?;
    for (function, values) in group.iter().filter(|(name, _)| *name != "count") {
        let values = members(values.get());
        same_names(&values, &expected[function])?;
        for (path, found) in values {
            let expected = &expected[function][&path];
            let accepted = match function.as_str() {
                "sum" => json!([quotient(&path, &expected[0], 1)]),
                "avg" => json!([quotient(&path, &expected[0], expected[1].as_u64().unwrap())]),
                _ => expected.clone(),
            };
            if !accepted.as_array().unwrap().contains(&found.get().into()) {
                return Err(format!(
                    "{function} of {path} is {found}, not one of {accepted}"
                ));
            }
        }
    }
    Ok(())
}

/// The JSON of `sum` divided by `divisor`, as the host returns it for the field with this path.
/// The values of the test have so few digits that no quotient is a tie in rounding.
fn quotient(path: &str, sum: &Value, divisor: u64) -> String {
    if divisor == 0 {
        return "null".to_owned();
    }
    let sum = sum.as_str().unwrap();
    let (whole, fraction) = sum.split_once('.').unwrap_or((sum, ""));
    let scaled: i128 = format!("{whole}{fraction}").parse().unwrap();
    let (dividend, divisor) = (scaled.unsigned_abs(), u128::from(divisor));

    let (mut digits, mut rest, mut scale) =
        (dividend / divisor, dividend % divisor, fraction.len());
    while rest != 0 && digits < SMALLEST_FULL_AVERAGE {
        digits = digits * 10 + rest * 10 / divisor;
        rest = rest * 10 % divisor;
        scale += 1;
    }
    digits += u128::from(2 * rest >= divisor);

    let digits = format!("{digits:0width$}", width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    let sign = if scaled < 0 { "-" } else { "" };
    let number = format!("{sign}{whole}.{}", fraction.trim_end_matches('0'));
    let number = number.trim_end_matches('.');
    if field(path).kind == Type::Decimal {
        json!(number).to_string()
    } else {
        number.to_owned()
    }
}

fn same_names(found: &Members, expected: &Value) -> Result<(), String> {
    let found: BTreeSet<_> = found.keys().collect();
    let expected: BTreeSet<_> = expected.as_object().unwrap().keys().collect();
    same("the set of members", &json!(found), &json!(expected))
}

fn same<T>(what: &str, found: &T, expected: &T) -> Result<(), String>
where
    T: PartialEq + std::fmt::Display + ?Sized,
{
    if found == expected {
        Ok(())
    } else {
        Err(format!("{what} is {found}, not {expected}"))
    }
}

fn members(json: &str) -> Members<'_> {
    serde_json::from_str(json).unwrap()
}

fn objects(array: &RawValue) -> Vec<Members<'_>> {
    serde_json::from_str(array.get()).unwrap()
}
