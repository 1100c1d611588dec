//! `replicamq site init`: writes the settings, token and certificates that pair two sites.

use std::fs;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::ensure;
use clap::Args;
use replicamq_config::{self as config, Address, SITE_PORT, SiteAddress, SiteName, SiteRole};
use replicamq_tools::terminal::{self, print};
use tokio_rustls::rustls::pki_types::ServerName;

use super::authority::{self, Authority};
use super::files::{Access, Folder};
use super::plan::key;
use super::{CONFIG_DIRECTORY_DEFAULT, absolute, lock, secret};

const SETTINGS: &str = "site.toml";
const DROP_IN: &str = "site.conf";
const TOKEN: &str = "site-token";
const CA: &str = "site-ca.pem";
const CERTIFICATE: &str = "site.pem";
const KEY: &str = "site.key";

/// The files beside the two folders.
const SHARED: [&str; 3] = [TOKEN, authority::FILES[0], authority::FILES[1]];

/// Write the settings, token and certificates that pair two sites.
///
/// This creates one folder for each site, with files for all of its nodes. It contacts no host and changes no existing
/// file. To renew a certificate, delete that site's folder and run the command again: the token and the CA stay the same.
///
/// List all nodes of a site, or a TCP load balancer in front of them. The default port is 61620. A site without addresses
/// only dials, and needs no open port.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq site init east=mq1,mq2,mq3 west=dr1,dr2,dr3
  replicamq site init factory cloud=mq.example.com:7000")]
pub(crate) struct InitArgs {
    /// The primary site's name, and the addresses at which the standby site reaches it
    #[arg(value_name = "PRIMARY[=HOST,…]")]
    primary: Site,

    /// The standby site's name, and the addresses at which the primary site reaches it
    #[arg(value_name = "STANDBY[=HOST,…]")]
    standby: Site,

    /// The directory to write to
    #[arg(long, value_name = "DIR", default_value = "replicamq-sites")]
    output: PathBuf,

    /// Validity of the sites' certificates, 1 to 3650 days
    #[arg(long, value_name = "DAYS", default_value_t = 1825, value_parser = clap::value_parser!(u16).range(1..=3650))]
    certificate_days: u16,

    /// Where the files will be on each node's machine
    #[arg(long, value_name = "DIR", default_value = CONFIG_DIRECTORY_DEFAULT, value_parser = absolute)]
    config_directory: String,
}

#[derive(Debug, Clone)]
struct Site {
    name: String,
    addresses: Vec<Address>,
}

impl FromStr for Site {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = text.splitn(2, '=');
        let SiteName(name) = parts.next().unwrap_or_default().parse()?;
        if SHARED.contains(&name.as_str()) {
            return Err(format!(
                "a site named {name} would collide with the file of that name"
            ));
        }
        let mut addresses = Vec::new();
        for address in parts.flat_map(|list| list.split(',')) {
            let address = address.parse::<SiteAddress>()?.dialable()?;
            if ServerName::try_from(address.host.as_str()).is_err() {
                return Err(format!(
                    "`{}` is not a host name or IP address",
                    address.host
                ));
            }
            if addresses.contains(&address) {
                return Err(format!("{} is listed twice", address.authority()));
            }
            addresses.push(address);
        }
        Ok(Self { name, addresses })
    }
}

impl Site {
    fn bind(&self) -> String {
        let Some(first) = self.addresses.first() else {
            return "none".to_owned();
        };
        let interface = if self.addresses.iter().all(Address::is_loopback) {
            &first.host
        } else if self.addresses.iter().any(|one| one.host.contains(':')) {
            "::"
        } else {
            "0.0.0.0"
        };
        Address::new(interface, self.common_port().unwrap_or(SITE_PORT)).to_string()
    }

    fn common_port(&self) -> Option<u16> {
        let port = self.addresses.first()?.port;
        self.addresses
            .iter()
            .all(|one| one.port == port)
            .then_some(port)
    }

    fn listed(&self) -> String {
        let addresses: Vec<_> = self.addresses.iter().map(Address::authority).collect();
        if addresses.is_empty() {
            "none".to_owned()
        } else {
            addresses.join(",")
        }
    }

    /// The names in its certificate. The name of the site is for `site_tls_server_name`.
    fn hosts(&self) -> Vec<String> {
        let hosts = self
            .addresses
            .iter()
            .map(|one| one.host.trim_end_matches('.').to_owned());
        let name = ServerName::try_from(self.name.as_str())
            .is_ok()
            .then(|| self.name.clone());
        hosts.chain(name).collect()
    }

