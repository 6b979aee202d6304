//! Listings as streams of pages. The gateway fetches a page when the client has received the
//! previous one. So a client that stops reading occupies the memory of one page, and no capacity
//! for calls.

use std::future::ready;
use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt as _};
use oprc_types::access::Action;
use oprc_types::error::Code;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::DEADLINE_MS_DEFAULT;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Extensions, Request, Response, Status};

use super::object_messages::{self, object_state};
use super::pb;
use super::request_parsing::{authorize, first_page};
use super::status::{respond, status_of, subject};
use crate::auth::Permission;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Page, etag};
use crate::limits::{Load, RequestPermit, StreamPermit};
use crate::operations::{fields, listing};

/// The messages of a listing.
pub(super) type Pages<T> = BoxStream<'static, Result<T, Status>>;

/// Streams all fields of an object.
pub(super) async fn list_fields(
    request: Request<pb::ListFieldsRequest>,
) -> Result<Response<Pages<pb::ListFieldsResponse>>, Status> {
    let (_, extensions, message) = request.into_parts();
    let subject = subject(&[&message.class_name, "/", &message.object]);
    let page = first_page(
        message.prefix,
        message.after,
        message.page_size,
        message.consistency,
    );
    let opened = Cursor::open(&extensions, &message.class_name, page)
        .and_then(|cursor| Ok((cursor, ObjectId::parse(&message.object)?)));
    let (cursor, object) = respond(opened, "list fields", &subject)?.into_inner();
    let fetch = move |cursor: Cursor| {
        let object = object.clone();
        async move {
            let found =
                fields::fetch_page(&cursor.context, &cursor.class, &object, &cursor.page, false)
                    .await?;
            let history = etag::history(&cursor.context);
            let last = found.items.last().filter(|_| found.more);
            let next = last.map(|last| cursor.after(&last.key));
            let response = pb::ListFieldsResponse {
                state: Some(object_state(found.tag, history)?),
                fields: object_messages::fields(found.items),
                stale_ms: found.stale_ms,
            };
            Ok((response, next))
        }
    };
    Ok(pages(cursor, fetch, "list fields", subject).await)
}

/// Streams all objects of a class.
pub(super) async fn list_objects(
    request: Request<pb::ListRequest>,
) -> Result<Response<Pages<pb::ListResponse>>, Status> {
    let (_, extensions, message) = request.into_parts();
    let subject = subject(&[&message.class_name]);
    let page = first_page(
        message.prefix,
        message.after,
        message.page_size,
        message.consistency,
    );
    let opened = Cursor::open(&extensions, &message.class_name, page);
    let cursor = respond(opened, "list objects", &subject)?.into_inner();
    let fetch = |cursor: Cursor| async move {
        let found = listing::fetch_page(&cursor.context, &cursor.class, &cursor.page).await?;
        let history = etag::history(&cursor.context);
        let last = found.items.last().filter(|_| found.more);
        let next = last.map(|last| cursor.after(&last.id));
        let mut objects = Vec::new();
        for entry in found.items {
            objects.push(pb::ListedObject {
                id: entry.id,
                state: Some(object_state(entry.tag, history)?),
            });
        }
        let stale_ms = found.stale_ms;
        Ok((pb::ListResponse { objects, stale_ms }, next))
    };
    Ok(pages(cursor, fetch, "list objects", subject).await)
}

/// Streams the pages from `cursor` on. `fetch` returns a page and the cursor of the next one.
///
/// The first page is part of the request, which the layers have admitted. Each further one counts
/// as a call of its own.
async fn pages<T, F>(
    cursor: Cursor,
    fetch: impl Fn(Cursor) -> F + Clone + Send + 'static,
    operation: &'static str,
    subject: String,
) -> Response<Pages<T>>
where
    T: Send + 'static,
    F: Future<Output = Result<(T, Option<Cursor>)>> + Send + 'static,
{
    let first = fetch(cursor);
    let (first, next) = match first.await {
        Ok((page, next)) => (Ok(page), next),
        Err(error) => (Err(error), None),
    };
    let further = stream::try_unfold(next, move |cursor| {
        let fetch = fetch.clone();
        // A task, so that the page frees its permits even if the client stops reading meanwhile.
        let page = AbortOnDropHandle::new(tokio::spawn(async move {
            let Some(mut cursor) = cursor else {
                return Ok(None);
            };
            let _permit = cursor.admit_page().await?;
            let page = fetch(cursor);
            page.await.map(Some)
        }));
        async { page.await.map_err(|_| shutting_down())? }
    });
    let pages = stream::once(ready(first)).chain(further);
    let failed = move |error: ApiError| status_of(error.on(operation, &subject));
    Response::new(pages.map(move |page| page.map_err(&failed)).boxed())
}

/// The position in a listing.
struct Cursor {
    context: Context,
    class: ClassName,
    /// The page to fetch next.
    page: Page,
    _stream: StreamPermit,
}

impl Cursor {
    /// An error of `page` is reported only if the caller has the permission.
    fn open(extensions: &Extensions, class: &str, page: Result<Page>) -> Result<Self> {
        let (context, class) = authorize(extensions, Action::Read, class)?;
        Ok(Self {
            context: context.clone(),
            class,
            page: page?,
            _stream: context.state.limits.admit_stream(&context.caller)?,
        })
    }

    /// The cursor of the page after the item `last`.
    fn after(mut self, last: &str) -> Self {
        last.clone_into(&mut self.page.after);
        self
    }

    /// Checks the permission again, and admits a further page. It waits for the rate of the caller,
    /// because a rejection would end the stream. A deadline of the client is for the whole stream,
    /// the default for each page.
    async fn admit_page(&mut self) -> Result<RequestPermit> {
        let context = &mut self.context;
        while !context.state.shutdown.is_cancelled() {
            let caller = context.present_caller()?;
            caller.check(Permission::InClass(Action::Read, &self.class))?;
            context.deadline.at = context.deadline.with_default_ms(DEADLINE_MS_DEFAULT);
            match context.state.limits.admit_request(&caller, Load::Call) {
                // only the rate names a time
                Err(error) if error.problem().retry_after_ms > 0 => {
                    sleep(Duration::from_millis(error.problem().retry_after_ms)).await;
                }
                admitted => return admitted,
            }
        }
        Err(shutting_down())
    }
}

fn shutting_down() -> ApiError {
    ApiError::new(Code::Unavailable, "the gateway is shutting down")
        .hint("repeat the request with the last item as `after`")
}
