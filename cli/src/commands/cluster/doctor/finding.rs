//! The result of a check.

use serde::Serialize;
use serde_json::json;

use crate::failure::{Failure, Result};
use crate::terminal::output;

/// Lines after the first one are indented by the width of the severity.
const INDENTATION: &str = "\n         ";

/// How serious a finding is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Severity {
    Ok,
    /// Nothing has failed yet.
    Warning,
    /// Something does not work, or would not work.
    Error,
}

/// What a check has found.
#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Finding {
    pub(super) severity: Severity,
    /// What was checked, such as `disk`.
    subject: &'static str,
    detail: String,
    /// What solves the problem, with a command if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    remedy: Option<String>,
}

impl Finding {
    pub(super) fn ok(subject: &'static str, detail: impl Into<String>) -> Self {
        Self::new(Severity::Ok, subject, detail)
    }

    pub(super) fn warning(subject: &'static str, detail: impl Into<String>) -> Self {
        Self::new(Severity::Warning, subject, detail)
    }

    pub(super) fn error(subject: &'static str, detail: impl Into<String>) -> Self {
        Self::new(Severity::Error, subject, detail)
    }

    pub(super) fn new(
        severity: Severity,
        subject: &'static str,
        detail: impl Into<String>,
    ) -> Self {
        Self {
            severity,
            subject,
            detail: detail.into(),
            remedy: None,
        }
    }

    /// Adds what solves the problem.
    pub(super) fn remedy(mut self, remedy: impl Into<String>) -> Self {
        self.remedy = Some(remedy.into());
        self
    }

    /// The finding for a terminal: severity, subject and detail, with the remedy on a line of its
    /// own.
    pub(super) fn text(&self) -> String {
        let severity = format!("{:?}", self.severity).to_lowercase();
        let mut text = format!("{}: {}", self.subject, self.detail);
        if let Some(remedy) = &self.remedy {
            text.extend(["\nto solve this: ", remedy]);
        }
        format!("{severity:<9}{}", text.replace('\n', INDENTATION))
    }
}

/// Prints the findings. Fails if one of them is an error, with a message that begins with
/// `consequence`.
pub(super) fn report(findings: &[Finding], as_json: bool, consequence: &str) -> Result<()> {
    if as_json {
        output::json(&json!({ "items": findings }))?;
    } else {
        let texts: Vec<_> = findings.iter().map(Finding::text).collect();
        output::line(&texts.join("\n"))?;
    }
    let errors = findings.iter().filter(|it| it.severity == Severity::Error);
    let all = findings.len();
    match errors.count() {
        0 => Ok(()),
        errors => Err(Failure::Unsuccessful(
            format!("{consequence}{errors} of {all} results are errors"),
            "solve them as the results say, and repeat the command",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remedy_is_on_a_line_of_its_own() {
        let finding =
            Finding::warning("data directory", "other users can access it").remedy("chmod 700 d");
        let text = "warning  data directory: other users can access it\n         to solve this: chmod 700 d";
        assert_eq!(finding.text(), text);
        assert_eq!(
            Finding::ok("disk", "5 GiB are free").text(),
            "ok       disk: 5 GiB are free"
        );
    }
}
