//! Reads the console from `jetty-spring.properties` and `jetty-security.xml`, which `JettyServerBean` loads.

use std::collections::BTreeMap;
use std::path::Path;

use super::console::{Console, Constraint, KeyStore, Listener, Login};
use super::items;
use crate::activemq::document::Document;
use crate::activemq::output::Output;
use crate::activemq::properties::property_values;
use crate::activemq::tree::{Attribute, Element, Node};

const SECURITY_FILE: &str = "jetty-security.xml";

/// Dismisses the bean. `None` if there is none, its properties cannot be read, or they turn the console off.
pub(super) fn read(document: &Document, out: &mut Output) -> Option<Console> {
    let bean = document
        .beans
        .iter()
        .find(|it| it.name == "jettyServerBean")?;
    bean.dismiss();
    let conf = document.resource("classpath:");
    let directory = |name| bean.peek(name).map(|it| document.directory(it.text()));
    let path = directory("jettyConfDirectory")
        .unwrap_or(conf.clone())
        .join("jetty-spring.properties");
    let read = document
        .read_properties(&path, &bean.source(), out)
        .and_then(|text| property_values(&text).map_err(|error| error.with_hint()));
    let properties = read
        .inspect_err(|cause| out.missing_optional(bean, &path, cause))
        .ok()?;
    let mut console = Console {
        listeners: listeners(document, bean, &properties),
        address_filter: None,
        login: None,
        constraints: Vec::new(),
    };
    if console.listeners.is_empty() {
        out.no_effect(
            bean,
            "the console is turned off, so the admin port stays on 127.0.0.1",
        );
        return None;
    }
    let files = items(properties.get("jettyXmlFiles").map_or("", String::as_str));
    if files.contains(&SECURITY_FILE) {
        let path = directory("jettyXmlDirectory")
            .unwrap_or(conf.join("jetty"))
            .join(SECURITY_FILE);
        security(document, bean, &path, &mut console, out);
    }
    Some(console)
}

fn listeners(
    document: &Document,
    bean: &Element,
    properties: &BTreeMap<String, String>,
) -> Vec<Listener> {
    let get = |name: &str| {
        let value = properties.get(name).filter(|it| !it.trim().is_empty())?;
        Some(document.substitute(value.trim()))
    };
    let is_on = |name, default| get(name).map_or(default, |it| it.eq_ignore_ascii_case("true"));
    let listener = |kind: &str, port: &str, tls| Listener {
        source: bean.source(),
        host: get(&format!("jetty.{kind}.host")),
        port: get(&format!("jetty.{kind}.port")).unwrap_or_else(|| port.to_owned()),
        tls,
    };
    let store = KeyStore {
        path: get("jetty.sslContext.keyStorePath").map(|it| document.directory(&it)),
        password: get("jetty.sslContext.keyStorePassword"),
        key_password: get("jetty.sslContext.keyManagerPassword"),
        alias: None,
        needs_client_certificate: is_on("jetty.sslContext.needClientAuth", false),
    };
    let plain = is_on("httpEnabled", true).then(|| listener("http", "8080", None));
    let secure = is_on("httpsEnabled", false).then(|| listener("ssl", "8443", Some(store)));
    plain.into_iter().chain(secure).collect()
}

fn security(
    document: &Document,
    bean: &Element,
    path: &Path,
    console: &mut Console,
    out: &mut Output,
) {
    let root = match document.read_xml(path, out) {
        Ok(root) => root,
        Err(cause) => return out.missing(bean, path, &cause),
    };
    for element in root.descendants() {
        let class = text(element, "class");
        if class.ends_with("AccessHandler") {
            console.address_filter = Some(element.source());
        } else if class.ends_with("LoginService") {
            let mut settings = element.children.iter();
            let realm = settings.find(|it| text(it, "name") == "loginModuleName");
            let login = realm.map(|it| Login::Jaas(text(it, "value").to_owned()));
            console.login = Some((login.unwrap_or(Login::Unsupported), element.source()));
        } else if element.name == "Call" && text(element, "name") == "put" {
            // An element that has only text, such as <Item>admins</Item>, is an attribute of its parent here.
            let attributes = element.descendants().flat_map(|it| &it.attributes);
            let roles = attributes.filter(|it| it.name == "Item");
            console.constraints.push(Constraint {
                paths: text(element, "Arg").to_owned(),
                roles: roles.map(|it| it.text().to_owned()).collect(),
            });
        } else if !class.is_empty() && !class.starts_with("org.eclipse.jetty.") {
            out.blocking(
                element,
                &format!("the Java class {class} cannot run in the console"),
            );
        }
    }
}

fn text<'e>(element: &'e Element, name: &str) -> &'e str {
    element.peek(name).map_or("", Attribute::text)
}
