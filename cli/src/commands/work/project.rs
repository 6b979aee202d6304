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
/// The states of work that waits for an operator.
const STOPPED: [&str; 2] = ["paused", "dead-letter"];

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
        // What waits for an operator must not be among the items that are left out.
        let read = async |states: &[String]| {
            let request = client.get(&class_path(&class, &["work"]));
            let request = request.query("kind", kinds).query("state", states);
            request.items::<WorkDocument>(None, CLASS_ITEMS_MAX).await
        };
        let mut page = read(states).await?;
        if page.next.is_some() {
            more.push(class.to_string());
            if states.is_empty() {
                page.items.retain(|work| !is_stopped(work));
                let stopped = read(&STOPPED.map(str::to_owned)).await?;
                page.items.extend(stopped.items);
            }
        }
        items.extend(page.items.into_iter().map(|work| ClassWork {
            class: class.to_string(),
            work,
        }));
    }
    items.sort_by_key(|item| !is_stopped(&item.work));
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

fn is_stopped(work: &WorkDocument) -> bool {
    STOPPED.contains(&work.state.as_str())
}
