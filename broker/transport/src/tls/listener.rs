//! The side that listens. It shows the certificate that lies on the disk now: one that was renewed
//! counts for the next connection.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::server::{self, WantsServerCert};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{ConfigBuilder, Error, ServerConfig};
use tokio_rustls::server::TlsStream;
use tokio_rustls::{LazyConfigAcceptor, TlsAcceptor};
use x509_cert::Certificate;
use x509_cert::der::Decode;
use x509_cert::time::Time;

use super::files::{Pem, Role, Unusable};
use super::trust_store::ClientVerifier;
use super::{Offer, keystore, revocation, sni};
use crate::clock;
use crate::renewed::Renewed;
use replicamq_config::{Loaded, Refusal, Tls, TlsClients, Transport};

/// How often the log says that a certificate is too old, or will be soon.
const TELL_AGE_EVERY_MS: u64 = 24 * 3_600_000;

/// So long before its end a certificate should have been renewed, or a third of its life.
const SOON_MS: u64 = 14 * 24 * 3_600_000;

/// How often that is looked at, also where no client comes: the next master must not be the first to say so.
const LOOK_AT_AGE_EVERY: Duration = Duration::from_hours(1);

/// The ALPN names of client protocols. A client that offers only others gets none selected, and is not refused.
const ALPN_PROTOCOLS: [&[u8]; 2] = [b"mqtt", b"amqp"];

/// Answers handshakes.
#[derive(Debug)]
pub struct Acceptor {
    acceptors: Renewed<Acceptors, Unusable>,
    /// When the log last said so, in Unix time.
    age_told_ms: AtomicU64,
}

#[derive(Clone)]
struct Acceptors {
    programs: TlsAcceptor,
    /// Like `programs`, for clients that offer one of [`ALPN_PROTOCOLS`].
    with_alpn: TlsAcceptor,
    /// A browser that is asked for a certificate and has none gives up, so that one is asked only
    /// where it needs one.
    pages: TlsAcceptor,
    /// Offers HTTP/2, and never asks for a certificate.
    admin: TlsAcceptor,
    certificate: Age,
}

/// When a certificate ends.
#[derive(Clone)]
struct Age {
    ends_ms: u64,
    /// So long before that it is time to renew it.
    soon_ms: u64,
    /// As in `/etc/replicamq/broker.pem`, and when it ends, for people.
    words: Arc<(String, String)>,
}

impl Age {
    fn of(files: &Tls, certificate: Option<&CertificateDer<'_>>) -> Self {
        let certificate = certificate.and_then(|der| Certificate::from_der(der).ok());
        let validity = certificate.map(|certificate| *certificate.tbs_certificate().validity());
        let ms = |time: Time| u64::try_from(time.to_unix_duration().as_millis());
        let ends_ms = validity.and_then(|validity| ms(validity.not_after).ok());
        let begins_ms = validity.and_then(|validity| ms(validity.not_before).ok());
        let ends_ms = ends_ms.unwrap_or(u64::MAX);
        let life_ms = ends_ms.saturating_sub(begins_ms.unwrap_or_default());
        let end = validity.map_or_else(String::new, |validity| validity.not_after.to_string());
        Self {
            ends_ms,
            soon_ms: SOON_MS.min(life_ms / 3),
            words: Arc::new((files.certificate.display().to_string(), end)),
        }
    }

    /// What is wrong with it then, if anything is.
    fn complaint(&self, now_ms: u64) -> Option<String> {
        let (path, end) = &*self.words;
        if self.ends_ms < now_ms {
            Some(format!(
                "the certificate in {path} expired on {end}: clients will reject it"
            ))
        } else if self.ends_ms < now_ms.saturating_add(self.soon_ms) {
            Some(format!(
                "the certificate in {path} expires on {end}: renew it, or clients will reject it"
            ))
        } else {
            None
        }
    }
}

/// Refuses a configuration whose files cannot be used; gives a warning where they are too old.
pub fn check(loaded: &Loaded) -> Result<Option<String>, Refusal> {
    let Some(tls) = &loaded.config.tls else {
        return Ok(None);
    };
    let (certificate, key) = match tls.stores.identity {
        Some(_) => ("tls_keystore", "tls_keystore"),
        None => ("tls_certificate", "tls_key"),
    };
    let authorities = match tls.stores.trust {
        Some(_) => "tls_truststore",
        None => "tls_client_ca",
    };
    let sni_keys = ["tls_sni_certificate", "tls_sni_key", authorities];
    let sni_warning = sni::files(tls)
        .map(|it| check_files(loaded, &it, sni_keys))
        .transpose()?;
    Ok(check_files(loaded, tls, [certificate, key, authorities])?.or(sni_warning.flatten()))
}

