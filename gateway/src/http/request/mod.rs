//! Parts of HTTP requests, parsed into types: path, query, headers and body.

pub(crate) mod authority;
pub(crate) mod body;
pub(crate) mod deadline;
pub(crate) mod dot_segments;
pub(crate) mod etag;
pub(crate) mod head_memory;
pub(crate) mod header_lists;
pub(crate) mod http2_body;
pub(crate) mod idempotency_key;
pub(crate) mod incoming_body;
pub(crate) mod media_type;
pub(crate) mod min_data_rate;
pub(crate) mod multipart;
pub(crate) mod page_token;
pub(crate) mod path_params;
pub(crate) mod query_params;
