//! Translates the login modules of a JAAS realm.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::login_config::{self, Flag, Module};
use super::{items, ldap, set_path};
use crate::activemq::document::Document;
use crate::activemq::output::Output;
use crate::activemq::properties::property_values;
use crate::activemq::tree::{Node, Place, Source};
use crate::text::{decode_properties, decode_text};

const PACKAGE: &str = "org.apache.activemq.jaas.";

/// Who logs in with a realm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Passwords,
    Certificates,
    Console,
}

/// The options of one module. Each is removed when it is read, so that the others can be reported.
pub(super) struct Options {
    pub(super) module: Source,
    values: BTreeMap<String, (String, Source)>,
}

impl Options {
    fn new(document: &Document, module: &Module, file: &Arc<Path>) -> Self {
        let source = |line, attribute| Source {
            place: Place {
                file: Arc::clone(file),
                line,
            },
            element: module
                .class
                .rsplit('.')
                .next()
                .unwrap_or_default()
                .to_owned(),
            attribute,
        };
        let values = module.options.iter().map(|(name, (value, line))| {
            let source = source(*line, Some(name.clone()));
            (name.clone(), (document.substitute(value), source))
        });
        Self {
            module: source(module.line, None),
            values: values.collect(),
        }
    }

    /// An empty value counts as absent.
    pub(super) fn take(&mut self, name: &str) -> Option<(String, Source)> {
        self.values
            .remove(name)
            .filter(|(value, _)| !value.is_empty())
    }

    pub(super) fn is_true(&mut self, name: &str) -> bool {
        self.take(name)
            .is_some_and(|(value, _)| value.eq_ignore_ascii_case("true"))
    }

    /// Reports the space-separated options that are present as having no effect.
    pub(super) fn skip(&mut self, names: &str, reason: &str, out: &mut Output) {
        for (_, source) in names.split(' ').filter_map(|name| self.take(name)) {
            out.no_effect(&source, reason);
        }
    }

    /// Reports an option for which the broker always behaves as with `value`. Another value gets a warning.
    pub(super) fn fixed(&mut self, name: &str, value: &str, behavior: &str, out: &mut Output) {
        match self.take(name) {
            Some((given, source)) if given.eq_ignore_ascii_case(value) => {
                out.no_effect(&source, behavior);
            }
            Some((_, source)) => out.warning(&source, behavior),
            None => {}
        }
    }

    /// Java refuses to start with an undefined property, so one must not become part of a password.
    fn check_placeholders(&self, out: &mut Output) {
        for (value, source) in self.values.values() {
            let rest = value.find("${").map(|start| &value[start..]);
            if let Some(placeholder) = rest.and_then(|rest| rest.get(..=rest.find('}')?)) {
                out.undefined_in(value, source, placeholder);
            }
        }
    }
}

/// Returns whether the realm exists. Problems with the file are reported on `user`, which names the realm.
pub(super) fn translate(
    document: &Document,
    realm: &str,
    purpose: Purpose,
    user: &impl Node,
    out: &mut Output,
) -> bool {
    let path = match document.property("java.security.auth.login.config") {
        Some(path) => document.directory(path.trim_start_matches('=')),
        None => document.resource("classpath:login.config"),
    };
    let file: Arc<Path> = path.into();
    let text = document.read(&file).and_then(|bytes| {
        decode_text(&bytes, login_config::comments).map_err(|error| error.with_hint())
    });
    let realms = match text.map(|text| login_config::parse(&text)) {
        Ok(Ok(realms)) => realms,
        Ok(Err((line, problem))) => {
            let place = Place { file, line };
            out.invalid(
                &Source {
                    place,
                    ..user.source()
                },
                problem,
            );
            return false;
        }
        Err(cause) => {
            out.missing(user, &file, &cause);
            return false;
        }
    };
    // Java falls back to the realm named `other`.
    let Some(modules) = realms.get(realm).or(realms.get("other")) else {
        out.blocking(
            &user.source(),
            &format!("{} has no realm {realm:?}", file.display()),
        );
        return false;
    };
    translate_modules(document, modules, &file, purpose, out);
    true
}

/// The broker admits a user whom any one source accepts, so only the modules that can admit a user alone are used.
pub(super) fn translate_modules(
    document: &Document,
    modules: &[Module],
    file: &Arc<Path>,
    purpose: Purpose,
    out: &mut Output,
) {
    let is_required = |it: &Module| it.flag == Flag::Required;
    // A custom module stops `serve` in any position, and waiving it must leave ActiveMQ's own in force.
    let own = modules
        .iter()
        .position(|it| is_required(it) && it.class.starts_with(PACKAGE));
    let required = own.or(modules.iter().position(is_required));
    let mut seen: Vec<&str> = Vec::new();
    let mut is_unreachable = false;
    for (index, module) in modules.iter().enumerate() {
        let mut options = Options::new(document, module, file);
        let source = options.module.clone();
        let admits_alone =
            required.is_none_or(|at| index == at || index < at && module.flag == Flag::Sufficient);
        if is_unreachable {
            out.no_effect(&source, "the guest module before it accepts every login");
        } else if !admits_alone && module.flag == Flag::Required {
            out.blocking(
                &source,
                "a login cannot be checked against two required modules",
            );
        } else if !admits_alone {
            out.unsupported(
                &source,
                "beside a required module it can only add groups, which is not supported",
            );
        } else if seen.contains(&module.class.as_str()) {
            out.blocking(&source, "a realm can have only one module of each class");
        } else {
            seen.push(&module.class);
            if module.flag == Flag::Optional && index + 1 < modules.len() {
                out.warning(&source, "a user gets the groups of one module only, even if later modules accept the login too");
            }
            let accepts_all = translate_module(document, &module.class, &mut options, purpose, out);
            is_unreachable = accepts_all && module.flag == Flag::Sufficient;
        }
    }
    if purpose == Purpose::Passwords {
        check_shared_groups(document, modules, file, out);
    }
}

