//! SaslHandshake and SaslAuthenticate.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headrace_wire::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use headrace_wire::{ErrorCode, Str};
use tokio::time::Instant;

use crate::audit::Actor;
use crate::context::{ApiError, Broker, RequestContext};
use crate::login::{Step, MIN_FAILURE_DELAY};
use crate::net::{Reply, Share};
use crate::session::Session;

const DISCONNECTED: &str = "connection closed during authentication";

pub(crate) async fn sasl_handshake(cx: RequestContext, request: SaslHandshakeRequest) -> Reply {
    let Some(sasl) = &cx.session.login else {
        let error_code = cx.code(ErrorCode::IllegalSaslState);
        let response = SaslHandshakeResponse { error_code, mechanisms: Vec::new() };
        return cx.reply(&response, Share::default());
    };
    let chosen = sasl.choose(&request.mechanism, cx.version == 0);
    let code = if chosen { ErrorCode::None } else { ErrorCode::UnsupportedSaslMechanism };
    let response = SaslHandshakeResponse {
        error_code: cx.code(code),
        mechanisms: sasl.mechanisms().iter().map(|mechanism| Str::from(mechanism.name())).collect(),
    };
    let reply = cx.reply(&response, Share::default());
    match chosen {
        true => reply,
        false => reply.and_end(),
    }
}

pub(crate) async fn sasl_authenticate(
    cx: RequestContext,
    request: SaslAuthenticateRequest,
) -> Reply {
    let error_response = |error: ApiError| SaslAuthenticateResponse {
        error_code: cx.code(error.code),
        error_message: error.text(),
        ..Default::default()
    };
    let step = match step(&cx.broker, &cx.session, request.auth_bytes).await {
        Ok(step) => step,
        Err(reason) => return Reply::Close(reason),
    };
    let (response, keep_open) = match step {
        Some(Step::Answer(payload)) => {
            let auth_bytes = payload.into();
            (SaslAuthenticateResponse { auth_bytes, ..Default::default() }, true)
        }
        Some(Step::Done { last, known: identity }) => {
            let (auth_bytes, lifetime) = (last.into(), session_lifetime(&cx.broker, identity.left));
            let session_lifetime_ms =
                cx.session.login.as_ref().map_or(0, |auth| auth.lasts(lifetime));
            let response =
                SaslAuthenticateResponse { auth_bytes, session_lifetime_ms, ..Default::default() };
            (response, true)
        }
        Some(Step::Refused(failure)) => {
            let code = ErrorCode::SaslAuthenticationFailed;
            (error_response(ApiError::new(code, failure.text)), false)
        }
        None => {
            let reason = match cx.session.login {
                Some(_) => "select a mechanism with SaslHandshake first",
                None => "SASL is not enabled on this listener",
            };
            (
                error_response(ApiError::new(ErrorCode::IllegalSaslState, reason)),
                cx.session.login.is_none(),
            )
        }
    };
    let reply = cx.reply(&response, Share::default());
    match keep_open {
        true => reply,
        false => reply.and_end(),
    }
}

/// Handles a raw SASL message, which clients send without a request header after SaslHandshake v0.
pub(crate) async fn bare_message(
    broker: Arc<Broker>,
    session: Arc<Session>,
    message: Bytes,
) -> Reply {
    let step = match step(&broker, &session, message).await {
        Ok(step) => step,
        Err(reason) => return Reply::Close(reason),
    };
    if let (Some(Step::Done { known: identity, .. }), Some(sasl)) = (&step, &session.login) {
        sasl.lasts(session_lifetime(&broker, identity.left));
    }
    match step {
        Some(Step::Answer(payload) | Step::Done { last: payload, .. }) => {
            let length = u32::try_from(payload.len()).unwrap_or(u32::MAX).to_be_bytes();
            Reply::Send(vec![Bytes::copy_from_slice(&length), payload.into()], Share::default())
        }
        Some(Step::Refused(failure)) => Reply::Close(failure.why),
        None => Reply::Close("no authentication in progress".to_owned()),
    }
}

/// Returns the shorter of the credential's remaining lifetime and the re-authentication interval.
fn session_lifetime(broker: &Broker, lifetime: Option<Duration>) -> Option<Duration> {
    let max_lifetime = broker.config.connections_max_reauth_ms;
    let max_lifetime = (max_lifetime > 0).then(|| Duration::from_millis(max_lifetime));
    lifetime.into_iter().chain(max_lifetime).min()
}

/// Runs one authentication step off the network threads, since password checks are expensive.
///
/// # Errors
/// The password was not checked. The connection is then closed without a response: clients retry
/// after that, whereas they treat an authentication error as fatal.
async fn step(
    broker: &Arc<Broker>,
    session: &Arc<Session>,
    message: Bytes,
) -> Result<Option<Step>, String> {
    let (host, start) = (session.peer.address.ip(), Instant::now());
    let mut attempt = None;
    if let Some(user) = session.login.as_ref().and_then(|sasl| sasl.guesses_for(&message)) {
        let admitted = while_connected(session, broker.login_throttle.admit(host, &user)).await;
        let admitted = admitted.ok_or(DISCONNECTED)?;
        attempt = Some(admitted.map_err(|error| error.to_string())?);
    }
    let (task_broker, task_session) = (Arc::clone(broker), Arc::clone(session));
    let evaluate = move || {
        // Derive no key for a client that disconnected while it waited for a thread.
        let connected = !*task_session.peer.closing.borrow();
        connected.then(|| task_session.login.as_ref()?.message(&message, &task_broker))
    };
    let step = broker.disk.run(host, evaluate).await;
    let step = step.ok_or(DISCONNECTED)?;
    let step = step.map(|step| match step {
        Step::Done { known: identity, .. }
            if !session.logged_in(&identity.user, &identity.groups) =>
        {
            Step::Refused(crate::login::Refused {
                text: "Cannot change principals during re-authentication".to_owned(),
                why: format!("{} re-authenticated as {:?}", session.principal(), identity.user),
                user: identity.user,
            })
        }
        step => step,
    });
    match &step {
        Some(Step::Done { known: identity, .. }) => {
            if let Some(attempt) = attempt {
                attempt.succeeded();
            }
            let actor = Actor { name: &identity.user, host, door: &session.peer.listener };
            broker.access.audit.login(actor, None);
        }
        Some(Step::Refused(failure)) => {
            let actor = Actor { name: &failure.user, host, door: &session.peer.listener };
            broker.refuse_login(actor, &failure.why);
            let delay = attempt.map_or(MIN_FAILURE_DELAY, |attempt| attempt.failed());
            while_connected(session, tokio::time::sleep_until(start + delay)).await;
        }
        _ => {}
    }
    Ok(step)
}

/// Runs `wait` until it completes or the connection closes.
async fn while_connected<T>(session: &Session, wait: impl Future<Output = T>) -> Option<T> {
    let mut closing = session.peer.closing.clone();
    tokio::select! {
        biased;
        output = wait => Some(output),
        _ = closing.wait_for(|closing| *closing) => None,
    }
}
