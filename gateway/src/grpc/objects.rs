//! `oprc.v1.ObjectService`.

use bytes::Bytes;
use oprc_types::access::Action;
use oprc_types::id::{FieldKey, ObjectId};
use oprc_types::indexes::ObjectQuery;
use oprc_types::wire::{Condition, ConditionOperator, FieldWrite, QueryMatch, WriteMode};
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Response, Status};

use super::list_streams::{self, Pages};
use super::object_messages::{self, object_state};
use super::pb;
use super::pb::object_service_server::ObjectService;
use super::request_parsing::{
    authorize, consistency, first_page, idempotency_key, precondition_headers,
};
use super::status::{respond, subject};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{ReadCondition, etag};
use crate::operations::object_json::FieldWrites;
use crate::operations::objects::{self, ObjectWrite};
use crate::operations::query::{ObjectCount, count_objects};
use crate::operations::{fields, json_query, query};

/// The implementation of the service.
pub(super) struct Objects;

#[tonic::async_trait]
impl ObjectService for Objects {
    type ListFieldsStream = Pages<pb::ListFieldsResponse>;
    type ListStream = Pages<pb::ListResponse>;

    async fn get(
        &self,
        request: Request<pb::GetRequest>,
    ) -> Result<Response<pb::GetResponse>, Status> {
        let message = request.get_ref();
        let subject = subject(&[&message.class_name, "/", &message.object]);
        respond(read(request).await, "read object", &subject)
    }

    async fn get_field(
        &self,
        request: Request<pb::GetFieldRequest>,
    ) -> Result<Response<pb::GetFieldResponse>, Status> {
        let message = request.get_ref();
        let subject = subject(&[&message.class_name, "/", &message.object, ".", &message.key]);
        respond(read_field(request).await, "read field", &subject)
    }

    async fn put(
        &self,
        request: Request<pb::PutRequest>,
    ) -> Result<Response<pb::PutResponse>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        let write = WriteRequest {
            class: message.class_name,
            object: message.object,
            mode: WriteMode::Replace,
            set: message.fields,
            delete: Vec::new(),
            options: message.options,
        };
        let result = write.run("replace object", metadata, &extensions).await?;
        Ok(result.map(|result| pb::PutResponse { result }))
    }

    async fn patch(
        &self,
        request: Request<pb::PatchRequest>,
    ) -> Result<Response<pb::PatchResponse>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        let write = WriteRequest {
            class: message.class_name,
            object: message.object,
            mode: WriteMode::Merge,
            set: message.set,
            delete: message.delete,
            options: message.options,
        };
        let result = write.run("change object", metadata, &extensions).await?;
        Ok(result.map(|result| pb::PatchResponse { result }))
    }

    async fn delete(
        &self,
        request: Request<pb::DeleteRequest>,
    ) -> Result<Response<pb::DeleteResponse>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        let write = WriteRequest {
            class: message.class_name,
            object: message.object,
            mode: WriteMode::of_deletion(message.erase),
            set: Vec::new(),
            delete: Vec::new(),
            options: message.options,
        };
        let result = write.run("delete object", metadata, &extensions).await?;
        Ok(result.map(|result| pb::DeleteResponse { result }))
    }

    async fn put_field(
        &self,
        request: Request<pb::PutFieldRequest>,
    ) -> Result<Response<pb::PutFieldResponse>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        let key = message.key;
        let value = message.value;
        let write = WriteRequest {
            class: message.class_name,
            object: message.object,
            mode: WriteMode::Merge,
            set: vec![pb::Field { key, value }],
            delete: Vec::new(),
            options: message.options,
        };
        let result = write.run("write field", metadata, &extensions).await?;
        Ok(result.map(|result| pb::PutFieldResponse { result }))
    }

    async fn delete_field(
        &self,
        request: Request<pb::DeleteFieldRequest>,
    ) -> Result<Response<pb::DeleteFieldResponse>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        let write = WriteRequest {
            class: message.class_name,
            object: message.object,
            mode: WriteMode::DeleteField,
            set: Vec::new(),
            delete: vec![message.key],
            options: message.options,
        };
        let result = write.run("delete field", metadata, &extensions).await?;
        Ok(result.map(|result| pb::DeleteFieldResponse { result }))
    }

    async fn list_fields(
        &self,
        request: Request<pb::ListFieldsRequest>,
    ) -> Result<Response<Self::ListFieldsStream>, Status> {
        list_streams::list_fields(request).await
    }

    async fn list(
        &self,
        request: Request<pb::ListRequest>,
    ) -> Result<Response<Self::ListStream>, Status> {
        list_streams::list_objects(request).await
    }

    async fn find(
        &self,
        request: Request<pb::FindRequest>,
    ) -> Result<Response<pb::FindResponse>, Status> {
        let subject = subject(&[&request.get_ref().class_name]);
        respond(find(request).await, "find objects", &subject)
    }

    async fn count(
        &self,
        request: Request<pb::CountRequest>,
    ) -> Result<Response<pb::CountResponse>, Status> {
        let subject = subject(&[&request.get_ref().class_name]);
        respond(count(request).await, "count objects", &subject)
    }

    async fn query(
        &self,
        request: Request<pb::QueryRequest>,
    ) -> Result<Response<pb::QueryResponse>, Status> {
        let subject = subject(&[&request.get_ref().class_name]);
        respond(run_query(request).await, "query objects", &subject)
    }
}

