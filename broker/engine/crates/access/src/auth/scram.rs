//! The server side of SCRAM (RFC 5802), without I/O.
//!
//! As in Kafka, channel binding is not supported, and the `tokenauth=true` extension marks the user
//! name as a delegation token ID.

use base64::prelude::{Engine, BASE64_STANDARD};
use headrace_cluster::controller::access::ScramCredential;
use subtle::ConstantTimeEq;

use super::hash::Hash;

/// The parsed `client-first-message`.
#[derive(Debug, PartialEq, Eq)]
pub struct ClientFirst {
    pub user: String,
    /// Whether `user` is a delegation token ID.
    pub is_token: bool,
    /// The GS2 header.
    binding: String,
    /// The `client-first-message-bare`.
    bare: String,
    nonce: String,
}

/// The reason a SCRAM message is invalid.
#[derive(Debug, PartialEq, Eq)]
pub struct Malformed(pub &'static str);

impl ClientFirst {
    /// Parses the message.
    ///
    /// # Errors
    /// Fails if it is malformed or requests channel binding or another identity.
    pub fn parse(message: &[u8]) -> Result<ClientFirst, Malformed> {
        let text = std::str::from_utf8(message).map_err(|_| Malformed("invalid UTF-8"))?;
        let mut parts = text.splitn(3, ',');
        let (Some(cbind_flag), Some(authorization), Some(bare)) =
            (parts.next(), parts.next(), parts.next())
        else {
            return Err(Malformed("message is too short"));
        };
        // "y" means that the client supports channel binding but assumes the server does not.
        if !matches!(cbind_flag, "n" | "y") {
            return Err(Malformed("channel binding is not supported"));
        }
        let mut fields = bare.split(',');
        let user = fields.next().and_then(|field| field.strip_prefix("n="));
        let user = user.and_then(unescape_name).filter(|user| !user.is_empty());
        let user = user.ok_or(Malformed("missing user name"))?;
        let nonce = fields.next().and_then(|field| field.strip_prefix("r="));
        let nonce = nonce.filter(|nonce| !nonce.is_empty()).ok_or(Malformed("missing nonce"))?;
        match authorization {
            "" => {}
            other if other.strip_prefix("a=").and_then(unescape_name).as_ref() == Some(&user) => {}
            _ => return Err(Malformed("the authorization ID differs from the user name")),
        }
        Ok(ClientFirst {
            is_token: fields.any(|field| field.eq_ignore_ascii_case("tokenauth=true")),
            binding: format!("{cbind_flag},{authorization},"),
            bare: bare.to_owned(),
            nonce: nonce.to_owned(),
            user,
        })
    }
}

/// Decodes the escapes `=2C` (comma) and `=3D` (equals sign) in a name.
fn unescape_name(escaped: &str) -> Option<String> {
    let mut parts = escaped.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (ch, rest) = match part.get(..2)? {
            "2C" => (',', &part[2..]),
            "3D" => ('=', &part[2..]),
            _ => return None,
        };
        name.push(ch);
        name.push_str(rest);
    }
    Some(name)
}

/// The server's state while it waits for the client proof.
#[derive(Debug)]
pub struct Challenge {
    hash: Hash,
    credential: ScramCredential,
    /// The first two messages of the exchange, which the proof covers.
    transcript: String,
    binding: String,
    nonce: String,
}

impl Challenge {
    /// Returns the state and the `server-first-message`. `random` is the server's part of the
    /// nonce.
    pub fn new(
        hash: Hash,
        client_first: &ClientFirst,
        credential: ScramCredential,
        random: &str,
    ) -> (Challenge, Vec<u8>) {
        let nonce = format!("{}{random}", client_first.nonce);
        let salt = BASE64_STANDARD.encode(&credential.salt.0);
        let message = format!("r={nonce},s={salt},i={}", credential.iterations);
        let transcript = format!("{},{message}", client_first.bare);
        let binding = BASE64_STANDARD.encode(&client_first.binding);
        (Challenge { hash, credential, transcript, binding, nonce }, message.into_bytes())
    }

