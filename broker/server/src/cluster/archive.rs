//! The tar file that carries one host's files from `cluster init` to `cluster install`.

use std::fs;
use std::io::{self, Read};
use std::path::Path;

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};

use super::init::files::{self, Access, File};

const MANIFEST: &str = "manifest.toml";
const FORMAT: u32 = 1;
/// The largest content is a file of definitions.
const BYTES_MAX: u64 = 256 << 20;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    /// The same in all archives from one output directory.
    pub(super) cluster: String,
    pub(super) host: String,
    /// The absolute path of the files on the host.
    pub(super) directory: String,
    pub(super) nodes: Vec<String>,
    pub(super) zookeeper: Option<LocalServer>,
    /// The ports on other hosts that require a certificate of the cluster.
    pub(super) peers: Vec<Peer>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LocalServer {
    pub(super) id: u32,
    pub(super) data_directory: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Peer {
    pub(super) service: Service,
    pub(super) host: String,
    pub(super) port: u16,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Service {
    Broker,
    ZooKeeper,
}

/// The content of the entry `MANIFEST`.
#[derive(Serialize, Deserialize)]
struct Header {
    format: u32,
    revision: u64,
    #[serde(flatten)]
    manifest: Manifest,
}

pub(super) struct Archive {
    pub(super) manifest: Manifest,
    /// Is higher in each later version of a host's archive.
    pub(super) revision: u64,
    pub(super) files: Vec<File>,
}

impl Archive {
    /// `-` is the standard input.
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        let shown = path.display();
        let input: Box<dyn Read> = if path == Path::new("-") {
            Box::new(io::stdin())
        } else {
            Box::new(fs::File::open(path).with_context(|| format!("cannot read {shown}"))?)
        };
        Self::decode(input.take(BYTES_MAX)).with_context(|| {
            format!("{shown} is not a complete archive from `replicamq cluster init`")
        })
    }

    /// The manifest is the last entry, so a truncated archive has none.
    fn decode(input: impl Read) -> anyhow::Result<Self> {
        let mut files = Vec::new();
        for entry in tar::Archive::new(input).entries()? {
            let mut entry = entry?;
            let name = entry.path()?.to_string_lossy().into_owned();
            ensure!(
                entry.header().entry_type().is_file() && is_plain_name(&name),
                "its entry {name:?} is not a plain file"
            );
            let access = Access::of(entry.header().mode()?);
            let mut content = Vec::new();
            entry.read_to_end(&mut content)?;
            ensure!(content.len() as u64 == entry.size(), "it is truncated");
            files.push(File {
                name,
                content,
                access,
            });
        }
        let last = files.pop_if(|file| file.name == MANIFEST);
        let header: Header = toml::from_slice(&last.context("it has no manifest")?.content)?;
        ensure!(
            header.format == FORMAT,
            "a later release has written it: upgrade this host"
        );
        let archive = Self {
            manifest: header.manifest,
            revision: header.revision,
            files,
        };
        for node in &archive.manifest.nodes {
            let configuration = archive.file(&format!("{node}.toml"));
            ensure!(configuration.is_some(), "it lacks the files of {node:?}");
        }
        Ok(archive)
    }

    fn encode(&self) -> anyhow::Result<Vec<u8>> {
        let header = Header {
            format: FORMAT,
            revision: self.revision,
            manifest: self.manifest.clone(),
        };
        let manifest = File {
            name: MANIFEST.to_owned(),
            content: toml::to_string(&header)?.into_bytes(),
            access: Access::Public,
        };
        let mut builder = tar::Builder::new(Vec::new());
        for file in self.files.iter().chain([&manifest]) {
            let mut header = tar::Header::new_gnu();
            header.set_size(file.content.len() as u64);
            header.set_mode(file.access as u32);
            builder.append_data(&mut header, &file.name, &*file.content)?;
        }
        Ok(builder.into_inner()?)
    }

    pub(super) fn write(&self, path: &Path) -> anyhow::Result<()> {
        files::replace(path, &self.encode()?, Access::Private as u32, None)
    }

    pub(super) fn file(&self, name: &str) -> Option<&File> {
        self.files.iter().find(|file| file.name == name)
    }
}

/// Whether a file of that name stays inside the directory that it is written to.
fn is_plain_name(name: &str) -> bool {
    !name.is_empty()
        && !name.starts_with('.')
        && !name.contains(|c: char| c == '/' || c.is_control())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn archive(name: &str) -> Archive {
        let manifest = Manifest {
            cluster: "c".to_owned(),
            host: "mq1".to_owned(),
            directory: "/etc/replicamq".to_owned(),
            nodes: Vec::new(),
            zookeeper: None,
            peers: Vec::new(),
        };
        let file = File {
            name: name.to_owned(),
            content: vec![7; 700],
            access: Access::Private,
        };
        Archive {
            manifest,
            revision: 3,
            files: vec![file],
        }
    }

    #[test]
    fn every_prefix_is_refused_or_has_everything() {
        let original = archive("token");
        let bytes = original.encode().unwrap();
        assert!(Archive::decode(&*bytes).is_ok());
        for length in 0..bytes.len() {
            if let Ok(read) = Archive::decode(&bytes[..length]) {
                assert!(read.manifest == original.manifest && read.files == original.files);
            }
        }
    }

    #[test]
    fn a_file_outside_the_directory_is_refused() {
        for name in ["sub/token", ".hidden", "line\nbreak"] {
            let refusal = Archive::decode(&*archive(name).encode().unwrap()).err();
            assert!(refusal.unwrap().to_string().contains("not a plain file"));
        }
    }
}
