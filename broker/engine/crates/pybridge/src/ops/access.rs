//! Operations on access rules, and the questions of ports that do not speak Kafka's protocol.

use std::net::IpAddr;

use headrace_cluster::controller::access::{
    AccessCommand, AccessReply, Acl, AclFilter, REGISTRY, SUBJECT,
};
use headrace_cluster::controller::properties::Authorization;
use headrace_cluster::controller::{ControllerCommand, ControllerReply};
use headrace_server::access::acl_text::{
    AclText, Words, OPERATIONS, PATTERNS, PERMISSIONS, RESOURCES,
};
use headrace_server::access::{Decision, Operation, Resource, Who};
use headrace_server::Target;
use serde::{Deserialize, Serialize};

use super::views::Nothing;
use super::{to_json, Context, Outcome};
use crate::errors::{Code, Failure};

const OF_RESOURCES: [Operation; 13] = [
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

/// The number of a word, however it is spelled: `DescribeConfigs` and `DESCRIBE_CONFIGS` are one.
fn number(words: Words, what: &str, given: &str) -> Result<i8, Failure> {
    let plain = |text: &str| {
        let letters = text.chars().filter(|letter| !matches!(letter, '_' | '-' | ' '));
        letters.collect::<String>().to_ascii_lowercase()
    };
    let found = words.iter().find(|(_, word)| plain(word) == plain(given));
    found.map(|(number, _)| *number).ok_or_else(|| {
        let known: Vec<&str> = words.iter().map(|(_, word)| *word).collect();
        let why = format!("{given:?} is no {what}; there are {}", known.join(", "));
        Failure::new(Code::InvalidArgument, why)
    })
}

fn parse_acl(rule: AclText) -> Result<Acl, Failure> {
    Ok(Acl {
        resource_type: number(RESOURCES, "resource type", &rule.resource_type)?,
        pattern_type: number(PATTERNS, "pattern", &rule.pattern)?,
        operation: number(OPERATIONS, "operation", &rule.operation)?,
        permission: number(PERMISSIONS, "permission", &rule.permission)?,
        resource_name: rule.resource,
        principal: rule.principal,
        host: rule.host,
    })
}

/// Which rules: all that fit every field that is there.
#[derive(Deserialize)]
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

/// Whether somebody may see a topic; everybody may see all where rules do not decide.
pub(super) fn may_see<'a>(
    rules: &'a headrace_server::access::Rules,
    principal: &'a str,
    groups: &'a [String],
    host: IpAddr,
) -> impl Fn(&str) -> bool + use<'a> {
    let who = Who { principal, groups, host };
    move |topic| {
        rules.mode() != Authorization::On
            || rules.decide(who, Operation::Describe, Resource::Topic(topic)).allows()
    }
}

impl TryFrom<Filter> for AclFilter {
    type Error = Failure;

    fn try_from(filter: Filter) -> Result<AclFilter, Failure> {
        let of = |words, what, given: &Option<String>| {
            given.as_deref().map_or(Ok(ANY), |given| number(words, what, given))
        };
        Ok(AclFilter {
            resource_type: of(RESOURCES, "resource type", &filter.resource_type)?,
            pattern_type: of(PATTERNS, "pattern", &filter.pattern)?,
            operation: of(OPERATIONS, "operation", &filter.operation)?,
            permission: of(PERMISSIONS, "permission", &filter.permission)?,
            resource_name: filter.resource,
            principal: filter.principal,
            host: filter.host,
        })
    }
}

/// The rules that fit.
pub async fn acls(context: &Context, filter: Filter) -> Outcome {
    let filter = AclFilter::try_from(filter)?;
    let image = context.node.image();
    let found = image.acls().iter().filter(|acl| filter.matches(acl));
    to_json(&found.map(AclText::from).collect::<Vec<_>>())
}

/// Rules to store.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rules {
    rules: Vec<AclText>,
}

