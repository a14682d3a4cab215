//! Who is on the other end of a connection, and what they may do.
//!
//! Handlers ask through the one point, [`Session::authorize`], or [`Session::may`] where nothing is
//! refused; [`crate::access`] decides.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use headrace_cluster::controller::properties::Authorization;
use headrace_cluster::image::Image;
use headrace_groups::TopicFilter;
use headrace_wire::{ApiKey, ErrorCode, Str};

use crate::access::{Access, DescribableTopics, Names, Operation, Resource, Verdicts, Who};
use crate::audit::{Actor, Deed, Target};
use crate::login::Login;
use crate::metrics::Metrics;
use crate::net::Peer;
use crate::quotas::{Limit, Used};
use crate::retries::Retries;

/// A name that rules can be written for: `User:ann`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal(Arc<str>);

impl Principal {
    /// A user by name.
    pub fn user(name: &str) -> Self {
        Principal(Arc::from(format!("User:{name}")))
    }

    /// Somebody under a whole name, such as `User:ann`.
    pub fn named(name: &str) -> Self {
        Principal(Arc::from(name))
    }

    /// Whoever has not logged in, under Kafka's name for it.
    pub fn anonymous() -> Self {
        Principal::user("ANONYMOUS")
    }

    /// The type before the colon.
    pub fn kind(&self) -> &str {
        self.0.split_once(':').map_or("", |(kind, _)| kind)
    }

    /// The name behind it.
    pub fn name(&self) -> &str {
        self.0.split_once(':').map_or(&self.0, |(_, name)| name)
    }
}

impl std::fmt::Display for Principal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// One connection, from its acceptance to its end.
pub struct Session {
    /// The other end.
    pub peer: Peer,
    /// Where it has to log in first.
    pub(crate) login: Option<Login>,
    /// Whose it is; not set before a login.
    principal: OnceLock<Principal>,
    /// What the token of its last login says (`Group:sales`).
    groups: Mutex<Vec<String>>,
    address: Arc<str>,
    software: OnceLock<(Str, Str)>,
    /// `None`: another node of this cluster, which may do everything.
    access: Option<Arc<Access>>,
    verdicts: Mutex<Verdicts>,
    pub(crate) retries: Retries,
    limits: Mutex<Limits>,
    /// Until when its connection is not read from.
    paused: Mutex<Option<Instant>>,
    /// Held by a produce request until its batches are submitted.
    pub(crate) produce_order: tokio::sync::Mutex<()>,
    /// The port that it came by, as the audit log calls it.
    door: Arc<str>,
    /// None: it came by another port, which counts its own connections.
    _counted: Option<Counted>,
}

/// The quotas that hold for a connection, as of one version of the metadata and for one client id.
#[derive(Default)]
struct Limits {
    version: u64,
    client: String,
    known: Vec<(Used, Option<Limit>)>,
}

/// An open connection in the metrics.
struct Counted(Metrics, Arc<str>);

impl Counted {
    fn new(metrics: Metrics, listener: &Arc<str>) -> Self {
        metrics.opened(listener);
        Counted(metrics, Arc::clone(listener))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.closed(&self.1);
    }
}

impl Session {
    pub(crate) fn open(
        peer: Peer,
        access: Option<Arc<Access>>,
        login: Option<Login>,
        names: &Names,
        metrics: Metrics,
    ) -> Self {
        let principal = OnceLock::new();
        if login.is_none() {
            // who logs in is who it says then, whatever its certificate
            let named = match &peer.subject {
                Some(subject) => names.user_of(subject).as_deref().map(Principal::user),
                None => Some(Principal::anonymous()),
            };
            let _ = named.map(|named| principal.set(named));
        }
        let door = Arc::clone(&peer.listener);
        let _counted = Some(Counted::new(metrics, &door));
        Session { login, principal, _counted, ..Session::new(peer, door, access) }
    }

    /// The session of a user whom another port has let in.
    pub(crate) fn of_user(
        peer: Peer,
        door: &str,
        access: Arc<Access>,
        user: Principal,
        groups: &[String],
    ) -> Self {
        let groups = Mutex::new(groups.to_vec());
        let principal = OnceLock::from(user);
        Session { principal, groups, ..Session::new(peer, Arc::from(door), Some(access)) }
    }

