//! What every handler needs, whatever the protocol: the gateway, the caller and the deadline.

use std::borrow::Cow;
use std::future::{pending, ready};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::Extensions;
use axum::http::request::Parts;
use futures::{Stream, StreamExt as _};
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_pool::Reservation;
use oprc_types::access::Action;
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::error::Code;
use oprc_types::id::ClassName;
use oprc_types::wire::{Admission, Operation};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::auth::{Caller, Permission, Rights};
use crate::deadline::Deadline;
use crate::error::{ApiError, Result};
use crate::redaction::redact;
use crate::state::GatewayState;

/// The addresses of an HTTP request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Addresses {
    /// The other end of the connection, which can be a proxy.
    pub(crate) peer: SocketAddr,
    pub(crate) gateway: SocketAddr,
    /// The address of `peer`, or the one that a trusted proxy has named.
    pub(crate) client: IpAddr,
}

/// A request of an identified caller. As an extractor, it comes from the layer
/// [`crate::layers::auth`].
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) state: Arc<GatewayState>,
    pub(crate) caller: Caller,
    pub(crate) deadline: Deadline,
    /// `None` for a Zenoh query.
    pub(crate) addresses: Option<Addresses>,
    /// The newest credentials of a WebSocket, which all its requests and streams share.
    pub(crate) renewed: Option<watch::Sender<Caller>>,
}

impl<S: Sync> FromRequestParts<S> for Context {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self> {
        Self::of(&parts.extensions).cloned()
    }
}

impl Context {
    /// The context in the extensions of a request.
    ///
    /// # Errors
    /// `internal` if the request has not passed the layers.
    pub(crate) fn of(extensions: &Extensions) -> Result<&Self> {
        let missing = || ApiError::new(Code::Internal, "the request is not authenticated");
        extensions.get().ok_or_else(missing)
    }

    /// The same request with another deadline.
    pub(crate) fn until(&self, at: Instant) -> Self {
        let deadline = Deadline {
            at,
            is_explicit: true,
        };
        Self {
            deadline,
            ..self.clone()
        }
    }

    /// The same request, with credentials that [`Self::renew`] replaces in all its clones.
    pub(crate) fn renewable(&self) -> Self {
        Self {
            renewed: Some(watch::Sender::new(self.caller.clone())),
            ..self.clone()
        }
    }

    /// Replaces the credentials of a [`Self::renewable`] context.
    ///
    /// # Errors
    /// `conflict` if they are those of another caller, who must not inherit open streams.
    pub(crate) fn renew(&self, caller: Caller) -> Result<()> {
        match &self.renewed {
            Some(renewed) if caller.name() == self.caller.name() => {
                renewed.send_replace(caller);
                Ok(())
            }
            _ => Err(
                ApiError::new(Code::Conflict, "the token belongs to another caller")
                    .hint("open another WebSocket with it"),
            ),
        }
    }

    /// Waits until [`Self::renew`] has brought credentials that differ in `part` from those of this
    /// request.
    pub(crate) fn renewal<T: PartialEq>(
        &self,
        part: fn(&Caller) -> T,
    ) -> impl Future<Output = ()> + use<T> {
        let known = part(&self.caller);
        let renewed = self.renewed.clone();
        async move {
            let Some(renewed) = renewed else {
                return pending().await;
            };
            let mut callers = renewed.subscribe();
            // never closed, because this future has a sender
            drop(callers.wait_for(|caller| part(caller) != known).await);
        }
    }

    /// The caller with the present state of its credentials, which may have been renewed or revoked
    /// since they were sent.
    ///
    /// # Errors
    /// `unauthenticated`.
    pub(crate) fn present_caller(&self) -> Result<Caller> {
        self.state
            .authenticator
            .revalidate(&self.newest_caller(), &self.state.catalog())
    }

