//! Listings as streams of pages. The gateway fetches a page when the client has received the previous one. So
//! a client that stops reading occupies the memory of its largest page, and no capacity for calls.

use std::sync::Arc;

use futures::stream::{BoxStream, Stream, StreamExt as _, try_unfold};
use oprc_types::access::Action;
use oprc_types::error::Code;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::DEADLINE_MS_DEFAULT;
use oprc_types::rate_limits::RateLimits;
use tokio::task::yield_now;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use super::object_messages::{self, object_state};
use super::request_parsing::{GrpcRequest, first_page};
use super::status::short;
use super::{pb, status};
use crate::admission::{CallerShare, RequestKind, RequestPermit, StreamBuffer};
use crate::auth::{Caller, Permission};
use crate::handlers::{fields, object_listing};
use crate::http::api_error::ApiError;
use crate::http::request::deadline::Deadline;
use crate::http::request::query_params::Page;
use crate::shared_state::GatewayState;

type ResponseStream<T> = BoxStream<'static, Result<T, Status>>;

/// Streams all fields of an object.
pub(super) fn list_fields(
    state: Arc<GatewayState>,
    request: GrpcRequest<pb::ListFieldsRequest>,
) -> Result<ResponseStream<pb::ListFieldsResponse>, Status> {
    let GrpcRequest {
        message,
        caller,
        deadline,
        ..
    } = request;
    let to_status = to_status(
        "list fields",
        format!("{}/{}", short(&message.class_name), short(&message.object)),
    );
    let open = || {
        let class = ClassName::parse(&message.class_name)?;
        let object = ObjectId::parse(&message.object)?;
        caller.check(Permission::InClass(Action::Read, &class))?;
        let page = first_page(
            message.prefix,
            message.after,
            message.page_size,
            message.consistency,
        )?;
        Ok::<_, ApiError>((
            object,
            PageCursor::open(state, caller, deadline, class, page)?,
        ))
    };
    let (object, cursor) = open().map_err(&to_status)?;
    let pages = cursor.pages(move |cursor| {
        let object = object.clone();
        async move {
            let PageCursor {
                state,
                caller,
                class,
                page,
                ..
            } = &cursor;
            let found = fields::fetch_page(
                state,
                caller.name(),
                cursor.page_deadline(),
                class,
                &object,
                page,
            )
            .await?;
            let last = found
                .items
                .last()
                .filter(|_| found.more)
                .map(|last| last.key.clone());
            let response = pb::ListFieldsResponse {
                state: Some(object_state(found.tag)?),
                fields: object_messages::fields(found.items),
                stale_ms: found.stale_ms,
            };
            Ok((response, last.map(|last| cursor.next(last)).transpose()?))
        }
    });
    Ok(pages.map(move |page| page.map_err(&to_status)).boxed())
}

/// Streams all objects of a class.
pub(super) fn list_objects(
    state: Arc<GatewayState>,
    request: GrpcRequest<pb::ListRequest>,
) -> Result<ResponseStream<pb::ListResponse>, Status> {
    let GrpcRequest {
        message,
        caller,
        deadline,
        ..
    } = request;
    let to_status = to_status("list objects", short(&message.class_name).to_owned());
    let open = || {
        let class = ClassName::parse(&message.class_name)?;
        caller.check(Permission::InClass(Action::Read, &class))?;
        let page = first_page(
            message.prefix,
            message.after,
            message.page_size,
            message.consistency,
        )?;
        PageCursor::open(state, caller, deadline, class, page)
    };
    let pages = open().map_err(&to_status)?.pages(|cursor| async move {
        let PageCursor {
            state,
            caller,
            class,
            page,
            ..
        } = &cursor;
        let found =
            object_listing::fetch_page(state, caller.name(), cursor.page_deadline(), class, page)
                .await?;
        let last = found
            .items
            .last()
            .filter(|_| found.more)
            .map(|last| last.id.clone());
        let mut objects = Vec::with_capacity(found.items.len());
        for entry in found.items {
            objects.push(pb::ListedObject {
                id: entry.id,
                state: Some(object_state(entry.tag)?),
            });
        }
        let response = pb::ListResponse {
            objects,
            stale_ms: found.stale_ms,
        };
        Ok((response, last.map(|last| cursor.next(last)).transpose()?))
    });
    Ok(pages.map(move |page| page.map_err(&to_status)).boxed())
}

