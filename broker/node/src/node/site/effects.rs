//! Steps the site's state machine, and carries out its effects on the log, the store and the broker.

use replicamq_core::LoadRequest;
use replicamq_quorum::{Effect as QuorumEffect, NodeId};
use replicamq_site::Effect as Output;

use super::SITE_READER;
use crate::event::{Effect, Now, SiteEffect};
use crate::node::Node;
use crate::node::handover::{DRAIN_MS, Purpose};

impl Node {
    /// Returns when the site has no input left.
    pub(in crate::node) fn drive_site(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let is_paired = self.site().is_some();
        while let Some(term) = &mut self.site.term {
            if !is_paired && term.inputs.is_empty() && term.outputs.is_empty() {
                return;
            }
            for output in std::mem::take(&mut term.outputs) {
                self.carry_out(output, now, effects);
            }
            self.propose_for_site(now, effects);
            let (Some(input), Some(term)) = (self.next_site_input(), &mut self.site.term) else {
                return;
            };
            term.site.step(input, now.into(), &mut term.outputs);
        }
    }

    fn carry_out(&mut self, output: Output, now: Now, effects: &mut Vec<Effect>) {
        let Some(term) = &mut self.site.term else {
            return;
        };
        match output {
            Output::Propose(batch) => {
                term.proposals.push_back(batch);
                self.propose_for_site(now, effects);
            }
            Output::Load(request) => self.load_for_site(request, effects),
            Output::ReadLog { after, bytes_max } => {
                term.log_reads += 1;
                effects.push(Effect::Quorum(QuorumEffect::ReadLog {
                    to: NodeId::new(SITE_READER),
                    after,
                    bytes_max,
                }));
            }
            Output::Open { epoch } => {
                term.broker_epoch = epoch;
                term.definitions.invalidate();
                let epoch = term.epoch;
                self.close_broker(effects);
                self.boots += 1;
                self.begin_recount(epoch, now, effects);
            }
            Output::Drain => self.begin_handover(Purpose::Switchover, DRAIN_MS, now, effects),
            Output::Close => self.close_broker(effects),
            Output::Send(message) => effects.push(Effect::Site(SiteEffect::Send(message.into()))),
            Output::DropLink => effects.push(Effect::Site(SiteEffect::DropLink)),
            Output::Answer { id, result } => effects.push(Effect::Site(SiteEffect::Answer {
                token: id,
                outcome: result,
            })),
            Output::Note { is_warning, text } => {
                effects.push(Effect::Site(SiteEffect::Note { is_warning, text }));
            }
            Output::Unreadable { reason } => effects.push(Effect::Unreadable { reason }),
        }
    }

    fn propose_for_site(&mut self, now: Now, effects: &mut Vec<Effect>) {
        while !self.quorum.is_leaving()
            && let Some(term) = &mut self.site.term
            && let Some(batch) = term.proposals.pop_front()
        {
            let sequence = self.quorum.propose(batch, &mut self.quorum_effects);
            term.proposed = sequence.expect("a site runs only while its node is master");
            self.quorum_moved(now, effects);
            self.pass_on(effects);
        }
    }

    pub(super) fn load_for_site(&mut self, request: LoadRequest, effects: &mut Vec<Effect>) {
        if let Some(number) = self.site.term.as_ref().map(|term| term.number) {
            self.flush(effects);
            effects.push(self.load_for(number, request));
        }
    }
}
