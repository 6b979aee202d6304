//! Responses to rejected credentials.

use oprc_types::error::{Code, Execution};
use oprc_types::id::ClassName;

use super::jwt::JwtRejection;
use crate::error::ApiError;

pub(super) fn unauthenticated(detail: &str) -> ApiError {
    let hint = "send an API key as `Authorization: Bearer oprc_...`; \
                an administrator creates one with `oprc key create`";
    ApiError::new(Code::Unauthenticated, detail)
        .hint(hint)
        .execution(Execution::NotRun)
}

/// A visitor has asked for something that no mark can open.
pub(crate) fn needs_token() -> ApiError {
    unauthenticated("the request has no credentials").hint(
        "send a token or an API key as `Authorization: Bearer ...`; an administrator creates a key \
         with `oprc key create`. A method needs no token if its annotation @public has `visitors`",
    )
}

/// A page under `oprc dev` has no token, and so only the rights that it would have in production.
pub(crate) fn page_needs_token() -> ApiError {
    unauthenticated("the page has sent no token, so it is a visitor").hint(
        "give its client a token such as dev.ann, or add `visitors` to the annotation @public of \
         a method",
    )
}

/// A request to the HTTP handler of a class has no credentials, and needs some.
pub(crate) fn not_public() -> ApiError {
    unauthenticated("the request has no credentials").hint(
        "send an API key as `Authorization: Bearer oprc_...`, or list the path in `public` of \
         [class.http] in the manifest, and deploy the class",
    )
}

/// An end user has requested a path of an HTTP handler that is not public.
pub(super) fn closed_to_users(class: &ClassName) -> ApiError {
    let hint = format!(
        "list the path in `public` of [class.http] and let the handler check its user, or use a \
         token with the scope call:{class}"
    );
    ApiError::new(Code::Denied, "the path is not public")
        .hint(hint)
        .execution(Execution::NotRun)
}

/// The caller has a key that was created without authentication.
pub(super) fn unconfirmed(key: &str) -> ApiError {
    let detail = format!(
        "{key} was created without authentication, and an administrator has not confirmed it yet"
    );
    let hint = "an administrator makes the key valid with `oprc key confirm NAME`";
    ApiError::new(Code::Unauthenticated, detail)
        .hint(hint)
        .execution(Execution::NotRun)
}

pub(super) fn malformed() -> ApiError {
    unauthenticated("the credentials are malformed, or of a kind that this gateway does not accept")
}

/// All invalid JWTs get the same response, which gives no hints to attackers. The reason is in the
/// log.
pub(super) fn jwt_rejected(rejection: &JwtRejection) -> ApiError {
    if *rejection == JwtRejection::NoKeys {
        return keys_not_loaded("the keys of the JWT issuer");
    }
    ApiError::new(Code::Unauthenticated, "the token is invalid or has expired")
        .hint("get another token from its issuer; the gateway's log has the reason")
        .cause(format!("the JWT is rejected: {rejection}"))
        .execution(Execution::NotRun)
}

/// The first issuer of this gateway is not the one that the cluster has recorded.
pub(crate) fn other_first_issuer() -> ApiError {
    let detail = "the gateway accepts no JWT, because its first --jwt-issuer is not the one that the \
                  cluster has recorded; the users of one provider would get the objects of another's";
    let hint = "the operator must name the recorded issuer first; if a provider has only changed \
                its URL, --jwt-replaces-issuer names the old one";
    ApiError::new(Code::Unavailable, detail)
        .hint(hint)
        .execution(Execution::NotRun)
}

/// The token is that of a made-up user, and this gateway has none.
pub(super) fn no_made_up_users() -> ApiError {
    unauthenticated("this server has no made-up users").hint(
        "only a server that `oprc dev` or `oprc test-server` has started without --auth has them",
    )
}

/// A developer gets the reason for which a token is rejected.
pub(super) fn invalid_made_up_user(rejection: &JwtRejection) -> ApiError {
    unauthenticated(&format!("the token names no made-up user: {rejection}"))
        .hint("send dev.NAME or a JWT with the claim `sub`, or no token for full access")
}

/// The gateway has just started and cannot decide yet.
pub(crate) fn keys_not_loaded(keys: &str) -> ApiError {
    ApiError::new(
        Code::Unavailable,
        format!("the gateway has not loaded {keys} yet"),
    )
    .hint("try again in a moment")
    .execution(Execution::NotRun)
}
