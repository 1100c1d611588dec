//! The origin of a request on the admin port, and the credentials in its headers.

use std::net::{IpAddr, SocketAddr};

use axum::http::header;
use axum::http::request::Parts;
use axum::http::uri::Authority;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use replicamq_config::utf8_or_latin1;

use super::guard::ADMIN;
use super::server::PeerInfo;
use crate::http::is_forwarded;

/// The source of a request.
#[derive(Debug, Clone, Copy)]
pub struct Source {
    /// The peer of the connection, or the client in its PROXY header.
    pub address: SocketAddr,
    /// The peer and the `Host` are loopback addresses, and no header shows a proxy.
    pub is_local: bool,
}

impl Source {
    /// The source of a request that came from `address`.
    pub fn of(request: &Parts, address: SocketAddr) -> Self {
        let is_forwarded = is_forwarded(&request.headers);
        let is_proxied = request
            .extensions
            .get::<PeerInfo>()
            .is_some_and(|peer| peer.is_proxied);
        let is_local_host = Host::of(request).is_some_and(|host| host.is_loopback());
        Self {
            address,
            is_local: address.ip().is_loopback() && is_local_host && !is_forwarded && !is_proxied,
        }
    }
}

/// A host and port as a client wrote them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Host(pub Authority);

impl Host {
    /// The request's target: from the URI in HTTP/2, and otherwise from `Host`.
    pub fn of(request: &Parts) -> Option<Self> {
        let from_header =
            || Authority::try_from(request.headers.get(header::HOST)?.as_bytes()).ok();
        request
            .uri
            .authority()
            .cloned()
            .or_else(from_header)
            .map(Self)
    }

    /// In lower case, without the port, the brackets of an IPv6 address and a final dot.
    pub fn name(&self) -> String {
        let name = self.0.host().trim_matches(['[', ']']);
        name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
    }

    /// Whether it is `localhost` or a loopback address.
    pub fn is_loopback(&self) -> bool {
        let name = self.name();
        let address = name.parse::<IpAddr>();
        name == "localhost" || address.is_ok_and(|address| address.to_canonical().is_loopback())
    }
}

/// The user and the password in an `Authorization` header. A bearer token is a password of the built-in user,
/// unless it is a JWT, for which the user is ignored.
pub fn parse_authorization(value: &[u8]) -> Option<(String, String)> {
    let (scheme, value) = str::from_utf8(value).ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some((ADMIN.to_owned(), value.trim().to_owned()));
    }
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    // Java and Python clients encode in ISO 8859-1.
    let pair = utf8_or_latin1(&BASE64_STANDARD.decode(value.trim()).ok()?);
    let (user, password) = pair.split_once(':')?;
    Some((user.to_owned(), password.to_owned()))
}
