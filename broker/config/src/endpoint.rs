//! Where clients connect, and what they speak there below STOMP: `tcp://…`, `ssl://…`, `ws://…`
//! or `wss://…`.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::address::Address;
use super::value::reads_like_a_flag;

/// What carries the frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Transport {
    Tcp,
    Tls,
    WebSocket,
    WebSocketTls,
    Http,
    Https,
    Udp,
}

/// Schemes as `ActiveMQ` and others write them; the first of each is ours. What is spoken above it
/// the first bytes tell at every port, as with `ActiveMQ`'s `auto`.
const SCHEMES: [(&str, Transport); 30] = [
    ("tcp", Transport::Tcp),
    ("ssl", Transport::Tls),
    ("ws", Transport::WebSocket),
    ("wss", Transport::WebSocketTls),
    ("stomp", Transport::Tcp),
    ("stomp+nio", Transport::Tcp),
    ("nio", Transport::Tcp),
    ("stomp+ssl", Transport::Tls),
    ("stomp+nio+ssl", Transport::Tls),
    ("nio+ssl", Transport::Tls),
    ("tls", Transport::Tls),
    ("auto", Transport::Tcp),
    ("auto+nio", Transport::Tcp),
    ("auto+ssl", Transport::Tls),
    ("auto+nio+ssl", Transport::Tls),
    ("amqp", Transport::Tcp),
    ("amqp+nio", Transport::Tcp),
    ("amqps", Transport::Tls),
    ("amqp+ssl", Transport::Tls),
    ("amqp+nio+ssl", Transport::Tls),
    ("mqtt", Transport::Tcp),
    ("mqtt+nio", Transport::Tcp),
    ("mqtts", Transport::Tls),
    ("mqtt+ssl", Transport::Tls),
    ("mqtt+nio+ssl", Transport::Tls),
    ("xmpp", Transport::Tcp),
    ("xmpps", Transport::Tls),
    ("http", Transport::Http),
    ("https", Transport::Https),
    ("udp", Transport::Udp),
];

/// The error for a transport that ActiveMQ itself has dropped.
pub(crate) fn removed_transport(scheme: &str) -> Option<String> {
    let name = match scheme.to_ascii_lowercase().as_str() {
        "jgroups" => "JGroups",
        "jxta" => "JXTA",
        _ => return None,
    };
    Some(format!(
        "{scheme}:// is not supported, because no ActiveMQ client that speaks {name} is left: use tcp://, with multicast discovery to find brokers"
    ))
}

impl Transport {
    pub fn is_tls(self) -> bool {
        match self {
            Self::Tls | Self::WebSocketTls | Self::Https => true,
            Self::Tcp | Self::WebSocket | Self::Http | Self::Udp => false,
        }
    }

    pub fn is_web(self) -> bool {
        match self {
            Self::WebSocket | Self::WebSocketTls => true,
            Self::Tcp | Self::Tls | Self::Http | Self::Https | Self::Udp => false,
        }
    }

    /// Whether a gateway has to translate this transport into a byte stream.
    pub fn is_tunnel(self) -> bool {
        matches!(self, Self::Http | Self::Https | Self::Udp)
    }

    pub fn scheme(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Tls => "ssl",
            Self::WebSocket => "ws",
            Self::WebSocketTls => "wss",
            Self::Http => "http",
            Self::Https => "https",
            Self::Udp => "udp",
        }
    }
}

/// One address, and how to speak there.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    pub transport: Transport,
    pub address: Address,
}

impl Endpoint {
    pub fn tcp(address: Address) -> Self {
        Self {
            transport: Transport::Tcp,
            address,
        }
    }

    pub fn at(transport: Transport, address: SocketAddr) -> Self {
        let address = Address::new(&address.ip().to_string(), address.port());
        Self { transport, address }
    }
}

impl FromStr for Endpoint {
    type Err = String;

