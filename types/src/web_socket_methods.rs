//! The methods that serve the WebSockets of a class's objects: their form in the manifest (`[class.socket]`), and their
//! validation.

use serde::Deserialize;

use crate::catalog::SocketMethods;
use crate::error::Problem;
use crate::id::MethodName;

/// The table `[class.socket]`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SocketTable {
    #[serde(rename = "on_connect")]
    connect: Option<String>,
    #[serde(rename = "on_message")]
    message: Option<String>,
    #[serde(rename = "on_close")]
    close: Option<String>,
}

impl SocketTable {
    /// Validates the names of the methods.
    ///
    /// # Errors
    /// `invalid` for a malformed name.
    pub(crate) fn check(self) -> Result<SocketMethods, Problem> {
        let Self {
            connect,
            message,
            close,
        } = self;
        for name in [&connect, &message, &close].into_iter().flatten() {
            MethodName::parse(name)?;
        }
        Ok(SocketMethods {
            connect,
            message,
            close,
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::catalog::SocketMethods;
    use crate::manifest::Manifest;

    fn parse(text: &str) -> Result<Option<SocketMethods>, String> {
        let manifest = Manifest::parse(text).map_err(|problem| problem.to_string())?;
        Ok(manifest.settings.socket)
    }

    #[test]
    fn each_method_is_optional() {
        assert_eq!(parse("[class]"), Ok(None));
        assert_eq!(parse("[class.socket]"), Ok(Some(SocketMethods::default())));
        let methods = SocketMethods {
            connect: Some("join".into()),
            message: Some("say".into()),
            close: Some("leave".into()),
        };
        let text =
            "[class.socket]\non_connect = \"join\"\non_message = \"say\"\non_close = \"leave\"";
        assert_eq!(parse(text), Ok(Some(methods)));
    }

    #[test]
    fn malformed_names_and_unknown_keys_are_rejected() {
        for key in ["on_connect", "on_message", "on_close"] {
            let error = parse(&format!("[class.socket]\n{key} = \"a b\"")).unwrap_err();
            assert!(error.contains("method name"), "{error}");
        }
        assert!(
            parse("[class.socket]\non_open = \"a\"")
                .unwrap_err()
                .contains("on_close")
        );
    }
}
