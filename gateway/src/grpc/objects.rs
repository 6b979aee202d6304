//! `oprc.v1.ObjectService`.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use hyper::HeaderMap;
use oprc_types::access::Action;
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use oprc_types::wire::{FieldWrite, WriteMode};
use tonic::{Request, Response, Status};

use super::object_messages::{self, object_state};
use super::pb::object_service_server::ObjectService;
use super::request_parsing::{GrpcRequest, consistency, idempotency_key, precondition_headers};
use super::{list_streams, pb, queries, status};
use crate::auth::{Caller, Permission};
use crate::handlers::fields;
use crate::handlers::object_json::FieldWrites;
use crate::handlers::objects;
use crate::handlers::objects::ObjectWrite;
use crate::http::api_error::ApiError;
use crate::http::request::deadline::Deadline;
use crate::http::request::etag;
use crate::http::request::etag::ReadCondition;
use crate::shared_state::GatewayState;

/// The implementation of the service.
pub(super) struct Objects(pub(super) Arc<GatewayState>);

#[tonic::async_trait]
impl ObjectService for Objects {
    type ListFieldsStream = BoxStream<'static, Result<pb::ListFieldsResponse, Status>>;
    type ListStream = BoxStream<'static, Result<pb::ListResponse, Status>>;

    async fn get(
        &self,
        request: Request<pb::GetRequest>,
    ) -> Result<Response<pb::GetResponse>, Status> {
        let request = GrpcRequest::new(request);
        let read = self.read(&request).await;
        let pb::GetRequest {
            class_name: class,
            object,
            ..
        } = &request.message;
        let to_status = |error: ApiError| {
            status::from_error(error.on("read object", format!("{class}/{object}")))
        };
        Ok(Response::new(read.map_err(to_status)?))
    }

    async fn put(
        &self,
        request: Request<pb::PutRequest>,
    ) -> Result<Response<pb::PutResponse>, Status> {
        let GrpcRequest {
            message,
            headers,
            deadline,
            caller,
        } = GrpcRequest::new(request);
        let write = WriteRequest {
            operation: "replace object",
            class: message.class_name,
            object: message.object,
            mode: WriteMode::Replace,
            fields: field_writes(message.fields, Vec::new()),
            options: message.options.unwrap_or_default(),
        };
        let result = Some(self.write(write, &headers, &caller, deadline).await?);
        Ok(Response::new(pb::PutResponse { result }))
    }

    async fn patch(
        &self,
        request: Request<pb::PatchRequest>,
    ) -> Result<Response<pb::PatchResponse>, Status> {
        let GrpcRequest {
            message,
            headers,
            deadline,
            caller,
        } = GrpcRequest::new(request);
        let write = WriteRequest {
            operation: "change object",
            class: message.class_name,
            object: message.object,
            mode: WriteMode::Merge,
            fields: field_writes(message.set, message.delete),
            options: message.options.unwrap_or_default(),
        };
        let result = Some(self.write(write, &headers, &caller, deadline).await?);
        Ok(Response::new(pb::PatchResponse { result }))
    }

    async fn delete(
        &self,
        request: Request<pb::DeleteRequest>,
    ) -> Result<Response<pb::DeleteResponse>, Status> {
        let GrpcRequest {
            message,
            headers,
            deadline,
            caller,
        } = GrpcRequest::new(request);
        let write = WriteRequest {
            operation: "delete object",
            class: message.class_name,
            object: message.object,
            mode: WriteMode::Delete,
            fields: Ok(Vec::new()),
            options: message.options.unwrap_or_default(),
        };
        let result = Some(self.write(write, &headers, &caller, deadline).await?);
        Ok(Response::new(pb::DeleteResponse { result }))
    }

