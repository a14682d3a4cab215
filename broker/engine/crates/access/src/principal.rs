//! The identity that ACLs and quotas refer to.

use std::sync::Arc;

/// An ACL principal, such as `User:ann`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal(Arc<str>);

impl Principal {
    pub fn user(name: &str) -> Self {
        Principal(Arc::from(format!("User:{name}")))
    }

    /// Wraps a full principal name, such as `User:ann`.
    pub fn named(name: &str) -> Self {
        Principal(Arc::from(name))
    }

    /// Returns Kafka's principal for unauthenticated clients.
    pub fn anonymous() -> Self {
        Principal::user("ANONYMOUS")
    }

    /// Returns the full name, such as `User:ann`.
    #[inline]
    pub fn full_name(&self) -> &Arc<str> {
        &self.0
    }

    /// Returns the part before the colon.
    pub fn kind(&self) -> &str {
        self.0.split_once(':').map_or("", |(kind, _)| kind)
    }

    /// Returns the part after the colon.
    #[inline]
    pub fn name(&self) -> &str {
        self.0.split_once(':').map_or(&self.0, |(_, name)| name)
    }
}

impl std::fmt::Display for Principal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}
