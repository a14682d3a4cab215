//! Decoding and encoding errors.

/// Malformed input. The connection must be closed, because the start of the next message is
/// unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("message is truncated: a field needs {need} bytes but only {have} remain")]
    Truncated { need: usize, have: usize },
    #[error("length {0} is out of bounds")]
    Length(i64),
    #[error("non-nullable field is null")]
    UnexpectedNull,
    #[error("variable-length integer is too long")]
    Varint,
    #[error("string is not valid UTF-8")]
    Utf8,
    /// The decoded data would exceed the memory budget.
    #[error("decoding would take more than {budget_bytes} bytes of memory")]
    TooLarge { budget_bytes: usize },
    #[error("tagged field {tag} has {left} trailing bytes")]
    TaggedField { tag: u32, left: usize },
    #[error("{0} trailing bytes after the message")]
    Trailing(usize),
    #[error("unsupported {message} version {version}")]
    Version { message: &'static str, version: i16 },
    #[error("record is malformed: {0}")]
    Record(&'static str),
    #[error("compressed records are corrupt")]
    Compression,
    #[error("LZ4 frame is not readable by all Kafka clients: {0}")]
    Lz4Frame(&'static str),
}

impl From<std::io::Error> for DecodeError {
    /// Only the compression codecs use `std::io` in this crate.
    fn from(_: std::io::Error) -> Self {
        DecodeError::Compression
    }
}

/// An encoding failure. Always indicates a bug in the caller, not in the peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    #[error("unsupported {message} version {version}")]
    Version { message: &'static str, version: i16 },
    /// A non-ignorable field is set in a version that lacks it.
    #[error("{field} is not supported in version {version}")]
    FieldNotInVersion {
        /// `Struct.field`.
        field: &'static str,
        version: i16,
    },
    #[error("{field} is not nullable in version {version}")]
    UnexpectedNull {
        /// `Struct.field`.
        field: &'static str,
        version: i16,
    },
    /// A string, array or bytes field overflows its length prefix.
    #[error("field of {0} elements or bytes is too long")]
    TooLong(usize),
}
