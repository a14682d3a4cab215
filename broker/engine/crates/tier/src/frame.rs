//! The envelope of every document in a bucket.
//!
//! | Position | Bytes | Field |
//! |---|---|---|
//! | 0 | 8 | magic, which names the kind of document |
//! | 8 | 4 | format version, little endian |
//! | 12 | 4 | length of the body |
//! | 16 | 4 | CRC-32C of bytes 0 to 15 and the body |
//! | 20 | – | body, JSON |

use bytes::Bytes;

const VERSION: u32 = 1;
const CRC_AT: usize = 16;
const HEADER_BYTES: usize = 20;

pub trait Document: Sized {
    const MAGIC: &'static [u8; 8];

    fn to_json(&self) -> Vec<u8>;
    fn from_json(body: &[u8]) -> Option<Self>;
}

/// Implements [`Document`]. The methods are not generic, so only this crate compiles the JSON code.
macro_rules! document {
    ($type:ty, $magic:literal) => {
        impl $crate::frame::Document for $type {
            const MAGIC: &'static [u8; 8] = $magic;

            fn to_json(&self) -> Vec<u8> {
                serde_json::to_vec(self).expect("documents have only string keys")
            }

            fn from_json(body: &[u8]) -> Option<Self> {
                serde_json::from_slice(body).ok()
            }
        }
    };
}
pub(crate) use document;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    #[error("it has format version {0}, which needs a newer release of Headrace")]
    Newer(u32),
    #[error("it is corrupt: {0}")]
    Corrupt(&'static str),
}

fn checksum(header: &[u8], body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&header[..CRC_AT]), body)
}

/// Returns the frame and its checksum.
pub fn encode<D: Document>(document: &D) -> (Bytes, u32) {
    let body = document.to_json();
    let length = u32::try_from(body.len()).expect("documents are far below 4 GiB");
    let mut frame = [&D::MAGIC[..], &VERSION.to_le_bytes(), &length.to_le_bytes()].concat();
    let crc = checksum(&frame, &body);
    frame.extend(crc.to_le_bytes());
    frame.extend(body);
    (frame.into(), crc)
}

/// Decodes the frame at the start of `data`, and returns the document and its checksum.
///
/// # Errors
/// See [`FormatError`]. The checksum is verified first, so damage never passes for a new version.
pub fn decode<D: Document>(data: &[u8]) -> Result<(D, u32), FormatError> {
    let truncated = || FormatError::Corrupt("truncated");
    let (header, rest) = data.split_first_chunk::<HEADER_BYTES>().ok_or_else(truncated)?;
    let number = |at: usize| u32::from_le_bytes([0, 1, 2, 3].map(|byte| header[at + byte]));
    if !header.starts_with(D::MAGIC) {
        return Err(FormatError::Corrupt("unknown magic bytes"));
    }
    let body = rest.get(..number(12) as usize).ok_or_else(truncated)?;
    if checksum(header, body) != number(CRC_AT) {
        return Err(FormatError::Corrupt("checksum mismatch"));
    }
    if number(8) > VERSION {
        return Err(FormatError::Newer(number(8)));
    }
    let document = D::from_json(body).ok_or(FormatError::Corrupt("invalid JSON"))?;
    Ok((document, number(CRC_AT)))
}
