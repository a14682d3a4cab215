//! One connection to a broker of the source: framing and version negotiation.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;

use bytes::{Bytes, BytesMut};
use headrace_tls::Stream;
use headrace_wire::messages::{ApiVersionsRequest, RequestHeader, ResponseHeader};
use headrace_wire::{
    api, AnyRequest, AnyResponse, ApiKey, EncodeError, Reader, Request, Str, Writer,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter};

use crate::error::{check, LinkError, Result};

pub const CLIENT_ID: &str = "headrace-link";
pub(super) const CLOSED: &str = "the broker closed the connection";
const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// The first two bytes of a TLS alert.
const TLS_ALERT: usize = 0x1503;

/// The versions that this client can use. Later ones identify topics by ID or batch groups.
pub(crate) fn usable_versions(key: ApiKey) -> RangeInclusive<i16> {
    match key {
        ApiKey::Produce => 7..=9,
        ApiKey::Fetch => 10..=13,
        ApiKey::ListOffsets => 4..=6,
        ApiKey::Metadata => 7..=12,
        ApiKey::OffsetCommit => 2..=8,
        ApiKey::OffsetFetch => 2..=7,
        ApiKey::FindCoordinator => 0..=3,
        ApiKey::DescribeGroups => 0..=5,
        ApiKey::ListGroups => 0..=5,
        ApiKey::DescribeConfigs => 1..=4,
        ApiKey::DescribeAcls | ApiKey::CreateAcls | ApiKey::DeleteAcls => 1..=3,
        ApiKey::SaslHandshake
        | ApiKey::DescribeLogDirs
        | ApiKey::ShareGroupDescribe
        | ApiKey::WriteTxnMarkers => 1..=1,
        ApiKey::CreateTopics => 2..=7,
        ApiKey::DeleteTopics => 1..=5,
        ApiKey::ElectLeaders => 1..=2,
        ApiKey::SaslAuthenticate
        | ApiKey::DescribeClientQuotas
        | ApiKey::DescribeShareGroupOffsets => 0..=1,
        _ => 0..=0,
    }
}

/// Must be dropped after an error or a canceled request.
pub(super) struct Connection {
    stream: Stream,
    /// The broker's address, for messages.
    label: String,
    client_id: Str,
    versions: BTreeMap<i16, RangeInclusive<i16>>,
    correlation_id: i32,
}

impl Connection {
    pub async fn open(stream: Stream, label: String, client_id: Str) -> Result<Connection> {
        let versions = BTreeMap::from([(ApiKey::ApiVersions as i16, 0..=0)]);
        let mut connection = Connection { stream, label, client_id, versions, correlation_id: 0 };
        let response = connection.send(&ApiVersionsRequest::default()).await?;
        check(response.error_code)?;
        let apis = response.api_keys.iter();
        connection.versions = apis.map(|a| (a.api_key, a.min_version..=a.max_version)).collect();
        Ok(connection)
    }

    /// Returns whether the broker has not closed the connection.
    pub fn is_open(&self) -> bool {
        self.stream.is_idle()
    }

    fn version(&self, key: ApiKey) -> Option<i16> {
        let offered = self.versions.get(&(key as i16))?;
        usable_versions(key).rfind(|version| offered.contains(version))
    }

    pub async fn send<Q: Request>(&mut self, request: &Q) -> Result<Q::Response> {
        self.pipeline(&[request]).await.map(AnyResponse::of::<Q>)
    }

    /// Sends at least one request of one API. Only the last has a response.
    ///
    /// Fails with UNSUPPORTED_VERSION if the broker has no usable version of the API.
    pub async fn pipeline(&mut self, requests: &[&dyn AnyRequest]) -> Result<AnyResponse> {
        let last = requests.last().expect("at least one request");
        let unsupported = LinkError::Rejected(headrace_wire::ErrorCode::UnsupportedVersion);
        let (key, mut chunks) = (last.key(), Vec::new());
        let version = self.version(key).ok_or(unsupported)?;
        for request in requests {
            let mut out = Writer::new();
            let frame = self.write_header(&mut out, key, version).and_then(|()| {
                request.encode_body(&mut out, version)?;
                out.into_frame()
            });
            let invalid = |error| LinkError::NotSent(format!("{}Request: {error}", key.name()));
            chunks.extend(frame.map_err(invalid)?);
        }
        self.write(chunks).await.map_err(|error| self.failure(&error))?;
        let header_version = api::response_header_version(key, version);
        let mut body = self.receive(self.correlation_id, header_version).await?;
        let truncated = |error| format!("the response is truncated or malformed: {error}");
        last.decode_response(&mut body, version).map_err(|error| self.failure(&truncated(error)))
    }

    fn write_header(
        &mut self,
        out: &mut Writer,
        key: ApiKey,
        version: i16,
    ) -> std::result::Result<(), EncodeError> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader {
            request_api_key: key as i16,
            request_api_version: version,
            correlation_id: self.correlation_id,
            client_id: Some(self.client_id.clone()),
        };
        header.encode(out, api::request_header_version(key, version))
    }

    async fn write(&mut self, chunks: Vec<Bytes>) -> io::Result<()> {
        let mut stream = BufWriter::new(&mut self.stream);
        for chunk in chunks {
            stream.write_all(&chunk).await?;
        }
        stream.flush().await
    }

    /// Returns the next response, positioned after its header.
    async fn receive(&mut self, correlation_id: i32, header_version: i16) -> Result<Reader> {
        let response = self.read_frame().await.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => self.failure(&CLOSED),
            _ => self.failure(&error),
        })?;
        let mut body = Reader::with_budget(response, MAX_RESPONSE_BYTES);
        match ResponseHeader::decode(&mut body, header_version) {
            Ok(header) if header.correlation_id == correlation_id => Ok(body),
            _ => Err(self.failure(&not_kafka())),
        }
    }

    async fn read_frame(&mut self) -> io::Result<Bytes> {
        let size = self.stream.read_u32().await? as usize;
        if size >> 16 == TLS_ALERT {
            return Err(io::Error::other("the listener requires TLS; check security.protocol"));
        }
        if size > MAX_RESPONSE_BYTES {
            return Err(not_kafka());
        }
        let mut response = BytesMut::with_capacity(size);
        let mut body = (&mut self.stream).take(size as u64);
        while response.len() < size {
            if body.read_buf(&mut response).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(response.freeze())
    }

    fn failure(&self, cause: &dyn std::fmt::Display) -> LinkError {
        LinkError::Unknown(format!("a request to {} failed: {cause}", self.label))
    }
}

fn not_kafka() -> io::Error {
    io::Error::other("the response is not from a Kafka listener; check the port")
}