    fn newest_caller(&self) -> Cow<'_, Caller> {
        match &self.renewed {
            Some(renewed) => Cow::Owned(renewed.borrow().clone()),
            None => Cow::Borrowed(&self.caller),
        }
    }

    /// Checks a permission of the [`Self::present_caller`].
    ///
    /// # Errors
    /// `unauthenticated`, `denied`.
    pub(crate) fn check(&self, permission: Permission<'_>) -> Result<()> {
        self.present_caller()?.check(permission)
    }

    /// Returns as much of `error` as the caller may know; see [`crate::redaction`]. `class` is that
    /// of the request, if it is known. An error can pass more than once.
    pub(crate) fn disclose(&self, class: Option<&ClassName>, error: ApiError) -> ApiError {
        if self.newest_caller().is_end_user(class) {
            redact(error, self.caller.name(), class)
        } else {
            error
        }
    }

    /// Logs that the caller was denied a request.
    pub(crate) fn log_denial(&self, reason: &str) {
        let address = self.addresses.map(|addresses| addresses.client);
        self.state
            .rejections
            .denied(self.caller.name(), address, reason);
    }

    /// Waits until the caller loses the permission for `action` in `class`, and returns the reason.
    /// Streams end with it.
    pub(crate) async fn permission_lost(&self, action: Action, class: &ClassName) -> ApiError {
        let GatewayState {
            authenticator,
            mesh,
            ..
        } = &*self.state;
        loop {
            let context = Self {
                caller: self.newest_caller().into_owned(),
                ..self.clone()
            };
            let caller = || self.newest_caller().into_owned();
            let lost = authenticator.permission_lost(caller, action, class, mesh.directory());
            tokio::select! {
                error = lost => return error,
                () = context.renewal(Caller::scopes) => {}
            }
        }
    }

    /// Passes on `items` until the caller loses the permission for `action` in `class`. Each item
    /// is checked, because [`Self::permission_lost`] notices the expiry of a token up to a second
    /// late.
    pub(crate) fn while_permitted<S: Stream>(
        &self,
        action: Action,
        class: &ClassName,
        items: S,
    ) -> impl Stream<Item = S::Item> + use<S> {
        let (context, name) = (self.clone(), class.clone());
        let lost = async move { context.permission_lost(action, &name).await };
        let (context, name) = (self.clone(), class.clone());
        let is_permitted = move || context.check(Permission::InClass(action, &name)).is_ok();
        items
            .take_while(move |_| ready(is_permitted()))
            .take_until(lost)
    }

    /// Whether the caller's credentials are still valid, and have these rights.
    pub(crate) fn has_rights(&self, rights: &Rights) -> bool {
        self.present_caller()
            .is_ok_and(|caller| caller.rights() == *rights)
    }

    /// Whether the caller needs no consent of `authorize` in `class`, with its present credentials.
    pub(crate) fn is_trusted(&self, class: &ClassName) -> bool {
        self.present_caller()
            .is_ok_and(|caller| caller.admission(class) == Admission::Trusted)
    }

    /// Waits until [`Self::renew`] has brought credentials that need the consent of `authorize` in
    /// `class`. Cancel safe.
    pub(crate) async fn trust_lost(&self, class: &ClassName) {
        let Some(renewed) = &self.renewed else {
            return pending().await;
        };
        let mut callers = renewed.subscribe();
        let is_asked = |caller: &Caller| caller.admission(class) != Admission::Trusted;
        drop(callers.wait_for(is_asked).await); // never closed, because `self` has a sender
    }

    /// Admits a call within the limits of `class`. Unknown classes share one entry, so that made-up
    /// names use no memory.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) async fn admit_call(&self, class: &ClassName) -> Result<Reservation> {
        let rates =
            (self.state.catalog().class(class.as_str())).map(|it| it.settings.limits.rates());
        let name = rates.map_or("", |_| class.as_str());
        let consumer = self
            .caller
            .consumer()
            .filter(|_| self.caller.is_user(class));
        let admitted = self
            .state
            .limits
            .admit_call(name, rates.unwrap_or_default(), consumer);
        if consumer.is_none() {
            return admitted.await;
        }
        self.within_deadline(admitted).await
    }

    /// Waits for the quota of a user or visitor, behind its other requests.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) async fn within_deadline(
        &self,
        share: impl Future<Output = Result<Reservation>>,
    ) -> Result<Reservation> {
        // boxed, so that the futures of other calls stay small
        Box::pin(timeout_at(self.deadline.at, share))
            .await
            .unwrap_or_else(|_| {
                Err(ApiError::overloaded(
                    "the request has waited too long for other requests of its caller",
                ))
            })
    }

    /// As [`GatewayState::call`], within the deadline of this request and the limits of the
    /// target's class.
    ///
    /// # Errors
    /// Those of [`Self::admit_call`] and [`GatewayState::call`].
    pub(crate) async fn call<O: Operation>(
        &self,
        target: Target<'_>,
        idempotency: Idempotency,
        op: impl Fn(u64) -> O,
    ) -> Result<O::Answer> {
        let _permit = match target.class() {
            Some(class) => Some(self.admit_call(class).await?),
            None => None,
        };
        self.state
            .call(target, self.deadline.at, idempotency, op)
            .await
    }

    /// The deadline of a call of `class`. By default, a turn may take all the time that its class
    /// allows.
    pub(crate) fn call_deadline(&self, class: &ClassName) -> Instant {
        let catalog = self.state.catalog();
        let versions = catalog
            .class(class.as_str())
            .into_iter()
            .flat_map(Class::variants);
        let wall_ms = versions.map(|class| class.settings.limits.wall_ms).max();
        self.deadline.with_default_ms(wall_ms.unwrap_or(0))
    }

    /// A class, and the catalog that has it. If the gateway does not know the class, it asks for a
    /// newer catalog.
    ///
    /// # Errors
    /// `not-found`; `unavailable` if no host answers.
    pub(crate) async fn find_class(
        &self,
        name: &ClassName,
    ) -> Result<(Arc<CatalogView>, Arc<Class>)> {
        let found = self.state.cluster.find_class(name, self.deadline.at).await;
        found.map_err(|problem| self.disclose(Some(name), problem.into()))
    }

    /// The catalog. A gateway that has none yet asks for it.
    ///
    /// # Errors
    /// `unavailable` if no host answers.
    pub(crate) async fn load_catalog(&self) -> Result<Arc<CatalogView>> {
        Ok(self.state.cluster.load_catalog(self.deadline.at).await?)
    }
}
