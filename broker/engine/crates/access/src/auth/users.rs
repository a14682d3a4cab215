//! Password verification against the SCRAM credentials in the cluster metadata.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use base64::prelude::{Engine, BASE64_STANDARD};
use headrace_cluster::controller::access::{DelegationToken, ScramCredential, Secret};
use headrace_cluster::image::Image;
use headrace_env::Env;

use super::decoys::{Decoys, Shape};
use super::hash::Hash;
use super::{password_matches, ITERATIONS};

const MAX_CACHED_CHECKS: usize = 10_000;

/// Verifies passwords and caches the results.
pub(crate) struct Users {
    /// A random per-process key for cache fingerprints.
    key: Vec<u8>,
    /// Results of password checks by [`Users::fingerprint`]: deriving a key takes milliseconds.
    checked: Mutex<HashMap<Vec<u8>, bool>>,
    decoys: Decoys,
}

impl Users {
    pub fn new(env: &Env) -> Self {
        let key = (0..4).flat_map(|_| env.random.next_u64().to_be_bytes()).collect();
        Users { key, checked: Mutex::default(), decoys: Decoys::default() }
    }

    /// Returns the user's credential. Unknown users get a stable decoy that matches no password,
    /// which prevents user enumeration.
    pub fn credential(&self, image: &Image, user: &str, hash: Hash) -> ScramCredential {
        let stored = image.scram().get(&(user.to_owned(), hash as i8));
        // Derived for real users too, so that the response time is the same.
        let decoy = self.decoys.credential(image, user, hash);
        stored.cloned().unwrap_or(decoy)
    }

    /// Returns a delegation token's credential. Its password is the base64-encoded secret.
    pub fn token_credential(
        image: &Image,
        id: &str,
        token: Option<&DelegationToken>,
        hash: Hash,
    ) -> ScramCredential {
        // Must differ from the decoy of a user with this name, or comparing them would expose it.
        let decoy = Shape::DEFAULT.decoy(image, &format!("token {id}"), hash);
        let Some(token) = token else { return decoy };
        let password = BASE64_STANDARD.encode(&token.secret.0);
        let salted =
            hash.salted_password(password.as_bytes(), &decoy.salt.0, ITERATIONS.unsigned_abs());
        ScramCredential {
            stored_key: Secret(hash.stored_key(&salted)),
            server_key: Secret(hash.server_key(&salted)),
            ..decoy
        }
    }

    /// Checks a password against the credential that was set last. Takes milliseconds of CPU time
    /// unless the result is cached.
    pub fn verify_password(&self, image: &Image, user: &str, password: &str) -> bool {
        if let Some(valid) = self.cached_check(image, user, password) {
            return valid;
        }
        let hash = newest_credential(image, user).map_or(Hash::Sha256, |(hash, _)| hash);
        let valid = password_matches(password, hash as i8, &self.credential(image, user, hash));
        let fingerprint = self.fingerprint(image, user, password);
        let mut checked = self.checked();
        if checked.len() >= MAX_CACHED_CHECKS {
            // Wrong guesses must not evict valid passwords.
            checked.retain(|_, valid| *valid);
            if checked.len() > MAX_CACHED_CHECKS / 2 {
                checked.clear();
            }
        }
        checked.insert(fingerprint, valid);
        valid
    }

    /// Returns the cached result of [`Self::verify_password`], unless the credential has changed.
    pub fn cached_check(&self, image: &Image, user: &str, password: &str) -> Option<bool> {
        let fingerprint = self.fingerprint(image, user, password);
        self.checked().get(&fingerprint).copied()
    }

    fn checked(&self) -> MutexGuard<'_, HashMap<Vec<u8>, bool>> {
        self.checked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a keyed hash of user name, stored credential and password.
    fn fingerprint(&self, image: &Image, user: &str, password: &str) -> Vec<u8> {
        let stored = newest_credential(image, user).map(|(_, stored)| &stored.stored_key.0[..]);
        let parts = [user.as_bytes(), stored.unwrap_or_default(), password.as_bytes()];
        parts.iter().fold(self.key.clone(), |key, part| Hash::Sha256.hmac(&key, part))
    }
}

fn newest_credential<'a>(image: &'a Image, user: &str) -> Option<(Hash, &'a ScramCredential)> {
    let stored = |hash: Hash| Some((hash, image.scram().get(&(user.to_owned(), hash as i8))?));
    let credentials = [Hash::Sha256, Hash::Sha512].into_iter().filter_map(stored);
    credentials.min_by_key(|(_, credential)| credential.superseded)
}

/// Returns whether the user has a SCRAM credential.
pub(crate) fn exists(image: &Image, user: &str) -> bool {
    let key = |hash: Hash| (user.to_owned(), hash as i8);
    image.scram().contains_key(&key(Hash::Sha256)) || image.scram().contains_key(&key(Hash::Sha512))
}
