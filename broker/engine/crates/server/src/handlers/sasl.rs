//! SaslHandshake and SaslAuthenticate, which carry a login's messages.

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
use crate::context::{Broker, Context, Refusal};
use crate::login::{Step, MIN_FAILURE_DELAY};
use crate::net::{Reply, Share};
use crate::session::Session;

const DISCONNECTED: &str = "the connection was closed during its login";

pub(crate) async fn sasl_handshake(cx: Context, request: SaslHandshakeRequest) -> Reply {
    let Some(login) = &cx.session.login else {
        let error_code = cx.code(ErrorCode::IllegalSaslState);
        let response = SaslHandshakeResponse { error_code, mechanisms: Vec::new() };
        return cx.reply(&response, Share::default());
    };
    let chosen = login.choose(&request.mechanism, cx.version == 0);
    let code = if chosen { ErrorCode::None } else { ErrorCode::UnsupportedSaslMechanism };
    let response = SaslHandshakeResponse {
        error_code: cx.code(code),
        mechanisms: login.mechanisms().iter().map(|one| Str::from(one.name())).collect(),
    };
    let reply = cx.reply(&response, Share::default());
    match chosen {
        true => reply,
        false => reply.and_end(),
    }
}

pub(crate) async fn sasl_authenticate(cx: Context, request: SaslAuthenticateRequest) -> Reply {
    let refuse = |refusal: Refusal| SaslAuthenticateResponse {
        error_code: cx.code(refusal.code),
        error_message: refusal.text(),
        ..Default::default()
    };
    let step = match step(&cx.broker, &cx.session, request.auth_bytes).await {
        Ok(step) => step,
        Err(reason) => return Reply::Close(reason),
    };
    let (response, goes_on) = match step {
        Some(Step::Answer(answer)) => {
            let auth_bytes = answer.into();
            (SaslAuthenticateResponse { auth_bytes, ..Default::default() }, true)
        }
        Some(Step::Done { last, known }) => {
            let (auth_bytes, left) = (last.into(), lasts(&cx.broker, known.left));
            let session_lifetime_ms = cx.session.login.as_ref().map_or(0, |one| one.lasts(left));
            let response =
                SaslAuthenticateResponse { auth_bytes, session_lifetime_ms, ..Default::default() };
            (response, true)
        }
        Some(Step::Refused(refused)) => {
            let code = ErrorCode::SaslAuthenticationFailed;
            (refuse(Refusal::new(code, refused.text)), false)
        }
        None => {
            let why = match cx.session.login {
                Some(_) => "a mechanism must be chosen first, with SaslHandshake",
                None => "this listener takes no logins",
            };
            (refuse(Refusal::new(ErrorCode::IllegalSaslState, why)), cx.session.login.is_none())
        }
    };
    let reply = cx.reply(&response, Share::default());
    match goes_on {
        true => reply,
        false => reply.and_end(),
    }
}

/// A message without a request around it, as clients send them after SaslHandshake v0.
pub(crate) async fn bare_message(
    broker: Arc<Broker>,
    session: Arc<Session>,
    message: Bytes,
) -> Reply {
    let step = match step(&broker, &session, message).await {
        Ok(step) => step,
        Err(reason) => return Reply::Close(reason),
    };
    if let (Some(Step::Done { known, .. }), Some(login)) = (&step, &session.login) {
        login.lasts(lasts(&broker, known.left));
    }
    match step {
        Some(Step::Answer(answer) | Step::Done { last: answer, .. }) => {
            let length = u32::try_from(answer.len()).unwrap_or(u32::MAX).to_be_bytes();
            Reply::Send(vec![Bytes::copy_from_slice(&length), answer.into()], Share::default())
        }
        Some(Step::Refused(refused)) => Reply::Close(refused.why),
        None => Reply::Close("no login is under way".to_owned()),
    }
}

/// How long a login counts: as long as its token, or as the node says.
fn lasts(broker: &Broker, left: Option<Duration>) -> Option<Duration> {
    let most = broker.config.connections_max_reauth_ms;
    let most = (most > 0).then(|| Duration::from_millis(most));
    left.into_iter().chain(most).min()
}

/// One step of the login, off the threads that serve sockets: passwords are dear to check.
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
    if let Some(user) = session.login.as_ref().and_then(|login| login.guesses_for(&message)) {
        let admitted = while_connected(session, broker.login_throttle.admit(host, &user)).await;
        let admitted = admitted.ok_or(DISCONNECTED)?;
        attempt = Some(admitted.map_err(|error| error.to_string())?);
    }
    let (at, on) = (Arc::clone(broker), Arc::clone(session));
    let take = move || {
        // Derive no key for a client that disconnected while it waited for a thread.
        let connected = !*on.peer.closing.borrow();
        connected.then(|| on.login.as_ref()?.message(&message, &at))
    };
    let step = broker.disk.run(host, take).await;
    let step = step.ok_or(DISCONNECTED)?;
    let step = step.map(|step| match step {
        Step::Done { known, .. } if !session.logged_in(&known.user, &known.groups) => {
            Step::Refused(crate::login::Refused {
                text: "Cannot change principals during re-authentication".to_owned(),
                why: format!("{} logged in again as {:?}", session.principal(), known.user),
                user: known.user,
            })
        }
        step => step,
    });
    match &step {
        Some(Step::Done { known, .. }) => {
            if let Some(attempt) = attempt {
                attempt.succeeded();
            }
            let who = Actor { name: &known.user, host, door: &session.peer.listener };
            broker.access.audit.login(who, None);
        }
        Some(Step::Refused(refused)) => {
            let who = Actor { name: &refused.user, host, door: &session.peer.listener };
            broker.refuse_login(who, &refused.why);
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
