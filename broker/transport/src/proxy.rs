//! Reads the header of the PROXY protocol, versions 1 and 2, in which a load balancer names its client.

#[cfg(any(test, fuzzing))]
pub mod fuzz;
#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;

use proxy_header::{ParseConfig, ProxyHeader};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

const V1_SIGNATURE: &[u8] = b"PROXY ";
const V2_SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

/// The longest line that version 1 allows.
const V1_BYTES_MAX: usize = 107;

/// The signature, the command, the address family and the length of the rest.
const V2_PREFIX_BYTES: usize = 16;

/// Version 2 with the command LOCAL.
const V2_LOCAL: u8 = 0x20;

/// The limit for a version 2 header with its TLVs. A certificate chain fits.
const V2_BYTES_MAX: usize = 16 << 10;

/// A usual header takes one read.
const READ_BYTES: usize = 512;

/// Why the start of a connection is not an acceptable header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Invalid {
    #[error(
        "its address is listed as a proxy, but it sent no PROXY header; enable the PROXY protocol in the proxy (send-proxy-v2 in HAProxy), or connect from another address"
    )]
    Missing,
    #[error("its PROXY header is malformed")]
    Malformed,
    #[error("its PROXY header is larger than {V2_BYTES_MAX} bytes")]
    TooLarge,
    #[error(
        "it sent a PROXY header, which this port does not accept from its address; check proxy_protocol, proxy_port_offset and the connector's proxyProtocol"
    )]
    Unexpected,
}

/// A complete header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Header {
    /// `None` for the proxy's own connections (LOCAL), and for clients without an IP address (UNKNOWN, Unix sockets).
    pub client: Option<SocketAddr>,
    length: usize,
}

/// Recognizes a header in the first bytes of a client that must not send one.
pub fn refuse_header(first: &[u8]) -> Result<(), Invalid> {
    if first.starts_with(V1_SIGNATURE) || first.starts_with(V2_SIGNATURE) {
        return Err(Invalid::Unexpected);
    }
    Ok(())
}

/// Consumes the header and no byte more, so that TLS can take over the socket. The caller limits the time.
///
/// The outer error means that the peer disconnected first.
pub async fn read_header(stream: &mut TcpStream) -> io::Result<Result<Header, Invalid>> {
    let (mut input, mut chunk) = (Vec::new(), [0; READ_BYTES]);
    loop {
        let (consumed, count) = (input.len(), stream.peek(&mut chunk).await?);
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        input.extend_from_slice(&chunk[..count]);
        let outcome = parse(&input).transpose();
        let own = match outcome {
            Some(Ok(header)) => header.length - consumed,
            Some(Err(_)) | None => count,
        };
        stream.read_exact(&mut chunk[..own]).await?;
        if let Some(outcome) = outcome {
            return Ok(outcome);
        }
    }
}

/// Returns `None` while the header is incomplete. Bytes behind it do not affect the result.
fn parse(input: &[u8]) -> Result<Option<Header>, Invalid> {
    let Some(bytes) = length(input)?.and_then(|length| input.get(..length)) else {
        return Ok(None);
    };
    // The address block of LOCAL must be ignored, even if it is inconsistent.
    let client = if let Some([V2_LOCAL, ..]) = bytes.strip_prefix(V2_SIGNATURE) {
        None
    } else {
        let (header, _) =
            ProxyHeader::parse(bytes, ParseConfig::default()).map_err(|_| Invalid::Malformed)?;
        header.proxied_address().map(|it| it.source)
    };
    Ok(Some(Header {
        client,
        length: bytes.len(),
    }))
}

/// The length of the header, once it is known. The library alone would wait for more of some headers that cannot become valid.
fn length(input: &[u8]) -> Result<Option<usize>, Invalid> {
    if input.starts_with(V1_SIGNATURE) {
        let end = input.iter().take(V1_BYTES_MAX).position(|it| *it == b'\n');
        if end.is_none() && input.len() >= V1_BYTES_MAX {
            return Err(Invalid::Malformed);
        }
        return Ok(end.map(|end| end + 1));
    }
    match input.strip_prefix(V2_SIGNATURE) {
        Some(&[_, _, high, low, ..]) => {
            let length = V2_PREFIX_BYTES + usize::from(u16::from_be_bytes([high, low]));
            if length > V2_BYTES_MAX {
                return Err(Invalid::TooLarge);
            }
            Ok(Some(length))
        }
        None if !V1_SIGNATURE.starts_with(input) && !V2_SIGNATURE.starts_with(input) => {
            Err(Invalid::Missing)
        }
        _ => Ok(None),
    }
}
