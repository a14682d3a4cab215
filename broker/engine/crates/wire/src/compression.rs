//! Record batch compression, compatible with Kafka clients.
//!
//! | ID | Codec | Format |
//! |---|---|---|
//! | 1 | gzip | concatenated members (RFC 1952) |
//! | 2 | snappy | one raw block or a snappy-java stream; only the latter is written |
//! | 3 | lz4 | one frame with 64 KiB blocks |
//! | 4 | zstd | concatenated frames |
//!
//! Untrusted input is decompressed as a stream, so memory is bounded by the codec's window. Callers
//! that need the whole output must pass a limit.

use std::io::{self, Read, Write};

use crate::decoders::{Lz4Reader, ZstdReader};
use crate::error::DecodeError;

/// The maximum decompressed batch size. Equals Apache Kafka's default `socket.request.max.bytes`,
/// which limits uncompressed batches.
pub const BODY_MAX_BYTES: usize = 100 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Codec {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl Codec {
    /// Converts an ID from [`crate::batch::BatchHeader::compression`].
    pub fn from_id(id: i16) -> Option<Codec> {
        match id {
            0 => Some(Codec::None),
            1 => Some(Codec::Gzip),
            2 => Some(Codec::Snappy),
            3 => Some(Codec::Lz4),
            4 => Some(Codec::Zstd),
            _ => None,
        }
    }

    pub fn id(self) -> i16 {
        self as i16
    }
}

/// A codec and compression level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compression {
    pub codec: Codec,
    /// Codec-specific; ignored for snappy.
    pub level: i32,
}

impl From<Codec> for Compression {
    /// Uses Apache Kafka's default level.
    fn from(codec: Codec) -> Self {
        let level = match codec {
            Codec::None | Codec::Snappy => 0,
            Codec::Gzip => -1,
            Codec::Lz4 => 9,
            Codec::Zstd => 3,
        };
        Compression { codec, level }
    }
}

/// Returns a streaming decompressor.
///
/// # Errors
/// Fails if the decoder cannot be initialized.
pub fn reader(codec: Codec, data: &[u8]) -> io::Result<Box<dyn Read + '_>> {
    Ok(match codec {
        Codec::None => Box::new(data),
        Codec::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(data)),
        Codec::Snappy => Box::new(SnappyReader::new(data)?),
        Codec::Lz4 => {
            let is_whole = check_client_compatibility(codec, data).is_ok();
            match Lz4Reader::new(data).filter(|_| is_whole) {
                Some(reader) => Box::new(reader),
                None => Box::new(lz4::Decoder::new(data)?),
            }
        }
        Codec::Zstd => Box::new(ZstdReader::new(data)?),
    })
}

/// Checks that all Kafka clients can decompress `data`.
///
/// The Java client supports a subset of the LZ4 frame format: version 1, independent blocks, no
/// dictionary, and an end mark. librdkafka rejects trailing bytes. For the other codecs, [`reader`]
/// accepts the same input as clients.
///
/// # Errors
/// `Lz4Frame`, or `Trailing` if bytes follow the frame.
pub fn check_client_compatibility(codec: Codec, data: &[u8]) -> Result<(), DecodeError> {
    if codec != Codec::Lz4 {
        return Ok(());
    }
    let reject = |reason| Err(DecodeError::Lz4Frame(reason));
    let truncated = || DecodeError::Lz4Frame("truncated frame");
    let Some((&[0x04, 0x22, 0x4d, 0x18, flags, sizes], rest)) = data.split_first_chunk() else {
        return reject("invalid magic number");
    };
    let optional_len = |flag: u8, bytes: usize| if flags & flag == 0 { 0 } else { bytes };
    let size_id = sizes >> 4;
    let faults = [
        (flags >> 6 != 1, "frame version is not 1"),
        (flags & 0x20 == 0, "dependent blocks"),
        (flags & 0x01 != 0, "dictionary required"),
        (flags & 0x02 != 0 || sizes & 0x0f != 0, "reserved bits are set"),
        (!(4..=7).contains(&size_id), "invalid block size"),
    ];
    if let Some((_, reason)) = faults.into_iter().find(|(failed, _)| *failed) {
        return reject(reason);
    }
    let block_max_bytes = 1 << (2 * size_id + 8);
    // An optional content size precedes the header checksum.
    let mut rest = rest.get(optional_len(0x08, 8) + 1..).ok_or_else(truncated)?;
    loop {
        let (size, block) = rest.split_first_chunk().ok_or_else(truncated)?;
        // The high bit marks an uncompressed block.
        let size = u32::from_le_bytes(*size) as usize & 0x7fff_ffff;
        if size == 0 {
            let remaining = block.get(optional_len(0x04, 4)..).ok_or_else(truncated)?.len();
            return if remaining == 0 { Ok(()) } else { Err(DecodeError::Trailing(remaining)) };
        }
        if size > block_max_bytes {
            return reject("block exceeds the declared maximum size");
        }
        rest = block.get(size + optional_len(0x10, 4)..).ok_or_else(truncated)?;
    }
}

