//! Signing keys for console sessions. They are replicated so that a session is valid on any node.

use serde::{Deserialize, Serialize};

use super::Secret;

/// The current key and the previous one, whose signatures remain valid.
const RETAINED_KEYS: usize = 2;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionKey {
    /// Creation time, Unix ms.
    #[serde(rename = "made_ms")]
    pub created_ms: i64,
    pub secret: Secret,
}

/// Makes `key` current, unless another node rotated first. `after_ms` is the creation time of the
/// newest key known to the proposer.
pub(crate) fn renew(stored: &mut Vec<SessionKey>, key: SessionKey, after_ms: i64) {
    if stored.first().map_or(0, |newest| newest.created_ms) == after_ms {
        stored.insert(0, key);
        stored.truncate(RETAINED_KEYS);
    }
}
