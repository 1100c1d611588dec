//! Files that are wrong.

use std::fs;
use std::path::PathBuf;

use super::authority::Authority;
use super::*;
use replicamq_config::{Tls, TlsClients};

fn refused(tls: &Tls) -> String {
    Acceptor::new(tls).unwrap_err().to_string()
}

#[test]
fn a_file_in_the_place_of_another_is_told_what_it_is() {
    let authority = Authority::new();
    let good = authority.broker("one");
    assert!(Acceptor::new(&good).is_ok());
    let other = authority.broker("two");
    let write = |name: &str, bytes: &[u8]| -> PathBuf {
        fs::write(authority.path(name), bytes).unwrap();
        authority.path(name)
    };
    let key = |key: PathBuf| Tls {
        key,
        ..good.clone()
    };
    let certificate = |certificate: PathBuf| Tls {
        certificate,
        ..good.clone()
    };
    let sealed =
        "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
    for (tls, says) in [
        (
            key(good.certificate.clone()),
            "no private key (found a certificate)",
        ),
        (
            certificate(good.key.clone()),
            "no certificate (found a private key)",
        ),
        (
            key(other.key.clone()),
            "the key does not match the certificate in",
        ),
        (
            certificate("/nonexistent.pem".into()),
            "/nonexistent.pem: No such file",
        ),
        (
            key(write("jks", b"\xfe\xed\xfe\xed\0")),
            "a Java key store; convert it to PEM",
        ),
        (key(write("der", b"\x30\x82\0\0")), "openssl pkcs12 -nodes"),
        (
            key(write("sealed", sealed.as_bytes())),
            "an encrypted private key",
        ),
        (
            certificate(write("text", b"hello\n")),
            "no certificate (found no PEM data)",
        ),
        (
            certificate(write("cut", b"-----BEGIN CERTIFICATE-----\nAAAA\n")),
            "the file is not valid PEM",
        ),
        (certificate("/dev/zero".into()), "the file is larger than"),
    ] {
        let said = refused(&tls);
        assert!(said.contains(says), "{said}");
    }
    let clients = Some(TlsClients {
        ca: good.key.clone(),
        are_needed: true,
    });
    let said = refused(&Tls { clients, ..good });
    assert!(
        said.contains("one.key: the file contains no certificate"),
        "{said}"
    );
}