/// Stores rules; those that are there already stay.
pub async fn create_acls(context: &Context, args: Rules) -> Outcome {
    let rules = args.rules.into_iter().map(parse_acl).collect::<Result<Vec<_>, _>>()?;
    all_done(ask(context, AccessCommand::CreateAcls(rules)).await?)
}

/// Nothing more to say, or the first refusal.
pub(super) fn all_done(reply: AccessReply) -> Outcome {
    match reply {
        AccessReply::Each(results) => match results.into_iter().flatten().next() {
            Some(error) => Err(error.into()),
            None => to_json(&serde_json::json!({})),
        },
        AccessReply::Deleted(_) => Err(Failure::new(Code::Internal, "an answer to another change")),
    }
}

/// Deletes the rules that fit, and names them.
pub async fn delete_acls(context: &Context, filter: Filter) -> Outcome {
    let filter = AclFilter::try_from(filter)?;
    match ask(context, AccessCommand::DeleteAcls(vec![filter])).await? {
        AccessReply::Deleted(deleted) => {
            to_json(&deleted.iter().flatten().map(AclText::from).collect::<Vec<_>>())
        }
        AccessReply::Each(_) => Err(Failure::new(Code::Internal, "an answer to another change")),
    }
}

/// Asks the controller.
pub(super) async fn ask(context: &Context, command: AccessCommand) -> Result<AccessReply, Failure> {
    match context.node.controller_request(ControllerCommand::Access(command)).await? {
        ControllerReply::Access(reply) => Ok(reply),
        other => Err(super::changes::unexpected(&other)),
    }
}

/// Who wants to do what.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Question {
    principal: String,
    /// `Group:sales`.
    #[serde(default)]
    groups: Vec<String>,
    #[serde(deserialize_with = "super::host")]
    host: IpAddr,
    operation: String,
    resource_type: String,
    #[serde(default)]
    resource: String,
    /// Method and path of the request that needs this permission. If set, a denial is reported.
    #[serde(default)]
    request: Option<String>,
}

#[derive(Serialize)]
struct Verdict {
    allowed: bool,
    /// Whether rules decide at all: `off`, `report`, `on`.
    authorization: &'static str,
    /// What decides: `super_user`, `rule`, `no_rule` or `uncovered`.
    because: &'static str,
    rule: Option<AclText>,
}

/// Whether somebody may do something, and the rule that decides. As if rules were heeded, whether
/// or not they are.
pub async fn may(context: &Context, question: Question) -> Outcome {
    let operation = operation(&question.operation)?;
    let kind = number(RESOURCES, "resource type", &question.resource_type)?;
    let resource = resource(kind, &question.resource);
    let rules = context.gate.rules();
    let Question { principal, groups, host, .. } = &question;
    let who = Who { principal, groups, host: *host };
    let decision = rules.decide(who, operation, resource);
    if let Some(request) = question.request.as_ref().filter(|_| !decision.allows()) {
        context.gate.report_denial(who, request, operation, resource);
    }
    let (because, rule) = match decision {
        Decision::SuperUser => ("super_user", None),
        Decision::Denied(acl) | Decision::Allowed(acl) => ("rule", Some(AclText::from(acl))),
        Decision::Uncovered(_) => ("uncovered", None),
        Decision::NotAllowed => ("no_rule", None),
    };
    let authorization = name_of(rules.mode());
    to_json(&Verdict { allowed: decision.allows(), authorization, because, rule })
}

