//! The options that a context can hold, and their precedence among flags and variables.

use std::collections::BTreeMap;
use std::path::{Path, absolute};

use anyhow::{Context, anyhow, bail, ensure};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use replicamq_config::{self as config, ZkAddress, ZkPath};
use replicamq_tools::client::BrokerUri;
use replicamq_tools::status::NodeList;

use super::store::Store;

/// Values by the long name of their flag.
pub(super) type Options = BTreeMap<String, String>;

struct Saved {
    flag: &'static str,
    value_name: &'static str,
    help: &'static str,
    /// The saved value does not apply if one of these other options is given.
    replaced_by: &'static [&'static str],
}

const SAVED: &[Saved] = &[
    Saved {
        flag: "config",
        value_name: "FILE",
        help: "A node's configuration file, in place of --node and --broker",
        replaced_by: &["node", "broker", "zk-address"],
    },
    Saved {
        flag: "node",
        value_name: "HOST:PORT,…",
        help: "The admin addresses of the nodes, each with https:// in front if it uses TLS",
        replaced_by: &["config"],
    },
    Saved {
        flag: "security-token-file",
        value_name: "FILE",
        help: "A file that holds the security token",
        replaced_by: &["security-token"],
    },
    Saved {
        flag: "user",
        value_name: "NAME",
        help: "The user of admin commands",
        replaced_by: &["security-token", "security-token-file"],
    },
    Saved {
        flag: "password-file",
        value_name: "FILE",
        help: "A file that holds the password of --user",
        replaced_by: &["user", "password", "security-token", "security-token-file"],
    },
    Saved {
        flag: "access-token-file",
        value_name: "FILE",
        help: "A file that holds a JWT for admin commands, in place of --user",
        replaced_by: &[
            "access-token",
            "user",
            "security-token",
            "security-token-file",
        ],
    },
    Saved {
        flag: "broker",
        value_name: "URI",
        help: "The broker URI of client commands",
        replaced_by: &["config"],
    },
    Saved {
        flag: "login",
        value_name: "NAME",
        help: "The user of client commands",
        replaced_by: &[],
    },
    Saved {
        flag: "passcode-file",
        value_name: "FILE",
        help: "A file that holds the password of --login",
        replaced_by: &["login", "passcode"],
    },
    Saved {
        flag: "tls-ca",
        value_name: "FILE",
        help: "PEM file with the CA certificates",
        replaced_by: &[],
    },
    Saved {
        flag: "tls-certificate",
        value_name: "FILE",
        help: "PEM file with the certificate of client commands",
        replaced_by: &[],
    },
    Saved {
        flag: "tls-key",
        value_name: "FILE",
        help: "PEM file with the private key for --tls-certificate",
        replaced_by: &[],
    },
    Saved {
        flag: "zk-address",
        value_name: "HOST:PORT,…",
        help: "The ZooKeeper servers, for the cluster commands",
        replaced_by: &["config"],
    },
    Saved {
        flag: "zk-path",
        value_name: "PATH",
        help: "The cluster's path in ZooKeeper",
        replaced_by: &["config"],
    },
    Saved {
        flag: "zk-password-file",
        value_name: "FILE",
        help: "A file that holds the password of the cluster's znodes",
        replaced_by: &["config"],
    },
    Saved {
        flag: "zk-tls-ca",
        value_name: "FILE",
        help: "PEM file with the CA certificates of the ZooKeeper servers",
        replaced_by: &["config"],
    },
    Saved {
        flag: "zk-tls-certificate",
        value_name: "FILE",
        help: "PEM file with the client certificate for ZooKeeper",
        replaced_by: &["config"],
    },
    Saved {
        flag: "zk-tls-key",
        value_name: "FILE",
        help: "PEM file with the private key for that certificate",
        replaced_by: &["config"],
    },
];

/// The options that select what a command works on.
const ADDRESSES: [&str; 5] = ["config", "node", "broker", "users-file", "zk-address"];

