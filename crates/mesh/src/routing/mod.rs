//! Connects processes that cannot reach each other directly, through routers.
//!
//! Zenoh's peers forward nothing, and its routers forward only for clients and other routers. So
//! oprc has its own routers.

pub(crate) mod peer_routes;
mod relay;
pub(crate) mod router;
