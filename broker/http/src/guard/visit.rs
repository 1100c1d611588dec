//! Classifies a request by its peer and by its `Host`, `Origin` and Fetch Metadata headers.

use std::convert::Infallible;
use std::net::IpAddr;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Uri, header};
use replicamq::host::{PeerInfo, Source};
use replicamq_config::AdminAccess;

pub(super) const FOREIGN: &str =
    "the request comes from another web site: add that site to admin_origins if it is trusted";

const UNVERIFIED: &str = "a browser may make this request only from a page of this broker";

/// Headers that only a proxy adds, besides `X-Forwarded-*`.
const FORWARDING: [&str; 5] = [
    "forwarded",
    "via",
    "x-real-ip",
    "x-client-ip",
    "true-client-ip",
];

/// The page that caused a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Site {
    /// A page of this port, or the user's own navigation.
    Own,
    /// A page of one of `admin_origins`.
    Listed(HeaderValue),
    Foreign,
    /// No header names one, as with most tools.
    Unknown,
}

/// The facts about a request that do not depend on its credentials.
#[derive(Debug, Clone)]
pub(crate) struct Visit {
    pub(crate) source: Source,
    pub(crate) is_browser: bool,
    /// The client uses HTTPS, with this port or with a proxy.
    pub(crate) is_secure: bool,
    pub(super) peer: PeerInfo,
    pub(super) site: Site,
    pub(super) is_host_accepted: bool,
}

impl Visit {
    pub(super) fn of(parts: &Parts, access: &AdminAccess) -> Self {
        let peer: &PeerInfo = parts.extensions.get().expect("the admin port adds it");
        let headers = &parts.headers;
        // HTTP/2 has the host in the URI.
        let host = match parts.uri.authority() {
            Some(authority) => Some(authority.clone()),
            None => text(headers, "host").and_then(|host| host.parse::<Authority>().ok()),
        };
        let name = host.as_ref().map(name_of);
        let is_forwarded = headers.keys().any(|name| {
            name.as_str().starts_with("x-forwarded") || FORWARDING.contains(&name.as_str())
        });
        let is_local_host = name.as_deref().is_some_and(is_loopback);
        // Only an HTTP/1.0 tool sends no Host.
        let is_accepted = |hosts: &Vec<String>| match &name {
            Some(name) => is_local_host || name.parse::<IpAddr>().is_ok() || hosts.contains(name),
            None => !headers.contains_key(header::HOST),
        };
        let is_browser = is_browser(headers);
        Self {
            source: Source {
                address: peer.address,
                is_local: peer.address.ip().is_loopback() && is_local_host && !is_forwarded,
            },
            is_browser,
            is_secure: peer.is_tls || text(headers, "x-forwarded-proto") == Some("https"),
            peer: peer.clone(),
            site: site(headers, host.as_ref(), &access.origins, is_browser),
            is_host_accepted: access.hosts.as_ref().is_none_or(is_accepted),
        }
    }

    /// Why the request must not change anything. A session cookie shows a browser, whatever the other headers say.
    pub(super) fn read_only(&self, has_session: bool) -> Option<&'static str> {
        match self.site {
            Site::Foreign => Some(FOREIGN),
            Site::Unknown if self.is_browser || has_session => Some(UNVERIFIED),
            Site::Own | Site::Listed(_) | Site::Unknown => None,
        }
    }
}

impl<S: Sync> FromRequestParts<S> for Visit {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(parts.extensions.get().cloned().expect("`protect` adds it"))
    }
}

pub(super) fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// In lower case, without the port, the brackets of an IPv6 address and a final dot.
fn name_of(authority: &Authority) -> String {
    let name = authority.host().trim_matches(['[', ']']);
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

fn is_loopback(name: &str) -> bool {
    let address = name.parse::<IpAddr>();
    name == "localhost" || address.is_ok_and(|address| address.to_canonical().is_loopback())
}

fn is_browser(headers: &HeaderMap) -> bool {
    let agent = text(headers, "user-agent").unwrap_or("");
    let is_script = agent.contains("PowerShell");
    headers.contains_key("sec-fetch-site") || agent.starts_with("Mozilla/") && !is_script
}

fn site(
    headers: &HeaderMap,
    host: Option<&Authority>,
    listed: &[String],
    is_browser: bool,
) -> Site {
    let origin = headers.get(header::ORIGIN);
    let is_listed = |origin: &&HeaderValue| listed.iter().any(|one| one == *origin);
    if let Some(origin) = origin.filter(is_listed) {
        return Site::Listed(origin.clone());
    }
    // Browsers send this header only to HTTPS and loopback addresses.
    match text(headers, "sec-fetch-site") {
        Some("same-origin" | "none") => return Site::Own,
        Some(_) => return Site::Foreign,
        None => {}
    }
    let Some(page) = origin.or_else(|| headers.get(header::REFERER)) else {
        return Site::Unknown;
    };
    let page = Uri::try_from(page.as_bytes()).ok();
    match page.as_ref().and_then(Uri::authority) {
        Some(page) if Some(page) == host => Site::Own,
        // ActiveMQ's manual tells scripts to send `Origin: http://localhost`.
        Some(page) if !is_browser && is_loopback(&name_of(page)) => Site::Unknown,
        _ => Site::Foreign,
    }
}
