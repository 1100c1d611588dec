//! The CPU time and memory of the process, which in an embedded broker include the application's.

use std::time::Duration;
use std::{fmt, fs};

use prometheus_client::metrics::MetricType::Counter;
use rustix::time::{ClockId, clock_gettime};

use super::{Count, Milliseconds, Writer};

impl Writer<'_> {
    pub(super) fn process(&mut self) -> fmt::Result {
        let cpu = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
        let cpu_ms = u64::try_from(cpu.as_millis()).unwrap_or(u64::MAX);
        let help = "User and system CPU time of all threads of the process.";
        self.family(
            ("process_cpu_seconds", Counter, help),
            [([], Milliseconds(cpu_ms))],
        )?;
        let Some(bytes) = resident_bytes() else {
            return Ok(());
        };
        let help = "The resident memory of the process.";
        self.gauge("process_resident_memory_bytes", help, Count(bytes))
    }
}

fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|it| it.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.strip_suffix("kB")?.trim().parse().ok()?;
    Some(kibibytes * 1024)
}
