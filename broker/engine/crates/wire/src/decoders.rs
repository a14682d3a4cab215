//! Decompressors that keep their memory for the thread's next batch. For a small batch, setting it
//! up would take about as long as decoding.

use std::cell::Cell;
use std::io::{self, Read};

use zstd::zstd_safe::{get_error_name, DCtx, InBuffer, OutBuffer, ResetDirective};

/// Enough for the window of zstd's default level.
const MAX_KEPT_BYTES: usize = 4 << 20;
/// The frame header that the Java client and librdkafka write: independent blocks of 64 KiB,
/// without checksums or a content size.
const LZ4_HEADER: [u8; 7] = [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82];
const LZ4_BLOCK_BYTES: usize = 64 << 10;
const LZ4_UNCOMPRESSED: u32 = 1 << 31;

thread_local! {
    static ZSTD_CONTEXT: Cell<Option<DCtx<'static>>> = const { Cell::new(None) };
    static LZ4_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

fn zstd_error(code: usize) -> io::Error {
    io::Error::other(get_error_name(code))
}

/// Reads concatenated frames. Accepts windows up to 128 MiB, as clients do. Only the part in use
/// becomes resident.
pub(crate) struct ZstdReader<'a> {
    /// `None` only while the reader is dropped.
    context: Option<DCtx<'static>>,
    input: InBuffer<'a>,
    is_between_frames: bool,
}

impl<'a> ZstdReader<'a> {
    pub(crate) fn new(data: &'a [u8]) -> io::Result<Self> {
        let context = ZSTD_CONTEXT.take().or_else(DCtx::try_create);
        let mut context = context.ok_or(io::ErrorKind::OutOfMemory)?;
        context.reset(ResetDirective::SessionOnly).map_err(zstd_error)?;
        let input = InBuffer::around(data);
        Ok(ZstdReader { context: Some(context), input, is_between_frames: false })
    }
}

impl Read for ZstdReader<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let Some(context) = self.context.as_mut().filter(|_| !buf.is_empty()) else { return Ok(0) };
        let mut output = OutBuffer::around(buf);
        while output.pos() == 0 {
            let is_exhausted = self.input.pos() == self.input.src.len();
            if is_exhausted && self.is_between_frames {
                break;
            }
            let wanted = context.decompress_stream(&mut output, &mut self.input);
            self.is_between_frames = wanted.map_err(zstd_error)? == 0;
            if is_exhausted && !self.is_between_frames && output.pos() == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(output.pos())
    }
}

impl Drop for ZstdReader<'_> {
    fn drop(&mut self) {
        let kept = self.context.take().filter(|context| context.sizeof() <= MAX_KEPT_BYTES);
        let _ = ZSTD_CONTEXT.try_with(|cell| cell.set(kept));
    }
}

/// Reads the blocks of one frame.
pub(crate) struct Lz4Reader<'a> {
    blocks: &'a [u8],
    buffer: Vec<u8>,
    /// The part of `buffer` that has not been read yet.
    unread: std::ops::Range<usize>,
}

impl<'a> Lz4Reader<'a> {
    /// Returns `None` if the frame has another header than the usual one.
    pub(crate) fn new(frame: &'a [u8]) -> Option<Self> {
        let (blocks, mut buffer) = (frame.strip_prefix(&LZ4_HEADER)?, LZ4_BUFFER.take());
        buffer.resize(LZ4_BLOCK_BYTES, 0);
        Some(Lz4Reader { blocks, buffer, unread: 0..0 })
    }

    /// Returns false at the end mark.
    fn decode_block(&mut self) -> io::Result<bool> {
        let (size, rest) = self.blocks.split_first_chunk().ok_or(io::ErrorKind::UnexpectedEof)?;
        let size = u32::from_le_bytes(*size);
        let len = (size & !LZ4_UNCOMPRESSED) as usize;
        if len == 0 {
            return Ok(false);
        }
        let split = rest.split_at_checked(len).filter(|_| len <= LZ4_BLOCK_BYTES);
        let (block, rest) = split.ok_or(io::ErrorKind::InvalidData)?;
        let decoded = if size & LZ4_UNCOMPRESSED == 0 {
            lz4::block::decompress_to_buffer(block, Some(LZ4_BLOCK_BYTES as i32), &mut self.buffer)?
        } else {
            self.buffer[..len].copy_from_slice(block);
            len
        };
        (self.blocks, self.unread) = (rest, 0..decoded);
        Ok(true)
    }
}

impl Read for Lz4Reader<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() && self.decode_block()? {}
        let len = (&self.buffer[self.unread.clone()]).read(buf)?;
        self.unread.start += len;
        Ok(len)
    }
}

impl Drop for Lz4Reader<'_> {
    fn drop(&mut self) {
        let _ = LZ4_BUFFER.try_with(|cell| cell.set(std::mem::take(&mut self.buffer)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compression::{check_client_compatibility, compress, Codec};

    fn read_all(mut reader: impl Read) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        reader.read_to_end(&mut out).ok().map(|_| out)
    }

    /// Compressed inputs, each followed by shortened and changed copies of it.
    fn samples(codec: Codec) -> Vec<Vec<u8>> {
        let noise = |n: u32| (n.wrapping_mul(n).wrapping_mul(2_654_435_761) >> 13) as u8;
        let mut samples = Vec::new();
        for (len, mask) in [(0, 0), (300, 3), (70_000, 0xff), (200_000, 1)] {
            let plain = Vec::from_iter((0..len).map(|n| noise(n) & mask));
            let whole = compress(codec.into(), &mut &plain[..], Vec::new()).unwrap();
            for position in (0..whole.len()).step_by(whole.len() / 60 + 1) {
                let mut changed = whole.clone();
                changed[position] ^= 0x11;
                samples.extend([whole[..position].to_vec(), changed, whole.clone()]);
            }
            samples.push(whole.repeat(2));
        }
        samples
    }

    #[test]
    fn zstd_reads_what_a_new_decoder_does_whatever_came_before() {
        for data in samples(Codec::Zstd) {
            let expected = read_all(zstd::stream::read::Decoder::with_buffer(&data[..]).unwrap());
            assert_eq!(read_all(ZstdReader::new(&data).unwrap()), expected);
            // Leaves the context in the middle of a frame.
            let _ = ZstdReader::new(&data).unwrap().read(&mut [0]);
        }
    }

    #[test]
    fn lz4_reads_what_the_frame_decoder_does() {
        let mut decoded = 0;
        for data in samples(Codec::Lz4) {
            let is_whole = check_client_compatibility(Codec::Lz4, &data).is_ok();
            let Some(reader) = Lz4Reader::new(&data).filter(|_| is_whole) else { continue };
            let expected = read_all(lz4::Decoder::new(&data[..]).unwrap());
            decoded += usize::from(expected.is_some());
            assert_eq!(read_all(reader), expected);
        }
        assert!(decoded > 100, "{decoded}");
    }
}