/// Returns whether the module accepts every login in ActiveMQ.
fn translate_module(
    document: &Document,
    class: &str,
    options: &mut Options,
    purpose: Purpose,
    out: &mut Output,
) -> bool {
    let mut accepts_all = false;
    options.check_placeholders(out);
    match (class.strip_prefix(PACKAGE).unwrap_or_default(), purpose) {
        ("PropertiesLoginModule", Purpose::Passwords) => {
            properties(
                document,
                options,
                "properties",
                ["users_properties", "groups_properties"],
                out,
            );
        }
        ("PropertiesLoginModule", Purpose::Console) => {
            properties(
                document,
                options,
                "properties",
                ["admin_users_properties", "admin_groups_properties"],
                out,
            );
        }
        ("TextFileCertificateLoginModule", Purpose::Certificates) => {
            properties(
                document,
                options,
                "textfiledn",
                ["certificate_users", "certificate_groups"],
                out,
            );
        }
        ("GuestLoginModule", Purpose::Passwords) => accepts_all = guest(options, out),
        ("LDAPLoginModule", Purpose::Passwords) => ldap::translate(document, options, out),
        _ => {
            let usage = match purpose {
                Purpose::Passwords => "password logins",
                Purpose::Certificates => "certificate logins",
                Purpose::Console => "a realm that only the console uses",
            };
            out.blocking(
                &options.module,
                &format!("the Java class {class} is not supported for {usage}"),
            );
            return false;
        }
    }
    options.skip("debug", "set the log key instead", out);
    for (_, source) in options.values.values() {
        out.blocking(source, "the option is unknown");
    }
    accepts_all
}

/// Translates a module with a file of users and a file of groups.
fn properties(
    document: &Document,
    options: &mut Options,
    family: &str,
    keys: [&'static str; 2],
    out: &mut Output,
) {
    let beside = options.module.place.file.parent().map(Path::to_owned);
    let directory = options
        .take("baseDir")
        .map(|(path, _)| document.directory(&path));
    let directory: PathBuf = directory.or(beside).unwrap_or_default();
    for (key, name) in keys.into_iter().zip(["user", "group"]) {
        let given = options.take(&format!("{PACKAGE}{family}.{name}"));
        let (file, source) = given.unwrap_or_else(|| (name.to_owned(), options.module.clone()));
        set_path(document, key, &directory.join(file), &source, out);
    }
    out.set("strict_properties", true, &options.module);
    options.fixed("reload", "true", "changed files are always reloaded", out);
    let algorithm = options.take("algorithm").map(|(name, _)| name);
    if options.is_true("decrypt") {
        let algorithm = algorithm.as_deref().unwrap_or("PBEWithMD5AndDES");
        out.set("jasypt_algorithm", algorithm, &options.module);
    }
}

fn guest(options: &mut Options, out: &mut Output) -> bool {
    out.set("anonymous_access", true, &options.module);
    for (key, name, default) in [
        ("anonymous_user", "user", "guest"),
        ("anonymous_group", "group", "guests"),
    ] {
        let given = options.take(&format!("{PACKAGE}guest.{name}"));
        out.set(
            key,
            given.map_or(default.to_owned(), |(value, _)| value),
            &options.module,
        );
    }
    let accepts_all = !options.is_true("credentialsInvalidate");
    let fallback = if accepts_all { "always" } else { "no_password" };
    out.set("anonymous_fallback", fallback, &options.module);
    if accepts_all {
        out.warning(&options.module, "as in ActiveMQ, a client with a wrong password becomes a guest; to refuse it, set credentialsInvalidate=true");
    }
    accepts_all
}

/// Here `groups_properties` also applies to LDAP users, but in ActiveMQ only to the users of its own module.
fn check_shared_groups(
    document: &Document,
    modules: &[Module],
    file: &Arc<Path>,
    out: &mut Output,
) {
    let Some(module) = modules
        .iter()
        .find(|it| it.class.ends_with(".LDAPLoginModule"))
    else {
        return;
    };
    let read = |key| {
        let bytes = document.read(Path::new(out.get(key)?.as_str()?)).ok()?;
        let (text, _) = decode_properties(&bytes).ok()?;
        property_values(&text).ok()
    };
    let (Some(users), Some(groups), Some(_)) = (
        read("users_properties"),
        read("groups_properties"),
        out.get("ldap_url"),
    ) else {
        return;
    };
    let mut members = groups.values().flat_map(|members| items(members));
    if let Some(member) = members.find(|member| !users.contains_key(*member)) {
        let problem = format!(
            "the groups file lists {member:?}, who is not in the users file, and an LDAP user of that name would get those groups; remove the name"
        );
        out.blocking(&Options::new(document, module, file).module, &problem);
    }
}
