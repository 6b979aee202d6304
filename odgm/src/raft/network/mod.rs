//! Connects openraft to other hosts. [`connections`] sends the requests of a group. On the other
//! host, the [`dispatcher`] passes each to the [`request_handler`] of its group.

mod connections;
mod dispatcher;
mod request_handler;

pub(crate) use self::connections::Network;
pub(crate) use self::dispatcher::{RaftRpc, RpcReceiver};
pub(crate) use self::request_handler::RequestHandler;
