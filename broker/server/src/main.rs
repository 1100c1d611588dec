//! `replicamq`: the broker, and the tools that go with it.
//!
//! Reads the command line and hands over. Exit codes: 0 done, 1 failed, 2 the
//! command line or the configuration is wrong.

mod backup;
mod cli;
mod cluster;
mod config_command;
mod context;
mod daemon;
mod hash_password;
mod kubernetes;
mod logging;
mod open_files;
mod signals;
mod site;
mod source;
mod sql;
mod systemd;
mod user;

use std::process::ExitCode;

use replicamq_config as config;
use replicamq_tools::terminal;

#[cfg(not(panic = "unwind"))]
compile_error!("build with panic = \"unwind\", or a panic in one connection would stop the broker");

fn main() -> ExitCode {
    replicamq_panics::abort_unless_contained();
    match cli::dispatch() {
        Ok(code) => code,
        Err(error) if terminal::is_closed(&error) => ExitCode::SUCCESS,
        Err(error) => {
            format!("error: {error:#}")
                .lines()
                .for_each(terminal::remark);
            let refused = error.downcast_ref::<config::Refusal>().is_some();
            ExitCode::from(if refused { 2 } else { 1 })
        }
    }
}
