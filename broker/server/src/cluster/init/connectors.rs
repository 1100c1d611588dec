//! Moves the client connectors of an `activemq.xml` to a node, keeping their ports and options.

use anyhow::{Context, bail};
use replicamq_config::{Endpoint, Transport};
use toml::{Table, Value};

use super::Tls;
use super::plan::Node;

const CLIENT_AUTH: &str = "tls_client_auth";
const KEYS: [&str; 5] = ["openwire", "stomp", "amqp", "mqtt", "xmpp"];

pub(super) fn relocate(settings: &mut Table, node: &Node, tls: Tls) -> anyhow::Result<()> {
    let has_client_auth = settings.contains_key(CLIENT_AUTH);
    if has_client_auth && tls == Tls::All {
        // Connectors that require a certificate have their own option, and those that gain TLS must not require one.
        settings.insert(CLIENT_AUTH.to_owned(), "want".into());
    }
    for key in KEYS {
        if let Some(Value::String(list)) = settings.get_mut(key)
            && list != "none"
        {
            let moved = list
                .split(',')
                .map(|uri| relocated(uri, node, tls, has_client_auth));
            *list = moved.collect::<anyhow::Result<Vec<_>>>()?.join(",");
        }
    }
    Ok(())
}

pub(super) fn first_openwire(settings: &Table) -> Option<Endpoint> {
    let list = settings.get("openwire")?.as_str()?;
    let first = list.split([',', '?']).next().filter(|it| *it != "none");
    first?.parse().ok()
}

fn relocated(uri: &str, node: &Node, tls: Tls, has_client_auth: bool) -> anyhow::Result<String> {
    let (old, options) = uri.split_once('?').unwrap_or((uri, ""));
    let mut endpoint: Endpoint = old.parse().map_err(anyhow::Error::msg)?;
    let gains_tls = tls == Tls::All && !endpoint.transport.is_tls();
    if gains_tls {
        endpoint.transport = match endpoint.transport {
            Transport::Tcp | Transport::Tls => Transport::Tls,
            Transport::WebSocket | Transport::WebSocketTls => Transport::WebSocketTls,
            Transport::Http | Transport::Https => Transport::Https,
            Transport::Udp => bail!("{old} cannot use TLS: remove it, or use --tls nodes"),
        };
    }
    let address = &mut endpoint.address;
    if node.is_loopback() || !address.is_loopback() {
        node.interface().clone_into(&mut address.host);
    }
    if address.port != 0 {
        let port = address.port.checked_add(node.port(0));
        address.port = port.with_context(|| format!("{old} leaves no port for {}", node.name))?;
    }
    let can_be_dual_stack = address.host == "0.0.0.0";
    let applies = |option: &&str| can_be_dual_stack || !option.starts_with("dualStack=");
    let mut options: Vec<&str> = options.split_terminator('&').filter(applies).collect();
    options.extend((gains_tls && has_client_auth).then_some("wantClientAuth=false"));
    let separator = if options.is_empty() { "" } else { "?" };
    Ok(format!("{endpoint}{separator}{}", options.join("&")))
}
