//! Selects log lines by query parameters, and reads them from hosts.

use futures::future::join_all;
use oprc_types::id::{ClassName, NodeId, ObjectId};
use oprc_types::limits::{LOG_TAIL_DEFAULT, LOG_TAIL_MAX};
use oprc_types::wire::{Answer, LogPage, Op, ReadLogs};
use tokio::time::Instant;

use crate::admission::CallerShare;
use crate::http::api_error::ApiError;
use crate::http::request::query_params::Query;
use crate::shared_state::GatewayState;

/// The selected lines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LogQuery {
    /// Maximum number of lines. If there are more, the newest are returned.
    pub(super) tail: usize,
    /// Only lines of this object's turns.
    pub(super) object: Option<ObjectId>,
}

impl LogQuery {
    /// Parses the parameters `tail` and `object`.
    ///
    /// # Errors
    /// `invalid` for other parameters and for invalid values.
    pub(super) fn parse(query: Option<&str>) -> Result<Self, ApiError> {
        let query = Query::parse(query, &["tail", "object"])?;
        let tail = query.number("tail")?.unwrap_or(LOG_TAIL_DEFAULT as u64);
        if tail > LOG_TAIL_MAX as u64 {
            let detail = format!("tail = {tail} is not allowed; it may be 0 to {LOG_TAIL_MAX}");
            return Err(ApiError::invalid(detail));
        }
        let object = query.one("object")?.map(ObjectId::parse).transpose()?;
        Ok(Self {
            tail: tail as usize,
            object,
        })
    }

    /// The message that requests these lines of a class from a host.
    pub(super) fn to_message(&self, class: &ClassName) -> ReadLogs {
        ReadLogs {
            class: class.as_str().to_owned(),
            object: self
                .object
                .as_ref()
                .map(|object| object.as_str().to_owned()),
            tail: self.tail as u32,
            ..ReadLogs::default()
        }
    }
}

/// The lines of all hosts.
pub(super) struct HostPages {
    pub(super) pages: Vec<(NodeId, LogPage)>,
    /// Hosts that did not respond in time.
    pub(super) missing: Vec<NodeId>,
    /// Counts the read for its caller while the pages are in memory.
    pub(super) place: CallerShare,
}

/// Reads the lines of a class from all hosts, for the caller with this name.
///
/// # Errors
/// `overloaded` if the gateway has the maximum number of these reads, or the caller its share.
pub(super) async fn read_hosts(
    state: &GatewayState,
    caller: &str,
    class: &ClassName,
    query: &LogQuery,
    deadline: Instant,
) -> Result<HostPages, ApiError> {
    let place = state.log_reads.take(caller, 1);
    let place = place.map_err(|reached| reached.error("reads of log lines in progress"))?;
    let reads = state.live_hosts().into_iter().map(|node| {
        let page = read_host(state, node, query.to_message(class), deadline);
        async move { (node, page.await) }
    });
    let mut hosts = HostPages {
        pages: Vec::new(),
        missing: Vec::new(),
        place,
    };
    for (node, page) in join_all(reads).await {
        match page {
            Some(page) => hosts.pages.push((node, page)),
            None => hosts.missing.push(node),
        }
    }
    Ok(hosts)
}

/// Reads lines from a host; `None` if the host does not return them before `deadline`.
pub(super) async fn read_host(
    state: &GatewayState,
    node: NodeId,
    mut read: ReadLogs,
    deadline: Instant,
) -> Option<LogPage> {
    // the host may not know yet that an earlier class of this name was purged
    let catalog = state.mesh.directory().catalog();
    read.class_id = catalog.class(&read.class).map_or(0, |class| class.id);
    drop(catalog);
    match state.mesh.call(node, Op::ReadLogs(read), deadline).await {
        Ok(Answer::Logs(page)) => Some(page),
        Ok(_) => None,
        Err(problem) => {
            tracing::debug!(%node, %problem, "cannot read log lines from the host");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn invalid_parameters_are_rejected() {
        let parse = |query: &str| LogQuery::parse(Some(query));
        assert_eq!(
            parse("").unwrap(),
            LogQuery {
                tail: LOG_TAIL_DEFAULT,
                object: None
            }
        );
        let query = parse(&format!("tail={LOG_TAIL_MAX}&object=alice")).unwrap();
        assert_eq!(
            (query.tail, query.object.unwrap().as_str()),
            (LOG_TAIL_MAX, "alice")
        );
        assert_eq!(parse("tail=0").unwrap().tail, 0);
        for invalid in [
            &format!("tail={}", LOG_TAIL_MAX + 1),
            "tail=x",
            "object=.",
            "object=",
            "since=1",
        ] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
