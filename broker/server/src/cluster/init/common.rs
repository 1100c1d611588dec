//! The files that are the same on every node. The first run keeps them in a folder, and later runs copy them from there.

use std::path::Path;

use anyhow::{Context, ensure};
use replicamq_config::Definitions;
use replicamq_tools::terminal;
use toml::{Table, Value};

use super::files::{Access, File, Folder};
use super::inputs::Inputs;
use super::plan::Host;
use super::{ADMIN_PASSWORD, APP_PASSWORD, InitArgs, activemq, secret};

pub(super) const FOLDER: &str = "all-nodes";
pub(super) const DEFINITIONS: &str = "definitions.toml";
pub(super) const ADMIN: &str = "admin";
pub(super) const APP: &str = "app";
const ADMIN_GROUP: &str = "replicamq-admins";
const SETTINGS: &str = "settings.toml";

const DEFINITIONS_HEADER: &str = "\
# The cluster's first definitions. Once the cluster has stored them, a change to this file takes effect only
# through `replicamq definitions apply`.\n\n";

/// A user has no rights without a group. JMS clients subscribe to the advisory topics when they connect.
const RULES: &str = "\
operator_groups = ['operators']
monitor_groups = ['monitors']
[[permission]]
queue = '>'
topic = '>'
read = ['apps']
write = ['apps']
admin = ['apps']
[[permission]]
topic = 'ActiveMQ.Advisory.>'
read = ['*']
";

#[derive(Default)]
pub(super) struct Common {
    /// The keys and `[[network]]` tables from an `activemq.xml`. Paths are the bare names of `files`.
    pub(super) settings: Option<Table>,
    pub(super) files: Vec<File>,
}

impl Common {
    pub(super) fn new(args: &InitArgs, inputs: &Inputs, output: &Path) -> anyhow::Result<Self> {
        let hash = |file| {
            let password = secret(&output.join(file));
            password.map(|password| password_auth::generate_hash(password.trim_end()))
        };
        let imported = args
            .from
            .as_deref()
            .map(|xml| activemq::import(xml, args, inputs.tls));
        let (mut common, mut definitions) = imported.transpose()?.unwrap_or_default();
        // An XML has its own users, or clients without passwords.
        let is_all_new = inputs.zk_address.is_none();
        if args.from.is_none() && (is_all_new || !args.hosts.iter().all(Host::is_loopback)) {
            let hash = hash(APP_PASSWORD)?;
            let rules = if is_all_new { RULES } else { "" };
            definitions = Definitions::parse(&format!(
                "{rules}[[user]]\nname = '{APP}'\npassword_hash = '{hash}'\ngroups = ['apps']\n"
            ))?;
        }
        let text = with_admin(&definitions, &hash(ADMIN_PASSWORD)?)?.to_toml(true);
        common.files.push(File {
            name: DEFINITIONS.to_owned(),
            content: format!("{DEFINITIONS_HEADER}{text}").into_bytes(),
            access: Access::Private,
        });
        Ok(common)
    }

    /// The result is empty for the output of release 0.2.0, whose nodes keep users and rules in their own files.
    pub(super) fn read(args: &InitArgs, output: &Path) -> anyhow::Result<Self> {
        let (mut common, folder) = (Self::default(), output.join(FOLDER));
        let unreadable = || format!("cannot read {}", folder.display());
        if folder.exists() {
            for file in File::read_all(&folder)? {
                if file.name == SETTINGS {
                    let settings = toml::from_slice(&file.content);
                    common.settings = Some(settings.with_context(unreadable)?);
                } else {
                    common.files.push(file);
                }
            }
        }
        if let Some(xml) = &args.from {
            ensure!(
                common.settings.is_some(),
                "{} was written without --from: use another --output for a new cluster",
                output.display()
            );
            terminal::remark(&format!(
                "{} is not read again: new nodes get the settings in {}.",
                xml.display(),
                folder.display()
            ));
        }
        Ok(common)
    }

    pub(super) fn has_definitions(&self) -> bool {
        self.files.iter().any(|file| file.name == DEFINITIONS)
    }

    pub(super) fn copy_to(&self, folder: &Folder) -> anyhow::Result<()> {
        let mut files = self.files.iter();
        files.try_for_each(|file| folder.write(&file.name, &file.content, file.access))
    }

    pub(super) fn save(&self, output: &Path) -> anyhow::Result<()> {
        let folder = Folder::new(output)?;
        self.copy_to(&folder)?;
        if let Some(settings) = &self.settings {
            folder.write(SETTINGS, &settings.to_string(), Access::Public)?;
        }
        folder.publish(&output.join(FOLDER))
    }
}

/// The admin is a console user, so that it neither turns client logins on nor replaces an application's user.
fn with_admin(definitions: &Definitions, hash: &str) -> anyhow::Result<Definitions> {
    let mut groups = definitions.roles().admin;
    groups.push(ADMIN_GROUP.to_owned());
    let groups = Value::from(groups);
    let admin = Definitions::parse(&format!(
        "admin_groups = {groups}\n\
         [[console_user]]\nname = '{ADMIN}'\npassword_hash = '{hash}'\ngroups = ['{ADMIN_GROUP}']\n"
    ))?;
    Ok(definitions.merged(&admin))
}
