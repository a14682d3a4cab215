//! Makes an old primary a standby of the cluster that has taken its topics over.
//!
//! The topics are fenced first: they refuse writes, and neither retention nor compaction changes
//! them. The caller can therefore save their unmirrored records by offset, in any number of
//! attempts. Only then does it have the diverged topics replaced.

pub(crate) mod deletions;
mod forks;
mod operation;
mod plan;
mod promoted;
mod report;
pub(crate) mod unmirrored;

pub use operation::check_fence;
pub(crate) use operation::{backlog, resync, start, supervise};
pub use report::{
    Divergence, FailbackError, FailbackPlan, FailbackRequest, FailbackWarning, WarningCause,
};