/// Like [`check`], for files that these keys name: the certificate, its private key and the CAs.
pub(super) fn check_files(
    loaded: &Loaded,
    files: &Tls,
    [certificate, key, authorities]: [&str; 3],
) -> Result<Option<String>, Refusal> {
    let warning = |acceptors: Acceptors| acceptors.certificate.complaint(clock::unix_ms());
    read(files, Offer::default())
        .map(warning)
        .map_err(|unusable| {
            let key = match unusable.role {
                Role::Certificate => certificate,
                Role::Key => key,
                Role::Authorities => authorities,
                Role::Revocations => "tls_client_crl",
            };
            unusable.refusal(loaded, key)
        })
}

impl Acceptor {
    pub fn new(files: &Tls) -> Result<Self, Unusable> {
        Self::with_offer(files, Offer::default())
    }

    pub fn with_offer(files: &Tls, offer: Offer) -> Result<Self, Unusable> {
        let files = files.clone();
        let paths = paths(&files);
        let read = move || read(&files, offer);
        Ok(Self {
            acceptors: Renewed::new("the TLS certificate", paths, read)?,
            age_told_ms: AtomicU64::new(clock::unix_ms()),
        })
    }

    /// Nobody else says why clients stay away.
    fn tell_age(&self, certificate: &Age) {
        let now_ms = clock::unix_ms();
        let told_ms = self.age_told_ms.load(Ordering::Relaxed);
        let complaint = certificate.complaint(now_ms);
        let is_news = certificate.complaint(told_ms) != complaint;
        if let Some(complaint) = complaint
            && (is_news || now_ms >= told_ms + TELL_AGE_EVERY_MS)
        {
            self.age_told_ms.store(now_ms, Ordering::Relaxed);
            tracing::warn!("{complaint}");
        }
    }

    /// Tells in time that the certificate has to be renewed, for as long as it is polled.
    pub async fn watch(&self) {
        loop {
            tokio::time::sleep(LOOK_AT_AGE_EVERY).await;
            self.tell_age(&self.acceptors.get().await.certificate);
        }
    }

    /// Does the handshake with a client.
    pub async fn accept(
        &self,
        stream: TcpStream,
        transport: Transport,
    ) -> std::io::Result<TlsStream<TcpStream>> {
        let acceptors = self.current().await;
        if transport.is_web() {
            return acceptors.pages.accept(stream).await;
        }
        let start = LazyConfigAcceptor::new(server::Acceptor::default(), stream).await?;
        let is_known = |name| ALPN_PROTOCOLS.contains(&name);
        let has_alpn = start
            .client_hello()
            .alpn()
            .is_some_and(|mut names| names.any(is_known));
        let acceptor = if has_alpn {
            acceptors.with_alpn
        } else {
            acceptors.programs
        };
        start.into_stream(Arc::clone(acceptor.config())).await
    }

    /// Does the handshake with a client of the admin port.
    pub async fn accept_admin(&self, stream: TcpStream) -> std::io::Result<TlsStream<TcpStream>> {
        self.current().await.admin.accept(stream).await
    }

    async fn current(&self) -> Acceptors {
        let acceptors = self.acceptors.get().await;
        self.tell_age(&acceptors.certificate);
        acceptors
    }
}

/// The files that a listener reads.
pub(super) fn paths(files: &Tls) -> Vec<PathBuf> {
    let authorities = files.clients.as_ref().map(|clients| &clients.ca);
    let named = files.stores.sni_identity.iter();
    [&files.certificate, &files.key]
        .into_iter()
        .chain(authorities)
        .chain(&files.stores.revocations)
        .chain(named.flat_map(|(certificate, key)| [certificate, key]))
        .cloned()
        .collect()
}

/// When the certificate expires. Fails for files that a listener would not load.
pub(super) fn expiry_ms(files: &Tls) -> Result<u64, Unusable> {
    Ok(read(files, Offer::default())?.certificate.ends_ms)
}

fn read(files: &Tls, offer: Offer) -> Result<Acceptors, Unusable> {
    let store = files.stores.identity.as_ref();
    let (certificates, key) = keystore::identity(&files.certificate, &files.key, store)?;
    let offer = offer.usable_with(&key);
    let trusted = files.clients.as_ref().zip(files.stores.trust.as_ref());
    let trusted = trusted.map(|(clients, access)| keystore::trusted(&clients.ca, access));
    let trusted = trusted.transpose()?;
    let named = sni::files(files)
        .map(|it| certified_key(&it, offer))
        .transpose()?;
    let with = |clients: Option<&TlsClients>, protocols: &[&[u8]]| {
        let builder = asking(
            clients,
            trusted.as_deref(),
            files.stores.revocations.as_deref(),
            offer,
        )?;
        let config = builder.with_single_cert(certificates.clone(), key.clone_key());
        let mut config = config.map_err(|error| mismatched(files, &error))?;
        if let Some(named) = named.clone() {
            config.cert_resolver = Arc::new(sni::ByName {
                named,
                default: config.cert_resolver,
            });
        }
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        // Clients that read and write on two threads, such as stomp.py, can lose their first frame while a ticket arrives.
        config.send_tls13_tickets = 0;
        Ok(TlsAcceptor::from(Arc::new(config)))
    };
    let clients = files.clients.as_ref();
    Ok(Acceptors {
        programs: with(clients, &[])?,
        with_alpn: with(clients, &ALPN_PROTOCOLS)?,
        pages: with(clients.filter(|clients| clients.are_needed), &[])?,
        admin: with(None, &[b"h2", b"http/1.1"])?,
        certificate: Age::of(files, certificates.first()),
    })
}

