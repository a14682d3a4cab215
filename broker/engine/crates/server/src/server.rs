//! [`Server`]: the Kafka API of one node, from start to shutdown.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::Node;
use headrace_env::Env;
use tokio::runtime::Handle;

use crate::access::{Access, Names};
use crate::audit::Audit;
use crate::behalf::{Deputy, Neighbours};
use crate::config::ServerConfig;
use crate::context::Broker;
use crate::coordinator::{Coordinators, Transactions};
use crate::disk::DiskReads;
use crate::dispatch::KafkaService;
use crate::fetch_sessions::FetchSessions;
use crate::handlers::schema_checks::SchemaChecks;
use crate::login::{ensure_decoy_key, Gate, HttpLogins, LoginThrottle, Tokens, Users};
use crate::metrics::Metrics;
use crate::net::{Answers, BindError, Budget, Limits, Listeners, Rarely};
use crate::peers::{AnswersNodes, Peers};
use crate::producer_ids::ProducerIds;
use crate::quotas::Quotas;
use crate::schemas::Schemas;
use crate::share::Shares;
use crate::telemetry::Telemetry;
use crate::transforms::Transforms;

/// Refused logins leave a line this often at most.
const LOG_PERIOD: Duration = Duration::from_secs(10);

/// What everything that runs beside requests works with. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Around {
    pub node: Node,
    pub env: Env,
    pub disk: Arc<DiskReads>,
    pub runtime: Handle,
}

/// Why the Kafka server cannot start. The texts are for the person who started it.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// A setting makes no sense; the text names it.
    #[error("kafka: {0}")]
    Config(String),
    /// A listener cannot be opened.
    #[error(transparent)]
    Bind(#[from] BindError),
}

impl ServerError {
    /// The setting in the node's file that the error is about.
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
    /// Whoever answers other nodes lives as long as the server.
    _answers: Arc<dyn AnswersNodes>,
    schemas: Arc<Schemas>,
    deputy: Deputy,
    transforms: Transforms,
    grace: Duration,
}

impl Server {
    /// Opens all listeners, or none, and starts the group coordinators. The node may still be on
    /// its way: the first requests wait a little for it.
    ///
    /// # Errors
    /// [`ServerError`].
    pub fn start(
        config: ServerConfig,
        node: Node,
        env: Env,
        runtime: Handle,
    ) -> Result<Server, ServerError> {
        config.validate().map_err(ServerError::Config)?;
        let names = Names::read(&config.principal_mapping_rules).map_err(ServerError::Config)?;
        let limits = Limits {
            budget: Budget::new(config.request_budget_bytes()),
            request_max_bytes: config.socket_request_max_bytes,
            in_flight: config.max_in_flight_requests_per_connection,
            idle: Duration::from_millis(config.connections_max_idle_ms),
            stall: Duration::from_millis(config.socket_stall_timeout_ms),
            grace: Duration::from_millis(config.shutdown_grace_ms),
        };
        let disk = Arc::new(DiskReads::default());
        let peers = Peers::new(node.clone());
        let around = Around { node, env, disk, runtime };
        let coordinators = Coordinators::start(around.clone());
        let shares = Shares::start(around.clone(), peers.clone());
        let transactions = Transactions::start(around.clone(), peers.clone());
        let Around { node, env, disk, runtime } = around;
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
            answers: Answers::new(config.queued_max_response_bytes),
            users: Users::new(&env),
            tokens: Tokens::new(config.tokens.clone()),
            names,
            login_throttle: LoginThrottle::default(),
            http_logins: HttpLogins::default(),
            quotas: Quotas::default(),
            access,
            neighbours: Neighbours::default(),
            refused_logins: Rarely::every(LOG_PERIOD),
            disk,
            env,
            config,
        });
        runtime.spawn(events.write(Arc::downgrade(&broker)));
        if broker.config.listeners.iter().any(|listener| !listener.sasl.is_empty()) {
            runtime.spawn(ensure_decoy_key(Arc::downgrade(&broker)));
        }
        let grace = limits.grace;
        let service = Arc::new(KafkaService::new(Arc::clone(&broker)));
        let answers: Arc<dyn AnswersNodes> = service.clone();
        broker.peers.serve(&answers, runtime.clone());
        let listeners = Listeners::start(&broker.config, limits, service, &runtime);
        let listeners = listeners.inspect_err(|_| end(&broker))?;
        let schemas = Arc::new(Schemas::new(&broker));
        let deputy = Deputy::new(&broker);
        let transforms = Transforms::start(&broker, runtime);
        Ok(Server { listeners, broker, _answers: answers, schemas, deputy, transforms, grace })
    }

    /// Name and bound address of every listener.
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        self.listeners.addresses()
    }

    /// The users and access rules, for other ports of this node.
    pub fn gate(&self) -> Gate {
        Gate::new(&self.broker)
    }

    /// What the schema registry works with.
    pub fn schemas(&self) -> Arc<Schemas> {
        Arc::clone(&self.schemas)
    }

    /// The data transforms of this node.
    pub fn transforms(&self) -> Transforms {
        self.transforms.clone()
    }

    /// Who runs requests of users at other ports.
    pub fn deputy(&self) -> Deputy {
        self.deputy.clone()
    }

    /// When the first certificate ends that a listener shows: seconds since 1970.
    pub fn certificate_expires(&self) -> Option<i64> {
        self.listeners.certificates().map(|(_, expires)| expires).min()
    }

    /// Prometheus text without the final `# EOF`.
    pub fn metrics_text(&self) -> String {
        self.broker.metrics.answers(&self.broker.answers.usage());
        for (listener, expires) in self.listeners.certificates() {
            self.broker.metrics.certificate(listener, expires);
        }
        self.broker.metrics.text() + &self.transforms.metrics_text()
    }

    /// Stops accepting, lets requests in progress end within the grace time, closes.
    pub async fn shutdown(&self) {
        self.transforms.shutdown();
        // groups answer their waiting members first, so that those connections can end
        end(&self.broker);
        self.listeners.stop(self.grace).await;
    }
}

/// Ends what runs beside the connections.
fn end(broker: &Broker) {
    broker.coordinators.shutdown();
    broker.transactions.shutdown();
    broker.shares.shutdown();
}
