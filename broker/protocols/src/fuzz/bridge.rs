//! Whatever a remote broker says on a bridge, the session and the core go on or close the connection,
//! and everything that they write is OpenWire.

use std::sync::Arc;

use bytes::BytesMut;
use replicamq_core::{Boot, Broker, ConnectionId, Identity, Limits};
use replicamq_fuzzing::Input;

use crate::openwire::{
    BrokerId, BrokerInfo, ConnectionInfo, ConsumerId, ConsumerInfo, Decoder, Destination,
    DestinationInfo, DestinationType, Encoder, ExceptionResponse, Message, MessageDispatch,
    RemoveInfo, RemoveSubscriptionInfo, Response, Session, Structure, Terms, VERSION,
};
use crate::session::{Flow, Outputs, SessionConfig};

const EVENTS_MAX: usize = 200;

/// The accepting end of a bridge with its broker, and the remote end's codec.
struct Talk {
    broker: Broker,
    session: Session,
    encoder: Encoder,
    decoder: Decoder,
    input: BytesMut,
    out: Outputs,
    sequence: u64,
}

/// The input is the connector's properties, then a choice of command and its fields for each event.
pub fn bridge(data: &[u8]) {
    let mut input = Input::new(data);
    let identity = Identity {
        name: "own".to_owned(),
        seed: 1,
        connectors: Vec::new(),
    };
    let boot = Boot::new(Limits {
        identity: Some(identity),
        ..Limits::default()
    });
    let mut talk = Talk {
        broker: boot.finish(1).expect("an empty store is intact"),
        session: Session::new(Arc::new(SessionConfig::default()), 0),
        encoder: Encoder::default(),
        decoder: Decoder::default(),
        input: BytesMut::new(),
        out: Outputs::default(),
        sequence: 0,
    };
    talk.open(&mut input);
    for _ in 0..EVENTS_MAX {
        if input.is_empty() || talk.session.is_closing() {
            return;
        }
        talk.say(&command(&mut input));
    }
}

impl Talk {
    fn open(&mut self, input: &mut Input<'_>) {
        let terms = Terms {
            version: VERSION,
            tight: false,
            stack_traces: false,
            cache: None,
            frame_bytes_max: 1 << 20,
            silence_ms: 0,
            silence_after_ms: 0,
        };
        self.say(&terms.info().into());
        self.encoder.agree(&terms);
        self.decoder.agree(&terms);
        self.say(&Structure::from(BrokerInfo {
            broker_id: Some(BrokerId {
                value: "remote".into(),
            }),
            network_connection: true,
            duplex_connection: true,
            network_properties: Some(String::from_utf8_lossy(input.many_bytes()).into_owned()),
            ..BrokerInfo::default()
        }));
        self.say(&ConnectionInfo::default().into());
    }

    /// Sends a command, and runs the session and the broker until both are idle.
    fn say(&mut self, command: &Structure) {
        if self.encoder.encode(command, &mut self.input).is_err() {
            return;
        }
        loop {
            let flow = self.session.receive(&mut self.input, 0, &mut self.out);
            let mut effects = Vec::new();
            for command in self.out.commands.drain(..) {
                self.broker.step(ConnectionId(1), command, 1, &mut effects);
            }
            if self.broker.take_batch().is_some() {
                self.sequence += 1;
                self.broker.sealed(self.sequence);
                self.broker.committed(self.sequence, 1, &mut effects);
            }
            for effect in &effects {
                self.session.effect(effect, 0, &mut self.out.write);
            }
            if effects.is_empty() && flow != Flow::Full {
                break;
            }
        }
        let mut next = || self.decoder.decode(&mut self.out.write);
        while next().expect("what is written is OpenWire").is_some() {}
    }
}

fn command(input: &mut Input<'_>) -> Structure {
    let kinds = [
        DestinationType::Queue,
        DestinationType::Topic,
        DestinationType::TempQueue,
    ];
    let choice = input.below(9);
    let destination = Some(Destination {
        kind: input.pick(&kinds),
        physical_name: input.text().as_str().into(),
    });
    let id = input.pick(&["a", "b"]);
    let subject = match choice {
        0 => Structure::from(ConsumerInfo {
            consumer_id: Some(id.into()),
            destination,
            subscription_name: input.bool().then(|| id.to_owned()),
            selector: input.bool().then(|| input.text()),
            ..ConsumerInfo::default()
        }),
        1 => Structure::from(RemoveInfo {
            object_id: Some(ConsumerId::from(id).into()),
            ..RemoveInfo::default()
        }),
        2 => Structure::from(RemoveSubscriptionInfo {
            subscription_name: Some(id.to_owned()),
            ..RemoveSubscriptionInfo::default()
        }),
        3 => Structure::from(DestinationInfo {
            destination,
            operation_type: input.pick(&[0, 1]),
            ..DestinationInfo::default()
        }),
        _ => return other_command(choice, destination, input),
    };
    Structure::from(MessageDispatch {
        message: Some(Message {
            data_structure: Some(Box::new(subject)),
            ..Message::default()
        }),
        ..MessageDispatch::default()
    })
}

fn other_command(
    choice: usize,
    destination: Option<Destination>,
    input: &mut Input<'_>,
) -> Structure {
    let correlation_id = input.byte().into();
    match choice {
        4 => ConsumerInfo::default().into(),
        5 => Structure::from(Response {
            correlation_id,
            ..Response::default()
        }),
        6 => Structure::from(ExceptionResponse {
            correlation_id,
            ..ExceptionResponse::default()
        }),
        _ => Structure::from(Message {
            reply_to: destination.clone().filter(|_| input.bool()),
            destination,
            persistent: input.bool(),
            arrival: input.number().cast_signed(),
            broker_in_time: input.number().cast_signed(),
            broker_out_time: input.number().cast_signed(),
            ..Message::default()
        }),
    }
}
