//! Resolves the keys for users, certificate logins and LDAP.

use std::collections::{BTreeMap, BTreeSet};

use super::Resolver;
use crate::address::Address;
use crate::authentication::{
    ANONYMOUS, Authentication, CertificateLogin, ConsoleUsers, LOGIN_FAILURES_MAX, Ldap,
};
use crate::clients::ClientAuth;
use crate::dn::Dn;
use crate::jasypt::{self, Jasypt};
use crate::keystore::StoreAccess;
use crate::origin::Origin;
use crate::paths::Variables;
use crate::refusal::Refusal;
use crate::secrets::read_token;
use crate::user_table::{ListedUser, USER};
use crate::value::{Interval, Secret};

const LDAP_TIMEOUT: Interval = Interval::from_ms(5_000);
const LDAP_TIMEOUT_MS: std::ops::RangeInclusive<u64> = 100..=60_000;
const LOGIN_FAILURES_LIMIT: u32 = 10_000;
const SOURCES: &str =
    "users_file, users_properties, certificate_login, ldap_url or a [[user]] table";

impl Resolver {
    pub(super) fn authentication(
        &mut self,
        variables: Variables,
    ) -> Result<Authentication, Refusal> {
        let failures = &mut self.keys.login_failures_max;
        let failures_max = *failures.get_or_insert(LOGIN_FAILURES_MAX);
        if failures_max > LOGIN_FAILURES_LIMIT {
            let problem = format!("login_failures_max = {failures_max} is too high");
            let hint = format!("use at most {LOGIN_FAILURES_LIMIT}, or 0 for no limit");
            return Err(self.refuse("login_failures_max", problem).cure(&hint));
        }
        let name = |key: &Option<String>| key.clone().unwrap_or_else(|| ANONYMOUS.to_owned());
        let mut authentication = Authentication {
            is_forced: self.keys.client_login == Some(true),
            is_waived: false,
            users: self.listed_users()?,
            memberships: BTreeMap::new(),
            certificate_memberships: BTreeMap::new(),
            disabled_users: BTreeSet::new(),
            users_file: self.keys.users_file.clone(),
            users_properties: self.keys.users_properties.clone(),
            groups_properties: self.keys.groups_properties.clone(),
            strict_properties: self.keys.strict_properties == Some(true),
            jasypt: self.jasypt(variables)?,
            certificates: self.certificate_login()?,
            certificate_groups: self.keys.certificate_groups.clone(),
            certificate_fallback: self.keys.certificate_fallback != Some(false),
            ldap: self.ldap()?,
            issuers: crate::issuer::resolve(&self.keys.issuer, &self.origins, variables)?,
            anonymous: false,
            anonymous_fallback: self.keys.anonymous_fallback.unwrap_or_default(),
            anonymous_user: name(&self.keys.anonymous_user),
            anonymous_group: name(&self.keys.anonymous_group),
            console: self.console_users()?,
            failures_max,
        };
        if !authentication.is_required() {
            self.reject_prefixed("anonymous_", SOURCES)?;
            self.reject_prefixed("groups_properties", SOURCES)?;
            authentication.is_waived = self.keys.client_login == Some(false);
        } else if self.keys.client_login == Some(false)
            && *self.origins.of("client_login") != Origin::Default
        {
            let problem = "client_login = false contradicts the configured users".to_owned();
            let refusal = self.refuse("client_login", problem);
            return Err(refusal.cure("remove client_login, or set anonymous_access = true"));
        } else {
            // The default of an activemq.xml yields to users from flags and variables.
            self.keys.client_login.take_if(|is_required| !*is_required);
            authentication.anonymous = *self.keys.anonymous_access.get_or_insert(false);
        }
        Ok(authentication)
    }

