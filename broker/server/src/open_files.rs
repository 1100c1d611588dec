//! Raises the open file limit, and fits the number of client connections into it.

use replicamq_config::Loaded;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Files that are not clients' sockets: those of log and store, and the connections of nodes and operators.
const OWN_FILES: u64 = 1_024;

/// The part of [`OWN_FILES`] for the admin port, which may also use the files that clients cannot.
const ADMIN_FILES: usize = 256;

/// The default `connections_max` is lowered to fit without a warning, but not below this.
const DEFAULT_CONNECTIONS_MIN: usize = 10_000;

/// Clients must not take the files that the log needs: a log that cannot be written ends the process.
pub(crate) fn leave_files(loaded: &mut Loaded) {
    let is_default = loaded.is_default("connections_max");
    let config = &mut loaded.config;
    let files = raise_open_files();
    let places = files - OWN_FILES.min(files / 2);
    let places = usize::try_from(places).unwrap_or(usize::MAX);
    let wanted = &mut config.limits.connections_max;
    let configured = *wanted;
    if is_default {
        let beside_admin = places.saturating_sub(config.admin_access.connections_max);
        *wanted = beside_admin.max(DEFAULT_CONNECTIONS_MIN).min(*wanted);
    }
    if places < *wanted {
        tracing::warn!(
            "client connections are limited to {places} instead of connections_max = {configured}, because the open file limit is {files}; raise it with ulimit -n, LimitNOFILE= or --ulimit nofile="
        );
        *wanted = places;
    }
    let spare = places - *wanted;
    let admin = &mut config.admin_access.connections_max;
    *admin = (*admin).min(spare.saturating_add(ADMIN_FILES));
}

/// Lets this process open as many files as the system allows, and says how many that is.
fn raise_open_files() -> u64 {
    let allowed = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: allowed.maximum,
        ..allowed
    };
    let raised = setrlimit(Resource::Nofile, raised).map(|()| allowed.maximum);
    raised.unwrap_or(allowed.current).unwrap_or(u64::MAX)
}