fn certified_key(files: &Tls, offer: Offer) -> Result<Arc<CertifiedKey>, Unusable> {
    let (chain, key) = keystore::identity(&files.certificate, &files.key, None)?;
    CertifiedKey::from_der(chain, key, offer.builder().crypto_provider())
        .map(Arc::new)
        .map_err(|error| mismatched(files, &error))
}

/// Asks clients for certificates, if they are to be asked. `trusted` is the content of a trust store.
fn asking(
    clients: Option<&TlsClients>,
    trusted: Option<&[CertificateDer<'static>]>,
    revocations: Option<&Path>,
    offer: Offer,
) -> Result<ConfigBuilder<ServerConfig, WantsServerCert>, Unusable> {
    let builder = offer.builder();
    let Some(clients) = clients else {
        return Ok(builder.with_no_client_auth());
    };
    if let Some(trusted) = trusted {
        let verifier = ClientVerifier::new(trusted, clients.are_needed, revocations)?;
        return Ok(builder.with_client_cert_verifier(Arc::new(verifier)));
    }
    let roots = Pem::read(Role::Authorities, &clients.ca)?.authorities()?;
    let verifier = revocation::verifier(Arc::new(roots), clients.are_needed, revocations)?;
    Ok(builder.with_client_cert_verifier(verifier))
}

fn mismatched(files: &Tls, error: &Error) -> Unusable {
    match error {
        Error::InconsistentKeys(_) => Unusable {
            role: Role::Key,
            path: files.key.clone(),
            problem: format!(
                "the key does not match the certificate in {}",
                files.certificate.display()
            ),
            cure: "specify a matching certificate and key".to_owned(),
        },
        error => Unusable {
            role: Role::Certificate,
            path: files.certificate.clone(),
            problem: format!("the certificate cannot be used: {error}"),
            cure: "reissue it with an RSA, ECDSA or Ed25519 key; RSA needs at least 2048 bits"
                .to_owned(),
        },
    }
}

/// Whose certificate a client showed, as RFC 4514 writes it: `CN=orders,O=Shop`.
pub fn subject(stream: &TlsStream<TcpStream>) -> Option<String> {
    let certificate = stream.get_ref().1.peer_certificates()?.first()?;
    let certificate = Certificate::from_der(certificate).ok()?;
    Some(certificate.tbs_certificate().subject().to_string())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tokio::net::TcpListener;
    use tokio_rustls::TlsConnector;
    use tokio_rustls::rustls::ClientConfig;

    use super::*;
    use crate::tls::authority::Authority;
    use crate::tls::{self, Trust};

    /// Whose certificate a client is shown.
    async fn shown(acceptor: &Acceptor, trust: &Arc<ClientConfig>) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let accepting = async {
            let (stream, _) = listener.accept().await.unwrap();
            acceptor.accept(stream, Transport::Tls).await
        };
        let connecting = async {
            let stream = TcpStream::connect(address).await.unwrap();
            let name = tls::server_name("127.0.0.1").unwrap();
            let connector = TlsConnector::from(Arc::clone(trust));
            connector.connect(name, stream).await
        };
        let (accepted, connected) = tokio::join!(accepting, connecting);
        accepted.unwrap();
        let connected = connected.unwrap();
        let certificates = connected.get_ref().1.peer_certificates().unwrap();
        let certificate = Certificate::from_der(&certificates[0]).unwrap();
        certificate.tbs_certificate().subject().to_string()
    }

    #[tokio::test]
    async fn a_renewed_certificate_counts_without_a_restart() {
        let authority = Authority::new();
        let files = authority.broker("old");
        let trust = Trust {
            ca: Some(authority.path("ca.pem")),
            identity: None,
        };
        let trust = trust.config().unwrap();
        let acceptor = Acceptor::new(&files).unwrap();
        assert_eq!(shown(&acceptor, &trust).await, "CN=old,O=Shop");
        let (certificate, key) = authority.issue("new");
        // Half of the new pair is none.
        fs::rename(certificate, &files.certificate).unwrap();
        acceptor.acceptors.look_again();
        assert_eq!(shown(&acceptor, &trust).await, "CN=old,O=Shop");
        fs::rename(key, &files.key).unwrap();
        acceptor.acceptors.look_again();
        assert_eq!(shown(&acceptor, &trust).await, "CN=new,O=Shop");
    }
}
