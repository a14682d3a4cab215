//! Framing between node and worker: two lengths, a JSON message and a binary body.

use std::fs::File;
use std::io::{self, Read, Write};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

const PREFIX_BYTES: usize = 8;
const HEAD_MAX: usize = 16 << 20;
/// Fits a decompressed batch of Kafka's default maximum size, with headroom.
const BODY_MAX: usize = 128 << 20;

/// Encodes the length prefix and JSON message.
fn head(message: &impl Serialize, body: &[Bytes]) -> io::Result<Vec<u8>> {
    let mut out = vec![0; PREFIX_BYTES];
    serde_json::to_writer(&mut out, message)?;
    let length = |bytes: usize, limit: usize| match u32::try_from(bytes) {
        Ok(length) if bytes <= limit => Ok(length.to_le_bytes()),
        _ => Err(io::Error::other(format!("{bytes} bytes exceed the frame size limit"))),
    };
    let body = length(body.iter().map(Bytes::len).sum(), BODY_MAX)?;
    let json = length(out.len() - PREFIX_BYTES, HEAD_MAX)?;
    out[..4].copy_from_slice(&json);
    out[4..PREFIX_BYTES].copy_from_slice(&body);
    Ok(out)
}

/// Decodes and validates the JSON and body lengths.
fn lengths(prefix: [u8; PREFIX_BYTES]) -> io::Result<(usize, usize)> {
    let [a, b, c, d, rest @ ..] = prefix;
    let lengths = (u32::from_le_bytes([a, b, c, d]) as usize, u32::from_le_bytes(rest) as usize);
    match lengths.0 <= HEAD_MAX && lengths.1 <= BODY_MAX {
        true => Ok(lengths),
        false => Err(io::Error::other("frame exceeds the size limit")),
    }
}

/// The worker's blocking end of the socket.
#[derive(Debug)]
pub(crate) struct Channel(pub File);

impl Channel {
    pub fn send(&self, message: &impl Serialize, body: &[Bytes]) -> io::Result<()> {
        let mut socket = &self.0;
        socket.write_all(&head(message, body)?)?;
        body.iter().try_for_each(|part| socket.write_all(part))
    }

    pub fn receive<M: DeserializeOwned>(&self) -> io::Result<(M, Bytes)> {
        let (mut socket, mut prefix) = (&self.0, [0; PREFIX_BYTES]);
        socket.read_exact(&mut prefix)?;
        let (json, body) = lengths(prefix)?;
        let mut frame = vec![0; json + body];
        socket.read_exact(&mut frame)?;
        split(frame, json)
    }
}

fn split<M: DeserializeOwned>(frame: Vec<u8>, json: usize) -> io::Result<(M, Bytes)> {
    let message = serde_json::from_slice(&frame[..json])?;
    Ok((message, Bytes::from(frame).slice(json..)))
}

/// Sends to a worker.
pub(crate) async fn send(
    socket: &mut UnixStream,
    message: &impl Serialize,
    body: &[Bytes],
) -> io::Result<()> {
    socket.write_all(&head(message, body)?).await?;
    for part in body {
        socket.write_all(part).await?;
    }
    Ok(())
}

/// Receives from a worker. Allocates as data arrives, because the declared length is untrusted.
pub(crate) async fn receive<M: DeserializeOwned>(
    socket: &mut UnixStream,
) -> io::Result<(M, Bytes)> {
    let mut prefix = [0; PREFIX_BYTES];
    socket.read_exact(&mut prefix).await?;
    let (json, body) = lengths(prefix)?;
    let mut frame = Vec::new();
    socket.take((json + body) as u64).read_to_end(&mut frame).await?;
    if frame.len() < json + body {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    split(frame, json)
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;

    use super::*;

    #[tokio::test]
    async fn frames_round_trip() {
        let (node, worker) = std::os::unix::net::UnixStream::pair().unwrap();
        node.set_nonblocking(true).unwrap();
        let mut node = UnixStream::from_std(node).unwrap();
        let worker = Channel(File::from(OwnedFd::from(worker)));
        let body = [Bytes::from(vec![7; 3_000_000]), Bytes::new(), Bytes::from_static(b"end")];
        let echo = std::thread::spawn(move || {
            let (text, body): (String, Bytes) = worker.receive().unwrap();
            worker.send(&text, &[body]).unwrap();
            worker.receive::<String>().expect_err("nothing follows")
        });
        send(&mut node, &"über", &body).await.unwrap();
        let (text, echoed): (String, Bytes) = receive(&mut node).await.unwrap();
        assert_eq!(
            (text.as_str(), echoed.len(), &echoed[3_000_000..]),
            ("über", 3_000_003, &b"end"[..])
        );
        drop(node);
        assert_eq!(echo.join().unwrap().kind(), io::ErrorKind::UnexpectedEof);
    }

    #[test]
    fn oversized_lengths_are_rejected() {
        assert_eq!(lengths([2, 0, 0, 0, 1, 0, 0, 0]).unwrap(), (2, 1));
        assert!(lengths([0xff; 8]).is_err());
    }
}
