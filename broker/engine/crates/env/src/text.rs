//! Text files that people save, such as certificates and credentials.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Reads a file in the encoding of its byte order mark, and otherwise as UTF-8.
///
/// Invalid sequences become U+FFFD, so a comment in a Windows code page is harmless.
///
/// # Errors
/// Fails for a file that is not text or exceeds `max_kib`. Errors never quote the file.
pub fn read_text(path: &Path, max_kib: u64) -> io::Result<String> {
    let (mut bytes, max_bytes) = (Vec::new(), max_kib << 10);
    if File::open(path)?.take(max_bytes + 1).read_to_end(&mut bytes)? as u64 > max_bytes {
        let message = format!("the file is larger than the limit of {max_kib} KiB");
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    let (text, ..) = encoding_rs::UTF_8.decode(&bytes);
    if text.contains('\0') {
        let message = "the file is binary, UTF-32, or UTF-16 without a byte order mark; \
                       save it as UTF-8 text";
        return Err(io::Error::new(ErrorKind::InvalidData, message));
    }
    Ok(text.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# clé\r\nname=value\r\n";

    fn read(bytes: &[u8]) -> io::Result<String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        read_text(file.path(), 1)
    }

    fn utf16(text: &str) -> [Vec<u8>; 2] {
        [u16::to_le_bytes, u16::to_be_bytes].map(|f| text.encode_utf16().flat_map(f).collect())
    }

    fn utf32(text: &str) -> [Vec<u8>; 2] {
        let units = || text.chars().map(u32::from);
        [u32::to_le_bytes, u32::to_be_bytes].map(|f| units().flat_map(f).collect())
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        let marked = format!("\u{feff}{TEXT}");
        for bytes in [utf16(&marked), [TEXT.into(), marked.into()]].concat() {
            assert_eq!(read(&bytes).unwrap(), TEXT);
        }
        assert_eq!(read(b"# cl\xe9\nname=value").unwrap(), "# cl\u{fffd}\nname=value");
    }

    #[test]
    fn other_encodings_say_how_to_save_the_file() {
        for bytes in [utf16(TEXT), utf32(TEXT), utf32(&format!("\u{feff}{TEXT}"))].concat() {
            assert!(read(&bytes).unwrap_err().to_string().ends_with("save it as UTF-8 text"));
        }
    }

    #[test]
    fn the_size_is_limited() {
        assert_eq!(read(&[b'x'; 1024]).unwrap().len(), 1024);
        assert_eq!(read(&[b'x'; 1025]).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }
}
