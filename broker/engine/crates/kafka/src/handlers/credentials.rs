//! DescribeUserScramCredentials and AlterUserScramCredentials (KIP-554).

use std::collections::{BTreeMap, BTreeSet};

use headrace_access::{Hash, Operation, Resource};
use headrace_cluster::controller::access::{
    AccessCommand, ScramChange, ScramCredential, ScramDeletion, Secret,
};
use headrace_wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsResult, ScramCredentialUpsertion,
};
use headrace_wire::messages::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use headrace_wire::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use headrace_wire::{CollectOrdered, ErrorCode, Str};

use super::access;
use crate::context::RequestContext;
use crate::error::ApiError;

pub(crate) async fn describe_user_scram_credentials(
    cx: RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    if let Err(error) = cx.authorize(Operation::Describe, Resource::Cluster) {
        let error_code = cx.code(error);
        return DescribeUserScramCredentialsResponse { error_code, ..Default::default() };
    }
    let image = cx.image();
    let mut by_user: BTreeMap<&str, Vec<CredentialInfo>> = BTreeMap::new();
    for ((user, mechanism), credential) in image.scram() {
        let (mechanism, iterations) = (*mechanism, credential.iterations);
        by_user.entry(user).or_default().push(CredentialInfo { mechanism, iterations });
    }
    let requested = request.users.unwrap_or_default();
    let mut unique = BTreeSet::new();
    let duplicates: BTreeSet<&str> =
        requested.iter().map(|user| &*user.name).filter(|name| !unique.insert(*name)).collect_set();
    let users: Vec<&str> = if requested.is_empty() {
        by_user.keys().copied().collect()
    } else {
        unique.into_iter().collect()
    };
    let result = |user: &str| {
        let error = match by_user.get(user) {
            _ if duplicates.contains(user) => Some(ApiError::new(
                ErrorCode::DuplicateResource,
                "a user's credentials cannot be described twice in one request",
            )),
            Some(_) => None,
            None => Some(ApiError::new(ErrorCode::ResourceNotFound, "the user has no credentials")),
        };
        DescribeUserScramCredentialsResult {
            user: Str::from(user),
            error_code: error.as_ref().map_or(0, |error| cx.code(error.code)),
            credential_infos: match error {
                None => by_user.get(user).cloned().unwrap_or_default(),
                Some(_) => Vec::new(),
            },
            error_message: error.and_then(|error| error.text()),
        }
    };
    let results = users.into_iter().map(result).collect();
    DescribeUserScramCredentialsResponse { results, ..Default::default() }
}

pub(crate) async fn alter_user_scram_credentials(
    cx: RequestContext,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let deletions: Vec<ScramDeletion> = request
        .deletions
        .iter()
        .map(|change| ScramDeletion { user: change.name.to_string(), mechanism: change.mechanism })
        .collect();
    let upsertions: Vec<ScramChange> = request.upsertions.iter().map(credential).collect();
    let names = request.deletions.iter().map(|change| &change.name);
    let names: Vec<&Str> =
        names.chain(request.upsertions.iter().map(|change| &change.name)).collect();
    let outcomes = match cx.authorize(Operation::Alter, Resource::Cluster) {
        Ok(()) => {
            let command = AccessCommand::AlterScram { deletions, upsertions };
            access::submit_batch(&cx, command, names.len()).await
        }
        Err(error) => names.iter().map(|_| Err(ApiError::from(error))).collect(),
    };
    // Each user gets one result: the first error among its changes, if any.
    let mut results: BTreeMap<Str, Result<(), ApiError>> = BTreeMap::new();
    for (name, outcome) in names.into_iter().zip(outcomes) {
        let result = results.entry(name.clone()).or_insert(Ok(()));
        if result.is_ok() {
            *result = outcome;
        }
    }
    let result = |(user, outcome): (Str, Result<(), ApiError>)| {
        let error = outcome.err();
        AlterUserScramCredentialsResult {
            user,
            error_code: error.as_ref().map_or(0, |error| cx.code(error.code)),
            error_message: error.and_then(|error| error.text()),
        }
    };
    let results = results.into_iter().map(result).collect();
    AlterUserScramCredentialsResponse { results, ..Default::default() }
}

/// Derives the stored keys (RFC 5802), which are not sufficient to authenticate.
fn credential(upsertion: &ScramCredentialUpsertion) -> ScramChange {
    let salted = &upsertion.salted_password;
    // The controller rejects unknown mechanisms.
    let hash = Hash::from_mechanism(upsertion.mechanism).unwrap_or(Hash::Sha256);
    ScramChange {
        user: upsertion.name.to_string(),
        mechanism: upsertion.mechanism,
        credential: ScramCredential {
            iterations: upsertion.iterations,
            salt: Secret(upsertion.salt.to_vec()),
            stored_key: Secret(hash.stored_key(salted)),
            server_key: Secret(hash.server_key(salted)),
            superseded: false,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 7677: user `user`, password `pencil`.
    #[test]
    fn keys_match_rfc_7677() {
        let salted = [
            0xc4, 0xa4, 0x95, 0x10, 0x32, 0x3a, 0xb4, 0xf9, 0x52, 0xca, 0xc1, 0xfa, 0x99, 0x44,
            0x19, 0x39, 0xe7, 0x8e, 0xa7, 0x4d, 0x6b, 0xe8, 0x1d, 0xdf, 0x70, 0x96, 0xe8, 0x75,
            0x13, 0xdc, 0x61, 0x5d,
        ];
        let upsertion = ScramCredentialUpsertion {
            mechanism: 1,
            iterations: 4096,
            salted_password: salted.to_vec().into(),
            ..Default::default()
        };
        let derived = credential(&upsertion).credential;
        // The server signature in the RFC's exchange is computed with the server key.
        let message = b"n=user,r=rOprNGfwEbeRWgbNEkqO,\
            r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
            s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096,\
            c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let proof = Hash::Sha256.hmac(&derived.server_key.0, message);
        let expected = [
            0xea, 0xba, 0xe2, 0x4d, 0x10, 0x62, 0xdb, 0x75, 0xa9, 0x45, 0x1f, 0xf0, 0xb6, 0xea,
            0x7e, 0x98,
        ];
        assert_eq!((derived.stored_key.0.len(), proof.len()), (32, 32));
        assert_eq!(proof[..16], expected);
    }
}
