//! TLS on both sides of a relay.
//!
//! The relay presents the node's certificate to ZooKeeper, so it must serve no other local process. It and the library
//! authenticate each other with a key that is generated for each session and never leaves memory.

use std::error::Error;
use std::net::Ipv4Addr;
use std::sync::Arc;

use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use zookeeper_client as zk;

/// The TLS settings of one relay.
pub(in crate::membership) struct RelayTls {
    pub acceptor: TlsAcceptor,
    /// For the connection to the server.
    pub config: Arc<ClientConfig>,
    /// The server's `host:port`. Its certificate must name this host.
    pub authority: String,
}

/// Settings for the relays and the library, with which each accepts only the other.
pub(in crate::membership) fn loopback_pair() -> Result<(TlsAcceptor, zk::TlsOptions), Box<dyn Error>>
{
    let own = rcgen::generate_simple_self_signed([Ipv4Addr::LOCALHOST.to_string()])?;
    let mut roots = RootCertStore::empty();
    roots.add(own.cert.der().clone())?;
    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider));
    let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier.build()?)
        .with_single_cert(vec![own.cert.der().clone()], key.into())?;
    let pem = own.cert.pem();
    let options = zk::TlsOptions::new()
        .with_pem_ca(&pem)?
        .with_pem_identity(&pem, &own.signing_key.serialize_pem())?;
    Ok((Arc::new(config).into(), options))
}
