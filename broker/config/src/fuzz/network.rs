//! Network URIs, allow-list entries and discovery datagrams.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use crate::connector::ClientConnector;
use crate::{AllowedAddress, Announcement, DiscoveryUri, NetworkUri};

/// Each parser refuses the input with a message, or writes what it read in a form that reads the same.
pub fn network(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    reads_back::<NetworkUri>(&text);
    reads_back::<DiscoveryUri>(&text);
    reads_back::<AllowedAddress>(&text);
    reads_back::<ClientConnector>(&format!("tcp://a:1?discoveryUri={text}"));
    if let Some(announcement) = Announcement::decode(data, "default") {
        let datagram = announcement.encode("default");
        assert!(datagram.bytes().all(|byte| byte.is_ascii_graphic()));
        let again = Announcement::decode(datagram.as_bytes(), "default");
        assert_eq!(again, Some(announcement));
    }
}

pub(super) fn reads_back<T: FromStr<Err = String> + Display + Debug + PartialEq>(text: &str) {
    match text.parse::<T>() {
        Ok(value) => assert_eq!(value.to_string().parse(), Ok(value), "{text:?}"),
        Err(problem) => assert!(!problem.is_empty()),
    }
}

#[test]
fn the_corpus_of_network_inputs_passes() {
    replicamq_fuzzing::replay("network", network);
}
