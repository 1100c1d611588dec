//! Nodes anywhere, which the operator's own commands signal and start.

use std::process::ExitStatus;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, ensure};
use replicamq_config::{AdminUrl, MemberRole};
use replicamq_proto::admin::v1::MemberStatus;
use tokio::process::Command;
use tokio::time::timeout;

use super::{DrillNode, Fault, KillMasterArgs, output_if};
use crate::status::{Access, membership};

const NODE: &str = "{node}";
const HOST: &str = "{host}";
const SIGNAL: &str = "{signal}";

/// A command that runs inside the node's container dies with it, and then has this exit code.
const KILLED: i32 = 128 + 9;

/// A command line with placeholders.
#[derive(Debug, Clone)]
pub(in crate::drill) struct Template(Vec<String>);

impl FromStr for Template {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let words = shlex::split(text).ok_or("a quotation mark is not closed")?;
        let template = Self(words);
        if !template.has(NODE) && !template.has(HOST) {
            return Err("the command must contain {node} or {host}");
        }
        Ok(template)
    }
}

impl Template {
    fn has(&self, placeholder: &str) -> bool {
        self.0.iter().any(|word| word.contains(placeholder))
    }

    fn words(&self, node: &str, host: &str, signal: &str) -> Vec<String> {
        let fill = |word: &String| {
            word.replace(NODE, node)
                .replace(HOST, host)
                .replace(SIGNAL, signal)
        };
        self.0.iter().map(fill).collect()
    }
}

/// ssh passes its arguments to the remote shell, and any program takes a leading hyphen for an option.
fn is_plain_word(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-:".contains(c);
    !text.is_empty() && !text.starts_with('-') && text.chars().all(is_plain)
}

struct Member {
    node: DrillNode,
    host: String,
}

pub(in crate::drill) struct Commands {
    members: Vec<Member>,
    signal: Template,
    start: Template,
    signal_timeout: Duration,
    start_timeout: Duration,
}

impl Commands {
    /// Learns the members from the status of `--node`, and changes nothing.
    pub(super) async fn new(args: &KillMasterArgs) -> anyhow::Result<Self> {
        let templates = args.signal_command.clone().zip(args.start_command.clone());
        let (signal, start) =
            templates.context("--target command needs --signal-command and --start-command")?;
        ensure!(
            args.signal != Fault::Stop || signal.has(SIGNAL),
            "--signal stop needs {SIGNAL} in --signal-command, so that the node can be resumed"
        );
        let entry = args.admin.entry().await?;
        let status = membership(&entry).await?;
        ensure!(
            status.members.len() >= 2,
            "{} reports no other running node: a failover drill needs at least two",
            status.node
        );
        let mut members = Vec::new();
        for member in &status.members {
            members.push(Member::new(member, &entry, args).await?);
        }
        Ok(Self {
            members,
            signal,
            start,
            signal_timeout: args.timeout.0,
            start_timeout: args.catch_up_timeout.0,
        })
    }

    pub(super) fn description(&self) -> String {
        let members = self.members.iter();
        let names: Vec<_> = members
            .map(|it| format!("{} on {}", it.node.name, it.host))
            .collect();
        format!("the cluster of {}", names.join(", "))
    }

    pub(super) fn nodes(&self) -> Vec<DrillNode> {
        self.members.iter().map(|it| it.node.clone()).collect()
    }

    /// Every member is running, so this only proves that the drill could restart it.
    pub(super) async fn start_all(&self) -> anyhow::Result<()> {
        for member in &self.members {
            let tried = self.start(&member.node.name).await;
            tried.context("--start-command does not work, so no node was stopped")?;
        }
        Ok(())
    }

    pub(super) async fn fault(&self, node: &str, fault: Fault) -> anyhow::Result<()> {
        self.signal(node, fault.signal_name()).await
    }

    pub(super) async fn heal(&self, node: &str, fault: Fault) -> anyhow::Result<()> {
        match fault {
            Fault::Kill | Fault::Terminate => self.start(node).await,
            Fault::Stop => self.signal(node, "CONT").await,
        }
    }

    async fn signal(&self, node: &str, signal: &str) -> anyhow::Result<()> {
        let words = self.words(&self.signal, node, signal)?;
        run(&words, self.signal_timeout, |it| {
            it.success() || it.code() == Some(KILLED)
        })
        .await
    }

    async fn start(&self, node: &str) -> anyhow::Result<()> {
        run(
            &self.words(&self.start, node, "")?,
            self.start_timeout,
            ExitStatus::success,
        )
        .await
    }

    fn words(&self, template: &Template, node: &str, signal: &str) -> anyhow::Result<Vec<String>> {
        let member = self.members.iter().find(|it| it.node.name == node);
        let member = member.with_context(|| format!("{node} is not a member"))?;
        Ok(template.words(node, &member.host, signal))
    }
}

impl Member {
    async fn new(
        member: &MemberStatus,
        entry: &Access,
        args: &KillMasterArgs,
    ) -> anyhow::Result<Self> {
        let name = &member.node;
        ensure!(
            MemberRole::parse(&member.role) != MemberRole::Absent,
            "{name} is absent: start it before the drill"
        );
        let url = member.admin_address.parse::<AdminUrl>().ok();
        let url =
            url.with_context(|| format!("{name} advertises no admin port: set its key `admin`"))?;
        let host = url.address.host.clone();
        ensure!(
            is_plain_word(name) && is_plain_word(&host),
            "the node {name:?} on the host {host:?} cannot be named safely in a command: use only letters, digits, dots, hyphens and underscores"
        );
        let admin = if args.load_balancer {
            entry.clone()
        } else {
            let admin = args.admin.access(&url)?;
            membership(&admin).await.with_context(|| {
                format!("cannot query {name} at its own address: if it is down, start it before the drill; if only a load balancer is reachable from here, pass --load-balancer")
            })?;
            admin
        };
        let node = DrillNode {
            name: name.clone(),
            admin,
            stomp: None,
        };
        Ok(Self { node, host })
    }
}

async fn run(
    words: &[String],
    limit: Duration,
    is_success: fn(&ExitStatus) -> bool,
) -> anyhow::Result<()> {
    let (program, arguments) = words.split_first().context("the command is empty")?;
    let mut command = Command::new(program);
    command.args(arguments);
    let done = timeout(limit, output_if(command, is_success)).await;
    let hint = || {
        format!(
            "{words:?} did not end within {} s: it must not prompt for input",
            limit.as_secs()
        )
    };
    done.ok().with_context(hint)?.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_filled_within_words() {
        let template: Template = "ssh {host} 'sudo kill' -s {signal} unit@{node} $HOME"
            .parse()
            .unwrap();
        let words = template.words("b-1", "mq1", "KILL");
        assert_eq!(
            words,
            ["ssh", "mq1", "sudo kill", "-s", "KILL", "unit@b-1", "$HOME"]
        );
    }

    #[test]
    fn a_template_must_be_complete_and_name_a_node() {
        for text in ["", "reboot", "ssh '{host}"] {
            assert!(text.parse::<Template>().is_err(), "{text}");
        }
    }

    #[test]
    fn names_that_a_shell_or_a_program_would_interpret_are_refused() {
        for name in [
            "",
            "-oProxyCommand=x",
            "a b",
            "a;b",
            "$(a)",
            "a`b`",
            "{host}",
            "a\nb",
        ] {
            assert!(!is_plain_word(name), "{name}");
        }
        assert!(
            ["broker-1", "mq_1.example.com", "2001:db8::1"]
                .into_iter()
                .all(is_plain_word)
        );
    }
}
