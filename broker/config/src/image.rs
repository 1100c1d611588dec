//! The container image sets its defaults in variables, which must not override a mounted configuration file.

use std::path::Path;

use crate::keys::Keys;
use crate::origin::{Origin, Origins};
use crate::paths::process_variable;
use crate::{Config, StoreKind};

/// The image sets this variable to `true`. Elsewhere, variables override a TOML file as usual.
pub(crate) const MARKER: &str = "REPLICAMQ_IMAGE_DEFAULTS";

pub(crate) const OPENWIRE: &str = "tcp://0.0.0.0:61616";
pub(crate) const STOMP: &str = "tcp://0.0.0.0:61613";
pub(crate) const ADMIN: &str = "tcp://0.0.0.0:8161";
const DIRECTORY: &str = "/var/lib/replicamq";

/// One of these files exists in a data directory that a broker has used.
const STORE_FILES: [&str; 2] = ["IDENTITY", "JOURNAL"];

pub(crate) fn is_in_use() -> bool {
    process_variable(MARKER).is_some_and(|value| value == "true")
}

fn holds_store(directory: &Path) -> bool {
    STORE_FILES.iter().any(|name| directory.join(name).exists())
}

impl Config {
    /// Whether this is a single broker in the image, whose generated messaging user no other node would need to know.
    pub fn may_generate_user(&self) -> bool {
        is_in_use()
            && matches!(self.store, StoreKind::Replicated | StoreKind::Memory)
            && self.cluster.is_none()
            && self.site.is_none()
            && self.definitions_file.is_none()
    }

    /// Whether a broker has used the data directory.
    pub fn has_used_directory(&self) -> bool {
        self.uses_directory() && holds_store(&self.directory)
    }
}

/// Discards the variable for `key` if it has the image's value.
pub(crate) fn discard<T: ToString>(
    key: &str,
    image: &str,
    value: &mut Option<T>,
    origins: &mut Origins,
) {
    let is_variable = matches!(origins.of(key), Origin::Variable { .. });
    if value
        .take_if(|value| is_variable && value.to_string() == image)
        .is_some()
    {
        origins.remove(key);
    }
}

/// Discards the image's defaults for the keys that `file` sets. Returns a warning if the data directory must stay.
pub(crate) fn yield_to(file: &Keys, given: &mut Keys, origins: &mut Origins) -> Option<String> {
    if file.openwire.is_some() {
        discard("openwire", OPENWIRE, &mut given.openwire, origins);
    }
    if file.stomp.is_some() {
        discard("stomp", STOMP, &mut given.stomp, origins);
    }
    if file.admin.is_some() {
        discard("admin", ADMIN, &mut given.admin, origins);
    }
    let (wanted, volume) = (file.directory.as_deref()?, Path::new(DIRECTORY));
    let is_variable = matches!(origins.of("directory"), Origin::Variable { .. });
    if !is_variable || given.directory.as_deref() != Some(volume) || wanted == volume {
        return None;
    }
    if holds_store(volume) {
        return Some(format!(
            "the broker uses {DIRECTORY} instead of the file's directory, because it holds a store: to switch, stop the broker and move its content to {}",
            wanted.display()
        ));
    }
    given.directory = None;
    origins.remove("directory");
    None
}
