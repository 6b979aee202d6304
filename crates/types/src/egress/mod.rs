//! Decides where a class may connect, from the destinations that its manifest allows.
//!
//! HTTP requests and sockets are checked twice. [`EgressPolicy::allows`] checks host and port.
//! [`EgressPolicy::allows_address`] checks the IP address that DNS returned for the host. The owner
//! of a name controls its addresses, so a name leads only to public addresses, unless the manifest
//! allows a network too.

mod ip_classification;
mod network;
mod origin;
mod policy;
mod scope;

pub use ip_classification::is_public;
pub use network::Network;
pub use origin::{Host, Origin, Scheme};
pub use policy::{Destination, EgressPolicy};
pub use scope::EgressScope;
