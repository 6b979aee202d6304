//! Classes that serve and send HTTP requests.

mod assets;
pub(crate) mod incoming;
mod incoming_limits;
pub(crate) mod incoming_uploads;
pub(crate) mod outgoing;
mod outgoing_crashes;
mod outgoing_turns;
mod public_paths;
mod response_replay;
mod sites;
