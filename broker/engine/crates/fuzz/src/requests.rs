//! Kafka requests. The input is a frame without its length prefix.

use bytes::Bytes;
use headrace_wire::messages::*;
use headrace_wire::{api, ApiKey, Message, Reader, Request, Writer};

use crate::memory;
use crate::samples::{for_each_api, Draw, Sample};

pub fn check(data: &[u8]) {
    let Some(&[k0, k1, v0, v1]) = data.first_chunk() else { return };
    let Ok(key) = ApiKey::try_from(i16::from_be_bytes([k0, k1])) else { return };
    let version = i16::from_be_bytes([v0, v1]);
    let mut frame = Reader::new(Bytes::copy_from_slice(data));
    if round_trip::<RequestHeader>(&mut frame, api::request_header_version(key, version)) {
        macro_rules! check_body {
            ($request:ident, $response:ident) => {
                if key == $request::KEY {
                    round_trip::<$request>(&mut frame, version);
                }
            };
        }
        for_each_api!(check_body);
    }
}

/// Checks that a message survives encoding and decoding. Returns whether `frame` had one.
fn round_trip<M: Message>(frame: &mut Reader, version: i16) -> bool {
    let limit = memory::proportional_to(frame.remaining());
    let Ok(message) = memory::within(limit, || M::decode(frame, version)) else { return false };
    let encoded = message.to_bytes(version).expect("a decoded message can be encoded");
    let decoded = M::from_bytes(encoded.clone(), version).expect("an encoded message is valid");
    // A quota can be NaN, which is not equal to itself.
    if decoded != message {
        assert_eq!(format!("{decoded:?}"), format!("{message:?}"), "version {version}");
    }
    assert_eq!(decoded.to_bytes(version), Ok(encoded), "{} v{version}", M::NAME);
    true
}

pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    macro_rules! add {
        ($request:ident, $response:ident) => {
            seeds.extend(($request::MIN_VERSION..=$request::MAX_VERSION).map(frame::<$request>));
        };
    }
    for_each_api!(add);
    seeds
}

/// Builds a request in which every optional field is set and every array has one element.
fn frame<R: Request + Sample>(version: i16) -> Vec<u8> {
    let header = RequestHeader {
        request_api_key: R::KEY as i16,
        request_api_version: version,
        correlation_id: 1,
        client_id: Some("client".into()),
    };
    let mut out = Writer::new();
    header.encode(&mut out, api::request_header_version(R::KEY, version)).expect("a valid header");
    let request = R::sample(&mut Draw::new(vec![1; 1_000]), version);
    request.encode(&mut out, version).expect("a valid sample");
    out.into_bytes().to_vec()
}
