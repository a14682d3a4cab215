//! The client side of SASL: PLAIN (RFC 4616), SCRAM (RFC 5802), OAUTHBEARER (RFC 7628) and
//! GSSAPI (RFC 4752).

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{Engine as _, BASE64_STANDARD as BASE64};
use bytes::Bytes;
use headrace_access::Hash;
use headrace_cluster::controller::links::LinkSasl;
use headrace_env::{BoxFuture, Threads};
use headrace_gssapi::Initiated;
use headrace_wire::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use headrace_wire::{ErrorCode, Str};

use super::connection::Connection;
use super::kerberos::{self, Kerberos};
use crate::error::error_code;

/// Kafka accepts 4,096 to 16,384. Fewer would make the password cheap to guess from the proof.
const SCRAM_ITERATIONS: RangeInclusive<u32> = 4096..=1_000_000;

/// Obtains an OAuth token, or returns why it cannot.
pub type TokenSource =
    Arc<dyn Fn(&LinkSasl) -> BoxFuture<'static, Result<String, String>> + Send + Sync>;

/// Logs in, and returns the session's lifetime if it is limited (KIP-368).
pub(super) async fn log_in(
    connection: &mut Connection,
    sasl: &LinkSasl,
    host: &str,
    tokens: &TokenSource,
    kerberos: &Kerberos,
    threads: &Threads,
) -> Result<Option<Duration>, String> {
    let handshake = SaslHandshakeRequest { mechanism: Str::from(&sasl.mechanism) };
    let response = connection.send(&handshake).await.map_err(|error| error.to_string())?;
    match error_code(response.error_code) {
        ErrorCode::None => {}
        ErrorCode::IllegalSaslState => return Err("the listener does not use SASL".to_owned()),
        _ => return Err(format!("the listener offers only {:.100?}", response.mechanisms)),
    }
    let mut exchange = Exchange { connection, lifetime_ms: 0 };
    match sasl.mechanism.as_str() {
        "PLAIN" => {
            drop(exchange.send(format!("\0{}\0{}", sasl.username.0, sasl.password.0)).await?)
        }
        "SCRAM-SHA-256" => scram(&mut exchange, sasl, Hash::Sha256, threads).await?,
        "SCRAM-SHA-512" => scram(&mut exchange, sasl, Hash::Sha512, threads).await?,
        "OAUTHBEARER" => {
            let (token, extensions) = (tokens(sasl).await?, extensions(sasl, '\x01'));
            let message = format!("n,,\x01auth=Bearer {token}{extensions}\x01\x01");
            if !exchange.send(message).await?.is_empty() {
                return Err("the broker rejected the OAuth token".to_owned());
            }
        }
        kerberos::MECHANISM => {
            let (initiated, token) = kerberos.start(sasl, host, threads).await?;
            if let Err(reason) = gssapi(&mut exchange, initiated, token, threads).await {
                kerberos.record_failure(host, &reason).await;
                return Err(reason);
            }
        }
        _ => return Err("this mechanism is not supported".to_owned()),
    }
    Ok(u64::try_from(exchange.lifetime_ms).ok().filter(|&ms| ms > 0).map(Duration::from_millis))
}

struct Exchange<'a> {
    connection: &'a mut Connection,
    lifetime_ms: i64,
}

impl Exchange<'_> {
    async fn send(&mut self, message: String) -> Result<String, String> {
        Ok(String::from_utf8_lossy(&self.send_bytes(message.into()).await?).into_owned())
    }

    async fn send_bytes(&mut self, message: Vec<u8>) -> Result<Bytes, String> {
        let request = SaslAuthenticateRequest { auth_bytes: Bytes::from(message) };
        let response = self.connection.send(&request).await.map_err(|error| error.to_string())?;
        if response.error_code != 0 {
            // The broker's message is left out, because it can quote the credentials.
            return Err("the broker rejected the credentials".to_owned());
        }
        self.lifetime_ms = response.session_lifetime_ms;
        Ok(response.auth_bytes)
    }
}

async fn gssapi(
    exchange: &mut Exchange<'_>,
    initiated: Initiated,
    token: Vec<u8>,
    threads: &Threads,
) -> Result<(), String> {
    let reply = exchange.send_bytes(token).await?;
    let verified = threads.spawn_blocking(move || initiated.verify(&reply)).await;
    let established = verified
        .map_err(|error| error.to_string())?
        .map_err(|error| format!("the broker did not prove its identity: {error}"))?;
    let offer = exchange.send_bytes(Vec::new()).await?;
    let choice = threads.spawn_blocking(move || established.select_layer(&offer)).await;
    let choice = choice.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    exchange.send_bytes(choice).await.map(drop)
}

fn extensions(sasl: &LinkSasl, separator: char) -> String {
    let pairs = sasl.extensions.iter();
    pairs.map(|(name, value)| format!("{separator}{name}={}", value.0)).collect()
}

async fn scram(
    exchange: &mut Exchange<'_>,
    sasl: &LinkSasl,
    hash: Hash,
    threads: &Threads,
) -> Result<(), String> {
    let nonce = uuid::Uuid::new_v4().simple().to_string();
    let name = sasl.username.0.replace('=', "=3D").replace(',', "=2C");
    let first = format!("n={name},r={nonce}{}", extensions(sasl, ','));
    let challenge = exchange.send(format!("n,,{first}")).await?;
    let field = |key: &str| challenge.split(',').find_map(|field| field.strip_prefix(key));
    let full_nonce = field("r=").filter(|full| full.starts_with(&nonce));
    let salt = field("s=").and_then(|salt| BASE64.decode(salt).ok());
    let iterations = field("i=").and_then(|count| count.parse().ok());
    let iterations = iterations.filter(|count| SCRAM_ITERATIONS.contains(count));
    let (Some(full_nonce), Some(salt), Some(iterations)) = (full_nonce, salt, iterations) else {
        return Err("the broker's SCRAM challenge is malformed or insecure".to_owned());
    };
    let password = sasl.password.0.clone();
    let derive = move || hash.salted_password(password.as_bytes(), &salt, iterations);
    let salted = threads.spawn_blocking(derive).await.map_err(|error| error.to_string())?;
    let last = format!("c=biws,r={full_nonce}");
    let transcript = format!("{first},{challenge},{last}");
    let signature = hash.hmac(&hash.stored_key(&salted), transcript.as_bytes());
    let client_key = hash.hmac(&salted, b"Client Key");
    let proof: Vec<u8> = client_key.iter().zip(signature).map(|(a, b)| a ^ b).collect();
    let verifier = exchange.send(format!("{last},p={}", BASE64.encode(proof))).await?;
    let expected = BASE64.encode(hash.hmac(&hash.server_key(&salted), transcript.as_bytes()));
    match verifier.split(',').next() == Some(&format!("v={expected}")) {
        true => Ok(()),
        false => Err("the broker did not prove that it knows the password".to_owned()),
    }
}