async fn read(request: Request<pb::GetRequest>) -> Result<pb::GetResponse> {
    let (_, extensions, message) = request.into_parts();
    let (context, class) = authorize(&extensions, Action::Read, &message.class_name)?;
    let object = ObjectId::parse(&message.object)?;
    let conditions = precondition_headers(message.precondition.as_ref())?;
    let mut found =
        objects::fetch(context, &class, &object, consistency(message.consistency)?).await?;
    let not_modified = etag::for_read(&conditions, found.tag, etag::history(context))?
        == ReadCondition::NotModified;
    if not_modified {
        found.fields.clear();
    }
    Ok(pb::GetResponse {
        state: Some(object_state(found.tag, etag::history(context))?),
        fields: object_messages::fields(found.fields),
        not_modified,
        stale_ms: found.stale_ms,
    })
}

async fn read_field(request: Request<pb::GetFieldRequest>) -> Result<pb::GetFieldResponse> {
    let (_, extensions, message) = request.into_parts();
    let (context, class) = authorize(&extensions, Action::Read, &message.class_name)?;
    let object = ObjectId::parse(&message.object)?;
    let key = FieldKey::parse(&message.key)?;
    let consistency = consistency(message.consistency)?;
    let conditions = precondition_headers(message.precondition.as_ref())?;
    let mut field = fields::fetch(context, &class, &object, &key, consistency).await?;
    let not_modified = etag::for_read(&conditions, field.tag, etag::history(context))?
        == ReadCondition::NotModified;
    if not_modified {
        field.value.clear();
    }
    Ok(pb::GetFieldResponse {
        state: Some(object_state(field.tag, etag::history(context))?),
        value: field.value,
        not_modified,
        stale_ms: field.stale_ms,
    })
}

async fn find(request: Request<pb::FindRequest>) -> Result<pb::FindResponse> {
    let (_, extensions, message) = request.into_parts();
    let (context, class) = authorize(&extensions, Action::Read, &message.class_name)?;
    let first = first_page(
        String::new(),
        String::new(),
        message.page_size,
        message.consistency,
    )?;
    let after = match message.cursor.as_str() {
        "" => Bytes::new(),
        cursor => query::position(cursor)?,
    };
    let wanted = ObjectQuery {
        conditions: conditions(message.conditions)?,
        order: message.order,
        fields: message.fields,
        after,
        ..ObjectQuery::default()
    };
    let page = query::find(context, &class, wanted, first.limit, first.consistency).await?;
    let next = query::next_cursor(&page).unwrap_or_default();
    let objects = page.items.into_iter().map(|it| found_object(context, it));
    Ok(pb::FindResponse {
        objects: objects.collect::<Result<_, _>>()?,
        next,
        stale_ms: page.stale_ms,
    })
}

