//! Translates the JDBC persistence adapters and their data source beans.

use super::document::Document;
use super::output::{Output, duration};
use super::persistence::{Stores, dismiss_tuning};
use super::tree::{Attribute, Element, Node};
use crate::sql::{SqlUrl, TablePrefix};
use crate::value::Secret;

/// Keeps the tables apart from ActiveMQ's, which have the same names.
const TABLE_PREFIX: &str = "RMQ_";

const JOURNALED: [&str; 3] = [
    "journalPersistenceAdapter",
    "journalPersistenceAdapterFactory",
    "journaledJDBC",
];

/// The properties in which pools hold a nested configuration or data source.
const DELEGATES: [&str; 3] = ["constructor-arg", "dataSource", "targetDataSource"];

/// The properties in which pools hold the driver's options.
const DRIVER_OPTIONS: [&str; 4] = [
    "connectionProperties",
    "connectProperties",
    "dataSourceProperties",
    "properties",
];

/// A property of a data source with one of these in its name is an option of the connection, not of the pool.
const CONNECTION_WORDS: [&str; 9] = [
    "ssl",
    "tls",
    "cert",
    "keystore",
    "truststore",
    "schema",
    "gss",
    "kerberos",
    "publickey",
];

/// The properties with which a pool can select other tables than the URL does.
const SESSION_SETTINGS: [&str; 5] = [
    "catalog",
    "connectionInitSql",
    "connectionInitSqls",
    "defaultCatalog",
    "initSQL",
];

/// Returns false if the adapter does not lead to a supported database.
pub(super) fn translate(stores: Stores<'_>, adapter: &Element, out: &mut Output) -> bool {
    let document = stores.document;
    let is_journaled = JOURNALED.contains(&adapter.name.as_str());
    if !is_journaled && adapter.name != "jdbcPersistenceAdapter" {
        return false;
    }
    let nested = ["persistenceAdapter", "longTermPersistence"].into_iter();
    let mut nested = nested.filter_map(|it| document.first(adapter, it, "jdbcPersistenceAdapter"));
    let jdbc = nested.next().unwrap_or(adapter);
    let Some(source) = document.objects(jdbc, "dataSource").first().copied() else {
        match jdbc.attribute("dataSource") {
            Some(reference) => out.invalid(reference, "no bean has this id"),
            None => out.unsupported(
                adapter,
                "there is no embedded Derby; messages are kept in a directory",
            ),
        }
        dismiss_tuning(jdbc, out);
        return false;
    };
    if !connect(document, source, out) {
        adapter.dismiss();
        source.dismiss();
        return false;
    }
    out.set("store", "sql", adapter);
    tables(document, jdbc, out);
    if is_journaled
        && out
            .flag(adapter, "useJournal")
            .is_none_or(|(is_on, _)| is_on)
    {
        out.set("sql_journal", true, adapter);
        stores.set_directory("directory", adapter, "", out);
    } else if let Some(locker) = document.first(jdbc, "locker", "lease-database-locker") {
        // ActiveMQ takes its lease for this long.
        if let Some((ms, attribute)) = out.number(locker, "lockAcquireSleepInterval") {
            out.set("lease", duration(ms.clamp(500, 3_600_000)), attribute);
        }
        dismiss_tuning(locker, out);
    }
    dismiss_tuning(jdbc, out);
    dismiss_tuning(adapter, out);
    true
}