/// Decompresses `data` into memory.
///
/// # Errors
/// `TooLarge` if the output exceeds `limit_bytes`; `Compression` if the input is corrupt.
pub fn decompress(codec: Codec, data: &[u8], limit_bytes: usize) -> Result<Vec<u8>, DecodeError> {
    let mut out = Vec::new();
    let mut source = reader(codec, data)?.take(limit_bytes as u64 + 1);
    source.read_to_end(&mut out)?;
    if out.len() > limit_bytes {
        return Err(DecodeError::TooLarge { budget_bytes: limit_bytes });
    }
    Ok(out)
}

/// Compresses `source` and appends the output to `out`.
///
/// # Errors
/// Propagates read errors from `source`.
pub fn compress(
    compression: Compression,
    source: &mut dyn Read,
    mut out: Vec<u8>,
) -> io::Result<Vec<u8>> {
    match compression.codec {
        Codec::None => {
            io::copy(source, &mut out)?;
            Ok(out)
        }
        Codec::Gzip => {
            let level = match u32::try_from(compression.level) {
                Ok(level) => flate2::Compression::new(level.min(9)),
                Err(_) => flate2::Compression::default(),
            };
            let mut gzip = flate2::write::GzEncoder::new(out, level);
            io::copy(source, &mut gzip)?;
            gzip.finish()
        }
        Codec::Snappy => write_snappy(source, out),
        Codec::Lz4 => {
            let mut lz4 = lz4::EncoderBuilder::new()
                .level(compression.level.unsigned_abs())
                .block_size(lz4::BlockSize::Max64KB)
                .block_mode(lz4::BlockMode::Independent)
                .block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum)
                .checksum(lz4::ContentChecksum::NoChecksum)
                .build(out)?;
            io::copy(source, &mut lz4)?;
            let (out, finished) = lz4.finish();
            finished.map(|()| out)
        }
        Codec::Zstd => {
            let mut zstd = zstd::stream::write::Encoder::new(out, compression.level)?;
            io::copy(source, &mut zstd)?;
            zstd.finish()
        }
    }
}

/// The snappy-java stream header: magic, version and minimum compatible version.
const SNAPPY_HEADER: [u8; 16] = *b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
const SNAPPY_MAGIC_BYTES: usize = 8;
/// snappy-java's block size.
const SNAPPY_BLOCK_BYTES: usize = 32 << 10;
/// The maximum expansion ratio: a 3-byte copy element yields at most 64 bytes.
const SNAPPY_MAX_EXPANSION: usize = 22;

/// Reads a raw block, or the blocks of a stream one by one.
struct SnappyReader<'a> {
    remaining: &'a [u8],
    framed: bool,
    block: Vec<u8>,
    position: usize,
}

impl<'a> SnappyReader<'a> {
    fn new(data: &'a [u8]) -> io::Result<Self> {
        let framed = data.starts_with(&SNAPPY_HEADER[..SNAPPY_MAGIC_BYTES]);
        let remaining = match framed {
            true => data.get(SNAPPY_HEADER.len()..).ok_or(io::ErrorKind::UnexpectedEof)?,
            false => data,
        };
        Ok(SnappyReader { remaining, framed, block: Vec::new(), position: 0 })
    }

    /// Returns the next compressed block.
    fn next_block(&mut self) -> io::Result<&'a [u8]> {
        if !self.framed {
            return Ok(std::mem::take(&mut self.remaining));
        }
        let (length, rest) =
            self.remaining.split_first_chunk::<4>().ok_or(io::ErrorKind::UnexpectedEof)?;
        let length = u32::from_be_bytes(*length) as usize;
        let block = rest.get(..length).ok_or(io::ErrorKind::UnexpectedEof)?;
        self.remaining = &rest[length..];
        Ok(block)
    }
}

impl Read for SnappyReader<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        while self.position == self.block.len() {
            if self.remaining.is_empty() {
                return Ok(0);
            }
            let block = self.next_block()?;
            let claimed = snap::raw::decompress_len(block)?;
            if claimed > block.len().saturating_mul(SNAPPY_MAX_EXPANSION) {
                return Err(io::Error::from(io::ErrorKind::InvalidData));
            }
            self.block.resize(claimed, 0);
            let size = snap::raw::Decoder::new().decompress(block, &mut self.block)?;
            self.block.truncate(size);
            self.position = 0;
        }
        let size = (&self.block[self.position..]).read(buf)?;
        self.position += size;
        Ok(size)
    }
}