    fn listed_users(&self) -> Result<Vec<ListedUser>, Refusal> {
        let (mut users, mut names) = (Vec::new(), BTreeSet::new());
        for (index, table) in self.keys.user.iter().enumerate() {
            let origin = self.origins.of_table(USER, index);
            let user = table.user(origin)?;
            if !names.insert(user.name.clone()) {
                let problem = format!("this [[user]] repeats the user {:?}", user.name);
                return Err(Refusal::at(origin, problem).cure("remove one of the tables"));
            }
            users.push(user);
        }
        Ok(users)
    }

    fn console_users(&self) -> Result<ConsoleUsers, Refusal> {
        if self.keys.admin_users_properties.is_none() {
            self.reject_prefixed("admin_groups_properties", "admin_users_properties")?;
        }
        Ok(ConsoleUsers {
            realm: self.keys.admin_realm.clone(),
            users_properties: self.keys.admin_users_properties.clone(),
            groups_properties: self.keys.admin_groups_properties.clone(),
            ..ConsoleUsers::default()
        })
    }

    fn jasypt(&self, variables: Variables) -> Result<Option<Jasypt>, Refusal> {
        let key = "jasypt_algorithm";
        let Some(algorithm) = &self.keys.jasypt_algorithm else {
            return self.reject_prefixed("jasypt_", key).map(|()| None);
        };
        let algorithm = algorithm.parse().map_err(|it| self.refuse(key, it))?;
        let variable = jasypt::PASSWORD_VARIABLE;
        let password = match &self.keys.jasypt_password_file {
            Some(path) => read_token(path).map_err(|(problem, hint)| {
                let problem = format!("jasypt_password_file = {}: {problem}", path.display());
                self.refuse("jasypt_password_file", problem).cure(hint)
            })?,
            None => variables(variable)
                .and_then(|it| it.parse().ok())
                .ok_or_else(|| {
                    self.refuse(
                        key,
                        "there is no password to decrypt ENC(…) values".to_owned(),
                    )
                    .cure(&format!(
                        "set the variable {variable}, or jasypt_password_file"
                    ))
                })?,
        };
        Ok(Some(Jasypt {
            algorithm,
            password,
            iterations: jasypt::ITERATIONS,
        }))
    }

    /// Rejects the first of the `dependent` keys that is set, because `missing` is not.
    fn reject_without(&self, missing: &str, dependent: &[(&str, bool)]) -> Result<(), Refusal> {
        match dependent.iter().find(|(_, is_set)| *is_set) {
            None => Ok(()),
            Some((key, _)) => Err(self
                .refuse(key, format!("{key} requires {missing}"))
                .cure(&format!("set {missing}, or remove {key}"))),
        }
    }

    fn certificate_login(&self) -> Result<Option<CertificateLogin>, Refusal> {
        let (key, login) = match (self.keys.certificate_login, &self.keys.certificate_users) {
            (None | Some(false), None) => {
                for key in ["certificate_groups", "certificate_fallback"] {
                    self.reject_prefixed(key, "certificate_login or certificate_users")?;
                }
                return Ok(None);
            }
            (Some(true), None) => ("certificate_login", CertificateLogin::CommonName),
            (None | Some(true), Some(path)) => {
                ("certificate_users", CertificateLogin::Listed(path.clone()))
            }
            (Some(false), Some(_)) => {
                let problem = "certificate_login = false contradicts certificate_users";
                let refusal = self.refuse("certificate_login", problem.to_owned());
                return Err(refusal.cure("remove one of the two keys"));
            }
        };
        let is_requested = matches!(
            self.keys.tls_client_auth,
            Some(ClientAuth::Want | ClientAuth::Need)
        );
        let missing = "tls_client_ca, or tls_truststore with tls_client_auth";
        self.reject_without(missing, &[(key, !is_requested)])?;
        Ok(Some(login))
    }

