//! ACL management, and authentication, authorization and auditing for the HTTP listeners.

use std::net::IpAddr;

use headrace_access::acl_text::{AclText, CodeNames, OPERATIONS, PATTERNS, PERMISSIONS, RESOURCES};
use headrace_access::{Decision, Operation, Requester, Resource, Target};
use headrace_cluster::controller::access::{
    check_cidr_support, AccessCommand, AccessReply, Acl, AclFilter, REGISTRY, SUBJECT,
};
use headrace_cluster::controller::properties::Authorization;
use headrace_cluster::controller::{ControllerCommand, ControllerReply};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::controller::{alter_access, unexpected};
use super::views::NoArgs;
use super::{done, to_json, Context, Outcome};
use crate::errors::{Code, Failure};

const SINGLE_OPERATIONS: [Operation; 13] = [
    Operation::Read,
    Operation::Write,
    Operation::Create,
    Operation::Delete,
    Operation::Alter,
    Operation::Describe,
    Operation::ClusterAction,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
    Operation::IdempotentWrite,
    Operation::CreateTokens,
    Operation::DescribeTokens,
    Operation::TwoPhaseCommit,
];
const ANY: i8 = 1;

/// Returns the Kafka code of a name, ignoring case and separators.
fn parse_code(names: CodeNames, field: &str, input: &str) -> Result<i8, Failure> {
    let normalize = |text: &str| {
        let letters = text.chars().filter(|letter| !matches!(letter, '_' | '-' | ' '));
        letters.collect::<String>().to_ascii_lowercase()
    };
    let entry = names.iter().find(|(_, word)| normalize(word) == normalize(input));
    entry.map(|(code, _)| *code).ok_or_else(|| {
        let valid: Vec<&str> = names.iter().map(|(_, word)| *word).collect();
        let message = format!("invalid {field} {input:?}; expected one of: {}", valid.join(", "));
        Failure::new(Code::InvalidArgument, message)
    })
}

fn parse_acl(rule: AclText) -> Result<Acl, Failure> {
    Ok(Acl {
        resource_type: parse_code(RESOURCES, "resource type", &rule.resource_type)?,
        pattern_type: parse_code(PATTERNS, "pattern", &rule.pattern)?,
        operation: parse_code(OPERATIONS, "operation", &rule.operation)?,
        permission: parse_code(PERMISSIONS, "permission", &rule.permission)?,
        resource_name: rule.resource,
        principal: rule.principal,
        host: rule.host,
    })
}

/// Matches the ACLs that equal all of the given fields.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Filter {
    principal: Option<String>,
    host: Option<String>,
    permission: Option<String>,
    operation: Option<String>,
    resource_type: Option<String>,
    resource: Option<String>,
    pattern: Option<String>,
}

/// Returns a predicate for the topics that a principal may describe.
pub(super) fn topic_visibility<'a>(
    rules: &'a headrace_access::Authorizer,
    principal: &'a str,
    groups: &'a [String],
    host: IpAddr,
) -> impl Fn(&str) -> bool + use<'a> {
    let caller = Requester { principal, groups, host };
    move |topic| {
        rules.mode() != Authorization::On
            || rules.decide(caller, Operation::Describe, Resource::Topic(topic)).allows()
    }
}

impl TryFrom<Filter> for AclFilter {
    type Error = Failure;

    fn try_from(filter: Filter) -> Result<AclFilter, Failure> {
        let parse = |names, field, input: &Option<String>| {
            input.as_deref().map_or(Ok(ANY), |input| parse_code(names, field, input))
        };
        Ok(AclFilter {
            resource_type: parse(RESOURCES, "resource type", &filter.resource_type)?,
            pattern_type: parse(PATTERNS, "pattern", &filter.pattern)?,
            operation: parse(OPERATIONS, "operation", &filter.operation)?,
            permission: parse(PERMISSIONS, "permission", &filter.permission)?,
            resource_name: filter.resource,
            principal: filter.principal,
            host: filter.host,
        })
    }
}

