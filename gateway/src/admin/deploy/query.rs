//! The query of a deployment: its options, and the manifest.
//!
//! The manifest is given by its keys, such as `?readonly=value&cpu_ms=800`, or as a whole text in
//! `?manifest=...`. Both go through the parser for `oprc.toml`.

use axum::http::Uri;
use oprc_types::catalog::CANARY_PERCENT_MAX;
use oprc_types::error::excerpt;
use oprc_types::limits::{LIMIT_SETTINGS, LimitSetting};
use oprc_types::manifest::Manifest;
use oprc_types::wire::ClassDeployment;
use serde::Deserialize;
use serde_json::json;
use utoipa::IntoParams;
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::{ObjectBuilder, Type};

use crate::error::{ApiError, Result};
use crate::http::query::pairs;

/// Options of a deployment that are not part of the manifest.
#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct DeployOptions {
    /// Allow changes that break existing callers.
    pub(super) force: bool,
    /// A field whose stored values may be lost or misread, as `CLASS.FIELD`; can be repeated.
    lose_state: Vec<String>,
    /// Deploy as a canary for this percentage of objects.
    #[param(minimum = 1, maximum = 99)]
    pub(super) canary: Option<u32>,
    /// Only check the deployment, and return what it would change.
    pub(super) dry_run: bool,
}

impl DeployOptions {
    /// Passes each value of `lose_state` to its class. Fails with `invalid` if there is none.
    pub(super) fn add_consents(&self, classes: &mut [ClassDeployment]) -> Result<()> {
        for consent in &self.lose_state {
            let (name, field) = consent.split_once('.').unwrap_or_default();
            let Some(class) = classes.iter_mut().find(|it| it.class == name) else {
                let detail = format!(
                    "lose_state = {:?} names no class of this deployment",
                    excerpt(consent)
                );
                return Err(ApiError::invalid(detail).hint("name a field as CLASS.FIELD"));
            };
            class.lose_state.push(field.to_owned());
        }
        Ok(())
    }

    /// Fails with `invalid` unless the percentage of a canary is in its range.
    pub(super) fn check(&self) -> Result<()> {
        let is_invalid = |percent: &u32| !(1..=CANARY_PERCENT_MAX).contains(percent);
        let Some(percent) = self.canary.filter(is_invalid) else {
            return Ok(());
        };
        let detail = format!(
            "canary = {percent} is not allowed; it may be 1 to {CANARY_PERCENT_MAX} percent"
        );
        let hint = "to end a canary use POST .../rollback (oprc class rollback), to promote it POST .../promote (oprc class promote)";
        Err(ApiError::invalid(detail).hint(hint))
    }
}

/// The keys of the manifest besides the limits.
#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct ManifestParams {
    /// The whole text of the manifest. Excludes all other settings.
    manifest: Option<String>,
    /// Names of read-only methods, repeated or separated by commas.
    readonly: Vec<String>,
    /// Names of methods that commit together with everything that they call, repeated or separated
    /// by commas.
    atomic: Vec<String>,
    /// With `prefix`, objects whose ids have the same text before the first `:` are stored
    /// together.
    #[param(pattern = "^prefix$")]
    colocate: Option<String>,
    /// With `reused`, hosts run several turns in one instance, so its memory outlives a turn.
    #[param(pattern = "^(fresh|reused)$")]
    instances: Option<String>,
    /// The name of the grid that stores the objects.
    grid: Option<String>,
    /// The number of partitions of a separate grid for this class; requires `replicas`.
    #[param(minimum = 1, maximum = 256)]
    partitions: Option<u64>,
    /// The number of replicas of each partition, up to the number of hosts; requires `partitions`.
    #[param(minimum = 1)]
    replicas: Option<u64>,
}

/// The limits of a class as query parameters, for the OpenAPI document.
pub(super) struct LimitParams;

impl IntoParams for LimitParams {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let parameter = |LimitSetting { key, default, cap }| {
            let integer = ObjectBuilder::new().schema_type(Type::Integer);
            let schema = integer.minimum(Some(1)).maximum(Some(cap));
            let description = format!("`{key}` in section `[class.limits]` of the manifest.");
            ParameterBuilder::new()
                .name(key)
                .parameter_in(ParameterIn::Query)
                .description(Some(description))
                // the default 0 stands for no limit
                .schema(Some(schema.default((default > 0).then(|| default.into()))))
                .build()
        };
        LIMIT_SETTINGS.map(parameter).into()
    }
}

impl ManifestParams {
    /// The manifest of these parameters and of the limits in the query of `uri`; `None` if the
    /// query has no settings.
    ///
    /// # Errors
    /// `invalid`.
    pub(super) fn manifest(&self, uri: &Uri) -> Result<Option<Manifest>> {
        let mut lines = self.class_lines()?;
        for (key, value) in pairs(uri)? {
            if LIMIT_SETTINGS.iter().any(|setting| setting.key == key) {
                let invalid = |_| ApiError::invalid(format!("query parameter {key} is no number"));
                let value: u64 = value.parse().map_err(invalid)?;
                lines.push(format!("limits.{key} = {value}"));
            }
        }
        let text = match (&self.manifest, lines.is_empty()) {
            (None, true) => return Ok(None),
            (None, false) => &format!("[class]\n{}", lines.join("\n")),
            (Some(text), true) => text,
            (Some(_), false) => {
                let detail = "query parameter manifest cannot be combined with other settings";
                return Err(ApiError::invalid(detail).hint("put all settings into the manifest"));
            }
        };
        Ok(Some(Manifest::parse(text)?))
    }

