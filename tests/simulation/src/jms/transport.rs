//! One socket of a Java client, with the broker's production session at its other end.

use bytes::{Buf, BufMut, BytesMut};
use replicamq_protocols::openwire::{Decoder, Encoder, Structure, Terms, VERSION, WireFormatInfo};
use replicamq_quorum::Epoch;

use super::consumer::Release;
use crate::bridges::endpoint::{Ending, Endpoint, Host};
use crate::clients::is_open;
use crate::world::World;

/// Without heartbeats. The application breaks the connection of a node that it cannot reach.
const OFFER: Terms = Terms {
    version: VERSION,
    tight: true,
    stack_traces: false,
    cache: None,
    frame_bytes_max: 1 << 20,
    silence_ms: 0,
    silence_after_ms: 0,
};

#[derive(Debug)]
pub(super) struct Transport {
    /// The epoch of the master that accepted the connection.
    pub(super) epoch: Epoch,
    endpoint: Endpoint,
    encoder: Encoder,
    decoder: Decoder,
    input: BytesMut,
    is_negotiated: bool,
}

impl Transport {
    /// Connects to any node with an open port, which may be a master that has been replaced.
    pub(super) fn connect(world: &mut World, release: Release) -> Option<Self> {
        let mut nodes: Vec<usize> = (0..world.nodes.len()).collect();
        world.random.shuffle(&mut nodes);
        let accepts = |&node: &usize| is_open(&world.nodes[node]) && world.is_reachable(node);
        let node = nodes.into_iter().find(accepts)?;
        let mut transport = Self {
            epoch: world.nodes[node].process_mut().serves?,
            endpoint: Endpoint::open(world, Host { group: 0, node }, None, 0),
            encoder: Encoder::default(),
            decoder: Decoder::default(),
            input: BytesMut::new(),
            is_negotiated: false,
        };
        transport.send(world, &greeting(release).into());
        Some(transport)
    }

    pub(super) fn is_negotiated(&self) -> bool {
        self.is_negotiated
    }

    pub(super) fn send(&mut self, world: &mut World, command: &Structure) {
        let mut frame = BytesMut::new();
        let encoded = self.encoder.encode(command, &mut frame);
        encoded.expect("a consumer's commands are short");
        let at_us = world.now_us + world.plan.clients.wire.draw(&mut world.random);
        self.endpoint.socket.send(at_us, frame.freeze());
    }

    /// Runs the broker's session, and returns what it wrote during the previous call. Commands and
    /// deliveries thus cross on the wire, and a broken connection loses some of both.
    pub(super) fn poll(&mut self, world: &mut World) -> Result<Vec<Structure>, Ending> {
        if !world.is_reachable(self.endpoint.node) {
            return Err(Ending::HungUp);
        }
        let mut frames = Vec::new();
        while let Some(frame) = self.decoder.decode(&mut self.input).expect("a valid frame") {
            if let Structure::WireFormatInfo(info) = &frame {
                let terms = OFFER.agree(Terms::of(info).expect("a valid greeting"));
                self.encoder.agree(&terms);
                self.decoder.agree(&terms);
                self.is_negotiated = true;
            }
            frames.push(frame);
        }
        let mut written = Vec::new();
        self.endpoint.turn(world, true, &mut written)?;
        self.input.extend(written);
        Ok(frames)
    }

    pub(super) fn close(self, world: &mut World) {
        self.endpoint.close(world);
    }
}

/// The broker adapts to the client that the greeting names.
fn greeting(release: Release) -> WireFormatInfo {
    const STRING: u8 = 9;
    let version = match release {
        Release::Javax => "5.17.2",
        Release::Jakarta => "6.3.3",
    };
    let mut info = OFFER.info();
    let mut terms = info.marshalled_properties.expect("an offer has terms");
    let mut properties = BytesMut::new();
    properties.put_u32(terms.try_get_u32().expect("the terms have a count") + 2);
    properties.put(terms);
    for (name, value) in [("ProviderName", "ActiveMQ"), ("ProviderVersion", version)] {
        properties.put_uint(name.len() as u64, 2);
        properties.put_slice(name.as_bytes());
        properties.put_u8(STRING);
        properties.put_uint(value.len() as u64, 2);
        properties.put_slice(value.as_bytes());
    }
    info.marshalled_properties = Some(properties.freeze());
    info
}
