//! The lines that `oprc dev` understands at its prompt.

use std::str::FromStr;

use oprc_types::id::{ClassName, IdError, MethodName, ObjectId};
use serde::de::IgnoredAny;

/// A line of the prompt.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum PromptLine {
    Empty,
    Call(Call),
    /// `:as NAME`, or `:as` for the developer.
    As(Option<String>),
    /// `:logs`
    Logs,
    /// `:quit`
    Quit,
}

/// `ID.METHOD [JSON]` or `FUNCTION [JSON]`, optionally after `CLASS/`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Call {
    target: String,
    /// JSON text.
    pub(super) arguments: Option<String>,
}

/// What a call names.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct CallTarget {
    /// `None` for a function.
    pub(super) object: Option<ObjectId>,
    pub(super) method: MethodName,
}

/// Why a line is not valid.
#[derive(Debug, thiserror::Error)]
pub(super) enum PromptLineError {
    #[error("{0:?} is not a command; the commands are :as, :logs and :quit")]
    Command(String),
    #[error("{0}; a call is ID.METHOD [JSON] or FUNCTION [JSON]")]
    Name(IdError),
    #[error(
        "the arguments are not JSON: {0}; a call with arguments is alice.increment {{\"by\": 5}}"
    )]
    Arguments(serde_json::Error),
}

impl FromStr for PromptLine {
    type Err = PromptLineError;

    fn from_str(line: &str) -> Result<Self, PromptLineError> {
        match line.trim() {
            "" => Ok(Self::Empty),
            ":as" => Ok(Self::As(None)),
            command if command.starts_with(":as ") => {
                Ok(Self::As(Some(command[":as ".len()..].trim().to_owned())))
            }
            ":logs" => Ok(Self::Logs),
            ":quit" => Ok(Self::Quit),
            command if command.starts_with(':') => {
                Err(PromptLineError::Command(command.to_owned()))
            }
            call => parse_call(call).map(Self::Call),
        }
    }
}

fn parse_call(text: &str) -> Result<Call, PromptLineError> {
    let (target, arguments) = match text.split_once(char::is_whitespace) {
        Some((target, arguments)) => (target, Some(arguments.trim_start())),
        None => (text, None),
    };
    if let Some(arguments) = arguments {
        serde_json::from_str::<IgnoredAny>(arguments).map_err(PromptLineError::Arguments)?;
    }
    Ok(Call {
        target: target.to_owned(),
        arguments: arguments.map(str::to_owned),
    })
}

impl Call {
    /// Removes a leading `CLASS/` and returns the class, if it is one of `classes`. Any other slash
    /// is part of the id.
    pub(super) fn take_class<'c>(&mut self, classes: &'c [ClassName]) -> Option<&'c ClassName> {
        let (name, _) = self.target.split_once('/')?;
        let class = classes.iter().find(|class| class.as_str() == name)?;
        self.target.drain(..=class.as_str().len());
        Some(class)
    }

    /// Finds out what the call names. Both ids and names of methods can contain dots:
    /// `names_with_interface` are those of the class that do.
    pub(super) fn target<'n>(
        &self,
        mut names_with_interface: impl Iterator<Item = &'n str>,
    ) -> Result<CallTarget, PromptLineError> {
        let target = self.target.as_str();
        let with_interface = names_with_interface.find_map(|name| {
            let before = target.strip_suffix(name)?;
            (before.is_empty() || before.ends_with('.')).then_some((before.strip_suffix('.'), name))
        });
        let (object, method) = with_interface.unwrap_or_else(|| match target.rsplit_once('.') {
            Some((object, method)) => (Some(object), method),
            None => (None, target),
        });
        Ok(CallTarget {
            object: object
                .map(ObjectId::parse)
                .transpose()
                .map_err(PromptLineError::Name)?,
            method: MethodName::parse(method).map_err(PromptLineError::Name)?,
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const NAMES_WITH_INTERFACE: [&str; 2] = ["stock.get", "cart.get"];

    fn call(line: &str) -> (Option<String>, String, Option<String>) {
        let PromptLine::Call(call) = line.parse().unwrap() else {
            panic!("{line:?} is no call")
        };
        let CallTarget { object, method } = call.target(NAMES_WITH_INTERFACE.into_iter()).unwrap();
        (
            object.map(|id| id.to_string()),
            method.to_string(),
            call.arguments,
        )
    }

    fn error(line: &str) -> PromptLineError {
        match line.parse::<PromptLine>() {
            Ok(PromptLine::Call(call)) => {
                call.target(NAMES_WITH_INTERFACE.into_iter()).unwrap_err()
            }
            Ok(other) => panic!("{line:?}: {other:?}"),
            Err(error) => error,
        }
    }

    #[test]
    fn call_has_an_object_a_method_and_arguments() {
        let of = |object: Option<&str>, method: &str, arguments: Option<&str>| {
            (
                object.map(str::to_owned),
                method.to_owned(),
                arguments.map(str::to_owned),
            )
        };
        let by = r#"{"by": 5}"#;
        assert_eq!(
            call(r#"alice.increment {"by": 5}"#),
            of(Some("alice"), "increment", Some(by))
        );
        assert_eq!(
            call("  alice.increment\t  {\"by\": 5} \r"),
            of(Some("alice"), "increment", Some(by))
        );
        assert_eq!(call("a.b@c.d.value"), of(Some("a.b@c.d"), "value", None));
        assert_eq!(call("total"), of(None, "total", None));
        assert_eq!(call("add -5"), of(None, "add", Some("-5")));
        assert_eq!(call("a.b.stock.get"), of(Some("a.b"), "stock.get", None));
        assert_eq!(call("cart.get"), of(None, "cart.get", None));
        assert_eq!(call("restock.get"), of(Some("restock"), "get", None));
    }

    #[test]
    fn commands_and_empty_lines_are_recognised() {
        let parse = |line: &str| line.parse::<PromptLine>().unwrap();
        assert_eq!(
            [parse(""), parse(" \r")],
            [PromptLine::Empty, PromptLine::Empty]
        );
        assert_eq!(
            [parse(":logs"), parse(" :quit ")],
            [PromptLine::Logs, PromptLine::Quit]
        );
    }

    #[test]
    fn error_names_the_invalid_part_and_what_is_allowed() {
        for (line, invalid, allowed) in [
            (":exit", ":exit", ":quit"),
            ("..value", "object id", "ID.METHOD"),
            (".value", "object id", "ID.METHOD"),
            (".stock.get", "object id", "ID.METHOD"),
            ("alice. 5", "method name", "ID.METHOD"),
            ("alice.increment(5)", "method name", "FUNCTION [JSON]"),
            ("alice.increment by=5", "not JSON", r#"{"by": 5}"#),
            ("alice.increment 5 6", "not JSON", r#"{"by": 5}"#),
        ] {
            let error = error(line).to_string();
            assert!(
                error.contains(invalid) && error.contains(allowed),
                "{line}: {error}"
            );
        }
    }
}
