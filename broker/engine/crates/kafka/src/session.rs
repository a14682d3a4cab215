//! A connection's identity, authorization and quota state.
//!
//! Handlers authorize through [`Session::authorize`], or [`Session::is_allowed`] when they only
//! filter a response. [`headrace_access`] evaluates the ACLs.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use headrace_access::{
    Access, Activity, Actor, DecisionCache, Operation, Principal, PrincipalMapper, Quota,
    QuotaType, Requester, Resource, SaslState, Target,
};
use headrace_cluster::controller::properties::Authorization;
use headrace_cluster::image::Image;
use headrace_groups::TopicFilter;
use headrace_wire::{ApiKey, ErrorCode, Str};

use crate::metrics::Metrics;
use crate::net::Peer;
use crate::retries::Retries;
use crate::topic_filter::DescribableTopics;

/// The state of one client connection.
pub struct Session {
    pub peer: Peer,
    /// Set if the listener requires SASL.
    pub(crate) sasl: Option<SaslState>,
    /// Unset until the client has authenticated.
    principal: OnceLock<Principal>,
    /// Group principals from the most recent token, for example `Group:sales`.
    groups: Mutex<Vec<String>>,
    address: Arc<str>,
    software: OnceLock<(Str, Str)>,
    /// `None` for cluster nodes, which bypass authorization.
    access: Option<Arc<Access>>,
    decisions: Mutex<DecisionCache>,
    pub(crate) retries: Retries,
    quota_cache: Mutex<QuotaCache>,
    muted_until: Mutex<Option<Instant>>,
    /// Held by a produce request until its batches are submitted.
    pub(crate) produce_order: tokio::sync::Mutex<()>,
    /// The listener name recorded in the audit log.
    listener: Arc<str>,
    /// `None` for HTTP users, whose listener counts its own connections.
    _gauge: Option<ConnectionGauge>,
}

/// Resolved quotas for one metadata version and client ID.
#[derive(Default)]
struct QuotaCache {
    version: u64,
    client: String,
    cached: Vec<(QuotaType, Option<Quota>)>,
}

/// Counts an open connection in the metrics until dropped.
struct ConnectionGauge(Metrics, Arc<str>);

impl ConnectionGauge {
    fn new(metrics: Metrics, listener: &Arc<str>) -> Self {
        metrics.opened(listener);
        ConnectionGauge(metrics, Arc::clone(listener))
    }
}

impl Drop for ConnectionGauge {
    fn drop(&mut self) {
        self.0.closed(&self.1);
    }
}

impl Session {
    pub(crate) fn open(
        peer: Peer,
        access: Option<Arc<Access>>,
        sasl: Option<SaslState>,
        mapper: &PrincipalMapper,
        metrics: Metrics,
    ) -> Self {
        let principal = OnceLock::new();
        if sasl.is_none() {
            // The certificate determines the principal only on listeners without SASL.
            let mapped = match &peer.subject {
                Some(subject) => mapper.user_name(subject).as_deref().map(Principal::user),
                None => Some(Principal::anonymous()),
            };
            let _ = mapped.map(|mapped| principal.set(mapped));
        }
        let listener = Arc::clone(&peer.listener);
        let _gauge = Some(ConnectionGauge::new(metrics, &listener));
        Session { sasl, principal, _gauge, ..Session::new(peer, listener, access) }
    }

    /// Creates a session for a user authenticated by an HTTP listener.
    pub(crate) fn for_http_user(
        peer: Peer,
        listener: &str,
        access: Arc<Access>,
        user: Principal,
        groups: &[String],
    ) -> Self {
        let groups = Mutex::new(groups.to_vec());
        let principal = OnceLock::from(user);
        Session { principal, groups, ..Session::new(peer, Arc::from(listener), Some(access)) }
    }

    /// Creates a session without a principal.
    fn new(peer: Peer, listener: Arc<str>, access: Option<Arc<Access>>) -> Self {
        Session {
            address: Arc::from(peer.address.ip().to_string()),
            peer,
            sasl: None,
            principal: OnceLock::new(),
            groups: Mutex::default(),
            software: OnceLock::new(),
            access,
            decisions: Mutex::default(),
            retries: Retries::default(),
            quota_cache: Mutex::default(),
            muted_until: Mutex::default(),
            produce_order: tokio::sync::Mutex::default(),
            listener,
            _gauge: None,
        }
    }

