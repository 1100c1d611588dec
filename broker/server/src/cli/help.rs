//! The layout of the overview in `--help`, and the short form of `serve -h`.

use clap::{Arg, Command};

/// Each heading with its commands, separated by spaces.
const GROUPS: &[(&str, &str)] = &[
    ("Run a broker", "serve start stop restart reload"),
    ("Send and receive", "send receive browse"),
    ("Monitor", "status check connection consumer"),
    (
        "Manage messages",
        "queue topic durable mqtt scheduled history transactions",
    ),
    ("Control access", "user definitions explain hash-password"),
    ("Manage a cluster", "cluster site network sql kubernetes"),
    (
        "Back up and migrate",
        "backup restore export import migrate config",
    ),
    ("Test", "bench drill"),
    ("Set up the command line", "context completions man"),
];

/// The options in `serve -h`, with descriptions that fit on one line.
const SERVE_SUMMARY: &[(&str, &str)] = &[
    ("config", "TOML file, or ActiveMQ's activemq.xml"),
    ("check_config", "Print the effective configuration"),
    ("hostname", "How clients and nodes reach this machine"),
    ("directory", "Data directory"),
    ("openwire", "Listen for JMS clients"),
    ("stomp", "Listen for STOMP clients"),
    ("amqp", "Listen for AMQP 1.0 clients"),
    ("mqtt", "Listen for MQTT clients"),
    ("admin", "Serve the console, the APIs and metrics"),
    ("users_file", "Require clients to log in"),
    ("zk_address", "Join a cluster through this ZooKeeper"),
];

const SERVE_FOOTER: &str = "\
Example: replicamq serve --directory /var/lib/replicamq
For all options: replicamq serve --help";

/// Scripts read the commands as the lines with an indent of two between `Commands:` and the next
/// empty line, so the headings have another indent and no space around them.
pub(super) fn grouped(cli: Command) -> Command {
    let mut lines = vec!["{about}\n\n{usage-heading} {usage}\n\nCommands:".to_owned()];
    for (heading, names) in GROUPS {
        lines.push(format!("{heading}:"));
        for name in names.split(' ') {
            let about = cli.find_subcommand(name).and_then(Command::get_about);
            lines.extend(about.map(|about| format!("  {name:15}{about}")));
        }
    }
    lines.push("\nOptions:\n{options}{after-help}".to_owned());
    cli.help_template(lines.join("\n"))
}

/// Lists a command's aliases in its `--help`, above the examples.
pub(super) fn with_aliases(command: Command) -> Command {
    let mut lines = Vec::new();
    for option in command.get_arguments() {
        let name = option.get_long().unwrap_or_default();
        let aliases = option.get_aliases().unwrap_or_default().into_iter();
        lines.extend(aliases.map(|alias| format!("      --{alias:15}Same as --{name}\n")));
    }
    if lines.is_empty() {
        return command;
    }
    let examples = command.get_after_help().cloned().unwrap_or_default();
    command.after_long_help(format!("Aliases:\n{}\n{examples}", lines.concat()))
}

/// `serve` with only its most common options, for display.
pub(super) fn serve_summary(serve: &Command) -> Command {
    let options = SERVE_SUMMARY.iter().filter_map(|(id, help)| {
        let full = serve.get_arguments().find(|one| one.get_id() == id)?;
        let short = Arg::clone(full).env(None).help_heading(None);
        Some(short.help(help).long_help(None))
    });
    Command::new("replicamq serve")
        .about(serve.get_about().cloned().unwrap_or_default())
        .disable_help_flag(true)
        .args(options)
        .after_help(SERVE_FOOTER)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn every_command_is_in_one_group() {
        let cli = Cli::command();
        let mut all: Vec<_> = cli.get_subcommands().map(Command::get_name).collect();
        let mut listed: Vec<_> = GROUPS.iter().flat_map(|group| group.1.split(' ')).collect();
        all.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, all);
    }

    #[test]
    fn the_summary_of_serve_fits_on_a_screen() {
        let summary = serve_summary(Cli::command().find_subcommand("serve").unwrap());
        assert_eq!(summary.get_arguments().count(), SERVE_SUMMARY.len());
        let text = summary.term_width(80).render_help().to_string();
        assert!(text.lines().count() < 24, "{text}");
    }
}
