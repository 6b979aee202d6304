//! A class's manifest in query parameters: its keys as single parameters, such as
//! `?readonly=value&cpu_ms=800`, or the whole text as `?manifest=...`. Both go through the parser for
//! `oprc.toml`.

use std::fmt::Write as _;

use oprc_types::canary::CANARY_PERCENT_MAX;
use oprc_types::id::{ClassName, MethodName};
use oprc_types::limits::LIMIT_SETTINGS;
use oprc_types::manifest::{DEFAULT_GRID, Manifest};

use crate::http::api_error::ApiError;
use crate::http::request::query_params::Query;

/// Option of a deployment: allow changes that break existing callers.
pub(crate) const FORCE: &str = "force";
/// Option of a deployment: deploy as a canary for this percentage of objects.
pub(crate) const CANARY: &str = "canary";
/// Option of a deployment: check it, but deploy nothing.
pub(crate) const DRY_RUN: &str = "dry_run";
/// Keys of the manifest besides the limits.
const KEYS: [&str; 8] = [
    "manifest",
    "readonly",
    "atomic",
    "colocate",
    "instances",
    "grid",
    "partitions",
    "replicas",
];

/// Reads the manifest from a request's query.
///
/// # Errors
/// `invalid` for unknown parameters and for an invalid manifest.
pub(crate) fn manifest_from_query(query: Option<&str>) -> Result<Manifest, ApiError> {
    let parameters = parse(query)?;
    if let Some(text) = parameters.one("manifest")? {
        if manifest_keys().any(|key| key != "manifest" && parameters.all(key).next().is_some()) {
            return Err(ApiError::invalid(
                "query parameter manifest cannot be combined with other settings",
            )
            .hint("put all settings into the manifest"));
        }
        return Ok(Manifest::parse(text)?);
    }
    Ok(Manifest::parse(&manifest_text(&parameters)?)?)
}

/// Options of a deployment that are not part of the manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DeployOptions {
    /// Allow changes that break existing callers.
    pub(crate) force: bool,
    /// Deploy as a canary for this percentage of objects.
    pub(crate) canary: Option<u32>,
    /// Only check the deployment.
    pub(crate) dry_run: bool,
}

impl DeployOptions {
    /// Reads the options from a query that may also contain the manifest.
    ///
    /// # Errors
    /// `invalid` for unknown parameters and for invalid values of the options.
    pub(crate) fn beside_manifest(query: Option<&str>) -> Result<Self, ApiError> {
        Self::new(&parse(query)?)
    }

    /// Reads the options from a query that may contain nothing else.
    ///
    /// # Errors
    /// As [`Self::beside_manifest`].
    pub(crate) fn without_manifest(query: Option<&str>) -> Result<Self, ApiError> {
        Self::new(&Query::parse(query, &[FORCE, CANARY, DRY_RUN])?)
    }

    fn new(query: &Query<'_>) -> Result<Self, ApiError> {
        let share = |percent: u64| {
            u32::try_from(percent).ok().filter(|share| (1..=CANARY_PERCENT_MAX).contains(share)).ok_or_else(
                || {
                    let detail = format!(
                        "canary = {percent} is not allowed; it may be 1 to {CANARY_PERCENT_MAX} percent"
                    );
                    ApiError::invalid(detail).hint(
                    "to end a canary use POST .../rollback (oprc rollback), to promote it POST .../promote \
                     (oprc promote)",
                )
                },
            )
        };
        Ok(Self {
            force: query.flag(FORCE)?,
            canary: query.number(CANARY)?.map(share).transpose()?,
            dry_run: query.flag(DRY_RUN)?,
        })
    }
}

fn parse(query: Option<&str>) -> Result<Query<'_>, ApiError> {
    Query::parse(
        query,
        &manifest_keys()
            .chain([FORCE, CANARY, DRY_RUN])
            .collect::<Vec<_>>(),
    )
}

fn manifest_keys() -> impl Iterator<Item = &'static str> {
    KEYS.into_iter()
        .chain(LIMIT_SETTINGS.iter().map(|setting| setting.key))
}

