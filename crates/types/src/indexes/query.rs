//! Reads and checks the conditions of a query.

use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use super::time::IndexTime;
use crate::error::{Code, Problem};
use crate::limits::{
    FIELD_KEY_BYTES_MAX, INDEX_TEXT_BYTES_MAX, INDEX_VALUE_BYTES_MAX, QUERY_ALTERNATIVES_MAX,
};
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
        if operator.has_alternatives() {
            return checked_alternatives(field, operator, json);
        }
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

    /// For `in` and `has_any`, the conditions with `=` or `has` of which one must hold. For any
    /// other operator, the condition itself.
    pub fn alternatives(&self) -> Vec<Self> {
        let operator = match self.operator() {
            ConditionOperator::In => ConditionOperator::Equal,
            ConditionOperator::HasAny => ConditionOperator::Has,
            _ => return vec![self.clone()],
        };
        let values: Vec<&RawValue> = serde_json::from_str(&self.value).unwrap_or_default();
        let alternative = |value: &RawValue| Self {
            field: self.field.clone(),
            operator: operator as i32,
            value: value.get().to_owned(),
            is_time: self.is_time,
        };
        values.into_iter().map(alternative).collect()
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
            "look for an element with `has` or `has_any`; in a URL or a command, write {}@=VALUE",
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
             any text can be written as a JSON string, as in name=\" <a>\"; \
             repeat `where` for each further condition"
        );
        return Err(
            Problem::new(Code::Invalid, format!("{shown:?} is not a condition")).hint(hint),
        );
    };
    checked_condition(field, operator, value)
}

/// A condition with `in` or `has_any` within the limits.
fn checked_alternatives(
    field: &str,
    operator: ConditionOperator,
    json: &str,
) -> Result<Condition, Problem> {
    let null = checked_condition(field, operator, "null")?;
    let values: Vec<&RawValue> = serde_json::from_str(json)
        .map_err(|_| impossible(format!("the alternatives for {field} must be an array")))?;
    if values.len() > QUERY_ALTERNATIVES_MAX {
        return Err(impossible(format!(
            "the condition for {field} has {} alternatives; {QUERY_ALTERNATIVES_MAX} are allowed",
            values.len()
        )));
    }
    for value in values {
        checked_condition(field, operator, value.get())?;
    }
    Ok(Condition {
        value: json.to_owned(),
        ..null
    })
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
    condition.alternatives().iter().try_for_each(check_time)?;
    Ok(Condition {
        is_time: true,
        ..condition
    })
}

fn check_time(condition: &Condition) -> Result<(), Problem> {
    let Condition { field, value, .. } = condition;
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
    Ok(())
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
}