    fn settings(&self, role: SiteRole, peer: &Self, directory: &str) -> String {
        let file = |name: &str, file: &str| key(name, &format!("{directory}/{file}"));
        let lines = [
            "# Written by `replicamq site init`. These keys belong above the first [[table]] of each node's configuration.".to_owned(),
            format!("# The addresses of this site: {}", self.listed()),
            key("site_name", &self.name),
            key("site_role", &role.to_string()),
            key("site_bind", &self.bind()),
            key("site_peers", &peer.listed()),
            file("site_token_file", TOKEN),
            file("site_tls_ca", CA),
            file("site_tls_certificate", CERTIFICATE),
            file("site_tls_key", KEY),
        ];
        lines.join("\n") + "\n"
    }
}

pub(crate) fn init(args: &InitArgs) -> anyhow::Result<()> {
    let InitArgs {
        primary,
        standby,
        config_directory: directory,
        ..
    } = args;
    check_pair(primary, standby)?;
    let output = &config::expanded(&args.output)?;
    let _lock = lock(output)?;
    let sites = [
        (primary, SiteRole::Primary, standby),
        (standby, SiteRole::Standby, primary),
    ];
    let sites = sites.map(|(site, role, peer)| (site, site.settings(role, peer, directory)));
    for (site, settings) in &sites {
        check_existing(output, site, settings)?;
    }
    let mut rows = Vec::new();
    for (site, settings) in &sites {
        let folder = output.join(&site.name);
        let state = if folder.exists() {
            "unchanged"
        } else {
            write(args, output, site, settings)?;
            "written"
        };
        if !site.addresses.is_empty() && site.common_port().is_none() {
            terminal::remark(&format!(
                "warning: the addresses of {} have different ports: adjust site_bind on each node",
                site.name
            ));
        }
        rows.push(vec![
            site.name.clone(),
            state.to_owned(),
            folder.display().to_string(),
            site.bind(),
        ]);
    }
    let mut lines = terminal::table(&["SITE", "FILES", "FOLDER", "LISTENS ON"], &rows);
    lines.extend([
        String::new(),
        "On each node of a site, one node at a time:".to_owned(),
        format!("  1. Copy {TOKEN}, {CA}, {CERTIFICATE} and {KEY} into {directory}."),
        format!("  2. Add the lines of {SETTINGS} at the top of the node's configuration file."),
        format!("  3. Under systemd, copy {DROP_IN} into /etc/systemd/system/replicamq@.service.d and run `systemctl daemon-reload`."),
        format!("  4. Restart the node. A new standby site ({}) must start with empty data directories.", standby.name),
        String::new(),
        format!("Keep {} private. Its secrets are needed to renew the certificates.", output.display()),
    ]);
    print(&lines)
}

fn check_pair(primary: &Site, standby: &Site) -> anyhow::Result<()> {
    ensure!(
        !primary.name.eq_ignore_ascii_case(&standby.name),
        "the two sites need different names"
    );
    ensure!(
        !primary.addresses.is_empty() || !standby.addresses.is_empty(),
        "at least one site needs an address: write NAME=HOST, as in east=mq1.example.com"
    );
    for address in &primary.addresses {
        ensure!(
            !standby.addresses.contains(address),
            "{} is listed for both sites",
            address.authority()
        );
    }
    Ok(())
}

/// Refuses to write files that would not work with an existing folder.
fn check_existing(output: &Path, site: &Site, settings: &str) -> anyhow::Result<()> {
    let folder = output.join(&site.name);
    if !folder.exists() {
        return Ok(());
    }
    ensure!(
        fs::read_to_string(folder.join(SETTINGS)).is_ok_and(|found| found == settings),
        "{} exists with other settings: move it away to write it again, or use another --output",
        folder.display()
    );
    for path in SHARED.map(|name| output.join(name)) {
        ensure!(
            path.exists(),
            "{} is missing: restore it, or use another --output for a new token and CA",
            path.display()
        );
    }
    Ok(())
}

fn write(args: &InitArgs, output: &Path, site: &Site, settings: &str) -> anyhow::Result<()> {
    let authority = Authority::open(output)?;
    let issued = authority.issue_for(&site.name, &site.hosts(), args.certificate_days)?;
    let folder = Folder::new(output)?;
    folder.write(SETTINGS, settings, Access::Public)?;
    folder.write(DROP_IN, &drop_in(&args.config_directory), Access::Public)?;
    folder.write(TOKEN, &secret(&output.join(TOKEN))?, Access::Private)?;
    folder.write(CA, authority.pem(), Access::Public)?;
    folder.write(CERTIFICATE, &issued.certificate, Access::Public)?;
    folder.write(KEY, &issued.key, Access::Private)?;
    folder.publish(&output.join(&site.name))
}

fn drop_in(directory: &str) -> String {
    let directory = directory.replace('%', "%%");
    format!(
        "# Passes the site's secrets to the broker as credentials, so only root needs to read them.
[Service]
LoadCredential=site-token:{directory}/{TOKEN}
LoadCredential=site-key:{directory}/{KEY}
Environment=REPLICAMQ_SITE_TOKEN_FILE=/run/credentials/%n/site-token
Environment=REPLICAMQ_SITE_TLS_KEY=/run/credentials/%n/site-key
"
    )
}
