//! What end users can reach, as `describe` and the deployment commands show it.

use oprc_gateway::documents::{Audience, EntryPoints, ExposureDocument};

use crate::terminal::output;

/// Adds a table of the entry points, and the hints, to the `text` about a class.
pub(crate) fn appended_to(text: String, exposure: Option<&ExposureDocument>) -> String {
    let Some(ExposureDocument {
        entry_points,
        hints,
    }) = exposure
    else {
        return text;
    };
    let table = if entry_points.is_empty() {
        "nothing is public: end users and the scope call reach no method".to_owned()
    } else {
        output::table(["open to", "kind", "names"], entry_points.iter().map(row))
    };

    let mut paragraphs = vec![text, table];
    paragraphs.extend(hints.iter().map(|hint| format!("hint: {hint}")));
    paragraphs.join("\n\n")
}

fn row(points: &EntryPoints) -> [String; 3] {
    let audience = match points.audience {
        Audience::Anyone => "anyone, without a token",
        Audience::AuthorizedVisitors => "anyone, if authorize agrees",
        Audience::Users => "all signed-in users",
        Audience::AuthorizedUsers => "users, if authorize agrees",
        Audience::ScopeCall => "only the scope call",
        Audience::Unknown => "callers that only a later oprc can name",
    };
    [
        audience.to_owned(),
        points.kind.clone(),
        points.names.join(", "),
    ]
}
