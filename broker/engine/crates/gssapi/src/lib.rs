//! The SASL mechanism GSSAPI (RFC 4752), through the system's MIT Kerberos library.
//!
//! The library is loaded on first use. Every call can block, so use a blocking thread.

mod acceptor;
mod error;
mod handles;
mod initiator;
mod library;

pub use acceptor::{Accepted, Acceptor};
pub use error::Error;
pub use handles::default_realm;
pub use initiator::{Established, Initiated, Initiator};

// Makes Cargo compile the workspace again for another checkout: docs/decisions/0001.
const _: &str = env!("HEADRACE_CHECKOUT", "run Cargo in broker/engine");

/// Offers or selects no security layer, and therefore no buffer (RFC 4752, section 3.3).
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];
