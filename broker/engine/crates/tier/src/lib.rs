//! The formats of a bucket's objects, and the decisions about them. See the README.

mod backup;
mod cut;
pub mod frame;
pub mod keys;
mod manifest;
mod object;
mod span;
mod state;

pub use backup::{Backup, Coverage, TopicBackup};
pub use cut::Cut;
pub use frame::FormatError;
pub use keys::ObjectId;
pub use manifest::{Base, Head, Link, Manifest, Page};
pub use object::{Block, Index, ObjectBuilder};
pub use span::{Aborted, Retention, Span};
pub use state::{Change, Pointer, TierState, Uploaded};