    /// Of nobody yet.
    fn new(peer: Peer, door: Arc<str>, access: Option<Arc<Access>>) -> Self {
        Session {
            address: Arc::from(peer.address.ip().to_string()),
            peer,
            login: None,
            principal: OnceLock::new(),
            groups: Mutex::default(),
            software: OnceLock::new(),
            access,
            verdicts: Mutex::default(),
            retries: Retries::default(),
            limits: Mutex::default(),
            paused: Mutex::default(),
            produce_order: tokio::sync::Mutex::default(),
            door,
            _counted: None,
        }
    }

    /// Who asks.
    pub(crate) fn principal(&self) -> &Principal {
        static ANONYMOUS: LazyLock<Principal> = LazyLock::new(Principal::anonymous);
        self.principal.get().unwrap_or(&ANONYMOUS)
    }

    /// Whose the memory of its answers is: where nobody has a name, an address is a user.
    pub(crate) fn user(&self) -> &Arc<str> {
        match self.principal.get() {
            Some(principal) if *principal != Principal::anonymous() => &principal.0,
            _ => &self.address,
        }
    }

    /// Whether it may ask for more than a login.
    pub(crate) fn is_known(&self) -> bool {
        self.principal.get().is_some()
    }

    /// Whether a request may be looked at.
    ///
    /// # Errors
    /// Why the connection ends.
    pub(crate) fn admits(&self, api: ApiKey, image: &Image) -> Result<(), String> {
        let Some(login) = &self.login else {
            let subject = self.peer.subject.as_deref().unwrap_or_default();
            let nobody = || format!("no rule of principal_mapping_rules fits {subject}");
            return self.principal.get().map(|_| ()).ok_or_else(nobody);
        };
        login.admits(api, self.principal.get().map(Principal::name), image)
    }

    /// The connection is this user's from now on. False: it is somebody else's.
    pub(crate) fn logged_in(&self, user: &str, groups: &[String]) -> bool {
        let principal = Principal::user(user);
        if *self.principal.get_or_init(|| principal.clone()) != principal {
            return false;
        }
        let mut known = self.groups.lock().unwrap_or_else(PoisonError::into_inner);
        if *known != groups {
            groups.clone_into(&mut known);
            drop(known);
            *self.verdicts.lock().unwrap_or_else(PoisonError::into_inner) = Verdicts::default();
        }
        true
    }

    /// Whether it may ask for delegation tokens: who has one could prolong it for good, and without
    /// a login a token would be anybody's.
    pub(crate) fn may_have_tokens(&self) -> bool {
        let by_token = self.login.as_ref().is_some_and(Login::is_by_token);
        !by_token && *self.principal() != Principal::anonymous()
    }

    fn host(&self) -> IpAddr {
        self.peer.address.ip()
    }

    /// The client's software and its version, if it said so (KIP-511).
    pub(crate) fn software(&self) -> Option<&(Str, Str)> {
        self.software.get()
    }

    pub(crate) fn note_software(&self, name: &Str, version: &Str) {
        // what it said first stands
        let _ = self.software.set((name.detach(), version.detach()));
    }

    /// Whether another node of the cluster asks.
    pub(crate) fn is_node(&self) -> bool {
        self.access.is_none()
    }

    /// The quota that holds for this user and client id.
    pub(crate) fn limit(&self, image: &Image, used: Used, client: &str) -> Option<Limit> {
        if image.quotas().is_empty() {
            return None;
        }
        let mut limits = self.limits.lock().unwrap_or_else(PoisonError::into_inner);
        if limits.version != image.version() || limits.client != client {
            let (version, client) = (image.version(), client.to_owned());
            *limits = Limits { version, client, known: Vec::new() };
        }
        if let Some((_, known)) = limits.known.iter().find(|(one, _)| *one == used) {
            return *known;
        }
        let found = Limit::find(image.quotas(), used, self.principal().name(), client);
        limits.known.push((used, found));
        found
    }

    /// Its connection is not read from for so long.
    pub(crate) fn pause(&self, pause: Duration) {
        let mut paused = self.paused.lock().unwrap_or_else(PoisonError::into_inner);
        *paused = (*paused).max(Some(Instant::now() + pause));
    }

