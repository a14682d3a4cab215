//! Authenticated connections to the brokers of a source.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use headrace_cluster::controller::links::LinkSettings;
use headrace_cluster::HostPort;
use headrace_env::{Env, OnClose};
use headrace_tls::{Connector, Stream};
use headrace_wire::{AnyRequest, AnyResponse};
use tokio::sync::Semaphore;
use tokio::time::{timeout, Instant};

use super::connection::{Connection, CLIENT_ID, CLOSED};
use super::kerberos::Kerberos;
use super::sasl::{log_in, TokenSource};
use crate::error::{LinkError, Result};
use crate::lock;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Below the idle timeouts of common load balancers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a failed connection attempt also stands for later ones.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(250);
const MAX_CONNECTIONS_PER_BROKER: usize = 16;

/// The defaults are those of a link.
#[derive(Clone)]
pub struct ClientOptions {
    pub client_id: String,
    /// For a request. Connecting may take half as long.
    pub timeout: Duration,
    pub verifies_certificates: bool,
    /// Whether Kerberos may use the tickets of the process's user. On a node, that would lend them
    /// to anyone who may create a link.
    pub may_use_ticket_cache: bool,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            client_id: CLIENT_ID.into(),
            timeout: REQUEST_TIMEOUT,
            verifies_certificates: true,
            may_use_ticket_cache: false,
        }
    }
}

struct Pooled {
    connection: Connection,
    /// When the SASL session is about to expire.
    expires: Option<Instant>,
    last_used: Instant,
}

impl Pooled {
    fn is_usable(&self) -> bool {
        self.last_used.elapsed() < IDLE_TIMEOUT
            && self.expires.is_none_or(|expires| Instant::now() < expires)
            && self.connection.is_open()
    }
}

struct Broker {
    slots: Semaphore,
    idle: Mutex<Vec<Pooled>>,
    last_failure: Mutex<Option<(Instant, LinkError)>>,
}

/// The connections for one version of a link's settings.
pub(super) struct Pool {
    pub settings: Arc<LinkSettings>,
    tls: Option<std::result::Result<Connector, String>>,
    env: Env,
    tokens: TokenSource,
    kerberos: Kerberos,
    options: ClientOptions,
    brokers: Mutex<BTreeMap<HostPort, Arc<Broker>>>,
}

impl Pool {
    pub fn new(
        settings: Arc<LinkSettings>,
        env: Env,
        tokens: TokenSource,
        options: ClientOptions,
    ) -> Pool {
        let tls = settings.security.tls.as_ref();
        let tls = tls.map(|t| match options.verifies_certificates {
            true => Connector::new(&t.ca_pem, &t.identity_pem.0, t.verify_hostname),
            false => Connector::unverified(&t.identity_pem.0),
        });
        let kerberos = Kerberos::new(options.may_use_ticket_cache);
        Pool { settings, tls, env, tokens, kerberos, options, brokers: Mutex::default() }
    }

    /// Returns a pool without connections for other settings.
    pub fn with_settings(&self, settings: Arc<LinkSettings>) -> Pool {
        Pool::new(settings, self.env.clone(), Arc::clone(&self.tokens), self.options.clone())
    }

    /// Sends requests on one connection, so that the broker handles them in order.
    pub async fn pipeline(
        &self,
        address: &HostPort,
        requests: &[&dyn AnyRequest],
    ) -> Result<AnyResponse> {
        let broker = self.broker(address);
        let _slot = broker.slots.acquire().await;
        let mut pooled = self.check_out(address, &broker).await?;
        let response = timeout(self.options.timeout, pooled.connection.pipeline(requests))
            .await
            .map_err(|_| {
                // The other connections are probably dead too.
                lock(&broker.idle).clear();
                LinkError::Unknown(format!(
                    "a request to {address} failed: no response within {} s",
                    self.options.timeout.as_secs_f64()
                ))
            })?;
        if !matches!(response, Err(LinkError::Unknown(_))) {
            lock(&broker.idle).push(Pooled { last_used: Instant::now(), ..pooled });
        }
        response
    }