/// Converts the parameters to the text of a manifest.
fn manifest_text(parameters: &Query<'_>) -> Result<String, ApiError> {
    let mut text = String::from("[class]\n");
    for key in ["readonly", "atomic"] {
        let _ = write!(text, "{key} = [");
        let names = parameters.all(key).flat_map(|names| names.split(','));
        for name in names.filter(|name| !name.is_empty()) {
            let _ = write!(text, "\"{}\",", MethodName::parse(name)?); // a valid name needs no escapes
        }
        text.push_str("]\n");
    }
    match parameters.one("colocate")? {
        None => {}
        Some("prefix") => text.push_str("colocate = \"prefix\"\n"),
        Some(_) => {
            return Err(ApiError::invalid(
                "the query parameter colocate may only be `prefix`",
            ));
        }
    }
    match parameters.one("instances")? {
        None | Some("fresh") => {}
        Some("reused") => text.push_str("instances = \"reused\"\n"),
        Some(_) => {
            return Err(ApiError::invalid(
                "the query parameter instances may only be `fresh` or `reused`",
            ));
        }
    }
    match (
        parameters.one("grid")?,
        parameters.number("partitions")?,
        parameters.number("replicas")?,
    ) {
        (None | Some(DEFAULT_GRID), None, None) => {}
        (None, Some(partitions), Some(replicas)) => {
            let _ = writeln!(
                text,
                "grid = {{ partitions = {partitions}, replicas = {replicas} }}"
            );
        }
        _ => {
            return Err(
                ApiError::invalid("invalid combination of grid, partitions and replicas")
                    .hint("send grid=default, or both partitions and replicas for a separate grid"),
            );
        }
    }
    text.push_str("[class.limits]\n");
    for setting in LIMIT_SETTINGS {
        if let Some(value) = parameters.number(setting.key)? {
            let _ = writeln!(text, "{} = {value}", setting.key); // writing to a String cannot fail
        }
    }
    Ok(text)
}

/// Checks that the manifest names no other class.
pub(crate) fn expect_name(manifest: &Manifest, class: &ClassName) -> Result<(), ApiError> {
    match &manifest.name {
        Some(name) if name != class => Err(ApiError::invalid(format!(
            "the manifest is for class {name}"
        ))
        .hint("deploy it under the name in the manifest, or change class.name in the manifest")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::catalog::{InstancePolicy, OwnGrid};

    #[test]
    fn empty_query_is_the_default_manifest() {
        assert_eq!(manifest_from_query(None).unwrap(), Manifest::default());
        assert_eq!(
            manifest_from_query(Some("grid=default&readonly=&instances=fresh")).unwrap(),
            Manifest::default()
        );
    }

    #[test]
    fn every_setting_is_a_parameter_with_its_limits() {
        let query = "readonly=value,history&readonly=all&partitions=4&replicas=1&instances=reused";
        let settings = manifest_from_query(Some(query)).unwrap().settings;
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
            let parse =
                |value| manifest_from_query(Some(&format!("{required}{}={value}", setting.key)));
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
        let parsed = manifest_from_query(Some(manifest)).unwrap();
        assert_eq!(parsed.settings.readonly, ["value"]);
        assert!(expect_name(&parsed, &ClassName::parse("Counter").unwrap()).is_ok());
        assert!(expect_name(&parsed, &ClassName::parse("Other").unwrap()).is_err());
        assert!(manifest_from_query(Some(&format!("{manifest}&cpu_ms=1"))).is_err());
        assert!(manifest_from_query(Some(&format!("{manifest}&force=true"))).is_ok());
    }

    #[test]
    fn force_is_true_or_false() {
        let force = |query| DeployOptions::beside_manifest(query).map(|options| options.force);
        assert!(force(Some("force=true&cpu_ms=1")).unwrap());
        assert!(!force(Some("force=false")).unwrap() && !force(None).unwrap());
        assert!(force(Some("force=1")).is_err() && force(Some("force")).is_err());
        assert_eq!(
            manifest_from_query(Some("force=true&canary=10&dry_run=true")).unwrap(),
            Manifest::default()
        );
        let dry_run = |query| DeployOptions::without_manifest(query).map(|options| options.dry_run);
        assert!(
            dry_run(Some("dry_run=true")).unwrap()
                && !dry_run(None).unwrap()
                && dry_run(Some("dry_run=1")).is_err()
        );
    }

    #[test]
    fn canary_is_a_whole_percentage() {
        for parse in [
            DeployOptions::without_manifest,
            DeployOptions::beside_manifest,
        ] {
            let share = |query| parse(Some(query)).map(|options| options.canary);
            assert_eq!(share("").unwrap(), None);
            assert_eq!(share("canary=1").unwrap(), Some(1));
            assert_eq!(share("canary=99&force=true").unwrap(), Some(99));
            for query in [
                "canary=0",
                "canary=100",
                "canary=",
                "canary=10%25",
                "canary=0.5",
                "canary=4294967297",
            ] {
                assert!(share(query).is_err(), "{query}");
            }
            assert!(share("canary=1&canary=2").is_err());
        }
        assert!(
            DeployOptions::without_manifest(Some("cpu_ms=1")).is_err()
                && DeployOptions::beside_manifest(Some("cpu_ms=1")).is_ok()
        );
    }

    #[test]
    fn invalid_parameters_are_rejected() {
        for query in [
            "cpu=5",
            "cpu_ms=many",
            "readonly=1",
            "readonly=a%22%5D",
            "grid=other",
            "partitions=4",
            "replicas=1",
            "grid=default&partitions=4&replicas=1",
            "partitions=0&replicas=1",
            "cpu_ms=1&cpu_ms=2",
            "manifest=%5Bclas%5D",
        ] {
            assert!(manifest_from_query(Some(query)).is_err(), "{query}");
        }
    }
}
