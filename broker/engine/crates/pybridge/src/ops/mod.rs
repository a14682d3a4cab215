//! The operations that the control plane can call: JSON in, JSON out. The crate's README explains
//! how to add one.

mod access;
mod changes;
mod client;
mod controller;
mod link_owners;
mod links;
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
mod verify;
mod views;

use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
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
pub use verify::PausedVerifications;

pub struct Context {
    pub node: Node,
    pub env: Env,
    pub access: Arc<HttpSecurity>,
    pub metrics: Metrics,
    pub client: InternalClient,
    pub schemas: Arc<Schemas>,
    pub transforms: Transforms,
    pub links: headrace_links::Links,
    pub size_cache: Arc<SizeCache>,
    pub verifications: Arc<PausedVerifications>,
    /// The earliest expiry of a Kafka listener's certificate, in Unix seconds.
    pub certificate_expires: Option<i64>,
    /// The largest request that this node reads from a client.
    pub request_max_bytes: usize,
}

/// The result of an operation, as JSON.
pub type Outcome = Result<String, Failure>;

/// An operation that starts when it is first polled.
pub type Operation = Pin<Box<dyn Future<Output = Outcome> + Send>>;

macro_rules! operations {
    ($($name:literal => $run:path,)*) => {
        pub const NAMES: &[&str] = &[$($name,)*];

        /// Parses a request, rejecting unknown arguments.
        pub fn prepare(name: &str, args: &str, context: Context) -> Result<Operation, Failure> {
            match name {
                $($name => {
                    let args = parse_args(name, args)?;
                    Ok(Box::pin(async move { $run(&context, args).await }))
                })*
                _ => {
                    let message = format!("unknown operation '{name}'");
                    Err(Failure::new(Code::UnknownOperation, message))
                }
            }
        }
    };
}

operations! {
    "wait_ready" => views::wait_ready,
    "counters" => views::counters,
    "appended_records" => views::appended_records,
    "brokers" => views::brokers,
    "partitions" => views::partitions,
    "replicas" => views::replicas,
    "topics" => views::topics,
    "topics_page" => lists::topics,
    "balance" => lists::node_usage,
    "lanes" => lists::partition_map,
    "topic" => views::topic,
    "health_overview" => views::health,
    "restart_probe" => views::restart_probe,
    "cluster_info" => views::cluster_info,
    "cluster_config" => views::cluster_config,
    "set_cluster_config" => changes::set_cluster_config,
    "maintenance" => reassignments::maintenance,
    "copies" => recovery::inspect_replicas,
    "go_alone" => recovery::force_single_member,
    "acknowledge_loss" => recovery::acknowledge_loss,
    "verify_partition" => verify::verify_partition,
    "reassign" => reassignments::reassign,
    "propose" => reassignments::propose,
    "reassign_each" => reassignments::reassign_each,
    "moves" => reassignments::status,
    "cancel_moves" => reassignments::cancel_all,
    "release_partitions" => reassignments::release_partitions,
    "decommission" => reassignments::decommission,
    "finalize" => reassignments::finalize,
    "permit" => reassignments::permit,
    "users" => users::users,
    "set_password" => users::set_password,
    "delete_user" => users::delete_user,
    "roles" => roles::roles,
    "create_role" => roles::create_role,
    "delete_role" => roles::delete_role,
    "alter_role" => roles::alter_role,
    "log_in" => access::verify_password,
    "user_mark" => users::credential_fingerprint,
    "session_keys" => users::session_keys,
    "log_in_by_token" => access::verify_token,
    "set_token_keys" => access::set_token_keys,
    "audit" => access::audit,
    "access" => access::access,
    "may" => access::authorize,
    "may_each" => access::authorize_each,
    "acls" => access::acls,
    "create_acls" => access::create_acls,
    "delete_acls" => access::delete_acls,
    "quotas" => quotas::quotas,
    "set_quotas" => quotas::set_quotas,
    "schema_log" => schemas::read,
    "schema_append" => schemas::append,
    "schema_id" => schemas::allocate_id,
    "schema_question" => schemas::next_lookup,
    "schema_answer" => schemas::complete_lookup,
    "schema_forget" => schemas::clear_cache,
    "transform_log" => transforms::read,
    "transform_append" => transforms::append,
    "set_transforms" => transforms::set,
    "check_transform" => transforms::check,
    "transform_offsets" => transforms::offsets,
    "forget_transform" => transforms::delete_offsets,
    "transforms" => transforms::status,
    "links" => links::list,
    "link_put" => links::put,
    "link_delete" => links::delete,
    "link_pause" => links::pause,
    "link_record" => links::record,
    "link_add_topics" => links::add_topics,
    "link_transition" => links::transition,
    "link_status" => links::status,
    "link_resync" => links::resync,
    "link_groups" => link_owners::groups,
    "link_local_access" => link_owners::local_access,
    "link_omissions" => link_owners::set_omissions,
    "link_plan_rejoin" => link_owners::plan_rejoin,
    "link_rejoin" => link_owners::rejoin,
    "link_unmirrored" => link_owners::unmirrored,
    "link_call" => links::call,
    "kafka" => client::call,
    "produce" => client::produce,
    "fetch" => client::fetch,
    "scan" => client::scan,
    "fitting" => client::match_records,
    "offsets" => client::offsets,
    "group_activity" => client::group_activity,
    "ask_node" => client::request_peer,
    "next_question" => client::next_peer_request,
    "answer_question" => client::respond_to_peer,
    "transfer_leadership" => changes::transfer_leadership,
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

/// The result of an operation that has nothing to report.
fn done() -> Outcome {
    Ok("{}".to_owned())
}

fn to_json(value: &impl Serialize) -> Outcome {
    serde_json::to_string(value)
        .map_err(|e| Failure::new(Code::Internal, format!("cannot serialize the result: {e}")))
}
