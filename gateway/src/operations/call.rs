//! A call of a method or function, independent of the protocol through which it arrived.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use oprc_mesh::cluster_client::{ClusterRequest, Idempotency, Target};
use oprc_types::access::CONNECT_METHOD;
use oprc_types::catalog::{CallTarget, CatalogView, Class, MethodKind};
use oprc_types::error::{Code, Execution};
use oprc_types::id::{ClassId, ClassName, MethodName, ObjectId};
use oprc_types::version::Feature;
use oprc_types::wire::{
    Admission, ConnectionCall, Consistency, Header, Invoke, Invoked, Operation as _, PayloadForm,
    Precondition, Purpose,
};
use tokio::time::Instant;

use super::guest_headers::address_of_visitor;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::IdempotencyKey;
use crate::metrics::Protocol;

const VISITOR_KEY_CHARS_MIN: usize = 20;

/// The method or function that a call names.
#[derive(Clone, Copy)]
pub(crate) struct MethodAddress<'a> {
    pub(crate) class: &'a ClassName,
    /// `None` for a function.
    pub(crate) object: Option<&'a ObjectId>,
    pub(crate) method: &'a MethodName,
}

impl MethodAddress<'_> {
    /// Checks that the call may have this consistency.
    ///
    /// # Errors
    /// `invalid` for a function with the consistency `stale`: a function has no object of its own.
    pub(crate) fn check_consistency(&self, consistency: Option<Consistency>) -> Result<()> {
        if self.object.is_none() && consistency == Some(Consistency::Stale) {
            return Err(ApiError::invalid("a call of a function cannot be stale")
                .hint("omit the parameter consistency, or call a method of an object"));
        }
        Ok(())
    }

    /// Returns the exported name of the method, and checks that the marks of the class let the
    /// caller call it.
    ///
    /// # Errors
    /// `denied`, and those of [`Context::find_class`].
    pub(crate) async fn resolve(&self, context: &Context) -> Result<MethodName> {
        let mut catalog = context.state.catalog();
        // For an unknown class, the checks would pass and the name would stay.
        if catalog.class(self.class.as_str()).is_none() {
            (catalog, _) = Box::pin(context.find_class(self.class)).await?;
        }
        let name = catalog.exported_name(self.class, self.object, self.method);
        let method = &name;
        MethodAddress { method, ..*self }.check_not_closed(&catalog)?;
        catalog.check_open(
            context.caller.admission(self.class),
            self.class,
            self.object,
            method,
        )?;
        Ok(name)
    }

    /// Whether the call starts a workflow, as far as `catalog` knows.
    fn is_workflow(&self, catalog: &CatalogView) -> bool {
        let class = catalog.class(self.class.as_str());
        class.zip(self.object).is_some_and(|(class, object)| {
            let settings = &class.serving(CallTarget::Object(object)).settings;
            let name = || catalog.exported_name(self.class, self.object, self.method);
            !settings.workflows.is_empty()
                && settings.kind_of(name().as_str()) == MethodKind::Workflow
        })
    }

    /// Checks that the method is not closed to all clients. The methods of `[class.socket]` trust
    /// the id of the connection in their arguments, and clients can learn the ids of others. So
    /// only the gateway calls them.
    fn check_not_closed(&self, catalog: &CatalogView) -> Result<()> {
        let Self { class, object, .. } = *self;
        let method = self.method.as_str();
        let denied = |detail: String, hint: &str| {
            Err(ApiError::new(Code::Denied, detail)
                .hint(hint)
                .execution(Execution::NotRun))
        };
        if !catalog.holds_for_call(class, object, |it| !it.is_for_sockets(method)) {
            return denied(
                format!("method {method} serves the WebSockets of objects"),
                "connect to the object's socket; clients cannot call the methods of [class.socket]",
            );
        }
        if !catalog.holds_for_call(class, object, |it| !it.is_private(method)) {
            return denied(
                format!("method {method} is private"),
                "call another method; only the code of classes reaches a private one",
            );
        }
        Ok(())
    }

    /// Returns the consistency that the call runs with. `authorize` never decides on a stale
    /// replica, which could admit a caller whose access has ended.
    fn consistency(&self, context: &Context, asked: Option<Consistency>) -> Consistency {
        let needs_authorization = || {
            let catalog = context.state.catalog();
            let class = catalog.class(self.class.as_str());
            class.zip(self.object).is_some_and(|(class, object)| {
                context
                    .caller
                    .needs_authorization(class.serving(CallTarget::Object(object)))
            })
        };
        match context.state.consistency(asked) {
            Consistency::Stale if needs_authorization() => Consistency::Linearizable,
            consistency => consistency,
        }
    }
}

impl fmt::Display for MethodAddress<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            class,
            object,
            method,
        } = self;
        match object {
            Some(object) => write!(f, "{class}/{object}.{method}"),
            None => write!(f, "{class}.{method}"),
        }
    }
}