    /// The parameters as lines of the section `[class]`. Texts are written as JSON, whose escapes
    /// TOML shares.
    fn class_lines(&self) -> Result<Vec<String>> {
        let mut lines = Vec::new();
        for (key, lists) in [("readonly", &self.readonly), ("atomic", &self.atomic)] {
            let names = lists.iter().flat_map(|list| list.split(','));
            let names: Vec<_> = names.filter(|name| !name.is_empty()).collect();
            lines.extend((!lists.is_empty()).then(|| format!("{key} = {}", json!(names))));
        }
        for (key, text) in [("colocate", &self.colocate), ("instances", &self.instances)] {
            lines.extend(text.as_ref().map(|text| format!("{key} = {}", json!(text))));
        }
        let grid = match (self.grid.as_deref(), self.partitions, self.replicas) {
            (None, None, None) => return Ok(lines),
            (Some(name), None, None) => json!(name).to_string(),
            (None, Some(partitions), Some(replicas)) => {
                format!("{{ partitions = {partitions}, replicas = {replicas} }}")
            }
            _ => {
                let detail = "invalid combination of grid, partitions and replicas";
                let hint = "send grid=NAME, or both partitions and replicas for a separate grid";
                return Err(ApiError::invalid(detail).hint(hint));
            }
        };
        lines.push(format!("grid = {grid}"));
        Ok(lines)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::query;
    use oprc_types::catalog::{InstancePolicy, OwnGrid};

    fn manifest_from_query(text: &str) -> Result<Manifest, ApiError> {
        let uri = format!("/?{text}").parse().unwrap();
        Ok(query::<ManifestParams>(text)?
            .manifest(&uri)?
            .unwrap_or_default())
    }

    #[test]
    fn empty_query_is_the_default_manifest() {
        assert_eq!(manifest_from_query("").unwrap(), Manifest::default());
        assert_eq!(
            manifest_from_query("readonly=&instances=fresh").unwrap(),
            Manifest::default()
        );
    }

    #[test]
    fn every_setting_is_a_parameter_with_its_limits() {
        let query = "readonly=value,history&readonly=all&partitions=4&replicas=1&instances=reused";
        let settings = manifest_from_query(query).unwrap().settings;
        assert_eq!(settings.instances(), InstancePolicy::Reused);
        assert_eq!(settings.readonly, ["all", "history", "value"]);
        assert_eq!(
            settings.own_grid,
            Some(OwnGrid {
                partitions: 4,
                replicas: 1
            })
        );
        for setting in LIMIT_SETTINGS {
            let required = if setting.key == "burst" {
                "calls_per_s=1&"
            } else {
                ""
            };
            let parse = |value| manifest_from_query(&format!("{required}{}={value}", setting.key));
            assert!(parse(setting.cap).is_ok(), "{}", setting.key);
            assert!(
                parse(setting.cap + 1).is_err() && parse(0).is_err() && parse(u64::MAX).is_err(),
                "{}",
                setting.key
            );
        }
    }

    #[test]
    fn whole_manifest_excludes_other_settings() {
        let manifest = "manifest=%5Bclass%5D%0Aname%3D%22Counter%22%0Areadonly%3D%5B%22value%22%5D";
        let parsed = manifest_from_query(manifest).unwrap();
        assert_eq!(parsed.settings.readonly, ["value"]);
        assert!(manifest_from_query(&format!("{manifest}&cpu_ms=1")).is_err());
        assert!(manifest_from_query(&format!("{manifest}&force=true")).is_ok());
    }

    #[test]
    fn invalid_parameters_are_rejected() {
        for query in [
            "cpu_ms=many",
            "readonly=1",
            "readonly=a%22%5D",
            "grid=9",
            "partitions=4",
            "replicas=1",
            "grid=default&partitions=4&replicas=1",
            "partitions=0&replicas=1",
            "colocate=other",
            "instances=other",
            "manifest=%5Bclas%5D",
        ] {
            assert!(manifest_from_query(query).is_err(), "{query}");
        }
    }

    #[test]
    fn flags_are_true_or_false() {
        let options = query::<DeployOptions>("force=true&dry_run=false&cpu_ms=1").unwrap();
        assert!(options.force && !options.dry_run);
        for text in ["force=1", "force", "dry_run=1"] {
            assert!(query::<DeployOptions>(text).is_err(), "{text}");
        }
    }

    #[test]
    fn canary_is_a_whole_percentage() {
        let share = |text| {
            let options = query::<DeployOptions>(text)?;
            options.check().map(|()| options.canary)
        };
        assert_eq!(share("").unwrap(), None);
        assert_eq!(share("canary=1").unwrap(), Some(1));
        assert_eq!(share("canary=99&force=true").unwrap(), Some(99));
        for text in [
            "canary=0",
            "canary=100",
            "canary=10%25",
            "canary=0.5",
            "canary=4294967297",
        ] {
            assert!(share(text).is_err(), "{text}");
        }
    }
}
