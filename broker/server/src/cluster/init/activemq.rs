//! `cluster init --from`: divides an `activemq.xml` into definitions, settings for every node, and the files that these name.

use std::path::Path;

use anyhow::{Context, ensure};
use clap::Args;
use replicamq::host;
use replicamq_config::{
    self as config, Config, DefinedUser, Definitions, Keys, ListedPassword, UserKind,
};
use replicamq_tools::terminal;
use toml::{Table, Value};

use super::common::{ADMIN, Common};
use super::files::{Access, File};
use super::{InitArgs, Tls};
use crate::config_command;

/// Keys that identify the old broker and its store. In these lists, a final `*` matches the rest of a key.
const OLD_BROKER: &str = "node hostname broker_name update_cluster_clients admin admin_login store directory \
    shared_directory sql_* zk_address zk_path zk_session_timeout replicas weight bind sync security_token lease";

/// Keys and tables that become definitions.
const DEFINED: &str = "user permission policy users_* groups_properties certificate_groups jasypt_* client_login \
    anonymous_* admin_groups* operator_groups team_groups monitor_groups admin_realm admin_users_properties";

/// The old broker's certificate, which does not name the new hosts.
const CERTIFICATE: &str = "tls_key*";

const NETWORK: &str = "network";
const NETWORK_PASSWORD_FILE: &str = "password_file";

pub(super) fn import(
    xml: &Path,
    args: &InitArgs,
    tls: Tls,
) -> anyhow::Result<(Common, Definitions)> {
    let conversion = config::convert(xml, args.xml.clone())?;
    conversion.warnings(xml)?.iter().for_each(|text| warn(text));
    let old = config_command::load(&conversion)?.config;
    let mut definitions = host::definitions_from_files(&old)?;
    remove_sample_logins(&mut definitions);
    warn_of_changes(&old, args, tls);

    let mut settings: Table = conversion.toml().parse()?;
    settings.retain(|key, _| !is_listed(key, OLD_BROKER) && !is_listed(key, DEFINED));
    settings.retain(|key, _| tls == Tls::Off || !is_listed(key, CERTIFICATE));
    if !old.authentication.is_required() {
        settings.insert("client_login".to_owned(), false.into());
    }
    ensure!(
        !old.clients.is_empty(),
        "{} opens no client port: add a <transportConnector>",
        xml.display()
    );
    let mut files = copy_files(&mut settings)?;
    files.extend(extract_secrets(&mut settings));
    let settings = Some(settings);
    Ok((Common { settings, files }, definitions))
}

/// Turns the file names in imported settings into paths below `directory`.
pub(super) fn locate_files(settings: &mut Table, directory: &str) {
    let locate = |value: Option<&mut Value>| {
        if let Some(Value::String(name)) = value {
            *name = Path::new(directory).join(&*name).display().to_string();
        }
    };
    for key in keys_of_type("FILE") {
        locate(settings.get_mut(&key));
    }
    for network in networks(settings) {
        locate(network.get_mut(NETWORK_PASSWORD_FILE));
    }
}

fn warn(text: &str) {
    terminal::remark(&format!("warning: {text}"));
}

fn is_listed(key: &str, list: &str) -> bool {
    list.split_whitespace().any(|pattern| {
        let prefix = pattern.strip_suffix('*');
        prefix.map_or(key == pattern, |prefix| key.starts_with(prefix))
    })
}

/// The keys whose flags have this value name in `serve --help`.
fn keys_of_type(value_name: &str) -> Vec<String> {
    let serve = Keys::augment_args(clap::Command::new("serve"));
    let flags = serve.get_arguments();
    flags
        .filter(
            |flag| matches!(flag.get_value_names(), Some([name]) if name.as_str() == value_name),
        )
        .map(|flag| flag.get_id().to_string())
        .collect()
}

fn networks(settings: &mut Table) -> impl Iterator<Item = &mut Table> {
    let tables = settings.get_mut(NETWORK).and_then(Value::as_array_mut);
    tables.into_iter().flatten().filter_map(Value::as_table_mut)
}

fn copy_files(settings: &mut Table) -> anyhow::Result<Vec<File>> {
    let mut files = Vec::new();
    for key in keys_of_type("FILE") {
        if let Some(Value::String(path)) = settings.get_mut(&key) {
            let mut file = File::read(Path::new(path)).with_context(|| format!("copy {key}"))?;
            file.name = key.replace('_', "-");
            if is_listed(&key, CERTIFICATE) {
                file.access = Access::Private;
            }
            path.clone_from(&file.name);
            files.push(file);
        }
    }
    Ok(files)
}

/// Moves each password into a private file, because a node's configuration is readable by all.
fn extract_secrets(settings: &mut Table) -> Vec<File> {
    let mut files = Vec::new();
    let mut extract = |table: &mut Table, key: &str, name: String| {
        if let Some(Value::String(secret)) = table.remove(key) {
            table.insert(format!("{key}_file"), name.as_str().into());
            files.push(File {
                name,
                content: format!("{secret}\n").into_bytes(),
                access: Access::Private,
            });
        }
    };
    for key in keys_of_type("SECRET") {
        extract(settings, &key, key.replace('_', "-"));
    }
    for (number, network) in (1..).zip(networks(settings)) {
        extract(network, "password", format!("network-{number}-password"));
    }
    files
}

/// ActiveMQ ships console logins such as user/user for a console on loopback, but a cluster's is on the network.
fn remove_sample_logins(definitions: &mut Definitions) {
    let is_sample = |user: &DefinedUser| match &user.password {
        Some(ListedPassword::Hashed(hash)) => {
            password_auth::verify_password(&user.name, hash.reveal()).is_ok()
        }
        _ => false,
    };
    let users: Vec<DefinedUser> = definitions.users(UserKind::Console).collect();
    for mut user in users {
        if user.name == ADMIN {
            warn("the console user admin gets a new password");
        } else if is_sample(&user) {
            warn(&format!(
                "the console user {0} loses its role, because its password is its name: run `replicamq user add {0} --console --replace --groups …` to restore it",
                user.name
            ));
            user.groups.clear();
            definitions.add_users(UserKind::Console, [user]);
        }
    }
}

fn warn_of_changes(old: &Config, args: &InitArgs, tls: Tls) {
    if tls != Tls::Off && old.tls.is_some() {
        warn(
            "the nodes use their own certificates instead of the XML's key store: add ca.pem to the trust stores of TLS clients",
        );
    }
    if tls != Tls::Off && old.network.iter().any(|it| it.tls_identity.is_some()) {
        warn(
            "bridges present no client certificate: if the other broker requires one, set tls_certificate and tls_key in [[network]]",
        );
    }
    if !old.authentication.is_required() {
        warn(
            "the XML requires no login, so the client ports accept anyone until you run `replicamq user add`",
        );
    }
    if old.tls.as_ref().is_some_and(|tls| tls.clients.is_some()) {
        warn(
            "the admin port requests no client certificate, and users with a password can send and receive there through REST: restrict it with a firewall",
        );
    }
    if args.hosts.iter().any(|host| !host.is_loopback()) {
        for port in old.clients.iter().filter(|it| it.listen.bind.is_loopback()) {
            warn(&format!(
                "{} stays on loopback: to serve other machines, change {} in each node's file",
                port.url(),
                port.language.key()
            ));
        }
    }
}
