//! Logins (SASL): what a connection may ask before it is known whose it is.
//!
//! [`Login`] is the state of one connection; [`handlers::sasl`](crate::handlers) carries its
//! messages, [`Users`] knows the passwords.

mod decoys;
mod gate;
mod hash;
mod scram;
mod throttle;
mod tokens;
mod users;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use headrace_cluster::controller::access::{ScramCredential, Secret};
use headrace_cluster::image::Image;
use headrace_env::Random;
use headrace_wire::ApiKey;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;

pub(crate) use decoys::ensure_decoy_key;
pub use gate::Gate;
pub(crate) use gate::HttpLogins;
pub(crate) use hash::Hash;
pub use throttle::TooManyLogins;
pub(crate) use throttle::{LoginThrottle, MIN_FAILURE_DELAY};
pub use tokens::TokenConfig;
pub(crate) use tokens::Tokens;
pub(crate) use users::Users;

use crate::context::Broker;
use crate::session::Principal;
use scram::{Challenge, Hello, Malformed};
use users::ITERATIONS;

/// A way to log in, by its name in SaslHandshake.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq)]
pub enum Mechanism {
    /// RFC 7677: the password never leaves the client.
    #[serde(rename = "SCRAM-SHA-256")]
    ScramSha256,
    /// The same with longer hashes.
    #[serde(rename = "SCRAM-SHA-512")]
    ScramSha512,
    /// RFC 4616: the password as it is, for encrypted connections.
    #[serde(rename = "PLAIN")]
    Plain,
    /// RFC 7628: a token of an identity provider.
    #[serde(rename = "OAUTHBEARER")]
    OAuthBearer,
}

/// What a client hears whose token does not count.
const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

impl Mechanism {
    /// Its name in Kafka's messages.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::ScramSha256 => "SCRAM-SHA-256",
            Mechanism::ScramSha512 => "SCRAM-SHA-512",
            Mechanism::Plain => "PLAIN",
            Mechanism::OAuthBearer => "OAUTHBEARER",
        }
    }
}

/// SCRAM's mechanisms, with their numbers in Kafka's messages.
pub const SCRAM_MECHANISMS: [(&str, i8); 2] =
    [("SCRAM-SHA-256", Hash::Sha256 as i8), ("SCRAM-SHA-512", Hash::Sha512 as i8)];

/// What is stored of a password: with it nobody can log in.
pub fn credential(password: &str, mechanism: i8, random: &dyn Random) -> ScramCredential {
    let hash = Hash::of(mechanism).unwrap_or(Hash::Sha256);
    let salt: Vec<u8> = (0..3).flat_map(|_| random.next_u64().to_be_bytes()).collect();
    let salted = hash.salted(password.as_bytes(), &salt, ITERATIONS.unsigned_abs());
    ScramCredential {
        iterations: ITERATIONS,
        salt: Secret(salt),
        stored_key: Secret(hash.stored_key(&salted)),
        server_key: Secret(hash.server_key(&salted)),
        superseded: false,
    }
}

/// Whether this is the password that `stored` was made of.
pub fn fits(password: &str, mechanism: i8, stored: &ScramCredential) -> bool {
    let Some(hash) = Hash::of(mechanism) else { return false };
    let iterations = u32::try_from(stored.iterations).unwrap_or(1);
    let salted = hash.salted(password.as_bytes(), &stored.salt.0, iterations);
    hash.stored_key(&salted).ct_eq(&stored.stored_key.0).into()
}

/// The login of one connection.
pub(crate) struct Login {
    /// Those that the listener offers.
    mechanisms: Vec<Mechanism>,
    state: Mutex<State>,
    opened: Instant,
    /// When it counts no longer (KIP-368): milliseconds since it was opened.
    ends: AtomicU64,
    /// The version of the metadata in which its user was last seen.
    seen: AtomicU64,
}

#[derive(Default)]
struct State {
    chosen: Option<Mechanism>,
    /// Messages come without the frame of SaslAuthenticate: SaslHandshake was of version 0.
    bare: bool,
    /// The exchange is under way.
    exchange: Option<Exchange>,
    /// The delegation token by which its user has logged in, if it is one.
    token: Option<String>,
}

enum Exchange {
    /// The client's first message is due.
    Begun(Mechanism),
    /// Its proof is.
    Asked { name: String, token: Option<TokenOwner>, challenge: Box<Challenge> },
    /// Its token does not count: it has heard so, and says that it has.
    Denied(Refused),
}

/// Whom a delegation token logs in.
struct TokenOwner {
    user: String,
    /// How long it counts still.
    left: Duration,
}

/// Whose the connection is.
#[derive(Debug, Default)]
pub(crate) struct Known {
    pub user: String,
    /// What its token says of it: `Group:sales`.
    pub groups: Vec<String>,
    /// For how long; `None`: for good.
    pub left: Option<Duration>,
}