    /// Verifies the proof and returns the `server-final-message`, or `None` for a wrong password.
    ///
    /// # Errors
    /// Fails if the message is malformed or does not belong to this exchange.
    pub fn verify(&self, message: &[u8]) -> Result<Option<Vec<u8>>, Malformed> {
        let text = std::str::from_utf8(message).map_err(|_| Malformed("invalid UTF-8"))?;
        let (without_proof, proof) = text.rsplit_once(",p=").ok_or(Malformed("missing proof"))?;
        let mut fields = without_proof.split(',');
        if fields.next().and_then(|field| field.strip_prefix("c=")) != Some(&self.binding) {
            return Err(Malformed("channel binding mismatch"));
        }
        if fields.next().and_then(|field| field.strip_prefix("r=")) != Some(&self.nonce) {
            return Err(Malformed("nonce mismatch (a known bug in librdkafka before 2.6.1)"));
        }
        let proof = BASE64_STANDARD
            .decode(proof)
            .map_err(|_| Malformed("the proof is not valid base64"))?;
        let transcript = format!("{},{without_proof}", self.transcript);
        let signature = self.hash.hmac(&self.credential.stored_key.0, transcript.as_bytes());
        if proof.len() != signature.len() {
            return Err(Malformed("the proof has the wrong length"));
        }
        let key: Vec<u8> = proof.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let is_valid: bool = self.hash.digest(&key).ct_eq(&self.credential.stored_key.0).into();
        let verifier = || {
            let server_signature =
                self.hash.hmac(&self.credential.server_key.0, transcript.as_bytes());
            format!("v={}", BASE64_STANDARD.encode(server_signature)).into_bytes()
        };
        Ok(is_valid.then(verifier))
    }
}

#[cfg(test)]
mod tests {
    use headrace_cluster::controller::access::Secret;

    use super::*;

    fn credential(hash: Hash, password: &str, salt: &str, iterations: i32) -> ScramCredential {
        let salt = BASE64_STANDARD.decode(salt).expect("base64");
        let salted = hash.salted_password(password.as_bytes(), &salt, iterations as u32);
        ScramCredential {
            superseded: false,
            iterations,
            salt: Secret(salt),
            stored_key: Secret(hash.stored_key(&salted)),
            server_key: Secret(hash.server_key(&salted)),
        }
    }

    /// The exchange of RFC 7677: user `user`, password `pencil`.
    #[test]
    fn exchange_matches_rfc_7677() {
        let client_first = ClientFirst::parse(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").expect("valid");
        assert_eq!((client_first.user.as_str(), client_first.is_token), ("user", false));
        let stored = credential(Hash::Sha256, "pencil", "W22ZaJ0SNY7soEsUEjb6gQ==", 4096);
        let random = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let (challenge, server_first) = Challenge::new(Hash::Sha256, &client_first, stored, random);
        assert_eq!(
            std::str::from_utf8(&server_first),
            Ok("r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096")
        );
        let proof = b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
            p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        let verifier = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=".to_vec();
        assert_eq!(challenge.verify(proof), Ok(Some(verifier)));
        let wrong = b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
            p=eHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert_eq!(challenge.verify(wrong), Ok(None));
        let other = b"c=biws,r=rOprNGfwEbeRWgbNEkqO,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert!(challenge.verify(other).is_err());
    }

    #[test]
    fn client_first_message_is_validated() {
        let client_first =
            ClientFirst::parse(b"n,a=a=2Cb=3D,n=a=2Cb=3D,r=x,tokenauth=true,z=1").expect("valid");
        assert_eq!((client_first.user.as_str(), client_first.is_token), ("a,b=", true));
        for bad in [
            "",
            "n,,",
            "p=tls-unique,,n=a,r=x",
            "n,,n=,r=x",
            "n,,n=a",
            "n,,n=a,r=",
            "n,,n=a=2,r=x",
            "n,,n=a=é,r=x",
            "n,,m=1,n=a,r=x",
            "n,a=b,n=a,r=x",
        ] {
            assert!(ClientFirst::parse(bad.as_bytes()).is_err(), "{bad}");
        }
        assert!(ClientFirst::parse(b"n,,n=\xff,r=x").is_err());
    }
}