fn operation(given: &str) -> Result<Operation, Failure> {
    let wanted = number(OPERATIONS, "operation", given)?;
    OF_RESOURCES.into_iter().find(|one| *one as i8 == wanted).ok_or_else(|| {
        let why = format!("{given} is not one thing that a request does");
        Failure::new(Code::InvalidArgument, why)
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

/// The same about many resources.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Questions {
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
    #[serde(default)]
    request: Option<String>,
}

/// With which of them it may be done, in their order. All, where rules do not decide.
pub async fn may_each(context: &Context, questions: Questions) -> Outcome {
    let operation = operation(&questions.operation)?;
    let kind = number(RESOURCES, "resource type", &questions.resource_type)?;
    let rules = context.gate.rules();
    let Questions { principal, groups, host, resources, .. } = &questions;
    let who = Who { principal, groups, host: *host };
    let allows = |name: &String| {
        rules.mode() == Authorization::Off
            || rules.decide(who, operation, resource(kind, name)).allows()
    };
    let mut allowed: Vec<bool> = resources.iter().map(allows).collect();
    let is_satisfied = questions.any_suffices && allowed.contains(&true);
    if let Some(request) = questions.request.as_ref().filter(|_| !is_satisfied) {
        for (name, _) in resources.iter().zip(&allowed).filter(|(_, allowed)| !**allowed) {
            context.gate.report_denial(who, request, operation, resource(kind, name));
        }
    }
    if rules.mode() != Authorization::On {
        allowed.fill(true);
    }
    to_json(&allowed)
}

#[derive(Serialize)]
struct InForce {
    authorization: &'static str,
    rules: usize,
    certificate_expires: Option<i64>,
}

/// Whether rules decide, and how many there are.
pub async fn access(context: &Context, _: Nothing) -> Outcome {
    let authorization = name_of(context.gate.rules().mode());
    let rules = context.node.image().acls().len();
    to_json(&InForce { authorization, rules, certificate_expires: context.certificate_expires })
}

fn name_of(mode: Authorization) -> &'static str {
    match mode {
        Authorization::Off => "off",
        Authorization::Report => "report",
        Authorization::On => "on",
    }
}

/// A login somewhere else than at a Kafka listener.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Login {
    user: String,
    password: String,
    #[serde(deserialize_with = "super::host")]
    host: IpAddr,
}

/// Whether that is the user's password.
pub async fn log_in(context: &Context, login: Login) -> Outcome {
    let right = context.gate.has_password(login.host, &login.user, login.password).await;
    let right = right.map_err(|error| Failure::new(Code::Busy, error.to_string()))?;
    to_json(&serde_json::json!({ "right": right }))
}

/// A login by a token.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Token {
    token: String,
    #[serde(deserialize_with = "super::host")]
    host: IpAddr,
}

/// Whose token it is, and the groups that it names; null: nobody's.
pub async fn log_in_by_token(context: &Context, login: Token) -> Outcome {
    let (user, groups) = context.gate.token_user(login.host, &login.token).unzip();
    to_json(&serde_json::json!({ "user": user, "groups": groups.unwrap_or_default() }))
}

/// A request at the admin API, for the audit log.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    principal: String,
    #[serde(deserialize_with = "super::host")]
    host: IpAddr,
    /// Method and path.
    request: String,
    #[serde(default)]
    refusal: Option<String>,
    /// What was before, and is now.
    #[serde(default)]
    changed: Option<serde_json::Value>,
    #[serde(default)]
    resources: Vec<Target>,
}

/// Leaves a record of it, where the cluster keeps them.
pub async fn audit(context: &Context, one: Request) -> Outcome {
    let (refusal, changed) = (one.refusal.as_deref(), one.changed.as_ref());
    context.gate.audit(&one.principal, one.host, &one.request, &one.resources, refusal, changed);
    to_json(&serde_json::json!({}))
}

/// What an identity provider publishes.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenKeys {
    keys: serde_json::Value,
}

/// Takes them up.
pub async fn set_token_keys(context: &Context, given: TokenKeys) -> Outcome {
    let taken = context.gate.set_token_keys(&given.keys);
    taken.map_err(|why| Failure::new(Code::InvalidArgument, why))?;
    to_json(&serde_json::json!({}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_read_however_they_are_spelled() {
        for given in ["describe_configs", "DescribeConfigs", "DESCRIBE_CONFIGS", "describe-configs"]
        {
            assert_eq!(number(OPERATIONS, "operation", given).ok(), Some(10), "{given}");
        }
        let failure = number(PATTERNS, "pattern", "regex").expect_err("there is none");
        assert!(failure.message.contains("literal, prefixed"), "{}", failure.message);
    }
}
