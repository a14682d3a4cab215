//! The Kafka listener: sockets, frames, dispatch and the API handlers.
//!
//! A frame walks one way: [`net`] reads it and bounds its memory, `dispatch` finds the handler
//! and decodes, `handlers` ask the cluster or the coordinators, `net` writes the answers in
//! order. The README tells the rules.

pub mod access;
mod audit;
pub mod behalf;
pub mod config;
mod context;
pub mod coordinator;
mod disk;
mod dispatch;
mod events;
mod fetch_sessions;
mod handlers;
mod ids;
mod login;
mod metrics;
pub mod net;
mod peers;
mod producer_ids;
mod quotas;
mod retries;
mod schemas;
mod server;
pub mod session;
mod share;
mod shared_log;
mod telemetry;
mod transforms;

pub use audit::Target;
pub use config::{ListenerConfig, ServerConfig};
pub use handlers::schema_checks::{SchemaQuestion, Verdict};
pub use login::{credential, fits, Gate, Mechanism, TooManyLogins, SCRAM_MECHANISMS};
pub use metrics::Metrics;
pub use schemas::Schemas;
pub use server::{Server, ServerError};
pub use shared_log::{Change, Page, SharedLog};
pub use transforms::{Definition, Transforms};
