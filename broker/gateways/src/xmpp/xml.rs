//! The namespaces of XMPP, and the writing of XML.

use replicamq_core::xml::Escaped;

/// Namespace names.
pub(super) mod ns {
    pub(in crate::xmpp) const STREAM: &str = "http://etherx.jabber.org/streams";
    pub(in crate::xmpp) const CLIENT: &str = "jabber:client";
    pub(in crate::xmpp) const TLS: &str = "urn:ietf:params:xml:ns:xmpp-tls";
    pub(in crate::xmpp) const SASL: &str = "urn:ietf:params:xml:ns:xmpp-sasl";
    pub(in crate::xmpp) const BIND: &str = "urn:ietf:params:xml:ns:xmpp-bind";
    pub(in crate::xmpp) const SESSION: &str = "urn:ietf:params:xml:ns:xmpp-session";
    pub(in crate::xmpp) const STREAM_ERRORS: &str = "urn:ietf:params:xml:ns:xmpp-streams";
    pub(in crate::xmpp) const STANZA_ERRORS: &str = "urn:ietf:params:xml:ns:xmpp-stanzas";
    pub(in crate::xmpp) const PING: &str = "urn:xmpp:ping";
    pub(in crate::xmpp) const ROSTER: &str = "jabber:iq:roster";
    pub(in crate::xmpp) const DISCO_INFO: &str = "http://jabber.org/protocol/disco#info";
    pub(in crate::xmpp) const DISCO_ITEMS: &str = "http://jabber.org/protocol/disco#items";
    pub(in crate::xmpp) const MUC: &str = "http://jabber.org/protocol/muc";
    pub(in crate::xmpp) const MUC_USER: &str = "http://jabber.org/protocol/muc#user";

    /// The namespaces that have a meaning in a client's input.
    pub(in crate::xmpp) const KNOWN: [&str; 11] = [
        STREAM,
        CLIENT,
        TLS,
        SASL,
        BIND,
        SESSION,
        PING,
        ROSTER,
        DISCO_INFO,
        DISCO_ITEMS,
        MUC,
    ];
}

/// Attributes by name. One with an empty value is left out.
pub(super) type Attributes<'a> = &'a [(&'static str, &'a str)];

/// XML under construction. Only constants become markup, and all other text is escaped.
#[derive(Debug, Default)]
pub(super) struct Xml(String);

impl Xml {
    pub(super) fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }

    pub(super) fn append(&mut self, other: &Self) {
        self.0.push_str(&other.0);
    }

    pub(super) fn markup(&mut self, markup: &'static str) -> &mut Self {
        self.0.push_str(markup);
        self
    }

    pub(super) fn open(&mut self, name: &'static str, attributes: Attributes<'_>) -> &mut Self {
        self.tag(name, attributes).markup(">")
    }

    pub(super) fn empty(&mut self, name: &'static str, attributes: Attributes<'_>) -> &mut Self {
        self.tag(name, attributes).markup("/>")
    }

    pub(super) fn close(&mut self, name: &'static str) -> &mut Self {
        self.markup("</").markup(name).markup(">")
    }

    /// Characters that XML forbids become U+FFFD.
    pub(super) fn text(&mut self, text: &str) -> &mut Self {
        Escaped::content(text).append_to(&mut self.0);
        self
    }

    fn tag(&mut self, name: &'static str, attributes: Attributes<'_>) -> &mut Self {
        self.markup("<").markup(name);
        for (name, value) in attributes.iter().filter(|(_, value)| !value.is_empty()) {
            self.markup(" ").markup(name).markup("='");
            Escaped::attribute(value, '\'').append_to(&mut self.0);
            self.markup("'");
        }
        self
    }
}
