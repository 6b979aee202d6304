//! The methods that a class serves as tools of the Model Context Protocol: their form in the
//! manifest (`[class.mcp]`), and the checks of a deployment.

use serde::Deserialize;

use crate::catalog::{ClassSettings, McpObject, McpTools, Method};
use crate::loose_names;

/// The argument of a tool that names the object, with `object = "argument"`.
pub const OBJECT_ARGUMENT: &str = "object_id";
/// The optional argument of a writing tool that makes a call safe to repeat.
pub const KEY_ARGUMENT: &str = "idempotency_key";

/// The table `[class.mcp]`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct McpTable {
    pub(crate) object: McpObject,
    pub(crate) tools: Vec<String>,
}

impl McpObject {
    /// The value in manifests and API documents.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Caller => "caller",
            Self::Argument => "argument",
        }
    }
}

impl McpTools {
    /// Checks that each listed method can be a tool. The error says why not, and what to change.
    pub(crate) fn check(&self, settings: &ClassSettings, methods: &[Method]) -> Result<(), String> {
        for name in &self.tools {
            let unfit = |reason: &str| Err(format!("`{name}` cannot be in mcp.tools: {reason}"));
            let Some(method) = methods.iter().find(|method| method.name == *name) else {
                return unfit("a generic handler has no types; export it as a typed function");
            };
            if settings.is_for_sockets(name) {
                return unfit("clients cannot call the methods of [class.socket]; list another");
            }
            if settings.is_private(name) {
                return unfit("clients cannot call a private method; list another");
            }
            if settings.tasks.contains(name) {
                return unfit("clients cannot start a task; list a workflow that runs it");
            }
            let added = [
                (self.object() == McpObject::Argument).then_some(OBJECT_ARGUMENT),
                (!method.readonly).then_some(KEY_ARGUMENT),
            ];
            for added in added.into_iter().flatten() {
                let mut params = method.params.iter().map(|param| &param.name);
                if let Some(own) = params.find(|own| loose_names::compare(own, added).is_eq()) {
                    return unfit(&format!(
                        "the gateway adds the argument `{added}`; rename the parameter `{own}`"
                    ));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::catalog::{Method, Param};
    use crate::manifest::Manifest;

    /// Checks a table against a component whose only method is `pay(PARAM)`.
    fn check(table: &str, param: &str) -> Result<(), String> {
        let manifest = Manifest::parse(&format!("[class.mcp]\n{table}"));
        let settings = manifest.map_err(|problem| problem.detail)?.settings;
        let method = Method {
            name: "pay".into(),
            params: vec![Param {
                name: param.into(),
                ty: "string".into(),
            }],
            ..Method::default()
        };
        settings.mcp.as_ref().unwrap().check(&settings, &[method])
    }

    #[test]
    fn tables_that_cannot_be_served_are_rejected() {
        let own = "object = 'caller'\ntools = ['pay']";
        let any = "object = 'argument'\ntools = ['pay']";
        let socket = format!("{own}\n[class.socket]\non_close = 'pay'");
        let task = format!("{own}\n[class]\ntasks = ['pay']");
        assert_eq!(check(own, "object-id"), Ok(()));
        for (table, param, expected) in [
            ("tools = ['pay']", "to", "missing field `object`"),
            ("object = 'me'\ntools = []", "to", "`caller` or `argument`"),
            ("object = 'caller'\ntools = ['a b']", "to", "method name"),
            ("object = 'caller'\ntools = ['other']", "to", "no types"),
            (any, "object-id", "rename the parameter `object-id`"),
            (own, "idempotency-key", "`idempotency_key`"),
            (socket.as_str(), "to", "[class.socket]"),
            (task.as_str(), "to", "list a workflow"),
        ] {
            let error = check(table, param).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
