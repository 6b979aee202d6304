//! The form of schedules in the manifest (`[[class.schedule]]`), and their validation.

use serde::Deserialize;
use serde_json::Value;

use super::timetable::Timetable;
use crate::catalog::{MissedRuns, Schedule};
use crate::error::{Code, Problem};
use crate::id::{MethodName, ObjectId, ScheduleName};
use crate::limits::{CLASS_SCHEDULES_MAX, CRON_BYTES_MAX};
use crate::plain_json::PlainJson;

/// The time zone without the key `timezone`.
const DEFAULT_TIME_ZONE: &str = "UTC";
/// The member that a date of TOML gets as a [`Value`], which has no dates.
const TOML_DATE_MEMBER: &str = "$__toml_private_datetime";

/// One `[[class.schedule]]` table.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ScheduleTable {
    name: String,
    cron: String,
    timezone: Option<String>,
    object: Option<String>,
    method: Option<String>,
    function: Option<String>,
    arguments: Option<PlainJson>,
    #[serde(default)]
    missed: MissedSetting,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "kebab-case")]
enum MissedSetting {
    #[default]
    RunOnce,
    Skip,
}

/// Validates the schedules of a manifest.
///
/// # Errors
/// `invalid` with the name of the schedule and its error.
pub(crate) fn check_schedule_tables(tables: Vec<ScheduleTable>) -> Result<Vec<Schedule>, Problem> {
    if tables.len() > CLASS_SCHEDULES_MAX {
        let count = tables.len();
        return Err(invalid(format!(
            "{count} schedules; a class may have {CLASS_SCHEDULES_MAX}"
        )));
    }
    let mut schedules: Vec<Schedule> = Vec::with_capacity(tables.len());
    for table in tables {
        let name = ScheduleName::parse(&table.name)?;
        let schedule =
            check(table).map_err(|error| invalid(format!("schedule {name}: {error}")))?;
        if schedules.iter().any(|other| other.name == schedule.name) {
            return Err(invalid(format!("two schedules have the name {name}")));
        }
        schedules.push(schedule);
    }
    Ok(schedules)
}

fn check(table: ScheduleTable) -> Result<Schedule, String> {
    let ScheduleTable {
        name,
        cron,
        timezone,
        object,
        method,
        function,
        arguments,
        missed,
    } = table;
    let timezone = timezone.unwrap_or_else(|| DEFAULT_TIME_ZONE.to_owned());
    if cron.len() > CRON_BYTES_MAX {
        return Err(format!(
            "cron has {} bytes; at most {CRON_BYTES_MAX} are allowed",
            cron.len()
        ));
    }
    Timetable::parse(&cron, &timezone)?;
    let (object, method) = match (method, function) {
        (Some(method), None) => (Some(object.unwrap_or_else(|| name.clone())), method),
        (None, Some(function)) if object.is_none() => (None, function),
        _ => {
            return Err("it needs either `method`, with or without `object`, or `function`".into());
        }
    };
    MethodName::parse(&method).map_err(|error| error.to_string())?;
    if let Some(object) = &object {
        ObjectId::parse(object).map_err(|error| error.to_string())?;
    }
    let arguments = arguments
        .as_ref()
        .map(check_arguments)
        .transpose()?
        .unwrap_or_default();
    let missed = match missed {
        MissedSetting::RunOnce => MissedRuns::RunOnce,
        MissedSetting::Skip => MissedRuns::Skip,
    };
    Ok(Schedule {
        name,
        cron,
        timezone,
        object,
        method,
        arguments,
        missed: missed as i32,
    })
}

/// Returns the arguments as JSON text.
fn check_arguments(PlainJson(arguments): &PlainJson) -> Result<String, String> {
    let text = arguments.to_string();
    if !matches!(arguments, Value::Array(_) | Value::Object(_)) || text.contains(TOML_DATE_MEMBER) {
        let allowed =
            "a table with the parameters by name, or an array in their order, without dates";
        return Err(format!("`arguments` may be {allowed}"));
    }
    Ok(text)
}

