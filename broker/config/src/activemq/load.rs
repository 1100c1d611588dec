//! Connects the conversion to the commands: finds and recognizes the file, and turns its TOML into keys.

use std::path::{Path, PathBuf};

use clap::ArgMatches;

use super::report::{Effect, Outcome};
use super::{Context, Conversion, FILE_BYTES_MAX, XmlOptions, convert_bytes};
use crate::image::{self, discard};
use crate::keys::Keys;
use crate::origin::{Line, Origin, Origins};
use crate::paths::process_variable;
use crate::refusal::Refusal;
use crate::resolve::{Surroundings, resolve};
use crate::text::read_bytes;
use crate::{Loaded, StoreKind, file, variables};

/// Of the entries that a refusal lists.
const LISTED_MAX: usize = 20;

/// Why a configuration file is read.
pub(crate) enum Purpose<'a> {
    /// To reach a broker or its store. Unsupported elements do not matter.
    Tool,
    Serve {
        options: XmlOptions,
        /// The keys from flags and variables.
        given: &'a mut Keys,
        warnings: &'a mut Vec<String>,
    },
}

impl XmlOptions {
    /// The command need not have these options.
    pub(crate) fn from_matches(matches: &ArgMatches) -> Self {
        fn all<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, name: &str) -> Vec<T> {
            let values = matches.try_get_many(name).ok().flatten();
            values.into_iter().flatten().cloned().collect()
        }
        Self {
            property: all(matches, "property"),
            waive: all(matches, "waive"),
        }
    }

    pub(crate) fn from_environment() -> Self {
        let waivers = process_variable("REPLICAMQ_WAIVE").unwrap_or_default();
        Self {
            property: Vec::new(),
            waive: waivers.split_terminator(',').map(str::to_owned).collect(),
        }
    }
}

impl Context {
    fn here(options: XmlOptions, given: &Keys) -> Self {
        let directory = || process_variable("REPLICAMQ_DIRECTORY").map(PathBuf::from);
        let directory = given.directory.clone().or_else(directory);
        Self {
            options,
            variables: process_variable,
            directory: directory.and_then(|path| crate::expanded(&path).ok()),
            hostname: given.hostname.as_ref().map(ToString::to_string),
            machine: Surroundings::here().hostname,
            is_for_tool: false,
            is_in_memory: given.store == Some(StoreKind::Memory),
            has_database_ca: given.sql_tls_ca.is_some()
                || process_variable("REPLICAMQ_SQL_TLS_CA").is_some(),
            reads_files: true,
        }
    }
}

/// The file that a `--config` argument names. It may be one of ActiveMQ's `xbean:` URIs.
pub fn configuration_path(argument: &Path) -> PathBuf {
    let uri = argument
        .to_str()
        .and_then(|text| text.strip_prefix("xbean:"));
    let Some(uri) = uri.filter(|_| !argument.exists()) else {
        return argument.to_owned();
    };
    let resource = uri.split('?').next().unwrap_or(uri);
    if let Some(path) = resource.strip_prefix("file:") {
        return Path::new(path).components().collect();
    }
    // ActiveMQ has its configuration directory on the class path.
    let name = resource.trim_start_matches("classpath:");
    let homes = ["ACTIVEMQ_BASE", "ACTIVEMQ_HOME"]
        .into_iter()
        .filter_map(process_variable);
    let directories = [Some(String::new()), process_variable("ACTIVEMQ_CONF")]
        .into_iter()
        .flatten();
    let directories = directories
        .chain(homes.map(|home| home + "/conf"))
        .chain(["conf".to_owned()]);
    let mut candidates = directories.map(|directory| Path::new(&directory).join(name));
    candidates
        .find(|path| path.exists())
        .unwrap_or_else(|| name.into())
}

