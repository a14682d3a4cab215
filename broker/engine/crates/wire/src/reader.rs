//! Decodes fields from an untrusted frame.
//!
//! 1. Lengths are checked against the remaining bytes before allocating.
//! 2. Strings, bytes and records are slices of the frame, never copies.
//! 3. Arrays are charged to a memory budget proportional to the frame size, because a one-byte
//!    element on the wire can take a hundred bytes in memory.

use bytes::Bytes;
use uuid::Uuid;

use crate::error::DecodeError;
use crate::records::Records;
use crate::string::Str;

type Result<T> = std::result::Result<T, DecodeError>;

/// The memory budget that every frame gets.
const BUDGET_BASE_BYTES: usize = 1 << 20;
/// The additional budget per byte of the frame.
const BUDGET_FACTOR: usize = 8;
/// The budget cap, which every decoding thread may use at once. Fits a commit of 400,000
/// partitions.
const BUDGET_MAX_BYTES: usize = 64 << 20;
/// Kafka's string length limit, for both classic and compact strings.
const STRING_MAX_BYTES: usize = i16::MAX as usize;

/// A cursor over one frame.
#[derive(Clone, Debug)]
pub struct Reader {
    data: Bytes,
    position: usize,
    end: usize,
    budget_bytes: usize,
    spent_bytes: usize,
}

