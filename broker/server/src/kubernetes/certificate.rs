//! Decides when the brokers' certificate must be issued again.

use std::net::IpAddr;
use std::time::Duration;

use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use x509_cert::Certificate;
use x509_cert::der::Decode;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;

/// Accepts what a certificate can name.
pub(super) fn host(text: &str) -> Result<String, &'static str> {
    let name = text.strip_prefix("*.").unwrap_or(text);
    let checked = ServerName::try_from(name).map(|_| text.to_ascii_lowercase());
    checked.map_err(|_| "use an IP address or a DNS name, which may begin with *.")
}

/// Why the certificate needs to be replaced. `now` is the time since 1970.
pub(super) fn renewal_reason(pem: &str, hosts: &[String], now: Duration) -> Option<String> {
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).ok();
    let Some(certificate) = der.and_then(|der| Certificate::from_der(&der).ok()) else {
        return Some("there was no certificate".to_owned());
    };
    let signed = certificate.tbs_certificate();
    let names = signed.get_extension::<SubjectAltName>().ok().flatten();
    let names = names.map(|(_, names)| names.0).unwrap_or_default();
    if let Some(host) = hosts
        .iter()
        .find(|host| !names.iter().any(|name| is_host(name, host)))
    {
        return Some(format!("the certificate did not name {host}"));
    }
    let start = signed.validity().not_before.to_unix_duration();
    let end = signed.validity().not_after.to_unix_duration();
    let is_due = end.saturating_sub(now) <= end.saturating_sub(start) / 3;
    is_due.then(|| "less than a third of the validity remained".to_owned())
}

fn is_host(name: &GeneralName, host: &str) -> bool {
    match (name, host.parse::<IpAddr>()) {
        (GeneralName::DnsName(name), Err(_)) => name.as_str() == host,
        (GeneralName::IpAddress(bytes), Ok(IpAddr::V4(ip))) => bytes.as_bytes() == ip.octets(),
        (GeneralName::IpAddress(bytes), Ok(IpAddr::V6(ip))) => bytes.as_bytes() == ip.octets(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use replicamq_transport::clock;

    use super::*;
    use crate::cluster::init::authority::Authority;

    #[test]
    fn a_certificate_is_renewed_for_a_new_host_and_in_its_last_third() {
        let hosts = ["*.mq.test", "127.0.0.1", "::1"].map(str::to_owned);
        let authority = Authority::from_pem(&Authority::generate().unwrap()).unwrap();
        let pem = authority.issue_for("mq", &hosts, 90).unwrap().certificate;
        let day =
            |day: u64| Duration::from_millis(clock::unix_ms()) + Duration::from_hours(24 * day);
        assert_eq!(renewal_reason(&pem, &hosts, day(59)), None);
        assert_eq!(renewal_reason(&pem, &hosts[1..], day(0)), None);
        for late in [60, 1000] {
            assert!(
                renewal_reason(&pem, &hosts, day(late))
                    .unwrap()
                    .contains("third")
            );
        }
        for new in ["mq.test", "127.0.0.2", "::2"] {
            assert!(
                renewal_reason(&pem, &[new.to_owned()], day(0))
                    .unwrap()
                    .contains(new)
            );
        }
        assert!(renewal_reason(&pem[..100], &hosts, day(0)).is_some());
    }
}