/// A file named `*.xml` counts even if it is empty or damaged, so that it never passes for an empty configuration.
pub(crate) fn is_xml(path: &Path, bytes: &[u8]) -> bool {
    // Whitespace, byte order marks and the high bytes of UTF-16.
    let is_padding = |byte: &&u8| {
        byte.is_ascii_whitespace() || matches!(byte, 0 | 0xbb | 0xbf | 0xef | 0xfe | 0xff)
    };
    let is_toml = || {
        let table = str::from_utf8(bytes)
            .ok()
            .and_then(|text| text.parse::<toml::Table>().ok());
        table.is_some_and(|table| !table.is_empty())
    };
    bytes.iter().find(|byte| !is_padding(byte)) == Some(&b'<')
        || path
            .extension()
            .is_some_and(|it| it.eq_ignore_ascii_case("xml"))
            && !is_toml()
}

/// Converts an `activemq.xml`. It fails only if the file is unreadable or malformed, or a value is out of range.
pub fn convert(argument: &Path, options: XmlOptions) -> Result<Conversion, Refusal> {
    let path = configuration_path(argument);
    let bytes = read_bytes(&path, FILE_BYTES_MAX).map_err(|problem| {
        Refusal::new(
            path.display().to_string(),
            format!("cannot read the configuration: {problem}"),
        )
        .cure("pass an activemq.xml that this user can read")
    })?;
    let conversion = convert_bytes(&bytes, &path, &Context::here(options, &Keys::default()))?;
    if conversion
        .entries
        .iter()
        .all(|it| it.effect != Effect::Stops)
    {
        conversion.keys(&mut Origins::default())?;
    }
    Ok(conversion)
}

pub(crate) fn read(
    purpose: Purpose<'_>,
    bytes: &[u8],
    path: &Path,
    origins: &mut Origins,
) -> Result<Keys, Refusal> {
    let Purpose::Serve {
        options,
        given,
        warnings,
    } = purpose
    else {
        let context = Context {
            is_for_tool: true,
            ..Context::here(XmlOptions::from_environment(), &Keys::default())
        };
        return convert_bytes(bytes, path, &context)?.keys_for_tool(path, origins);
    };
    let waivers = options.waive.clone();
    let conversion = convert_bytes(bytes, path, &Context::here(options, given))?;
    warnings.extend(conversion.warnings(path)?);
    for name in waivers
        .iter()
        .map(|name| name.trim())
        .filter(|name| !name.is_empty())
    {
        let mut waived = conversion
            .entries
            .iter()
            .filter(|it| it.effect == Effect::Waived);
        if !waived.any(|entry| entry.source.element == name) {
            warnings.push(format!(
                "the waiver for {name:?} matches nothing in {}",
                path.display()
            ));
        }
    }
    conversion.keys_for_serve(given, origins)
}

/// Discards the flags and variables that must not override the XML, which may be TLS-only.
fn yield_defaults(xml: &Keys, given: &mut Keys, origins: &mut Origins) {
    discard("openwire", image::OPENWIRE, &mut given.openwire, origins);
    discard("stomp", image::STOMP, &mut given.stomp, origins);
    if xml.admin.is_some() {
        discard("admin", image::ADMIN, &mut given.admin, origins);
    }
    // The directory has served as activemq.data.
    let holds_store = |directory: &mut PathBuf| {
        let store = xml.shared_directory.as_ref().or(xml.directory.as_ref());
        let directory = crate::expanded(directory)
            .ok()
            .and_then(|it| std::path::absolute(it).ok());
        store
            .zip(directory)
            .is_some_and(|(store, directory)| store.starts_with(directory))
    };
    if given.directory.take_if(holds_store).is_some() {
        origins.remove("directory");
    }
}

/// Ports that nobody asked for must neither bypass a TLS connector nor keep the broker from starting.
fn limit_default_ports(xml: &mut Keys, given: &Keys) {
    let lists = [
        &given.openwire,
        &given.stomp,
        &given.amqp,
        &given.mqtt,
        &given.xmpp,
        &given.ws_notification,
    ];
    let has_tls = lists
        .into_iter()
        .flatten()
        .flat_map(|it| &it.0)
        .any(|it| it.endpoint.transport.is_tls());
    for list in [
        &mut xml.openwire,
        &mut xml.stomp,
        &mut xml.amqp,
        &mut xml.mqtt,
    ]
    .into_iter()
    .flatten()
    {
        if has_tls {
            list.0.clear();
        }
        for connector in &mut list.0 {
            connector.options.protocols.overrides.is_optional = Some(true);
        }
    }
}