    /// Until when its connection is not read from.
    pub(crate) fn paused(&self) -> Option<Instant> {
        *self.paused.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Decides what a request may do.
    ///
    /// # Errors
    /// The code that says so in a response.
    pub(crate) fn authorize(
        &self,
        api: ApiKey,
        op: Operation,
        resource: Resource<'_>,
    ) -> Result<(), ErrorCode> {
        let (Some(access), Some(mode)) = (&self.access, self.refuses(op, resource)) else {
            return Ok(());
        };
        access.report_denial(self.actor(), api.name(), op, resource, mode);
        match mode {
            Authorization::On => Err(resource.refusal()),
            Authorization::Report | Authorization::Off => Ok(()),
        }
    }

    /// Any of these rights will do; who has none hears what the first one's refusal says.
    ///
    /// # Errors
    /// As [`Self::authorize`].
    pub(crate) fn authorize_one_of(
        &self,
        api: ApiKey,
        rights: &[(Operation, Resource<'_>)],
    ) -> Result<(), ErrorCode> {
        let Some(&(op, resource)) = rights.first() else { return Ok(()) };
        if rights.iter().all(|&(op, resource)| self.refuses(op, resource).is_some()) {
            return self.authorize(api, op, resource);
        }
        Ok(())
    }

    /// Whether this session's changes are written to the audit log.
    pub(crate) fn is_audited(&self) -> bool {
        self.access.as_ref().is_some_and(|access| access.audit.is_on())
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
            // Part of finding the right broker: the client repeats the request there.
            ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::NotLeaderOrFollower => return,
            error => Some(error.text()),
        };
        let operation = &format!("{op:?}");
        let deed = Deed { api: api.name(), operation, resources: &[target], times: 1, changed };
        access.audit.request(self.actor(), &deed, failure);
    }

    fn actor(&self) -> Actor<'_> {
        Actor { name: &self.principal().0, host: self.host(), door: &self.door }
    }

    /// As [`Self::authorize`] for what is left out, or answered another way, when it is not
    /// allowed: nobody is refused anything, so nothing is said about it.
    pub fn may(&self, op: Operation, resource: Resource<'_>) -> bool {
        self.refuses(op, resource) != Some(Authorization::On)
    }

    /// How much a rule against it counts; `None`: it is allowed.
    fn refuses(&self, op: Operation, resource: Resource<'_>) -> Option<Authorization> {
        let rules = self.access.as_ref()?.rules();
        if rules.mode() == Authorization::Off {
            return None;
        }
        let decide = || self.ask(|who| rules.decide(who, op, resource).allows());
        let mut verdicts = self.verdicts.lock().unwrap_or_else(PoisonError::into_inner);
        let allowed = verdicts.get(rules.version(), op, resource, decide);
        (!allowed).then(|| rules.mode())
    }

    /// Whether the ACLs allow this on some topic (KIP-679). Also evaluated in `report` mode.
    pub fn may_on_some_topic(&self, op: Operation) -> bool {
        let Some(access) = &self.access else { return true };
        let rules = access.rules();
        rules.mode() == Authorization::Off || self.ask(|who| rules.allows_on_some_topic(who, op))
    }

    /// The topics that this session may describe; `None` where ACLs are not enforced.
    pub(crate) fn topic_filter(&self) -> Option<Arc<dyn TopicFilter>> {
        let rules = self.access.as_ref()?.rules();
        if rules.mode() != Authorization::On {
            return None;
        }
        let groups = self.groups.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let principal = Arc::clone(&self.principal().0);
        Some(Arc::new(DescribableTopics { rules, principal, groups, host: self.host() }))
    }

    fn ask(&self, question: impl FnOnce(Who<'_>) -> bool) -> bool {
        let groups = self.groups.lock().unwrap_or_else(PoisonError::into_inner);
        let principal = &self.principal().0;
        question(Who { principal, groups: &groups, host: self.host() })
    }

    /// The allowed operations as responses carry them: bit `n` for operation `n`.
    pub fn authorized_operations(&self, resource: Resource<'_>) -> i32 {
        let allowed = |op: &&Operation| self.may(**op, resource);
        resource.operations().iter().filter(allowed).map(|op| 1 << (*op as u8)).sum()
    }
}
