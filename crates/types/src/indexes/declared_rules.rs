//! Derives the rules of indexed fields from the state schema, so that an index has the values and
//! the order that methods see. `docs/reference/values.md` lists the keywords.

use std::ptr;

use serde_json::Value;

use super::ComputedPath;
use super::computed_values::too_many_members;
use super::declared_fields::DeclaredState;
use super::definition::IndexField;
use crate::catalog::{Class, Collation, FieldRule, Index, StateShape};
use crate::error::{Code, Problem};
use crate::scalar::{first_missing_member, json_at, pointer_step};
use crate::version::{ClusterVersion, Feature};

/// Checks that the state of a class has all fields of its indexes, and makes the indexes compare
/// the declared times as instants. Gives the indexes their rules, if the `active` version has them.
///
/// # Errors
/// `invalid` with the index and the field; `invalid-component` if the state has more computed
/// members than the host can track.
pub fn fit_indexes_to_state(
    indexes: &mut [Index],
    state: Option<&StateShape>,
    active: ClusterVersion,
) -> Result<(), Problem> {
    let state = DeclaredState::new(state);
    if state.0.has_untracked_members {
        return Err(too_many_members());
    }
    for index in indexes {
        state.check_index(index)?;
        state.add_times(index);
        if active.has(Feature::IndexRules) {
            let rules = index.parsed_fields().map(|field| state.rule_of(field));
            index.rules = rules.collect();
        }
    }
    Ok(())
}

impl DeclaredState {
    /// The rule of a field. A field that the state does not declare has the default rule.
    fn rule_of(&self, field: IndexField<'_>) -> FieldRule {
        let mut rule = FieldRule {
            defaults: self.defaults_of(field),
            is_computed: self.0.is_computed(field.key()),
            computed_members: self.computed_members_of(field),
            ..FieldRule::default()
        };
        if field.is_words {
            return rule;
        }
        match self.order_of(field.path) {
            Some(Value::Array(cases)) => {
                rule.set_collation(Collation::Cases);
                let cases = cases.iter().filter_map(Value::as_str);
                rule.cases = cases.map(str::to_owned).collect();
            }
            Some(order) if order == "decimal" => rule.set_collation(Collation::Decimal),
            _ if self.0.document["stringOrder"] == "utf-16" && self.has_strings_in(field.path) => {
                rule.set_collation(Collation::Utf16);
            }
            _ => {}
        }
        rule
    }

    /// See [`FieldRule::computed_members`].
    fn computed_members_of(&self, field: IndexField<'_>) -> Vec<String> {
        let is_on_the_way = |path: &&String| {
            let rest = field.path.strip_prefix(path.as_str());
            path.len() > field.key().len()
                && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let computed = self.0.computed.iter();
        computed.filter(is_on_the_way).cloned().collect()
    }

    /// See [`FieldRule::defaults`].
    fn defaults_of(&self, field: IndexField<'_>) -> Vec<String> {
        let steps: Vec<&str> = field.pointer().split('/').skip(1).collect();
        let pointer = |steps: &[&str]| steps.iter().flat_map(|step| ["/", step]).collect();

        // The default of the field, and of each member on the way.
        let property = self.0.document["properties"].get(field.key());
        let mut levels = vec![property.and_then(|schema| self.default_in(schema))];
        for (depth, step) in steps.iter().enumerate() {
            let parent: String = pointer(&steps[..depth]);
            let record = self.record_at(&format!("{}#{parent}", field.key()));
            levels.push(record.and_then(|it| self.member_default(it, step, levels[depth])));
        }
        // The default of a computed field is only a sample, whose literal members are constant.
        // That does not hold for the sample in a component of cluster version 32.
        if self.0.is_computed(field.key()) {
            levels[0] = None;
        } else if levels[0].is_some() && !self.0.has_default(field.key()) {
            return Vec::new();
        }

        // From the innermost level on, because a default can lack a member in its turn.
        let mut defaults = vec![String::new(); levels.len()];
        for (depth, json) in levels.iter().enumerate().rev() {
            let Some(json) = json else { continue };
            let rest: String = pointer(&steps[depth..]);
            defaults[depth] = match (json_at(json, &rest), first_missing_member(json, &rest)) {
                (Some(value), _) if value != "null" => value.to_owned(),
                (None, Some(further)) => defaults[depth + further].clone(),
                _ => String::new(),
            };
        }
        while defaults.last().is_some_and(String::is_empty) {
            defaults.pop();
        }
        defaults
    }

    /// The schema of the record at a path, unless there are several kinds of records.
    fn record_at(&self, path: &str) -> Option<&Value> {
        let records: Vec<_> = self.types_at(path).ok()?.records().collect();
        (records.len() == 1).then(|| records[0])
    }

    /// The default of the member that a `step` of a JSON pointer names. A required member without a
    /// default of its own takes that in the `initial` value of its record.
    fn member_default<'s>(
        &'s self,
        record: &Value,
        step: &str,
        initial: Option<&'s str>,
    ) -> Option<&'s str> {
        let name = step.replace("~1", "/").replace("~0", "~");
        let own = self.default_in(record["properties"].get(&name)?);
        own.or_else(|| {
            let required = record["required"].as_array()?;
            required.iter().find(|member| **member == name)?;
            json_at(initial?, &format!("/{step}"))
        })
    }

    /// The exact JSON text of the `default` in a part of the schema.
    fn default_in(&self, schema: &Value) -> Option<&str> {
        let pointer = pointer_to(&self.0.document, schema.get("default")?)?;
        json_at(&self.0.text, &pointer)
    }
}

