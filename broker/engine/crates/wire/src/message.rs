//! Message traits and helpers for the generated code.

use std::any::Any;

use bytes::Bytes;

use crate::error::{DecodeError, EncodeError};
use crate::generated::keys::ApiKey;
use crate::reader::Reader;
use crate::writer::Writer;

/// A request, response, header or other independently versioned structure.
///
/// Messages also have inherent `decode` and `encode` methods; the trait is for generic code.
pub trait Message:
    Sized + Clone + Default + std::fmt::Debug + PartialEq + Send + Sync + 'static
{
    /// The name in Kafka's schema.
    const NAME: &'static str;
    const MIN_VERSION: i16;
    const MAX_VERSION: i16;

    /// Decodes a message. Fields absent from `version` get their defaults, and trailing bytes
    /// remain in `buf`.
    ///
    /// # Errors
    /// [`DecodeError`].
    fn decode(buf: &mut Reader, version: i16) -> Result<Self, DecodeError>;

    /// Encodes the message.
    ///
    /// # Errors
    /// [`EncodeError`] if a non-ignorable field is set that `version` does not support.
    fn encode(&self, out: &mut Writer, version: i16) -> Result<(), EncodeError>;

    /// Decodes a message that spans all of `data`.
    ///
    /// # Errors
    /// [`DecodeError`], including `Trailing`.
    fn from_bytes(data: Bytes, version: i16) -> Result<Self, DecodeError> {
        let mut buf = Reader::new(data);
        let message = Self::decode(&mut buf, version)?;
        buf.finish()?;
        Ok(message)
    }

    /// Encodes the message into a contiguous buffer.
    ///
    /// # Errors
    /// [`EncodeError`].
    fn to_bytes(&self, version: i16) -> Result<Bytes, EncodeError> {
        let mut out = Writer::new();
        self.encode(&mut out, version)?;
        Ok(out.into_bytes())
    }
}

/// A Kafka API request.
pub trait Request: Message {
    const KEY: ApiKey;
    /// The response, which uses the request's version.
    type Response: Message;
}

/// A [`Request`] as a trait object, so that a client is not compiled again for each API.
pub trait AnyRequest: Send + Sync {
    fn key(&self) -> ApiKey;

    /// # Errors
    /// See [`Message::encode`].
    fn encode_body(&self, out: &mut Writer, version: i16) -> Result<(), EncodeError>;

    /// # Errors
    /// See [`Message::decode`].
    fn decode_response(&self, buf: &mut Reader, version: i16) -> Result<AnyResponse, DecodeError>;
}

impl<Q: Request> AnyRequest for Q {
    fn key(&self) -> ApiKey {
        Q::KEY
    }

    fn encode_body(&self, out: &mut Writer, version: i16) -> Result<(), EncodeError> {
        self.encode(out, version)
    }

    fn decode_response(&self, buf: &mut Reader, version: i16) -> Result<AnyResponse, DecodeError> {
        Ok(AnyResponse(Box::new(Q::Response::decode(buf, version)?)))
    }
}

/// The response to an [`AnyRequest`].
pub struct AnyResponse(Box<dyn Any + Send>);

impl AnyResponse {
    /// # Panics
    /// If the request was not a `Q`.
    pub fn of<Q: Request>(self) -> Q::Response {
        *self.0.downcast().expect("a response has the type of its request")
    }
}

/// Checks that a field absent from `version` has its default value.
pub(crate) fn absent(
    field: &'static str,
    version: i16,
    is_default: bool,
) -> Result<(), EncodeError> {
    if is_default {
        Ok(())
    } else {
        Err(EncodeError::FieldNotInVersion { field, version })
    }
}

/// Unwraps a field that is not nullable in `version`.
pub(crate) fn required<T>(
    field: &'static str,
    version: i16,
    value: Option<T>,
) -> Result<T, EncodeError> {
    value.ok_or(EncodeError::UnexpectedNull { field, version })
}
