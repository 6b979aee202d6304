//! Reads the conditions and the order of a query, and finds the index that has its objects in one
//! range. Without such an index, the query is a scan.

use std::collections::BTreeSet;

use serde::de::IgnoredAny;

use super::definition::{IndexField, check_fields, is_time_field};
use super::time::IndexTime;
use crate::catalog::Index;
use crate::error::{Code, Problem};
use crate::limits::{FIELD_KEY_BYTES_MAX, INDEX_TEXT_BYTES_MAX, INDEX_VALUE_BYTES_MAX};
use crate::scalar::Scalar;
use crate::wire::{Condition, ConditionOperator};

/// The operators of conditions. One that begins with another one comes first.
const OPERATORS: [(&str, ConditionOperator); 9] = [
    ("~=", ConditionOperator::Search),
    ("@=", ConditionOperator::Has),
    ("!=", ConditionOperator::NotEqual),
    ("<=", ConditionOperator::AtMost),
    (">=", ConditionOperator::AtLeast),
    ("^=", ConditionOperator::Prefix),
    ("<", ConditionOperator::Less),
    (">", ConditionOperator::Greater),
    ("=", ConditionOperator::Equal),
];

/// Digits in the exponent of a condition's number. Indexes keep exponents in 32 bits.
const EXPONENT_DIGITS_MAX: usize = 9;
/// Length of a condition's value as JSON, where an escape takes up to 6 bytes for one.
const VALUE_JSON_BYTES_MAX: usize = 8 * INDEX_VALUE_BYTES_MAX;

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

impl Condition {
    /// A condition that compares a field with a value in JSON.
    ///
    /// # Errors
    /// `invalid` unless the value is one that indexes compare exactly with this operator.
    pub fn from_json(
        field: &str,
        operator: ConditionOperator,
        json: &str,
    ) -> Result<Self, Problem> {
        let condition = checked_condition(field, operator, json)?;
        let is_text = matches!(Scalar::of_field(json.as_bytes(), ""), Scalar::Text(_));
        let fault = if serde_json::from_str::<IgnoredAny>(json).is_err() {
            "a value that is not JSON; a string needs quotes"
        } else if operator == ConditionOperator::Prefix && !is_text {
            "a prefix that is not a string"
        } else if operator == ConditionOperator::Search && !is_text {
            "words that are not a text"
        } else {
            return Ok(condition);
        };
        Err(impossible(format!("the condition for {field} has {fault}")))
    }

    /// The value that the field is compared with.
    pub fn scalar(&self) -> Scalar<'_> {
        if self.operator().takes_text() {
            Scalar::Text(self.value.as_str().into())
        } else {
            Scalar::of_field(self.value.as_bytes(), "")
        }
    }

    /// Whether it searches for words.
    pub fn is_search(&self) -> bool {
        self.operator() == ConditionOperator::Search
    }

    /// The error of a condition that compares a whole list. `subject` names the list.
    pub fn compares_list(&self, subject: &str) -> Problem {
        impossible(format!(
            "{subject} is a list, which cannot be compared with one value"
        ))
        .hint(format!(
            "look for an element with `has`; in a URL or a command, write {}@=VALUE",
            self.field
        ))
    }
}

