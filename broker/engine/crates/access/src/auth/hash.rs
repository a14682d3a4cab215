//! SCRAM's cryptographic functions (RFC 5802).

use hmac::{Hmac, Mac};
use sha2::{Digest, Sha256, Sha512};

/// A SCRAM hash function. The discriminants are Kafka's mechanism codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    Sha256 = 1,
    Sha512 = 2,
}

impl Hash {
    pub fn from_mechanism(mechanism: i8) -> Option<Self> {
        [Hash::Sha256, Hash::Sha512].into_iter().find(|hash| *hash as i8 == mechanism)
    }

    /// RFC 5802's H.
    pub fn digest(self, data: &[u8]) -> Vec<u8> {
        match self {
            Hash::Sha256 => Sha256::digest(data).to_vec(),
            Hash::Sha512 => Sha512::digest(data).to_vec(),
        }
    }

    /// RFC 5802's HMAC.
    pub fn hmac(self, key: &[u8], data: &[u8]) -> Vec<u8> {
        fn compute<M: Mac + hmac::digest::KeyInit>(key: &[u8], data: &[u8]) -> Vec<u8> {
            let mut mac = <M as Mac>::new_from_slice(key).expect("HMAC takes keys of any length");
            mac.update(data);
            mac.finalize().into_bytes().to_vec()
        }
        match self {
            Hash::Sha256 => compute::<Hmac<Sha256>>(key, data),
            Hash::Sha512 => compute::<Hmac<Sha512>>(key, data),
        }
    }

    /// RFC 5802's Hi, which derives the salted password.
    pub fn salted_password(self, password: &[u8], salt: &[u8], iterations: u32) -> Vec<u8> {
        let mut salted = self.digest(b"");
        match self {
            Hash::Sha256 => {
                pbkdf2::pbkdf2_hmac::<Sha256>(password, salt, iterations, &mut salted);
            }
            Hash::Sha512 => {
                pbkdf2::pbkdf2_hmac::<Sha512>(password, salt, iterations, &mut salted);
            }
        }
        salted
    }

    /// RFC 5802's StoredKey, of a salted password.
    pub fn stored_key(self, salted: &[u8]) -> Vec<u8> {
        self.digest(&self.hmac(salted, b"Client Key"))
    }

    /// RFC 5802's ServerKey, of a salted password.
    pub fn server_key(self, salted: &[u8]) -> Vec<u8> {
        self.hmac(salted, b"Server Key")
    }
}