pub async fn acls(context: &Context, filter: Filter) -> Outcome<Vec<AclText>> {
    let filter = AclFilter::try_from(filter)?;
    let image = context.node.image();
    let matching = image.acls().iter().filter(|acl| filter.matches(acl));
    to_json(&matching.map(AclText::from).collect::<Vec<_>>())
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewAcls {
    acls: Vec<AclText>,
}

/// Creates ACLs, leaving existing ones unchanged.
pub async fn create_acls(context: &Context, args: NewAcls) -> Outcome {
    let rules = args.acls.into_iter().map(parse_acl).collect::<Result<Vec<_>, _>>()?;
    check_cidr_support(context.node.image().feature_level(), &rules)?;
    alter_access(context, AccessCommand::CreateAcls(rules)).await
}

/// Deletes the matching ACLs and returns them.
pub async fn delete_acls(context: &Context, filter: Filter) -> Outcome<Vec<AclText>> {
    let filter = AclFilter::try_from(filter)?;
    let command = ControllerCommand::Access(AccessCommand::DeleteAcls(vec![filter]));
    match context.node.controller_request(command).await? {
        ControllerReply::Access(AccessReply::Deleted(deleted)) => {
            to_json(&deleted.iter().flatten().map(AclText::from).collect::<Vec<_>>())
        }
        other => Err(unexpected(&other)),
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AccessCheck {
    principal: String,
    /// Group principals, such as `Group:sales`.
    #[serde(default)]
    groups: Vec<String>,
    #[serde(deserialize_with = "super::host")]
    host: IpAddr,
    operation: String,
    resource_type: String,
    #[serde(default)]
    resource: String,
    /// Method and path of the request that needs this permission. If set, a denial is reported.
    request: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct AccessDecision {
    allowed: bool,
    /// The authorization mode: `off`, `report` or `on`.
    authorization: &'static str,
    /// The basis of the decision: `super_user`, `rule`, `no_rule` or `uncovered`.
    because: &'static str,
    rule: Option<AclText>,
}

/// Returns what the ACLs decide and which ACL applies, whether or not they are enforced.
pub async fn authorize(context: &Context, check: AccessCheck) -> Outcome<AccessDecision> {
    let operation = operation(&check.operation)?;
    let kind = parse_code(RESOURCES, "resource type", &check.resource_type)?;
    let resource = resource(kind, &check.resource);
    let rules = context.access.authorizer();
    let AccessCheck { principal, groups, host, .. } = &check;
    let caller = Requester { principal, groups, host: *host };
    let decision = rules.decide(caller, operation, resource);
    if let Some(request) = check.request.as_ref().filter(|_| !decision.allows()) {
        context.access.report_denial(caller, request, operation, resource);
    }
    let (because, rule) = match decision {
        Decision::SuperUser => ("super_user", None),
        Decision::Denied(acl) | Decision::Allowed(acl) => ("rule", Some(AclText::from(acl))),
        Decision::NoAclFound(_) => ("uncovered", None),
        Decision::NotAllowed => ("no_rule", None),
    };
    let authorization = mode_name(rules.mode());
    to_json(&AccessDecision { allowed: decision.allows(), authorization, because, rule })
}

fn operation(input: &str) -> Result<Operation, Failure> {
    let code = parse_code(OPERATIONS, "operation", input)?;
    SINGLE_OPERATIONS.into_iter().find(|operation| *operation as i8 == code).ok_or_else(|| {
        let message = format!("{input} is not a single operation");
        Failure::new(Code::InvalidArgument, message)
    })
}

fn resource(kind: i8, name: &str) -> Resource<'_> {
    match kind {
        2 => Resource::Topic(name),
        3 => Resource::Group(name),
        4 => Resource::Cluster,
        5 => Resource::TransactionalId(name),
        6 => Resource::DelegationToken(name),
        SUBJECT => Resource::Subject(name),
        REGISTRY => Resource::Registry,
        _ => Resource::User(name),
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BulkAccessCheck {
    principal: String,
    #[serde(default)]
    groups: Vec<String>,
    #[serde(deserialize_with = "super::host")]
    host: IpAddr,
    operation: String,
    resource_type: String,
    resources: Vec<String>,
    /// The request is denied only if none of the resources is allowed.
    #[serde(default)]
    any_suffices: bool,
    /// Method and path of the request that needs this permission. If set, a denial is reported.
    request: Option<String>,
}

/// Returns whether the operation is allowed on each resource; all true unless ACLs are enforced.
pub async fn authorize_each(context: &Context, check: BulkAccessCheck) -> Outcome<Vec<bool>> {
    let operation = operation(&check.operation)?;
    let kind = parse_code(RESOURCES, "resource type", &check.resource_type)?;
    let rules = context.access.authorizer();
    let BulkAccessCheck { principal, groups, host, resources, .. } = &check;
    let caller = Requester { principal, groups, host: *host };
    let allows = |name: &String| {
        rules.mode() == Authorization::Off
            || rules.decide(caller, operation, resource(kind, name)).allows()
    };
    let mut allowed: Vec<bool> = resources.iter().map(allows).collect();
    let is_satisfied = check.any_suffices && allowed.contains(&true);
    if let Some(request) = check.request.as_ref().filter(|_| !is_satisfied) {
        for (name, _) in resources.iter().zip(&allowed).filter(|(_, allowed)| !**allowed) {
            context.access.report_denial(caller, request, operation, resource(kind, name));
        }
    }
    if rules.mode() != Authorization::On {
        allowed.fill(true);
    }
    to_json(&allowed)
}

#[derive(Serialize, JsonSchema)]
pub struct AccessStatus {
    authorization: &'static str,
    rules: usize,
    certificate_expires: Option<i64>,
}

/// Returns the authorization mode, the ACL count and the certificate's expiry.
pub async fn access(context: &Context, _: NoArgs) -> Outcome<AccessStatus> {
    let authorization = mode_name(context.access.authorizer().mode());
    let rules = context.node.image().acls().len();
    to_json(&AccessStatus {
        authorization,
        rules,
        certificate_expires: context.certificate_expires,
    })
}

fn mode_name(mode: Authorization) -> &'static str {
    match mode {
        Authorization::Off => "off",
        Authorization::Report => "report",
        Authorization::On => "on",
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Credentials {
    user: String,
    password: String,
    #[serde(deserialize_with = "super::host")]
    host: IpAddr,
}

pub async fn verify_password(context: &Context, credentials: Credentials) -> Outcome<bool> {
    let is_valid = context
        .access
        .verify_password(credentials.host, &credentials.user, credentials.password)
        .await;
    let is_valid = is_valid.map_err(|error| Failure::new(Code::Busy, error.to_string()))?;
    to_json(&is_valid)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Token {
    token: String,
    #[serde(deserialize_with = "super::host")]
    host: IpAddr,
}

/// Returns the token's user and groups, or null if it is invalid.
pub async fn verify_token(
    context: &Context,
    credentials: Token,
) -> Outcome<Option<(String, Vec<String>)>> {
    to_json(&context.access.token_user(credentials.host, &credentials.token))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AuditEvent {
    principal: String,
    #[serde(deserialize_with = "super::host")]
    host: IpAddr,
    /// Method and path.
    request: String,
    refusal: Option<String>,
    /// The old and new values.
    changed: Option<serde_json::Value>,
    #[serde(default)]
    resources: Vec<Target>,
}

/// Writes an event to the audit log, if it is enabled.
pub async fn audit(context: &Context, event: AuditEvent) -> Outcome {
    let (failure, changed) = (event.refusal.as_deref(), event.changed.as_ref());
    context.access.audit(
        &event.principal,
        event.host,
        &event.request,
        &event.resources,
        failure,
        changed,
    );
    done()
}

/// The identity provider's JWKS.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TokenKeys {
    keys: serde_json::Value,
}

pub async fn set_token_keys(context: &Context, args: TokenKeys) -> Outcome {
    let loaded = context.access.set_token_keys(&args.keys);
    loaded.map_err(|message| Failure::new(Code::InvalidArgument, message))?;
    done()
}
