//! Authorization: ACL evaluation and the reporting of denials.
//!
//! [`Access`] holds the current ACLs. Each connection caches its results in a [`DecisionCache`].

pub mod acl_text;
mod authorizer;
mod decision_cache;
mod denials;

use std::sync::Arc;

use arc_swap::ArcSwap;
use headrace_cluster::Node;

use crate::audit::Audit;

pub use authorizer::{Authorizer, Decision, Requester};
pub use decision_cache::DecisionCache;

/// This node's current authorizer and audit log.
pub struct Access {
    node: Node,
    pub audit: Audit,
    authorizer: ArcSwap<Authorizer>,
    denials: denials::Denials,
}

impl Access {
    pub fn new(node: Node, audit: Audit) -> Self {
        let authorizer = ArcSwap::from_pointee(Authorizer::from_image(&node.image()));
        Access { node, audit, authorizer, denials: denials::Denials::default() }
    }

    /// Returns the authorizer for the latest metadata image. An ACL change therefore applies to the
    /// next request on every open connection.
    #[inline]
    pub fn authorizer(&self) -> Arc<Authorizer> {
        let (image, authorizer) = (self.node.image(), self.authorizer.load_full());
        if authorizer.is_current(&image) {
            return authorizer;
        }
        let updated = Arc::new(authorizer.updated(&image));
        self.authorizer.store(Arc::clone(&updated));
        updated
    }
}
