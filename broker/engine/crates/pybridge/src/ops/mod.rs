//! The operations that the control plane can call: JSON in, JSON out. The crate's README explains
//! how to add one.

mod access;
mod changes;
mod client;
mod lists;
mod quotas;
mod reassignments;
mod recovery;
mod result_schema;
mod roles;
mod schemas;
mod size_cache;
mod transforms;
mod users;
mod views;

use std::net::IpAddr;
use std::sync::Arc;

use headrace_access::HttpSecurity;
use headrace_cluster::Node;
use headrace_env::Env;
use headrace_server::internal_client::InternalClient;
use headrace_server::{Metrics, Schemas, Transforms};
use serde::de::{DeserializeOwned, Deserializer};
use serde::{Deserialize, Serialize};

use crate::errors::{Code, Failure};
pub use result_schema::result_schema;
pub use size_cache::SizeCache;

pub struct Context {
    pub node: Node,
    pub env: Env,
    pub access: Arc<HttpSecurity>,
    pub metrics: Metrics,
    pub client: InternalClient,
    pub schemas: Arc<Schemas>,
    pub transforms: Transforms,
    pub size_cache: Arc<SizeCache>,
    /// The earliest expiry of a Kafka listener's certificate, in Unix seconds.
    pub certificate_expires: Option<i64>,
    /// The largest request that this node reads from a client.
    pub request_max_bytes: usize,
}

/// The result of an operation, as JSON.
pub type Outcome = Result<String, Failure>;

