//! Reads the `sql_url` key: a libpq, MySQL or JDBC URL.
//!
//! The `url` crate cannot read these, because they may list several hosts or have no authority. Errors quote option
//! names but no other part of the URL, since a badly escaped password can end up in any of them.

use std::convert::Infallible;
use std::fmt;
use std::path::Path;
use std::str::FromStr;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::options::Options;
use super::{Database, DatabaseTlsMode, Dialect, tls};
use crate::text::trim_text;
use crate::value::reads_like_a_flag;
use crate::{Address, Secret};

const FORM: &str = "use the form postgres://HOST:PORT/DATABASE or mysql://HOST:PORT/DATABASE";
const ESCAPING: &str = "percent-encode special characters in a password, or use sql_password_file";

const OTHER_DATABASES: [(&str, &str); 10] = [
    ("db2", "Db2"),
    ("derby", "Derby"),
    ("h2", "H2"),
    ("hsqldb", "HSQLDB"),
    ("informix-sqli", "Informix"),
    ("jtds", "SQL Server"),
    ("oracle", "Oracle"),
    ("sqlite", "SQLite"),
    ("sqlserver", "SQL Server"),
    ("sybase", "Sybase"),
];

/// The MySQL and MariaDB drivers' ways to use several hosts. With each, the hosts are tried in order.
const HOST_MODES: [&str; 6] = [
    "aurora:",
    "failover:",
    "load-balance:",
    "loadbalance:",
    "replication:",
    "sequential:",
];

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
const RESERVED_IN_VALUE: &AsciiSet = &RESERVED.remove(b'/');

/// Why a URL is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UrlError {
    pub(crate) problem: String,
    pub(crate) hint: &'static str,
}

pub(super) fn refuse<T>(problem: impl Into<String>, hint: &'static str) -> Result<T, UrlError> {
    let problem = problem.into();
    Err(UrlError { problem, hint })
}

/// The unchecked value of `sql_url`. It displays in a normal form, without its password.
///
/// Reading it never fails, because clap would repeat a refused value.
#[derive(Clone, PartialEq, Eq)]
pub struct SqlUrl(String);

impl SqlUrl {
    /// `ca` is the value of `sql_tls_ca`.
    pub(crate) fn database(&self, ca: Option<&Path>) -> Result<Database, UrlError> {
        parse(&self.0, ca, DatabaseTlsMode::default_for)
    }

    /// Whether the broker would require TLS where a JDBC driver falls back to clear text.
    pub(crate) fn is_stricter_than_driver(&self) -> bool {
        let mode = |default| parse(&self.0, None, default).map(|database| database.tls.mode);
        mode(|_, _| DatabaseTlsMode::Prefer) == Ok(DatabaseTlsMode::Prefer)
            && mode(DatabaseTlsMode::default_for) == Ok(DatabaseTlsMode::Require)
    }

    /// The URL that names exactly these settings.
    pub(crate) fn of(database: &Database) -> Self {
        Self(write(database, |password| encode(password.reveal())))
    }
}

impl FromStr for SqlUrl {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Display for SqlUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.database(None) {
            Ok(database) => f.write_str(&write(&database, Secret::to_string)),
            Err(_) => f.write_str("***"),
        }
    }
}

impl fmt::Debug for SqlUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SqlUrl({self})")
    }
}

reads_like_a_flag!(
    SqlUrl,
    "a URL such as \"postgres://db.example.com/activemq\""
);

/// The driver that a URL was written for. Drivers give some options different meanings.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scheme {
    pub(super) dialect: Dialect,
    pub(super) is_jdbc: bool,
    pub(super) is_mariadb: bool,
}

