//! A query for objects as clients and components write it, and its limits.

use std::collections::BTreeMap;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::declared_fields::{DeclaredState, check_queried_fields};
use super::definition::is_time_field;
use super::query::{IndexChoice, check_without_rules, choose_index, comparing_times, parse_order};
use crate::catalog::Class;
use crate::error::{Code, Problem};
use crate::id::FieldKey;
use crate::limits::{
    FIELD_KEY_BYTES_MAX, INDEX_FIELDS_MAX, QUERY_CONDITIONS_MAX, QUERY_FIELDS_MAX,
    QUERY_POSITION_BYTES_MAX, SCAN_BYTES_MAX, SCAN_OBJECTS_MAX,
};
use crate::version::{ClusterVersion, Feature};
use crate::wire::{Condition, QueryMatch, QueryObjects};

/// Length of an order: the fields of an index, each with a sign and a comma.
const ORDER_BYTES_MAX: usize = INDEX_FIELDS_MAX * (FIELD_KEY_BYTES_MAX + 2);
/// Length of the name that an error suggests for an index.
const SUGGESTED_NAME_BYTES_MAX: usize = 40;

/// A query for objects of a class. It is not checked yet.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObjectQuery {
    /// From [`Condition::from_json`] or [`super::parse_condition`]. Objects meet all of them.
    pub conditions: Vec<Condition>,
    /// The order, such as `-due,name`.
    pub order: String,
    /// Keys of the fields to return with each object.
    pub fields: Vec<String>,
    /// Only objects after this cursor, from [`QueryObjects::end_page`]; empty for all.
    pub after: Bytes,
}

impl ObjectQuery {
    /// Checks the query and finds an index for it, or else plans a scan. The sender sets the other
    /// members of the result: the partitions, the limit, the consistency and the revision.
    ///
    /// # Errors
    /// `invalid` for a malformed or oversized part, for one that does not fit the declared state of
    /// the class, and if no index could fit; `conflict` if it needs a later version than the
    /// `active` one.
    pub fn plan(self, class: &Class, active: ClusterVersion) -> Result<QueryObjects, Problem> {
        self.check_limits()?;
        if self.conditions.iter().any(Condition::is_search) {
            active.require(Feature::WordSearch, "a search for words")?;
        }

        let indexes = &class.settings.indexes;
        let state = DeclaredState::new(class.state.as_ref());
        let conditions = self.conditions.into_iter().map(|condition| {
            if is_time_field(indexes, &condition.field) || state.has_times_in(&condition.field) {
                comparing_times(condition)
            } else {
                Ok(condition)
            }
        });
        let conditions = conditions.collect::<Result<Vec<_>, _>>()?;
        let order = parse_order(&self.order);
        check_queried_fields(class, &state, &conditions, &order, &self.fields)?;

        let IndexChoice {
            mut index,
            is_reversed,
            is_scan,
        } = choose_index(indexes, &conditions, &order)?;
        if is_scan {
            state.add_times(&mut index);
        }
        let mut computed_fields = Vec::new();
        if active.has(Feature::IndexRules) {
            let computed = self.fields.iter().filter(|key| class.computes(key));
            computed_fields.extend(computed.cloned());
            if is_scan {
                let rules = index.parsed_fields().map(|field| class.scan_rule(field));
                index.rules = rules.collect();
            }
        }
        if !index.has_rules() {
            conditions.iter().try_for_each(check_without_rules)?;
        }

        let mut plan = QueryObjects {
            class: class.name.clone(),
            index,
            conditions,
            is_reversed,
            is_scan,
            fields: self.fields,
            computed_fields,
            ..QueryObjects::default()
        };
        if !self.after.is_empty() {
            let position = self.after.strip_suffix(&plan.order_checksum()).ok_or_else(|| {
                invalid("the cursor is from another order or search, or from before a change of the class's indexes".to_owned())
                    .hint("begin the query again, without the cursor")
            })?;
            plan.after = self.after.slice(..position.len());
        }
        Ok(plan)
    }

    /// Checks the limits that need no class.
    ///
    /// # Errors
    /// `invalid`
    pub fn check_limits(&self) -> Result<(), Problem> {
        for (what, count, allowed) in [
            ("conditions", self.conditions.len(), QUERY_CONDITIONS_MAX),
            ("fields to return", self.fields.len(), QUERY_FIELDS_MAX),
            ("bytes in its order", self.order.len(), ORDER_BYTES_MAX),
            (
                "bytes in its position",
                self.after.len(),
                QUERY_POSITION_BYTES_MAX,
            ),
        ] {
            if count > allowed {
                return Err(invalid(format!(
                    "the query has {count} {what}; {allowed} are allowed"
                )));
            }
        }
        for (position, key) in self.fields.iter().enumerate() {
            FieldKey::parse(key)?;
            if self.fields[..position].contains(key) {
                return Err(invalid(format!("the query names the field {key:?} twice")));
            }
        }
        Ok(())
    }
}

