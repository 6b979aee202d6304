//! Refuses what an administrator has suspended: writes of a read-only class, and calls of a
//! quarantined method.

use super::view::{CatalogView, Suspension};
use crate::error::{Code, Execution, Problem};
use crate::id::{ClassName, MethodName};
use crate::loose_names;

/// The name of a class's HTTP handler as a method: in `context`, logs, problems and quarantines.
pub const HTTP_HANDLER_METHOD: &str = "http";

impl CatalogView {
    /// What is suspended of a class; `None` if nothing is.
    pub fn suspension(&self, class: &str) -> Option<&Suspension> {
        let found = self
            .suspensions
            .binary_search_by(|suspension| suspension.class.as_str().cmp(class));
        found.ok().map(|at| &self.suspensions[at])
    }

    /// Checks that the objects of a class may change.
    ///
    /// # Errors
    /// `suspended` if the class is read-only.
    pub fn check_writable(&self, class: &ClassName) -> Result<(), Problem> {
        match self.suspension(class.as_str()) {
            Some(suspension) if suspension.read_only => Err(suspended(
                read_only(class.as_str()),
                end_of_read_only(class.as_str()),
            )),
            _ => Ok(()),
        }
    }

    /// Checks that a method or function may run.
    ///
    /// # Errors
    /// `suspended` if it is quarantined.
    pub fn check_method(&self, class: &ClassName, method: &MethodName) -> Result<(), Problem> {
        let class = class.as_str();
        let method = method.as_str();
        let suspension = self.suspension(class);
        // A quarantine outlives a deployment that changes the spelling of its method.
        let is_meant = |name: &String| loose_names::compare(name, method).is_eq();
        if suspension.is_some_and(|suspension| suspension.quarantined.iter().any(is_meant)) {
            return Err(suspended(
                in_quarantine(class, method),
                end_of_quarantine(class, method),
            ));
        }
        Ok(())
    }

    /// One sentence for everything that is suspended, with the command that ends it.
    pub fn suspension_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for Suspension {
            class,
            read_only: is_read_only,
            quarantined,
        } in &self.suspensions
        {
            if *is_read_only {
                warnings.push(format!("{}: {}", read_only(class), end_of_read_only(class)));
            }
            for method in quarantined {
                let end = end_of_quarantine(class, method);
                warnings.push(format!("{}: {end}", in_quarantine(class, method)));
            }
        }
        warnings
    }
}

fn suspended(detail: String, end: String) -> Problem {
    Problem::new(Code::Suspended, detail)
        .with_execution(Execution::NotRun)
        .hint(end)
}

fn read_only(class: &str) -> String {
    format!("class {class} is read-only")
}

fn end_of_read_only(class: &str) -> String {
    format!("an administrator ends this with `oprc class read-only {class} off`")
}

fn in_quarantine(class: &str, method: &str) -> String {
    format!("method {method} of class {class} is quarantined")
}

fn end_of_quarantine(class: &str, method: &str) -> String {
    format!("an administrator ends this with `oprc class quarantine {class} {method} off`")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_what_is_suspended_is_refused() {
        let suspension = |class: &str, read_only, quarantined: &[&str]| Suspension {
            class: class.into(),
            read_only,
            quarantined: quarantined
                .iter()
                .map(|&method| method.to_owned())
                .collect(),
        };
        let suspensions = vec![
            suspension("A", true, &[]),
            suspension("C", false, &["m", "n"]),
        ];
        let view = CatalogView {
            suspensions,
            ..CatalogView::default()
        };
        for (class, is_writable, runs) in
            [("A", false, true), ("B", true, true), ("C", true, false)]
        {
            let class = ClassName::parse(class).unwrap();
            assert_eq!(view.check_writable(&class).is_ok(), is_writable, "{class}");
            assert_eq!(
                view.check_method(&class, &MethodName::parse("n").unwrap())
                    .is_ok(),
                runs,
                "{class}"
            );
            assert!(
                view.check_method(&class, &MethodName::parse("other").unwrap())
                    .is_ok(),
                "{class}"
            );
        }
        let warnings = view.suspension_warnings();
        assert_eq!(warnings.len(), 3);
        assert!(
            warnings[2].ends_with("`oprc class quarantine C n off`"),
            "{warnings:?}"
        );
    }
}
