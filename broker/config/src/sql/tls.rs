//! Derives the TLS settings from the options of a database URL. The result is at least as strict as the URL's own driver.

use std::path::{Path, PathBuf};

use super::DatabaseTlsMode::{self, Disable, Prefer, Require, VerifyCa, VerifyFull};
use super::options::Options;
use super::url::{Scheme, UrlError, refuse};
use super::{DatabaseTls, Dialect};

/// `configured_ca` is the value of `sql_tls_ca`, which replaces a CA file in the URL. `default` applies if neither
/// the options nor a CA file select a mode.
pub(super) fn settings(
    options: &mut Options,
    scheme: Scheme,
    configured_ca: Option<&Path>,
    default: DatabaseTlsMode,
) -> Result<DatabaseTls, UrlError> {
    let implied = implied_mode(options, scheme)?;
    let mode = named_mode(options)?.or(implied);
    let named_ca = options.take(&["sslrootcert", "sslca", "serversslcert"]);
    if mode == Some(Disable) && configured_ca.is_none() {
        options.take(&["sslcert", "sslkey"]);
        return Ok(DatabaseTls {
            mode: Disable,
            ..DatabaseTls::default()
        });
    }
    let has_ca = configured_ca.is_some() || named_ca.is_some();
    let mode = match mode {
        None if has_ca => VerifyFull,
        // As in libpq, a CA file makes `require` verify the certificate.
        Some(Require) if has_ca => VerifyCa,
        Some(Disable | Prefer) if has_ca => {
            return refuse(
                "a CA file is set, but the URL's TLS mode does not verify the server",
                "use sslmode=verify-full, or remove the CA file",
            );
        }
        mode => mode.unwrap_or(default),
    };
    let ca = match configured_ca {
        Some(path) => Some(path.to_owned()),
        None => named_ca.filter(|ca| ca != "system").map(file).transpose()?,
    };
    let identity = identity(options)?;
    Ok(DatabaseTls { mode, ca, identity })
}

fn named_mode(options: &mut Options) -> Result<Option<DatabaseTlsMode>, UrlError> {
    let Some(name) = options.take(&["sslmode"]) else {
        return Ok(None);
    };
    Ok(Some(
        match name.to_ascii_lowercase().replace('_', "-").as_str() {
            "disable" | "disabled" | "false" | "0" => Disable,
            "allow" | "prefer" | "preferred" => Prefer,
            "require" | "required" | "trust" => Require,
            "verify-ca" => VerifyCa,
            "verify-full" | "verify-identity" | "true" | "1" => VerifyFull,
            _ => {
                return refuse(
                    "the TLS mode is unknown",
                    "use sslmode=disable, prefer, require, verify-ca or verify-full",
                );
            }
        },
    ))
}

/// The mode that the drivers' older switches select. `sslmode` overrides it.
fn implied_mode(
    options: &mut Options,
    scheme: Scheme,
) -> Result<Option<DatabaseTlsMode>, UrlError> {
    let uses_tls = options.take_flag(&["ssl", "usessl"])?;
    let requires_tls = options.take_flag(&["requiressl"])? == Some(true);
    let verifies = options.take_flag(&["verifyservercertificate"])?;
    let verifies_host = options.take_flag(&["sslverifyservercert"])? == Some(true);
    let trusts = options.take_flag(&["trustservercertificate"])? == Some(true);
    let skips_host = options.take_flag(&["disablesslhostnameverification"])? == Some(true);
    let trusts = factory_trusts(options)? || trusts || verifies == Some(false);
    let is_pgjdbc = scheme.is_jdbc && scheme.dialect == Dialect::Postgres;
    let verifies_by_default = is_pgjdbc || scheme.is_mariadb;
    Ok(match uses_tls {
        Some(false) if requires_tls => {
            return refuse(
                "TLS is both disabled and required",
                "replace useSSL and requireSSL with sslMode",
            );
        }
        // In pgjdbc, `ssl=false` does not turn TLS off.
        Some(false) if is_pgjdbc => None,
        Some(false) => Some(Disable),
        _ if verifies_host => Some(VerifyFull),
        Some(true) if verifies_by_default && !trusts && skips_host => Some(VerifyCa),
        Some(true) if verifies_by_default && !trusts => Some(VerifyFull),
        _ if verifies == Some(true) => Some(VerifyCa),
        Some(true) => Some(Require),
        None => requires_tls.then_some(Require),
    })
}

/// Whether pgjdbc's `sslfactory` accepts every certificate.
fn factory_trusts(options: &mut Options) -> Result<bool, UrlError> {
    match options.take(&["sslfactory"]).as_deref() {
        None
        | Some("org.postgresql.ssl.LibPQFactory" | "org.postgresql.ssl.jdbc4.LibPQFactory") => {
            Ok(false)
        }
        Some("org.postgresql.ssl.NonValidatingFactory") => Ok(true),
        Some(_) => refuse(
            "`sslfactory` names a Java class, which cannot be used",
            "remove it, and set sql_tls_ca to the PEM file of the server's CA",
        ),
    }
}

fn identity(options: &mut Options) -> Result<Option<(PathBuf, PathBuf)>, UrlError> {
    let certificate = options.take(&["sslcert"]).map(file).transpose()?;
    let key = options.take(&["sslkey"]).map(file).transpose()?;
    if certificate.is_some() != key.is_some() {
        return refuse(
            "only one of sslcert and sslkey is set",
            "set both to PEM files: the client certificate and its unencrypted key",
        );
    }
    Ok(certificate.zip(key))
}

fn file(value: String) -> Result<PathBuf, UrlError> {
    let extension = value.rsplit_once('.').unwrap_or_default().1;
    let is_binary = ["jks", "p12", "pfx"].contains(&&*extension.to_ascii_lowercase());
    if is_binary || value.starts_with("classpath:") || value.contains("-----BEGIN") {
        return refuse(
            "a certificate or key is not given as the path of a PEM file",
            "convert it to a PEM file with openssl, and give that file's path",
        );
    }
    Ok(value.into())
}
