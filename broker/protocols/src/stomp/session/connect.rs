//! CONNECT, STOMP and CONNECTED: which version, who beats when.

use bytes::BytesMut;
use replicamq_core::{ClientKind, Command, Difference, Peer};

use super::owed::Answer;
use super::{Fault, Phase, Session, invalid};
use crate::session::{Denied, Login, Outputs, Pulse};
use crate::stomp::write::Writer;
use crate::stomp::{Frame, HeartBeat, Verb, Version};

/// ActiveMQ accepts the client's intervals. This floor only bounds the cost of the timers.
const ANY_HEART_BEAT: HeartBeat = HeartBeat {
    send_ms: 100,
    receive_ms: 100,
};

impl Session {
    /// Any host will do: there are no virtual hosts to choose from.
    pub(super) fn connect(
        &mut self,
        frame: &Frame,
        now_ms: u64,
        commands: &mut Vec<Command>,
    ) -> Result<(), Fault> {
        let accept = frame.header("accept-version");
        let Some(version) = Version::negotiate(accept) else {
            return Err(Fault::NoCommonVersion {
                accept: accept.unwrap_or_default().to_owned(),
            });
        };
        self.version = version;
        self.decoder.set_version(version);
        self.decoder.set_compatibility(self.config.compatibility);
        self.client_beats = match frame.header("heart-beat") {
            Some(value) if version > Version::V1_0 => HeartBeat::parse(value).ok_or_else(|| {
                let expected = "two numbers of milliseconds such as 10000,10000";
                invalid(frame.verb, "heart-beat", value, expected)
            })?,
            Some(_) => HeartBeat::default(),
            None => self.config.stomp.default_heart_beat,
        };
        self.pulse = Pulse::new(HeartBeat::default(), now_ms);
        let client_id = frame.header("client-id").filter(|id| !id.is_empty());
        self.has_client_id = client_id.is_some();
        if self.selects(Difference::StompSessionId) {
            // Connection numbers start again in each process, so the id includes the time.
            let broker_id = &self.config.openwire.broker_id;
            let generated = || format!("{broker_id}:{}:{}", self.opened_ms, self.id);
            self.id = client_id.map_or_else(generated, str::to_owned);
        }
        let request_id = frame.header("request-id").or(frame.header("receipt"));
        commands.push(Command::Connect {
            client_id: client_id.map(str::to_owned),
            name: None,
            peer: Peer::of(frame.header("login")).with_kind(ClientKind::Stomp),
            receipt: self
                .owed
                .push(Answer::Connected(request_id.map(str::to_owned))),
        });
        self.login = Some(Login::new(frame.header("login"), frame.header("passcode")));
        self.phase = Phase::Connecting;
        Ok(())
    }

    /// Who wants to connect, told once.
    pub fn login(&mut self) -> Option<Login> {
        self.login.take()
    }

    /// It does not connect, and hears why.
    pub fn deny(&mut self, denied: Denied, out: &mut Outputs) {
        out.commands.clear();
        self.fail(denied.into(), None, &mut out.write);
    }

    /// The core has accepted the connection.
    pub(super) fn connected(
        &mut self,
        request_id: Option<&str>,
        now_ms: u64,
        write: &mut BytesMut,
    ) {
        let offer = if !self.config.monitors_inactivity {
            HeartBeat::default()
        } else if self.selects(Difference::StompClientHeartbeat) {
            ANY_HEART_BEAT
        } else {
            self.config.stomp.heart_beat
        };
        let agreed = offer.agree(self.client_beats);
        let mut writer = Writer::begin(Verb::Connected, self.version, write);
        writer
            .header("version", self.version.as_str())
            .header("server", &self.config.server)
            .header("session", &self.id)
            .optional("response-id", request_id)
            .optional("receipt-id", request_id);
        if self.version > Version::V1_0 {
            // Some clients take this for what was agreed, and do not compare it with their own offer.
            let beats = format!("{},{}", agreed.send_ms, agreed.receive_ms);
            writer.header("heart-beat", &beats);
        }
        writer.end();
        self.pulse =
            Pulse::new(agreed, now_ms).with_grace(self.config.stomp.heart_beat_grace_percent);
        if self.selects(Difference::StompBrokerHeartbeat) {
            self.beat_delay_ms = agreed.send_ms - self.pulse.beat_interval_ms().unwrap_or(0);
        }
        self.decoder
            .allow_bodies(self.config.stomp.limits.body_bytes_max);
        self.phase = Phase::Connected;
    }
}