    async fn get_field(
        &self,
        request: Request<pb::GetFieldRequest>,
    ) -> Result<Response<pb::GetFieldResponse>, Status> {
        let request = GrpcRequest::new(request);
        let read = self.read_field(&request).await;
        let pb::GetFieldRequest {
            class_name: class,
            object,
            key,
            ..
        } = &request.message;
        let to_status = |error: ApiError| {
            status::from_error(error.on("read field", format!("{class}/{object}.{key}")))
        };
        Ok(Response::new(read.map_err(to_status)?))
    }

    async fn put_field(
        &self,
        request: Request<pb::PutFieldRequest>,
    ) -> Result<Response<pb::PutFieldResponse>, Status> {
        let GrpcRequest {
            message,
            headers,
            deadline,
            caller,
        } = GrpcRequest::new(request);
        let write = WriteRequest {
            operation: "write field",
            class: message.class_name,
            object: message.object,
            mode: WriteMode::Merge,
            fields: field_writes(
                vec![pb::Field {
                    key: message.key,
                    value: message.value,
                }],
                Vec::new(),
            ),
            options: message.options.unwrap_or_default(),
        };
        let result = Some(self.write(write, &headers, &caller, deadline).await?);
        Ok(Response::new(pb::PutFieldResponse { result }))
    }

    async fn delete_field(
        &self,
        request: Request<pb::DeleteFieldRequest>,
    ) -> Result<Response<pb::DeleteFieldResponse>, Status> {
        let GrpcRequest {
            message,
            headers,
            deadline,
            caller,
        } = GrpcRequest::new(request);
        let write = WriteRequest {
            operation: "delete field",
            class: message.class_name,
            object: message.object,
            mode: WriteMode::DeleteField,
            fields: field_writes(Vec::new(), vec![message.key]),
            options: message.options.unwrap_or_default(),
        };
        let result = Some(self.write(write, &headers, &caller, deadline).await?);
        Ok(Response::new(pb::DeleteFieldResponse { result }))
    }

    async fn list_fields(
        &self,
        request: Request<pb::ListFieldsRequest>,
    ) -> Result<Response<Self::ListFieldsStream>, Status> {
        list_streams::list_fields(self.0.clone(), GrpcRequest::new(request)).map(Response::new)
    }

    async fn list(
        &self,
        request: Request<pb::ListRequest>,
    ) -> Result<Response<Self::ListStream>, Status> {
        list_streams::list_objects(self.0.clone(), GrpcRequest::new(request)).map(Response::new)
    }

    async fn find(
        &self,
        request: Request<pb::FindRequest>,
    ) -> Result<Response<pb::FindResponse>, Status> {
        let class = request.get_ref().class_name.clone();
        let found = queries::find(&self.0, GrpcRequest::new(request)).await;
        found
            .map(Response::new)
            .map_err(|error| status::from_error(error.on("find objects", class)))
    }

    async fn count(
        &self,
        request: Request<pb::CountRequest>,
    ) -> Result<Response<pb::CountResponse>, Status> {
        let class = request.get_ref().class_name.clone();
        let counted = queries::count(&self.0, GrpcRequest::new(request)).await;
        counted
            .map(Response::new)
            .map_err(|error| status::from_error(error.on("count objects", class)))
    }
}

impl Objects {
    async fn read(
        &self,
        request: &GrpcRequest<pb::GetRequest>,
    ) -> Result<pb::GetResponse, ApiError> {
        let GrpcRequest {
            message,
            caller,
            deadline,
            ..
        } = request;
        let class = ClassName::parse(&message.class_name)?;
        let object = ObjectId::parse(&message.object)?;
        caller.check(Permission::InClass(Action::Read, &class))?;
        let consistency = consistency(message.consistency)?;
        let conditions = precondition_headers(message.precondition.as_ref())?;
        let found = objects::fetch(&self.0, deadline.at, &class, &object, consistency).await?;
        let not_modified = etag::for_read(&conditions, found.tag)? == ReadCondition::NotModified;
        let fields = if not_modified {
            Vec::new()
        } else {
            object_messages::fields(found.fields)
        };
        let state = Some(object_state(found.tag)?);
        Ok(pb::GetResponse {
            state,
            fields,
            not_modified,
            stale_ms: found.stale_ms,
        })
    }