impl Conversion {
    /// The configuration that `serve` resolves with these flags and variables, provided that there are no `obstacles`.
    pub fn load(&self, mut given: Keys, matches: &ArgMatches) -> Result<Loaded, Refusal> {
        variables::check(std::env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned()))?;
        let mut origins = Origins::from_matches(matches);
        let keys = self.keys_for_serve(&mut given, &mut origins)?;
        resolve(given.or(keys), origins, &Surroundings::here())
    }

    /// The report entries that `serve` logs. Fails if there are `obstacles`.
    pub fn warnings(&self, path: &Path) -> Result<Vec<String>, Refusal> {
        self.check(path, Effect::StopsUnlessWaived)?;
        let notable = self
            .entries
            .iter()
            .filter(|it| it.outcome >= Outcome::Warning);
        Ok(notable.map(ToString::to_string).collect())
    }

    fn keys_for_serve(&self, given: &mut Keys, origins: &mut Origins) -> Result<Keys, Refusal> {
        yield_defaults(&self.keys(&mut Origins::default())?, given, origins);
        let mut keys = self.keys(origins)?;
        if keys.client_login == Some(false) && given.client_login.is_none() {
            // No element of the XML says so, and users from flags and variables may therefore override it.
            origins.remove("client_login");
        }
        if self.has_default_ports {
            limit_default_ports(&mut keys, given);
        }
        Ok(keys)
    }

    /// Parses the generated TOML. Origins and errors name the lines of the XML.
    pub(super) fn keys(&self, origins: &mut Origins) -> Result<Keys, Refusal> {
        let locate = |line: Line| match self.settings.sources.get(&line.number) {
            Some(source) => Origin::File {
                path: source.place.file.to_path_buf(),
                line: Line {
                    number: source.place.line,
                    // The line itself could hold a password.
                    text: super::report::printable(&source.to_string()),
                    from: usize::MAX,
                    to: usize::MAX,
                },
            },
            None => Origin::Default,
        };
        file::parse_located(&self.settings.text(), &locate, origins)
    }

    /// A tool must not fall back to the default address or directory because a placeholder is undefined.
    fn keys_for_tool(&self, path: &Path, origins: &mut Origins) -> Result<Keys, Refusal> {
        let needed = [
            "admin",
            "directory",
            "shared_directory",
            "sql_url",
            "zk_address",
            "zk_path",
        ];
        let keys = self.keys(origins);
        let mut errors = self.entries.iter().filter(|it| it.effect == Effect::Stops);
        let lacks_address =
            errors.any(|it| matches!(it.source.attribute.as_deref(), Some("host" | "port")));
        if keys.is_err()
            || lacks_address
            || self.unresolved_keys.iter().any(|key| needed.contains(key))
        {
            let hint =
                "set the values in ACTIVEMQ_OPTS, as in -Dname=value, or in environment variables";
            self.check(path, Effect::Stops)
                .map_err(|refusal| refusal.cure(hint))?;
        }
        keys
    }

    /// Fails if an entry has at least this effect.
    pub(super) fn check(&self, path: &Path, least: Effect) -> Result<(), Refusal> {
        let stoppers: Vec<_> = self
            .entries
            .iter()
            .filter(|it| it.effect >= least)
            .collect();
        if stoppers.is_empty() {
            return Ok(());
        }
        let mut lines = vec!["this configuration cannot be used as it is:".to_owned()];
        lines.extend(stoppers.iter().take(LISTED_MAX).map(ToString::to_string));
        if stoppers.len() > LISTED_MAX {
            lines.push(format!("and {} more", stoppers.len() - LISTED_MAX));
        }
        Err(Refusal::new(path.display().to_string(), lines.join("\n  ")).cure(
            "correct or remove these items, or waive an element to run without it; `replicamq config convert` prints the full report",
        ))
    }
}
