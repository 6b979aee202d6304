//! `oprc work ls` without a class: the work of a whole project in one table.

use oprc_gateway::documents::WorkDocument;
use serde::Serialize;

use super::text;
use crate::arguments::address::{address_text, class_path};
use crate::client::Client;
use crate::commands::project_classes::project_classes;
use crate::failure::Result;
use crate::terminal::output;

/// The items that are shown of each class, so that a busy one does not hide the others.
const CLASS_ITEMS_MAX: usize = 200;

#[derive(Serialize)]
struct ProjectWork {
    items: Vec<ClassWork>,
    /// The classes that have further items.
    more: Vec<String>,
}

#[derive(Serialize)]
struct ClassWork {
    class: String,
    #[serde(flatten)]
    work: WorkDocument,
}

pub(super) async fn list(client: &Client, kinds: &[String], states: &[String]) -> Result<()> {
    let mut items = Vec::new();
    let mut more = Vec::new();
    for class in project_classes(client).await? {
        let request = client.get(&class_path(&class, &["work"]));
        let request = request.query("kind", kinds).query("state", states);
        let page = request.items(None, CLASS_ITEMS_MAX).await?;
        more.extend(page.next.map(|_| class.to_string()));
        items.extend(page.items.into_iter().map(|work| ClassWork {
            class: class.to_string(),
            work,
        }));
    }
    // What waits for an operator comes first.
    items.sort_by_key(|item| !matches!(item.work.state.as_str(), "paused" | "dead-letter"));
    if client.prints_json {
        return output::json(&ProjectWork { items, more });
    }

    // The other commands take the object in this form.
    let with_address = |ClassWork { class, work }| WorkDocument {
        object: Some(address_text(&class, work.object.as_deref())),
        ..work
    };
    let items: Vec<_> = items.into_iter().map(with_address).collect();
    output::line(&text::table(&items))?;
    if !more.is_empty() {
        client.note(&format!(
            "there are more items in {}; name a class, or add `--state paused,dead-letter`",
            more.join(", ")
        ));
    }
    Ok(())
}
