//! OAUTHBEARER (RFC 7628): validates JWTs signed by an identity provider.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use arc_swap::ArcSwap;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, JwkSet};
use jsonwebtoken::{decode, decode_header, Algorithm, DecodingKey, Validation};
use serde::{Deserialize, Serialize};

/// The requirements for an accepted token.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct TokenConfig {
    /// The required `iss` claim.
    pub issuer: String,
    /// The `aud` claim must contain one of these.
    pub audience: Vec<String>,
    /// The claim that holds the user name.
    pub user_claim: String,
    /// The claim that holds the user's groups.
    pub groups_claim: Option<String>,
    pub clock_skew_s: u64,
}

pub(crate) struct TokenValidator {
    config: Option<TokenConfig>,
    keys: ArcSwap<JwkSet>,
    /// Set when a token refers to an unknown key.
    lacks_key: AtomicBool,
}

/// The identity in a valid token.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Bearer {
    pub user: String,
    /// As ACL principals, for example `Group:sales`.
    pub groups: Vec<String>,
    /// Time until the token expires.
    pub lifetime: Duration,
}

impl TokenValidator {
    pub fn new(config: Option<TokenConfig>) -> Self {
        let keys = ArcSwap::from_pointee(JwkSet { keys: Vec::new() });
        TokenValidator { config, keys, lacks_key: AtomicBool::new(false) }
    }

