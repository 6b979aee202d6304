//! Joins the partial aggregates of hosts, and writes the JSON form of the result.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::num::NonZeroU64;

use bigdecimal::{BigDecimal, RoundingMode};

use super::aggregation::{Aggregation, Column};
use crate::catalog::Collation;
use crate::error::{Code, Problem};
use crate::limits::{QUERY_BYTES_MAX, QUERY_ITEMS_MAX, SUMMED_DIGITS_MAX};
use crate::wire::{Aggregates, ComparedField, GroupTotals, PartialSum, SortedValue};

/// Significant digits of an average, as in the decimal128 of IEEE 754.
const AVERAGE_DIGITS: NonZeroU64 = NonZeroU64::new(34).unwrap();
/// More than the digits of any sum of the numbers that hosts add.
const SUM_DIGITS_MAX: usize = 3 * SUMMED_DIGITS_MAX;

/// The exact sum of some numbers.
#[derive(Debug, Clone, Default)]
pub struct Sum {
    total: BigDecimal,
    values: u64,
}

impl Sum {
    /// Adds one number.
    pub fn add(&mut self, number: BigDecimal) {
        self.total += number;
        self.values += 1;
    }

    /// The form in which a host sends it.
    pub fn to_partial(&self) -> PartialSum {
        PartialSum {
            total: self.total.normalized().to_scientific_notation(),
            values: self.values,
        }
    }

    fn join(&mut self, partial: &PartialSum) -> Result<(), Problem> {
        // The cursor of a walk has partial sums, so a client can send any text here.
        let total = Some(&partial.total).filter(|text| text.len() <= SUM_DIGITS_MAX);
        let total = total.and_then(|text| text.parse::<BigDecimal>().ok());
        let is_bounded = |total: &BigDecimal| {
            total.fractional_digit_count().unsigned_abs() <= SUM_DIGITS_MAX as u64
        };
        let malformed = || Problem::new(Code::Invalid, "a partial sum is malformed");
        self.total += total.filter(is_bounded).ok_or_else(malformed)?;
        self.values = self.values.saturating_add(partial.values);
        Ok(())
    }

    /// At least the number of digits that the sum has without an exponent.
    fn digits(&self) -> usize {
        (self.total.digits() + self.total.fractional_digit_count().unsigned_abs()) as usize
    }

    fn average(&self) -> Option<BigDecimal> {
        let values = BigDecimal::from(self.values);
        let quotient = (self.values > 0).then(|| &self.total / values)?;
        Some(quotient.with_precision_round(AVERAGE_DIGITS, RoundingMode::HalfUp))
    }
}

/// The groups of a query, as far as hosts have reported them.
pub struct Groups {
    wanted: Aggregation,
    aggregates: Aggregates,
    /// The paths of the fields that store decimals as strings.
    decimals: Vec<String>,
    /// By the joined bytes of their keys, which sort like the keys.
    by_key: BTreeMap<Vec<u8>, Group>,
    bytes: usize,
}

struct Group {
    key: Vec<SortedValue>,
    count: u64,
    sums: Vec<Sum>,
    minima: Vec<SortedValue>,
    maxima: Vec<SortedValue>,
}

/// A value of a group that sorts like that value. Null is first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SortKey<'g> {
    Bytes(&'g [u8]),
    Number(Option<BigDecimal>),
}

impl Groups {
    /// The groups of no objects. `compared` has the rules of the fields.
    pub fn new(wanted: &Aggregation, compared: &[ComparedField]) -> Self {
        let aggregates = wanted.aggregates();
        let decimals = (compared.iter()).filter(|it| it.rule.collation() == Collation::Decimal);
        let whole = aggregates.group_by.is_empty();
        let whole = whole.then(|| (Vec::new(), Group::new(&aggregates, Vec::new())));
        Self {
            by_key: whole.into_iter().collect(),
            wanted: wanted.clone(),
            aggregates,
            decimals: decimals.map(|field| field.path.clone()).collect(),
            bytes: 0,
        }
    }

