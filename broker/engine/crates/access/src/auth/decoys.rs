//! Decoy SCRAM credentials, which hide whether a user exists.
//!
//! SCRAM sends salt and iteration count before the client proves anything. For an unknown user
//! they must look like a real user's, be the same on every node, and not be computable by a client.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use headrace_cluster::controller::access::{ScramCredential, Secret};
use headrace_cluster::image::Image;

use super::hash::Hash;
use super::ITERATIONS;

/// The alphabet of salts made by Kafka's Java tools.
const BASE36: &[u8] = b"0123456789abcdefghijklmnopqrstuvwxyz";
const MAX_SHAPES: usize = 32;

/// What a client can observe of a credential. It depends on the tool that made the credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Shape {
    iterations: i32,
    salt_bytes: usize,
    base36: bool,
}

impl Shape {
    /// The shape of credentials made by [`super::credential`].
    pub const DEFAULT: Shape = Shape { iterations: ITERATIONS, salt_bytes: 24, base36: false };

    fn of(credential: &ScramCredential) -> Shape {
        let salt = &credential.salt.0;
        let base36 = salt.iter().all(|byte| BASE36.contains(byte));
        Shape { iterations: credential.iterations, salt_bytes: salt.len(), base36 }
    }

    /// Derives a credential of this shape that matches no password.
    pub fn decoy(self, image: &Image, name: &str, hash: Hash) -> ScramCredential {
        let seed = seed(image, name);
        let bytes = (0u32..).flat_map(|block| hash.hmac(&seed, &block.to_be_bytes()));
        let salt = bytes.take(self.salt_bytes).map(|byte| match self.base36 {
            true => BASE36[usize::from(byte) % BASE36.len()],
            false => byte,
        });
        let key = Secret(hash.hmac(&seed, b"stored key"));
        ScramCredential {
            iterations: self.iterations,
            salt: Secret(salt.collect()),
            stored_key: key.clone(),
            server_key: key,
            superseded: false,
        }
    }
}

/// The shapes of the stored credentials, cached for one metadata version.
#[derive(Default)]
pub(super) struct Decoys(Mutex<(u64, BTreeSet<Shape>)>);

impl Decoys {
    /// Returns the decoy for a user name, in one of the shapes that real users have.
    pub fn credential(&self, image: &Image, user: &str, hash: Hash) -> ScramCredential {
        let seed = seed(image, user);
        // Rendezvous hashing: a new shape changes as few decoys as possible.
        let weight = |shape: &Shape| {
            let Shape { iterations, salt_bytes, base36 } = shape;
            Hash::Sha256.hmac(&seed, format!("{iterations} {salt_bytes} {base36}").as_bytes())
        };
        let shape = self.shapes(image).into_iter().max_by_key(weight);
        shape.unwrap_or(Shape::DEFAULT).decoy(image, &format!("user {user}"), hash)
    }

    fn shapes(&self, image: &Image) -> Vec<Shape> {
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if cache.0 != image.version() {
            *cache = (image.version(), image.scram().values().map(Shape::of).collect());
        }
        cache.1.iter().take(MAX_SHAPES).copied().collect()
    }
}

fn seed(image: &Image, name: &str) -> Vec<u8> {
    // The cluster ID is public, so it is only a fallback until the feature level allows a key.
    let cluster = image.cluster_uuid().unwrap_or_default();
    let key = image.decoy_key().map_or(&cluster.as_bytes()[..], |key| &key.0);
    Hash::Sha256.hmac(key, name.as_bytes())
}
