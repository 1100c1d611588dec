//! Commands as tests read them: a line each, in which what is as usual is left out.

use std::collections::BTreeSet;
use std::fmt::{Display, Write};

use replicamq_core::{
    Absent, Acknowledge, Command, Credit, Cron, Disposition, Receipt, Repeat, Schedule, Seen, Send,
    Subscribe, Xa, XaStep,
};
use replicamq_proto::store::v1::Header;

pub(crate) fn show(command: &Command) -> String {
    match command {
        Command::Connect {
            client_id,
            name,
            peer,
            receipt,
        } => {
            assert_eq!(
                name.is_none(),
                peer.kind == replicamq_core::ClientKind::Stomp
            );
            let (name, client) = (
                field("name", name.as_ref()),
                field("client", client_id.as_ref()),
            );
            format!("connect{name}{client}{}", owed(Some(*receipt)))
        }
        Command::Lost => "lost".to_owned(),
        Command::Disconnect => "disconnect".to_owned(),
        Command::Send(send) => show_send(send),
        Command::Subscribe(subscribe) => show_subscribe(subscribe),
        Command::Unsubscribe {
            subscription,
            seen,
            receipt,
        } => {
            let seen = show_seen(*seen);
            format!("unsubscribe {}{seen}{}", subscription.0, owed(*receipt))
        }
        Command::Credit {
            subscription,
            credit,
            drained,
        } => {
            let credit = show_credit(*credit);
            format!("credit {} {credit}{}", subscription.0, owed(*drained))
        }
        Command::DeleteDurable { name, receipt } => {
            format!("delete-durable {name}{}", owed(*receipt))
        }
        Command::Acknowledge(acknowledge) => show_acknowledge(acknowledge),
        Command::Written { subscription, last } => {
            format!("written {}-{}", subscription.0, last.0)
        }
        Command::Begin { .. }
        | Command::Commit { .. }
        | Command::Abort { .. }
        | Command::Spoil { .. } => show_transaction(command),
        Command::Body(step) => format!("{step:?}"),
        Command::Xa(xa) => show_xa(xa),
        Command::SetPrincipal(principal) => format!("{principal:?}"),
        Command::Bridge(command) => format!("{command:?}"),
        Command::Durable(request) => format!("{request:?}"),
        Command::Mqtt(request) => format!("{request:?}"),
        Command::Withdraw { receipts } => show_withdraw(receipts),
        Command::Recover { receipt } => format!("recover{}", owed(Some(*receipt))),
        Command::Create { address, receipt } => format!("create {address}{}", owed(*receipt)),
        Command::Delete { address, receipt } => format!("delete {address}{}", owed(*receipt)),
        Command::Produce {
            producer,
            destination,
            receipt,
        } => {
            let to = field("to", destination.as_ref());
            format!("produce {producer}{to}{}", owed(*receipt))
        }
        Command::Finish { producer, receipt } => format!("finish {producer}{}", owed(*receipt)),
        Command::Flush { receipt } => format!("flush{}", owed(Some(*receipt))),
    }
}

fn show_withdraw(receipts: &BTreeSet<Receipt>) -> String {
    let numbers: Vec<u64> = receipts.iter().map(|receipt| receipt.0).collect();
    format!("withdraw {numbers:?}")
}

fn show_seen(seen: Option<Seen>) -> String {
    match seen {
        None => String::new(),
        Some(Seen::Nothing) => " seen=nothing".to_owned(),
        Some(Seen::UpTo(last)) => format!(" seen={}", last.0),
        Some(Seen::UpToOfSeveral(last)) => format!(" seen=perhaps {}", last.0),
    }
}

fn show_transaction(command: &Command) -> String {
    let (step, transaction, receipt) = match command {
        Command::Begin {
            transaction,
            receipt,
        } => ("begin", transaction, receipt),
        Command::Commit {
            transaction,
            receipt,
        } => ("commit", transaction, receipt),
        Command::Abort {
            transaction,
            receipt,
        } => ("abort", transaction, receipt),
        Command::Spoil {
            transaction,
            reason,
            receipt,
        } => return format!("spoil {} {reason:?}{}", transaction.0, owed(*receipt)),
        _ => unreachable!("it is about no transaction"),
    };
    format!("{step} {}{}", transaction.0, owed(*receipt))
}

