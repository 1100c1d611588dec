//! Computes the SHA-256 checksum of a file while it is written or copied.

use std::io::{self, Write};

use sha2::{Digest, Sha256};

pub(super) struct Checksummed<W> {
    inner: W,
    digest: Sha256,
}

impl<W> Checksummed<W> {
    pub(super) fn new(inner: W) -> Self {
        let digest = Sha256::new();
        Self { inner, digest }
    }

    /// The writer, and the checksum in the form that the manifest has.
    pub(super) fn finish(self) -> (W, String) {
        (self.inner, hex::encode(self.digest.finalize()))
    }
}

impl<W: Write> Write for Checksummed<W> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(data)?;
        self.digest.update(&data[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
