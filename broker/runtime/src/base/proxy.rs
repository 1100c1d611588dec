//! Chooses the proxy for a request from the variables that curl and Go read.
//!
//! The HTTP library's own choice ignores the URL's scheme, and knows neither networks nor subdomains in `NO_PROXY`.

use std::net::IpAddr;

use ipnet::IpNet;
use replicamq_config::Issuer;
use ureq::http::Uri;

/// The URL of the proxy, or `None` for a direct connection.
pub(super) fn for_url(url: &str, variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let either_case = |name: &str| {
        let values = [name.to_owned(), name.to_uppercase()].map(|it| variable(&it));
        values
            .into_iter()
            .flatten()
            .find(|it| !it.trim().is_empty())
    };
    let uri: Uri = url.parse().ok()?;
    let scheme = uri.scheme_str()?;
    let host = uri.host()?.trim_end_matches('.').to_ascii_lowercase();
    let default_port = if scheme == "https" { 443 } else { 80 };
    let port = format!(":{}", uri.port_u16().unwrap_or(default_port));
    let exceptions = either_case("no_proxy").unwrap_or_default().to_lowercase();
    let mut exceptions = exceptions.split(|it: char| it == ',' || it.is_whitespace());
    let is_excepted = exceptions
        .any(|it| covers(it, &host) || it.strip_suffix(&port).is_some_and(|it| covers(it, &host)));
    if is_excepted || Issuer::is_loopback_url(url) {
        return None;
    }
    let proxy = either_case(&format!("{scheme}_proxy")).or_else(|| either_case("all_proxy"));
    proxy.map(|it| it.trim().to_owned())
}

/// `exception` is a domain with its subdomains, an address, a network, or a prefix followed by `*`.
fn covers(exception: &str, host: &str) -> bool {
    let address = |text: &str| text.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    if let Some(prefix) = exception.strip_suffix('*') {
        return host.starts_with(prefix);
    }
    if let Some(host) = address(host) {
        let network = exception.parse::<IpNet>();
        return address(exception) == Some(host) || network.is_ok_and(|it| it.contains(&host));
    }
    let domain = exception.trim_start_matches('*').trim_matches('.');
    let rest = host.strip_suffix(domain).filter(|_| !domain.is_empty());
    rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(url: &str, variables: &[(&str, &str)]) -> Option<String> {
        for_url(url, |name| {
            let found = variables.iter().find(|(key, _)| *key == name);
            found.map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn the_scheme_selects_the_variable() {
        let (secure, plain) = ("https://a.test", "http://a.test");
        for (url, variables, expected) in [
            (secure, &[("HTTP_PROXY", "p")][..], None),
            (plain, &[("HTTPS_PROXY", "p")], None),
            (plain, &[("HTTP_PROXY", "p")], Some("p")),
            (
                secure,
                &[("ALL_PROXY", "q"), ("HTTPS_PROXY", "p")],
                Some("p"),
            ),
            (
                secure,
                &[("all_proxy", "q"), ("https_proxy", "")],
                Some("q"),
            ),
            ("https://localhost:8443", &[("HTTPS_PROXY", "p")], None),
        ] {
            assert_eq!(
                chosen(url, variables).as_deref(),
                expected,
                "{url} {variables:?}"
            );
        }
    }

    #[test]
    fn exceptions_cover_domains_addresses_and_networks() {
        for (host, exceptions, is_direct) in [
            ("login.corp.test", "corp.test", true),
            ("Login.Corp.Test.", "localhost, .corp.TEST", true),
            ("corp.test", "a.test *.corp.test", true),
            ("notcorp.test", "corp.test", false),
            ("corp.test", "login.corp.test,,", false),
            ("corp.test", "corp.test:443", true),
            ("corp.test:8443", "corp.test:443", false),
            ("10.1.2.3:6443", "10.0.0.0/8", true),
            ("11.1.2.3", "10.0.0.0/8,2.3", false),
            ("10.1.2.3", "10.1.*", true),
            ("10.1.2.3", "*", true),
            ("[fd00::1]", "fd00::/8", true),
            ("[fd00::1]:6443", "[fd00:0::1]:6443", true),
        ] {
            let variables = [("HTTPS_PROXY", "p"), ("NO_PROXY", exceptions)];
            let proxy = chosen(&format!("https://{host}/keys"), &variables);
            assert_eq!(proxy.is_none(), is_direct, "{host} with {exceptions}");
        }
    }
}