    fn ldap(&mut self) -> Result<Option<Ldap>, Refusal> {
        let Some(urls) = self.keys.ldap_url.clone() else {
            return self.reject_prefixed("ldap_", "ldap_url").map(|()| None);
        };
        let urls = ldap_urls(&urls).map_err(|problem| {
            let hint = "write ldaps://HOST:PORT or ldap://HOST:PORT, with commas between servers";
            self.refuse("ldap_url", problem).cure(hint)
        })?;
        let start_tls = *self.keys.ldap_start_tls.get_or_insert(false);
        self.check_ldap_tls(&urls, start_tls)?;
        let Some(user_base) = self.keys.ldap_user_base.clone() else {
            let problem = "ldap_url requires ldap_user_base".to_owned();
            let hint = "set it to the DN above the users, such as \"ou=people,dc=example,dc=com\"";
            return Err(self.refuse("ldap_url", problem).cure(hint));
        };
        self.check_dn("ldap_user_base", &user_base)?;
        let keys = &mut self.keys;
        let user_filter = or_default(&mut keys.ldap_user_filter, "(uid={0})");
        let timeout = *keys.ldap_timeout.get_or_insert(LDAP_TIMEOUT);
        if !LDAP_TIMEOUT_MS.contains(&timeout.as_ms()) {
            let problem = format!("ldap_timeout = {timeout} is out of range");
            return Err(self.refuse("ldap_timeout", problem).cure("use 100ms to 1m"));
        }
        let (group_filter, group_attribute) = self.ldap_groups()?;
        let nested = self.keys.ldap_nested_group_filter.as_ref();
        let nested = nested.map(|it| self.ldap_filter("ldap_nested_group_filter", it, &["{0}"]));
        Ok(Some(Ldap {
            urls: urls.into_iter().map(|(url, _)| url).collect(),
            start_tls,
            ca: self
                .keys
                .ldap_ca
                .clone()
                .or_else(|| self.keys.ldap_truststore.clone()),
            ca_store: self.ldap_trust_store()?,
            bind: self.ldap_bind()?,
            user_base,
            user_subtree: self.keys.ldap_user_subtree != Some(false),
            user_filter: self.ldap_filter("ldap_user_filter", &user_filter, &["{0}"])?,
            user_group_attribute: self.keys.ldap_user_group_attribute.clone(),
            dn_groups: self.keys.ldap_dn_groups != Some(false),
            group_base: self.keys.ldap_group_base.clone(),
            group_subtree: self.keys.ldap_group_subtree != Some(false),
            group_filter,
            nested_group_filter: nested.transpose()?,
            group_attribute,
            timeout: timeout.0,
        }))
    }

    fn ldap_trust_store(&mut self) -> Result<Option<StoreAccess>, Refusal> {
        if self.keys.ldap_truststore.is_none() {
            return self
                .reject_prefixed("ldap_truststore_", "ldap_truststore")
                .map(|()| None);
        }
        let access = StoreAccess {
            password: self.secret("ldap_truststore_password", "ldap_truststore_password_file")?,
            ..StoreAccess::default()
        };
        Ok(self.keys.ldap_ca.is_none().then_some(access))
    }

    /// Rejects the first key with this prefix that is set, because `missing` is not.
    pub(super) fn reject_prefixed(&self, prefix: &str, missing: &str) -> Result<(), Refusal> {
        let values = serde_json::to_value(&self.keys).expect("keys are text and numbers");
        let keys = crate::KEYS.iter().map(|(key, _)| *key);
        let keys = keys.filter(|key| key.starts_with(prefix));
        let dependent: Vec<_> = keys.map(|key| (key, !values[key].is_null())).collect();
        self.reject_without(missing, &dependent)
    }

    fn check_ldap_tls(
        &mut self,
        urls: &[(String, Address)],
        start_tls: bool,
    ) -> Result<(), Refusal> {
        let is_plain = |(url, _): &&(String, Address)| !start_tls && url.starts_with("ldap:");
        if urls.iter().all(|url| is_plain(&url)) {
            let ca = [
                ("ldap_ca", self.keys.ldap_ca.is_some()),
                ("ldap_truststore", self.keys.ldap_truststore.is_some()),
            ];
            self.reject_without("an ldaps:// URL or ldap_start_tls = true", &ca)?;
        }
        let is_local = |host: &str| {
            let ip = host.parse::<std::net::IpAddr>();
            host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
        };
        for (url, address) in urls.iter().filter(is_plain) {
            if !is_local(&address.host) {
                self.warnings.push(format!(
                    "passwords are sent to {url} in clear text: use ldaps://, or set ldap_start_tls = true"
                ));
            }
        }
        Ok(())
    }

