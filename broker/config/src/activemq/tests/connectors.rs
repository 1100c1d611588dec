//! Transport connectors and network connectors.

use super::{PATH, convert};
use crate::activemq::Conversion;

fn listening(uris: &[&str]) -> Conversion {
    let connectors = uris.iter().map(|uri| {
        format!(
            "\n<transportConnector uri='{}'/>",
            uri.replace('&', "&amp;")
        )
    });
    let connectors = connectors.collect::<Vec<_>>().concat();
    convert(&format!(
        "<broker><transportConnectors>{connectors}</transportConnectors></broker>"
    ))
}

fn dialing(connector: &str) -> Conversion {
    convert(&format!(
        "<broker><networkConnectors>\n{connector}</networkConnectors></broker>"
    ))
}

#[test]
fn the_broker_listens_on_the_listed_connectors_only() {
    assert!(listening(&[]).config().clients.is_empty());
    let conversion = listening(&[
        "nio://a:1? ",
        "auto://a:2",
        "stomp+nio://a:3",
        "ws://a:4/",
        "amqp://a:5",
        "MQTT://a:6",
        "vm://b",
        "multicast://a:7",
        "udp://a:8",
        "http://a:9",
        "xmpp://a:10",
        "jxta://a:11",
    ]);
    let urls = conversion.config().client_addresses();
    assert_eq!(
        urls,
        "stomp://a:3,ws://a:4,tcp://a:1,tcp://a:2,udp://a:8,http://a:9,amqp://a:5,mqtt://a:6,xmpp://a:10"
    );
    conversion.assert_reports(":9: <transportConnector>: there is no multicast:// transport");
    conversion.assert_reports("no ActiveMQ client that speaks JXTA is left");
}

#[test]
fn each_uri_option_is_applied_or_reported() {
    let conversion = listening(&[
        "tcp://a:1?maximumConnections=7&wireformat.maxFrameSize=209715200&transport.closeAsync=false&transport.useInactivityMonitor=false",
        "stomp://a:2?transport.hbGracePeriodMultiplier=1.5&transport.connectAttemptTimeout=5000",
        "amqp://a:3?transport.transformer=raw",
    ]);
    let config = conversion.config();
    let openwire = &config.clients[1];
    assert_eq!(
        (
            openwire.connections_max,
            openwire.frame_bytes_max,
            openwire.inactivity_ms
        ),
        (7, 200 << 20, Some(0))
    );
    let stomp = config.clients[0].protocols.overrides;
    assert_eq!(stomp.heart_beat_grace.map(u32::from), Some(150));
    assert_eq!(stomp.connect_timeout_ms, Some(5_000));
    assert_eq!(config.limits.connect_timeout.as_secs(), 30);
    conversion.assert_reports(":2: <transportConnector uri?transport.closeAsync>: it tunes");
    conversion.assert_reports(":4: <transportConnector uri?transport.transformer>: the option");
}

#[test]
fn errors_name_the_line_of_the_xml() {
    listening(&["tcp://a:1", "tcp://a"])
        .assert_reports(":3: <transportConnector>: `a` is not an address");
    let collision = listening(&["tcp://a:1", "stomp://a:1"])
        .resolve()
        .unwrap_err()
        .to_string();
    assert!(
        collision.starts_with(&format!("{PATH}:2: openwire and stomp use the same port")),
        "{collision}"
    );
    let hops =
        dialing("<networkConnector uri='static:(tcp://b:1)' password='hunter2' networkTTL='0'/>");
    let error = hops.resolve().unwrap_err().to_string();
    assert!(
        error.ends_with("-1 for no limit\n  2 | <networkConnector networkTTL>"),
        "{error}"
    );
}

#[test]
fn discovery_and_cluster_updates_follow_the_attributes() {
    assert!(!listening(&["tcp://a:1"]).config().update_cluster_clients);
    let config = convert(
        "<broker><transportConnectors><transportConnector uri='tcp://a:1'/>
           <transportConnector uri='tcp://a:2?maximumConnections=1' discoveryUri='multicast://default' updateClusterClients='true'/>
         </transportConnectors></broker>",
    )
    .config();
    assert!(config.update_cluster_clients);
    assert!(config.clients[0].discovery.is_none() && config.clients[1].discovery.is_some());
}

#[test]
fn a_network_connector_keeps_its_settings() {
    let conversion = dialing(
        "<networkConnector name='east' uri='static://( tcp://b:1?soTimeout=1&amp;connectionTimeout=9,tcp://c:1)?randomize=true&amp;maxReconnectDelay=7'
             userName='u' password=' p ' duplex='yes' networkTTL='3' messageTTL='-1' prefetchSize='5' conduitSubscriptions='false' dispatchAsync='true'>
           <excludedDestinations><queue physicalName='a.>,b'/><topic physicalName='c'/></excludedDestinations>
         </networkConnector>",
    );
    let config = conversion.config();
    let (connector, options) = (&config.network[0], &config.network[0].options);
    assert_eq!(
        connector.uri.to_string(),
        "static:(tcp://b:1?connectionTimeout=9,tcp://c:1)?maxReconnectDelay=7"
    );
    assert_eq!(connector.password.as_ref().unwrap().reveal(), " p ");
    assert_eq!(
        (options.message_ttl, options.consumer_ttl, options.prefetch),
        (None, Some(3), 5)
    );
    assert!(options.duplex && !options.conduit_subscriptions);
    assert_eq!(
        options.excluded_destinations.join(" "),
        "queue://a.> queue://b topic://c"
    );
    conversion.assert_reports("<networkConnector uri?randomize>: ignored");
}

#[test]
fn a_bridge_that_would_route_differently_stops_the_broker() {
    for connector in [
        "<networkConnector uri='dns://b'/>",
        "<networkConnector uri='static:(tcp://b:1)' destinationFilter='a.>'/>",
        "<networkConnector uri='static:(tcp://b:1)' useVirtualDestSubs='true'/>",
        "<networkConnector uri='static:(tcp://b:1)'><excludedDestinations><tempQueue physicalName='a'/></excludedDestinations></networkConnector>",
        "<ldapNetworkConnector uri='ldap://b'/>",
    ] {
        assert_eq!(dialing(connector).obstacles(), 1, "{connector}");
    }
}

#[test]
fn a_bridged_destination_may_have_options_and_its_own_kind() {
    let excluding = |name: &str| {
        dialing(&format!(
            "<networkConnector uri='static:(tcp://b:1)'><excludedDestinations><topic physicalName='{name}'/></excludedDestinations></networkConnector>"
        ))
    };
    let config = excluding("a,queue://b?consumer.priority=1").config();
    let excluded = &config.network[0].options.excluded_destinations;
    assert_eq!(excluded.join(" "), "topic://a queue://b");
    assert_eq!(excluding("a?forceDurable=true").obstacles(), 1);
}