macro_rules! fixed {
    ($($(#[$doc:meta])* $name:ident: $type:ty;)*) => {$(
        $(#[$doc])*
        ///
        /// # Errors
        /// `Truncated`.
        pub fn $name(&mut self) -> Result<$type> {
            Ok(<$type>::from_be_bytes(self.array_of()?))
        }
    )*};
}

impl Reader {
    /// Creates a reader with the default memory budget.
    pub fn new(data: Bytes) -> Self {
        let budget = BUDGET_BASE_BYTES.saturating_add(data.len().saturating_mul(BUDGET_FACTOR));
        Self::with_budget(data, budget.min(BUDGET_MAX_BYTES))
    }

    /// Creates a reader whose decoded arrays may use `budget_bytes` in total.
    pub fn with_budget(data: Bytes, budget_bytes: usize) -> Self {
        let end = data.len();
        Reader { data, position: 0, end, budget_bytes, spent_bytes: 0 }
    }

    pub fn remaining(&self) -> usize {
        self.end - self.position
    }

    /// Checks that everything was read.
    ///
    /// # Errors
    /// `Trailing`.
    pub fn finish(&self) -> Result<()> {
        match self.remaining() {
            0 => Ok(()),
            left => Err(DecodeError::Trailing(left)),
        }
    }

    /// Reads `len` bytes without copying.
    ///
    /// # Errors
    /// `Truncated`.
    pub fn take(&mut self, len: usize) -> Result<Bytes> {
        self.ensure_remaining(len)?;
        let slice = self.data.slice(self.position..self.position + len);
        self.position += len;
        Ok(slice)
    }

    /// Reads all remaining bytes without copying.
    pub fn rest(&mut self) -> Bytes {
        let slice = self.data.slice(self.position..self.end);
        self.position = self.end;
        slice
    }

    fn ensure_remaining(&self, len: usize) -> Result<()> {
        let have = self.remaining();
        if len > have {
            return Err(DecodeError::Truncated { need: len, have });
        }
        Ok(())
    }

    fn array_of<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.ensure_remaining(N)?;
        let mut out = [0; N];
        out.copy_from_slice(&self.data[self.position..self.position + N]);
        self.position += N;
        Ok(out)
    }

    fixed! {
        /// A byte.
        u8: u8;
        /// `int8`.
        i8: i8;
        /// `int16`.
        i16: i16;
        /// `uint16`.
        u16: u16;
        /// `int32`.
        i32: i32;
        /// `uint32`.
        u32: u32;
        /// `int64`.
        i64: i64;
        /// `float64`.
        f64: f64;
    }

    /// Reads a `bool`. Any nonzero byte is true.
    ///
    /// # Errors
    /// `Truncated`.
    pub fn bool(&mut self) -> Result<bool> {
        Ok(self.u8()? != 0)
    }

    /// Reads a 16-byte UUID.
    ///
    /// # Errors
    /// `Truncated`.
    pub fn uuid(&mut self) -> Result<Uuid> {
        Ok(Uuid::from_bytes(self.array_of()?))
    }

    /// Reads an unsigned varint of at most 5 bytes (KIP-482).
    ///
    /// # Errors
    /// `Truncated` or `Varint`.
    pub fn uvarint(&mut self) -> Result<u32> {
        let mut value = 0u64;
        for shift in (0..35).step_by(7) {
            let byte = self.u8()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return u32::try_from(value).map_err(|_| DecodeError::Varint);
            }
        }
        Err(DecodeError::Varint)
    }

    /// Reads a zigzag varint of at most 10 bytes, as used in records.
    ///
    /// # Errors
    /// `Truncated` or `Varint`.
    pub fn varlong(&mut self) -> Result<i64> {
        let mut value = 0u64;
        for shift in (0..70).step_by(7) {
            let byte = self.u8()?;
            if shift == 63 && byte > 1 {
                return Err(DecodeError::Varint);
            }
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok((value >> 1) as i64 ^ -((value & 1) as i64));
            }
        }
        Err(DecodeError::Varint)
    }

    /// Reads a zigzag varint that must fit in 32 bits.
    ///
    /// # Errors
    /// `Truncated` or `Varint`.
    pub fn varint(&mut self) -> Result<i32> {
        i32::try_from(self.varlong()?).map_err(|_| DecodeError::Varint)
    }

    /// Reads a compact length: 0 for null, otherwise the length plus one.
    fn compact_len(&mut self) -> Result<Option<usize>> {
        Ok((self.uvarint()? as usize).checked_sub(1))
    }

    fn string_len(&mut self, flexible: bool) -> Result<Option<usize>> {
        if flexible {
            self.compact_len()
        } else {
            Ok(usize::try_from(self.i16()?).ok())
        }
    }

    fn bytes_len(&mut self, flexible: bool) -> Result<Option<usize>> {
        if flexible {
            self.compact_len()
        } else {
            Ok(usize::try_from(self.i32()?).ok())
        }
    }

    /// Reads a nullable string. `flexible` selects the compact encoding.
    ///
    /// # Errors
    /// `Truncated`, `Length`, `Utf8`.
    pub fn nullable_string(&mut self, flexible: bool) -> Result<Option<Str>> {
        let Some(len) = self.string_len(flexible)? else { return Ok(None) };
        if len > STRING_MAX_BYTES {
            return Err(DecodeError::Length(i64::try_from(len).unwrap_or(i64::MAX)));
        }
        Str::from_utf8(self.take(len)?).map(Some).map_err(|_| DecodeError::Utf8)
    }

    pub fn string(&mut self, flexible: bool) -> Result<Str> {
        self.nullable_string(flexible)?.ok_or(DecodeError::UnexpectedNull)
    }

    pub fn nullable_bytes(&mut self, flexible: bool) -> Result<Option<Bytes>> {
        match self.bytes_len(flexible)? {
            Some(len) => self.take(len).map(Some),
            None => Ok(None),
        }
    }

    pub fn bytes(&mut self, flexible: bool) -> Result<Bytes> {
        self.nullable_bytes(flexible)?.ok_or(DecodeError::UnexpectedNull)
    }

    pub fn nullable_records(&mut self, flexible: bool) -> Result<Option<Records>> {
        Ok(self.nullable_bytes(flexible)?.map(Records::from))
    }

    pub fn records(&mut self, flexible: bool) -> Result<Records> {
        self.bytes(flexible).map(Records::from)
    }

    /// Reads a nullable array. `element_bytes` is the minimum encoded size of an element.
    ///
    /// # Errors
    /// `Truncated` if the elements cannot fit in the remaining bytes, `TooLarge` if they would
    /// exceed the memory budget, or any error from `element`.
    pub fn nullable_array<T>(
        &mut self,
        flexible: bool,
        element_bytes: usize,
        mut element: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Option<Vec<T>>> {
        let Some(count) = self.bytes_len(flexible)? else { return Ok(None) };
        self.ensure_remaining(count.saturating_mul(element_bytes.max(1)))?;
        self.charge(count.saturating_mul(size_of::<T>()))?;
        let mut out = Vec::with_capacity(count);
        for _ in 0..count {
            out.push(element(self)?);
        }
        Ok(Some(out))
    }

    pub fn array<T>(
        &mut self,
        flexible: bool,
        element_bytes: usize,
        element: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        self.nullable_array(flexible, element_bytes, element)?.ok_or(DecodeError::UnexpectedNull)
    }

    /// Reads a nullable struct. A negative marker byte means null.
    ///
    /// # Errors
    /// `Truncated`, or any error from `read`.
    pub fn nullable_struct<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<Option<T>> {
        if self.i8()? < 0 {
            return Ok(None);
        }
        read(self).map(Some)
    }

    /// Reads the tagged fields of a flexible struct (KIP-482). `field` returns whether it
    /// recognized and decoded the tag; other tags are skipped.
    ///
    /// # Errors
    /// `Truncated`, `TaggedField`, or any error from `field`.
    pub fn tagged_fields(
        &mut self,
        mut field: impl FnMut(u32, &mut Self) -> Result<bool>,
    ) -> Result<()> {
        let count = self.uvarint()? as usize;
        self.ensure_remaining(count.saturating_mul(2))?;
        for _ in 0..count {
            let tag = self.uvarint()?;
            let len = self.uvarint()? as usize;
            self.ensure_remaining(len)?;
            let (outer, inner) = (self.end, self.position + len);
            self.end = inner;
            let recognized = field(tag, self)?;
            if recognized && self.position != inner {
                return Err(DecodeError::TaggedField { tag, left: inner - self.position });
            }
            self.position = inner;
            self.end = outer;
        }
        Ok(())
    }

    pub fn skip_tagged_fields(&mut self) -> Result<()> {
        self.tagged_fields(|_, _| Ok(false))
    }

    fn charge(&mut self, bytes: usize) -> Result<()> {
        self.spent_bytes = self.spent_bytes.saturating_add(bytes);
        if self.spent_bytes > self.budget_bytes {
            return Err(DecodeError::TooLarge { budget_bytes: self.budget_bytes });
        }
        Ok(())
    }
}