/// The JSON pointer to `part`, which is a reference into `document`.
fn pointer_to(document: &Value, part: &Value) -> Option<String> {
    match document {
        _ if ptr::eq(document, part) => Some(String::new()),
        Value::Array(items) => items.iter().enumerate().find_map(|(position, item)| {
            let rest = pointer_to(item, part)?;
            Some(format!("/{position}{rest}"))
        }),
        Value::Object(members) => members.iter().find_map(|(name, member)| {
            let rest = pointer_to(member, part)?;
            Some(format!("/{}{rest}", pointer_step(name)))
        }),
        _ => None,
    }
}

impl Class {
    /// The rule of a field in the class's indexes, or else the rule that a scan uses.
    pub fn field_rule(&self, path: &str) -> FieldRule {
        let indexes = self.settings.indexes.iter();
        let fields = indexes.flat_map(Index::parsed_fields);
        let mut rules = fields.filter(|it| it.path == path).filter_map(|it| it.rule);
        let rule = rules.next().cloned();
        rule.unwrap_or_else(|| self.scan_rule(IndexField::ascending(path)))
    }

    /// The rule of a field in a scan. A field that only the canary declares has the canary's rule.
    pub(super) fn scan_rule(&self, field: IndexField<'_>) -> FieldRule {
        let mut state = DeclaredState::new(self.state.as_ref());
        if let Some(canary) = &self.canary
            && state.types_at(field.path).is_err()
        {
            state = DeclaredState::new(canary.class.state.as_ref());
        }
        let mut rule = state.rule_of(field);
        let computed = self.computed_paths_in(&[field.key()]);
        rule.is_computed = computed.iter().any(|path| path == field.key());
        rule.computed_members.retain(|path| computed.contains(path));
        rule
    }

    /// The paths in the fields with these keys at which an upgrade stores an initial value,
    /// whichever version serves the object.
    pub(super) fn computed_paths_in(&self, keys: &[impl AsRef<str>]) -> Vec<String> {
        let state = DeclaredState::new(self.state.as_ref());
        let canary = self.canary.as_ref();
        let canary = canary.map(|canary| DeclaredState::new(canary.class.state.as_ref()));
        let is_wanted = |path: &&String| {
            let key = ComputedPath::parse(path).key;
            keys.iter().any(|wanted| wanted.as_ref() == key)
                && canary.as_ref().is_none_or(|it| it.0.is_computed(path))
        };
        state.0.computed.iter().filter(is_wanted).cloned().collect()
    }

    /// The [paths](ComputedPath) of all fields and members whose initial values only the class's
    /// code can tell. The members of one field are adjacent.
    pub fn computed_fields(&self) -> Vec<String> {
        let state = DeclaredState::new(self.state.as_ref());
        state.0.computed.iter().cloned().collect()
    }

    /// Checks that a canary with this `state` can share the indexes of the class.
    ///
    /// # Errors
    /// `conflict` if the canary has another default or order for an indexed field.
    pub fn check_canary_rules(&self, state: Option<&StateShape>) -> Result<(), Problem> {
        let canary = DeclaredState::new(state);
        for index in &self.settings.indexes {
            let differs =
                |field: &IndexField<'_>| field.rule.is_some_and(|it| *it != canary.rule_of(*field));
            if let Some(field) = index.parsed_fields().find(differs) {
                let detail = format!(
                    "the canary has another initial value or order for {}, but it would share the \
                     index {} with the deployed version",
                    field.path, index.name
                );
                return Err(Problem::not_run(Code::Conflict, detail)
                    .hint("deploy this change for all objects, without a canary"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "declared_rules_tests.rs"]
mod tests;
