//! Reads the conditions and the order of a query, and finds the index that has its objects in one
//! range. Without such an index, the query is a scan.

use std::collections::BTreeSet;

use super::definition::{IndexField, check_fields, is_time_field};
use super::time::IndexTime;
use crate::catalog::Index;
use crate::error::{Code, Problem};
use crate::limits::{FIELD_KEY_BYTES_MAX, INDEX_TEXT_BYTES_MAX};
use crate::scalar::Scalar;
use crate::wire::{Condition, ConditionOperator};

/// The operators of conditions. One that begins with another one comes first.
const OPERATORS: [(&str, ConditionOperator); 7] = [
    ("!=", ConditionOperator::NotEqual),
    ("<=", ConditionOperator::AtMost),
    (">=", ConditionOperator::AtLeast),
    ("^=", ConditionOperator::Prefix),
    ("<", ConditionOperator::Less),
    (">", ConditionOperator::Greater),
    ("=", ConditionOperator::Equal),
];

/// How a query reads an index.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct IndexChoice {
    /// The index.
    pub(super) index: Index,
    /// From its end to its beginning.
    pub(super) is_reversed: bool,
    /// The class does not have the index.
    pub(super) is_scan: bool,
}

/// Reads a condition, such as `status=open`, `due<5` or `name^=Al`.
///
/// # Errors
/// `invalid` without an operator, or for a value that is longer than indexes compare.
pub fn parse_condition(text: &str) -> Result<Condition, Problem> {
    // `!` is only an operator before `=`, so the key of a field can have it.
    let found = text.find(['=', '<', '>', '^']).and_then(|at| {
        let is_negated = text[at..].starts_with('=') && text[..at].ends_with('!');
        let (field, rest) = text.split_at(at - usize::from(is_negated));
        OPERATORS
            .into_iter()
            .find_map(|(symbol, operator)| Some((field, operator, rest.strip_prefix(symbol)?)))
    });
    let Some((field, operator, value)) =
        found.filter(|(field, _, value)| is_unambiguous(field, value))
    else {
        let symbols = OPERATORS.map(|(symbol, _)| symbol).join(" ");
        let shown: String = text.chars().take(64).collect();
        let hint = format!(
            "write a field, one of {symbols}, and one value without spaces around it, as in status=open; \
             any text can be written as a JSON string, as in name=\" <a>\""
        );
        return Err(
            Problem::new(Code::Invalid, format!("{shown:?} is not a condition")).hint(hint),
        );
    };
    if field.len() > FIELD_KEY_BYTES_MAX {
        let detail = format!(
            "a condition for a field of {} bytes; {FIELD_KEY_BYTES_MAX} are allowed",
            field.len()
        );
        return Err(Problem::new(Code::Invalid, detail));
    }
    if value.len() > INDEX_TEXT_BYTES_MAX {
        let detail = format!(
            "the condition for {field} has a value of {} bytes; {INDEX_TEXT_BYTES_MAX} are allowed",
            value.len()
        );
        return Err(Problem::new(Code::Invalid, detail));
    }
    // A prefix is always a text, so the condition has it without quotes.
    let value = match Scalar::of_field(value.as_bytes(), "") {
        Scalar::Text(text) if operator == ConditionOperator::Prefix => text.into_owned(),
        _ => value.to_owned(),
    };
    Ok(Condition {
        field: field.to_owned(),
        operator: operator as i32,
        value,
        is_time: false,
    })
}

/// Whether a condition can only mean what it is read as. Otherwise it may be in the syntax of
/// another query language, such as `a <> 'b'`, `a~=b`, `a=[1,2]` or `a=1 and b=2`, and would find
/// other objects than its author meant.
fn is_unambiguous(field: &str, value: &str) -> bool {
    const SYMBOLS: [char; 3] = ['=', '<', '>'];
    let is_plain_field = field == field.trim() && !field.ends_with(['!', '~', '*', '$', '|', ':']);
    let is_plain_value = match Scalar::of_field(value.as_bytes(), "") {
        Scalar::Null => value == "null",
        Scalar::Text(text) if text == value => {
            let has_second_condition = value
                .split_once([' ', '&', '|', ','])
                .is_some_and(|(_, rest)| rest.contains(SYMBOLS));
            !value.starts_with(SYMBOLS)
                && !value.starts_with(['"', '\'', '~'])
                && !has_second_condition
        }
        _ => true,
    };
    is_plain_field && is_plain_value && value == value.trim()
}

