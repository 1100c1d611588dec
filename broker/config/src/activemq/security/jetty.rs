//! Reads the console from Jetty's Spring beans, as in the `jetty.xml` of ActiveMQ 5 and 6.

use super::console::{Console, Constraint, KeyStore, Listener, Login};
use super::items;
use crate::activemq::document::Document;
use crate::activemq::output::Output;
use crate::activemq::tree::{Attribute, Element, Node};

const PACKAGES: [&str; 3] = [
    "org.eclipse.jetty.",
    "org.mortbay.",
    "org.apache.activemq.web.",
];
const INVOKER: &str = "MethodInvokingFactoryBean";
const PORT_BEAN: &str = "webConsolePort";

/// How many references are followed from a connector to its key store.
const REFERENCES_MAX: usize = 3;

/// Dismisses Jetty's beans. `None` if they define no connector.
pub(super) fn read(document: &Document, out: &mut Output) -> Option<Console> {
    let beans: Vec<&Element> = document
        .beans
        .iter()
        .filter(|it| is_jetty(document, it))
        .collect();
    let all: Vec<&Element> = beans.iter().flat_map(|bean| bean.descendants()).collect();
    for bean in &beans {
        bean.dismiss();
    }
    for element in &all {
        report(document, element, out);
    }
    let defaults = all.iter().copied().find(|it| it.name == PORT_BEAN);
    let connectors = all.iter().filter(|it| it.name.ends_with("Connector"));
    let mut listeners: Vec<_> = connectors
        .map(|it| listener(document, it, defaults, out))
        .collect();
    if listeners.is_empty() {
        listeners.push(listener(document, defaults?, defaults, out));
    }
    let find = |suffixes: &[&str]| {
        all.iter()
            .find(|it| suffixes.iter().any(|end| it.name.ends_with(end)))
    };
    let handler = find(&["SecurityHandler"]);
    let service = handler.and_then(|it| document.objects(it, "loginService").pop());
    let service = service.or(find(&["LoginService", "UserRealm"]).copied());
    let mappings = all.iter().filter(|it| it.name == "ConstraintMapping");
    Some(Console {
        listeners,
        address_filter: find(&["AccessHandler"]).map(|it| it.source()),
        login: service.map(|it| (login(document, it, out), it.source())),
        constraints: mappings.map(|it| constraint(document, it, out)).collect(),
    })
}

fn has_jetty_class(element: &Element) -> bool {
    let class = element.class.as_deref().unwrap_or_default();
    PACKAGES.iter().any(|package| class.starts_with(package))
}

/// `<jetty>` is the notation of ActiveMQ 5.2 and earlier.
fn is_jetty(document: &Document, bean: &Element) -> bool {
    if bean.name != INVOKER {
        return bean.name == "jetty" || has_jetty_class(bean);
    }
    let method = bean.peek("staticMethod").map_or("", Attribute::text);
    let target = bean
        .peek("targetObject")
        .and_then(|id| document.bean(id.text()));
    target.is_some_and(has_jetty_class) || PACKAGES.iter().any(|it| method.starts_with(it))
}

/// Reports the parts of Jetty's configuration that are not translated.
fn report(document: &Document, element: &Element, out: &mut Output) {
    let path = element.peek("contextPath").map(Attribute::text);
    match (&element.class, element.name.as_str()) {
        (Some(class), _) if !is_jetty(document, element) => {
            out.blocking(
                element,
                &format!("the Java class {class} cannot run in the console"),
            );
        }
        _ if path.is_some_and(|path| !["/admin", "/api"].contains(&path)) => {
            let path = path.unwrap_or_default();
            out.unsupported(element, &format!("the web application {path} is Java code"));
        }
        (_, name)
            if name.ends_with("Authenticator")
                && !["BasicAuthenticator", "FormAuthenticator"].contains(&name) =>
        {
            out.blocking(
                element,
                "the console accepts only a user name and a password",
            );
        }
        (_, "Server" | "jetty") => {
            out.no_effect(
                element,
                "the console is built in; only Jetty's address, TLS, users and roles apply",
            );
        }
        _ => {}
    }
}