fn tables(document: &Document, jdbc: &Element, out: &mut Output) {
    let adapters = document.objects(jdbc, "adapter");
    let owners = adapters.iter().copied().chain([jdbc]);
    let all: Vec<&Element> = owners
        .flat_map(|it| document.named(it, "statements", "statements"))
        .collect();
    out.set("sql_table_prefix", TABLE_PREFIX, jdbc);
    for statements in all {
        // Groups of brokers that share a database must stay apart.
        let prefix = statements.non_empty("tablePrefix");
        let table = statements.non_empty("messageTableName");
        if let Some(attribute) = prefix.or(table) {
            let separator = if table.is_some() { "_" } else { "" };
            let [prefix, table] = [prefix, table].map(|it| it.map_or("", Attribute::text));
            let prefix = format!(
                "{TABLE_PREFIX}{}{table}{separator}",
                prefix.replace('.', "_")
            );
            match prefix.parse::<TablePrefix>() {
                Err(problem) if attribute.is_resolved() => out.invalid(attribute, &problem),
                _ => out.set("sql_table_prefix", prefix, attribute),
            }
        }
        dismiss_tuning(statements, out);
    }
    for adapter in adapters {
        out.no_effect(adapter, "the URL selects the SQL dialect");
    }
    out.warning(
        jdbc,
        "ActiveMQ's tables are neither read nor changed; `replicamq migrate` moves the messages of a running ActiveMQ",
    );
    if let Some((creates, attribute)) = out.flag(jdbc, "createTablesOnStartup") {
        out.set("sql_create_tables", creates, attribute);
        if !creates {
            out.warning(
                attribute,
                "ReplicaMQ has its own tables; `replicamq sql schema` prints their DDL",
            );
        }
    }
}

/// A data source and the beans to which it delegates.
struct DataSource<'d>(Vec<&'d Element>);

impl<'d> DataSource<'d> {
    fn of(document: &'d Document, bean: &'d Element) -> Self {
        let mut beans = vec![bean.accept()];
        for property in DELEGATES {
            beans.extend(
                document
                    .objects(bean, property)
                    .into_iter()
                    .map(Element::accept),
            );
        }
        let references = bean
            .all("constructor-arg")
            .filter_map(|it| it.attribute("ref"));
        beans.extend(references.filter_map(|it| Some(document.bean(it.text())?.accept())));
        let maps = beans
            .iter()
            .flat_map(|bean| DRIVER_OPTIONS.map(|name| bean.child(name)));
        beans.extend(maps.flatten().collect::<Vec<_>>());
        Self(beans)
    }

    /// The first of these space-separated properties, also among the entries of the driver's options.
    fn get(&self, names: &str) -> Option<&'d Attribute> {
        names.split(' ').find_map(|name| {
            let own = self.0.iter().find_map(|bean| bean.non_empty(name));
            own.or_else(|| {
                self.entries()
                    .find(|(key, _)| *key == name)?
                    .1
                    .non_empty("value")
            })
        })
    }

    fn entries(&self) -> impl Iterator<Item = (&'d str, &'d Element)> {
        let maps = self
            .0
            .iter()
            .filter(|it| DRIVER_OPTIONS.contains(&it.name.as_str()));
        let entries = maps.flat_map(|map| &map.children);
        entries.filter_map(|entry| Some((entry.attribute("key")?.text(), entry)))
    }

    /// The classes of the beans and of their drivers, in lower case.
    fn classes(&self) -> String {
        let driver = self.get("driverClassName driverClass dataSourceClassName driver");
        let classes = self.0.iter().filter_map(|bean| bean.class.as_deref());
        let classes: Vec<&str> = classes.chain(driver.map(Attribute::text)).collect();
        classes.join(" ").to_ascii_lowercase()
    }

    /// The URL of a driver's own data source, which has separate properties.
    fn assembled_url(&self) -> Option<String> {
        let classes = self.classes();
        let mut dialects = ["postgresql", "mariadb", "mysql"].into_iter();
        let dialect = dialects.find(|it| classes.contains(it))?;
        let text = |names| self.get(names).map(Attribute::text);
        let host = text("serverName serverNames").unwrap_or("localhost");
        let port = text("portNumber portNumbers port").filter(|port| *port != "0");
        let port = port.map(|port| format!(":{port}")).unwrap_or_default();
        Some(format!(
            "jdbc:{dialect}://{host}{port}/{}",
            text("databaseName")?
        ))
    }

    /// The `name=value` options of the driver. Must run after every `get`.
    fn options(&self) -> Vec<String> {
        let mut options = Vec::new();
        for bean in &self.0 {
            let lists = DRIVER_OPTIONS
                .iter()
                .filter_map(|name| bean.non_empty(name));
            let listed = lists.flat_map(|it| it.text().split([';', '\n']));
            options.extend(
                listed
                    .map(|it| it.trim().to_owned())
                    .filter(|it| !it.is_empty()),
            );
            for attribute in bean.attributes.iter().filter(|it| it.is_unread()) {
                let name = attribute.name.to_ascii_lowercase();
                if CONNECTION_WORDS.iter().any(|word| name.contains(word)) {
                    bean.attribute(&name);
                    options.push(format!("{}={}", attribute.name, attribute.text()));
                }
            }
        }
        for (key, entry) in self.entries() {
            if entry.peek("value").is_some_and(Attribute::is_unread) {
                let value = entry.attribute("value").map_or("", Attribute::text);
                options.push(format!("{key}={value}"));
            }
        }
        options
    }
}

