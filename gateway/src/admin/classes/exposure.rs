//! What a class opens to callers that are not trusted with its data.

use oprc_types::catalog::{Class, ClassSettings, FunctionList, Method};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::auth::Caller;

/// What end users and clients with only the scope `call` can reach. Absent if the class marks
/// nothing as public, and the server requires no credentials.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Exposure)]
pub struct ExposureDocument {
    /// Each is listed once, with its widest audience.
    pub entry_points: Vec<EntryPoints>,
    /// Settings that have no effect without another one, each with the remedy.
    pub hints: Vec<String>,
}

/// The entry points of one kind that one audience reaches.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct EntryPoints {
    pub audience: Audience,
    /// `methods`, `functions`, `sockets`, `MCP tools` or `HTTP paths`.
    pub kind: String,
    /// Names as in the source, or paths. `$connect` stands for opening a socket.
    pub names: Vec<String>,
}

/// Who reaches an entry point: `anyone` without a token, those `authorized-visitors` to whom
/// `authorize` agrees, all signed-in `users`, `authorized-users`, or only clients with the
/// `scope-call`. `unknown` is never sent: it stands for the cases of later releases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Audience {
    Anyone,
    AuthorizedVisitors,
    Users,
    AuthorizedUsers,
    ScopeCall,
    #[serde(other)]
    Unknown,
}

impl ExposureDocument {
    /// Returns `None` if it would tell `reader` nothing, because the server and the class both do
    /// without access control.
    pub(crate) fn new(class: &Class, reader: &Caller) -> Option<Self> {
        let settings = &class.settings;
        let marked = [
            settings.public_paths(),
            settings.public_methods.as_slice(),
            settings.public_functions.as_slice(),
        ];
        let has_marks = settings.has_authorize || marked.iter().any(|names| !names.is_empty());
        (has_marks || reader.is_authenticated()).then(|| Self {
            entry_points: entry_points(class),
            hints: hints(class),
        })
    }
}

fn entry_points(class: &Class) -> Vec<EntryPoints> {
    let settings = &class.settings;
    let of_objects = if settings.has_authorize {
        Audience::AuthorizedUsers
    } else {
        Audience::ScopeCall
    };

    let by_audience = |names: &[String], is_function| {
        let (open, others): (Vec<_>, Vec<_>) = names
            .iter()
            .partition(|it| settings.is_open_to_visitors(it, is_function));
        (source_names(class, open), source_names(class, others))
    };
    let (visitor_methods, methods) = by_audience(&settings.public_methods, false);
    let (visitor_functions, functions) = by_audience(&settings.public_functions, true);
    let tools = source_names(
        class,
        tools(settings).filter(|it| settings.is_public(it, false)),
    );

    // other sockets need the scope `read`
    let mut sockets = Vec::new();
    if let Some(socket) = &settings.socket
        && (settings.has_authorize || socket.allows_without_read)
    {
        sockets.push("$connect".to_owned());
        sockets.extend(source_names(class, &socket.message));
    }

    let public_paths = settings.public_paths().to_vec();
    let any_path = "/*".to_owned();
    let has_closed_paths = class.serves_http && !public_paths.contains(&any_path);
    let closed_paths = Vec::from_iter(has_closed_paths.then_some(any_path));

    let all = [
        (Audience::Anyone, "HTTP paths", public_paths),
        (Audience::Anyone, "functions", visitor_functions),
        (Audience::AuthorizedVisitors, "methods", visitor_methods),
        (Audience::Users, "functions", functions),
        (of_objects, "methods", methods),
        (of_objects, "sockets", sockets),
        (of_objects, "MCP tools", tools),
        (Audience::ScopeCall, "HTTP paths", closed_paths),
    ];
    all.into_iter()
        .filter(|(_, _, names)| !names.is_empty())
        .map(|(audience, kind, names)| EntryPoints {
            audience,
            kind: kind.to_owned(),
            names,
        })
        .collect()
}

fn hints(class: &Class) -> Vec<String> {
    let Class { name, settings, .. } = class;
    let mut hints = Vec::new();

    let opens_objects = !settings.public_methods.is_empty() || settings.socket.is_some();
    if opens_objects && !settings.has_authorize {
        hints.push(format!(
            "{name} has no `authorize`, so end users reach none of its objects; to admit users, \
             add `authorize` to the class"
        ));
    }
    if settings.has_authorize && !opens_objects {
        hints.push(format!(
            "{name} has `authorize`, but no public method; mark those for end users with @public, \
             or list them in `methods` of [class.allow]"
        ));
    }

    let closed = source_names(
        class,
        tools(settings).filter(|it| !settings.is_public(it, false)),
    );
    if !closed.is_empty() {
        hints.push(format!(
            "these MCP tools need the scope write: {}; to open them, mark them with @public, or \
             list them in `methods` of [class.allow]",
            closed.join(", ")
        ));
    }
    hints
}

