//! DescribeLinks, the only API that Kafka lacks. With it, the link of another Headrace cluster
//! reads this cluster's roles, registry ACLs and links.

use bytes::Bytes;

use crate::{ApiKey, DecodeError, EncodeError, Message, Reader, Request, Writer};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct DescribeLinksRequest {
    /// Selects the document.
    pub section: i8,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct DescribeLinksResponse {
    pub error_code: i16,
    /// JSON. Within a version of the API, it only gains optional fields.
    pub document: Bytes,
}

impl Message for DescribeLinksRequest {
    const NAME: &'static str = "DescribeLinksRequest";
    const MIN_VERSION: i16 = 0;
    const MAX_VERSION: i16 = 0;

    fn decode(buf: &mut Reader, _version: i16) -> Result<Self, DecodeError> {
        Ok(Self { section: buf.i8()? })
    }

    fn encode(&self, out: &mut Writer, _version: i16) -> Result<(), EncodeError> {
        out.i8(self.section);
        Ok(())
    }
}

impl Message for DescribeLinksResponse {
    const NAME: &'static str = "DescribeLinksResponse";
    const MIN_VERSION: i16 = 0;
    const MAX_VERSION: i16 = 0;

    fn decode(buf: &mut Reader, _version: i16) -> Result<Self, DecodeError> {
        Ok(Self { error_code: buf.i16()?, document: buf.bytes(false)? })
    }

    fn encode(&self, out: &mut Writer, _version: i16) -> Result<(), EncodeError> {
        out.i16(self.error_code);
        out.bytes(&self.document, false)
    }
}

impl Request for DescribeLinksRequest {
    const KEY: ApiKey = ApiKey::DescribeLinks;
    type Response = DescribeLinksResponse;
}