/// A value that is translated. Its bean is dismissed, so undefined placeholders have to be reported here.
fn value(attribute: Option<&Attribute>, out: &mut Output) -> Option<String> {
    let attribute = attribute.filter(|it| !it.text().is_empty())?;
    out.placeholders(attribute);
    Some(attribute.text().to_owned())
}

fn listener(
    document: &Document,
    connector: &Element,
    defaults: Option<&Element>,
    out: &mut Output,
) -> Listener {
    // ActiveMQ's port bean publishes its values as system properties, unless those are set already.
    // Connectors read them with an expression.
    let mut setting = |name: &str| match connector.peek(name) {
        Some(own)
            if own.text().replace(' ', "") == format!("#{{systemProperties['jetty.{name}']}}") =>
        {
            let key = format!("jetty.{name}");
            let published = document.system_property(&key);
            let published = published.or_else(|| value(defaults.and_then(|it| it.peek(name)), out));
            published.or_else(|| document.property(&key))
        }
        own => value(own, out),
    };
    let (host, port) = (setting("host"), setting("port"));
    let parts = reachable(document, connector);
    let is_tls = parts
        .iter()
        .any(|it| it.name.to_ascii_lowercase().starts_with("ssl"));
    let mut find = |names: &[&str]| {
        let mut found = parts
            .iter()
            .flat_map(|part| names.iter().filter_map(|name| part.peek(name)));
        value(found.next(), out)
    };
    Listener {
        source: connector.source(),
        host,
        port: port.unwrap_or_else(|| "8161".to_owned()),
        tls: is_tls.then(|| KeyStore {
            path: find(&["keyStorePath", "keystore"]).map(|it| document.resource(&it)),
            password: find(&["keyStorePassword", "password"]),
            key_password: find(&["keyManagerPassword", "keyPassword"]),
            alias: find(&["certAlias"]),
            needs_client_certificate: find(&["needClientAuth"])
                .is_some_and(|it| !it.eq_ignore_ascii_case("false")),
        }),
    }
}

/// A connector with the beans that it contains or refers to, except the server, which leads to the other connectors.
fn reachable<'d>(document: &'d Document, connector: &'d Element) -> Vec<&'d Element> {
    let mut parts: Vec<&Element> = connector.descendants().collect();
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..REFERENCES_MAX {
        let attributes = parts.iter().flat_map(|part| &part.attributes);
        let references = attributes
            .filter(|it| ["ref", "bean"].contains(&&*it.name) || it.text().starts_with('#'));
        let beans = references.filter_map(|it| document.bean(it.text()));
        let new: Vec<_> = beans
            .filter(|it| it.name != "Server" && seen.insert(&it.id))
            .collect();
        parts.extend(new.into_iter().flat_map(Element::descendants));
    }
    parts
}

fn login(document: &Document, service: &Element, out: &mut Output) -> Login {
    let login = match service.name.as_str() {
        _ if !has_jetty_class(service) => None,
        "HashLoginService" | "HashUserRealm" => {
            value(service.peek("config"), out).map(|it| Login::RealmFile(document.resource(&it)))
        }
        "JAASLoginService" => value(
            service.peek("loginModuleName").or(service.peek("name")),
            out,
        )
        .map(Login::Jaas),
        _ => None,
    };
    login.unwrap_or(Login::Unsupported)
}

fn constraint(document: &Document, mapping: &Element, out: &mut Output) -> Constraint {
    let mut roles = Vec::new();
    for constraint in document.objects(mapping, "constraint") {
        if constraint
            .peek("authenticate")
            .is_none_or(|it| !it.text().eq_ignore_ascii_case("true"))
        {
            out.warning(constraint, "the console always needs a login");
        }
        let listed = constraint.all("roles").flat_map(|it| &it.children);
        let texts = listed
            .map(|it| it.peek("value"))
            .chain([constraint.peek("roles")]);
        roles.extend(texts.filter_map(|text| value(text, out)));
    }
    Constraint {
        paths: value(mapping.peek("pathSpec"), out).unwrap_or_default(),
        roles: roles
            .iter()
            .flat_map(|it| items(it))
            .map(str::to_owned)
            .collect(),
    }
}
