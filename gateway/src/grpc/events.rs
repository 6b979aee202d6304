//! `oprc.v1.EventService`: the same streams and event ids as in REST.

use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use oprc_types::access::Action;
use oprc_types::id::{ClassName, ObjectId};
use prost::Message as _;
use tonic::{Request, Response, Status};

use super::pb::event_service_server::EventService;
use super::pb::watch_request::Scope;
use super::request_parsing::GrpcRequest;
use super::{event_messages, pb, status};
use crate::admission::StreamBuffer;
use crate::auth::Permission;
use crate::event_stream::hubs::EventBody;
use crate::event_stream::{SubscriptionRequest, subscribe};
use crate::http::api_error::ApiError;
use crate::shared_state::GatewayState;

/// The implementation of the service.
pub(super) struct Events(pub(super) Arc<GatewayState>);

#[tonic::async_trait]
impl EventService for Events {
    type WatchStream = BoxStream<'static, Result<pb::WatchResponse, Status>>;

    async fn watch(
        &self,
        request: Request<pb::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let request = GrpcRequest::new(request);
        let class = status::short(&request.message.class_name);
        let subject = match &request.message.scope {
            Some(Scope::Object(object)) => format!("{class}/{}", status::short(object)),
            Some(Scope::Prefix(_)) | None => class.to_owned(),
        };
        let mut buffer = StreamBuffer::new(&self.0.stream_buffers, request.caller.name());
        let stream = self.subscribe(request).await;
        let chunks = stream.map_err(|error| status::from_error(error.on("watch", &subject)))?;
        let messages = stream::poll_fn(move |cx| chunks.poll_next(cx))
            .flat_map(move |chunk| {
                stream::iter(counted(event_messages::parse_chunk(&chunk), &mut buffer))
            })
            .map(move |message| {
                message.map_err(|error| status::from_error(error.on("watch", &subject)))
            });
        Ok(Response::new(messages.boxed()))
    }
}

type WatchResult = Result<pb::WatchResponse, ApiError>;

/// Counts messages in the send buffer of their stream. Returns an error instead if the caller has no memory for them.
fn counted(messages: Vec<WatchResult>, buffer: &mut StreamBuffer) -> Vec<WatchResult> {
    match buffer.reserve(
        messages
            .iter()
            .flatten()
            .map(pb::WatchResponse::encoded_len)
            .sum(),
    ) {
        Ok(()) => messages,
        Err(reached) => vec![Err(reached.error("bytes in buffers of streams"))],
    }
}

impl Events {
    async fn subscribe(
        &self,
        request: GrpcRequest<pb::WatchRequest>,
    ) -> Result<EventBody, ApiError> {
        let GrpcRequest {
            message,
            deadline,
            caller,
            ..
        } = request;
        let class = ClassName::parse(&message.class_name)?;
        caller.check(Permission::InClass(Action::Read, &class))?;
        let (object, prefix) = match message.scope {
            None => (None, String::new()),
            Some(Scope::Prefix(prefix)) => (None, prefix),
            Some(Scope::Object(object)) => (Some(ObjectId::parse(&object)?), String::new()),
        };
        let request = SubscriptionRequest::new(prefix, message.keys, &message.since)?;
        let request = request.with_values(message.values);
        subscribe(
            &self.0,
            &caller,
            deadline.at,
            &class,
            object.as_ref(),
            request,
        )
        .await
    }
}