impl Scheme {
    fn split(text: &str) -> Result<(Self, &str), UrlError> {
        let jdbc = without_prefix(text, "jdbc:");
        let (name, rest) = jdbc.unwrap_or(text).split_once(':').unwrap_or_default();
        let name = name.to_ascii_lowercase();
        let dialect = match name.as_str() {
            "postgres" | "postgresql" => Dialect::Postgres,
            "mysql" | "mariadb" => Dialect::MySql,
            _ => {
                return match OTHER_DATABASES.iter().find(|(other, _)| *other == name) {
                    Some((_, product)) => refuse(
                        format!("{product} is not supported"),
                        "use PostgreSQL, MySQL or MariaDB, or another store",
                    ),
                    None => refuse(
                        "it must start with postgres://, postgresql://, mysql:// or mariadb://, optionally after jdbc:",
                        FORM,
                    ),
                };
            }
        };
        let scheme = Self {
            dialect,
            is_jdbc: jdbc.is_some(),
            is_mariadb: name == "mariadb",
        };
        let mut modes = HOST_MODES.iter().filter(|_| dialect == Dialect::MySql);
        let after_mode = modes.find_map(|mode| without_prefix(rest, mode));
        Ok((scheme, after_mode.unwrap_or(rest)))
    }

    /// pgjdbc and Connector/J read `+` in an option as a space. The other drivers do not.
    pub(super) fn decode_value(self, text: &str) -> Result<String, UrlError> {
        if self.is_jdbc && !self.is_mariadb {
            decode(&text.replace('+', " "))
        } else {
            decode(text)
        }
    }
}

fn without_prefix<'t>(text: &'t str, prefix: &str) -> Option<&'t str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

fn decode(text: &str) -> Result<String, UrlError> {
    match percent_decode_str(text).decode_utf8() {
        Ok(decoded) if !decoded.contains(char::is_control) => Ok(decoded.into_owned()),
        _ => refuse(
            "it contains a control character, or a percent-encoded value that is not UTF-8",
            "write the URL on one line, and a literal % as %25",
        ),
    }
}

fn parse(
    text: &str,
    ca: Option<&Path>,
    default_mode: fn(&[Address], bool) -> DatabaseTlsMode,
) -> Result<Database, UrlError> {
    let (scheme, rest) = Scheme::split(trim_text(text))?;
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, path) = match rest.strip_prefix("//") {
        Some(rest) => rest.split_once('/').unwrap_or((rest, "")),
        // pgjdbc's `jdbc:postgresql:DATABASE`.
        None if scheme.is_jdbc && scheme.dialect == Dialect::Postgres => ("", rest),
        None => return refuse("`//` is missing after the scheme", FORM),
    };
    if path.contains(['@', '/', ':']) {
        return refuse("the database name contains `@`, `/` or `:`", ESCAPING);
    }
    if path.contains([';', '&', '=']) {
        return refuse(
            "the database name contains `;`, `&` or `=`",
            "put `?` before the first option and `&` between options",
        );
    }
    // In `user:1/a?b=c@host/name`, the first `/` and the `?` belong to a password.
    let cuts_login = |option: &str| {
        let after = option.split_once('@').unwrap_or_default().1;
        after.contains('/') && !option.contains("password=")
    };
    if query.split('&').any(cuts_login) {
        return refuse("an option contains `@` and then `/`", ESCAPING);
    }
    let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let mut options = Options::parse(query, scheme)?;
    let mut option_or = |names: &[&str], part: &str| match options.take(names) {
        Some(value) => Ok(value),
        None => decode(part),
    };
    let user = option_or(&["user", "username"], user)?;
    let password = option_or(&["password"], password)?;
    let name = option_or(&["dbname", "database"], path)?;
    let hosts = option_or(&["host"], hosts)?;
    let (hosts, socket) = match options.take(&["socket", "localsocket", "unixsocket"]) {
        None if hosts.starts_with('/') => socket_and_port(&hosts),
        socket => (hosts, socket),
    };
    let servers = servers(&hosts, options.take(&["port"]).as_deref(), scheme.dialect)?;
    if name.is_empty() {
        return refuse("it names no database", FORM);
    }
    let default_mode = default_mode(&servers, socket.is_some());
    let database = Database {
        dialect: scheme.dialect,
        servers,
        socket: socket.map(Into::into),
        name,
        schema: options.take_schema(scheme.dialect),
        user: Some(user).filter(|user| !user.is_empty()),
        password: password.parse().ok(),
        tls: tls::settings(&mut options, scheme, ca, default_mode)?,
    };
    options.refuse_unsupported(database.tls.mode)?;
    Ok(database)
}