fn write_snappy(source: &mut dyn Read, mut out: Vec<u8>) -> io::Result<Vec<u8>> {
    out.extend_from_slice(&SNAPPY_HEADER);
    let mut encoder = snap::raw::Encoder::new();
    let mut plain = Vec::with_capacity(SNAPPY_BLOCK_BYTES);
    loop {
        plain.clear();
        source.take(SNAPPY_BLOCK_BYTES as u64).read_to_end(&mut plain)?;
        if plain.is_empty() {
            return Ok(out);
        }
        let block = encoder.compress_vec(&plain)?;
        out.write_all(&(block.len() as u32).to_be_bytes())?;
        out.write_all(&block)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

    fn text(size: usize) -> Vec<u8> {
        (0..size).map(|position| (position * position / 97 % 61) as u8 + b'0').collect()
    }

    fn compress_bytes(codec: Codec, level: i32, data: &[u8]) -> Vec<u8> {
        compress(Compression { codec, level }, &mut &data[..], Vec::new()).expect("in memory")
    }

    #[test]
    fn codecs_round_trip() {
        for codec in CODECS {
            for size in [0, 1, 100, 32 << 10, 300_001] {
                for level in [1, 9] {
                    let data = text(size);
                    let compressed = compress_bytes(codec, level, &data);
                    assert!(codec == Codec::None || size < 1_000 || compressed.len() < size);
                    let decompressed = decompress(codec, &compressed, size);
                    assert_eq!(decompressed.as_ref(), Ok(&data), "{codec:?} {size}");
                    if size > 0 {
                        let rejected = decompress(codec, &compressed, size - 1);
                        assert!(matches!(rejected, Err(DecodeError::TooLarge { .. })), "{codec:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn incompatible_lz4_frames_are_rejected() {
        let data = text(150_000);
        let frame = |mode, size| {
            let builder = lz4::EncoderBuilder::new().block_mode(mode).block_size(size).clone();
            let mut encoder = builder.build(Vec::new()).expect("in memory");
            encoder.write_all(&data).expect("in memory");
            encoder.finish().0
        };
        let check = |frame: &[u8]| check_client_compatibility(Codec::Lz4, frame);
        for size in [lz4::BlockSize::Max64KB, lz4::BlockSize::Max4MB] {
            assert_eq!(check(&frame(lz4::BlockMode::Independent, size.clone())), Ok(()));
            let linked = frame(lz4::BlockMode::Linked, size);
            assert_eq!(check(&linked), Err(DecodeError::Lz4Frame("dependent blocks")));
            // Frames that are already stored remain readable.
            assert_eq!(decompress(Codec::Lz4, &linked, data.len()).as_ref(), Ok(&data));
        }
        let valid = compress_bytes(Codec::Lz4, 1, &data);
        assert_eq!(check(&valid), Ok(()));
        for len in 0..valid.len() {
            assert!(matches!(check(&valid[..len]), Err(DecodeError::Lz4Frame(_))), "{len}");
        }
        assert_eq!(check(&[&valid[..], b"more"].concat()), Err(DecodeError::Trailing(4)));
        for (position, bits) in [(0, 1), (4, 0xc0), (4, 0x20), (4, 1), (4, 2), (5, 1), (5, 0x80)] {
            let mut changed = valid.clone();
            changed[position] ^= bits;
            assert!(matches!(check(&changed), Err(DecodeError::Lz4Frame(_))), "{position} {bits}");
        }
    }

    #[test]
    fn codec_ids_match_kafka() {
        for (id, codec) in (0..).zip(CODECS) {
            assert_eq!((codec.id(), Codec::from_id(id)), (id, Some(codec)));
        }
        assert_eq!((Codec::from_id(5), Codec::from_id(-1)), (None, None));
    }

    #[test]
    fn raw_snappy_block_is_accepted() {
        let data = text(100_000);
        let raw = snap::raw::Encoder::new().compress_vec(&data).expect("in memory");
        assert_eq!(decompress(Codec::Snappy, &raw, data.len()), Ok(data));
    }

    #[test]
    fn extreme_levels_round_trip() {
        let data = text(10_000);
        for (codec, level) in
            [(Codec::Gzip, -1), (Codec::Lz4, 17), (Codec::Zstd, -131_072), (Codec::Zstd, 22)]
        {
            let compressed = compress_bytes(codec, level, &data);
            assert_eq!(
                decompress(codec, &compressed, data.len()).as_ref(),
                Ok(&data),
                "{codec:?} {level}"
            );
        }
    }
}
