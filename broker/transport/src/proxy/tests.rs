//! Property tests of the PROXY header's parser.

use std::net::IpAddr;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::fuzz::proxy_header;
use super::*;

fn version_2(command: u8, family: u8, rest: &[u8]) -> Vec<u8> {
    let length = u16::try_from(rest.len()).unwrap().to_be_bytes();
    [V2_SIGNATURE, &[command, family], &length, rest].concat()
}

/// A valid header, and the client that it names.
fn random_header(random: &mut StdRng) -> (Vec<u8>, SocketAddr) {
    let (four, six, port): ([u8; 4], [u8; 16], u16) = random.random();
    let (ip, octets, name, family) = if random.random() {
        (IpAddr::from(four), &four[..], "TCP4", 0x11)
    } else {
        (IpAddr::from(six), &six[..], "TCP6", 0x21)
    };
    let bytes = if random.random() {
        let server = if ip.is_ipv4() { "0.0.0.0" } else { "::" };
        format!("PROXY {name} {ip} {server} {port} 1\r\n").into_bytes()
    } else {
        let server = vec![0; octets.len()];
        let mut rest = [octets, &server, &port.to_be_bytes(), &[0, 1]].concat();
        while random.random() {
            let (kind, length): (u8, u8) = random.random();
            rest.extend([kind, 0, length]);
            rest.extend((0..length).map(|_| random.random::<u8>()));
        }
        version_2(0x21, family, &rest)
    };
    (bytes, SocketAddr::new(ip, port))
}

#[test]
fn a_valid_header_names_its_client_and_leaves_the_payload() {
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..1_000 {
        let (mut bytes, client) = random_header(&mut random);
        let (client, length) = (Some(client), bytes.len());
        bytes.extend(random_header(&mut random).0);
        assert_eq!(parse(&bytes), Ok(Some(Header { client, length })));
        proxy_header(&bytes);
    }
}

#[test]
fn a_damaged_header_has_one_outcome_however_it_is_split() {
    let mut random = StdRng::seed_from_u64(2);
    for _ in 0..3_000 {
        let (mut bytes, _) = random_header(&mut random);
        let at = random.random_range(0..bytes.len().min(V1_BYTES_MAX));
        match random.random_range(0..3) {
            0 => bytes[at] = random.random(),
            1 => bytes.insert(at, random.random()),
            _ => bytes.truncate(at),
        }
        bytes.extend(random_header(&mut random).0);
        proxy_header(&bytes);
    }
}

#[test]
fn some_headers_name_no_client() {
    for bytes in [
        b"PROXY UNKNOWN\r\n".to_vec(),
        b"PROXY UNKNOWN ::1 ::1 1 2\r\n".to_vec(),
        version_2(V2_LOCAL, 0, &[]),
        version_2(V2_LOCAL, 0x11, &[]),
        version_2(V2_LOCAL, 0x11, &[1; 12]),
        version_2(0x21, 0, &[]),
        version_2(0x21, 0x31, &[0; 216]),
    ] {
        let (client, length) = (None, bytes.len());
        assert_eq!(parse(&bytes), Ok(Some(Header { client, length })));
    }
}

#[test]
fn an_invalid_header_is_refused_without_waiting_for_more() {
    for (bytes, expected) in [
        (b"A".to_vec(), Invalid::Missing),
        (b"PO".to_vec(), Invalid::Missing),
        (b"\r\nC".to_vec(), Invalid::Missing),
        (b"PROXY \r\n".to_vec(), Invalid::Malformed),
        (b"PROXY UNKNOWN\n".to_vec(), Invalid::Malformed),
        (b"PROXY TCP4 ::1 ::1 1 2\r\n".to_vec(), Invalid::Malformed),
        (b"PROXY TCP6 ::1 ::1 1\r\n".to_vec(), Invalid::Malformed),
        (V1_SIGNATURE.repeat(18), Invalid::Malformed),
        (version_2(0x21, 0x21, &[0; 12]), Invalid::Malformed),
        (version_2(0x31, 0x11, &[0; 12]), Invalid::Malformed),
        (
            [V2_SIGNATURE, b"\x21\x11\x40\0"].concat(),
            Invalid::TooLarge,
        ),
    ] {
        assert_eq!(parse(&bytes), Err(expected), "{}", bytes.escape_ascii());
    }
}

#[test]
fn the_corpus_of_proxy_headers_passes() {
    replicamq_fuzzing::replay("proxy_header", proxy_header);
}
