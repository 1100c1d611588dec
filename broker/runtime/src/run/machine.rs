//! What there is of the machine that a node runs on.

use std::path::Path;

use anyhow::Context;
use sysinfo::{
    MemoryRefreshKind, Pid, Process, ProcessRefreshKind, ProcessesToUpdate, RefreshKind, System,
};

/// The size of the disk that a directory lies on.
pub(super) fn disk_bytes(directory: &Path) -> anyhow::Result<u64> {
    let disk = rustix::fs::statvfs(directory);
    let disk =
        disk.with_context(|| format!("get the file system size of {}", directory.display()))?;
    Ok(disk.f_blocks.saturating_mul(disk.f_frsize))
}

/// What this process may have of the memory: a container or a systemd unit may have less than there is.
pub(super) fn memory_bytes() -> anyhow::Result<u64> {
    let memory = MemoryRefreshKind::nothing().with_ram();
    let system = System::new_with_specifics(RefreshKind::nothing().with_memory(memory));
    let mut system = system.context("get the memory size")?;
    let own = Pid::from_u32(std::process::id());
    let which = ProcessesToUpdate::Some(&[own]);
    system.refresh_processes_specifics(which, false, ProcessRefreshKind::nothing());
    let limits = system.process(own).and_then(Process::cgroup_limits);
    Ok(limits.map_or(system.total_memory(), |limits| limits.total_memory))
}