    /// Adds the totals of further objects.
    ///
    /// # Errors
    /// `invalid` beyond [`QUERY_ITEMS_MAX`] groups, or [`QUERY_BYTES_MAX`].
    pub fn add(&mut self, totals: GroupTotals) -> Result<(), Problem> {
        let key = totals.key.iter().flat_map(|value| &value.key).copied();
        let group = match self.by_key.entry(key.collect()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let values = [&totals.key, &totals.minima, &totals.maxima];
                let texts = values.into_iter().flatten().map(|value| &value.json);
                self.bytes += texts.map(String::len).sum::<usize>();
                new.insert(Group::new(&self.aggregates, totals.key))
            }
        };

        group.count = group.count.saturating_add(totals.count);
        for (sum, partial) in group.sums.iter_mut().zip(&totals.sums) {
            let digits = sum.digits();
            sum.join(partial)?;
            self.bytes += sum.digits().saturating_sub(digits);
        }
        for (least, value) in group.minima.iter_mut().zip(totals.minima) {
            if least.key.is_empty() || (!value.key.is_empty() && value.key < least.key) {
                *least = value;
            }
        }
        for (greatest, value) in group.maxima.iter_mut().zip(totals.maxima) {
            if value.key > greatest.key {
                *greatest = value;
            }
        }
        if self.by_key.len() > QUERY_ITEMS_MAX || self.bytes > QUERY_BYTES_MAX {
            return Err(Self::too_many());
        }
        Ok(())
    }

    /// The error of a query with too many groups.
    pub fn too_many() -> Problem {
        let detail = format!(
            "the query has more than {QUERY_ITEMS_MAX} groups, or their values have more than \
             {QUERY_BYTES_MAX} bytes"
        );
        Problem::new(Code::Invalid, detail)
            .hint("aggregate fewer objects at once, or group by a field with fewer values")
    }

    /// All groups, in the form that [`Self::add`] takes.
    pub fn into_totals(self) -> impl Iterator<Item = GroupTotals> {
        self.by_key.into_values().map(|group| GroupTotals {
            key: group.key,
            count: group.count,
            sums: group.sums.iter().map(Sum::to_partial).collect(),
            minima: group.minima,
            maxima: group.maxima,
        })
    }

    /// Returns `{"groups": [...]}`, in the order and up to the limit of the request.
    pub fn to_json(&self) -> String {
        let wanted = &self.wanted;
        let mut groups: Vec<&Group> = self.by_key.values().collect();
        // The sort is stable, so the first column decides last.
        let order = wanted.order.iter().rev();
        for (column, descends) in order.filter_map(|it| wanted.sort_column(&self.aggregates, it)) {
            if descends {
                groups.sort_by_cached_key(|group| Reverse(group.sort_key(column)));
            } else {
                groups.sort_by_cached_key(|group| group.sort_key(column));
            }
        }
        groups.truncate(wanted.limit.unwrap_or(usize::MAX));

        let is_decimal = |path: &str| self.decimals.iter().any(|it| it == path);
        let group_json = |group: &Group| {
            let paths = self.aggregates.group_by.iter().enumerate();
            let key = paths.map(|(at, path)| (path.as_str(), group.json(Column::Key(at), false)));
            let mut members = vec![("key", object(key)), ("count", group.count.to_string())];
            for (function, paths) in wanted.functions() {
                let values = paths.iter().filter_map(|path| {
                    let column = Column::of(&self.aggregates, function, path)?;
                    Some((path.as_str(), group.json(column, is_decimal(path))))
                });
                if !paths.is_empty() {
                    members.push((function, object(values.collect::<BTreeMap<_, _>>())));
                }
            }
            object(members)
        };
        let groups: Vec<String> = groups.into_iter().map(group_json).collect();
        format!("{{\"groups\":[{}]}}", groups.join(","))
    }
}

/// A JSON object of names, each with the JSON text of its value.
fn object<'n>(members: impl IntoIterator<Item = (&'n str, String)>) -> String {
    let member = |(name, json): (&str, String)| format!("{}:{json}", serde_json::Value::from(name));
    let members: Vec<String> = members.into_iter().map(member).collect();
    format!("{{{}}}", members.join(","))
}

impl Group {
    fn new(aggregates: &Aggregates, key: Vec<SortedValue>) -> Self {
        Self {
            key,
            count: 0,
            sums: vec![Sum::default(); aggregates.sums.len()],
            minima: vec![SortedValue::default(); aggregates.minima.len()],
            maxima: vec![SortedValue::default(); aggregates.maxima.len()],
        }
    }

