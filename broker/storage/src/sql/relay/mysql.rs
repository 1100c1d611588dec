//! Adds TLS to a MySQL login that sqlx makes in clear text.
//!
//! The request for TLS takes one sequence number. sqlx continues from the server's numbers, so only its first packet is
//! renumbered.

use std::io;

use replicamq_config::{Database, DatabaseTlsMode, Secret};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use super::{Io, NO_TLS, Stream, encrypt};
use crate::sql::error::{Cause, SqlError};

/// `CLIENT_SSL`, in the second byte of the capability flags.
const TLS_FLAG: u8 = 0x08;

/// The request for TLS repeats this much of the login packet.
const TLS_REQUEST_BYTES: usize = 32;

const PROTOCOL_VERSION: u8 = 10;
const OK: u8 = 0x00;
const SWITCH_PLUGIN: u8 = 0xfe;
const ERROR: u8 = 0xff;
const PASSWORD_CACHED: &[u8] = &[1, 3];
const PASSWORD_WANTED: &[u8] = &[1, 4];
const SHA256_PLUGIN: &[u8] = b"sha256_password\0";

/// Returns the encrypted stream once the server has accepted or refused the login.
///
/// If the mode is `prefer` and the server has no TLS, it returns the plain stream after the greeting.
pub(super) async fn log_in(
    driver: &mut UnixStream,
    mut plain: Stream,
    database: &Database,
    host: &str,
) -> Result<Stream, SqlError> {
    let greeting = read(&mut plain).await?;
    let handshake = respond(driver, plain, greeting, database, host).await;
    handshake.map_err(|error| error.because(Cause::Handshake))
}

async fn respond(
    driver: &mut UnixStream,
    mut plain: Stream,
    (sequence, mut greeting): (u8, Vec<u8>),
    database: &Database,
    host: &str,
) -> Result<Stream, SqlError> {
    // sqlx reports an error packet, such as "too many connections", and closes.
    if greeting.first() != Some(&ERROR) && !offers_tls(&greeting)? {
        if database.tls.mode != DatabaseTlsMode::Prefer {
            return Err(SqlError::tls(NO_TLS));
        }
        write(driver, sequence, &greeting).await?;
        return Ok(plain);
    }
    // For this plugin sqlx would first ask for an RSA key. The server switches back to it if the user needs it.
    if let Some(start) = greeting.strip_suffix(SHA256_PLUGIN) {
        greeting = [start, b"caching_sha2_password\0"].concat();
    }
    write(driver, sequence, &greeting).await?;
    let (_, mut login) = read(driver).await?;
    let request = login.first_chunk_mut::<TLS_REQUEST_BYTES>();
    let request = request.ok_or_else(|| SqlError::malformed("an unusable greeting"))?;
    request[1] |= TLS_FLAG;
    write(&mut plain, 1, request).await?;
    let mut server = encrypt(plain, &database.tls, host).await?;
    write(&mut server, 2, &login).await?;
    loop {
        let (sequence, packet) = read(&mut server).await?;
        // Over TLS the server expects the password itself, whereas sqlx would use RSA.
        let response = if wants_password(&packet) {
            let password = database.password.as_ref().map_or("", Secret::reveal);
            [password.as_bytes(), b"\0"].concat()
        } else {
            write(driver, sequence, &packet).await?;
            match &packet[..] {
                [OK | ERROR, ..] => return Ok(server),
                PASSWORD_CACHED => continue,
                _ => read(driver).await?.1,
            }
        };
        write(&mut server, sequence.wrapping_add(1), &response).await?;
    }
}

pub(super) fn offers_tls(greeting: &[u8]) -> Result<bool, SqlError> {
    // The server's version is followed by a connection id (4 bytes), a salt (8), a filler (1) and the flags.
    let fields = greeting.strip_prefix(&[PROTOCOL_VERSION]);
    let flags = fields.and_then(|fields| fields.splitn(2, |byte| *byte == 0).nth(1)?.get(14));
    let flags = flags.ok_or_else(|| SqlError::malformed("an invalid greeting"))?;
    Ok(flags & TLS_FLAG != 0)
}

fn wants_password(packet: &[u8]) -> bool {
    match packet {
        [SWITCH_PLUGIN, plugin @ ..] => plugin.starts_with(SHA256_PLUGIN),
        _ => packet == PASSWORD_WANTED,
    }
}

/// Returns the sequence number and the payload, and reads nothing beyond them. No login packet reaches 64 KiB.
async fn read(from: &mut impl Io) -> Result<(u8, Vec<u8>), SqlError> {
    let [low, high, 0, sequence] = from.read_u32().await?.to_be_bytes() else {
        return Err(SqlError::malformed("an oversized packet during the login"));
    };
    let mut payload = vec![0; u16::from_le_bytes([low, high]).into()];
    from.read_exact(&mut payload).await?;
    Ok((sequence, payload))
}

async fn write(to: &mut impl Io, sequence: u8, payload: &[u8]) -> io::Result<()> {
    let packet = [&payload.len().to_le_bytes()[..3], &[sequence], payload].concat();
    to.write_all(&packet).await?;
    to.flush().await
}
