//! Supplies the cluster's connections with the certificates and logins of the configuration.

use std::io;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use replicamq_cluster::{Certificates, KeeperCertificates, KeeperSecurity, LinkTls};
use replicamq_config::{ReplicationTls, TlsMode, Transport, ZkSecurity};
use replicamq_transport::tls::{NodeTls, Trust, TrustPem};
use tokio::net::TcpStream;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::server::TlsStream;

#[derive(Debug)]
struct Files(NodeTls);

impl Certificates for Files {
    fn accept(&self, stream: TcpStream) -> BoxFuture<'_, io::Result<TlsStream<TcpStream>>> {
        self.0.acceptor.accept(stream, Transport::Tls).boxed()
    }

    fn client(&self) -> BoxFuture<'_, Arc<ClientConfig>> {
        self.0.client.get().boxed()
    }

    fn watch(&self) -> BoxFuture<'_, ()> {
        self.0.acceptor.watch().boxed()
    }
}

pub(super) fn link_tls(files: &ReplicationTls) -> anyhow::Result<LinkTls> {
    let certificates = Arc::new(Files(NodeTls::new(files)?));
    Ok(LinkTls::new(certificates, files.mode == TlsMode::Required))
}

/// TLS and SASL for a connection to ZooKeeper. The files are read when it is opened.
pub fn keeper_security(config: &ZkSecurity) -> KeeperSecurity {
    let trust = Trust {
        ca: config.ca.clone(),
        identity: config.identity.clone(),
    };
    let read = move || {
        let explain = |error| format!("{error:#}");
        let config = trust.config().map_err(explain)?;
        let TrustPem { ca, identity } = trust.pem().map_err(explain)?;
        Ok(KeeperCertificates {
            ca,
            identity,
            config,
        })
    };
    let sasl = config.sasl.as_ref();
    KeeperSecurity {
        tls: config.ca.is_some().then(|| Arc::new(read) as _),
        sasl: sasl.map(|(user, password)| (user.clone(), password.reveal().to_owned())),
    }
}