    /// The value of a column that is the value of an object.
    fn stored(&self, column: Column) -> Option<&SortedValue> {
        match column {
            Column::Key(position) => self.key.get(position),
            Column::Minimum(position) => self.minima.get(position),
            Column::Maximum(position) => self.maxima.get(position),
            Column::Count | Column::Sum(_) | Column::Average(_) => None,
        }
    }

    /// The value of a column that is computed from all objects.
    fn computed(&self, column: Column) -> Option<BigDecimal> {
        match column {
            Column::Count => Some(self.count.into()),
            Column::Sum(position) => Some(self.sums[position].total.clone()),
            Column::Average(position) => self.sums[position].average(),
            Column::Key(_) | Column::Minimum(_) | Column::Maximum(_) => None,
        }
    }

    fn sort_key(&self, column: Column) -> SortKey<'_> {
        match self.stored(column) {
            Some(value) => SortKey::Bytes(&value.key),
            None => SortKey::Number(self.computed(column)),
        }
    }

    /// The JSON of a column. A sum or an average has the type of its field: `is_decimal` tells
    /// whether that is a string.
    fn json(&self, column: Column, is_decimal: bool) -> String {
        let number = self.computed(column);
        match (
            self.stored(column),
            number.map(|it| it.normalized().to_plain_string()),
        ) {
            (Some(value), _) if !value.json.is_empty() => value.json.clone(),
            (_, Some(number)) if is_decimal => format!("\"{number}\""),
            (_, Some(number)) => number,
            (_, None) => "null".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn totals(key: &str, count: u64, total: &str) -> GroupTotals {
        let value = SortedValue {
            key: key.into(),
            json: format!("{key:?}"),
        };
        let mut sum = Sum::default();
        sum.add(total.parse().unwrap());
        GroupTotals {
            key: vec![value],
            count,
            sums: vec![PartialSum {
                values: count,
                ..sum.to_partial()
            }],
            ..GroupTotals::default()
        }
    }

    #[test]
    fn partial_sums_are_joined_exactly_and_sorted() {
        let json = r#"{"group_by": ["k"], "sum": ["n"], "avg": ["n"], "order": ["-count()"]}"#;
        let wanted: Aggregation = serde_json::from_str(json).unwrap();
        let mut groups = Groups::new(&wanted, &[]);
        for (key, count, total) in [("a", 1, "1e30"), ("b", 1, "0.10"), ("b", 2, "0.9")] {
            groups.add(totals(key, count, total)).unwrap();
        }
        let large = format!("1{}", "0".repeat(30));
        let third = format!("0.{}", "3".repeat(34));
        let expected = format!(
            r#"{{"groups":[{{"key":{{"k":"b"}},"count":3,"sum":{{"n":1}},"avg":{{"n":{third}}}}},{{"key":{{"k":"a"}},"count":1,"sum":{{"n":{large}}},"avg":{{"n":{large}}}}}]}}"#
        );
        assert_eq!(groups.to_json(), expected);
    }

    #[test]
    fn sums_count_with_all_their_digits() {
        let json = r#"{"group_by": ["k"], "sum": ["n"]}"#;
        let wanted: Aggregation = serde_json::from_str(json).unwrap();
        let mut groups = Groups::new(&wanted, &[]);
        groups.add(totals("a", 1, "1e399")).unwrap();
        assert!(groups.bytes >= 399, "{}", groups.bytes);
    }

    #[test]
    fn negative_average_is_rounded_like_a_positive_one() {
        let sum = Sum {
            total: BigDecimal::from(-2),
            values: 3,
        };
        let expected = format!("-0.{}7", "6".repeat(33));
        assert_eq!(sum.average().unwrap().to_plain_string(), expected);
    }

    #[test]
    fn sum_with_a_huge_exponent_is_refused() {
        let partial = PartialSum {
            total: "1e999999999".into(),
            values: 1,
        };
        assert!(Sum::default().join(&partial).is_err());
    }

    #[test]
    fn no_objects_form_one_group() {
        let json = r#"{"sum": ["n"], "avg": ["n"], "min": ["n"]}"#;
        let wanted: Aggregation = serde_json::from_str(json).unwrap();
        assert_eq!(
            Groups::new(&wanted, &[]).to_json(),
            r#"{"groups":[{"key":{},"count":0,"sum":{"n":0},"avg":{"n":null},"min":{"n":null}}]}"#
        );
    }
}
