//! An identified caller and its permissions.

use std::sync::Arc;

use bytes::Bytes;
use oprc_pool::Holder;
use oprc_types::access::{Action, KEY_CALLER_PREFIX, ROOT_KEY, Scopes, Token};
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::error::{Code, Execution};
use oprc_types::id::{ClassName, MethodName};
use oprc_types::rate_limits::RateLimits;
use oprc_types::wire::Admission;

use super::errors::{closed_to_users, needs_token, not_public};
use super::jwt::VerifiedToken;
use super::permission::Permission;
use super::visitor::{PublicPath, Visitor};
use crate::error::{ApiError, Result};

/// The caller of a request. By default it is anonymous and has no permissions.
#[derive(Debug, Clone, Default)]
pub(crate) struct Caller {
    /// `None` if the gateway requires no credentials.
    pub(super) principal: Option<Principal>,
    pub(super) scopes: Arc<Scopes>,
    /// The path of an HTTP handler that an end user or a visitor has requested. It must stay
    /// public.
    pub(super) user_path: Option<Arc<PublicPath>>,
}

/// What a decision about a caller depends on besides its name. A renewed token can change it.
#[derive(Clone, PartialEq)]
pub(crate) struct Rights {
    claims: Bytes,
    scopes: Arc<Scopes>,
}

/// A caller that anyone may be able to become, so that it gets only a share of each limit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Consumer<'a> {
    /// That of a JWT's subject, or the address of a visitor.
    pub(crate) name: &'a str,
    pub(crate) is_visitor: bool,
}

impl<'a> Consumer<'a> {
    /// The consumer that is this holder, if the holder is a user or a visitor.
    pub(crate) fn of(holder: &'a Holder) -> Option<Self> {
        let (Holder::User(name) | Holder::Visitor(name)) = holder else {
            return None;
        };
        let is_visitor = holder.is_visitor();
        Some(Self { name, is_visitor })
    }

    /// The advice if it exceeds a limit.
    pub(crate) fn hint(self) -> &'static str {
        if self.is_visitor {
            "send fewer requests at once, or a token; an operator can raise public-rate and \
             public-concurrency, and must name a reverse proxy with --trusted-proxy"
        } else {
            "send fewer requests at once, or end some streams; an operator can raise jwt-rate, \
             jwt-concurrency and max-streams"
        }
    }
}

impl From<Consumer<'_>> for Holder {
    fn from(Consumer { name, is_visitor }: Consumer<'_>) -> Self {
        if is_visitor {
            Self::Visitor(name.into())
        } else {
            Self::User(name.into())
        }
    }
}

/// The credentials that identify a caller.
#[derive(Debug, Clone)]
pub(super) enum Principal {
    Key {
        token: Token,
        name: Arc<str>,
        rate_limits: RateLimits,
    },
    Jwt(Arc<VerifiedToken>),
    /// None.
    Visitor(Arc<Visitor>),
}

impl Caller {
    /// The subject of a JWT.
    pub(super) fn of_token(token: Arc<VerifiedToken>) -> Self {
        Self {
            scopes: token.scopes().clone(),
            principal: Some(Principal::Jwt(token)),
            user_path: None,
        }
    }

    /// A caller without a name and without scopes.
    pub(crate) fn of_visitor(visitor: Visitor) -> Self {
        Self {
            principal: Some(Principal::Visitor(Arc::new(visitor))),
            ..Self::default()
        }
    }

    /// Lets an end user or a visitor send a request for `path` to the HTTP handler of a class. A
    /// handler has no object whose `authorize` could decide, so both reach only its public paths.
    ///
    /// # Errors
    /// `denied`, also if the class is not deployed.
    pub(crate) fn admit_to_path(
        &mut self,
        view: &CatalogView,
        class: &ClassName,
        path: &str,
    ) -> Result<()> {
        let Some(right) = PublicPath::find(view, class.clone(), path) else {
            return Err(self.closed_path(class));
        };
        self.user_path = Some(Arc::new(right));
        Ok(())
    }

    /// The refusal of a path of `class` that is not public.
    pub(super) fn closed_path(&self, class: &ClassName) -> ApiError {
        match self.visitor() {
            Some(_) => not_public(),
            None => closed_to_users(class),
        }
    }

