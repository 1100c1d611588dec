//! Supplies the cluster's connections with the certificates of the configuration.

use std::io;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use replicamq_cluster::{Certificates, LinkTls};
use replicamq_config::{ReplicationTls, TlsMode, Transport};
use replicamq_transport::tls::NodeTls;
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