macro_rules! operations {
    ($($name:literal = $variant:ident($args:ty): $run:path;)*) => {
        pub const NAMES: &[&str] = &[$($name,)*];

        /// A parsed request.
        pub enum Operation {
            $(#[doc = $name] $variant($args),)*
        }

        impl Operation {
            /// Parses a request, rejecting unknown arguments.
            pub fn parse(name: &str, args: &str) -> Result<Operation, Failure> {
                match name {
                    $($name => Ok(Operation::$variant(parse_args(name, args)?)),)*
                    _ => Err(Failure::new(
                        Code::UnknownOperation,
                        format!("unknown operation '{name}'"),
                    )),
                }
            }

            pub async fn run(self, context: &Context) -> Outcome {
                match self {
                    $(Operation::$variant(args) => $run(context, args).await,)*
                }
            }
        }
    };
}

operations! {
    "wait_ready" = WaitReady(views::WaitReady): views::wait_ready;
    "counters" = Counters(views::NoArgs): views::counters;
    "appended_records" = AppendedRecords(views::NoArgs): views::appended_records;
    "brokers" = Brokers(views::NoArgs): views::brokers;
    "partitions" = Partitions(views::Partitions): views::partitions;
    "replicas" = Replicas(views::NoArgs): views::replicas;
    "topics" = Topics(views::NoArgs): views::topics;
    "topics_page" = TopicsPage(lists::TopicsPageArgs): lists::topics;
    "balance" = Balance(views::NoArgs): lists::node_usage;
    "lanes" = PartitionMap(lists::PartitionMapArgs): lists::partition_map;
    "topic" = Topic(views::Topic): views::topic;
    "health_overview" = Health(views::Limit): views::health;
    "restart_probe" = RestartProbe(views::Probe): views::restart_probe;
    "cluster_info" = ClusterInfo(views::NoArgs): views::cluster_info;
    "cluster_config" = ClusterConfig(views::NoArgs): views::cluster_config;
    "set_cluster_config" = SetClusterConfig(changes::SetConfig): changes::set_cluster_config;
    "maintenance" = Maintenance(changes::Maintenance): changes::maintenance;
    "copies" = InspectReplicas(recovery::InspectReplicas): recovery::inspect_replicas;
    "go_alone" = ForceSingleMember(recovery::SingleMember): recovery::force_single_member;
    "reassign" = Reassign(changes::Reassign): changes::reassign;
    "propose" = Propose(reassignments::Propose): reassignments::propose;
    "reassign_each" = ReassignEach(reassignments::Assignments): reassignments::reassign_each;
    "moves" = Reassignments(views::NoArgs): reassignments::status;
    "cancel_moves" = CancelReassignments(views::NoArgs): reassignments::cancel_all;
    "release_partitions" = ReleasePartitions(views::NoArgs): reassignments::release_partitions;
    "decommission" = Decommission(reassignments::Decommission): reassignments::decommission;
    "finalize" = Finalize(views::NoArgs): reassignments::finalize;
    "permit" = Permit(reassignments::Permit): reassignments::permit;
    "users" = Users(views::NoArgs): users::users;
    "set_password" = SetPassword(users::SetPassword): users::set_password;
    "delete_user" = DeleteUser(users::User): users::delete_user;
    "roles" = Roles(views::NoArgs): roles::roles;
    "create_role" = CreateRole(roles::Role): roles::create_role;
    "delete_role" = DeleteRole(roles::Role): roles::delete_role;
    "alter_role" = AlterRole(roles::AlterRole): roles::alter_role;
    "log_in" = VerifyPassword(access::Credentials): access::verify_password;
    "user_mark" = CredentialFingerprint(users::User): users::credential_fingerprint;
    "session_keys" = SessionKeys(views::NoArgs): users::session_keys;
    "log_in_by_token" = VerifyToken(access::Token): access::verify_token;
    "set_token_keys" = SetTokenKeys(access::TokenKeys): access::set_token_keys;
    "audit" = Audit(access::AuditEvent): access::audit;
    "access" = Access(views::NoArgs): access::access;
    "may" = Authorize(access::AccessCheck): access::authorize;
    "may_each" = AuthorizeEach(access::BulkAccessCheck): access::authorize_each;
    "acls" = Acls(access::Filter): access::acls;
    "create_acls" = CreateAcls(access::NewAcls): access::create_acls;
    "delete_acls" = DeleteAcls(access::Filter): access::delete_acls;
    "quotas" = Quotas(views::NoArgs): quotas::quotas;
    "set_quotas" = SetQuotas(quotas::Quota): quotas::set_quotas;
    "schema_log" = SchemaLog(schemas::ReadFrom): schemas::read;
    "schema_append" = SchemaAppend(schemas::Append): schemas::append;
    "schema_id" = SchemaId(schemas::AllocateId): schemas::allocate_id;
    "schema_question" = NextSchemaLookup(schemas::Wait): schemas::next_lookup;
    "schema_answer" = SchemaVerdict(schemas::LookupResult): schemas::complete_lookup;
    "schema_forget" = ClearSchemaCache(views::NoArgs): schemas::clear_cache;
    "transform_log" = TransformLog(schemas::ReadFrom): transforms::read;
    "transform_append" = TransformAppend(schemas::Append): transforms::append;
    "set_transforms" = SetTransforms(transforms::Set): transforms::set;
    "check_transform" = CheckTransform(transforms::Check): transforms::check;
    "transform_offsets" = TransformOffsets(transforms::Offsets): transforms::offsets;
    "forget_transform" = DeleteOffsets(transforms::DeleteOffsets): transforms::delete_offsets;
    "transforms" = Transforms(views::NoArgs): transforms::status;
    "kafka" = Kafka(client::Call): client::call;
    "produce" = Produce(client::Produce): client::produce;
    "fetch" = Fetch(client::Fetch): client::fetch;
    "scan" = Scan(client::Scan): client::scan;
    "fitting" = MatchRecords(client::MatchRecords): client::match_records;
    "offsets" = Offsets(client::Offsets): client::offsets;
    "group_activity" = GroupActivity(client::Group): client::group_activity;
    "ask_node" = RequestPeer(client::PeerRequest): client::request_peer;
    "next_question" = NextPeerRequest(client::Wait): client::next_peer_request;
    "answer_question" = PeerResponse(client::PeerResponse): client::respond_to_peer;
    "transfer_leadership" = Transfer(changes::Transfer): changes::transfer_leadership;
}

fn parse_args<T: DeserializeOwned>(name: &str, args: &str) -> Result<T, Failure> {
    let text = if args.is_empty() { "{}" } else { args };
    serde_json::from_str(text)
        .map_err(|e| Failure::new(Code::InvalidArgument, format!("{name}: {e}")))
}

/// Deserializes a client address. Dual-stack listeners report IPv4 clients as IPv4-mapped IPv6.
fn host<'de, D: Deserializer<'de>>(deserializer: D) -> Result<IpAddr, D::Error> {
    IpAddr::deserialize(deserializer).map(|address| address.to_canonical())
}

fn to_json(value: &impl Serialize) -> Outcome {
    serde_json::to_string(value)
        .map_err(|e| Failure::new(Code::Internal, format!("cannot serialize the result: {e}")))
}