    fn ldap_bind(&mut self) -> Result<Option<(String, Secret)>, Refusal> {
        let Some(dn) = self.keys.ldap_bind_dn.clone() else {
            return self
                .reject_prefixed("ldap_bind_", "ldap_bind_dn")
                .map(|()| None);
        };
        let password = self.secret("ldap_bind_password", "ldap_bind_password_file")?;
        self.reject_without(
            "ldap_bind_password_file",
            &[("ldap_bind_dn", password.is_none())],
        )?;
        Ok(password.map(|password| (dn, password)))
    }

    /// The filter and the name attribute for groups.
    fn ldap_groups(&mut self) -> Result<(String, String), Refusal> {
        let keys = &mut self.keys;
        let Some(base) = keys.ldap_group_base.clone() else {
            let nested = keys.ldap_nested_group_filter.is_some();
            let dependent = [
                ("ldap_group_filter", keys.ldap_group_filter.is_some()),
                ("ldap_group_attribute", keys.ldap_group_attribute.is_some()),
                ("ldap_group_subtree", keys.ldap_group_subtree.is_some()),
                ("ldap_nested_group_filter", nested),
            ];
            self.reject_without("ldap_group_base", &dependent)?;
            return Ok(Default::default());
        };
        let filter = or_default(&mut keys.ldap_group_filter, "(member={0})");
        let attribute = or_default(&mut keys.ldap_group_attribute, "cn");
        self.check_dn("ldap_group_base", &base)?;
        let filter = self.ldap_filter("ldap_group_filter", &filter, &["{0}", "{1}"])?;
        Ok((filter, attribute))
    }

    fn check_dn(&self, key: &str, dn: &str) -> Result<(), Refusal> {
        dn.parse::<Dn>().map(drop).map_err(|problem| {
            self.refuse(key, format!("{key} is not a distinguished name: {problem}"))
                .cure("write a DN such as \"ou=people,dc=example,dc=com\"")
        })
    }

    /// Adds the outer parentheses that JNDI lets users omit. A filter without a placeholder would match for anybody.
    fn ldap_filter(&self, key: &str, filter: &str, slots: &[&str]) -> Result<String, Refusal> {
        let filter = filter.trim();
        if !slots.iter().any(|slot| filter.contains(slot)) {
            let problem = format!("{key} = {filter} does not contain {}", slots.join(" or "));
            let hint = "put {0} where the name belongs, as in \"(uid={0})\" or \"(member={0})\"";
            return Err(self.refuse(key, problem).cure(hint));
        }
        let filter = compact_filter(filter);
        Ok(if filter.starts_with('(') {
            filter
        } else {
            format!("({filter})")
        })
    }
}

/// Removes the whitespace around an LDAP filter's operators and attribute names. Whitespace in a value is significant.
fn compact_filter(filter: &str) -> String {
    let mut compact = String::new();
    for part in filter.split_inclusive(['(', ')']) {
        match part.split_once('=') {
            Some((attribute, value)) => {
                let name = attribute.trim_end_matches(['<', '>', '~']);
                compact.extend([name.trim(), &attribute[name.len()..], "=", value]);
            }
            None => compact.extend(part.split_whitespace()),
        }
    }
    compact
}

fn or_default(key: &mut Option<String>, default: &str) -> String {
    key.get_or_insert_with(|| default.to_owned()).clone()
}

