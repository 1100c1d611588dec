//! Shell completions and the manual page, generated from the command-line definitions.

use clap::{Args, Command};
use clap_complete::Shell;
use clap_mangen::Man;
use replicamq_tools::terminal;

/// Print a shell completion script.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq completions bash > /etc/bash_completion.d/replicamq
  replicamq completions fish > ~/.config/fish/completions/replicamq.fish")]
pub(super) struct CompletionsArgs {
    /// The shell
    shell: Shell,
}

/// Print a manual page.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq man | man -l -
  replicamq man queue purge | man -l -
  replicamq man --directory /usr/local/share/man/man1")]
pub(super) struct ManArgs {
    /// The command whose page to print [default: the page of replicamq itself]
    command: Vec<String>,

    /// Write the pages of all commands into this directory
    #[arg(long, value_name = "DIR", conflicts_with = "command")]
    directory: Option<std::path::PathBuf>,
}

pub(super) fn completions(args: &CompletionsArgs, mut cli: Command) -> anyhow::Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut cli, "replicamq", &mut script);
    print(&script)
}

pub(super) fn man(args: &ManArgs, cli: Command) -> anyhow::Result<()> {
    let mut cli = cli.disable_help_subcommand(true);
    if let Some(directory) = &args.directory {
        let written = std::fs::create_dir_all(directory)
            .and_then(|()| clap_mangen::generate_to(cli, directory));
        return written
            .map_err(|error| anyhow::anyhow!("write to {}: {error}", directory.display()));
    }
    cli.build();
    let mut command = &cli;
    for name in &args.command {
        let unknown = || anyhow::anyhow!("there is no command {name:?}: see replicamq --help");
        command = command.find_subcommand(name).ok_or_else(unknown)?;
    }
    let mut page = Vec::new();
    Man::new(command.clone()).render(&mut page)?;
    print(&page)
}

fn print(text: &[u8]) -> anyhow::Result<()> {
    let text = String::from_utf8_lossy(text);
    Ok(text
        .lines()
        .try_for_each(terminal::line)
        .map_err(terminal::Output)?)
}
