//! `/classes`: lists, describes and removes deployed classes, and lists and deletes their versions.

use std::num::NonZeroU32;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::access::Action;
use oprc_types::id::ClassName;
use oprc_types::wire::{ListVersions, PruneVersions, RemoveClass};
use serde::Deserialize;
use utoipa::IntoParams;

use super::documents::{ClassDocument, ClassSummary};
use super::indexes::describe_indexes;
use crate::admin::requests::{await_revision, send};
use crate::audit::change_catalog;
use crate::auth::Permission;
use crate::context::Context;
use crate::error::Result;
use crate::http::{Json, Listing, ListingKind, PageParams, Path, Query, other_listing};

/// Which classes to list.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ClassPrefix {
    /// Only classes whose names begin with this text.
    #[serde(default)]
    prefix: String,
}

/// List classes, ordered by name
///
/// Lists the classes for which the caller has any permission.
#[utoipa::path(get, path = "/api/v1/classes", operation_id = "listClasses", params(ClassPrefix, PageParams),
    responses((status = 200, description = "A page.", body = Listing<ClassSummary>)))]
pub(crate) async fn list(
    context: Context,
    Query(ClassPrefix { prefix }): Query<ClassPrefix>,
    Query(page): Query<PageParams>,
) -> Result<Json<Listing<ClassSummary>>> {
    let page = page.page(ListingKind::Class)?;
    let view = context.load_catalog().await?;
    let is_visible = |name| ClassName::parse(name).is_ok_and(|name| context.caller.can_see(&name));
    let mut matching = view
        .classes
        .starting_at(page.after.as_str().max(&prefix))
        .take_while(|class| class.name.starts_with(&prefix))
        .filter(|class| class.name > page.after && is_visible(&class.name))
        .map(|class| ClassSummary::from(&**class));
    let items = matching.by_ref().take(page.limit).collect();
    let more = matching.next().is_some();
    let name = |last: &ClassSummary| last.class.clone();
    Ok(Json(Listing::page(ListingKind::Class, items, more, name)))
}

/// Read a class with its settings and methods
#[utoipa::path(get, path = "/api/v1/classes/{class}", operation_id = "describeClass",
    responses((status = 200, description = "The class.", body = ClassDocument)))]
pub(crate) async fn describe(context: Context, Path(name): Path<ClassName>) -> Result<Response> {
    let (view, class) = context.find_class(&name).await?;
    let reader = &context.caller;
    if reader.is_end_user(Some(&name)) {
        return Ok(Json(ClassDocument::public(&view, &class, reader)).into_response());
    }

    let (indexes, standby_indexes) = describe_indexes(&context, &view, &class).await?;
    let document = ClassDocument {
        standby_indexes,
        ..ClassDocument::new(&view, &class, indexes, reader)
    };
    Ok(Json(document).into_response())
}

/// List the versions of a class, oldest first
#[utoipa::path(get, path = "/api/v1/classes/{class}/versions", operation_id = "listVersions", params(PageParams),
    responses((status = 200, description = "A page.", body = Listing<ClassSummary>)))]
pub(crate) async fn versions(
    context: Context,
    Path(class): Path<ClassName>,
    Query(page): Query<PageParams>,
) -> Result<Json<Listing<ClassSummary>>> {
    let kind = ListingKind::Version;
    let page = page.page(kind)?;
    let after = match page.after.as_str() {
        "" => 0,
        text => text.parse().map_err(|_| other_listing())?,
    };
    let class = class.to_string();
    let op = ListVersions { class };
    let versions = send(&context, Target::Catalog, op).await?;
    let mut matching = versions.items.iter().filter(|class| class.version > after);
    let items = matching.by_ref().take(page.limit).map(Into::into).collect();
    let more = matching.next().is_some();
    let version = |last: &ClassSummary| last.version.to_string();
    Ok(Json(Listing::page(kind, items, more, version)))
}

/// Which versions to delete.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct PruneParams {
    /// The number of the newest versions that remain, with the current one.
    #[param(value_type = u32, minimum = 1)]
    keep: NonZeroU32,
}

/// Delete the old versions of a class, which no rollback can then restore
#[utoipa::path(delete, path = "/api/v1/classes/{class}/versions", operation_id = "pruneVersions", params(PruneParams),
    responses((status = 204, description = "The versions were deleted.")))]
pub(crate) async fn prune_versions(
    context: Context,
    Path(class): Path<ClassName>,
    Query(PruneParams { keep }): Query<PruneParams>,
) -> Result<StatusCode> {
    let op = PruneVersions {
        class: class.to_string(),
        keep: keep.get(),
        at_ms: oprc_types::clock::now_ms(),
    };
    let pruned = change_catalog(&context, op, Idempotency::Idempotent).await?;
    await_revision(&context, pruned.revision, None).await;
    Ok(StatusCode::NO_CONTENT)
}

/// How to remove a class.
#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct RemoveParams {
    /// Also delete the class's objects.
    purge: bool,
    /// The purge does not wait for atomic methods and messages. Requires the scope `admin`.
    force: bool,
}

/// Remove a class; its objects remain unless `purge` is set
#[utoipa::path(delete, path = "/api/v1/classes/{class}", operation_id = "removeClass", params(RemoveParams),
    responses((status = 204, description = "The class was removed.")))]
pub(crate) async fn remove(
    context: Context,
    Path(class): Path<ClassName>,
    Query(RemoveParams { purge, force }): Query<RemoveParams>,
) -> Result<StatusCode> {
    let force = force && purge;
    if force {
        // it can leave transactions incomplete in other classes
        context.check(Permission::Everywhere(Action::Admin))?;
    }
    let op = RemoveClass {
        class: class.to_string(),
        purge,
        keeps_suspended: !context.caller.is_admin(),
        force,
    };
    let removed = change_catalog(&context, op, Idempotency::None).await?;
    await_revision(&context, removed.revision, None).await;
    Ok(StatusCode::NO_CONTENT)
}