/// Reads a condition of a URL, such as `status=open`, `due<5`, `name^=Al` or `members@=ann`.
///
/// # Errors
/// `invalid` without an operator, or for a value that is longer than indexes compare.
pub fn parse_condition(text: &str) -> Result<Condition, Problem> {
    // `!`, `@` and `~` are only operators before `=`, so the key of a field can have them.
    let found = text.find(['=', '<', '>', '^']).and_then(|at| {
        let begins_earlier = text[at..].starts_with('=') && text[..at].ends_with(['!', '@', '~']);
        let (field, rest) = text.split_at(at - usize::from(begins_earlier));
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
    checked_condition(field, operator, value)
}

/// A condition within the limits. `value` is written like that of a field.
fn checked_condition(
    field: &str,
    operator: ConditionOperator,
    value: &str,
) -> Result<Condition, Problem> {
    if field.len() > FIELD_KEY_BYTES_MAX {
        let detail = format!(
            "a condition for a field of {} bytes; {FIELD_KEY_BYTES_MAX} are allowed",
            field.len()
        );
        return Err(Problem::new(Code::Invalid, detail));
    }

    let scalar = Scalar::of_field(value.as_bytes(), "");
    let bytes_max = match operator {
        ConditionOperator::Search => INDEX_TEXT_BYTES_MAX,
        _ => INDEX_VALUE_BYTES_MAX,
    };
    check_value(value, &scalar, bytes_max).map_err(|fault| {
        let problem = impossible(format!("the condition for {field} has {fault}"));
        match operator {
            ConditionOperator::Search => {
                problem.hint("search for the first 64 characters of a string")
            }
            _ => problem,
        }
    })?;

    let value = match scalar {
        Scalar::Text(text) if operator.takes_text() => text.into_owned(),
        _ => value.to_owned(),
    };
    Ok(Condition {
        field: field.to_owned(),
        operator: operator as i32,
        value,
        is_time: false,
    })
}

/// Checks that indexes compare all stored values exactly with this one.
fn check_value(written: &str, scalar: &Scalar<'_>, bytes_max: usize) -> Result<(), String> {
    let bytes = match scalar {
        Scalar::Text(text) if written.len() <= VALUE_JSON_BYTES_MAX => text.len(),
        _ => written.len(),
    };
    let exponent_digits = |number: &str| {
        let (_, exponent) = number.split_once(['e', 'E']).unwrap_or_default();
        exponent.trim_start_matches(['+', '-', '0']).len()
    };
    match scalar {
        Scalar::List(_) | Scalar::Record => Err(
            "a list or a record; compare one member, or look for one element with `has`".to_owned(),
        ),
        Scalar::Null if written.trim() != "null" => Err("a string that is not Unicode".to_owned()),
        Scalar::Number(number) if exponent_digits(number) > EXPONENT_DIGITS_MAX => Err(format!(
            "an exponent of more than {EXPONENT_DIGITS_MAX} digits"
        )),
        _ if bytes > bytes_max => Err(format!("a value of {bytes} bytes; {bytes_max} are allowed")),
        _ => Ok(()),
    }
}

/// Whether a condition can only mean what it is read as. Otherwise it may be in the syntax of
/// another query language, such as `a <> 'b'`, `a*=b`, `a@>b` or `a=1 and b=2`, and would find
/// other objects than its author meant.
fn is_unambiguous(field: &str, value: &str) -> bool {
    const SYMBOLS: [char; 3] = ['=', '<', '>'];
    let is_plain_field =
        field == field.trim() && !field.ends_with(['!', '@', '~', '*', '$', '|', ':']);
    let is_plain_value = match Scalar::of_field(value.as_bytes(), "") {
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

/// Makes a condition compare times.
///
/// # Errors
/// `invalid` for a prefix of a time, and for a value that is neither a time nor `null`.
pub(super) fn comparing_times(condition: Condition) -> Result<Condition, Problem> {
    let Condition { field, value, .. } = &condition;
    if condition.operator().takes_text() {
        let hint = format!("use a range, as in {field}>=2026-12-01 and {field}<2027-01-01");
        return Err(impossible(format!(
            "{field} has times, and this operator only compares texts"
        ))
        .hint(hint));
    }
    let is_time = matches!(Scalar::of_field(value.as_bytes(), ""), Scalar::Text(text) if IndexTime::parse_extended(&text).is_some());
    if !is_time && value != "null" {
        let value = value.trim_matches('"');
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

/// Checks that an index without rules compares all stored values exactly with that of a condition.
///
/// # Errors
/// `invalid`
pub(super) fn check_without_rules(condition: &Condition) -> Result<(), Problem> {
    let fault = match condition.scalar() {
        Scalar::Text(text) if condition.is_time && IndexTime::parse_or_utc(&text).is_none() => {
            "a time that is not in the form of RFC 3339".to_owned()
        }
        Scalar::Text(text) if text.len() <= INDEX_TEXT_BYTES_MAX => return Ok(()),
        _ if condition.value.len() <= INDEX_TEXT_BYTES_MAX => return Ok(()),
        _ => format!("a value of more than {INDEX_TEXT_BYTES_MAX} bytes"),
    };
    let field = &condition.field;
    let detail = format!(
        "the condition for {field} has {fault}, which an index of an earlier release cannot compare"
    );
    Err(impossible(detail).hint("run `oprc cluster finalize`, and deploy the class again"))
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
    let is_has = |condition: &&Condition| condition.operator() == ConditionOperator::Has;
    if conditions.iter().filter(is_has).count() > 1 {
        return Err(
            impossible("a query can have one condition with `has`".to_owned())
                .hint("return the other list with each object, and check it there"),
        );
    }
    let (equal, ranged): (Vec<&Condition>, Vec<&Condition>) = conditions
        .iter()
        .partition(|condition| condition.operator().selects_one_value());
    let equal: Vec<IndexField<'_>> = equal
        .into_iter()
        .map(|condition| IndexField {
            is_words: condition.is_search(),
            ..IndexField::ascending(&condition.field)
        })
        .collect();
    let ranged: BTreeSet<&str> = ranged
        .into_iter()
        .map(|condition| condition.field.as_str())
        .collect();
    for (position, IndexField { path, .. }) in equal.iter().enumerate() {
        if equal[..position].iter().any(|it| it.path == *path) || ranged.contains(path) {
            return Err(impossible(format!(
                "{path} has a condition with =, `has` or `search`, and another one"
            ))
            .hint("give the field one such condition; one search can have several words"));
        }
    }
    if let Some(searched) = equal.iter().find(|it| it.is_words && is_in(order, it.path)) {
        let path = searched.path;
        return Err(impossible(format!(
            "{path} is searched, so it cannot order the objects"
        ))
        .hint("store a copy of the text in another field of the index, and order by that"));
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
        .filter(|field| !is_in(&equal, field.path))
        .collect();
    if let Some(&path) = ranged.first() {
        match order.first() {
            None => order.push(IndexField::ascending(path)),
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
    equal: &[IndexField<'_>],
    order: &[IndexField<'_>],
) -> Result<Index, Problem> {
    let mut index = Index::default();
    for IndexField {
        path,
        is_descending,
        is_words,
        ..
    } in equal.iter().chain(order).copied()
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
        if is_words {
            index.words.push(path.to_owned());
        }
    }
    if !index.fields.is_empty() {
        check_fields(&index.fields)
            .map_err(|error| impossible(format!("no index can serve this query: {error}")))?;
    }
    Ok(index)
}

/// Whether a query reads the index from its end; `None` if the index does not fit.
fn is_reversed(index: &Index, equal: &[IndexField<'_>], order: &[IndexField<'_>]) -> Option<bool> {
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
    let is_selected = |own: &IndexField<'_>| {
        let mut equal = equal.iter();
        equal.any(|wanted| (wanted.path, wanted.is_words) == (own.path, own.is_words))
    };
    let fits = is_sorted && first.iter().all(is_selected) && !sorted.iter().any(|it| it.is_words);
    fits.then_some(is_reversed)
}

fn is_in(fields: &[IndexField<'_>], path: &str) -> bool {
    fields.iter().any(|field| field.path == path)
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
            ("a@b@=c@d", "a@b", ConditionOperator::Has, "c@d"),
            ("due>1", "due", ConditionOperator::Greater, "1"),
            ("name~=ben le", "name", ConditionOperator::Search, "ben le"),
            ("name~=\"a=b \"", "name", ConditionOperator::Search, "a=b "),
            ("name~=12", "name", ConditionOperator::Search, "12"),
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
            "a*=b",
            "a=~b",
            "a='b'",
            "a=[1]",
            "a={}",
            "a@>b",
            "a=1e1000000000",
            "a=1 and b=2",
            "a=1&b=2",
            "a=\"b",
        ] {
            assert!(parse_condition(text).is_err(), "{text}");
        }
    }

    #[test]
    fn value_of_a_condition_is_one_json_scalar() {
        let equal = |json: &str| Condition::from_json("a", ConditionOperator::Equal, json);
        assert_eq!(
            equal("\"null\"").unwrap().scalar(),
            Scalar::Text("null".into())
        );
        assert!(equal(&format!("\"{}\"", "\\u0000".repeat(INDEX_TEXT_BYTES_MAX))).is_ok());
        for json in ["", "open", "[1]", "{}", "\"\\ud800\""] {
            assert!(equal(json).is_err(), "{json}");
        }
        assert!(Condition::from_json("a", ConditionOperator::Prefix, "5").is_err());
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
        assert!(condition(INDEX_VALUE_BYTES_MAX).is_ok());
        assert!(
            condition(INDEX_VALUE_BYTES_MAX + 1)
                .unwrap_err()
                .detail
                .contains("4097 bytes; 4096 are allowed")
        );
    }

    /// The name of the index for a query, with a `-` if it is read from its end; the fields of a
    /// scan; or the problem.
    fn choose(conditions: &[&str], order: &str) -> String {
        let index = |name: &str, fields: &[&str]| Index {
            name: name.into(),
            fields: fields.iter().copied().map(str::to_owned).collect(),
            ..Index::default()
        };
        let indexes = [
            index("status", &["status", "due", "-size"]),
            index("owner", &["owner", "status"]),
            index("due", &["-due"]),
            Index {
                words: vec!["text".into()],
                ..index("text", &["team", "text", "due"])
            },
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
            (&["status@=open"], "-due", "-status"),
            (&["status^=o"], "", "status"),
            (&[], "due", "-due"),
            (&["due>1"], "", "-due"),
            (&[], "-due", "due"),
            (&[], "", "status"),
            (&["text~=a", "team=b"], "-due", "-text"),
            (&["text~=a", "team@=b", "due>1"], "", "text"),
            (&["team=b"], "", "text"),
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
        assert_eq!(choose(&["status~=a"], ""), "scan [status]");
        assert_eq!(choose(&["team=a", "text=b"], ""), "scan [team text]");
        assert_eq!(choose(&["team=a"], "text"), "scan [team text]");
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
        assert!(
            choose(&["a=1", "a=2"], "")
                .contains("a has a condition with =, `has` or `search`, and another one")
        );
        assert!(choose(&["a>1", "a=2"], "").contains("and another one"));
        assert!(choose(&["a@=1", "b@=2"], "").contains("one condition with `has`"));
        assert!(choose(&["a>1", "b>2"], "").contains("a and b have ranges"));
        assert!(choose(&["a~=x"], "a").contains("cannot order"));
        assert!(choose(&["a>1"], "b").contains("the order must begin with it"));
    }
}