fn invalid(detail: String) -> Problem {
    Problem::new(Code::Invalid, detail).on("parse", "manifest")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Manifest;

    fn parse(text: &str) -> Result<Vec<Schedule>, String> {
        let manifest = Manifest::parse(text).map_err(|problem| problem.to_string())?;
        Ok(manifest.settings.schedules)
    }

    /// A schedule with these keys besides its name and times.
    fn schedule(keys: &str) -> Result<Schedule, String> {
        parse(&format!(
            "[[class.schedule]]\nname = \"nightly\"\ncron = \"0 3 * * *\"\n{keys}"
        ))
        .map(|mut schedules| schedules.remove(0))
    }

    #[test]
    fn schedule_has_defaults() {
        let expected = Schedule {
            name: "nightly".into(),
            cron: "0 3 * * *".into(),
            timezone: "UTC".into(),
            object: Some("nightly".into()),
            method: "report".into(),
            arguments: String::new(),
            missed: MissedRuns::RunOnce as i32,
        };
        assert_eq!(schedule("method = \"report\""), Ok(expected.clone()));
        let function = Schedule {
            object: None,
            ..expected
        };
        assert_eq!(schedule("function = \"report\""), Ok(function));
    }

    /// Parsing the string would bypass the limit on the levels of a manifest.
    #[test]
    fn no_string_in_arguments_is_parsed() {
        let keys = r#"method = "a"
            arguments = { "$serde_json::private::RawValue" = "[1]" }"#;
        let expected = r#"{"$serde_json::private::RawValue":"[1]"}"#;
        assert_eq!(schedule(keys).unwrap().arguments, expected);
    }

    #[test]
    fn all_keys_are_read() {
        let keys = "timezone = \"Europe/Berlin\"\nobject = \"eu:all\"\nmethod = \"report\"\n\
                    arguments = [1, { a = \"b\" }, [true]]\nmissed = \"skip\"";
        let found = schedule(keys).unwrap();
        assert_eq!(
            (found.timezone.as_str(), found.object.as_deref()),
            ("Europe/Berlin", Some("eu:all"))
        );
        assert_eq!(found.arguments, r#"[1,{"a":"b"},[true]]"#);
        assert_eq!(found.missed(), MissedRuns::Skip);
        let named = schedule("function = \"f\"\narguments = { by = 1.5 }").unwrap();
        assert_eq!(named.arguments, r#"{"by":1.5}"#);
    }

    #[test]
    fn errors_name_the_schedule() {
        for (keys, error) in [
            ("", "schedule nightly: it needs either `method`"),
            ("method = \"a\"\nfunction = \"a\"", "it needs either"),
            ("function = \"a\"\nobject = \"o\"", "it needs either"),
            ("method = \"9\"", "method name"),
            ("method = \"a\"\nobject = \".\"", "object id"),
            (
                "method = \"a\"\ntimezone = \"Berlin\"",
                "timezone = \"Berlin\" is unknown",
            ),
            (
                "method = \"a\"\narguments = 1",
                "`arguments` may be a table",
            ),
            ("method = \"a\"\narguments = [1979-05-27]", "without dates"),
            ("method = \"a\"\nmissed = \"all\"", "run-once"),
            ("method = \"a\"\nargs = []", "args"),
        ] {
            let found = schedule(keys).unwrap_err();
            assert!(found.contains(error), "{keys}: {found}");
        }
        let hourly = "[[class.schedule]]\nname = \"a\"\ncron = \"0 * * *\"\nmethod = \"m\"";
        assert!(
            parse(hourly)
                .unwrap_err()
                .contains("schedule a: cron = \"0 * * *\": it has 4 fields")
        );
        assert!(
            parse(&hourly.replace("\"a\"", "\"1\""))
                .unwrap_err()
                .contains("schedule name")
        );
    }

    #[test]
    fn cron_expression_past_the_limit_is_rejected() {
        let with_bytes = |bytes: usize| {
            let cron = format!("{:bytes$}", "* * * * *");
            parse(&format!(
                "[[class.schedule]]\nname = \"a\"\ncron = \"{cron}\"\nfunction = \"f\""
            ))
        };
        with_bytes(CRON_BYTES_MAX).unwrap();
        let error = with_bytes(CRON_BYTES_MAX + 1).unwrap_err();
        assert!(error.contains("cron has 513 bytes"), "{error}");
    }

    #[test]
    fn schedules_of_a_class_are_limited() {
        let one = |n: usize| {
            format!("[[class.schedule]]\nname = \"s{n}\"\ncron = \"* * * * *\"\nfunction = \"f\"\n")
        };
        let many = |count: usize| parse(&(0..count).map(one).collect::<String>());
        assert_eq!(
            many(CLASS_SCHEDULES_MAX).map(|schedules| schedules.len()),
            Ok(CLASS_SCHEDULES_MAX)
        );
        assert!(
            many(CLASS_SCHEDULES_MAX + 1)
                .unwrap_err()
                .contains("33 schedules")
        );
        assert!(
            parse(&(one(0) + &one(0)))
                .unwrap_err()
                .contains("two schedules have the name s0")
        );
    }
}