/// The cluster commands read these themselves.
const ZK_VARIABLES: [&str; 2] = ["REPLICAMQ_ZK_ADDRESS", "REPLICAMQ_CONFIG"];

/// The first option of each pair needs the second.
const REQUIREMENTS: [(&str, &str); 3] = [
    ("password-file", "user"),
    ("tls-certificate", "tls-key"),
    ("tls-key", "tls-certificate"),
];

/// The options of `context save`.
pub(super) fn arguments() -> impl Iterator<Item = Arg> {
    SAVED.iter().map(|one| {
        Arg::new(one.flag)
            .long(one.flag)
            .value_name(one.value_name)
            .help(one.help)
    })
}

/// The options that `context save` was given, with absolute paths.
pub(super) fn given(matches: &ArgMatches) -> anyhow::Result<Options> {
    let mut options = Options::new();
    for Saved {
        flag, value_name, ..
    } in SAVED
    {
        let Some(mut value) = matches.get_one::<String>(flag).cloned() else {
            continue;
        };
        if *value_name == "FILE" {
            let path = absolute(config::expanded(Path::new(&value))?)?;
            ensure!(path.is_file(), "--{flag}: {value} is not a file");
            path.to_str()
                .context("the path is not valid UTF-8")?
                .clone_into(&mut value);
        }
        options.insert((*flag).to_owned(), value);
    }
    check(&options)?;
    Ok(options)
}

pub(super) fn check(options: &Options) -> anyhow::Result<()> {
    for (flag, value) in options {
        let parsed = match flag.as_str() {
            "node" => value.parse::<NodeList>().map(drop),
            "zk-address" => value.parse::<ZkAddress>().map(drop),
            "zk-path" => value.parse::<ZkPath>().map(drop),
            "broker" => value.parse::<BrokerUri>().map(drop),
            _ if SAVED.iter().any(|one| one.flag == flag) => Ok(()),
            _ => bail!("a context cannot hold the option {flag}"),
        };
        parsed.map_err(|problem| anyhow!("--{flag}: {problem}"))?;
    }
    let has = |flag: &str| options.contains_key(flag);
    ensure!(
        has("config") != (has("node") || has("broker")),
        "a context needs either --config, or one or both of --node and --broker"
    );
    ensure!(
        !(has("user") && has("access-token-file")),
        "a context takes either --user or --access-token-file"
    );
    for (flag, needed) in REQUIREMENTS {
        ensure!(!has(flag) || has(needed), "--{flag} needs --{needed}");
    }
    Ok(())
}

/// The `saved` options with the addresses and ZooKeeper settings of the `generated` ones.
pub(super) fn updated(saved: Option<Options>, mut generated: Options) -> Options {
    let Some(mut saved) = saved.filter(|saved| !saved.contains_key("config")) else {
        return generated;
    };
    generated.retain(|flag, _| ADDRESSES.contains(&flag.as_str()) || flag.starts_with("zk-"));
    saved.extend(generated);
    saved
}

/// Whether `--node` is the only address that was given, and names only nodes of the context.
fn names_own_node(
    options: &Options,
    matches: &ArgMatches,
    is_given: impl Fn(&&str) -> bool,
) -> bool {
    let saved = options
        .get("node")
        .and_then(|it| it.parse::<NodeList>().ok());
    let given = matches.try_get_one::<NodeList>("node").ok().flatten();
    ADDRESSES.into_iter().filter(is_given).eq(["node"])
        && saved
            .zip(given)
            .is_some_and(|(saved, given)| saved.includes(given))
}

/// An option's name in a context, which holds one login for admin commands and one for client commands.
fn saved_name(argument: &Arg) -> Option<&str> {
    match argument.get_id().as_str() {
        id @ ("login" | "passcode") => Some(id),
        "passcode_file" => Some("passcode-file"),
        _ => argument.get_long(),
    }
}

/// The options of `context save` that would give an address to a command with these flags.
fn needed_addresses(flags: &BTreeMap<String, Option<ValueSource>>) -> &'static str {
    if flags.contains_key("zk-address") {
        "--zk-address, or with --config"
    } else if flags.contains_key("start-command") {
        "--node"
    } else {
        "both --node and --broker, or with --config"
    }
}

