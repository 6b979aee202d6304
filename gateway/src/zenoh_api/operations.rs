//! Runs the operation of a query with the functions that the REST handlers call.

use bytes::Bytes;
use oprc_mesh::ClientReply;
use oprc_types::error::Execution;
use oprc_types::id::{ClassName, MethodName, ObjectId};

use super::key_expressions::Operation;
use super::query_attachment::QueryAttachment;
use super::reply;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::media_type::expect_json;
use crate::http::{
    IdempotencyKey, JSON, ListingKind, OCTETS, Page, accepted_form, body_form, etag, json_text,
};
use crate::metrics::Protocol;
use crate::operations::async_calls;
use crate::operations::call::{InvocationRequest, MethodAddress};
use crate::operations::fields;
use crate::operations::guest_headers::guest_headers;
use crate::operations::object_json::{ObjectDocument, WriteKind};
use crate::operations::objects::{self, DeferredDeletion, ObjectWrite};

/// A query that has passed the access control and the limits.
pub(super) struct AdmittedQuery<'a> {
    pub(super) context: &'a Context,
    pub(super) class: &'a ClassName,
    pub(super) payload: &'a Bytes,
    pub(super) options: &'a QueryAttachment,
}

impl AdmittedQuery<'_> {
    pub(super) async fn run(&self, operation: &Operation) -> Result<ClientReply> {
        let Self {
            context,
            class,
            payload,
            options,
        } = *self;
        match operation {
            Operation::ReadObject(object) => {
                let found = objects::fetch(context, class, object, options.consistency).await?;
                let document =
                    ObjectDocument::new(class, object, found.tag.version, &found.fields)?;
                let text = reply::to_json(&document)?;
                reply::read(
                    text.into(),
                    JSON,
                    found.tag,
                    etag::history(context),
                    found.stale_ms,
                )
            }
            Operation::ReplaceObject(object) => {
                self.write_document(object, WriteKind::Replace).await
            }
            Operation::ChangeObject(object) => self.write_document(object, WriteKind::Merge).await,
            Operation::DeleteObject(object) => {
                let write = ObjectWrite::of_deletion(options.erase);
                self.write(object, write).await
            }
            Operation::ListFields(object) => self.list_fields(object).await,
            Operation::ReadField(object, key) => {
                let field = fields::fetch(context, class, object, key, options.consistency).await?;
                reply::read(
                    field.value,
                    OCTETS,
                    field.tag,
                    etag::history(context),
                    field.stale_ms,
                )
            }
            Operation::WriteField(object, key) => {
                let write = ObjectWrite::of_field(key, Some(payload.clone()));
                self.write(object, write).await
            }
            Operation::DeleteField(object, key) => {
                self.write(object, ObjectWrite::of_field(key, None)).await
            }
            Operation::Invoke(object, method) => self.invoke(object.as_ref(), method).await,
            Operation::Submit(object, method) => {
                let mut request = self.call(object.as_ref(), method)?;
                let (id, invocation) = async_calls::submit(&mut request).await?;
                reply::invocation(&id, &invocation)
            }
            Operation::ReadInvocation(id) => {
                let finished = async_calls::wait_until_finished(context, id, options.wait);
                // boxed, to keep the future of the common call small
                reply::invocation(id, &Box::pin(finished).await?)
            }
            Operation::CancelInvocation(id) => {
                reply::invocation(id, &async_calls::cancel_call(context, id).await?)
            }
        }
    }

    async fn list_fields(&self, object: &ObjectId) -> Result<ClientReply> {
        let wanted = Page {
            prefix: self.options.prefix.clone(),
            consistency: self.options.consistency,
            ..self.options.page.page(ListingKind::Field)?
        };

        let page = fields::fetch_page(self.context, self.class, object, &wanted, false).await?;
        let text = fields::listing_json(&page, false);
        reply::read(
            text.into(),
            JSON,
            page.tag,
            etag::history(self.context),
            page.stale_ms,
        )
    }

    async fn write_document(&self, object: &ObjectId, kind: WriteKind) -> Result<ClientReply> {
        expect_json(&self.options.headers)?;
        let text = json_text(&self.options.headers, self.payload)?;
        let write = ObjectWrite::of_document(&text, self.class, object, kind)?;
        self.write(object, write).await
    }

    async fn write(&self, object: &ObjectId, write: ObjectWrite) -> Result<ClientReply> {
        let write = write.forced(self.options.force);
        let write =
            write.only_if(etag::write_condition(self.context, &self.options.headers).await?);
        let id = self.idempotency_key()?;

        let written = objects::apply_write(self.context, self.class, object, write, &id).await?;
        let deferred = DeferredDeletion::of(self.class, object, &written);
        reply::written(&written, etag::history(self.context), deferred, &id)
    }

    async fn invoke(&self, object: Option<&ObjectId>, method: &MethodName) -> Result<ClientReply> {
        let consistency = self.options.consistency;
        let request = self.call(object, method)?;
        request.address.check_consistency(consistency)?;

        let Some(invoked) = request.run_unless_workflow(consistency).await? else {
            // A caller who may not call the method does not learn its kind.
            request.address.resolve(self.context).await?;
            return Err(ApiError::invalid("a workflow runs only asynchronously")
                .hint("use the key oprc/api/CLASS/async/objects/ID/invokes/METHOD")
                .execution(Execution::NotRun));
        };
        reply::invoked(invoked, &request.id)
    }

    fn call<'a>(
        &'a self,
        object: Option<&'a ObjectId>,
        method: &'a MethodName,
    ) -> Result<InvocationRequest<'a>> {
        let headers = &self.options.headers;
        Ok(InvocationRequest {
            address: MethodAddress {
                class: self.class,
                object,
                method,
            },
            payload: self.payload.clone(),
            form: body_form(headers)?,
            accept: accepted_form(headers),
            id: self.idempotency_key()?,
            context: self.context,
            headers: guest_headers(headers)?,
            protocol: Protocol::Mesh,
        })
    }

    fn idempotency_key(&self) -> Result<IdempotencyKey> {
        IdempotencyKey::from_headers(&self.options.headers, self.context.caller.name())
    }
}
