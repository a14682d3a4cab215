//! Round-trips every message in every version and compares it with an independent codec.

use crate::draw::{Draw, Sample};
use crate::samples::{for_each_api, for_each_message};
use bytes::{Bytes, BytesMut};
use headrace_wire::messages::*;
use headrace_wire::{Message, Request};
use kafka_protocol::messages as reference;
use proptest::prelude::*;

/// Round-trips a sample message and checks that every truncation is rejected.
fn round_trip<M: Message + Sample>(seed: &[u8]) -> Result<(), TestCaseError> {
    for version in M::MIN_VERSION..=M::MAX_VERSION {
        let message = M::sample(&mut Draw::new(seed.to_vec()), version);
        let data = message.to_bytes(version).expect("a sample fits its version");
        let decoded = M::from_bytes(data.clone(), version)
            .map_err(|error| TestCaseError::fail(format!("{} v{version}: {error}", M::NAME)))?;
        prop_assert_eq!(&decoded, &message, "{} v{}", M::NAME, version);
        for cut in 0..data.len() {
            let truncated = M::from_bytes(data.slice(..cut), version);
            prop_assert!(truncated.is_err(), "{} v{} cut at {}", M::NAME, version, cut);
        }
    }
    Ok(())
}

/// Returns the highest version that the reference codec can decode. For three APIs, it declares one
/// more than it supports. `golden.rs` covers version 10 of the offset APIs.
fn reference_max(key: reference::ApiKey) -> i16 {
    match key {
        reference::ApiKey::OffsetCommit | reference::ApiKey::OffsetFetch => 9,
        reference::ApiKey::InitProducerId => 5,
        key => key.valid_versions().max,
    }
}

/// Checks that the reference codec re-encodes our bytes identically, for the versions it supports.
fn matches_reference<R: Request + Sample>(seed: &[u8]) -> Result<(), TestCaseError>
where
    R::Response: Sample,
{
    let Ok(key) = reference::ApiKey::try_from(R::KEY as i16) else {
        return Ok(());
    };
    let lowest = R::MIN_VERSION.max(key.valid_versions().min);
    for version in lowest..=R::MAX_VERSION.min(reference_max(key)) {
        let message = R::sample(&mut Draw::new(seed.to_vec()), version);
        let encoded = message.to_bytes(version).expect("a sample fits its version");
        let mut remaining = encoded.clone();
        let kind = reference::RequestKind::decode(key, &mut remaining, version)
            .map_err(|error| TestCaseError::fail(format!("{} v{version}: {error}", R::NAME)))?;
        prop_assert_eq!(remaining.len(), 0, "{} v{}", R::NAME, version);
        let mut reencoded = BytesMut::new();
        kind.encode(&mut reencoded, version).expect("reference codec re-encodes");
        prop_assert_eq!(&encoded, &reencoded.freeze(), "{} v{}", R::NAME, version);

        let message = R::Response::sample(&mut Draw::new(seed.to_vec()), version);
        let encoded = message.to_bytes(version).expect("a sample fits its version");
        let mut remaining = encoded.clone();
        let name = <R::Response as Message>::NAME;
        let kind = reference::ResponseKind::decode(key, &mut remaining, version)
            .map_err(|error| TestCaseError::fail(format!("{name} v{version}: {error}")))?;
        prop_assert_eq!(remaining.len(), 0, "{} v{}", name, version);
        let mut reencoded = BytesMut::new();
        kind.encode(&mut reencoded, version).expect("reference codec re-encodes");
        prop_assert_eq!(&encoded, &reencoded.freeze(), "{} v{}", name, version);
    }
    Ok(())
}

fn seeds() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(any::<u8>(), 0..400)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, ..ProptestConfig::default() })]

    #[test]
    fn every_message_round_trips(seed in seeds()) {
        macro_rules! check { ($message:ident) => { round_trip::<$message>(&seed)?; }; }
        for_each_message!(check);
    }

    #[test]
    fn encoding_matches_reference_codec(seed in seeds()) {
        macro_rules! check {
            ($request:ident, $response:ident) => { matches_reference::<$request>(&seed)?; };
        }
        for_each_api!(check);
    }
}

#[test]
fn default_message_encodes_in_every_version() {
    fn check<M: Message>() {
        for version in M::MIN_VERSION..=M::MAX_VERSION {
            let data = match M::default().to_bytes(version) {
                Ok(data) => data,
                Err(error) => panic!("{} v{version}: {error}", M::NAME),
            };
            M::from_bytes(data, version).expect("default message decodes");
        }
    }
    macro_rules! check {
        ($message:ident) => {
            check::<$message>();
        };
    }
    for_each_message!(check);
}

#[test]
fn unsupported_versions_are_rejected() {
    fn check<M: Message>() {
        for version in [M::MIN_VERSION - 1, M::MAX_VERSION + 1, i16::MIN, i16::MAX] {
            assert!(M::default().to_bytes(version).is_err(), "{} v{version}", M::NAME);
            let data = Bytes::from(vec![0; 256]);
            assert!(M::from_bytes(data, version).is_err(), "{} v{version}", M::NAME);
        }
    }
    macro_rules! check {
        ($message:ident) => {
            check::<$message>();
        };
    }
    for_each_message!(check);
}

#[test]
fn requests_and_responses_have_the_same_versions() {
    fn check<R: Request>() {
        let response = (R::Response::MIN_VERSION, R::Response::MAX_VERSION);
        assert_eq!((R::MIN_VERSION, R::MAX_VERSION), response, "{}", R::NAME);
        assert_eq!(R::KEY.kafka_versions(), response, "{}", R::NAME);
    }
    macro_rules! check {
        ($request:ident, $response:ident) => {
            check::<$request>();
        };
    }
    for_each_api!(check);
}

#[test]
fn every_served_api_has_messages() {
    let mut generated = Vec::new();
    macro_rules! check {
        ($request:ident, $response:ident) => {
            generated.push(<$request as Request>::KEY);
        };
    }
    for_each_api!(check);
    for entry in headrace_wire::api::SERVED {
        assert!(generated.contains(&entry.key), "{}", entry.key);
    }
}
