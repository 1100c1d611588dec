//! Runs the short exchange in which a client without a session is given the reason.

use std::io;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// `receive` takes the input and the output, and returns whether the output is complete. The caller sets a time limit.
pub(crate) async fn exchange(
    socket: &mut TcpStream,
    mut output: BytesMut,
    mut receive: impl FnMut(&mut BytesMut, &mut BytesMut) -> bool,
) -> io::Result<()> {
    let mut input = BytesMut::new();
    loop {
        let is_complete = receive(&mut input, &mut output);
        socket.write_all_buf(&mut output).await?;
        if is_complete || socket.read_buf(&mut input).await? == 0 {
            return Ok(());
        }
    }
}
