//! The specification's requirements on a server, frame by frame, in the notation of [`crate::amqp::rig`].

mod connection;
mod links;
mod transfers;

use replicamq_core::Limits;

use crate::amqp::rig::{HEADER, Rig, notation};
use crate::amqp::types::Reader;
use crate::session::SessionConfig;

const SENDER: &str = r#"attach["out" 0 false _ _ source[] target["q"] _ _ 0]"#;
const RECEIVER: &str = r#"attach["in" 1 true _ _ source["q"] target[]]"#;

fn rig() -> Rig {
    Rig::new(SessionConfig::default(), Limits::default())
}

impl Rig {
    /// Opens the connection and a session on channel 0, and then sends `frames`.
    fn begun(mut self, frames: &[&str]) -> Self {
        self.send(HEADER);
        self.expect(
            "open[\"c\" _ 512]\nbegin[_ 0 1000 1000]",
            &["open[*", "begin[0 *"],
        );
        self.say(&frames.join("\n"));
        self
    }

    /// In a pattern, `*` stands for any text.
    #[track_caller]
    fn expect(&mut self, frames: &str, patterns: &[&str]) {
        check(&self.say(frames), patterns);
    }

    /// Sends messages on handle 0, pre-settled.
    fn fill(&mut self, bodies: &[&str]) {
        for (id, body) in bodies.iter().enumerate() {
            self.say(&format!(
                "transfer[0 {id} #0 0 true] header[true] value\"{body}\""
            ));
        }
    }

    /// The bodies of the single-frame deliveries since the last call, each followed by its delivery count.
    fn bodies(&mut self) -> Vec<String> {
        let shown = |payload: bytes::Bytes| {
            let mut reader = Reader::new(&payload);
            let sections = std::iter::from_fn(|| reader.value().ok());
            let sections: Vec<String> = sections.map(notation::show).collect();
            let header = sections.first().unwrap().trim_end_matches(']');
            let count = header.split(' ').nth(4).unwrap_or("0");
            format!(
                "{}{count}",
                sections.last().unwrap().split('"').nth(1).unwrap()
            )
        };
        self.payloads.drain(..).map(shown).collect()
    }
}

#[track_caller]
fn check(frames: &[String], patterns: &[&str]) {
    let fits = |(frame, pattern): (&String, &&str)| {
        let mut pieces = pattern.split('*');
        let rest = frame.strip_prefix(pieces.next().unwrap());
        let rest = pieces.fold(rest, |rest, piece| Some(rest?.split_once(piece)?.1));
        rest.is_some_and(|rest| {
            rest.is_empty()
                || pattern.contains('*') && frame.ends_with(pattern.rsplit('*').next().unwrap())
        })
    };
    let is_match = frames.len() == patterns.len() && frames.iter().zip(patterns).all(fits);
    assert!(is_match, "got {frames:#?}\nexpected {patterns:#?}");
}
