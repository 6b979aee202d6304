//! The methods that serve the WebSockets of a class's objects: their form in the manifest
//! (`[class.socket]`), and their validation.

use serde::Deserialize;

use crate::catalog::SocketMethods;
use crate::error::{Code, Problem};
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
    needs_read: Option<bool>,
}

impl SocketTable {
    /// Validates the names of the methods.
    ///
    /// # Errors
    /// `invalid` for a malformed name, and for `needs_read = false` without `on_connect`.
    pub(crate) fn check(self) -> Result<SocketMethods, Problem> {
        let Self {
            connect,
            message,
            close,
            needs_read,
        } = self;
        for name in [&connect, &message, &close].into_iter().flatten() {
            MethodName::parse(name)?;
        }
        let allows_without_read = needs_read == Some(false);
        if allows_without_read && connect.is_none() {
            let detail = "with needs_read = false, [class.socket] needs on_connect, which decides whether a client may join";
            return Err(Problem::new(Code::Invalid, detail));
        }
        Ok(SocketMethods {
            connect,
            message,
            close,
            allows_without_read,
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
            allows_without_read: false,
        };
        let text =
            "[class.socket]\non_connect = \"join\"\non_message = \"say\"\non_close = \"leave\"";
        assert_eq!(parse(text), Ok(Some(methods)));
    }

    #[test]
    fn clients_without_read_need_on_connect() {
        let text = "[class.socket]\nneeds_read = false";
        assert!(parse(text).unwrap_err().contains("on_connect"));
        let methods = parse(&format!("{text}\non_connect = \"join\"")).unwrap();
        assert!(methods.unwrap().allows_without_read);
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