fn show_send(send: &Send) -> String {
    let message = &send.message;
    let mut text = format!("send {}", message.destination);
    if !message.id.is_empty() {
        write!(text, " id={}", message.id).unwrap();
    }
    if replicamq_core::MessageView::new(message).is_declared_persistent() {
        text.push_str(" persistent");
    }
    if message.priority != 4 {
        write!(text, " priority={}", message.priority).unwrap();
    }
    if message.expires_ms != 0 {
        write!(text, " expires={}", message.expires_ms).unwrap();
    }
    for Header { name, value } in &message.headers {
        write!(text, " [{name}:{value}]").unwrap();
    }
    text.push_str(&field("key", send.duplicate_key.as_ref()));
    text.push_str(&field("transaction", send.transaction.map(|each| each.0)));
    text.push_str(&owed(send.receipt));
    let schedule = send.schedule.as_ref().map(show_schedule);
    text.push_str(&schedule.unwrap_or_default());
    write!(text, " {:?}", message.body).unwrap();
    text
}

fn show_schedule(schedule: &Schedule) -> String {
    let number = |name, number: u64| field(name, Some(number).filter(|number| *number > 0));
    let repeat = Some(schedule.repeat).filter(|repeat| *repeat != Repeat::default());
    format!(
        " scheduled{}{}{}{}{}",
        number("at", schedule.not_before_ms),
        number("delay", schedule.delay_ms),
        number("period", schedule.period_ms),
        field("repeat", repeat.map(|repeat| format!("{repeat:?}"))),
        field("cron", schedule.cron.as_ref().map(Cron::as_str)),
    )
}

fn show_subscribe(subscribe: &Subscribe) -> String {
    let flag = |name: &str, is_set: bool| field(name, is_set.then_some("true"));
    let wishes = [
        field("name", subscribe.name.as_ref()),
        flag("browse", subscribe.browse),
        field("durable", subscribe.durable.as_ref()),
        field("shared", subscribe.shared.as_ref()),
        flag("no-local", subscribe.no_local),
        flag("retroactive", subscribe.retroactive),
        field("pending", subscribe.pending_max),
        flag("exclusive", subscribe.exclusive),
        field("priority", Some(subscribe.priority).filter(|one| *one != 0)),
        field("selector", subscribe.selector.as_ref()),
        flag("keeps-aborted", subscribe.keeps_aborted),
    ];
    format!(
        "subscribe {} {} {:?} credit={}{}{}",
        subscribe.subscription.0,
        subscribe.destination,
        subscribe.mode,
        subscribe.credit,
        wishes.concat().replace("=true", ""),
        owed(subscribe.receipt),
    )
}

fn show_credit(credit: Credit) -> String {
    match credit {
        Credit::Outstanding(most) => most.to_string(),
        Credit::Total(total) => format!("{total} in all"),
        Credit::Ahead(last, most) => format!("{most} after {}", last.0),
        Credit::Deliveries(left) => format!("+{left}"),
    }
}

fn show_acknowledge(acknowledge: &Acknowledge) -> String {
    let word = match acknowledge.disposition {
        Disposition::Accepted => "accept",
        Disposition::Rejected | Disposition::RejectedUntil(_) => "reject",
        Disposition::Poisoned => "poison",
        Disposition::Released | Disposition::ReleasedUntil(_) => "release",
        Disposition::Expired => "expire",
    };
    let covered = match &acknowledge.absent {
        Absent::Refused | Absent::Settled | Absent::Jms(_) => format!(
            "{}{}",
            acknowledge.delivery.0,
            field("from", acknowledge.first.map(|first| first.0)),
        ),
        Absent::Recovered(first, last) => format!("{last}{}", field("from", first.as_ref())),
    };
    let retry_ms = match acknowledge.disposition {
        Disposition::RejectedUntil(time) | Disposition::ReleasedUntil(time) => {
            Some(time.delay_ms(0))
        }
        _ => None,
    };
    format!(
        "{word} {}-{covered}{}{}{}{}",
        acknowledge.subscription.0,
        field("retry", retry_ms),
        field("cause", acknowledge.cause.as_ref()),
        field("transaction", acknowledge.transaction.map(|each| each.0)),
        owed(acknowledge.receipt),
    )
}

fn show_xa(xa: &Xa) -> String {
    let step = match xa.step {
        XaStep::Start(transaction) => format!("start {}", transaction.0),
        XaStep::Restart(transaction) => format!("restart {}", transaction.0),
        XaStep::End(transaction) => format!("end {}", transaction.0),
        XaStep::Prepare => "prepare".to_owned(),
        XaStep::Commit { one_phase: true } => "commit in one phase".to_owned(),
        XaStep::Commit { one_phase: false } => "commit".to_owned(),
        XaStep::Rollback => "roll back".to_owned(),
        XaStep::Forget => "forget".to_owned(),
    };
    format!("{step} {}{}", xa.xid, owed(Some(xa.receipt)))
}

fn field(name: &str, value: Option<impl Display>) -> String {
    value.map_or_else(String::new, |value| format!(" {name}={value}"))
}

fn owed(receipt: Option<Receipt>) -> String {
    field("owed", receipt.map(|each| each.0))
}