/// The position in a listing.
struct PageCursor {
    state: Arc<GatewayState>,
    caller: Caller,
    deadline: Deadline,
    class: ClassName,
    /// The page to fetch next.
    page: Page,
    /// The request itself has counted for the rate of the caller, so its first page does not.
    is_first_page: bool,
    _permit: CallerShare,
}

impl PageCursor {
    fn open(
        state: Arc<GatewayState>,
        caller: Caller,
        deadline: Deadline,
        class: ClassName,
        page: Page,
    ) -> Result<Self, ApiError> {
        let permit = state.hubs.acquire_permit(caller.name());
        let permit = permit.map_err(|reached| reached.error("open streams"))?;
        Ok(Self {
            state,
            caller,
            deadline,
            class,
            page,
            is_first_page: true,
            _permit: permit,
        })
    }

    /// Streams the pages from here on. `fetch` returns a page and the cursor of the next one.
    fn pages<T, F>(
        self,
        fetch: impl Fn(Self) -> F + Clone + Send + 'static,
    ) -> impl Stream<Item = Result<T, ApiError>> + Send + 'static
    where
        T: prost::Message + 'static,
        F: Future<Output = Result<(T, Option<Self>), ApiError>> + Send + 'static,
    {
        let mut buffer = StreamBuffer::new(&self.state.stream_buffers, self.caller.name());
        let pages = try_unfold(Some(self), move |cursor| {
            let fetch = fetch.clone();
            async move {
                // Otherwise tonic would ask for this page, or drop `buffer` at the end, before it sends the previous page.
                yield_now().await;
                let Some(cursor) = cursor else {
                    return Ok(None);
                };
                // A client can keep the stream from being polled. A task leaves the queue for the rate, and frees its slot, anyway.
                let tasks = cursor.state.background_tasks.clone();
                let page = async move {
                    cursor.wait_for_rate().await?;
                    let _permit = cursor.admit_page()?;
                    let page = fetch(cursor);
                    page.await
                };
                let fetched = AbortOnDropHandle::new(tasks.spawn(page)).await;
                fetched.map_err(|_| shutting_down())?.map(Some)
            }
        });
        pages.map(move |page: Result<T, ApiError>| {
            let page = page?;
            let reserved = buffer.reserve(page.encoded_len());
            reserved.map_err(|reached| reached.error("bytes in buffers of streams"))?;
            Ok(page)
        })
    }

    /// The deadline of the next page: that of the client for the whole stream, otherwise the default for each
    /// page.
    fn page_deadline(&self) -> Instant {
        self.deadline.with_default_ms(DEADLINE_MS_DEFAULT)
    }

    /// Waits until the rate of the caller permits the page. Fails if the gateway shuts down meanwhile.
    async fn wait_for_rate(&self) -> Result<(), ApiError> {
        if self.is_first_page {
            return Ok(());
        }
        let Self { state, caller, .. } = self;
        tokio::select! {
            () = state.admission.wait_for_rate(caller.name(), caller.rate_limits()) => Ok(()),
            () = state.shutdown.cancelled() => Err(shutting_down()),
        }
    }

    /// Checks that the key has not been revoked, and counts the page as one of its concurrent calls. Its rate has counted the page
    /// already.
    fn admit_page(&self) -> Result<RequestPermit, ApiError> {
        let Self { state, class, .. } = self;
        let caller = state
            .authenticator
            .revalidate(&self.caller, &state.catalog())?;
        caller.check(Permission::InClass(Action::Read, class))?;
        let limits = RateLimits {
            calls_per_s: 0,
            ..caller.rate_limits()
        };
        state
            .admission
            .admit_request(RequestKind::Call, caller.name(), limits)
    }

    /// The cursor of the page after the item `last`.
    fn next(mut self, last: String) -> Result<Self, ApiError> {
        if self.state.shutdown.is_cancelled() {
            return Err(shutting_down());
        }
        self.page.after = last;
        self.is_first_page = false;
        Ok(self)
    }
}

fn shutting_down() -> ApiError {
    ApiError::new(Code::Unavailable, "the gateway is shutting down")
        .hint("repeat the request with the last item as `after`")
}

fn to_status(
    operation: &'static str,
    subject: String,
) -> impl Fn(ApiError) -> Status + Send + Sync + 'static {
    move |error| status::from_error(error.on(operation, &subject))
}
