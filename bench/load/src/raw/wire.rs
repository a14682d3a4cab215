//! Request encoding and response decoding, for API versions without tagged fields.

use std::io::{self, BufRead, BufReader, Read};
use std::net::TcpStream;
use std::path::Path;

use super::stream::Stream;

/// Small, so that reading a header copies few of the records after it.
const BUFFER_BYTES: usize = 512;
const API_VERSIONS: Api = Api {
    key: 18,
    version: 0,
};

pub struct Api {
    pub key: i16,
    pub version: i16,
}

#[derive(Default)]
pub struct Encoder(pub Vec<u8>);

impl Encoder {
    pub fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.extend_from_slice(bytes);
        self
    }

    pub fn i8(&mut self, value: i8) -> &mut Self {
        self.bytes(&value.to_be_bytes())
    }

    pub fn i16(&mut self, value: i16) -> &mut Self {
        self.bytes(&value.to_be_bytes())
    }

    pub fn i32(&mut self, value: i32) -> &mut Self {
        self.bytes(&value.to_be_bytes())
    }

    pub fn i64(&mut self, value: i64) -> &mut Self {
        self.bytes(&value.to_be_bytes())
    }

    /// Appends a length or an index.
    pub fn count(&mut self, value: usize) -> &mut Self {
        self.i32(value as i32)
    }

    pub fn varint(&mut self, value: i64) -> &mut Self {
        let mut zigzag = ((value << 1) ^ (value >> 63)) as u64;
        while zigzag >= 0x80 {
            self.0.push(zigzag as u8 | 0x80);
            zigzag >>= 7;
        }
        self.bytes(&[zigzag as u8])
    }

    /// Starts an array of one topic.
    pub fn topic(&mut self, name: &str) -> &mut Self {
        self.count(1).i16(name.len() as i16).bytes(name.as_bytes())
    }

    /// Sets the size of a request whose last `trailing` bytes are sent separately.
    pub fn frame(&mut self, trailing: usize) -> &[u8] {
        let size = (self.0.len() - 4 + trailing) as u32;
        self.0[..4].copy_from_slice(&size.to_be_bytes());
        &self.0
    }
}

pub struct Connection {
    reader: BufReader<Stream>,
    requests: i32,
    responses: i32,
    /// The bytes left in the current response.
    unread: usize,
    /// `recv` takes a buffer even when the kernel does not write to it.
    discard: Vec<u8>,
}

impl Connection {
    pub fn open(address: &str, ca: Option<&Path>) -> io::Result<Self> {
        let stream = Stream::connect(address, ca)?;
        let reader = BufReader::with_capacity(BUFFER_BYTES, stream);
        let mut connection = Connection {
            reader,
            requests: 0,
            responses: 0,
            unread: 0,
            discard: Vec::new(),
        };
        // Waiting for a response keeps many connections from overflowing the listen queue.
        let request = connection.request(API_VERSIONS);
        connection.call(request)?;
        connection.check_error("ApiVersions")?;
        connection.end_response()?;
        Ok(connection)
    }

    pub fn socket(&self) -> &TcpStream {
        self.reader.get_ref().socket()
    }

    pub fn has_buffered_input(&self) -> bool {
        !self.reader.buffer().is_empty() || self.reader.get_ref().has_buffered_input()
    }

    /// Returns the header of the next request.
    pub fn request(&mut self, api: Api) -> Encoder {
        self.requests += 1;
        let mut request = Encoder(Vec::with_capacity(BUFFER_BYTES));
        request.i32(0).i16(api.key).i16(api.version);
        request.i32(self.requests).i16(0); // empty client ID
        request
    }

    pub fn send(&mut self, mut request: Encoder) -> io::Result<()> {
        self.reader.get_mut().write_all(request.frame(0))
    }

    /// Sends a request and reads the header of its response.
    pub fn call(&mut self, request: Encoder) -> io::Result<()> {
        self.send(request)?;
        self.begin_response()
    }

    pub fn begin_response(&mut self) -> io::Result<()> {
        self.unread = 4;
        self.unread = self.count()?;
        self.responses += 1;
        let (actual, expected) = (self.i32()?, self.responses);
        ensure!(
            actual == expected,
            "expected correlation ID {expected}, got {actual}"
        );
        Ok(())
    }

    pub fn end_response(&mut self) -> io::Result<()> {
        self.skip(self.unread)
    }

    fn advance(&mut self, bytes: usize) -> io::Result<()> {
        ensure!(bytes <= self.unread, "the response is truncated");
        self.unread -= bytes;
        Ok(())
    }

    fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        self.advance(N)?;
        let mut bytes = [0; N];
        self.reader.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    pub fn i32(&mut self) -> io::Result<i32> {
        self.array().map(i32::from_be_bytes)
    }

    pub fn i64(&mut self) -> io::Result<i64> {
        self.array().map(i64::from_be_bytes)
    }

    /// Reads a length or an index. Null has length 0.
    pub fn count(&mut self) -> io::Result<usize> {
        Ok(self.i32()?.max(0) as usize)
    }

    pub fn string(&mut self) -> io::Result<String> {
        let mut bytes = vec![0; i16::from_be_bytes(self.array()?).max(0) as usize];
        self.advance(bytes.len())?;
        self.reader.read_exact(&mut bytes)?;
        String::from_utf8(bytes).map_err(io::Error::other)
    }

    /// Reads an error code and fails unless it is 0.
    pub fn check_error(&mut self, api: &str) -> io::Result<()> {
        let code = i16::from_be_bytes(self.array()?);
        ensure!(code == 0, "{api} failed with error code {code}");
        Ok(())
    }

    /// Reads the start of an array of one topic, and returns its number of partitions.
    pub fn topic(&mut self) -> io::Result<usize> {
        ensure!(self.count()? == 1, "expected one topic in the response");
        self.string()?;
        self.count()
    }

    /// Reads a partition index, which must be one of `requested`, and checks its error code.
    pub fn partition(&mut self, api: &str, requested: &[usize]) -> io::Result<usize> {
        let partition = self.count()?;
        ensure!(
            requested.contains(&partition),
            "{api} returned unrequested partition {partition}"
        );
        self.check_error(api)?;
        Ok(partition)
    }

    pub fn skip_array(&mut self, element_bytes: usize) -> io::Result<()> {
        let elements = self.count()?;
        self.skip(elements * element_bytes)
    }

    /// Drops bytes. Without TLS, those that are still in the kernel are not copied.
    pub fn skip(&mut self, bytes: usize) -> io::Result<()> {
        self.advance(bytes)?;
        let buffered = bytes.min(self.reader.buffer().len());
        self.reader.consume(buffered);
        let mut remaining = bytes - buffered;
        self.discard.resize(self.discard.len().max(remaining), 0);
        while remaining > 0 {
            let buffer = &mut self.discard[..remaining];
            let dropped = self.reader.get_mut().discard(buffer)?;
            ensure!(dropped > 0, "the broker closed the connection");
            remaining -= dropped;
        }
        Ok(())
    }
}
