//! Requests that a node sends on behalf of a user of its HTTP services. The frame starts with the
//! user's identity, which is trusted only from cluster nodes.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use headrace_access::{Access, Principal};
use headrace_wire::Writer;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::net::Peer;
use crate::session::Session;

/// Replaces the API key in frames that start with a user identity.
const USER_FRAME_KEY: i16 = -1;
/// The marker and the identity's length.
const PREFIX_BYTES: usize = 6;
/// Sessions are cached to reuse their authorization decisions.
const MAX_SESSIONS: usize = 1024;
/// Caps the quota delay so that the response arrives before the caller times out.
const MAX_THROTTLE: Duration = Duration::from_secs(10);

/// A [`UserIdentity`], serialized as a frame prefix. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct User(Bytes);

/// An authenticated user and the origin of the request.
#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserIdentity {
    /// The principal (`User:ann`), followed by any groups from its token.
    pub names: Vec<String>,
    pub host: IpAddr,
    /// The listener name recorded in the audit log.
    #[serde(rename = "door")]
    pub listener: String,
}

impl From<&UserIdentity> for User {
    fn from(identity: &UserIdentity) -> Self {
        // Serializing strings and numbers cannot fail.
        let json = serde_json::to_vec(identity).unwrap_or_default();
        let mut out = Writer::new();
        out.i16(USER_FRAME_KEY);
        out.i32(json.len() as i32);
        out.put(&json);
        User(out.into_bytes())
    }
}

impl User {
    /// Returns the bytes that precede the user's requests.
    pub fn prefix(&self) -> &[u8] {
        &self.0
    }

    /// Splits a frame into its identity prefix, if any, and the request.
    ///
    /// # Errors
    /// Fails if the frame is truncated.
    pub(crate) fn split(mut frame: Bytes) -> Result<(Option<User>, Bytes), String> {
        let Some(&[k0, k1, l0, l1, l2, l3]) = frame.first_chunk::<PREFIX_BYTES>() else {
            return Ok((None, frame));
        };
        if i16::from_be_bytes([k0, k1]) != USER_FRAME_KEY {
            return Ok((None, frame));
        }
        let length = i32::from_be_bytes([l0, l1, l2, l3]);
        let end = usize::try_from(length).ok().and_then(|length| length.checked_add(PREFIX_BYTES));
        let end = end.filter(|end| *end <= frame.len());
        let end = end.ok_or("truncated user identity in frame")?;
        let user = frame.split_to(end);
        Ok((Some(User(Bytes::copy_from_slice(&user))), frame))
    }
}

/// One session per user, regardless of the number of HTTP connections.
#[derive(Default)]
pub(crate) struct UserSessions(Mutex<HashMap<User, Arc<Session>>>);

impl UserSessions {
    /// Returns the user's session, creating it if necessary.
    ///
    /// # Errors
    /// Fails if the identity cannot be parsed, for example if another release encoded it.
    pub fn get_or_create(
        &self,
        user: &User,
        access: &Arc<Access>,
        peer: impl FnOnce(IpAddr) -> Peer,
    ) -> Result<Arc<Session>, String> {
        let mut sessions = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(session) = sessions.get(user) {
            return Ok(Arc::clone(session));
        }
        let identity: UserIdentity = serde_json::from_slice(&user.0[PREFIX_BYTES..])
            .map_err(|error| format!("invalid user identity: {error}"))?;
        let (principal, groups) =
            identity.names.split_first().ok_or("user identity has no principal")?;
        let name = Principal::named(principal);
        let access = Arc::clone(access);
        let session =
            Session::for_http_user(peer(identity.host), &identity.listener, access, name, groups);
        if sessions.len() >= MAX_SESSIONS {
            sessions.clear();
        }
        let session = Arc::new(session);
        sessions.insert(user.clone(), Arc::clone(&session));
        Ok(session)
    }
}

/// Delays a user that exceeded its quota. This is the equivalent of muting a connection.
pub(crate) async fn throttle(session: &Session) {
    if let Some(deadline) = session.muted_until() {
        let deadline = Instant::from_std(deadline).min(Instant::now() + MAX_THROTTLE);
        tokio::time::sleep_until(deadline).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_prefix_round_trips_and_truncation_is_rejected() {
        let identity = UserIdentity {
            names: vec!["User:ann".to_owned()],
            host: IpAddr::from([10, 0, 0, 1]),
            listener: "http_proxy".to_owned(),
        };
        let user = User::from(&identity);
        let mut out = Writer::new();
        out.put(user.prefix());
        out.put(b"rest");
        let frame = out.into_bytes();
        let split = User::split(frame.clone()).expect("complete frame");
        assert_eq!(split, (Some(user), Bytes::from_static(b"rest")));
        assert!(User::split(frame.slice(..frame.len() - 5)).is_err());
        let plain = Bytes::from_static(&[0, 3, 0, 12, 0, 0, 0, 1]);
        assert_eq!(User::split(plain.clone()), Ok((None, plain)));
    }
}