/// A call with its arguments and options.
pub(crate) struct InvocationRequest<'a> {
    pub(crate) address: MethodAddress<'a>,
    pub(crate) payload: Bytes,
    pub(crate) form: PayloadForm,
    /// The form that the result should have.
    pub(crate) accept: PayloadForm,
    pub(crate) id: IdempotencyKey,
    pub(crate) context: &'a Context,
    /// The request headers that the guest receives.
    pub(crate) headers: Vec<Header>,
    pub(crate) protocol: Protocol,
}

impl InvocationRequest<'_> {
    /// The call as a message to a host. `readonly` and `revision` are what the gateway knows of the
    /// class; the host rejects the call if they are out of date. `method` is the exported name.
    pub(crate) fn invoke(
        &self,
        method: &MethodName,
        readonly: Option<bool>,
        consistency: Consistency,
        revision: u64,
    ) -> Invoke {
        let mut headers = self.headers.clone();
        headers.extend(address_of_visitor(&self.context.caller));
        let admission = self.context.caller.admission(self.address.class);
        Invoke {
            session: None,
            class: self.address.class.shared(),
            object: self.address.object.map(ObjectId::shared),
            method: method.shared(),
            payload: self.payload.clone(),
            form: self.form as i32,
            result_form: self.accept as i32,
            invocation: self.id.invocation.as_str().into(),
            keyed: self.id.from_client,
            caller: self.context.caller.name().to_owned(),
            headers,
            readonly,
            consistency: consistency as i32,
            revision,
            chain: Vec::new(),
            age: None,
            may_yield: false,
            purpose: None,
            sending_class: String::new(),
            class_id: ClassId::NONE,
            is_from_outside: admission != Admission::Trusted,
            claims: self.context.caller.claims(),
            admission: admission as i32,
            client_admission: None,
            is_for_client: false,
        }
    }

    /// Runs the call and returns its result. `consistency` is `None` for the gateway's default.
    ///
    /// # Errors
    /// As [`MethodAddress::resolve`] and [`Context::call`].
    pub(crate) async fn run(&self, consistency: Option<Consistency>) -> Result<Invoked> {
        let resolved = self.address.resolve(self.context).await;
        let method = resolved
            .inspect_err(|error| self.count(self.address.method, Some(error), Duration::ZERO))?;
        self.run_any_method(&method, consistency, None).await
    }

    /// As [`Self::run`]. Returns `None` for a workflow, which must be submitted instead.
    pub(crate) async fn run_unless_workflow(
        &self,
        consistency: Option<Consistency>,
    ) -> Result<Option<Invoked>> {
        let is_workflow = || self.address.is_workflow(&self.context.state.catalog());
        if is_workflow() {
            return Ok(None);
        }
        match self.run(consistency).await {
            // The host has rejected the call, and the gateway has learnt of the workflow meanwhile.
            Err(error) if error.problem().kind() == Code::Invalid && is_workflow() => Ok(None),
            result => result.map(Some),
        }
    }

    /// As [`Self::run`], but the method runs only if its object meets the precondition.
    ///
    /// # Errors
    /// `version-mismatch`; `invalid` for a function or a workflow; `conflict` in a cluster whose
    /// hosts may ignore the precondition.
    pub(crate) async fn run_if(
        &self,
        precondition: Precondition,
        consistency: Option<Consistency>,
    ) -> Result<Invoked> {
        let method = self.address.resolve(self.context).await?;
        let catalog = self.context.state.catalog();
        if self.address.object.is_none() || self.address.is_workflow(&catalog) {
            let detail = "the call of a function or a workflow cannot have a precondition";
            return Err(ApiError::invalid(detail).hint("omit If-Match and If-None-Match"));
        }
        let version = catalog.version();
        version.require(Feature::ConditionalCalls, "a call with a precondition")?;
        let complete = |invoke: &mut Invoke| {
            invoke.purpose = Some(Purpose::Conditional(Box::new(precondition.clone())));
        };
        self.send(&method, consistency, self.context, complete)
            .await
    }

    /// As [`Self::run`], without the check of the method. For a method of `[class.socket]`,
    /// `socket` has the number of the class that the client has connected to, and its connection.
    /// Such a method need not be public, but the host asks `authorize`.
    ///
    /// # Errors
    /// As [`Context::call`].
    pub(crate) async fn run_any_method(
        &self,
        method: &MethodName,
        consistency: Option<Consistency>,
        socket: Option<(ClassId, ConnectionCall)>,
    ) -> Result<Invoked> {
        let complete = |invoke: &mut Invoke| {
            if let Some((class_id, connection)) = socket {
                invoke.purpose = Some(Purpose::Connection(Box::new(connection)));
                invoke.class_id = class_id;
                invoke.is_from_outside = false;
            }
        };
        self.send(method, consistency, self.context, complete).await
    }

    /// As [`Self::run`], for a live method of the class with this number. If only `authorize` runs,
    /// the method can be [`CONNECT_METHOD`]. The call counts for the shares of `payer`.
    pub(crate) async fn run_live(
        &self,
        class_id: ClassId,
        purpose: Purpose,
        payer: &Context,
    ) -> Result<Invoked> {
        let only_authorize = matches!(purpose, Purpose::LiveAuthorization(()));
        let method = if only_authorize && self.address.method.as_str() == CONNECT_METHOD {
            self.address.method.clone()
        } else {
            self.address.resolve(self.context).await?
        };
        // A stale replica may lack a commit whose event has passed.
        let is_stale = self.context.state.consistency(None) == Consistency::Stale;
        let complete = |invoke: &mut Invoke| {
            invoke.purpose = Some(purpose.clone());
            invoke.readonly = Some(true);
            invoke.class_id = class_id;
        };
        self.send(
            &method,
            is_stale.then_some(Consistency::Linearizable),
            payer,
            complete,
        )
        .await
    }

    /// Sends the call, which `complete` can change, and counts it in the metrics.
    async fn send(
        &self,
        method: &MethodName,
        consistency: Option<Consistency>,
        payer: &Context,
        complete: impl Fn(&mut Invoke),
    ) -> Result<Invoked> {
        let state = &self.context.state;
        let consistency = self.address.consistency(self.context, consistency);
        let MethodAddress { class, object, .. } = self.address;
        let target = match object {
            Some(object) => Target::object_read(class, object, consistency),
            None => self.function_target(method),
        };
        let request = |view: &CatalogView| {
            let known = view.class(class.as_str());
            let readonly = known.zip(object).is_some_and(|(class, object)| {
                let settings = &class.serving(CallTarget::Object(object)).settings;
                settings.readonly.iter().any(|name| name == method.as_str())
            });
            let idempotency = match object {
                // Only the client can decide to retry a function that may have been interrupted.
                None => Idempotency::None,
                Some(_) if readonly => Idempotency::Safe,
                Some(_) => Idempotency::Idempotent,
            };
            let revision = known.map_or(0, |class| class.revision);
            let mut invoke = self.invoke(method, Some(readonly), consistency, revision);
            complete(&mut invoke);
            let op = invoke.into_op();
            ClusterRequest { op, idempotency }
        };
        let start = Instant::now();
        let call = async {
            self.check_key()?;
            let _permit = payer.admit_call(class).await?;
            let deadline = self.context.call_deadline(class);
            let is_patient = !self.context.deadline.is_explicit;
            let answer = state
                .cluster
                .call_patiently(target, deadline, is_patient, request)
                .await;
            let answer = answer.inspect_err(|problem| {
                if problem.is_shed {
                    state.limits.note_shed(class);
                }
            })?;
            Invoke::parse_answer(answer).map_err(ApiError::from)
        };
        let result = call.await;
        self.count(method, result.as_ref().err(), start.elapsed());
        result.map_err(|error| {
            let error = error.invocation(&self.id.invocation);
            self.context.disclose(Some(self.address.class), error)
        })
    }

    /// Where a function runs. With a client's key, that is the partition that stores the outcome,
    /// unless the function only reads.
    fn function_target(&self, method: &MethodName) -> Target<'_> {
        let class = self.address.class;
        let only_reads = || {
            let is_readonly = |it: &Class| it.settings.is_readonly(method.as_str());
            let catalog = self.context.state.catalog();
            let known = catalog.class(class.as_str());
            known.is_some_and(|known| known.variants().all(is_readonly))
        };
        if self.id.from_client && !only_reads() {
            Target::Invocation(class, None, &self.id.invocation)
        } else {
            Target::Function(class)
        }
    }

    /// Checks that another visitor cannot guess the idempotency key. Visitors have no name that
    /// would keep their keys apart.
    ///
    /// # Errors
    /// `invalid`.
    pub(super) fn check_key(&self) -> Result<()> {
        let is_short = self.id.from_client && self.id.invocation.len() < VISITOR_KEY_CHARS_MIN;
        if is_short && self.context.caller.visitor().is_some() {
            let detail = format!(
                "the Idempotency-Key of a request without a token needs at least {VISITOR_KEY_CHARS_MIN} characters"
            );
            return Err(ApiError::invalid(detail).hint("send a random one, such as a UUID"));
        }
        Ok(())
    }

    fn count(&self, method: &MethodName, error: Option<&ApiError>, duration: Duration) {
        let state = &self.context.state;
        state.metrics.calls.record(
            &state.catalog(),
            self.address.class.as_str(),
            method.as_str(),
            self.protocol as usize,
            error.map(|error| error.problem().kind()),
            duration,
        );
    }
}
