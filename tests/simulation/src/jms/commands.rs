//! The OpenWire commands of a connection with one session and one consumer.

use replicamq_protocols::openwire::{
    BaseCommand, ConnectionInfo, ConsumerId, ConsumerInfo, Destination, DestinationType,
    LocalTransactionId, MessageAck, RemoveInfo, SessionInfo, Structure, TransactionId,
    TransactionInfo,
};

use crate::checkers::ledger::Feed;

/// As `lastDeliveredSequenceId`, this leaves open what the application has received.
const UNKNOWN_DELIVERY: i64 = -2;

#[derive(Debug, Clone, Copy)]
pub(super) enum Operation {
    Begin = 0,
    Commit = 2,
    Rollback = 4,
}

#[derive(Debug)]
pub(super) struct Commands {
    pub(super) outbox: Vec<Structure>,
    pub(super) consumer: ConsumerId,
    destination: Destination,
    prefetch: i32,
    /// The command that began the open transaction.
    begun: Option<TransactionInfo>,
    last_command: i32,
}

impl Commands {
    pub(super) fn new(name: &str, feed: Feed, prefetch: i32) -> Self {
        let kind = match feed {
            Feed::Durable(_) => DestinationType::Topic,
            Feed::Queue(_) | Feed::Letters => DestinationType::Queue,
        };
        let address = feed.address();
        let (_, physical_name) = address.rsplit_once('/').expect("an address has a prefix");
        Self {
            outbox: Vec::new(),
            consumer: format!("ID:{name}:1:1").as_str().into(),
            destination: Destination {
                kind,
                physical_name: physical_name.into(),
            },
            prefetch,
            begun: None,
            last_command: 0,
        }
    }

    fn base(&mut self, response_required: bool) -> BaseCommand {
        self.last_command += 1;
        BaseCommand {
            command_id: self.last_command,
            response_required,
        }
    }

    /// Restores the client's state on a new socket. Returns the id of the subscription's request.
    pub(super) fn restore(&mut self) -> i32 {
        let connection = ConnectionInfo {
            failover_reconnect: self.last_command > 0,
            base: self.base(true),
            connection_id: Some(self.consumer.session().connection()),
            client_id: Some(self.consumer.connection_id.to_string()),
            fault_tolerant: true,
            ..ConnectionInfo::default()
        };
        let session = SessionInfo {
            base: self.base(false),
            session_id: Some(self.consumer.session()),
        };
        self.outbox = vec![connection.into(), session.into()];
        let request = self.subscribe();
        self.outbox.extend(self.begun.clone().map(Structure::from));
        request
    }

    fn subscribe(&mut self) -> i32 {
        let is_durable = self.destination.kind == DestinationType::Topic;
        let info = ConsumerInfo {
            base: self.base(true),
            consumer_id: Some(self.consumer.clone()),
            destination: Some(self.destination.clone()),
            prefetch_size: self.prefetch,
            subscription_name: is_durable.then(|| "d".to_owned()),
            ..ConsumerInfo::default()
        };
        self.outbox.push(info.into());
        self.last_command
    }

    pub(super) fn replace_consumer(&mut self) {
        let info = RemoveInfo {
            base: self.base(false),
            object_id: Some(self.consumer.clone().into()),
            last_delivered_sequence_id: UNKNOWN_DELIVERY,
        };
        self.outbox.push(info.into());
        self.consumer.value += 1;
        self.subscribe();
    }

    pub(super) fn acknowledge(&mut self, ack: MessageAck, is_transacted: bool) {
        let ack = MessageAck {
            transaction_id: is_transacted.then(|| self.begin()).flatten(),
            base: self.base(false),
            consumer_id: Some(self.consumer.clone()),
            destination: Some(self.destination.clone()),
            ..ack
        };
        self.outbox.push(ack.into());
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        self.begun.is_some()
    }

    /// Begins a transaction unless one is open, and returns its id.
    pub(super) fn begin(&mut self) -> Option<TransactionId> {
        if self.begun.is_none() {
            let connection_id = Some(self.consumer.session().connection());
            let info = TransactionInfo {
                base: self.base(false),
                transaction_id: Some(TransactionId::Local(LocalTransactionId {
                    value: self.last_command.into(),
                    connection_id: connection_id.clone(),
                })),
                connection_id,
                operation: Operation::Begin as i8,
            };
            self.outbox.push(info.clone().into());
            self.begun = Some(info);
        }
        self.begun.as_ref()?.transaction_id.clone()
    }

    /// Ends the open transaction, and returns the id of the request.
    pub(super) fn end(&mut self, operation: Operation) -> i32 {
        let info = TransactionInfo {
            base: self.base(true),
            operation: operation as i8,
            ..self.begun.take().expect("a transaction is open")
        };
        self.outbox.push(info.into());
        self.last_command
    }
}
