//! The fuzz function for the relay's parsers.

use super::mysql::offers_tls;
use super::postgres::complete_messages;

/// No reply causes a panic, and the result does not depend on how the network divides it.
pub fn reply(data: &[u8]) {
    drop(offers_tls(data));
    let in_two_reads = complete_messages(&data[..data.len() / 2])
        .and_then(|first| Ok(first + complete_messages(&data[first..])?));
    assert_eq!(complete_messages(data).ok(), in_two_reads.ok());
}

#[test]
fn corpus() {
    replicamq_fuzzing::replay("sql_reply", reply);
}