impl QueryObjects {
    /// Turns the position of the last object of a page into the cursor of the next page.
    ///
    /// A position has a meaning only in the index and the direction that it is from, and a
    /// deployment can change both. So the cursor also identifies them.
    pub fn end_page(&self, page: &mut [QueryMatch]) {
        if let Some(last) = page.last_mut() {
            last.position = [&last.position[..], &self.order_checksum()].concat().into();
        }
    }

    fn order_checksum(&self) -> [u8; 8] {
        let order = (&self.index.fields, &self.index.times, self.is_reversed);
        let mut text = serde_json::json!(order).to_string();
        text.push_str(&self.index.words.join(","));
        for rule in self.index.rules.iter().filter(|rule| rule.has_numbers()) {
            text.push_str(&serde_json::json!(rule.cases).to_string());
        }
        // Other positions begin with all values that their query selects, but that of a search has
        // only one of its words and elements.
        if self.is_search() {
            let conditions = self.conditions.iter();
            let selecting = conditions.filter(|it| it.operator().selects_one_value());
            let values: BTreeMap<_, _> = selecting.map(|it| (&it.field, &it.value)).collect();
            text.push_str(&serde_json::json!(values).to_string());
        }
        xxh3_64(text.as_bytes()).to_be_bytes()
    }

    /// The error of a scan that exceeds its limits in a partition. The hint is the index to
    /// declare.
    pub fn scan_too_large(&self) -> Problem {
        invalid(format!(
            "the class has no index for this query, and a partition has too much to scan: more \
             than {SCAN_OBJECTS_MAX} objects, or {SCAN_BYTES_MAX} bytes to compare"
        ))
        .hint(self.index_to_declare())
    }

    /// The error of a guest's query that needs a scan and does not allow one. It would work while
    /// the class is small, and then fail for all callers at once.
    pub fn scan_not_allowed(&self) -> Problem {
        let mut detail = "the class has no index for this query".to_owned();
        if self.is_search() {
            detail.push_str(", with the searched field in its `words`");
        }
        invalid(detail).hint(format!(
            "{}\nor, if the class stays small, give the query the option `scan`",
            self.index_to_declare()
        ))
    }

    /// A hint with the lines of the manifest that declare the index of a scan.
    fn index_to_declare(&self) -> String {
        let Self { class, index, .. } = self;
        let fields = &index.fields;
        if fields.is_empty() {
            return format!("give {class} any [[class.index]] in its manifest");
        }

        let parts = fields
            .iter()
            .flat_map(|field| field.split(|c: char| !c.is_ascii_alphanumeric()));
        let parts: Vec<_> = parts.filter(|part| !part.is_empty()).collect();
        let verb = if self.is_search() { "search" } else { "by" };
        let name = [verb, &parts.join("-")].join("-").to_lowercase();
        let name = crate::text::truncated(&name, SUGGESTED_NAME_BYTES_MAX);
        let name = name.trim_end_matches('-');

        let mut lines = format!("[[class.index]]\nname = {name:?}\nfields = {fields:?}");
        for (key, paths) in [("times", &index.times), ("words", &index.words)] {
            if !paths.is_empty() {
                lines = format!("{lines}\n{key} = {paths:?}");
            }
        }
        format!("add these lines to the class {class} in its manifest:\n{lines}")
    }
}