/// Sets the URL and the login. Returns false after reporting a database that is not supported.
fn connect(document: &Document, bean: &Element, out: &mut Output) -> bool {
    let source = DataSource::of(document, bean);
    let written = source.get("url jdbcUrl");
    let url = written
        .map(|it| it.text().to_owned())
        .or_else(|| source.assembled_url());
    let is_embedded = |url: &String| url.starts_with("jdbc:derby:") && !url.contains("//");
    let dismiss_all = || source.0.iter().for_each(|bean| bean.dismiss());
    if source.classes().contains("derby.jdbc.embedded") || url.as_ref().is_some_and(is_embedded) {
        out.unsupported(
            bean,
            "Derby is Java code; messages are kept in a directory instead",
        );
        dismiss_all();
        return false;
    }
    let (user, password) = (source.get("username user"), source.get("password"));
    let options = source.options();
    let url =
        url.ok_or_else(|| "it has no url of a PostgreSQL, MySQL or MariaDB database".to_owned());
    let url = url.and_then(|mut url| {
        let append = |url: &mut String, option: &str| {
            url.push(if url.contains('?') { '&' } else { '?' });
            url.push_str(option);
        };
        for option in options {
            append(&mut url, &option);
        }
        let Ok(parsed) = url.parse::<SqlUrl>();
        // The file must reach the same servers as it does in ActiveMQ.
        if parsed.is_stricter_than_driver() && !document.context.has_database_ca {
            append(&mut url, "sslmode=prefer");
        }
        match parsed.database(None) {
            Err(error) if out.is_resolved(&url.as_str().into()) => {
                Err(format!("{}: {}", error.problem, error.hint))
            }
            _ => Ok(url),
        }
    });
    match url {
        Ok(url) => out.set("sql_url", url, &written.map_or(bean.source(), Node::source)),
        Err(problem) => {
            out.blocking(
                bean,
                &format!("{problem}; with a waiver, messages are kept in a local directory"),
            );
            dismiss_all();
            return false;
        }
    }
    if let Some(user) = user {
        out.set("sql_user", user.text(), user);
    }
    if let Some(password) = password {
        match password.value.parse::<Secret>() {
            Ok(_) => out.set("sql_password", password.value.as_str(), password),
            Err(problem) => out.invalid(password, &problem),
        }
    }
    for bean in &source.0 {
        report_pool_settings(bean, out);
    }
    true
}

fn report_pool_settings(bean: &Element, out: &mut Output) {
    for name in SESSION_SETTINGS {
        let text = "it is not applied to the broker's sessions; name the database and the schema in the URL";
        if let Some(attribute) = bean.peek(name) {
            out.unsupported(attribute, text);
        }
        if let Some(child) = bean.child(name) {
            out.unsupported(child, text);
        }
    }
    let reason = "the broker has its own driver and no connection pool";
    for attribute in bean.attributes.iter().filter(|it| it.is_unread()) {
        out.no_effect(attribute, reason);
    }
    for child in bean.children.iter().filter(|it| it.is_unread()) {
        out.no_effect(child, reason);
    }
}
