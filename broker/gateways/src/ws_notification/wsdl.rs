//! The service description: one document that imports nothing.

use std::collections::BTreeSet;
use std::fmt::{self, Write};

use replicamq_core::xml::Escaped;

use super::fault::{ACTION, BASE_FAULTS, RESOURCES};
use super::notification::OWN;
use super::operation::Operation;
use super::soap::WSNT;

const TYPES: &str = include_str!("types.xml");

/// The prefixes of the two SOAP bindings, with the names of their ports.
const BINDINGS: [(&str, &str); 2] = [("soap", "Soap11"), ("soap12", "Soap12")];

/// The WSDL of the endpoint at `location`.
pub(super) fn document(location: &str) -> String {
    let mut text = String::new();
    write_document(&mut text, location).expect("a string grows");
    text
}

fn write_document(out: &mut String, location: &str) -> fmt::Result {
    writeln!(
        out,
        r#"<?xml version="1.0" encoding="UTF-8"?>
<wsdl:definitions name="ReplicaMQ" targetNamespace="{OWN}" xmlns:tns="{OWN}"
    xmlns:wsdl="http://schemas.xmlsoap.org/wsdl/" xmlns:wsam="http://www.w3.org/2007/05/addressing/metadata"
    xmlns:soap="http://schemas.xmlsoap.org/wsdl/soap/" xmlns:soap12="http://schemas.xmlsoap.org/wsdl/soap12/"
    xmlns:wsnt="{WSNT}" xmlns:bf="{BASE_FAULTS}" xmlns:r="{RESOURCES}">
{TYPES}"#
    )?;
    write_messages(out)?;
    write_port_type(out)?;
    for (prefix, name) in BINDINGS {
        write_binding(out, prefix, name)?;
    }
    writeln!(out, r#"<wsdl:service name="NotificationBroker">"#)?;
    for (prefix, name) in BINDINGS {
        let address = format!(
            r#"<{prefix}:address location="{}"/>"#,
            Escaped::attribute(location, '"')
        );
        writeln!(
            out,
            r#"  <wsdl:port name="{name}" binding="tns:{name}">{address}</wsdl:port>"#
        )?;
    }
    writeln!(out, "</wsdl:service>\n</wsdl:definitions>")
}

fn write_messages(out: &mut String) -> fmt::Result {
    let mut elements = BTreeSet::new();
    for operation in Operation::ALL {
        elements.insert(format!("wsnt:{operation:?}"));
        if operation != Operation::Notify {
            elements.insert(format!("wsnt:{operation:?}Response"));
        }
        elements.extend(operation.faults().map(super::fault::Kind::element));
    }
    for element in elements {
        let name = element.rsplit(':').next().unwrap_or_default();
        writeln!(
            out,
            r#"<wsdl:message name="{name}"><wsdl:part name="body" element="{element}"/></wsdl:message>"#
        )?;
    }
    Ok(())
}

fn write_port_type(out: &mut String) -> fmt::Result {
    writeln!(out, r#"<wsdl:portType name="NotificationBroker">"#)?;
    for operation in Operation::ALL {
        let (request, response) = (operation.request_action(), operation.response_action());
        writeln!(out, r#"  <wsdl:operation name="{operation:?}">"#)?;
        writeln!(
            out,
            r#"    <wsdl:input message="tns:{operation:?}" wsam:Action="{request}"/>"#
        )?;
        if operation != Operation::Notify {
            writeln!(
                out,
                r#"    <wsdl:output message="tns:{operation:?}Response" wsam:Action="{response}"/>"#
            )?;
        }
        for fault in operation.faults() {
            writeln!(
                out,
                r#"    <wsdl:fault name="{fault:?}Fault" message="tns:{fault:?}Fault" wsam:Action="{ACTION}"/>"#
            )?;
        }
        writeln!(out, "  </wsdl:operation>")?;
    }
    writeln!(out, "</wsdl:portType>")
}

fn write_binding(out: &mut String, soap: &str, name: &str) -> fmt::Result {
    writeln!(
        out,
        r#"<wsdl:binding name="{name}" type="tns:NotificationBroker">"#
    )?;
    writeln!(
        out,
        r#"  <{soap}:binding style="document" transport="http://schemas.xmlsoap.org/soap/http"/>"#
    )?;
    for operation in Operation::ALL {
        writeln!(out, r#"  <wsdl:operation name="{operation:?}">"#)?;
        writeln!(
            out,
            r#"    <{soap}:operation soapAction="{}"/>"#,
            operation.request_action()
        )?;
        writeln!(
            out,
            r#"    <wsdl:input><{soap}:body use="literal"/></wsdl:input>"#
        )?;
        if operation != Operation::Notify {
            writeln!(
                out,
                r#"    <wsdl:output><{soap}:body use="literal"/></wsdl:output>"#
            )?;
        }
        for fault in operation.faults() {
            let name = format!(r#"name="{fault:?}Fault""#);
            writeln!(
                out,
                r#"    <wsdl:fault {name}><{soap}:fault {name} use="literal"/></wsdl:fault>"#
            )?;
        }
        writeln!(out, "  </wsdl:operation>")?;
    }
    writeln!(out, "</wsdl:binding>")
}
