//! `GET .../events`: streams the commits of an object or a class as Server-Sent Events.

use hyper::header::HeaderName;
use oprc_types::id::{ClassName, ObjectId};

use crate::event_stream::{SubscriptionRequest, invalid_event_id, subscribe};
use crate::http::api_error::ApiError;
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, events};

/// The id of the last event that the client received (HTML standard, 9.2.4). It takes precedence over the
/// query, because a browser repeats the original query when it reconnects.
const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// `GET .../objects/{id}/events`.
pub(crate) async fn watch_object(
    context: &RequestContext<'_>,
    class: &ClassName,
    object: &ObjectId,
) -> Result<ApiResponse, ApiError> {
    watch(context, class, Some(object), &["since", "keys", "values"]).await
}

/// `GET /classes/{class}/events`.
pub(crate) async fn watch_class(
    context: &RequestContext<'_>,
    class: &ClassName,
) -> Result<ApiResponse, ApiError> {
    watch(context, class, None, &["prefix", "since", "keys", "values"]).await
}

async fn watch(
    context: &RequestContext<'_>,
    class: &ClassName,
    object: Option<&ObjectId>,
    parameters: &[&str],
) -> Result<ApiResponse, ApiError> {
    let last_event_id = context.headers().get(LAST_EVENT_ID);
    let last_event_id = last_event_id
        .map(|id| id.to_str().map_err(|_| invalid_event_id()))
        .transpose()?;
    let request = parse_request(context.query(), last_event_id, parameters)?;
    let stream = subscribe(
        context.state,
        context.caller,
        context.deadline.at,
        class,
        object,
        request,
    );
    Ok(events(stream.await?))
}

fn parse_request(
    query: Option<&str>,
    last_event_id: Option<&str>,
    parameters: &[&str],
) -> Result<SubscriptionRequest, ApiError> {
    let query = Query::parse(query, parameters)?;
    let value = |name| Ok::<_, ApiError>(query.one(name)?.unwrap_or_default());
    let since = match last_event_id {
        Some(id) if !id.is_empty() => id,
        _ => value("since")?,
    };
    let request = SubscriptionRequest::new(
        value("prefix")?.to_owned(),
        value("keys")?.to_owned(),
        since,
    )?;
    Ok(request.with_values(query.flag("values")?))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::events::EventCursor;

    const OF_CLASS: &[&str] = &["prefix", "since", "keys", "values"];

    #[test]
    fn last_event_id_takes_precedence_over_the_query() {
        let parse = |query: &str, last| parse_request(Some(query), last, OF_CLASS).unwrap();
        let begin_at =
            |since: &str| SubscriptionRequest::new(String::new(), String::new(), since).unwrap();
        let id = EventCursor::single(1, 2, 3).id();
        let later = EventCursor::single(1, 2, 4).id();
        assert_eq!(parse("", None), begin_at(""));
        assert_eq!(parse("", Some("")), begin_at(""));
        assert_eq!(parse("since=oldest", None), begin_at("oldest"));
        assert_eq!(parse(&format!("since={id}"), None), begin_at(&id));
        assert_eq!(
            parse(&format!("since={id}"), Some(&later)),
            begin_at(&later)
        );
        assert!(parse_request(None, Some("no id"), OF_CLASS).is_err());
    }

    #[test]
    fn invalid_parameters_are_rejected() {
        for invalid in [
            "prefix=%0A",
            "keys=%0A",
            "unknown=1",
            "prefix=a&prefix=b",
            "since=x",
            "values=1",
        ] {
            assert!(
                parse_request(Some(invalid), None, OF_CLASS).is_err(),
                "{invalid}"
            );
        }
        let request = parse_request(Some("prefix=a&keys=b%2F"), None, OF_CLASS).unwrap();
        assert_eq!(
            request,
            SubscriptionRequest::new("a".into(), "b/".into(), "").unwrap()
        );
        let with_values =
            parse_request(Some("prefix=a&keys=b%2F&values=true"), None, OF_CLASS).unwrap();
        assert_eq!(with_values, request.with_values(true));
        assert!(parse_request(Some("prefix=a"), None, &["since", "keys"]).is_err());
    }
}