    /// Replaces the provider's keys.
    ///
    /// # Errors
    /// Fails, keeping the old keys, if the set has no usable key.
    pub fn set_keys(&self, published: &serde_json::Value) -> Result<(), String> {
        // Skip unsupported key types instead of rejecting the whole set.
        let parse = |key: &serde_json::Value| serde_json::from_value::<Jwk>(key.clone()).ok();
        let entries = published["keys"].as_array().into_iter().flatten();
        let keys: Vec<Jwk> =
            entries.filter_map(parse).filter(|key| !algorithms(key).is_empty()).collect();
        if keys.is_empty() {
            return Err("the key set contains no usable signing key".to_owned());
        }
        self.keys.store(JwkSet { keys }.into());
        self.lacks_key.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Returns whether the keys should be refreshed.
    pub fn lacks_key(&self) -> bool {
        self.lacks_key.load(Ordering::Relaxed)
    }

    /// Validates a token and returns its identity.
    ///
    /// # Errors
    /// Returns the reason for rejection, for the log.
    pub fn check(&self, token: &str) -> Result<Bearer, String> {
        let config =
            self.config.as_ref().ok_or("token authentication is not configured on this node")?;
        let header = decode_header(token).map_err(|error| error.to_string())?;
        let keys = self.keys.load();
        let key = match &header.kid {
            Some(id) => keys.find(id),
            None => Some(&keys.keys).filter(|keys| keys.len() == 1).and_then(|keys| keys.first()),
        };
        let Some(key) = key else {
            self.lacks_key.store(true, Ordering::Relaxed);
            return Err(
                "the token is signed with a key that the provider has not published".to_owned()
            );
        };
        // The key determines the allowed algorithms; the token's header is not trusted.
        let mut validation = Validation::new(header.alg);
        validation.algorithms = algorithms(key);
        validation.leeway = config.clock_skew_s;
        validation.validate_nbf = true;
        validation.set_issuer(&[&config.issuer]);
        validation.set_audience(&config.audience);
        validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        let verifying = DecodingKey::from_jwk(key).map_err(|error| error.to_string())?;
        let claims = decode::<serde_json::Value>(token, &verifying, &validation);
        let claims = claims.map_err(|error| error.to_string())?.claims;
        let user = claims[&config.user_claim].as_str().unwrap_or_default();
        if user.is_empty() {
            return Err(format!("the token's claim {:?} is missing or empty", config.user_claim));
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let groups =
            config.groups_claim.as_ref().map_or(Vec::new(), |claim| groups(&claims[claim]));
        let expiry = Duration::from_secs_f64(claims["exp"].as_f64().unwrap_or_default().max(0.0));
        let lifetime = (expiry + Duration::from_secs(config.clock_skew_s)).saturating_sub(now);
        Ok(Bearer { user: user.to_owned(), groups, lifetime })
    }
}

/// Accepts a list of names or a single name.
fn groups(claim: &serde_json::Value) -> Vec<String> {
    let list = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
    let names = list.iter().filter_map(serde_json::Value::as_str).filter(|name| !name.is_empty());
    names.map(|name| format!("Group:{name}")).collect()
}

/// Returns a key's allowed algorithms. Symmetric keys have none, since any verifier could sign.
fn algorithms(key: &Jwk) -> Vec<Algorithm> {
    let possible: &[Algorithm] = match &key.algorithm {
        AlgorithmParameters::RSA(_) => &[
            Algorithm::RS256,
            Algorithm::RS384,
            Algorithm::RS512,
            Algorithm::PS256,
            Algorithm::PS384,
            Algorithm::PS512,
        ],
        AlgorithmParameters::EllipticCurve(key) => match key.curve {
            EllipticCurve::P256 => &[Algorithm::ES256],
            EllipticCurve::P384 => &[Algorithm::ES384],
            _ => &[],
        },
        AlgorithmParameters::OctetKeyPair(_) => &[Algorithm::EdDSA],
        AlgorithmParameters::OctetKey(_) => &[],
    };
    let declared = key.common.key_algorithm.map(|name| name.to_string());
    let is_declared = |algorithm: &&Algorithm| {
        declared.as_ref().is_none_or(|name| *name == format!("{algorithm:?}"))
    };
    possible.iter().filter(is_declared).copied().collect()
}

/// Parses `n,a=USER,^Aauth=Bearer TOKEN^A…^A^A` into the authorization ID and the token.
pub(super) fn parse_initial_response(message: &[u8]) -> Option<(&str, &str)> {
    let text = std::str::from_utf8(message).ok()?;
    let (header, rest) = text.split_once('\u{1}')?;
    let authzid = header.strip_prefix("n,")?.strip_suffix(',')?;
    let authzid = authzid.strip_prefix("a=").unwrap_or(authzid);
    let pairs = rest.strip_suffix("\u{1}\u{1}")?;
    let auth = pairs.split('\u{1}').find_map(|pair| pair.strip_prefix("auth="))?;
    let (scheme, token) = auth.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some((authzid, token.trim()))
}

#[cfg(test)]
mod tests {
    use jsonwebtoken::{encode, EncodingKey, Header};
    use serde_json::json;

    use super::*;

    /// An identity provider with one signing key.
    struct Provider {
        key: EncodingKey,
        published: serde_json::Value,
    }

    impl Provider {
        fn new(id: &str) -> Self {
            let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256);
            let pair = pair.expect("a key on P-256");
            let key = EncodingKey::from_ec_der(&pair.serialize_der());
            let mut public =
                Jwk::from_encoding_key(&key, Algorithm::ES256).expect("its public half");
            public.common.key_id = Some(id.to_owned());
            let others = [json!({"kty": "new"}), json!({"kty": "oct", "k": "c2VjcmV0"})];
            let published = json!({"keys": [others[0], others[1], public]});
            Provider { key, published }
        }

        fn token(&self, id: &str, changes: serde_json::Value) -> String {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_secs();
            let mut claims = json!({
                "iss": "https://idp", "aud": ["kafka", "other"], "sub": "ann", "exp": now + 600,
            });
            for (name, value) in changes.as_object().into_iter().flatten() {
                claims[name] = value.clone();
            }
            let header = Header { kid: Some(id.to_owned()), ..Header::new(Algorithm::ES256) };
            encode(&header, &claims, &self.key).expect("a token")
        }
    }

    fn tokens() -> TokenValidator {
        TokenValidator::new(Some(TokenConfig {
            issuer: "https://idp".to_owned(),
            audience: vec!["kafka".to_owned()],
            user_claim: "sub".to_owned(),
            groups_claim: Some("groups".to_owned()),
            clock_skew_s: 30,
        }))
    }

    #[test]
    fn only_valid_provider_tokens_are_accepted() {
        let (tokens, provider) = (tokens(), Provider::new("a"));
        let token = provider.token("a", json!({}));
        assert!(tokens.check(&token).expect_err("no key yet").contains("not published"));
        assert!(tokens.lacks_key());
        tokens.set_keys(&provider.published).expect("one usable key");
        assert!(!tokens.lacks_key());
        let bearer = tokens.check(&token).expect("valid token");
        assert_eq!(bearer.user, "ann");
        assert!((600..=630).contains(&bearer.lifetime.as_secs()), "{:?}", bearer.lifetime);
        for wrong in [
            json!({"iss": "https://other"}),
            json!({"aud": "other"}),
            json!({"exp": 1_000_000}),
            json!({"nbf": u32::MAX}),
            json!({"sub": ""}),
            json!({"sub": 7}),
        ] {
            let token = provider.token("a", wrong.clone());
            assert!(tokens.check(&token).is_err(), "{wrong}");
        }
        let forged = Provider::new("a").token("a", json!({}));
        assert!(tokens.check(&forged).is_err(), "another key under the same name");
        assert!(!tokens.lacks_key());
        assert!(tokens.set_keys(&json!({"keys": []})).is_err());
        assert!(tokens.check(&token).is_ok(), "the previous keys are kept");
    }

    #[test]
    fn groups_are_read_from_claim() {
        let (tokens, provider) = (tokens(), Provider::new("a"));
        tokens.set_keys(&provider.published).expect("one usable key");
        for (claim, expected) in [
            (json!(["sales", "", 7, "ops"]), vec!["Group:sales", "Group:ops"]),
            (json!("sales"), vec!["Group:sales"]),
            (json!(null), vec![]),
        ] {
            let token = provider.token("a", json!({"groups": claim}));
            assert_eq!(tokens.check(&token).expect("valid token").groups, expected);
        }
    }

    #[test]
    fn token_cannot_choose_its_algorithm() {
        let (tokens, provider) = (tokens(), Provider::new("a"));
        tokens.set_keys(&provider.published).expect("one usable key");
        let token = provider.token("a", json!({}));
        let (_, rest) = token.split_once('.').expect("three parts");
        // {"alg":"none","kid":"a"}
        let unsigned = format!("eyJhbGciOiJub25lIiwia2lkIjoiYSJ9.{rest}");
        assert!(tokens.check(&unsigned).is_err());
        let shared = Header { kid: Some("a".to_owned()), ..Header::new(Algorithm::HS256) };
        let key = serde_json::to_vec(&provider.published["keys"][2]).expect("JSON");
        let claims = json!({"iss": "https://idp", "aud": "kafka", "sub": "ann", "exp": u32::MAX});
        let forged = encode(&shared, &claims, &EncodingKey::from_secret(&key)).expect("a token");
        assert!(tokens.check(&forged).is_err(), "HMAC-signed with the public key");
    }

    #[test]
    fn initial_response_is_parsed() {
        let parse = |text: &str| {
            parse_initial_response(text.as_bytes())
                .map(|(authzid, token)| (authzid.to_owned(), token.to_owned()))
        };
        let expected = Some((String::new(), "t".to_owned()));
        assert_eq!(parse("n,,\u{1}auth=Bearer t\u{1}\u{1}"), expected);
        assert_eq!(parse("n,,\u{1}host=x\u{1}auth=bearer t\u{1}port=1\u{1}\u{1}"), expected);
        let declared = Some(("ann".to_owned(), "t".to_owned()));
        assert_eq!(parse("n,a=ann,\u{1}auth=Bearer t\u{1}\u{1}"), declared);
        for wrong in ["", "n,,", "n,,\u{1}auth=Bearer t", "n,,\u{1}auth=Basic t\u{1}\u{1}"] {
            assert_eq!(parse(wrong), None, "{wrong:?}");
        }
    }
}
