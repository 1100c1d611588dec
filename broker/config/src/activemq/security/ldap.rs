//! Translates the options of `LDAPLoginModule` to the `ldap_` keys.

use percent_encoding::percent_decode_str;

use super::jaas::Options;
use crate::activemq::document::Document;
use crate::activemq::output::Output;
use crate::activemq::tree::Source;

pub(super) fn translate(document: &Document, options: &mut Options, out: &mut Output) {
    let suffix = servers(options, out);
    let module = options.module.clone();
    trust_store(document, &module, out);
    // JNDI takes a base as relative to the DN in the URL.
    let base = |options: &mut Options, name| {
        let own = options.take(name).map(|(dn, _)| dn);
        own.into_iter()
            .chain(suffix.clone())
            .collect::<Vec<_>>()
            .join(",")
    };
    out.set("ldap_user_base", base(options, "userBase"), &module);
    out.set(
        "ldap_user_subtree",
        options.is_true("userSearchSubtree"),
        &module,
    );
    filter(options, "userSearchMatching", "ldap_user_filter", out);
    account(options, out);
    match options.take("userRoleName") {
        Some((name, source)) if name.to_ascii_lowercase().ends_with("memberof") => {
            out.no_effect(&source, "ActiveMQ uses each whole DN as a group name, which no rule can name; to use these groups, set ldap_user_group_attribute");
        }
        Some((name, source)) => {
            out.set("ldap_user_group_attribute", name, &source);
            out.set("ldap_dn_groups", false, &source);
        }
        None => {}
    }
    if let Some((name, source)) = options.take("roleName") {
        out.set("ldap_group_base", base(options, "roleBase"), &module);
        out.set("ldap_group_attribute", name, &source);
        out.set(
            "ldap_group_subtree",
            options.is_true("roleSearchSubtree"),
            &module,
        );
        filter(options, "roleSearchMatching", "ldap_group_filter", out);
        if options.is_true("expandRoles") {
            filter(
                options,
                "expandRolesMatching",
                "ldap_nested_group_filter",
                out,
            );
        }
    }
    let unused = "roleBase roleSearchMatching roleSearchSubtree expandRoles expandRolesMatching";
    options.skip(unused, "it needs roleName or expandRoles", out);
    options.skip(
        "initialContextFactory connectionPool",
        "it configures Java's LDAP client",
        out,
    );
    options.skip(
        "connectionTimeout readTimeout",
        "ldap_timeout limits each login",
        out,
    );
    let behavior = "referrals are never followed";
    options.fixed("referral", "ignore", behavior, out);
    options.skip("ignorePartialResultException", behavior, out);
}

/// JNDI verifies servers with the JVM's trust store, not with that of `sslContext`.
fn trust_store(document: &Document, module: &Source, out: &mut Output) {
    let urls = out.get("ldap_url").and_then(toml::Value::as_str);
    let uses_tls = urls.is_some_and(|it| it.to_ascii_lowercase().contains("ldaps://"));
    let property = |name| document.system_property(name).filter(|it| !it.is_empty());
    let Some(path) = property("javax.net.ssl.trustStore").filter(|_| uses_tls) else {
        return;
    };
    let path = document.directory(&path);
    if document.context.reads_files
        && let Err(error) = path.metadata()
    {
        // Java then uses the system's CAs too.
        return out.missing_optional(module, &path, &error.to_string());
    }
    out.set("ldap_truststore", path.display().to_string(), module);
    if let Some(password) = property("javax.net.ssl.trustStorePassword") {
        out.set("ldap_truststore_password", password, module);
    }
}

/// Sets `ldap_url`, and returns the DN that the URLs end with.
fn servers(options: &mut Options, out: &mut Output) -> Option<String> {
    let is_ssl = options
        .take("connectionProtocol")
        .is_some_and(|(name, _)| name == "ssl");
    let Some((text, source)) = options.take("connectionURL") else {
        out.invalid(&options.module, "connectionURL is missing");
        return None;
    };
    let (mut urls, mut suffixes) = (Vec::new(), Vec::new());
    for url in text.split_whitespace() {
        let (scheme, rest) = url.split_once("://").unwrap_or(("ldap", url));
        let (server, dn) = rest.split_once('/').unwrap_or((rest, ""));
        urls.push(format!(
            "{}://{server}",
            if is_ssl { "ldaps" } else { scheme }
        ));
        suffixes.push(percent_decode_str(dn).decode_utf8_lossy().into_owned());
    }
    out.set("ldap_url", urls.join(","), &source);
    suffixes.dedup();
    if suffixes.len() > 1 {
        out.invalid(
            &source,
            "the URLs end with different DNs; move the DN to userBase and roleBase",
        );
    }
    suffixes.pop().filter(|dn| !dn.is_empty())
}

fn account(options: &mut Options, out: &mut Output) {
    if let Some((mechanism, source)) = options.take("authentication") {
        if mechanism.eq_ignore_ascii_case("none") {
            let reason = "with authentication=none, searches are anonymous";
            return options.skip("connectionUsername connectionPassword", reason, out);
        }
        if !mechanism.eq_ignore_ascii_case("simple") {
            out.blocking(&source, "only simple binds are supported");
        }
    }
    let (name, password) = (
        options.take("connectionUsername"),
        options.take("connectionPassword"),
    );
    if let Some(((name, name_source), (password, source))) = name.zip(password) {
        out.set("ldap_bind_dn", name, &name_source);
        out.set("ldap_bind_password", password, &source);
    }
}

/// A missing filter is an error, because this broker's default could match more than the operator meant.
fn filter(options: &mut Options, name: &str, key: &'static str, out: &mut Output) {
    match options.take(name) {
        // The value is a pattern of Java's `MessageFormat`.
        Some((pattern, source)) => out.set(key, pattern.replace("''", "'"), &source),
        None => out.invalid(&options.module, &format!("{name} is missing")),
    }
}