    pub(crate) fn principal(&self) -> &Principal {
        static ANONYMOUS: LazyLock<Principal> = LazyLock::new(Principal::anonymous);
        self.principal.get().unwrap_or(&ANONYMOUS)
    }

    /// Returns the key for response memory accounting: the principal, or the address if anonymous.
    pub(crate) fn memory_account(&self) -> &Arc<str> {
        match self.principal.get() {
            Some(principal) if *principal != Principal::anonymous() => principal.full_name(),
            _ => &self.address,
        }
    }

    pub(crate) fn is_authenticated(&self) -> bool {
        self.principal.get().is_some()
    }

    /// Checks that the authentication state allows this request.
    ///
    /// # Errors
    /// Returns the reason to close the connection.
    pub(crate) fn check_request(&self, api: ApiKey, image: &Image) -> Result<(), String> {
        let Some(sasl) = &self.sasl else {
            let subject = self.peer.subject.as_deref().unwrap_or_default();
            let unmapped = || format!("no rule in principal_mapping_rules matches {subject}");
            return self.principal.get().map(|_| ()).ok_or_else(unmapped);
        };
        sasl.check_request(api, self.principal.get().map(Principal::name), image)
    }

    /// Records a successful authentication. Returns false if it would change the principal.
    pub(crate) fn set_authenticated(&self, user: &str, groups: &[String]) -> bool {
        let principal = Principal::user(user);
        if *self.principal.get_or_init(|| principal.clone()) != principal {
            return false;
        }
        let mut current = self.groups.lock().unwrap_or_else(PoisonError::into_inner);
        if *current != groups {
            groups.clone_into(&mut current);
            drop(current);
            *self.decisions.lock().unwrap_or_else(PoisonError::into_inner) =
                DecisionCache::default();
        }
        true
    }

    /// Returns whether delegation token requests are allowed. A token holder could otherwise extend
    /// its access forever, and an anonymous token would belong to everyone.
    pub(crate) fn allows_token_requests(&self) -> bool {
        let by_token = self.sasl.as_ref().is_some_and(SaslState::used_delegation_token);
        !by_token && *self.principal() != Principal::anonymous()
    }

    fn host(&self) -> IpAddr {
        self.peer.address.ip()
    }

    /// Returns the client's software name and version, if reported (KIP-511).
    pub(crate) fn software(&self) -> Option<&(Str, Str)> {
        self.software.get()
    }

    pub(crate) fn note_software(&self, name: &Str, version: &Str) {
        // The first reported value wins.
        let _ = self.software.set((name.detach(), version.detach()));
    }

    /// Returns whether the client is a cluster node.
    pub(crate) fn is_node(&self) -> bool {
        self.access.is_none()
    }

    /// Returns the quota for this user and client ID.
    pub(crate) fn quota(
        &self,
        image: &Image,
        quota_type: QuotaType,
        client: &str,
    ) -> Option<Quota> {
        if image.quotas().is_empty() {
            return None;
        }
        let mut quota_cache = self.quota_cache.lock().unwrap_or_else(PoisonError::into_inner);
        if quota_cache.version != image.version() || quota_cache.client != client {
            let (version, client) = (image.version(), client.to_owned());
            *quota_cache = QuotaCache { version, client, cached: Vec::new() };
        }
        if let Some((_, cached)) = quota_cache.cached.iter().find(|(kind, _)| *kind == quota_type) {
            return *cached;
        }
        let quota = Quota::find(image.quotas(), quota_type, self.principal().name(), client);
        quota_cache.cached.push((quota_type, quota));
        quota
    }

    /// Stops reading from the connection for at least `duration`.
    pub(crate) fn mute(&self, duration: Duration) {
        let mut paused = self.muted_until.lock().unwrap_or_else(PoisonError::into_inner);
        *paused = (*paused).max(Some(Instant::now() + duration));
    }

