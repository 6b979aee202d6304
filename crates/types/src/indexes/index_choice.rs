//! Finds the index that has the objects of a query in its order. Without such an index, the query
//! is a scan.

use std::collections::BTreeSet;

use super::definition::{IndexField, check_fields, is_time_field};
use crate::catalog::Index;
use crate::error::{Code, Problem};
use crate::wire::{Condition, ConditionOperator};

const FILTER_HINT: &str = "move a condition into the query's `filter`, which needs no index";

/// How a query reads an index.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct IndexChoice {
    /// The index.
    pub(super) index: Index,
    /// From its end to its beginning.
    pub(super) is_reversed: bool,
    /// The class does not have the index.
    pub(super) is_scan: bool,
    /// See [`crate::wire::QueryObjects::is_merged`].
    pub(super) is_merged: bool,
}

/// Reads the order of a query, such as `-due,name`.
pub(super) fn parse_order(text: &str) -> Vec<IndexField<'_>> {
    text.split(',')
        .filter(|field| !field.is_empty())
        .map(IndexField::parse)
        .collect()
}

/// Finds an index that has the objects of a query in one range for each alternative, in the order
/// of the query. Without an `order`, the objects are ordered by the field that has a range, and
/// then like the index. Among several such indexes, it prefers the index that has all `aggregated`
/// fields. If the class has no such index, returns the index that it would need, for a scan.
///
/// # Errors
/// `missing-index` if no index can have the objects in that way.
pub(super) fn choose_index(
    indexes: &[Index],
    conditions: &[Condition],
    order: &[IndexField<'_>],
    aggregated: &[&str],
) -> Result<IndexChoice, Problem> {
    check_combination(conditions)?;
    // `in` takes the place of `=`, unless its field orders the objects.
    let selects = |condition: &&Condition| match condition.operator() {
        ConditionOperator::In => !is_in(order, &condition.field),
        ConditionOperator::HasAny => true,
        operator => operator.selects_one_value(),
    };
    let (equal, ranged): (Vec<&Condition>, Vec<&Condition>) = conditions.iter().partition(selects);
    let is_merged = equal.iter().any(|it| it.operator().has_alternatives());
    let equal: Vec<IndexField<'_>> = equal
        .into_iter()
        .map(|condition| IndexField {
            is_words: condition.is_search(),
            ..IndexField::ascending(&condition.field)
        })
        .collect();
    let order = order_after(&equal, &ranged, order)?;

    let ordering_in = ranged
        .iter()
        .find(|it| it.operator() == ConditionOperator::In);
    let fitting = indexes.iter().filter_map(|index| {
        let mut fields: Vec<IndexField<'_>> = index.parsed_fields().collect();
        // Fields with a single value do not disturb the order of the values of `in`.
        if let Some(selected) = fields.get_mut(..=equal.len())
            && let Some(condition) = ordering_in
        {
            selected.sort_by_key(|field| field.path == condition.field);
        }
        Some((index, is_reversed(&fields, &equal, &order)?))
    });
    let lacks_aggregated = |(index, _): &(&Index, bool)| {
        let has = |path: &&str| index.parsed_fields().any(|it| it.path == *path);
        !aggregated.iter().all(has)
    };
    Ok(match fitting.min_by_key(lacks_aggregated) {
        Some((index, is_reversed)) => IndexChoice {
            index: index.clone(),
            is_reversed,
            is_scan: false,
            is_merged,
        },
        None => IndexChoice {
            index: needed_index(indexes, &equal, &order)?,
            is_reversed: false,
            is_scan: true,
            is_merged,
        },
    })
}

/// Checks that one index can serve all these operators together.
fn check_combination(conditions: &[Condition]) -> Result<(), Problem> {
    use ConditionOperator::{Has, HasAny, In, Search};

    let count = |operators: &[ConditionOperator]| {
        let is_counted = |condition: &&Condition| operators.contains(&condition.operator());
        conditions.iter().filter(is_counted).count()
    };
    let fault = if count(&[Has, HasAny]) > 1 {
        "a query can have one condition with `has` or `has_any`"
    } else if count(&[In, HasAny]) > 1 {
        "a query can have one condition with `in` or `has_any`"
    } else if count(&[In, HasAny]) > 0 && count(&[Search]) > 0 {
        "a search cannot be combined with `in` or `has_any`"
    } else {
        ""
    };
    if !fault.is_empty() {
        return Err(unservable(fault.to_owned()).hint(FILTER_HINT));
    }

    for Condition { field, .. } in conditions {
        let of_field = || conditions.iter().filter(|it| it.field == *field);
        let selects =
            |it: &Condition| it.operator().selects_one_value() || it.operator().has_alternatives();
        if of_field().count() > 1 && of_field().any(selects) {
            return Err(unservable(format!(
                "{field} has a condition with =, `in`, `has` or `search`, and another one"
            ))
            .hint(format!(
                "one search can have several words; otherwise {FILTER_HINT}"
            )));
        }
    }
    Ok(())
}

/// The fields that an index must have after the `equal` fields.
fn order_after<'q>(
    equal: &[IndexField<'_>],
    ranged: &[&'q Condition],
    order: &[IndexField<'q>],
) -> Result<Vec<IndexField<'q>>, Problem> {
    if let Some(searched) = equal.iter().find(|it| it.is_words && is_in(order, it.path)) {
        let path = searched.path;
        return Err(unservable(format!(
            "{path} is searched, so it cannot order the objects"
        ))
        .hint("store a copy of the text in another field of the index, and order by that"));
    }
    let ranged: BTreeSet<&str> = ranged.iter().map(|it| it.field.as_str()).collect();
    if ranged.len() > 1 {
        let fields = ranged.into_iter().collect::<Vec<_>>().join(" and ");
        return Err(unservable(format!(
            "{fields} have ranges; only one field can have a range, or an `in` that orders"
        ))
        .hint(FILTER_HINT));
    }
    // A field with a single value does not order the objects.
    let mut order: Vec<IndexField<'_>> = order
        .iter()
        .copied()
        .filter(|field| !is_in(equal, field.path))
        .collect();
    if let Some(&path) = ranged.first() {
        match order.first() {
            None => order.push(IndexField::ascending(path)),
            Some(first) if first.path == path => {}
            Some(_) => {
                return Err(unservable(format!(
                    "{path} has a range or is ordered by its `in`, so the order must begin with it"
                ))
                .hint(FILTER_HINT));
            }
        }
    }
    Ok(order)
}

/// The index that fits a query. It has no name, and no fields if the query has neither conditions
/// nor an order.
///
/// # Errors
/// `missing-index` if a manifest cannot declare it. So a query that works as a scan also works when
/// the class has grown.
pub(super) fn needed_index(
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
            return Err(unservable(format!(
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
            .map_err(|error| unservable(format!("no index can serve this query: {error}")))?;
    }
    Ok(index)
}

/// Whether a query reads an index with these `fields` from its end; `None` if it does not fit.
fn is_reversed(
    fields: &[IndexField<'_>],
    equal: &[IndexField<'_>],
    order: &[IndexField<'_>],
) -> Option<bool> {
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

fn unservable(detail: String) -> Problem {
    Problem::new(Code::MissingIndex, detail)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::indexes::parse_condition;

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
        match choose_index(&indexes, &conditions, &parse_order(order), &[]) {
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
                .contains("a has a condition with =, `in`, `has` or `search`, and another one")
        );
        assert!(choose(&["a>1", "a=2"], "").contains("and another one"));
        assert!(choose(&["a@=1", "b@=2"], "").contains("one condition with `has`"));
        assert!(choose(&["a>1", "b>2"], "").contains("a and b have ranges"));
        assert!(choose(&["a~=x"], "a").contains("cannot order"));
        assert!(choose(&["a>1"], "b").contains("the order must begin with it"));
    }
}