    async fn read_field(
        &self,
        request: &GrpcRequest<pb::GetFieldRequest>,
    ) -> Result<pb::GetFieldResponse, ApiError> {
        let GrpcRequest {
            message,
            caller,
            deadline,
            ..
        } = request;
        let class = ClassName::parse(&message.class_name)?;
        let object = ObjectId::parse(&message.object)?;
        caller.check(Permission::InClass(Action::Read, &class))?;
        let key = FieldKey::parse(&message.key)?;
        let consistency = consistency(message.consistency)?;
        let conditions = precondition_headers(message.precondition.as_ref())?;
        let field = fields::fetch(&self.0, deadline.at, &class, &object, &key, consistency).await?;
        let not_modified = etag::for_read(&conditions, field.tag)? == ReadCondition::NotModified;
        let value = if not_modified {
            Bytes::new()
        } else {
            field.value
        };
        let state = Some(object_state(field.tag)?);
        Ok(pb::GetFieldResponse {
            state,
            value,
            not_modified,
            stale_ms: field.stale_ms,
        })
    }

    async fn write(
        &self,
        request: WriteRequest,
        headers: &HeaderMap,
        caller: &Caller,
        deadline: Deadline,
    ) -> Result<pb::WriteResult, Status> {
        let WriteRequest {
            operation,
            class,
            object,
            mode,
            fields,
            options,
        } = request;
        let subject = format!("{}/{}", status::short(&class), status::short(&object));
        let result = async {
            let class = ClassName::parse(&class)?;
            let object = ObjectId::parse(&object)?;
            caller.check(Permission::InClass(Action::Invoke, &class))?;
            let id = idempotency_key(&options.idempotency_key, headers, caller)?;
            let conditions = precondition_headers(options.precondition.as_ref())?;
            let write = ObjectWrite {
                mode,
                fields: fields?,
                precondition: etag::for_write(&conditions)?,
            };
            let written = objects::apply_write(
                &self.0,
                caller.name(),
                deadline.at,
                &class,
                &object,
                write,
                &id,
            )
            .await?;
            Ok::<_, ApiError>(pb::WriteResult {
                state: written.tag.map(object_state).transpose()?,
                created: written.created,
                replayed: written.replayed,
                invocation_id: id.invocation,
            })
        };
        result
            .await
            .map_err(|error| status::from_error(error.on(operation, subject)))
    }
}

/// A write with unparsed names.
struct WriteRequest {
    operation: &'static str,
    class: String,
    object: String,
    mode: WriteMode,
    /// An error is reported only after the caller's permission was checked.
    fields: Result<Vec<FieldWrite>, ApiError>,
    options: pb::WriteOptions,
}

fn field_writes(set: Vec<pb::Field>, deleted: Vec<String>) -> Result<Vec<FieldWrite>, ApiError> {
    let mut writes = FieldWrites::default();
    for field in set {
        writes.add(field.key, Some(field.value))?;
    }
    for key in deleted {
        writes.add(key, None)?;
    }
    Ok(writes.finish())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn repeated_and_invalid_keys_are_rejected() {
        let field = |key: &str| pb::Field {
            key: key.into(),
            value: "1".into(),
        };
        let writes = field_writes(vec![field("a")], vec!["b".into()]).unwrap();
        assert_eq!(
            (writes[0].value.as_deref(), writes[1].value.as_deref()),
            (Some(&b"1"[..]), None)
        );
        assert!(field_writes(vec![field("a"), field("a")], Vec::new()).is_err());
        assert!(field_writes(vec![field("a")], vec!["a".into()]).is_err());
        assert!(field_writes(vec![field("")], Vec::new()).is_err());
    }
}
