//! [`Gate`]: what a port that does not speak Kafka's protocol asks about users and their rights.

use std::net::IpAddr;
use std::sync::Arc;

use headrace_cluster::controller::command::{ConfigOp, ConfigResource};
use headrace_cluster::image::Image;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::access::{Operation, Resource, Rules, Who};
use crate::audit::{changed, Actor, Deed, Target};
use crate::context::Broker;
use crate::login::{Hash, TooManyLogins, MIN_FAILURE_DELAY};

/// Bounds on HTTP logins in progress. Each holds a connection of its port and a request slot of
/// the bridge, which other clients need.
pub(crate) struct HttpLogins {
    /// Failures beyond these are answered without a delay; the rate limit still applies.
    delayed: Semaphore,
    /// Passwords that wait for key derivation.
    deriving: Semaphore,
}

impl Default for HttpLogins {
    fn default() -> Self {
        HttpLogins { delayed: Semaphore::new(32), deriving: Semaphore::new(2_048) }
    }
}

fn at_admin(name: &str, host: IpAddr) -> Actor<'_> {
    Actor { name, host, door: "admin" }
}

/// The node's users and access rules: the same for every port. Cheap to clone.
#[derive(Clone)]
pub struct Gate(Arc<Broker>);

impl Gate {
    pub(crate) fn new(broker: &Arc<Broker>) -> Self {
        Gate(Arc::clone(broker))
    }

    /// The access rules in force.
    pub fn rules(&self) -> Arc<Rules> {
        self.0.access.rules()
    }

    /// The user and the groups that a token names; `None` if it does not count.
    pub fn token_user(&self, from: IpAddr, token: &str) -> Option<(String, Vec<String>)> {
        let checked = super::check_token(&self.0, token);
        let refused =
            |why: &String| self.0.refuse_login(at_admin("", from), &format!("token: {why}"));
        checked.inspect_err(refused).ok().map(|bearer| (bearer.user, bearer.groups))
    }

    /// Takes up the keys that the identity provider publishes (a JWK set).
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn set_token_keys(&self, keys: &serde_json::Value) -> Result<(), String> {
        self.0.tokens.set_keys(keys)
    }

    /// Whether a token came that other keys may explain.
    pub fn lacks_token_key(&self) -> bool {
        self.0.tokens.lacks_key()
    }

    /// Logs and audits that the ACLs do not allow an HTTP request, given as method and path.
    pub fn report_denial(
        &self,
        who: Who<'_>,
        request: &str,
        op: Operation,
        resource: Resource<'_>,
    ) {
        let actor = at_admin(who.principal, who.host);
        self.0.access.report_denial(actor, request, op, resource, self.rules().mode());
    }

    /// Leaves a record of a request in the audit log; `refusal` says why it was not carried out,
    /// `changed` what was before.
    pub fn audit(
        &self,
        who: &str,
        from: IpAddr,
        request: &str,
        resources: &[Target],
        refusal: Option<&str>,
        changed: Option<&serde_json::Value>,
    ) {
        // the methods that change something stand before the path
        let operation = match request.split_once(' ') {
            Some(("GET" | "HEAD", _)) => "Read",
            Some(("POST", _)) => "Create",
            Some(("DELETE", _)) => "Delete",
            _ => "Alter",
        };
        let what = Deed { api: request, operation, resources, times: 1, changed };
        self.0.access.audit.request(at_admin(who, from), &what, refusal);
    }

    /// Leaves a record of settings that somebody has changed; `before` is from before that.
    pub fn note_settings(
        &self,
        who: &str,
        from: IpAddr,
        before: &Image,
        of: &ConfigResource,
        ops: &[ConfigOp],
    ) {
        if let Some(changed) = changed(before, of, ops, false) {
            self.audit(
                who,
                from,
                "PUT settings",
                &[Resource::Cluster.into()],
                None,
                Some(&changed),
            );
        }
    }

    /// What this node's Kafka listeners count, in the Prometheus text format.
    pub fn counters(&self) -> String {
        self.0.metrics.text()
    }

    /// What changes whenever the user gets another password; none: there is no such user.
    pub fn mark_of(&self, user: &str) -> Option<String> {
        let image = self.0.node.image();
        let stored = image.scram().iter().filter(|((name, _), _)| name == user);
        let keys: Vec<u8> = stored.flat_map(|(_, one)| one.stored_key.0.clone()).collect();
        let mark = Hash::Sha256.keyed(b"mark", &keys);
        (!keys.is_empty()).then(|| mark.iter().take(8).map(|byte| format!("{byte:02x}")).collect())
    }

    /// Checks a user's password, subject to the login rate limit.
    ///
    /// # Errors
    /// The password was not checked.
    pub async fn has_password(
        &self,
        from: IpAddr,
        user: &str,
        password: String,
    ) -> Result<bool, TooManyLogins> {
        let (broker, start) = (&self.0, Instant::now());
        let mut delay = MIN_FAILURE_DELAY;
        // Repeating a password that is known to be wrong is not a guess, and takes no token.
        if broker.users.cached_check(&broker.node.image(), user, &password) != Some(false) {
            let attempt = broker.login_throttle.admit(from, user).await?;
            if self.check_password(from, user, password).await? {
                attempt.succeeded();
                return Ok(true);
            }
            delay = attempt.failed();
        }
        broker.refuse_login(at_admin(user, from), &format!("password as {user:?}"));
        if let Ok(_slot) = broker.http_logins.delayed.try_acquire() {
            tokio::time::sleep_until(start + delay).await;
        }
        Ok(false)
    }

    async fn check_password(
        &self,
        from: IpAddr,
        user: &str,
        password: String,
    ) -> Result<bool, TooManyLogins> {
        if let Some(valid) = self.0.users.cached_check(&self.0.node.image(), user, &password) {
            return Ok(valid);
        }
        let _slot = self.0.http_logins.deriving.try_acquire().map_err(|_| TooManyLogins)?;
        let (broker, user) = (Arc::clone(&self.0), user.to_owned());
        let check = move || broker.users.has_password(&broker.node.image(), &user, &password);
        Ok(self.0.disk.run(from, check).await)
    }
}