    /// Without a scheme it is plain TCP.
    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let (scheme, authority) = text.split_once("://").unwrap_or(("tcp", text));
        let known = SCHEMES.iter().find(|(known, _)| *known == scheme);
        let Some((_, transport)) = known else {
            return Err(removed_transport(scheme).unwrap_or_else(|| format!(
                "`{text}` has the unsupported scheme {scheme}://: use tcp://, ssl://, ws:// or wss://"
            )));
        };
        Ok(Self {
            transport: *transport,
            address: Address::from_authority(authority)?,
        })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = self.transport.scheme();
        write!(f, "{scheme}://{}", self.address.authority())
    }
}

/// Several with commas between, or `none`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct List<T>(pub Vec<T>);

impl<T: FromStr<Err = String>> FromStr for List<T> {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim() == "none" {
            return Ok(Self(Vec::new()));
        }
        text.split(',')
            .map(str::parse)
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

impl<T: fmt::Display> fmt::Display for List<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("none");
        }
        for (index, one) in self.0.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            write!(f, "{comma}{one}")?;
        }
        Ok(())
    }
}

reads_like_a_flag!(
    List<Endpoint>,
    "an address such as \"tcp://127.0.0.1:61613\", or \"none\"" or list
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scheme_says_what_is_spoken() {
        for (text, shown) in [
            ("127.0.0.1:61613", "tcp://127.0.0.1:61613"),
            ("stomp://a:61613", "tcp://a:61613"),
            (" stomp+ssl://[::1]:61614 ", "ssl://[::1]:61614"),
            ("ws://a:1", "ws://a:1"),
            ("wss://a:1", "wss://a:1"),
            ("auto+nio://a:1", "tcp://a:1"),
            ("amqp+nio://a:1", "tcp://a:1"),
            ("amqps://a:1", "ssl://a:1"),
            ("mqtt://a:1", "tcp://a:1"),
            ("mqtt+nio+ssl://a:1", "ssl://a:1"),
            ("auto+nio+ssl://a:1", "ssl://a:1"),
        ] {
            let endpoint: Endpoint = text.parse().unwrap();
            assert_eq!(endpoint.to_string(), shown);
            assert_eq!(shown.parse(), Ok(endpoint));
        }
        let refused = "sctp://a:1883".parse::<Endpoint>().unwrap_err();
        assert!(refused.contains("use tcp://, ssl://"), "{refused}");
        assert!("ssl://a".parse::<Endpoint>().is_err());
    }

    #[test]
    fn hosts_and_ports_are_not_normalized_like_those_of_a_url() {
        for (text, host, port) in [
            ("ws://My_Host:80", "My_Host", 80),
            ("wss://node.1:443", "node.1", 443),
            ("ws://010.0.0.1:0", "010.0.0.1", 0),
            ("tcp://[::ffff:1.2.3.4]:1", "::ffff:1.2.3.4", 1),
            ("tcp://[localhost]:1", "localhost", 1),
            ("tcp:// a: +01", "a", 1),
        ] {
            let endpoint: Endpoint = text.parse().unwrap();
            assert_eq!(endpoint.address, Address::new(host, port), "{text}");
        }
        for text in [
            "ws://a",
            "tcp://user@a:1",
            "tcp://a%41:1",
            "tcp://[fe80::1%eth0]:1",
        ] {
            assert!(text.parse::<Endpoint>().is_err(), "{text}");
        }
    }

    #[test]
    fn several_are_named_with_commas_between() {
        let text = "tcp://a:1,ssl://a:2,ws://a:3";
        let endpoints: List<Endpoint> = text.parse().unwrap();
        assert_eq!(endpoints.0.len(), 3);
        assert_eq!(endpoints.to_string(), text);
        let none: List<Endpoint> = "none".parse().unwrap();
        assert_eq!((none.0.len(), none.to_string().as_str()), (0, "none"));
        for text in ["", "tcp://a:1,", "none,tcp://a:1"] {
            assert!(text.parse::<List<Endpoint>>().is_err(), "{text}");
        }
    }
}
