//! Exchanges the identity token of a registry for an access token.
//!
//! An identity token, such as `az acr login` stores, is an OAuth 2.0 refresh token (RFC 6749,
//! section 6). `oci-client` can send only passwords and access tokens.

use http_auth::parse_challenges;
use reqwest::header::{CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use reqwest::redirect::Policy;
use reqwest::{Client, Response, StatusCode, Url};
use serde::Deserialize;
use url::form_urlencoded;

use super::component_reference::Image;
use super::download_error::DownloadError;
use super::transfer::{CONNECT_TIMEOUT, READ_TIMEOUT, USER_AGENT};
use super::web_file::check_next;

/// Where a registry issues its access tokens.
struct TokenService {
    realm: Url,
    service: String,
}

#[derive(Deserialize)]
struct TokenResponse {
    access_token: String,
}

/// Returns a token that permits pulling `image` from the registry whose API is at `api_url`. `None`
/// if the registry asks for no token.
///
/// # Errors
/// A request fails, the token service refuses the identity token, or its URL is [not
/// allowed](check_next).
pub(super) async fn exchange(
    identity_token: &str,
    api_url: &str,
    image: &Image,
    plain_http: bool,
) -> Result<Option<String>, DownloadError> {
    let client = Client::builder()
        .redirect(Policy::none()) // a redirect could take the body with the token to any server
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(READ_TIMEOUT)
        .user_agent(USER_AGENT)
        .build()?;
    let challenged = client.get(api_url).send().await?;
    let Some(TokenService { realm, service }) = token_service(&challenged) else {
        return Ok(None);
    };
    check_next(challenged.url(), &realm, plain_http)?;

    let form = form_urlencoded::Serializer::new(String::new())
        .append_pair("grant_type", "refresh_token")
        .append_pair("refresh_token", identity_token)
        .append_pair("client_id", "oprc")
        .append_pair("service", &service)
        .append_pair("scope", &format!("repository:{}:pull", image.repository))
        .finish();
    let request = client
        .post(realm)
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    let response = request.body(form).send().await?;
    match response.status() {
        StatusCode::OK => {}
        // an expired token gets 400 (RFC 6749, section 5.2)
        StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
            let host = image.host.clone();
            return Err(DownloadError::Denied { host });
        }
        status => return Err(DownloadError::Status(status.as_u16())),
    }

    let TokenResponse { access_token } = response.json().await?;
    // `oci-client` panics on a token that it cannot put into a header
    if HeaderValue::from_str(&access_token).is_err() {
        return Err(DownloadError::Registry(
            "the access token is malformed".to_owned(),
        ));
    }
    Ok(Some(access_token))
}

/// Reads the `Bearer` challenge of a response (RFC 6750, section 3).
fn token_service(response: &Response) -> Option<TokenService> {
    let headers = response.headers().get_all(WWW_AUTHENTICATE).iter();
    let bearer = headers
        .filter_map(|header| parse_challenges(header.to_str().ok()?).ok())
        .flatten()
        .find(|challenge| challenge.scheme.eq_ignore_ascii_case("bearer"))?;
    let parameter = |wanted: &str| {
        let mut parameters = bearer.params.iter();
        let (_, value) = parameters.find(|(name, _)| name.eq_ignore_ascii_case(wanted))?;
        Some(value.to_unescaped())
    };
    Some(TokenService {
        realm: parameter("realm")?.parse().ok()?,
        service: parameter("service").unwrap_or_default(),
    })
}