    /// Returns `None` for a key, and without authentication.
    pub(crate) fn consumer(&self) -> Option<Consumer<'_>> {
        let (name, is_visitor) = match self.principal.as_ref()? {
            Principal::Key { .. } => return None,
            Principal::Jwt(token) => (token.caller(), false),
            Principal::Visitor(visitor) => (visitor.name.as_str(), true),
        };
        Some(Consumer { name, is_visitor })
    }

    /// Returns `None` if the caller has sent a token, or the gateway requires none.
    pub(crate) fn visitor(&self) -> Option<&Visitor> {
        match &self.principal {
            Some(Principal::Visitor(visitor)) => Some(visitor),
            _ => None,
        }
    }

    /// Returns whether the caller has sent credentials, which may expire or be revoked.
    pub(crate) fn is_authenticated(&self) -> bool {
        matches!(
            self.principal,
            Some(Principal::Key { .. } | Principal::Jwt(_))
        )
    }

    /// Returns whether the caller has the scope `admin`. Without authentication, every caller has
    /// it.
    pub(crate) fn is_admin(&self) -> bool {
        self.scopes.allow(Action::Admin, None)
    }

    /// The name that methods see, such as `key:ci` or `jwt:alice`; empty for an anonymous caller.
    pub(crate) fn name(&self) -> &str {
        match &self.principal {
            None | Some(Principal::Visitor(_)) => "",
            Some(Principal::Key { name, .. }) => name,
            Some(Principal::Jwt(token)) => token.caller(),
        }
    }

    /// The claims of the caller's JWT, as a JSON object; empty without a JWT.
    pub(crate) fn claims(&self) -> Bytes {
        match &self.principal {
            Some(Principal::Jwt(token)) => token.claims().clone(),
            _ => Bytes::new(),
        }
    }

    /// The scopes of the caller's key or JWT.
    pub(crate) fn scopes(&self) -> Arc<Scopes> {
        self.scopes.clone()
    }

    /// The claims and the scopes together.
    pub(crate) fn rights(&self) -> Rights {
        Rights {
            claims: self.claims(),
            scopes: self.scopes(),
        }
    }

    /// The public part of the caller's token, if the catalog has its key.
    pub(crate) fn token_id(&self) -> Option<u64> {
        match &self.principal {
            Some(Principal::Key { token, name, .. })
                if name.strip_prefix(KEY_CALLER_PREFIX) != Some(ROOT_KEY) =>
            {
                Some(token.id())
            }
            _ => None,
        }
    }

    /// The limits that apply to the caller at this gateway.
    pub(crate) fn rate_limits(&self) -> RateLimits {
        match &self.principal {
            Some(Principal::Key { rate_limits, .. }) => *rate_limits,
            Some(Principal::Jwt(token)) => token.rate_limits(),
            Some(Principal::Visitor(visitor)) => visitor.rate_limits,
            None => RateLimits::default(),
        }
    }

    /// Maximum size of the caller's request bodies, up to the general limit `bytes_max`.
    pub(crate) fn body_bytes_max(&self, bytes_max: usize) -> usize {
        match self.rate_limits().payload_kib {
            0 => bytes_max,
            kib => bytes_max.min(
                usize::try_from(kib)
                    .unwrap_or(usize::MAX)
                    .saturating_mul(1024),
            ),
        }
    }

    /// Returns whether the caller may know that the class exists.
    pub(crate) fn can_see(&self, class: &ClassName) -> bool {
        self.scopes.allow_any_action(class)
    }

    /// Returns whether the caller can read the objects of `class`, or replace its code.
    pub(crate) fn can_inspect(&self, class: &ClassName) -> bool {
        let allows = |action| self.scopes.allow(action, Some(class));
        allows(Action::Read) || allows(Action::Deploy)
    }

    /// Returns whether the caller is bound by the rules in the code of `class`: it is an end user,
    /// or can neither write its objects nor replace it.
    pub(crate) fn is_outside_caller(&self, class: &ClassName) -> bool {
        let allows = |action| self.scopes.allow(action, Some(class));
        !allows(Action::Write) && (!allows(Action::Deploy) || self.is_user(class))
    }

    /// Returns whether the caller is an end user of `class`: it is a visitor, or has a JWT without
    /// the scope `call`.
    pub(crate) fn is_user(&self, class: &ClassName) -> bool {
        self.consumer().is_some() && !self.scopes.allow(Action::Call, Some(class))
    }

    /// Returns what tells a host whether to ask the `authorize` of `class` for this caller.
    pub(crate) fn admission(&self, class: &ClassName) -> Admission {
        if self.visitor().is_some() {
            Admission::Visitor
        } else if self.is_user(class) {
            Admission::User
        } else if self.is_outside_caller(class) {
            Admission::Client
        } else {
            Admission::Trusted
        }
    }

    /// Returns whether the caller needs the consent of `authorize` in this version of a class.
    pub(crate) fn needs_authorization(&self, class: &Class) -> bool {
        let name = ClassName::parse(&class.name).ok();
        name.is_none_or(|name| self.admission(&name).is_asked(class.settings.has_authorize))
    }

    /// Returns whether the caller's scopes and the marks of `class` allow a call of the method or
    /// function with this exported name. `authorize` can still refuse it.
    pub(crate) fn may_call(&self, class: &Class, method: &MethodName, is_function: bool) -> bool {
        let Ok(name) = ClassName::parse(&class.name) else {
            return false;
        };
        let settings = &class.settings;
        let method = method.as_str();
        let is_open = match self.admission(&name) {
            Admission::Trusted => !settings.is_for_sockets(method) && !settings.is_private(method),
            Admission::Client => settings.is_public(method, is_function),
            Admission::User => settings.is_open_to_users(method, is_function),
            Admission::Visitor => settings.is_open_to_visitors(method, is_function),
        };
        is_open && self.check(Permission::InClass(Action::Call, &name)).is_ok()
    }

    /// Returns whether the caller may call `name`, either as a method or as a function.
    pub(crate) fn may_call_by_name(&self, class: &Class, name: &str) -> bool {
        MethodName::parse(name).is_ok_and(|name| {
            self.may_call(class, &name, false) || self.may_call(class, &name, true)
        })
    }

    /// Returns whether the caller can at most call `class`; without one, any class.
    pub(crate) fn is_end_user(&self, class: Option<&ClassName>) -> bool {
        match class {
            Some(class) => self.is_outside_caller(class) && !self.can_inspect(class),
            None => self.principal.is_some() && self.scopes.only_call(),
        }
    }

    /// See [`Scopes::only_use`].
    pub(crate) fn only_uses(&self, class: &ClassName) -> bool {
        self.scopes.only_use(class)
    }

    /// Checks that the caller has a permission.
    ///
    /// # Errors
    /// `denied`, with the name of the missing scope.
    pub(crate) fn check(&self, permission: Permission<'_>) -> Result<()> {
        match permission {
            Permission::AnyInClass(class) if !self.scopes.allow_any_action(class) => {
                Err(self.missing_scope(&format!("read:{class}")))
            }
            Permission::InClass(Action::Call, class) if self.is_user(class) => Ok(()),
            Permission::InClass(action, class) if !self.scopes.allow(action, Some(class)) => {
                Err(self.missing_scope(&format!("{action}:{class}")))
            }
            Permission::Everywhere(action) if !self.scopes.allow(action, None) => {
                Err(self.missing_scope(action.as_str()))
            }
            Permission::Metrics if !self.scopes.allow_metrics() => {
                Err(self.missing_scope("metrics"))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn missing_scope(&self, scope: &str) -> ApiError {
        let (credentials, hint) = match &self.principal {
            Some(Principal::Visitor(_)) => return needs_token(),
            Some(Principal::Jwt(_)) => ("token", "use a token with this scope from its issuer"),
            _ => (
                "key",
                "use a key with this scope; see `oprc key create --help`",
            ),
        };
        let detail =
            format!("the {credentials} does not permit this operation: missing scope {scope}");
        ApiError::new(Code::Denied, detail)
            .hint(hint)
            .execution(Execution::NotRun)
    }
}