    pub(crate) fn muted_until(&self) -> Option<Instant> {
        *self.muted_until.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Authorizes an operation and reports any denial.
    ///
    /// # Errors
    /// The resource type's authorization error code.
    pub(crate) fn authorize(
        &self,
        api: ApiKey,
        op: Operation,
        resource: Resource<'_>,
    ) -> Result<(), ErrorCode> {
        let (Some(access), Some(mode)) = (&self.access, self.denial_mode(op, resource)) else {
            return Ok(());
        };
        access.report_denial(self.actor(), api.name(), op, resource, mode);
        match mode {
            Authorization::On => Err(resource.denial_code()),
            Authorization::Report | Authorization::Off => Ok(()),
        }
    }

    /// Requires any one of the permissions. A denial is reported for the first.
    ///
    /// # Errors
    /// See [`Self::authorize`].
    pub(crate) fn authorize_one_of(
        &self,
        api: ApiKey,
        permissions: &[(Operation, Resource<'_>)],
    ) -> Result<(), ErrorCode> {
        let Some(&(op, resource)) = permissions.first() else { return Ok(()) };
        if permissions.iter().all(|&(op, resource)| self.denial_mode(op, resource).is_some()) {
            return self.authorize(api, op, resource);
        }
        Ok(())
    }

    /// Returns whether this session's changes are written to the audit log.
    pub(crate) fn is_audited(&self) -> bool {
        self.access.as_ref().is_some_and(|access| access.audit.is_enabled())
    }

    /// Audits the outcome of a change. `changed` holds old and new configuration values.
    pub(crate) fn audit(
        &self,
        api: ApiKey,
        op: Operation,
        target: Target,
        outcome: ErrorCode,
        changed: Option<&serde_json::Value>,
    ) {
        let Some(access) = &self.access else { return };
        let failure = match outcome {
            ErrorCode::None => None,
            // Already reported by `authorize`.
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::DelegationTokenAuthorizationFailed => return,
            // Routine broker discovery: the client retries on the right node.
            ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::NotLeaderOrFollower => return,
            error => Some(error.text()),
        };
        let operation = &format!("{op:?}");
        let activity =
            Activity { api: api.name(), operation, resources: &[target], count: 1, changed };
        access.audit.record_request(self.actor(), &activity, failure);
    }

    fn actor(&self) -> Actor<'_> {
        Actor { name: self.principal().full_name(), host: self.host(), listener: &self.listener }
    }

    /// Like [`Self::authorize`], but reports no denial. Use it to filter responses.
    pub fn is_allowed(&self, op: Operation, resource: Resource<'_>) -> bool {
        self.denial_mode(op, resource) != Some(Authorization::On)
    }

    /// Returns the authorization mode if the ACLs deny the operation, otherwise `None`.
    fn denial_mode(&self, op: Operation, resource: Resource<'_>) -> Option<Authorization> {
        let authorizer = self.access.as_ref()?.authorizer();
        if authorizer.mode() == Authorization::Off {
            return None;
        }
        let decide =
            || self.with_requester(|requester| authorizer.decide(requester, op, resource).allows());
        let mut decisions = self.decisions.lock().unwrap_or_else(PoisonError::into_inner);
        let allowed = decisions.get(authorizer.version(), op, resource, decide);
        (!allowed).then(|| authorizer.mode())
    }

    /// Returns whether the ACLs allow this on some topic (KIP-679). Also evaluated in `report`
    /// mode.
    pub fn is_allowed_on_any_topic(&self, op: Operation) -> bool {
        let Some(access) = &self.access else { return true };
        let authorizer = access.authorizer();
        authorizer.mode() == Authorization::Off
            || self.with_requester(|requester| authorizer.allows_on_any_topic(requester, op))
    }

    /// Returns the topics that this session may describe; `None` where ACLs are not enforced.
    pub(crate) fn topic_filter(&self) -> Option<Arc<dyn TopicFilter>> {
        let authorizer = self.access.as_ref()?.authorizer();
        if authorizer.mode() != Authorization::On {
            return None;
        }
        let groups = self.groups.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let principal = Arc::clone(self.principal().full_name());
        Some(Arc::new(DescribableTopics { authorizer, principal, groups, host: self.host() }))
    }

    fn with_requester(&self, check: impl FnOnce(Requester<'_>) -> bool) -> bool {
        let groups = self.groups.lock().unwrap_or_else(PoisonError::into_inner);
        let principal = self.principal().full_name();
        check(Requester { principal, groups: &groups, host: self.host() })
    }

    /// Returns the `authorized_operations` bitmask, in which bit `n` represents operation `n`.
    pub fn authorized_operations(&self, resource: Resource<'_>) -> i32 {
        let allowed = |op: &&Operation| self.is_allowed(**op, resource);
        resource.operations().iter().filter(allowed).map(|op| 1 << (*op as u8)).sum()
    }
}
