//! Authentication, authorization and auditing for the HTTP listeners.

use std::net::IpAddr;
use std::sync::Arc;

use headrace_cluster::controller::command::{ConfigOp, ConfigResource};
use headrace_cluster::image::Image;
use headrace_env::BoxFuture;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::{Authenticator, Hash, TooManyAttempts, MIN_FAILURE_DELAY};
use crate::acl::{Authorizer, Requester};
use crate::audit::{config_diff, Activity, Actor, Target};
use crate::resource::{Operation, Resource};

/// Failures beyond this limit return without a delay; the rate limit still applies.
const MAX_DELAYED: usize = 32;
/// Passwords that wait for key derivation.
const MAX_DERIVING: usize = 2_048;

/// Runs a client's password check on a thread that may block.
pub type PasswordCheckRunner =
    Box<dyn Fn(IpAddr, Box<dyn FnOnce() -> bool + Send>) -> BoxFuture<'static, bool> + Send + Sync>;

fn admin_actor(name: &str, host: IpAddr) -> Actor<'_> {
    Actor { name, host, listener: "admin" }
}

/// Gives HTTP services the same users and ACLs as the Kafka listeners.
///
/// Concurrent authentications are bounded, because each holds a connection and a bridge request
/// slot that other clients need.
pub struct HttpSecurity {
    authenticator: Arc<Authenticator>,
    run_check: PasswordCheckRunner,
    delayed: Semaphore,
    deriving: Semaphore,
}

impl HttpSecurity {
    pub fn new(authenticator: Arc<Authenticator>, run_check: PasswordCheckRunner) -> Self {
        let (delayed, deriving) = (Semaphore::new(MAX_DELAYED), Semaphore::new(MAX_DERIVING));
        HttpSecurity { authenticator, run_check, delayed, deriving }
    }

    /// Returns the current authorizer.
    pub fn authorizer(&self) -> Arc<Authorizer> {
        self.authenticator.access.authorizer()
    }

    /// Returns a bearer token's user and groups, or `None` if the token is invalid.
    pub fn token_user(&self, host: IpAddr, token: &str) -> Option<(String, Vec<String>)> {
        let checked = self.authenticator.check_token(token);
        let record_failure = |reason: &String| {
            self.authenticator.record_failure(admin_actor("", host), &format!("token: {reason}"))
        };
        checked.inspect_err(record_failure).ok().map(|bearer| (bearer.user, bearer.groups))
    }

    /// Installs the identity provider's JWK set.
    ///
    /// # Errors
    /// Fails if the key set is invalid.
    pub fn set_token_keys(&self, keys: &serde_json::Value) -> Result<(), String> {
        self.authenticator.tokens.set_keys(keys)
    }

    /// Returns whether a token with an unknown signing key was seen, so the keys need a refresh.
    pub fn lacks_token_key(&self) -> bool {
        self.authenticator.tokens.lacks_key()
    }

    /// Logs and audits that the ACLs do not allow an HTTP request, given as method and path.
    pub fn report_denial(
        &self,
        requester: Requester<'_>,
        request: &str,
        op: Operation,
        resource: Resource<'_>,
    ) {
        let actor = admin_actor(requester.principal, requester.host);
        self.authenticator.access.report_denial(
            actor,
            request,
            op,
            resource,
            self.authorizer().mode(),
        );
    }

    /// Audits an HTTP request. `failure` is the reason if it was rejected, and `changed` holds the
    /// old and new values.
    pub fn audit(
        &self,
        principal: &str,
        host: IpAddr,
        request: &str,
        resources: &[Target],
        failure: Option<&str>,
        changed: Option<&serde_json::Value>,
    ) {
        // `request` has the form "METHOD path".
        let operation = match request.split_once(' ') {
            Some(("GET" | "HEAD", _)) => "Read",
            Some(("POST", _)) => "Create",
            Some(("DELETE", _)) => "Delete",
            _ => "Alter",
        };
        let activity = Activity { api: request, operation, resources, count: 1, changed };
        self.authenticator.access.audit.record_request(
            admin_actor(principal, host),
            &activity,
            failure,
        );
    }

    /// Audits a configuration change. `before` is the image from before the change.
    pub fn audit_config_change(
        &self,
        principal: &str,
        host: IpAddr,
        before: &Image,
        resource: &ConfigResource,
        ops: &[ConfigOp],
    ) {
        if let Some(changed) = config_diff(before, resource, ops, false) {
            self.audit(
                principal,
                host,
                "PUT settings",
                &[Resource::Cluster.into()],
                None,
                Some(&changed),
            );
        }
    }

    /// Returns a fingerprint that changes with the user's password, or `None` for an unknown user.
    pub fn credential_fingerprint(&self, user: &str) -> Option<String> {
        let image = self.authenticator.node.image();
        let stored = image.scram().iter().filter(|((name, _), _)| name == user);
        let keys: Vec<u8> =
            stored.flat_map(|(_, credential)| credential.stored_key.0.clone()).collect();
        let fingerprint = Hash::Sha256.hmac(b"mark", &keys);
        (!keys.is_empty())
            .then(|| fingerprint.iter().take(8).map(|byte| format!("{byte:02x}")).collect())
    }

    /// Checks a user's password, subject to the authentication rate limit.
    ///
    /// # Errors
    /// Fails without checking the password if there are too many attempts.
    pub fn verify_password<'a>(
        &'a self,
        host: IpAddr,
        user: &'a str,
        password: String,
    ) -> BoxFuture<'a, Result<bool, TooManyAttempts>> {
        Box::pin(async move {
            let (authenticator, start) = (&self.authenticator, Instant::now());
            let mut delay = MIN_FAILURE_DELAY;
            // Repeating a password that is known to be wrong is not a guess, and takes no token.
            if authenticator.users.cached_check(&authenticator.node.image(), user, &password)
                != Some(false)
            {
                let attempt = authenticator.throttle.admit(host, user).await?;
                if self.check_password(host, user, password).await? {
                    attempt.succeeded();
                    return Ok(true);
                }
                delay = attempt.failed();
            }
            authenticator.record_failure(admin_actor(user, host), &format!("password as {user:?}"));
            if let Ok(_slot) = self.delayed.try_acquire() {
                tokio::time::sleep_until(start + delay).await;
            }
            Ok(false)
        })
    }

    async fn check_password(
        &self,
        host: IpAddr,
        user: &str,
        password: String,
    ) -> Result<bool, TooManyAttempts> {
        let Authenticator { users, node, .. } = &*self.authenticator;
        if let Some(valid) = users.cached_check(&node.image(), user, &password) {
            return Ok(valid);
        }
        let _slot = self.deriving.try_acquire().map_err(|_| TooManyAttempts)?;
        let (authenticator, user) = (Arc::clone(&self.authenticator), user.to_owned());
        let check = move || {
            authenticator.users.verify_password(&authenticator.node.image(), &user, &password)
        };
        Ok((self.run_check)(host, Box::new(check)).await)
    }
}