fn invalid(detail: String) -> Problem {
    Problem::new(Code::Invalid, detail)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{ClassSettings, Index};
    use crate::indexes::parse_condition;

    fn plan(query: ObjectQuery) -> Result<QueryObjects, String> {
        let by_due = Index {
            name: "by-due".into(),
            fields: vec!["due".into()],
            ..Index::default()
        };
        let by_time = Index {
            name: "by-time".into(),
            fields: vec!["at".into()],
            times: vec!["at".into()],
            ..Index::default()
        };
        let settings = ClassSettings {
            indexes: vec![by_due, by_time],
            ..ClassSettings::default()
        };
        let class = Class {
            name: "Order".into(),
            settings,
            ..Class::default()
        };
        query
            .plan(&class, ClusterVersion::NEWEST)
            .map_err(|problem| problem.detail)
    }

    #[test]
    fn plan_has_the_index_and_its_direction() {
        let query = ObjectQuery {
            conditions: vec![parse_condition("due>5").unwrap()],
            order: "-due".into(),
            fields: vec!["status".into()],
            after: Bytes::new(),
        };
        let mut page = [QueryMatch {
            position: Bytes::from_static(b"p"),
            ..QueryMatch::default()
        }];
        plan(query.clone()).unwrap().end_page(&mut page);
        let query = ObjectQuery {
            after: page[0].position.clone(),
            ..query
        };
        let ascending = ObjectQuery {
            order: "due".into(),
            ..query.clone()
        };
        assert!(plan(ascending).unwrap_err().contains("another order"));
        let plan = plan(query).unwrap();
        assert_eq!(
            (plan.class.as_str(), plan.index.name.as_str()),
            ("Order", "by-due")
        );
        assert_eq!(
            (plan.is_reversed, plan.conditions.len(), &plan.after[..]),
            (true, 1, &b"p"[..])
        );
        assert_eq!(plan.fields, ["status"]);
    }

    fn plan_of(condition: &str, order: &str) -> Result<QueryObjects, String> {
        plan(ObjectQuery {
            conditions: vec![parse_condition(condition).unwrap()],
            order: order.into(),
            ..ObjectQuery::default()
        })
    }

    #[test]
    fn error_of_a_scan_names_the_index_to_declare() {
        let hint = |order| plan_of("size=1", order).unwrap().scan_too_large().hint;
        let lines = "[[class.index]]\nname = \"by-size-due\"\nfields = [\"size\", \"-due\"]";
        assert!(hint("-due").ends_with(lines), "{}", hint("-due"));
        assert!(hint("-at").ends_with("fields = [\"size\", \"-at\"]\ntimes = [\"at\"]"));
        let search = plan_of("name~=ben", "").unwrap().scan_too_large().hint;
        assert!(search.ends_with("fields = [\"name\"]\nwords = [\"name\"]"));
        let all = ObjectQuery::default().plan(&Class::default(), ClusterVersion::NEWEST);
        let all = all.unwrap();
        assert!(all.scan_too_large().hint.contains("any [[class.index]]"));
    }

    #[test]
    fn condition_for_times_needs_a_time() {
        for condition in [
            "at>2026-12-24",
            "at=\"2026-12-24T18:00:00+01:00\"",
            "at=null",
        ] {
            assert!(
                plan_of(condition, "").unwrap().conditions[0].is_time,
                "{condition}"
            );
        }
        assert!(!plan_of("due>2026-12-24", "").unwrap().conditions[0].is_time);
        assert!(
            plan_of("at>5", "")
                .unwrap_err()
                .contains("\"5\" is not a time")
        );
        assert!(
            plan_of("at^=2026-12-24", "")
                .unwrap_err()
                .contains("only compares texts")
        );
    }

    #[test]
    fn parts_of_a_query_are_limited() {
        let conditions = |count| ObjectQuery {
            conditions: vec![parse_condition("due>5").unwrap(); count],
            ..ObjectQuery::default()
        };
        let fields = |count: usize| {
            let fields = (0..count).map(|n| format!("f{n}")).collect();
            ObjectQuery {
                fields,
                ..ObjectQuery::default()
            }
        };
        let order = |bytes| ObjectQuery {
            order: ",".repeat(bytes),
            ..ObjectQuery::default()
        };
        let after = |bytes| ObjectQuery {
            after: vec![1_u8; bytes].into(),
            ..ObjectQuery::default()
        };
        for (query, one_more) in [
            (
                conditions(QUERY_CONDITIONS_MAX),
                conditions(QUERY_CONDITIONS_MAX + 1),
            ),
            (fields(QUERY_FIELDS_MAX), fields(QUERY_FIELDS_MAX + 1)),
            (order(ORDER_BYTES_MAX), order(ORDER_BYTES_MAX + 1)),
            (
                after(QUERY_POSITION_BYTES_MAX),
                after(QUERY_POSITION_BYTES_MAX + 1),
            ),
        ] {
            assert_eq!(query.check_limits(), Ok(()));
            assert!(plan(one_more).unwrap_err().ends_with("are allowed"));
        }
        let twice = ObjectQuery {
            fields: vec!["a".into(), "a".into()],
            ..ObjectQuery::default()
        };
        assert!(plan(twice).unwrap_err().contains("\"a\" twice"));
    }

    #[test]
    fn checksum_in_a_cursor_never_changes() {
        let plan = plan_of("at>2026-12-24", "-at").unwrap();
        assert_eq!(
            u64::from_be_bytes(plan.order_checksum()),
            0x73d9_b663_8bb7_48f7
        );
    }
}
