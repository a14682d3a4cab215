//! Startup and shutdown of a node's Kafka server.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::Node;
use headrace_env::Env;
use tokio::runtime::Handle;

use crate::access::{Access, PrincipalMapper};
use crate::activity::Activity;
use crate::audit::Audit;
use crate::auth::{
    ensure_decoy_key, AuthThrottle, HttpAuthLimits, HttpSecurity, TokenValidator, Users,
};
use crate::config::ServerConfig;
use crate::context::Broker;
use crate::coordinator::{GroupCoordinators, TransactionCoordinators};
use crate::disk::DiskReads;
use crate::dispatch::KafkaService;
use crate::fetch_sessions::FetchSessions;
use crate::handlers::schema_checks::SchemaChecks;
use crate::internal_client::{InternalClient, PeerRequests};
use crate::metrics::Metrics;
use crate::net::{BindError, Budget, ConnectionLimits, Listeners, LogLimiter, ResponseMemory};
use crate::peers::{PeerHandler, Peers};
use crate::producer_ids::ProducerIds;
use crate::quotas::QuotaManager;
use crate::schemas::Schemas;
use crate::share::ShareService;
use crate::telemetry::Telemetry;
use crate::transforms::Transforms;

/// Minimum interval between log lines about failed authentications.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Dependencies shared by the background services. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ServiceDeps {
    pub node: Node,
    pub env: Env,
    pub disk: Arc<DiskReads>,
    pub runtime: Handle,
}

/// A startup failure. The messages are shown to the operator.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// A setting is invalid; the message names it.
    #[error("kafka: {0}")]
    Config(String),
    /// A listener cannot be opened.
    #[error(transparent)]
    Bind(#[from] BindError),
}

impl ServerError {
    /// Returns the configuration key that the error refers to.
    pub fn setting(&self) -> &'static str {
        match self {
            ServerError::Config(_) => "kafka",
            ServerError::Bind(_) => "kafka_api",
        }
    }
}

/// The Kafka API of one node.
pub struct Server {
    listeners: Listeners,
    broker: Arc<Broker>,
    /// Keeps the handler alive, since [`Peers`] holds only a weak reference.
    _peer_handler: Arc<dyn PeerHandler>,
    schemas: Arc<Schemas>,
    internal_client: InternalClient,
    transforms: Transforms,
    grace: Duration,
}

impl Server {
    /// Binds all listeners and starts the coordinators. Connections are accepted once the node is
    /// ready.
    ///
    /// # Errors
    /// Fails if the configuration is invalid or any listener cannot be opened.
    pub fn start(
        config: ServerConfig,
        node: Node,
        env: Env,
        runtime: Handle,
    ) -> Result<Server, ServerError> {
        config.validate().map_err(ServerError::Config)?;
        let principal_mapper =
            PrincipalMapper::parse(&config.principal_mapping_rules).map_err(ServerError::Config)?;
        let limits = ConnectionLimits {
            budget: Budget::new(config.request_budget_bytes()),
            request_max_bytes: config.socket_request_max_bytes,
            in_flight: config.max_in_flight_requests_per_connection,
            idle: Duration::from_millis(config.connections_max_idle_ms),
            stall: Duration::from_millis(config.socket_stall_timeout_ms),
            grace: Duration::from_millis(config.shutdown_grace_ms),
        };
        let disk = Arc::new(DiskReads::new(env.threads.clone()));
        let peers = Peers::new(node.clone());
        let deps = ServiceDeps { node, env, disk, runtime };
        let coordinators = GroupCoordinators::start(deps.clone());
        let shares = ShareService::start(deps.clone(), peers.clone());
        let transactions = TransactionCoordinators::start(deps.clone(), peers.clone());
        let ServiceDeps { node, env, disk, runtime } = deps;
        let (audit, events) = Audit::new(node.clone(), Arc::clone(&env.clock));
        let access = Arc::new(Access::new(node.clone(), audit));
        let broker = Arc::new(Broker {
            node,
            coordinators,
            shares,
            transactions,
            peers,
            metrics: Metrics::new(),
            producer_ids: ProducerIds::default(),
            schema_checks: SchemaChecks::default(),
            telemetry: Telemetry::default(),
            fetch_sessions: FetchSessions::new(config.max_fetch_sessions),
            response_memory: ResponseMemory::new(config.queued_max_response_bytes),
            users: Users::new(&env),
            tokens: TokenValidator::new(config.tokens.clone()),
            principal_mapper,
            auth_throttle: AuthThrottle::default(),
            http_auth: HttpAuthLimits::default(),
            quotas: QuotaManager::default(),
            activity: Activity::default(),
            access,
            peer_requests: PeerRequests::default(),
            auth_failure_log: LogLimiter::every(LOG_INTERVAL),
            disk,
            env,
            config,
        });
        runtime.spawn(events.run(Arc::downgrade(&broker)));
        if broker.config.listeners.iter().any(|listener| !listener.sasl.is_empty()) {
            runtime.spawn(ensure_decoy_key(Arc::downgrade(&broker)));
        }
        let grace = limits.grace;
        let service = Arc::new(KafkaService::new(Arc::clone(&broker)));
        let peer_handler: Arc<dyn PeerHandler> = service.clone();
        broker.peers.serve(&peer_handler, runtime.clone());
        let listeners =
            Listeners::start(&broker.config, limits, service, &*broker.env.network, &runtime);
        let listeners = listeners.inspect_err(|_| stop_coordinators(&broker))?;
        let schemas = Arc::new(Schemas::new(&broker));
        let internal_client = InternalClient::new(&broker);
        let transforms = Transforms::start(&broker, runtime);
        Ok(Server {
            listeners,
            broker,
            _peer_handler: peer_handler,
            schemas,
            internal_client,
            transforms,
            grace,
        })
    }

    /// Returns the name and bound address of every listener.
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        self.listeners.addresses()
    }

    /// Returns authentication and authorization for the HTTP listeners.
    pub fn http_security(&self) -> HttpSecurity {
        HttpSecurity::new(&self.broker)
    }

    /// Returns the schema registry's interface to the engine.
    pub fn schemas(&self) -> Arc<Schemas> {
        Arc::clone(&self.schemas)
    }

    pub fn transforms(&self) -> Transforms {
        self.transforms.clone()
    }

    /// Returns the client that sends Kafka requests for HTTP users.
    pub fn internal_client(&self) -> InternalClient {
        self.internal_client.clone()
    }

    /// Returns the earliest expiry of any listener certificate, in Unix seconds.
    pub fn certificate_expires(&self) -> Option<i64> {
        self.listeners.certificates().map(|(_, expires)| expires).min()
    }

    /// Returns Prometheus text without the final `# EOF`.
    pub fn metrics_text(&self) -> String {
        self.broker.metrics.set_response_memory(&self.broker.response_memory.usage());
        for (listener, expires) in self.listeners.certificates() {
            self.broker.metrics.certificate(listener, expires);
        }
        self.broker.metrics.text() + &self.transforms.metrics_text()
    }

    /// Stops accepting connections and waits up to the grace period for in-flight requests.
    pub async fn shutdown(&self) {
        self.transforms.shutdown();
        // Fail pending group requests first, so that their connections can drain.
        stop_coordinators(&self.broker);
        self.listeners.stop(self.grace).await;
    }
}

fn stop_coordinators(broker: &Broker) {
    broker.coordinators.shutdown();
    broker.transactions.shutdown();
    broker.shares.shutdown();
}