    fn broker(&self, address: &HostPort) -> Arc<Broker> {
        let mut brokers = lock(&self.brokers);
        Arc::clone(brokers.entry(address.clone()).or_insert_with(|| {
            let slots = Semaphore::new(MAX_CONNECTIONS_PER_BROKER);
            Arc::new(Broker { slots, idle: Mutex::default(), last_failure: Mutex::default() })
        }))
    }

    async fn check_out(&self, address: &HostPort, broker: &Broker) -> Result<Pooled> {
        let idle = std::iter::from_fn(|| lock(&broker.idle).pop()).find(Pooled::is_usable);
        if let Some(pooled) = idle {
            return Ok(pooled);
        }
        let last_failure = lock(&broker.last_failure).clone();
        if let Some((_, error)) = last_failure.filter(|(at, _)| at.elapsed() < RECONNECT_BACKOFF) {
            return Err(error);
        }
        let connected = timeout(self.options.timeout / 2, Box::pin(self.connect(address))).await;
        let timed_out = || match self.kerberos.is_waiting() {
            true => format!(
                "GSSAPI authentication failed at {address}: no response from the KDC; check \
                 krb5.conf, DNS and the firewall"
            ),
            false => format!(
                "cannot connect to {address}: no response; check the address and the firewall"
            ),
        };
        connected.unwrap_or_else(|_| Err(timed_out())).map_err(|reason| {
            let error = LinkError::NotSent(reason);
            *lock(&broker.last_failure) = Some((Instant::now(), error.clone()));
            error
        })
    }

    async fn connect(&self, address: &HostPort) -> std::result::Result<Pooled, String> {
        // A request that arrives after its timeout could land behind a switch.
        let socket = self.env.network.connect(&address.host, address.port, OnClose::Discard).await;
        let socket = socket.map_err(|error| match error.raw_os_error() {
            Some(_) => format!("cannot connect to {address}: {}", error.kind()),
            None => format!("cannot connect to {address}: {error}"),
        })?;
        let stream = match &self.tls {
            None => Stream::from(socket),
            Some(connector) => {
                connector.clone()?.connect(&address.host, socket).await.map_err(|error| {
                    format!("cannot connect to {address}: {}", explain_handshake(&error))
                })?
            }
        };
        let client_id = self.options.client_id.as_str().into();
        let connection = Connection::open(stream, address.to_string(), client_id).await;
        let mut connection = connection.map_err(|error| match (error.to_string(), &self.tls) {
            (reason, Some(_)) => format!("{reason}; check the client certificate"),
            (reason, None) if reason.ends_with(CLOSED) => {
                format!("{reason}; check the port, and whether it requires TLS (security.protocol)")
            }
            (reason, None) => reason,
        })?;
        let (started, mut expires) = (Instant::now(), None);
        if let Some(sasl) = &self.settings.security.sasl {
            let Pool { tokens, kerberos, env, .. } = self;
            let lifetime =
                log_in(&mut connection, sasl, &address.host, tokens, kerberos, &env.threads).await;
            let lifetime = lifetime.map_err(|reason| {
                format!("{} authentication failed at {address}: {reason}", sasl.mechanism)
            })?;
            expires = lifetime.and_then(|lifetime| started.checked_add(lifetime.mul_f64(0.8)));
        }
        Ok(Pooled { connection, expires, last_used: started })
    }
}

fn explain_handshake(error: &std::io::Error) -> String {
    match error.to_string().strip_prefix("invalid peer certificate: ") {
        Some(cause) => format!(
            "cannot verify the broker's certificate: {cause}; check the host name and \
             ssl.truststore.location or ssl.ca.location"
        ),
        None => format!(
            "the TLS handshake failed ({error}); check security.protocol and the client certificate"
        ),
    }
}
