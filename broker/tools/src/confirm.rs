//! Asks before a command deletes messages.

use std::io::{self, IsTerminal};

use anyhow::{Context, ensure};
use clap::Args;
use rustix::process::{getpgrp, getpid, getsid};

use crate::status::Access;
use crate::terminal;

#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Confirm {
    /// Do not ask for confirmation; the command asks only when it is typed in a terminal
    #[arg(long, short)]
    yes: bool,
}

impl Confirm {
    pub(crate) fn asks(self) -> bool {
        !self.yes && io::stdin().is_terminal() && terminal::watched() && is_shell_job()
    }

    /// Fails unless the user agrees to delete `what`. It never asks in a script.
    pub(crate) fn deletion(self, what: &str, access: &Access) -> anyhow::Result<()> {
        self.action(&format!("Delete {what}"), access)
    }

    /// Like [`Self::deletion`], for messages that history does not keep.
    pub(crate) fn final_deletion(self, what: &str, access: &Access) -> anyhow::Result<()> {
        terminal::remark("This cannot be undone.");
        self.deletion(what, access)
    }

    /// Asks about any action, which is named in the imperative.
    pub(crate) fn action(self, action: &str, access: &Access) -> anyhow::Result<()> {
        // The node may come from a saved context, so the question names it.
        self.question(&format!("{action} on {}?", access.address.authority()))
    }

    pub(crate) fn question(self, question: &str) -> anyhow::Result<()> {
        ensure!(
            !self.asks() || prompt(question)?,
            "cancelled: nothing was changed"
        );
        Ok(())
    }
}

/// An interactive shell gives each command its own process group. A script's commands share the script's group, and
/// those of `ssh -t` or `docker exec -t` lead a session.
fn is_shell_job() -> bool {
    getpgrp() == getpid() && getsid(None).is_ok_and(|leader| leader != getpid())
}

/// Prints the question on stderr, and returns whether the next line of stdin says yes.
pub(crate) fn prompt(question: &str) -> anyhow::Result<bool> {
    terminal::remark(&format!("{question} [y/N]"));
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).context("read stdin")?;
    Ok(matches!(&*answer.trim().to_lowercase(), "y" | "yes"))
}