fn conditions(messages: Vec<pb::Condition>) -> Result<Vec<Condition>> {
    let condition = |message: pb::Condition| {
        let operator = match message.operator() {
            pb::Operator::Unspecified => {
                return Err(ApiError::invalid("a condition has no known operator"));
            }
            pb::Operator::Equal => ConditionOperator::Equal,
            pb::Operator::NotEqual => ConditionOperator::NotEqual,
            pb::Operator::Less => ConditionOperator::Less,
            pb::Operator::AtMost => ConditionOperator::AtMost,
            pb::Operator::Greater => ConditionOperator::Greater,
            pb::Operator::AtLeast => ConditionOperator::AtLeast,
            pb::Operator::Prefix => ConditionOperator::Prefix,
            pb::Operator::Has => ConditionOperator::Has,
            pb::Operator::Search => ConditionOperator::Search,
        };
        Ok(Condition::from_json(
            &message.field,
            operator,
            &message.value,
        )?)
    };
    messages.into_iter().map(condition).collect()
}

fn found_object(context: &Context, found: QueryMatch) -> Result<pb::FoundObject> {
    Ok(pb::FoundObject {
        id: found.object.id,
        state: Some(object_state(found.object.tag, etag::history(context))?),
        fields: object_messages::fields(found.fields),
        omitted: found.omitted,
    })
}

async fn count(request: Request<pb::CountRequest>) -> Result<pb::CountResponse> {
    let (_, extensions, message) = request.into_parts();
    let (context, class) = authorize(&extensions, Action::Read, &message.class_name)?;
    let consistency = consistency(message.consistency)?;
    let counted = count_objects(
        context,
        &class,
        conditions(message.conditions)?,
        consistency,
    );
    let (ObjectCount { count, more }, stale_ms) = counted.await?;
    Ok(pb::CountResponse {
        count,
        more,
        stale_ms,
    })
}

async fn run_query(request: Request<pb::QueryRequest>) -> Result<pb::QueryResponse> {
    let (_, extensions, message) = request.into_parts();
    let (context, class) = authorize(&extensions, Action::Read, &message.class_name)?;
    let consistency = consistency(message.consistency)?;
    let (json, stale_ms) = json_query::run(
        context,
        &class,
        message.json.as_bytes(),
        Vec::new(),
        consistency,
    )
    .await?;
    Ok(pb::QueryResponse { json, stale_ms })
}

/// What the messages of all writes have in common.
struct WriteRequest {
    class: String,
    object: String,
    mode: WriteMode,
    set: Vec<pb::Field>,
    delete: Vec<String>,
    options: Option<pb::WriteOptions>,
}

impl WriteRequest {
    /// Returns the member `result` of the response.
    async fn run(
        self,
        operation: &str,
        metadata: MetadataMap,
        extensions: &Extensions,
    ) -> Result<Response<Option<pb::WriteResult>>, Status> {
        let subject = subject(&[&self.class, "/", &self.object]);
        let result = async {
            let (context, class) = authorize(extensions, Action::Write, &self.class)?;
            let object = ObjectId::parse(&self.object)?;
            let options = self.options.unwrap_or_default();
            let headers = metadata.into_headers();
            let id = idempotency_key(&options.idempotency_key, &headers, &context.caller)?;
            let conditions = precondition_headers(options.precondition.as_ref())?;
            let write = ObjectWrite::new(self.mode, field_writes(self.set, self.delete)?)
                .forced(options.force)
                .only_if(etag::write_condition(context, &conditions).await?);
            let written = objects::apply_write(context, &class, &object, write, &id).await?;
            let deferred = objects::DeferredDeletion::of(&class, &object, &written);
            Ok(Some(pb::WriteResult {
                deferred: deferred.map(|deletion| deletion.detail),
                state: written
                    .tag
                    .map(|tag| object_state(tag, etag::history(context)))
                    .transpose()?,
                created: written.created,
                replayed: written.replayed,
                invocation_id: id.invocation,
            }))
        };
        respond(result.await, operation, &subject)
    }
}

fn field_writes(set: Vec<pb::Field>, deleted: Vec<String>) -> Result<Vec<FieldWrite>> {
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
