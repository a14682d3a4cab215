//! The state that request handlers share.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use headrace_access::{Access, Audit, Authenticator, Kerberos, PrincipalMapper, QuotaManager};
use headrace_cluster::Node;
use headrace_coordinators::share::ShareService;
use headrace_coordinators::{
    Coordinators, DiskReads, GroupCoordinators, Peers, ProducerIds, ServiceDeps,
    TransactionCoordinators,
};
use headrace_env::{BoxFuture, Env};
use headrace_links::Links;
use uuid::Uuid;

use crate::activity::Activity;
use crate::config::ServerConfig;
use crate::fetch_sessions::FetchSessions;
use crate::metrics::Metrics;
use crate::net::{Listeners, ResponseMemory};
use crate::schema_checks::SchemaChecks;
use crate::telemetry::Telemetry;

/// Saves the topics with these IDs. Their deletion waits for it, but only for a while.
pub type BeforeDeletion = Box<dyn Fn(Vec<Uuid>) -> BoxFuture<'static, ()> + Send + Sync>;

/// State shared by all Kafka connections of a node.
pub struct Broker {
    pub config: ServerConfig,
    pub metrics: Metrics,
    pub authenticator: Arc<Authenticator>,
    pub schema_checks: Arc<SchemaChecks>,
    pub activity: Arc<Activity>,
    pub links: Links,
    pub before_deletion: OnceLock<BeforeDeletion>,
    /// Memory for fetched records waiting to be sent.
    pub(crate) response_memory: ResponseMemory,
    pub(crate) node: Node,
    pub(crate) env: Env,
    pub(crate) disk: Arc<DiskReads>,
    pub(crate) peers: Peers,
    pub(crate) groups: GroupCoordinators,
    pub(crate) shares: Arc<ShareService>,
    pub(crate) transactions: TransactionCoordinators,
    pub(crate) producer_ids: Arc<ProducerIds>,
    pub(crate) telemetry: Telemetry,
    pub(crate) fetch_sessions: FetchSessions,
    pub(crate) principal_mapper: PrincipalMapper,
    pub(crate) quotas: QuotaManager,
    pub(crate) access: Arc<Access>,
}

impl Broker {
    pub fn new(
        config: ServerConfig,
        principal_mapper: PrincipalMapper,
        kerberos: Option<Kerberos>,
        deps: ServiceDeps,
        coordinators: Coordinators,
        links: Links,
        audit: Audit,
    ) -> Broker {
        let ServiceDeps { node, env, disk, peers, runtime } = deps;
        let Coordinators { groups, shares, transactions } = coordinators;
        let (metrics, access) = (Metrics::new(), Arc::new(Access::new(node.clone(), audit)));
        let authenticator = Authenticator::new(
            node.clone(),
            env.clone(),
            Arc::clone(&access),
            config.tokens.clone(),
            kerberos,
            metrics.auth_failures(),
        );
        Broker {
            authenticator: Arc::new(authenticator),
            schema_checks: Arc::default(),
            activity: Arc::default(),
            before_deletion: OnceLock::new(),
            response_memory: ResponseMemory::new(config.queued_max_response_bytes),
            producer_ids: ProducerIds::start(&node, &runtime),
            telemetry: Telemetry::default(),
            fetch_sessions: FetchSessions::new(config.max_fetch_sessions),
            quotas: QuotaManager::default(),
            config,
            links,
            metrics,
            node,
            env,
            disk,
            peers,
            groups,
            shares,
            transactions,
            principal_mapper,
            access,
        }
    }

    /// Samples the gauges and returns Prometheus text without the final `# EOF`.
    pub fn metrics_text(&self, listeners: &Listeners) -> String {
        self.metrics.set_response_memory(&self.response_memory.usage());
        for (listener, expires) in listeners.certificates() {
            self.metrics.certificate(listener, expires);
        }
        self.metrics
            .set_share_totals(self.shares.discarded_records(), self.shares.dead_letters_written());
        self.metrics.text() + &self.activity.clients.text(Instant::now())
    }
}