/// Makes a condition compare times, if the `indexes` of the class declare times for its field.
///
/// # Errors
/// `invalid` for a prefix of a time, and for a value that is neither a time nor `null`.
pub(super) fn with_declared_type(
    condition: Condition,
    indexes: &[Index],
) -> Result<Condition, Problem> {
    let Condition { field, value, .. } = &condition;
    if !is_time_field(indexes, field) {
        return Ok(condition);
    }
    if condition.operator() == ConditionOperator::Prefix {
        let hint = format!("use a range, as in {field}>=2026-12-01 and {field}<2027-01-01");
        return Err(
            impossible(format!("{field} has times, and ^= only compares texts")).hint(hint),
        );
    }
    let is_time = matches!(Scalar::of_field(value.as_bytes(), ""), Scalar::Text(text) if IndexTime::parse(&text).is_some());
    if !is_time && value != "null" {
        return Err(
            impossible(format!("{field} has times, and {value:?} is not a time"))
                .hint("write 2026-12-24 or 2026-12-24T18:00:00+01:00; in a URL, + is %2B"),
        );
    }
    Ok(Condition {
        is_time: true,
        ..condition
    })
}

/// Reads the order of a query, such as `-due,name`.
pub(super) fn parse_order(text: &str) -> Vec<IndexField<'_>> {
    text.split(',')
        .filter(|field| !field.is_empty())
        .map(IndexField::parse)
        .collect()
}