/// What comes of a message.
#[derive(Debug)]
pub(crate) enum Step {
    /// Say this, and listen on.
    Answer(Vec<u8>),
    /// Say this: the login is done.
    Done { known: Known, last: Vec<u8> },
    /// Say this, and close.
    Refused(Refused),
}

/// Why nobody was logged in. Which of name and password was wrong is nobody's business.
#[derive(Debug)]
pub(crate) struct Refused {
    /// Who it wanted to be, as far as that is known.
    pub user: String,
    /// For the client.
    pub text: String,
    /// For the log.
    pub why: String,
}

impl Login {
    pub fn new(mechanisms: &[Mechanism]) -> Self {
        Login {
            mechanisms: mechanisms.to_owned(),
            state: Mutex::default(),
            opened: Instant::now(),
            ends: AtomicU64::new(u64::MAX),
            seen: AtomicU64::new(0),
        }
    }

    /// From now on it counts for so long; returns the same in milliseconds.
    pub fn lasts(&self, left: Option<Duration>) -> i64 {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let ends = left.map_or(u64::MAX, |left| millis(self.opened.elapsed() + left));
        self.ends.store(ends, Ordering::Relaxed);
        left.map_or(0, |left| i64::try_from(left.as_millis()).unwrap_or(i64::MAX))
    }

    /// Whether a delegation token was enough.
    pub fn is_by_token(&self) -> bool {
        self.state().token.is_some()
    }

