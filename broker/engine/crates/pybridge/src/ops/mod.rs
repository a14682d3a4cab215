//! The operations that the control plane can call: JSON in, JSON out. The crate's README explains
//! how to add one.

mod access;
mod behalf;
mod changes;
mod lists;
mod moves;
mod quotas;
mod recovery;
mod result_schema;
mod roles;
mod schemas;
mod transforms;
mod users;
mod views;
mod weights;

use std::net::IpAddr;
use std::sync::Arc;

use headrace_cluster::Node;
use headrace_env::Env;
use headrace_server::behalf::Deputy;
use headrace_server::{Gate, Schemas, Transforms};
use serde::de::{DeserializeOwned, Deserializer};
use serde::{Deserialize, Serialize};

use crate::errors::{Code, Failure};
pub use result_schema::result_schema;
pub use weights::Weights;

pub struct Context {
    pub node: Node,
    pub env: Env,
    pub gate: Gate,
    pub deputy: Deputy,
    pub schemas: Arc<Schemas>,
    pub transforms: Transforms,
    pub weights: Arc<Weights>,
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
    "counters" = Counters(views::Nothing): views::counters;
    "topic_ends" = TopicEnds(views::Nothing): views::topic_ends;
    "brokers" = Brokers(views::Nothing): views::brokers;
    "partitions" = Partitions(views::Partitions): views::partitions;
    "replicas" = Replicas(views::Nothing): views::replicas;
    "topics" = Topics(views::Nothing): views::topics;
    "topics_page" = TopicsPage(lists::Topics): lists::topics;
    "balance" = Balance(views::Nothing): lists::balance;
    "lanes" = PartitionMap(lists::Lanes): lists::lanes;
    "topic" = Topic(views::Topic): views::topic;
    "health_overview" = Health(views::Limit): views::health;
    "restart_probe" = RestartProbe(views::Probe): views::restart_probe;
    "cluster_info" = ClusterInfo(views::Nothing): views::cluster_info;
    "cluster_config" = ClusterConfig(views::Nothing): views::cluster_config;
    "set_cluster_config" = SetClusterConfig(changes::SetConfig): changes::set_cluster_config;
    "maintenance" = Maintenance(changes::Maintenance): changes::maintenance;
    "copies" = InspectReplicas(recovery::Copies): recovery::copies;
    "go_alone" = ForceSingleMember(recovery::GoAlone): recovery::go_alone;
    "reassign" = Reassign(changes::Reassign): changes::reassign;
    "propose" = Propose(moves::Propose): moves::propose;
    "reassign_each" = ReassignEach(moves::Changes): moves::reassign_each;
    "moves" = Reassignments(views::Nothing): moves::moves;
    "cancel_moves" = CancelReassignments(views::Nothing): moves::cancel_moves;
    "release_partitions" = ReleasePartitions(views::Nothing): moves::release_partitions;
    "decommission" = Decommission(moves::Decommission): moves::decommission;
    "finalize" = Finalize(views::Nothing): moves::finalize;
    "permit" = Permit(moves::Permit): moves::permit;
    "users" = Users(views::Nothing): users::users;
    "set_password" = SetPassword(users::SetPassword): users::set_password;
    "delete_user" = DeleteUser(users::User): users::delete_user;
    "roles" = Roles(views::Nothing): roles::roles;
    "create_role" = CreateRole(roles::Role): roles::create_role;
    "delete_role" = DeleteRole(roles::Role): roles::delete_role;
    "alter_role" = AlterRole(roles::AlterRole): roles::alter_role;
    "log_in" = VerifyPassword(access::Login): access::log_in;
    "user_mark" = CredentialFingerprint(users::User): users::mark;
    "session_keys" = SessionKeys(views::Nothing): users::session_keys;
    "log_in_by_token" = VerifyToken(access::Token): access::log_in_by_token;
    "set_token_keys" = SetTokenKeys(access::TokenKeys): access::set_token_keys;
    "audit" = Audit(access::Request): access::audit;
    "access" = Access(views::Nothing): access::access;
    "may" = Authorize(access::Question): access::may;
    "may_each" = AuthorizeEach(access::Questions): access::may_each;
    "acls" = Acls(access::Filter): access::acls;
    "create_acls" = CreateAcls(access::Rules): access::create_acls;
    "delete_acls" = DeleteAcls(access::Filter): access::delete_acls;
    "quotas" = Quotas(views::Nothing): quotas::quotas;
    "set_quotas" = SetQuotas(quotas::Quota): quotas::set_quotas;
    "schema_log" = SchemaLog(schemas::From): schemas::read;
    "schema_append" = SchemaAppend(schemas::Append): schemas::append;
    "schema_id" = SchemaId(schemas::Count): schemas::count;
    "schema_question" = NextSchemaLookup(schemas::Wait): schemas::question;
    "schema_answer" = SchemaVerdict(schemas::Answer): schemas::answer;
    "schema_forget" = ClearSchemaCache(views::Nothing): schemas::forget;
    "transform_log" = TransformLog(schemas::From): transforms::read;
    "transform_append" = TransformAppend(schemas::Append): transforms::append;
    "set_transforms" = SetTransforms(transforms::Set): transforms::set;
    "check_transform" = CheckTransform(transforms::Check): transforms::check;
    "transform_offsets" = TransformOffsets(transforms::Offsets): transforms::offsets;
    "forget_transform" = DeleteOffsets(transforms::Forget): transforms::forget;
    "transforms" = Transforms(views::Nothing): transforms::status;
    "kafka" = Kafka(behalf::Call): behalf::call;
    "produce" = Produce(behalf::Produce): behalf::produce;
    "fetch" = Fetch(behalf::Fetch): behalf::fetch;
    "scan" = Scan(behalf::Scan): behalf::scan;
    "fitting" = MatchRecords(behalf::Fitting): behalf::fitting;
    "offsets" = Offsets(behalf::Offsets): behalf::offsets;
    "ask_node" = RequestPeer(behalf::AskNode): behalf::ask_node;
    "next_question" = NextPeerRequest(behalf::Wait): behalf::next_question;
    "answer_question" = PeerResponse(behalf::Answer): behalf::answer;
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