/// Accepts commas between servers, and the spaces that JNDI uses.
fn ldap_urls(text: &str) -> Result<Vec<(String, Address)>, String> {
    if text.contains('@') {
        return Err("ldap_url must not contain a login: use ldap_bind_dn".to_owned());
    }
    let mut urls = Vec::new();
    for url in text.split([',', ' ']).filter(|url| !url.is_empty()) {
        let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
        let scheme = scheme.to_ascii_lowercase();
        let port = match scheme.as_str() {
            "ldap" => 389,
            "ldaps" => 636,
            _ => return Err(format!("`{url}` does not start with ldap:// or ldaps://")),
        };
        let authority = rest.trim_end_matches('/');
        if authority.contains('/') {
            return Err(format!("`{url}` has a base DN: move it to ldap_user_base"));
        }
        let has_port = authority.contains(':') && !authority.ends_with(']');
        let address: Address = if has_port {
            authority.parse()?
        } else {
            format!("{authority}:{port}").parse()?
        };
        urls.push((format!("{scheme}://{}", address.authority()), address));
    }
    if urls.is_empty() {
        return Err("ldap_url is empty".to_owned());
    }
    Ok(urls)
}

#[cfg(test)]
pub(crate) mod tests {
    use crate::{Embedded, Loaded};

    const LDAP: &str = "ldap_url = 'ldap://localhost'\nldap_user_base = 'dc=example'\n";

    pub(crate) fn load(toml: &str) -> Result<Loaded, String> {
        let embedded = Embedded {
            texts: vec![format!("store = 'memory'\n{toml}")],
            ..Embedded::default()
        };
        embedded.load().map_err(|refusal| refusal.to_string())
    }

    #[test]
    fn ldap_urls_get_default_ports_and_clear_text_gets_a_warning() {
        let urls = "ldap_url = 'LDAPS://a/ ldap://b:10389, ldap://[::1]'";
        let toml = format!("{urls}\nldap_user_base = 'dc=x'\nldap_user_filter = 'cn={{0}}'");
        let loaded = load(&toml).unwrap();
        let ldap = loaded.config.authentication.ldap.unwrap();
        let expected = ["ldaps://a:636", "ldap://b:10389", "ldap://[::1]:389"];
        assert_eq!(ldap.urls, expected);
        assert_eq!(ldap.user_filter, "(cn={0})");
        let warnings = loaded.warnings.iter();
        let clear: Vec<_> = warnings.filter(|it| it.contains("clear text")).collect();
        assert!(matches!(&clear[..], [one] if one.contains("ldap://b:10389")));
    }

    #[test]
    fn incomplete_settings_are_rejected() {
        for (base, toml, problem) in [
            ("", "groups_properties = 'g'", "requires users_file"),
            ("", "certificate_login = true", "requires tls_client_ca"),
            ("", "anonymous_group = 'g'", "requires users_file"),
            ("", "certificate_groups = 'g'", "requires certificate_login"),
            (
                "",
                "admin_groups_properties = 'g'",
                "admin_users_properties",
            ),
            ("", "jasypt_algorithm = 'ROT13'", "PBEWithMD5AndDES"),
            (LDAP, "client_login = false", "contradicts"),
            ("", "ldap_timeout = '1s'", "requires ldap_url"),
            ("", "ldap_url = 'ldap://a'", "requires ldap_user_base"),
            ("", "ldap_url = 'a:389'", "does not start with ldap://"),
            ("", "ldap_url = 'ldap://a/dc=x'", "has a base DN"),
            (LDAP, "ldap_ca = 'ca.pem'", "requires an ldaps:// URL"),
            (LDAP, "ldap_bind_dn = 'cn=a'", "ldap_bind_password_file"),
            (LDAP, "ldap_user_filter = '(uid=%s)'", "not contain {0}"),
            (LDAP, "ldap_group_filter = '(a={0})'", "ldap_group_base"),
            (LDAP, "ldap_group_base = 'groups'", "distinguished name"),
        ] {
            let error = load(&format!("{base}{toml}")).unwrap_err();
            assert!(error.contains(problem), "{error}");
        }
    }
}