    fn is_over(&self) -> bool {
        let ends = self.ends.load(Ordering::Relaxed);
        ends != u64::MAX && u128::from(ends) <= self.opened.elapsed().as_millis()
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn mechanisms(&self) -> &[Mechanism] {
        &self.mechanisms
    }

    /// Whether the next frame is a bare message instead of a request.
    pub fn is_bare(&self) -> bool {
        let state = self.state();
        state.bare && state.exchange.is_some()
    }

    /// Whether a request may be answered; `user` is whose the connection is.
    ///
    /// # Errors
    /// Why the connection ends.
    pub fn admits(&self, api: ApiKey, user: Option<&str>, image: &Image) -> Result<(), String> {
        let Some(user) = user else {
            return match api {
                ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => Ok(()),
                _ => Err(format!("{api} before a login: has the client settings for SASL?")),
            };
        };
        if self.is_over() && !matches!(api, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) {
            return Err(format!("the login of {user} has run out"));
        }
        if self.seen.load(Ordering::Relaxed) != image.version() {
            let state = self.state();
            if let Some(id) = &state.token {
                if !image.delegation_tokens().contains_key(id) {
                    return Err(format!("the delegation token of {user} was taken back"));
                }
            } else if state.chosen != Some(Mechanism::OAuthBearer) && !users::is_known(image, user)
            {
                return Err(format!("the user {user} was removed"));
            }
            drop(state);
            self.seen.store(image.version(), Ordering::Relaxed);
        }
        Ok(())
    }

    /// Whose password the next message proves, if it is one that does.
    pub fn guesses_for(&self, message: &[u8]) -> Option<String> {
        match &self.state().exchange {
            Some(Exchange::Asked { name, .. }) => Some(name.clone()),
            Some(Exchange::Begun(Mechanism::Plain)) => {
                let user = message.split(|&byte| byte == 0).nth(1)?;
                Some(String::from_utf8_lossy(user).into_owned())
            }
            _ => None,
        }
    }

    /// SaslHandshake: the client has chosen a mechanism. False: the listener does not offer it.
    pub fn choose(&self, name: &str, bare: bool) -> bool {
        let Some(&found) = self.mechanisms.iter().find(|one| one.name() == name) else {
            return false;
        };
        let mut state = self.state();
        // who logs in again does it the same way (KIP-368)
        if *state.chosen.get_or_insert(found) != found {
            return false;
        }
        (state.bare, state.exchange) = (bare, Some(Exchange::Begun(found)));
        true
    }

    /// The client's next message; `None` if it has chosen no mechanism before. May take
    /// milliseconds of the processor.
    pub fn message(&self, message: &[u8], broker: &Broker) -> Option<Step> {
        let (users, image, env) = (&broker.users, &broker.node.image(), &broker.env);
        let exchange = self.state().exchange.take()?;
        let (next, step) = match exchange {
            Exchange::Begun(Mechanism::Plain) => (None, plain(message, users, image)),
            Exchange::Begun(Mechanism::OAuthBearer) => match bearer(message, broker) {
                Ok(done) => (None, done),
                Err(why) => {
                    let why = format!("OAUTHBEARER: {why}");
                    let (user, text) = (String::new(), INVALID_TOKEN.to_owned());
                    let denied = Refused { user, text, why };
                    (Some(Exchange::Denied(denied)), Step::Answer(INVALID_TOKEN.into()))
                }
            },
            Exchange::Denied(refused) => (None, Step::Refused(refused)),
            Exchange::Begun(mechanism) => {
                let hash = match mechanism {
                    Mechanism::ScramSha512 => Hash::Sha512,
                    _ => Hash::Sha256,
                };
                match Hello::read(message) {
                    Ok(hello) => {
                        let (token, credential) = match hello.is_token {
                            true => by_token(image, &hello.user, hash, env.clock.now_ms()),
                            false => (None, users.credential(image, &hello.user, hash)),
                        };
                        let random = [env.random.next_u64(), env.random.next_u64()];
                        let random = format!("{:016x}{:016x}", random[0], random[1]);
                        let (challenge, asked) = Challenge::new(hash, &hello, credential, &random);
                        let challenge = Box::new(challenge);
                        let next = Exchange::Asked { name: hello.user, token, challenge };
                        (Some(next), Step::Answer(asked))
                    }
                    Err(Malformed(why)) => (None, refuse(mechanism, "?", why)),
                }
            }
            Exchange::Asked { name, token, challenge } => {
                let mechanism = self.state().chosen.unwrap_or(Mechanism::ScramSha256);
                let step = match challenge.answer(message) {
                    Ok(Some(last)) => {
                        self.state().token = token.is_some().then(|| name.clone());
                        let known = match token {
                            Some(TokenOwner { user, left }) => {
                                Known { user, left: Some(left), ..Known::default() }
                            }
                            None => Known { user: name, ..Known::default() },
                        };
                        Step::Done { known, last }
                    }
                    Ok(None) => refuse(mechanism, &name, "unknown user or wrong password"),
                    Err(Malformed(why)) => refuse(mechanism, &name, why),
                };
                (None, step)
            }
        };
        self.state().exchange = next;
        Some(step)
    }
}

fn refuse(mechanism: Mechanism, user: &str, why: &str) -> Step {
    let name = mechanism.name();
    Step::Refused(Refused {
        user: user.to_owned(),
        text: format!(
            "Authentication failed during authentication due to invalid credentials \
             with SASL mechanism {name}"
        ),
        why: format!("{name} as {user:?}: {why}"),
    })
}

/// Whom a delegation token logs in, and what proves that a client has it.
fn by_token(
    image: &Image,
    id: &str,
    hash: Hash,
    now_ms: i64,
) -> (Option<TokenOwner>, ScramCredential) {
    let token = image.delegation_tokens().get(id).filter(|token| !token.has_expired(now_ms));
    let owner = token.map(|token| TokenOwner {
        user: token.owner.strip_prefix("User:").unwrap_or(&token.owner).to_owned(),
        left: Duration::from_millis(token.expires_ms.abs_diff(now_ms)),
    });
    (owner, Users::token_credential(image, id, token, hash))
}

/// Validates an identity provider's token.
///
/// Accounts at a provider can often choose their names, so a token may not claim the name of a
/// superuser who has a password here, nor that of unauthenticated clients.
///
/// # Errors
/// The reason, for the log.
fn check_token(broker: &Broker, token: &str) -> Result<tokens::Bearer, String> {
    let bearer = broker.tokens.check(token)?;
    let principal = Principal::user(&bearer.user);
    let is_local_superuser = users::is_known(&broker.node.image(), &bearer.user)
        && broker.access.rules().is_superuser(&principal.to_string());
    if is_local_superuser || principal == Principal::anonymous() {
        return Err(format!("{principal} is reserved for local logins"));
    }
    Ok(bearer)
}

/// Whom a token speaks of.
///
/// # Errors
/// Why it does not count, for the log.
fn bearer(message: &[u8], broker: &Broker) -> Result<Step, String> {
    let (acts_as, token) =
        tokens::token_of(message).ok_or("the message is none of OAUTHBEARER's")?;
    let found = check_token(broker, token)?;
    if !acts_as.is_empty() && acts_as != found.user {
        return Err(format!("{:?} asks to be {acts_as:?}", found.user));
    }
    let tokens::Bearer { user, groups, left } = found;
    Ok(Step::Done { known: Known { user, groups, left: Some(left) }, last: Vec::new() })
}

/// RFC 4616: who to act as (nobody else than the user here), the user, the password.
fn plain(message: &[u8], users: &Users, image: &Image) -> Step {
    let refuse = |user: &str, why: &str| {
        Step::Refused(Refused {
            user: user.to_owned(),
            text: "Authentication failed: Invalid username or password".to_owned(),
            why: format!("PLAIN as {user:?}: {why}"),
        })
    };
    let text = std::str::from_utf8(message).unwrap_or_default();
    let parts: Vec<&str> = text.split('\0').collect();
    let &[acts_as, user, password] = parts.as_slice() else {
        return refuse("?", "the message is none of PLAIN's");
    };
    if !acts_as.is_empty() && acts_as != user {
        return refuse(user, "it asks to be somebody else than its user");
    }
    match users.has_password(image, user, password) {
        // empty, not missing: some clients wait for an answer
        true => {
            let known = Known { user: user.to_owned(), ..Known::default() };
            Step::Done { known, last: Vec::new() }
        }
        false => refuse(user, "unknown user or wrong password"),
    }
}
