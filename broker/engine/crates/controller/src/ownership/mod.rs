//! Decides which cluster owns each thing that a link copies, and what may be copied.
//!
//! Everything has one owner, which the metadata records, and is copied only from it.
//!
//! | Object | Recorded in | Changes hands |
//! |---|---|---|
//! | A topic with its settings, or the schemas | `Mirror::state` | At a switch or failover |
//! | A group's offsets in a topic | `Link::groups` | When the group runs in the other cluster |
//! | ACLs, roles and quotas | `Link::local_access` | With the topics that they protect |

pub mod access;
pub mod groups;
pub mod topics;
