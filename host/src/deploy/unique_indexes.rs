//! Checks that the stored objects satisfy the unique indexes that new versions add. Commits have
//! obeyed these indexes since their build began, so no duplicate can appear behind the check.

use bytes::Bytes;
use oprc_mesh::listings::{find_page, partition_sets};
use oprc_odgm::{is_exempt, key_of_match};
use oprc_types::catalog::{CatalogView, Class, Index};
use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::PAGE_ITEMS_MAX;
use oprc_types::wire::{Consistency, Deployed, QueryObjects};
use tokio::time::Instant;

use super::context::DeployContext;
use super::indexes::{added_indexes, keep_indexes};

/// The error lists this many groups of duplicates.
const GROUPS_MAX: usize = 20;
/// It lists this many objects of each group.
const OBJECTS_MAX: usize = 5;

/// The objects that have one key.
#[derive(Default)]
struct Group {
    key: Vec<u8>,
    objects: Vec<String>,
    count: usize,
}

/// Looks for duplicates in the new unique indexes, which must be built.
///
/// # Errors
/// `unique-violation` with the duplicates; why a partition cannot be read.
pub(super) async fn check_unique_indexes(
    host: &DeployContext,
    planned: &[Deployed],
    deadline: Instant,
) -> Result<(), Problem> {
    if new_unique_indexes(&host.odgm.catalog().view(), planned).is_empty() {
        return Ok(());
    }
    keep_indexes(host, planned).await?;
    let view = host.odgm.catalog().view();
    for (class, index) in new_unique_indexes(&view, planned) {
        let found = duplicates(host, &view, planned, class, &index, deadline).await;
        let found = found.map_err(|problem| problem.with_execution(Execution::NotRun))?;
        if !found.is_empty() {
            return Err(has_duplicates(class, &index, &found));
        }
    }
    Ok(())
}

/// Ends the new unique indexes of a deployment that has failed, so that they refuse no more writes.
/// If this fails too, they end with their time.
pub(super) async fn drop_unique_indexes(host: &DeployContext, planned: &[Deployed]) {
    let catalog = host.odgm.catalog();
    let view = catalog.view();
    for (class, index) in new_unique_indexes(&view, planned) {
        let _ = catalog.drop_indexes(class.id, vec![index], now_ms()).await;
    }
}

fn new_unique_indexes<'v>(view: &'v CatalogView, planned: &[Deployed]) -> Vec<(&'v Class, Index)> {
    let mut found = Vec::new();
    for (class, added) in added_indexes(view, planned) {
        let unique = added.into_iter().filter(|index| index.is_unique);
        found.extend(unique.map(|index| (class, index)));
    }
    found
}

/// Reads the index of all partitions in the order of its keys, until it has enough duplicates.
async fn duplicates(
    host: &DeployContext,
    view: &CatalogView,
    planned: &[Deployed],
    class: &Class,
    index: &Index,
    deadline: Instant,
) -> Result<Vec<Group>, Problem> {
    let plan = QueryObjects {
        class: class.name.clone(),
        class_id: class.id,
        revision: class.revision,
        index: index.clone(),
        consistency: Consistency::Linearizable as i32,
        lists_keys: true,
        ..QueryObjects::default()
    };
    let sets = view.grid(&class.grid).map(|it| partition_sets(it, &plan));
    let sets = sets.unwrap_or_default();
    let send = move |partition, query: QueryObjects| async move {
        let page = host.objects.send_to_partition(partition, query, deadline);
        let page = Some(page.await?).filter(|page| page.is_built);
        page.ok_or_else(|| Problem::new(Code::Unavailable, "a new index was dropped meanwhile"))
    };

    let mut groups = Vec::new();
    let mut current = Group::default();
    let mut after = Bytes::new();
    while groups.len() < GROUPS_MAX {
        keep_indexes(host, planned).await?;
        let page = find_page(&plan, sets.clone(), &after, PAGE_ITEMS_MAX, send).await?;
        for found in page.items.iter().filter(|found| !is_exempt(index, found)) {
            if current.key != key_of_match(found) {
                let ended = std::mem::take(&mut current);
                groups.extend(Some(ended).filter(|group| group.count > 1));
                current.key = key_of_match(found).to_vec();
            }
            current.count += 1;
            if current.count <= OBJECTS_MAX {
                current.objects.push(found.object.id.clone());
            }
        }
        match page.items.last().filter(|_| page.more) {
            Some(last) => after = last.position.clone(),
            None => break,
        }
    }
    groups.extend(Some(current).filter(|group| group.count > 1));
    groups.truncate(GROUPS_MAX);
    Ok(groups)
}

fn has_duplicates(class: &Class, index: &Index, groups: &[Group]) -> Problem {
    let describe = |Group { objects, count, .. }: &Group| match count - objects.len() {
        0 => format!("{objects:?}"),
        others => format!("{objects:?} and {others} more"),
    };
    let mut listed: Vec<_> = groups.iter().map(describe).collect();
    if groups.len() == GROUPS_MAX {
        listed.push("and maybe others".to_owned());
    }
    let detail = format!(
        "the index {} of {} cannot be unique, because these objects have equal values: {}",
        index.name,
        class.name,
        listed.join("; ")
    );
    Problem::not_run(Code::UniqueViolation, detail)
        .hint("change or delete all but one object of each list, and repeat the command; null is exempt, but an empty string is a value")
}
