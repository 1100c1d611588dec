//! Classifies a request by its peer and by its `Host`, `Origin` and Fetch Metadata headers.

use std::convert::Infallible;
use std::net::IpAddr;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Uri, header};
use replicamq::host::{Host, PeerInfo, Source};
use replicamq_config::AdminAccess;

pub(super) const FOREIGN: &str =
    "the request comes from another web site: add that site to admin_origins if it is trusted";

const UNVERIFIED: &str = "a browser may make this request only from a page of this broker";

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
        let host = Host::of(parts);
        let is_accepted = |hosts: &Vec<String>| match &host {
            Some(host) => {
                let name = host.name();
                host.is_loopback() || name.parse::<IpAddr>().is_ok() || hosts.contains(&name)
            }
            // Only an HTTP/1.0 tool sends no Host.
            None => !headers.contains_key(header::HOST),
        };
        let is_browser = is_browser(headers);
        Self {
            source: Source::of(parts, peer.address),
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

fn is_browser(headers: &HeaderMap) -> bool {
    let agent = text(headers, "user-agent").unwrap_or("");
    let is_script = agent.contains("PowerShell");
    headers.contains_key("sec-fetch-site") || agent.starts_with("Mozilla/") && !is_script
}

fn site(headers: &HeaderMap, host: Option<&Host>, listed: &[String], is_browser: bool) -> Site {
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
    match page.and_then(|page| page.authority().cloned()).map(Host) {
        Some(page) if Some(&page) == host => Site::Own,
        // ActiveMQ's manual tells scripts to send `Origin: http://localhost`.
        Some(page) if !is_browser && page.is_loopback() => Site::Unknown,
        _ => Site::Foreign,
    }
}