/// The command's flags, each with the source of its value.
fn sources(command: &Command, matches: &ArgMatches) -> BTreeMap<String, Option<ValueSource>> {
    let source = |one: &Arg| {
        let source = matches.value_source(one.get_id().as_str());
        Some((saved_name(one)?.to_owned(), source))
    };
    command.get_arguments().filter_map(source).collect()
}

/// The options and the name of the context that the flag, the variable or the default selects.
fn selected(matches: &ArgMatches, is_explicit: bool) -> anyhow::Result<Option<(Options, String)>> {
    let name = match matches
        .get_one::<String>("context")
        .filter(|name| is_explicit || !name.is_empty())
    {
        Some(name) => Ok(Some(name.clone())),
        None => Store::of_user().map_or(Ok(None), |store| store.default_name()),
    };
    let load = |name: String| anyhow::Ok((Store::of_user()?.load(&name)?, name));
    name?.map(load).transpose()
}

/// Gives the subcommand that `matches` selects the options of its context as defaults.
pub(crate) fn with_context(mut command: Command, matches: &ArgMatches) -> anyhow::Result<Command> {
    // A command such as `user` declares the options for all its subcommands.
    let takes_context = command
        .get_arguments()
        .any(|one| one.get_long() == Some("context") && one.is_global_set());
    if let Some((name, inner)) = matches.subcommand().filter(|_| !takes_context) {
        let subcommand = command.find_subcommand_mut(name).expect("it was parsed");
        *subcommand = with_context(std::mem::take(subcommand), inner)?;
        return Ok(command);
    }
    let sources = sources(&command, matches);
    let Some(source) = sources.get("context") else {
        return Ok(command);
    };
    // `--context prod` must not reach another broker because of a forgotten variable.
    let is_explicit = *source == Some(ValueSource::CommandLine);
    // A command that ignores REPLICAMQ_CONTEXT ignores the default context too.
    let must_be_named = |one: &Arg| one.get_id() == "context" && one.get_env().is_none();
    if !is_explicit && command.get_arguments().any(must_be_named) {
        return Ok(command);
    }
    let ignores_variable = |flag: &str| is_explicit && ADDRESSES.contains(&flag);
    let is_given = |flag: &&str| match sources.get(*flag) {
        Some(Some(ValueSource::CommandLine)) => true,
        Some(Some(ValueSource::EnvVariable)) => !ignores_variable(flag),
        _ => false,
    };
    let uses_zookeeper = sources.contains_key("zk-address");
    let has_variable =
        uses_zookeeper && ZK_VARIABLES.iter().any(|it| std::env::var_os(it).is_some());
    let has_address = ADDRESSES.iter().any(is_given) || has_variable && !is_explicit;
    let found = selected(matches, is_explicit);
    let found = if has_address && !is_explicit {
        // The saved credentials are not meant for another address.
        found
            .ok()
            .flatten()
            .filter(|(options, _)| names_own_node(options, matches, is_given))
    } else {
        found?
    };
    let Some((mut options, name)) = found else {
        return Ok(command);
    };
    options.retain(|flag, _| sources.contains_key(flag));
    if !has_address && !ADDRESSES.iter().any(|flag| options.contains_key(*flag)) {
        let needed = needed_addresses(&sources);
        ensure!(
            uses_zookeeper && !is_explicit,
            "the context {name} has no address for this command: save it with {needed}"
        );
        return Ok(command);
    }
    for one in SAVED
        .iter()
        .filter(|one| one.replaced_by.iter().any(is_given))
    {
        options.remove(one.flag);
    }
    Ok(command.mut_args(|mut argument| {
        if argument.get_long().is_some_and(ignores_variable) {
            argument = argument.env(None);
        }
        match saved_name(&argument).and_then(|flag| options.remove(flag)) {
            // clap takes only static defaults.
            Some(value) => argument.default_value(&*value.leak()),
            None => argument,
        }
    }))
}