fn tools(settings: &ClassSettings) -> impl Iterator<Item = &String> {
    settings.mcp.iter().flat_map(|mcp| &mcp.tools)
}

fn source_names<'a>(class: &Class, exported: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let in_source = |name: &String| {
        let method = class.method_like(name);
        method.map_or_else(|| name.clone(), |method| method.parsed_schema().name)
    };
    exported.into_iter().map(in_source).collect()
}

/// Returns what a client with only the scope `call` may know of a class: its public methods, and
/// how they run. It names what it copies, so that a new setting is hidden by default.
pub(super) fn public_part(class: &Class) -> Class {
    let settings = &class.settings;
    let is_public = |name: &str| settings.is_public(name, false) || settings.is_public(name, true);
    let public = |names: &[String]| names.iter().filter(|it| is_public(it)).cloned().collect();
    let is_shown = |method: &&Method| is_public(&method.name);
    Class {
        name: class.name.clone(),
        doc: class.doc.clone(),
        version: class.version,
        digest: class.digest.clone(),
        deployed_at_ms: class.deployed_at_ms,
        generic: class.generic,
        serves_http: class.serves_http,
        methods: class.methods.iter().filter(is_shown).cloned().collect(),
        settings: ClassSettings {
            readonly: public(&settings.readonly),
            atomic: public(&settings.atomic),
            workflows: public(&settings.workflows),
            external: public(&settings.external),
            functions: settings.functions.as_ref().map(|it| FunctionList {
                names: public(&it.names),
            }),
            public_methods: settings.public_methods.clone(),
            public_functions: settings.public_functions.clone(),
            public_options: settings.public_options.clone(),
            ..ClassSettings::default()
        },
        ..Class::default()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use oprc_types::manifest::Manifest;

    use super::*;

    /// What a server without authentication shows.
    fn exposure(manifest: &str, has_authorize: bool) -> Option<ExposureDocument> {
        let manifest = Manifest::parse(&format!("[class]\n{manifest}")).unwrap();
        let class = Class {
            settings: ClassSettings {
                has_authorize,
                ..manifest.settings
            },
            ..Class::default()
        };
        ExposureDocument::new(&class, &Caller::default())
    }

    #[test]
    fn class_without_marks_is_quiet_without_authentication() {
        assert!(exposure("socket.on_message = 'say'", false).is_none());
    }

    #[test]
    fn authorize_decides_the_audience_of_methods_but_not_of_functions() {
        use Audience::{Anyone, AuthorizedUsers, AuthorizedVisitors, ScopeCall, Users};
        let manifest =
            "allow = { methods = ['m', 'v'], functions = ['f', 'g'], visitors = ['g', 'v'] }";
        let listed = |has_authorize| {
            let points = exposure(manifest, has_authorize)
                .unwrap()
                .entry_points
                .into_iter();
            points
                .map(|it| (it.audience, it.names.join(",")))
                .collect::<Vec<_>>()
        };
        let with = [
            (Anyone, "g"),
            (AuthorizedVisitors, "v"),
            (Users, "f"),
            (AuthorizedUsers, "m"),
        ];
        assert_eq!(
            listed(true),
            with.map(|(audience, names)| (audience, names.to_owned()))
        );
        let without = [(Anyone, "g"), (Users, "f"), (ScopeCall, "m,v")];
        assert_eq!(
            listed(false),
            without.map(|(audience, names)| (audience, names.to_owned()))
        );
    }

    #[test]
    fn setting_without_effect_gets_its_remedy() {
        let tools = "allow.methods = ['m']\nmcp = { object = 'caller', tools = ['m', 't'] }";
        for (manifest, has_authorize, remedy) in [
            ("allow.methods = ['m']", false, "add `authorize`"),
            ("", true, "but no public method"),
            (tools, true, "need the scope write: t;"),
        ] {
            let hints = exposure(manifest, has_authorize).unwrap().hints;
            assert!(hints.len() == 1 && hints[0].contains(remedy), "{hints:?}");
        }
    }
}
