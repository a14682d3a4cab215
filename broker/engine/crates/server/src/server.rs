//! Startup and shutdown of a node's Kafka server.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headrace_access::{
    Audit, Authenticator, HttpSecurity, Kerberos, PasswordCheckRunner, PrincipalMapper,
};
use headrace_backup::Backups;
use headrace_cluster::controller::names::AUDIT_LOG;
use headrace_cluster::Node;
use headrace_coordinators::{Coordinators, DiskReads, PeerHandler, ServiceDeps};
use headrace_env::{BoxFuture, Env};
use headrace_kafka::{BindError, Broker, KafkaService, Listeners, Metrics, ServerConfig};
use headrace_links::{Links, TokenSource};
use tokio::runtime::Handle;

use crate::events::EventQueue;
use crate::internal_client::InternalClient;
use crate::peer_requests::PeerRequests;
use crate::schemas::Schemas;
use crate::transforms::Transforms;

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
    coordinators: Coordinators,
    /// Keeps the handler alive, since `Peers` holds only a weak reference.
    _peer_handler: Arc<dyn PeerHandler>,
    http_security: Arc<HttpSecurity>,
    schemas: Arc<Schemas>,
    internal_client: InternalClient,
    transforms: Transforms,
    backups: Backups,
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
        let kerberos = config.kerberos.as_ref().map(Kerberos::new).transpose();
        let kerberos = kerberos.map_err(ServerError::Config)?;
        let deps = ServiceDeps::new(node, env, runtime);
        let coordinators = Coordinators::start(&deps);
        let events = Box::new(EventQueue::start(AUDIT_LOG, &deps));
        let audit = Audit::new(deps.node.clone(), Arc::clone(&deps.env.clock), events);
        let peer_requests = Arc::<PeerRequests>::default();
        let links = Links::start(
            &deps,
            coordinators.groups.clone(),
            token_source(Arc::clone(&peer_requests)),
        );
        let broker = Broker::new(
            config,
            principal_mapper,
            kerberos,
            deps.clone(),
            coordinators.clone(),
            links,
            audit,
        );
        let broker = Arc::new(broker);
        if broker.config.listeners.iter().any(|listener| !listener.sasl.is_empty()) {
            let authenticator = Arc::downgrade(&broker.authenticator);
            headrace_env::spawn_on(&deps.runtime, Authenticator::ensure_decoy_key(authenticator));
        }
        let kafka = Arc::new(KafkaService::new(Arc::clone(&broker)));
        let backups = Backups::start(&deps, coordinators.clone());
        let saver = backups.clone();
        broker.before_deletion.get_or_init(|| Box::new(move |ids| saver.save_tails(ids)));
        let router = PeerRouter {
            kafka: Arc::clone(&kafka),
            control_plane: Arc::clone(&peer_requests),
            backups: backups.clone(),
            links: broker.links.clone(),
        };
        let peer_handler: Arc<dyn PeerHandler> = Arc::new(router);
        deps.peers.serve(&peer_handler, deps.runtime.clone());
        let listeners = kafka.listen(&deps.runtime).inspect_err(|_| {
            backups.shutdown();
            broker.links.shutdown();
            coordinators.shutdown();
        })?;
        let run_check = password_check_runner(Arc::clone(&deps.disk));
        Ok(Server {
            listeners,
            _peer_handler: peer_handler,
            http_security: Arc::new(HttpSecurity::new(
                Arc::clone(&broker.authenticator),
                run_check,
            )),
            schemas: Arc::new(Schemas::new(&deps, Arc::clone(&broker.schema_checks))),
            transforms: Transforms::start(&deps, coordinators.clone(), Arc::clone(&peer_requests)),
            internal_client: InternalClient::new(
                deps,
                coordinators.groups.clone(),
                Arc::clone(&broker.activity),
                peer_requests,
            ),
            broker,
            coordinators,
            backups,
        })
    }

    /// Returns the name and bound address of every listener.
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        self.listeners.addresses()
    }

    /// Returns authentication and authorization for the HTTP listeners.
    pub fn http_security(&self) -> Arc<HttpSecurity> {
        Arc::clone(&self.http_security)
    }

    /// Returns the schema registry's interface to the engine.
    pub fn schemas(&self) -> Arc<Schemas> {
        Arc::clone(&self.schemas)
    }

    pub fn transforms(&self) -> Transforms {
        self.transforms.clone()
    }

    pub fn backups(&self) -> Backups {
        self.backups.clone()
    }

    pub fn links(&self) -> Links {
        self.broker.links.clone()
    }

    /// Returns the client that sends Kafka requests for HTTP users.
    pub fn internal_client(&self) -> InternalClient {
        self.internal_client.clone()
    }

    /// Returns the earliest expiry of any listener certificate, in Unix seconds.
    pub fn certificate_expires(&self) -> Option<i64> {
        self.listeners.certificates().map(|(_, expires)| expires).min()
    }

    /// Returns the Kafka listeners' metrics.
    pub fn metrics(&self) -> Metrics {
        self.broker.metrics.clone()
    }

    /// Returns Prometheus text without the final `# EOF`.
    pub fn metrics_text(&self) -> String {
        self.broker.metrics_text(&self.listeners)
            + &self.transforms.metrics_text()
            + &self.broker.links.metrics_text()
            + &self.backups.metrics_text()
    }

    /// Stops accepting connections and waits up to the grace period for in-flight requests.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.transforms.shutdown();
            self.backups.shutdown();
            self.broker.links.shutdown();
            // Fail pending group requests first, so that their connections can drain.
            self.coordinators.shutdown();
            self.listeners.stop(Duration::from_millis(self.broker.config.shutdown_grace_ms)).await;
        })
    }
}

/// Routes a frame from a node to the control plane, the backup service, the links or the Kafka API.
struct PeerRouter {
    kafka: Arc<KafkaService>,
    control_plane: Arc<PeerRequests>,
    backups: Backups,
    links: Links,
}

impl PeerHandler for PeerRouter {
    fn handle(self: Arc<Self>, frame: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        Box::pin(async move {
            match PeerRequests::decode(&frame) {
                Some(request) => self.control_plane.call(request).await,
                None if Backups::accepts(&frame) => self.backups.handle(frame).await,
                None if Links::accepts(&frame) => self.links.handle(frame).await,
                None => self.kafka.handle_internal(frame).await,
            }
        })
    }
}

/// Obtains OAuth tokens for links from this node's control plane, which has the HTTP client.
fn token_source(peer_requests: Arc<PeerRequests>) -> TokenSource {
    Arc::new(move |sasl| {
        let question = serde_json::json!({
            "token_url": sasl.token_url,
            "username": sasl.username,
            "password": sasl.password,
            "scope": sasl.scope,
        });
        let request = serde_json::json!({ "port": "link_token", "question": question });
        let peer_requests = Arc::clone(&peer_requests);
        Box::pin(async move {
            let response = peer_requests.call(request.to_string()).await?;
            let response: serde_json::Value = serde_json::from_slice(&response).unwrap_or_default();
            let error = response["error"].as_str().unwrap_or("the control plane returned no token");
            response["token"].as_str().map(str::to_owned).ok_or_else(|| error.to_owned())
        })
    })
}

/// Password checks share the fair queue of disk reads, so one client cannot occupy all threads.
fn password_check_runner(disk: Arc<DiskReads>) -> PasswordCheckRunner {
    Box::new(move |host, check| {
        let disk = Arc::clone(&disk);
        Box::pin(async move { disk.run(host, check).await })
    })
}