/// Splits libpq's `/run/postgresql:5433` into a host list that keeps the port, and the socket.
fn socket_and_port(host: &str) -> (String, Option<String>) {
    match host.rsplit_once(':') {
        Some((path, port)) if port.parse::<u16>().is_ok() => {
            (format!(":{port}"), Some(path.to_owned()))
        }
        _ => (String::new(), Some(host.to_owned())),
    }
}

/// `ports` is the `port` option: one port for all hosts, or one for each.
fn servers(hosts: &str, ports: Option<&str>, dialect: Dialect) -> Result<Vec<Address>, UrlError> {
    let usual = match dialect {
        Dialect::Postgres => "5432",
        Dialect::MySql => "3306",
    };
    let listed: Vec<&str> = ports.unwrap_or(usual).split(',').collect();
    let hosts: Vec<&str> = hosts.split(',').map(str::trim).collect();
    if listed.len() != 1 && listed.len() != hosts.len() {
        return refuse("the numbers of hosts and ports differ", FORM);
    }
    let server = |(host, port): (&&str, &&str)| {
        let authority = match host.rsplit_once(':') {
            _ if host.is_empty() && hosts.len() == 1 => format!("localhost:{port}"),
            _ if host.parse::<std::net::Ipv6Addr>().is_ok() => format!("[{host}]:{port}"),
            Some(("", own)) => format!("localhost:{own}"),
            Some(_) if !host.ends_with(']') => (*host).to_owned(),
            _ => format!("{host}:{port}"),
        };
        match Address::from_authority(&authority) {
            Ok(address) if address.port != 0 => Ok(address),
            _ => refuse(
                "a host or port is invalid",
                "write HOST:PORT or [IPV6]:PORT, with commas between servers, and percent-encode special characters in a password",
            ),
        }
    };
    hosts
        .iter()
        .zip(listed.iter().cycle())
        .map(server)
        .collect()
}

fn encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

fn write(database: &Database, password: impl Fn(&Secret) -> String) -> String {
    let user = encode(database.user.as_deref().unwrap_or_default());
    let login = match &database.password {
        Some(secret) => format!("{user}:{}@", password(secret)),
        None if user.is_empty() => user,
        None => format!("{user}@"),
    };
    let servers: Vec<String> = database.servers.iter().map(Address::authority).collect();
    let tls = &database.tls;
    let (certificate, key) = tls.identity.clone().unzip();
    let text = |path: Option<&Path>| path.map(|path| path.to_string_lossy().into_owned());
    let default_mode = DatabaseTlsMode::default_for(&database.servers, database.socket.is_some());
    let is_usual = tls.mode == default_mode && tls.ca.is_none();
    let options = [
        ("socket", text(database.socket.as_deref())),
        ("currentSchema", database.schema.clone()),
        ("sslmode", (!is_usual).then(|| tls.mode.to_string())),
        ("sslrootcert", text(tls.ca.as_deref())),
        ("sslcert", text(certificate.as_deref())),
        ("sslkey", text(key.as_deref())),
    ];
    let mut url = format!(
        "{}://{login}{}/{}",
        database.dialect,
        servers.join(","),
        encode(&database.name)
    );
    let mut separator = "?";
    for (name, value) in &options {
        if let Some(value) = value {
            url.extend([separator, name, "="]);
            url.extend(utf8_percent_encode(value, RESERVED_IN_VALUE));
            separator = "&";
        }
    }
    url
}
