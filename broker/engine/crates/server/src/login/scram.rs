//! The server's side of SCRAM (RFC 5802) as a state machine without a clock or a socket.
//!
//! Kafka's dialect: no channel binding, and `tokenauth=true` among the extensions says that the
//! user's name is that of a delegation token.

use base64::prelude::{Engine, BASE64_STANDARD};
use headrace_cluster::controller::access::ScramCredential;
use subtle::ConstantTimeEq;

use super::hash::Hash;

/// The client's first message.
#[derive(Debug, PartialEq, Eq)]
pub struct Hello {
    /// Who wants to log in.
    pub user: String,
    /// The name is that of a delegation token.
    pub is_token: bool,
    /// What comes before the message proper, about channel binding.
    binding: String,
    /// The message proper.
    bare: String,
    nonce: String,
}

/// Why a message is none of SCRAM's.
#[derive(Debug, PartialEq, Eq)]
pub struct Malformed(pub &'static str);

impl Hello {
    /// Reads the message.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn read(message: &[u8]) -> Result<Hello, Malformed> {
        let text = std::str::from_utf8(message).map_err(|_| Malformed("it is no UTF-8"))?;
        let mut parts = text.splitn(3, ',');
        let (Some(binds), Some(authorization), Some(bare)) =
            (parts.next(), parts.next(), parts.next())
        else {
            return Err(Malformed("it is too short"));
        };
        // "y": it could bind, and believes that the server cannot
        if !matches!(binds, "n" | "y") {
            return Err(Malformed("channel binding is not known here"));
        }
        let mut fields = bare.split(',');
        let user = fields.next().and_then(|field| field.strip_prefix("n="));
        let user = user.and_then(name).filter(|user| !user.is_empty());
        let user = user.ok_or(Malformed("it names no user"))?;
        let nonce = fields.next().and_then(|field| field.strip_prefix("r="));
        let nonce = nonce.filter(|nonce| !nonce.is_empty()).ok_or(Malformed("it has no nonce"))?;
        match authorization {
            "" => {}
            other if other.strip_prefix("a=").and_then(name).as_ref() == Some(&user) => {}
            _ => return Err(Malformed("it asks to be somebody else than its user")),
        }
        Ok(Hello {
            is_token: fields.any(|field| field.eq_ignore_ascii_case("tokenauth=true")),
            binding: format!("{binds},{authorization},"),
            bare: bare.to_owned(),
            nonce: nonce.to_owned(),
            user,
        })
    }
}

/// A name with `=2C` for a comma and `=3D` for an equals sign.
fn name(written: &str) -> Option<String> {
    let mut parts = written.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (letter, rest) = match part.get(..2)? {
            "2C" => (',', &part[2..]),
            "3D" => ('=', &part[2..]),
            _ => return None,
        };
        name.push(letter);
        name.push_str(rest);
    }
    Some(name)
}

/// What the client was asked to prove.
#[derive(Debug)]
pub struct Challenge {
    hash: Hash,
    credential: ScramCredential,
    /// The client's first message and our answer, as the proof covers them.
    said: String,
    binding: String,
    nonce: String,
}

impl Challenge {
    /// Asks for a proof of the password behind `credential`; `random` is our part of the nonce.
    pub fn new(
        hash: Hash,
        hello: &Hello,
        credential: ScramCredential,
        random: &str,
    ) -> (Challenge, Vec<u8>) {
        let nonce = format!("{}{random}", hello.nonce);
        let salt = BASE64_STANDARD.encode(&credential.salt.0);
        let message = format!("r={nonce},s={salt},i={}", credential.iterations);
        let said = format!("{},{message}", hello.bare);
        let binding = BASE64_STANDARD.encode(&hello.binding);
        (Challenge { hash, credential, said, binding, nonce }, message.into_bytes())
    }

    /// The last message, which proves that we know the user, too. `None`: a wrong password.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn answer(&self, message: &[u8]) -> Result<Option<Vec<u8>>, Malformed> {
        let text = std::str::from_utf8(message).map_err(|_| Malformed("it is no UTF-8"))?;
        let (before, proof) = text.rsplit_once(",p=").ok_or(Malformed("it has no proof"))?;
        let mut fields = before.split(',');
        if fields.next().and_then(|field| field.strip_prefix("c=")) != Some(&self.binding) {
            return Err(Malformed("it binds to another channel"));
        }
        if fields.next().and_then(|field| field.strip_prefix("r=")) != Some(&self.nonce) {
            return Err(Malformed("its nonce is another one (librdkafka does that before 2.6.1)"));
        }
        let proof =
            BASE64_STANDARD.decode(proof).map_err(|_| Malformed("its proof is no base64"))?;
        let said = format!("{},{before}", self.said);
        let signature = self.hash.keyed(&self.credential.stored_key.0, said.as_bytes());
        if proof.len() != signature.len() {
            return Err(Malformed("its proof has the wrong length"));
        }
        let key: Vec<u8> = proof.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let known: bool = self.hash.digest(&key).ct_eq(&self.credential.stored_key.0).into();
        let verifier = || {
            let ours = self.hash.keyed(&self.credential.server_key.0, said.as_bytes());
            format!("v={}", BASE64_STANDARD.encode(ours)).into_bytes()
        };
        Ok(known.then(verifier))
    }
}

#[cfg(test)]
mod tests {
    use headrace_cluster::controller::access::Secret;

    use super::*;

    fn credential(hash: Hash, password: &str, salt: &str, iterations: i32) -> ScramCredential {
        let salt = BASE64_STANDARD.decode(salt).expect("base64");
        let salted = hash.salted(password.as_bytes(), &salt, iterations as u32);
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
    fn the_exchange_of_rfc_7677() {
        let hello = Hello::read(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").expect("sound");
        assert_eq!((hello.user.as_str(), hello.is_token), ("user", false));
        let known = credential(Hash::Sha256, "pencil", "W22ZaJ0SNY7soEsUEjb6gQ==", 4096);
        let random = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let (challenge, asked) = Challenge::new(Hash::Sha256, &hello, known, random);
        assert_eq!(
            std::str::from_utf8(&asked),
            Ok("r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096")
        );
        let proof = b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
            p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        let verifier = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=".to_vec();
        assert_eq!(challenge.answer(proof), Ok(Some(verifier)));
        let wrong = b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
            p=eHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert_eq!(challenge.answer(wrong), Ok(None));
        let other = b"c=biws,r=rOprNGfwEbeRWgbNEkqO,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert!(challenge.answer(other).is_err());
    }

    #[test]
    fn first_messages() {
        let hello = Hello::read(b"n,a=a=2Cb=3D,n=a=2Cb=3D,r=x,tokenauth=true,z=1").expect("sound");
        assert_eq!((hello.user.as_str(), hello.is_token), ("a,b=", true));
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
            assert!(Hello::read(bad.as_bytes()).is_err(), "{bad}");
        }
        assert!(Hello::read(b"n,,n=\xff,r=x").is_err());
    }
}
