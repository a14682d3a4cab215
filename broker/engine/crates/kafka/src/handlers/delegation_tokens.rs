//! Delegation tokens (KIP-48, KIP-373): temporary credentials for processes that act for a user,
//! such as the tasks of a batch job.

use headrace_access::{Operation, Resource};
use headrace_cluster::controller::access::{AccessCommand, DelegationToken, Secret};
use headrace_wire::messages::create_delegation_token::CreatableRenewers;
use headrace_wire::messages::describe_delegation_token::{
    DescribeDelegationTokenOwner, DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use headrace_wire::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use headrace_wire::{ErrorCode, Str};
use subtle::ConstantTimeEq;
use uuid::Uuid;

use super::access;
use super::topics::random_uuid;
use crate::context::RequestContext;

/// The first version that can create a token for another user (KIP-373).
const REQUESTER_SINCE: i16 = 3;
/// Kafka's default maximum lifetime and renewal period.
const MAX_LIFETIME_MS: i64 = 7 * 24 * 3_600_000;
const RENEW_PERIOD_MS: i64 = 24 * 3_600_000;
const USER: &str = "User";
const NO_TIMESTAMP: i64 = -1;

pub(crate) async fn create(
    cx: RequestContext,
    request: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    let requester = cx.session.principal().to_string();
    let owner_name = request.owner_principal_name.as_deref().filter(|name| !name.is_empty());
    let kind = request.owner_principal_type.as_deref().unwrap_or(USER);
    let owner = owner_name.map_or_else(|| requester.clone(), |name| format!("{kind}:{name}"));
    let includes_requester = cx.version >= REQUESTER_SINCE;
    let (requester_type, requester_name) =
        split_principal(if includes_requester { &requester } else { "" });
    let (principal_type, principal_name) = split_principal(&owner);
    let response = CreateDelegationTokenResponse {
        principal_type,
        principal_name,
        token_requester_principal_type: requester_type,
        token_requester_principal_name: requester_name,
        issue_timestamp_ms: NO_TIMESTAMP,
        expiry_timestamp_ms: NO_TIMESTAMP,
        max_timestamp_ms: NO_TIMESTAMP,
        ..Default::default()
    };
    let created = match authorize_create(&cx, &request, &owner, &requester) {
        Ok(()) => issue(&cx, &request, owner, requester).await,
        Err(code) => Err(code),
    };
    match created {
        Ok((id, token)) => CreateDelegationTokenResponse {
            issue_timestamp_ms: token.issued_ms,
            expiry_timestamp_ms: token.expires_ms,
            max_timestamp_ms: token.renewable_until_ms,
            token_id: Str::from(id),
            hmac: token.secret.0.into(),
            ..response
        },
        Err(code) => CreateDelegationTokenResponse { error_code: cx.code(code), ..response },
    }
}

fn authorize_create(
    cx: &RequestContext,
    request: &CreateDelegationTokenRequest,
    owner: &str,
    requester: &str,
) -> Result<(), ErrorCode> {
    check_tokens_allowed(cx)?;
    if owner != requester {
        cx.authorize(Operation::CreateTokens, Resource::User(owner))?;
    }
    let renewers_are_users =
        request.renewers.iter().all(|principal| &*principal.principal_type == USER);
    match renewers_are_users && owner.starts_with("User:") {
        true => Ok(()),
        false => Err(ErrorCode::InvalidPrincipalType),
    }
}

fn check_tokens_allowed(cx: &RequestContext) -> Result<(), ErrorCode> {
    match cx.session.allows_token_requests() {
        true => Ok(()),
        false => Err(ErrorCode::DelegationTokenRequestNotAllowed),
    }
}

async fn issue(
    cx: &RequestContext,
    request: &CreateDelegationTokenRequest,
    owner: String,
    requester: String,
) -> Result<(String, DelegationToken), ErrorCode> {
    let now_ms = cx.broker.env.clock.now_ms();
    let lifetime_ms = match request.max_lifetime_ms {
        requested @ 1.. => requested.min(MAX_LIFETIME_MS),
        _ => MAX_LIFETIME_MS,
    };
    let renewer = |principal: &CreatableRenewers| {
        format!("{}:{}", principal.principal_type, principal.principal_name)
    };
    let token = DelegationToken {
        owner,
        requester,
        renewers: request.renewers.iter().map(renewer).collect(),
        issued_ms: now_ms,
        renewable_until_ms: now_ms + lifetime_ms,
        expires_ms: now_ms + lifetime_ms.min(RENEW_PERIOD_MS),
        // UUIDs come from the operating system's secure random source.
        secret: Secret((0..4).flat_map(|_| Uuid::new_v4().into_bytes()).collect()),
    };
    let id = random_uuid(cx).to_string();
    let command = AccessCommand::CreateToken { id: id.clone(), token: token.clone() };
    submit(cx, command).await.map(|()| (id, token))
}

async fn submit(cx: &RequestContext, command: AccessCommand) -> Result<(), ErrorCode> {
    let outcome = access::submit_batch(cx, command, 1).await.pop();
    outcome.unwrap_or(Ok(())).map_err(|error| error.code)
}

pub(crate) async fn renew(
    cx: RequestContext,
    request: RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    let period_ms = match request.renew_period_ms {
        requested @ 1.. => requested.min(RENEW_PERIOD_MS),
        _ => RENEW_PERIOD_MS,
    };
    let (code, expiry_timestamp_ms) =
        expiry_fields(&cx, set_expiry(&cx, &request.hmac, period_ms).await);
    RenewDelegationTokenResponse { error_code: code, expiry_timestamp_ms, ..Default::default() }
}

pub(crate) async fn expire(
    cx: RequestContext,
    request: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    let period_ms = request.expiry_time_period_ms.max(-1);
    let (code, expiry_timestamp_ms) =
        expiry_fields(&cx, set_expiry(&cx, &request.hmac, period_ms).await);
    ExpireDelegationTokenResponse { error_code: code, expiry_timestamp_ms, ..Default::default() }
}

fn expiry_fields(cx: &RequestContext, expiry: Result<i64, ErrorCode>) -> (i16, i64) {
    expiry.map_or_else(|code| (cx.code(code), NO_TIMESTAMP), |expires_ms| (0, expires_ms))
}

/// Sets a token to expire after `period_ms`, or immediately if negative. Returns the expiry time.
async fn set_expiry(cx: &RequestContext, secret: &[u8], period_ms: i64) -> Result<i64, ErrorCode> {
    check_tokens_allowed(cx)?;
    let now_ms = cx.broker.env.clock.now_ms();
    let (id, expires_ms) = {
        let image = cx.image();
        let mut tokens = image.delegation_tokens().iter();
        let matching = tokens.find(|(_, token)| bool::from(token.secret.0.ct_eq(secret)));
        let (id, token) = matching.ok_or(ErrorCode::DelegationTokenNotFound)?;
        if !token.is_managed_by(&cx.session.principal().to_string()) {
            let error = ErrorCode::DelegationTokenOwnerMismatch;
            cx.audit(Operation::Alter, Resource::DelegationToken(id).into(), error);
            return Err(error);
        }
        if period_ms >= 0 && token.has_expired(now_ms) {
            return Err(ErrorCode::DelegationTokenExpired);
        }
        let until_ms = now_ms.saturating_add(period_ms.max(0));
        (id.clone(), until_ms.min(token.renewable_until_ms))
    };
    let target = Resource::DelegationToken(&id).into();
    let outcome = submit(cx, AccessCommand::ExpireToken { id, expires_ms, now_ms }).await;
    cx.audit(Operation::Alter, target, outcome.err().unwrap_or(ErrorCode::None));
    outcome.map(|()| expires_ms)
}

pub(crate) async fn describe(
    cx: RequestContext,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    if let Err(code) = check_tokens_allowed(&cx) {
        return DescribeDelegationTokenResponse { error_code: cx.code(code), ..Default::default() };
    }
    let text = |owner: &DescribeDelegationTokenOwner| {
        format!("{}:{}", owner.principal_type, owner.principal_name)
    };
    let owners: Option<Vec<String>> =
        request.owners.map(|owners| owners.iter().map(text).collect());
    let caller = cx.session.principal().to_string();
    let (image, now_ms) = (cx.image(), cx.broker.env.clock.now_ms());
    let is_visible = |id: &str, token: &DelegationToken| {
        // As in Kafka, the filter matches requesters and renewers as well as owners.
        let matches = |principal: &String| token.is_managed_by(principal);
        owners.as_ref().is_none_or(|owners| owners.iter().any(matches))
            && (token.is_managed_by(&caller)
                || cx.is_allowed(Operation::Describe, Resource::DelegationToken(id))
                || cx.is_allowed(Operation::DescribeTokens, Resource::User(&token.owner)))
    };
    let unexpired =
        image.delegation_tokens().iter().filter(|(_, token)| !token.has_expired(now_ms));
    let tokens = unexpired.filter(|(id, token)| is_visible(id, token));
    let tokens = tokens.map(|(id, token)| described(&cx, id, token)).collect();
    DescribeDelegationTokenResponse { tokens, ..Default::default() }
}

fn described(cx: &RequestContext, id: &str, token: &DelegationToken) -> DescribedDelegationToken {
    let (principal_type, principal_name) = split_principal(&token.owner);
    let requester = if cx.version >= REQUESTER_SINCE { &*token.requester } else { "" };
    let (requester_type, requester_name) = split_principal(requester);
    let renewer = |principal: &String| {
        let (principal_type, principal_name) = split_principal(principal);
        DescribedDelegationTokenRenewer { principal_type, principal_name }
    };
    DescribedDelegationToken {
        principal_type,
        principal_name,
        token_requester_principal_type: requester_type,
        token_requester_principal_name: requester_name,
        issue_timestamp: token.issued_ms,
        expiry_timestamp: token.expires_ms,
        max_timestamp: token.renewable_until_ms,
        token_id: Str::from(id),
        hmac: token.secret.0.clone().into(),
        renewers: token.renewers.iter().map(renewer).collect(),
    }
}

/// Splits `User:ann` into type and name.
fn split_principal(principal: &str) -> (Str, Str) {
    let (kind, name) = principal.split_once(':').unwrap_or_default();
    (Str::from(kind), Str::from(name))
}
