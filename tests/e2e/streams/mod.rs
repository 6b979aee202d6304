//! What a server pushes to its clients: events and the messages of sockets.

mod answer_streams;
mod events;
mod events_clients;
mod events_resume;
pub(crate) mod idle_sockets;
pub(crate) mod object_sockets;
pub(crate) mod web_sockets;
mod web_sockets_slow;