/// Finds an index that has the objects of a query in one range, in the order of the query. Without
/// an `order`, the objects are ordered by the field that has a range, and then like the index. If
/// the class has no such index, returns the one that it would need, for a scan.
///
/// # Errors
/// `invalid` if no index can have them.
pub(super) fn choose_index(
    indexes: &[Index],
    conditions: &[Condition],
    order: &[IndexField<'_>],
) -> Result<IndexChoice, Problem> {
    let (equal, ranged): (Vec<&Condition>, Vec<&Condition>) = conditions
        .iter()
        .partition(|condition| condition.operator() == ConditionOperator::Equal);
    let equal: Vec<&str> = equal
        .into_iter()
        .map(|condition| condition.field.as_str())
        .collect();
    let ranged: BTreeSet<&str> = ranged
        .into_iter()
        .map(|condition| condition.field.as_str())
        .collect();
    for (position, field) in equal.iter().enumerate() {
        if equal[..position].contains(field) || ranged.contains(field) {
            return Err(impossible(format!(
                "{field} has a condition with = and another one"
            )));
        }
    }
    if ranged.len() > 1 {
        let fields = ranged.into_iter().collect::<Vec<_>>().join(" and ");
        return Err(impossible(format!(
            "{fields} have ranges; a query can have ranges of one field"
        )));
    }
    // A field with a single value does not order the objects.
    let mut order: Vec<IndexField<'_>> = order
        .iter()
        .copied()
        .filter(|field| !equal.contains(&field.path))
        .collect();
    if let Some(&path) = ranged.first() {
        match order.first() {
            None => order.push(IndexField {
                path,
                is_descending: false,
                is_time: false,
            }),
            Some(first) if first.path == path => {}
            Some(_) => {
                return Err(impossible(format!(
                    "{path} has a range, so the order must begin with it"
                )));
            }
        }
    }
    for index in indexes {
        if let Some(is_reversed) = is_reversed(index, &equal, &order) {
            return Ok(IndexChoice {
                index: index.clone(),
                is_reversed,
                is_scan: false,
            });
        }
    }
    Ok(IndexChoice {
        index: needed_index(indexes, &equal, &order)?,
        is_reversed: false,
        is_scan: true,
    })
}

/// The index that fits a query. It has no name, and no fields if the query has neither conditions
/// nor an order.
///
/// # Errors
/// `invalid` if a manifest cannot declare it. So a query that works as a scan also works when the
/// class has grown.
fn needed_index(
    indexes: &[Index],
    equal: &[&str],
    order: &[IndexField<'_>],
) -> Result<Index, Problem> {
    let equal = equal.iter().map(|path| IndexField {
        path,
        is_descending: false,
        is_time: false,
    });
    let mut index = Index::default();
    for IndexField {
        path,
        is_descending,
        ..
    } in equal.chain(order.iter().copied())
    {
        if path.starts_with('-') {
            return Err(impossible(format!(
                "no index can serve this query: the field {path:?} begins with -"
            )));
        }
        index
            .fields
            .push(format!("{}{path}", if is_descending { "-" } else { "" }));
        if is_time_field(indexes, path) {
            index.times.push(path.to_owned());
        }
    }
    if !index.fields.is_empty() {
        check_fields(&index.fields)
            .map_err(|error| impossible(format!("no index can serve this query: {error}")))?;
    }
    Ok(index)
}

/// Whether a query reads the index from its end; `None` if the index does not fit.
fn is_reversed(index: &Index, equal: &[&str], order: &[IndexField<'_>]) -> Option<bool> {
    let fields: Vec<IndexField<'_>> = index.parsed_fields().collect();
    let (first, rest) = fields.split_at_checked(equal.len())?;
    let sorted = rest.get(..order.len())?;
    let is_reversed = sorted
        .iter()
        .zip(order)
        .any(|(own, wanted)| own.is_descending != wanted.is_descending);
    let is_sorted = sorted.iter().zip(order).all(|(own, wanted)| {
        own.path == wanted.path && (own.is_descending != wanted.is_descending) == is_reversed
    });
    let fits = is_sorted && first.iter().all(|field| equal.contains(&field.path));
    fits.then_some(is_reversed)
}

fn impossible(detail: String) -> Problem {
    Problem::new(Code::Invalid, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn condition_has_field_operator_and_value() {
        for (text, field, operator, value) in [
            ("status=open", "status", ConditionOperator::Equal, "open"),
            ("a#/b<=1", "a#/b", ConditionOperator::AtMost, "1"),
            ("due>=", "due", ConditionOperator::AtLeast, ""),
            ("name^=a=b", "name", ConditionOperator::Prefix, "a=b"),
            ("due!=1", "due", ConditionOperator::NotEqual, "1"),
            ("a!b=\"<\"", "a!b", ConditionOperator::Equal, "\"<\""),
            ("name^=\"A \"", "name", ConditionOperator::Prefix, "A "),
            ("name=Ann Lee", "name", ConditionOperator::Equal, "Ann Lee"),
            ("due>1", "due", ConditionOperator::Greater, "1"),
        ] {
            let expected = Condition {
                field: field.into(),
                operator: operator as i32,
                value: value.into(),
                is_time: false,
            };
            assert_eq!(parse_condition(text), Ok(expected));
        }
        for text in [
            "",
            "status",
            "status^open",
            "a^<b",
            "a<>b",
            "a==b",
            "a=>1",
            "a!==b",
            "a = b",
            "a= 1",
            "a~=b",
            "a=~b",
            "a='b'",
            "a=[1]",
            "a={}",
            "a=1 and b=2",
            "a=1&b=2",
            "a=\"b",
        ] {
            assert!(parse_condition(text).is_err(), "{text}");
        }
    }

    #[test]
    fn parts_of_a_condition_are_limited() {
        assert!(parse_condition(&format!("{}=a", "x".repeat(FIELD_KEY_BYTES_MAX))).is_ok());
        let long = parse_condition(&format!("{}=a", "x".repeat(FIELD_KEY_BYTES_MAX + 1)));
        assert!(
            long.unwrap_err()
                .detail
                .contains("257 bytes; 256 are allowed")
        );
        let condition = |bytes| parse_condition(&format!("a={}", "x".repeat(bytes)));
        assert!(condition(INDEX_TEXT_BYTES_MAX).is_ok());
        assert!(
            condition(INDEX_TEXT_BYTES_MAX + 1)
                .unwrap_err()
                .detail
                .contains("257 bytes; 256 are allowed")
        );
    }

    /// The name of the index for a query, with a `-` if it is read from its end; the fields of a
    /// scan; or the problem.
    fn choose(conditions: &[&str], order: &str) -> String {
        let index = |name: &str, fields: &[&str]| Index {
            name: name.into(),
            fields: fields.iter().copied().map(str::to_owned).collect(),
            times: Vec::new(),
        };
        let indexes = [
            index("status", &["status", "due", "-size"]),
            index("owner", &["owner", "status"]),
            index("due", &["-due"]),
        ];
        let conditions: Vec<_> = conditions
            .iter()
            .map(|text| parse_condition(text).unwrap())
            .collect();
        match choose_index(&indexes, &conditions, &parse_order(order)) {
            Ok(IndexChoice {
                index,
                is_scan: true,
                ..
            }) => format!("scan [{}]", index.fields.join(" ")),
            Ok(IndexChoice {
                index, is_reversed, ..
            }) => {
                format!("{}{}", if is_reversed { "-" } else { "" }, index.name)
            }
            Err(problem) => format!("{} {}", problem.detail, problem.hint),
        }
    }

    #[test]
    fn index_has_the_conditions_first_and_then_the_order() {
        for (conditions, order, chosen) in [
            (&["status=open"][..], "", "status"),
            (&["status=open"], "due", "status"),
            (&["status=open"], "-due", "-status"),
            (&["status=open"], "-due,size", "-status"),
            (&["status=open"], "status,due,-size", "status"),
            (&["status=open", "due>1", "due<=5"], "", "status"),
            (&["status=open", "due>1"], "-due", "-status"),
            (&["status=open", "owner=al"], "", "owner"),
            (&["status^=o"], "", "status"),
            (&[], "due", "-due"),
            (&["due>1"], "", "-due"),
            (&[], "-due", "due"),
            (&[], "", "status"),
        ] {
            assert_eq!(choose(conditions, order), chosen, "{conditions:?} {order}");
        }
    }

    #[test]
    fn query_without_an_index_is_a_scan() {
        assert_eq!(choose(&["size=1"], ""), "scan [size]");
        assert_eq!(choose(&["owner=al", "due<5"], ""), "scan [owner due]");
        assert_eq!(
            choose(&["status=open"], "due,size"),
            "scan [status due size]"
        );
        assert_eq!(choose(&[], "size,-due"), "scan [size -due]");
    }

    #[test]
    fn scan_needs_fields_that_an_index_can_have() {
        assert_eq!(choose(&["a=1", "b=1"], "c,d"), "scan [a b c d]");
        for (conditions, order, error) in [
            (&["a=1", "b=1"][..], "c,d,e", "it has 5 fields"),
            (&["-a=1"], "", "begins with -"),
            (&["a#b=1"], "", "begins with a slash"),
            (&[], "a,-a", "twice"),
        ] {
            let problem = choose(conditions, order);
            assert!(
                problem.starts_with("no index can serve") && problem.contains(error),
                "{problem}"
            );
        }
    }

    #[test]
    fn query_without_a_single_range_is_rejected() {
        assert!(choose(&["a=1", "a=2"], "").contains("a has a condition with = and another one"));
        assert!(choose(&["a>1", "a=2"], "").contains("and another one"));
        assert!(choose(&["a>1", "b>2"], "").contains("a and b have ranges"));
        assert!(choose(&["a>1"], "b").contains("the order must begin with it"));
    }
}
