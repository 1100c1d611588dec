//! Resolves the keys that name files and directories.

use std::path::{Path, PathBuf};

use super::Resolver;
use crate::keys::Keys;
use crate::origin::Origin;
use crate::paths::{Expansion, Variables, activemq_store, expand};
use crate::refusal::Refusal;

fn path_keys(keys: &mut Keys) -> Vec<(&'static str, &mut Option<PathBuf>)> {
    vec![
        ("directory", &mut keys.directory),
        ("shared_directory", &mut keys.shared_directory),
        ("sql_password_file", &mut keys.sql_password_file),
        ("sql_tls_ca", &mut keys.sql_tls_ca),
        ("security_token_file", &mut keys.security_token_file),
        ("zk_password_file", &mut keys.zk_password_file),
        ("secondary_token_file", &mut keys.secondary_token_file),
        ("zk_sasl_password_file", &mut keys.zk_sasl_password_file),
        ("zk_tls_ca", &mut keys.zk_tls_ca),
        ("zk_tls_certificate", &mut keys.zk_tls_certificate),
        ("zk_tls_key", &mut keys.zk_tls_key),
        ("replication_tls_ca", &mut keys.replication_tls_ca),
        (
            "replication_tls_certificate",
            &mut keys.replication_tls_certificate,
        ),
        ("replication_tls_key", &mut keys.replication_tls_key),
        ("site_token_file", &mut keys.site_token_file),
        (
            "site_secondary_token_file",
            &mut keys.site_secondary_token_file,
        ),
        ("site_tls_ca", &mut keys.site_tls_ca),
        ("site_tls_certificate", &mut keys.site_tls_certificate),
        ("site_tls_key", &mut keys.site_tls_key),
        ("admin_tls_ca", &mut keys.admin_tls_ca),
        ("tls_certificate", &mut keys.tls_certificate),
        ("tls_key", &mut keys.tls_key),
        ("tls_sni_certificate", &mut keys.tls_sni_certificate),
        ("tls_sni_key", &mut keys.tls_sni_key),
        ("tls_client_ca", &mut keys.tls_client_ca),
        ("tls_keystore", &mut keys.tls_keystore),
        (
            "tls_keystore_password_file",
            &mut keys.tls_keystore_password_file,
        ),
        ("tls_key_password_file", &mut keys.tls_key_password_file),
        ("tls_client_crl", &mut keys.tls_client_crl),
        ("tls_truststore", &mut keys.tls_truststore),
        (
            "tls_truststore_password_file",
            &mut keys.tls_truststore_password_file,
        ),
        ("jasypt_password_file", &mut keys.jasypt_password_file),
        ("certificate_groups", &mut keys.certificate_groups),
        ("admin_realm", &mut keys.admin_realm),
        ("admin_users_properties", &mut keys.admin_users_properties),
        ("admin_groups_properties", &mut keys.admin_groups_properties),
        ("definitions_file", &mut keys.definitions_file),
        ("users_file", &mut keys.users_file),
        ("users_properties", &mut keys.users_properties),
        ("groups_properties", &mut keys.groups_properties),
        ("certificate_users", &mut keys.certificate_users),
        ("ldap_ca", &mut keys.ldap_ca),
        ("ldap_truststore", &mut keys.ldap_truststore),
        (
            "ldap_truststore_password_file",
            &mut keys.ldap_truststore_password_file,
        ),
        ("ldap_bind_password_file", &mut keys.ldap_bind_password_file),
    ]
}

impl Resolver {
    /// Expands every configured path, and makes the data directory absolute.
    pub(super) fn expand_paths(&mut self, variables: Variables) -> Result<(), Refusal> {
        for (key, path) in path_keys(&mut self.keys) {
            let Some(path) = path else { continue };
            match expand(path, variables) {
                Ok(Expansion::Path(expanded)) => *path = expanded,
                Ok(Expansion::Literal) => self.warnings.push(format!(
                    "{key} = \"{}\" exists under that literal name, so it is used without expansion",
                    path.display()
                )),
                Err(problem) => {
                    let problem = format!("{key} = {}: {problem}", path.display());
                    return Err(Refusal::at(self.origins.of(key), problem)
                        .cure("write the full path; only ~, $NAME and ${NAME} of the environment are expanded"));
                }
            }
        }
        self.make_directory_absolute();
        Ok(())
    }

    fn make_directory_absolute(&mut self) {
        let (key, directory) = match &mut self.keys.shared_directory {
            Some(shared) => ("shared_directory", Some(shared)),
            None => ("directory", self.keys.directory.as_mut()),
        };
        let Some(directory) = directory.filter(|directory| directory.is_relative()) else {
            return;
        };
        let absolute = std::path::absolute(&*directory).ok();
        let Some(absolute) = absolute.filter(|path| path.to_str().is_some()) else {
            return;
        };
        if matches!(self.origins.of(key), Origin::File { .. }) {
            self.warnings.push(format!(
                "{key} = \"{}\" is relative to the working directory, not to the configuration file: write \"{}\" to open the same store from anywhere",
                directory.display(),
                absolute.display()
            ));
        }
        *directory = absolute;
    }

    /// A path that is not UTF-8 could neither be written to a configuration file nor shown.
    pub(super) fn check_paths(&mut self) -> Result<(), Refusal> {
        for (key, path) in path_keys(&mut self.keys) {
            if let Some(path) = path.as_ref().filter(|path| path.to_str().is_none()) {
                let problem = format!("{key} = {} is not valid UTF-8", path.display());
                return Err(Refusal::at(self.origins.of(key), problem)
                    .cure("use a UTF-8 path, such as a symbolic link to this one"));
            }
        }
        Ok(())
    }

    pub(super) fn warn_of_activemq_store(&mut self, directory: &Path) {
        if let Some(kind) = activemq_store(directory) {
            self.warnings.push(format!(
                "{} contains an ActiveMQ {kind} store: ReplicaMQ leaves those files unchanged and does not read their messages; start ActiveMQ on them, and move the messages with `replicamq migrate`",
                directory.display()
            ));
        }
    }
}
