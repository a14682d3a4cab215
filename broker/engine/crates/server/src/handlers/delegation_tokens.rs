//! Delegation tokens (KIP-48, KIP-373): a user gets them for programs that have no password of
//! their own, such as the tasks of a job.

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
use super::topics::fresh_id;
use crate::access::{Operation, Resource};
use crate::context::Context;

/// From this version on a token may be asked for on behalf of somebody else (KIP-373).
const REQUESTER_FROM: i16 = 3;
/// How long a token can be renewed, and for how long at a time: Kafka's defaults.
const LIFETIME_MS: i64 = 7 * 24 * 3_600_000;
const RENEWED_FOR_MS: i64 = 24 * 3_600_000;
const USER: &str = "User";
/// Where there is no time to tell.
const NONE_MS: i64 = -1;

pub(crate) async fn create(
    cx: Context,
    request: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    let requester = cx.session.principal().to_string();
    let named = request.owner_principal_name.as_deref().filter(|name| !name.is_empty());
    let kind = request.owner_principal_type.as_deref().unwrap_or(USER);
    let owner = named.map_or_else(|| requester.clone(), |name| format!("{kind}:{name}"));
    let tells_requester = cx.version >= REQUESTER_FROM;
    let (by_kind, by_name) = parted(if tells_requester { &requester } else { "" });
    let (principal_type, principal_name) = parted(&owner);
    let response = CreateDelegationTokenResponse {
        principal_type,
        principal_name,
        token_requester_principal_type: by_kind,
        token_requester_principal_name: by_name,
        issue_timestamp_ms: NONE_MS,
        expiry_timestamp_ms: NONE_MS,
        max_timestamp_ms: NONE_MS,
        ..Default::default()
    };
    let made = match may_create(&cx, &request, &owner, &requester) {
        Ok(()) => make(&cx, &request, owner, requester).await,
        Err(code) => Err(code),
    };
    match made {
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

fn may_create(
    cx: &Context,
    request: &CreateDelegationTokenRequest,
    owner: &str,
    requester: &str,
) -> Result<(), ErrorCode> {
    may_have_tokens(cx)?;
    if owner != requester {
        cx.authorize(Operation::CreateTokens, Resource::User(owner))?;
    }
    let users = request.renewers.iter().all(|one| &*one.principal_type == USER);
    match users && owner.starts_with("User:") {
        true => Ok(()),
        false => Err(ErrorCode::InvalidPrincipalType),
    }
}

fn may_have_tokens(cx: &Context) -> Result<(), ErrorCode> {
    match cx.session.may_have_tokens() {
        true => Ok(()),
        false => Err(ErrorCode::DelegationTokenRequestNotAllowed),
    }
}

async fn make(
    cx: &Context,
    request: &CreateDelegationTokenRequest,
    owner: String,
    requester: String,
) -> Result<(String, DelegationToken), ErrorCode> {
    let now_ms = cx.broker.env.clock.now_ms();
    let lifetime_ms = match request.max_lifetime_ms {
        wanted @ 1.. => wanted.min(LIFETIME_MS),
        _ => LIFETIME_MS,
    };
    let renewer =
        |one: &CreatableRenewers| format!("{}:{}", one.principal_type, one.principal_name);
    let token = DelegationToken {
        owner,
        requester,
        renewers: request.renewers.iter().map(renewer).collect(),
        issued_ms: now_ms,
        renewable_until_ms: now_ms + lifetime_ms,
        expires_ms: now_ms + lifetime_ms.min(RENEWED_FOR_MS),
        // from the operating system's own source
        secret: Secret((0..4).flat_map(|_| Uuid::new_v4().into_bytes()).collect()),
    };
    let id = fresh_id(cx).to_string();
    let command = AccessCommand::CreateToken { id: id.clone(), token: token.clone() };
    carry_out(cx, command).await.map(|()| (id, token))
}

async fn carry_out(cx: &Context, command: AccessCommand) -> Result<(), ErrorCode> {
    let outcome = access::each(cx, command, 1).await.pop();
    outcome.unwrap_or(Ok(())).map_err(|refusal| refusal.code)
}

pub(crate) async fn renew(
    cx: Context,
    request: RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    let period_ms = match request.renew_period_ms {
        wanted @ 1.. => wanted.min(RENEWED_FOR_MS),
        _ => RENEWED_FOR_MS,
    };
    let (code, expiry_timestamp_ms) = told(&cx, end(&cx, &request.hmac, period_ms).await);
    RenewDelegationTokenResponse { error_code: code, expiry_timestamp_ms, ..Default::default() }
}

pub(crate) async fn expire(
    cx: Context,
    request: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    let period_ms = request.expiry_time_period_ms.max(-1);
    let (code, expiry_timestamp_ms) = told(&cx, end(&cx, &request.hmac, period_ms).await);
    ExpireDelegationTokenResponse { error_code: code, expiry_timestamp_ms, ..Default::default() }
}

fn told(cx: &Context, ended: Result<i64, ErrorCode>) -> (i16, i64) {
    ended.map_or_else(|code| (cx.code(code), NONE_MS), |expires_ms| (0, expires_ms))
}

/// Has a token end after this time; below zero: at once. Returns when that is.
async fn end(cx: &Context, secret: &[u8], period_ms: i64) -> Result<i64, ErrorCode> {
    may_have_tokens(cx)?;
    let now_ms = cx.broker.env.clock.now_ms();
    let (id, expires_ms) = {
        let image = cx.image();
        let mut all = image.delegation_tokens().iter();
        let found = all.find(|(_, token)| bool::from(token.secret.0.ct_eq(secret)));
        let (id, token) = found.ok_or(ErrorCode::DelegationTokenNotFound)?;
        if !token.is_in_the_hands_of(&cx.session.principal().to_string()) {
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
    let outcome = carry_out(cx, AccessCommand::ExpireToken { id, expires_ms, now_ms }).await;
    cx.audit(Operation::Alter, target, outcome.err().unwrap_or(ErrorCode::None));
    outcome.map(|()| expires_ms)
}

pub(crate) async fn describe(
    cx: Context,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    if let Err(code) = may_have_tokens(&cx) {
        return DescribeDelegationTokenResponse { error_code: cx.code(code), ..Default::default() };
    }
    let text = |owner: &DescribeDelegationTokenOwner| {
        format!("{}:{}", owner.principal_type, owner.principal_name)
    };
    let owners: Option<Vec<String>> =
        request.owners.map(|owners| owners.iter().map(text).collect());
    let caller = cx.session.principal().to_string();
    let (image, now_ms) = (cx.image(), cx.broker.env.clock.now_ms());
    let is_shown = |id: &str, token: &DelegationToken| {
        // As in Kafka, the filter matches requesters and renewers as well as owners.
        let matches = |principal: &String| token.is_in_the_hands_of(principal);
        owners.as_ref().is_none_or(|owners| owners.iter().any(matches))
            && (token.is_in_the_hands_of(&caller)
                || cx.may(Operation::Describe, Resource::DelegationToken(id))
                || cx.may(Operation::DescribeTokens, Resource::User(&token.owner)))
    };
    let living = image.delegation_tokens().iter().filter(|(_, token)| !token.has_expired(now_ms));
    let tokens = living.filter(|(id, token)| is_shown(id, token));
    let tokens = tokens.map(|(id, token)| described(&cx, id, token)).collect();
    DescribeDelegationTokenResponse { tokens, ..Default::default() }
}

fn described(cx: &Context, id: &str, token: &DelegationToken) -> DescribedDelegationToken {
    let (principal_type, principal_name) = parted(&token.owner);
    let requester = if cx.version >= REQUESTER_FROM { &*token.requester } else { "" };
    let (by_kind, by_name) = parted(requester);
    let renewer = |one: &String| {
        let (principal_type, principal_name) = parted(one);
        DescribedDelegationTokenRenewer { principal_type, principal_name }
    };
    DescribedDelegationToken {
        principal_type,
        principal_name,
        token_requester_principal_type: by_kind,
        token_requester_principal_name: by_name,
        issue_timestamp: token.issued_ms,
        expiry_timestamp: token.expires_ms,
        max_timestamp: token.renewable_until_ms,
        token_id: Str::from(id),
        hmac: token.secret.0.clone().into(),
        renewers: token.renewers.iter().map(renewer).collect(),
    }
}

/// `User:ann` as kind and name.
fn parted(principal: &str) -> (Str, Str) {
    let (kind, name) = principal.split_once(':').unwrap_or_default();
    (Str::from(kind), Str::from(name))
}
