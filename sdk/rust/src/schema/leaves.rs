//! The types that a schema allows, behind its references and unions.

use std::slice;

use serde_json::{Map, Value as Json};

use super::notes::COMBINATIONS;

/// A schema without its references and unions.
#[derive(Default)]
pub(super) struct Leaves<'s> {
    /// The alternatives, except for `null`.
    pub(super) schemas: Vec<&'s Json>,
    /// The named types on the way to the alternatives.
    pub(super) names: Vec<&'s str>,
    /// Whether a schema on the way has the keyword `order`.
    pub(super) has_order: bool,
}

impl<'s> Leaves<'s> {
    pub(super) fn of(schema: &'s Json, definitions: &'s Map<String, Json>) -> Self {
        let mut leaves = Self::default();
        let mut open = vec![schema];
        while let Some(schema) = open.pop() {
            leaves.has_order |= schema.get("order").is_some();
            let parts = COMBINATIONS.iter().filter_map(|it| schema[it].as_array());
            let parts = Vec::from_iter(parts.flatten());
            if let Some(name) = schema["$ref"].as_str().and_then(|it| it.rsplit('/').next()) {
                if !leaves.names.contains(&name) {
                    leaves.names.push(name);
                    open.extend(definitions.get(name));
                }
            } else if parts.is_empty() && schema["type"] != "null" {
                leaves.schemas.push(schema);
            }
            open.extend(parts);
        }
        leaves
    }

    /// Returns all values except `null`, if each is a constant.
    pub(super) fn cases(&self) -> Option<Vec<&'s Json>> {
        let mut cases = Vec::new();
        for schema in &self.schemas {
            let listed = schema["enum"].as_array().map(Vec::as_slice);
            cases.extend(schema.get("const").map(slice::from_ref).or(listed)?);
        }
        cases.retain(|case| !case.is_null());
        Some(cases)
    }

    /// Returns the JSON types except `null`, as the keyword `type` names them.
    pub(super) fn kinds(&self) -> Vec<&'s str> {
        let kinds = self
            .schemas
            .iter()
            .flat_map(|schema| match &schema["type"] {
                Json::Array(kinds) => kinds.as_slice(),
                kind => slice::from_ref(kind),
            });
        let kinds = kinds.filter_map(Json::as_str);
        kinds.filter(|kind| *kind != "null").collect()
    }
}
