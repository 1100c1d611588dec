//! Scenarios for the roles of two sites, and their helpers.

mod mistakes;
mod recovery;
mod rejoin;
mod startup;
mod switchover;

use crate::fuzz::pair::Pair;
use crate::{Event, Local, Outcome, Refusal, Request, Role, Site, Status};

const EAST: usize = 0;
const WEST: usize = 1;
const SWITCHOVER: Request = Request::Switchover { generation: None };

impl Pair {
    fn site(&self, at: usize) -> &Site {
        self.hosts[at].site.as_ref().unwrap()
    }

    fn status(&self, at: usize) -> Status {
        self.site(at).status(self.now())
    }

    fn roles(&self) -> [Role; 2] {
        [EAST, WEST].map(|at| self.site(at).role())
    }

    fn change_local(&mut self, at: usize, change: impl FnOnce(&mut Local)) {
        change(&mut self.hosts[at].local);
        self.step(at, Event::Local(self.hosts[at].local.clone()));
        self.run(1_000);
    }

    #[track_caller]
    fn run_until(&mut self, condition: impl Fn(&Self) -> bool) {
        for _ in 0..10_000 {
            if condition(self) {
                return;
            }
            self.advance();
        }
        panic!("the condition was never met");
    }

    #[track_caller]
    fn ask(&mut self, at: usize, request: Request) -> Result<Outcome, Refusal> {
        let id = self.request(at, request);
        self.run_until(|pair| pair.answers.contains_key(&id));
        self.run(1_000);
        self.answers[&id].clone()
    }

    #[track_caller]
    fn expect_done(&mut self, at: usize, request: Request) {
        assert_eq!(self.ask(at, request), Ok(Outcome::Done));
    }

    #[track_caller]
    fn expect_refusal(&mut self, at: usize, request: Request, text: &str) {
        let refusal = self.ask(at, request).unwrap_err();
        assert!(refusal.reason.contains(text), "{refusal}");
    }

    #[track_caller]
    fn expect_problem(&self, at: usize, text: &str) {
        let problem = self.status(at).problem.unwrap();
        assert!(problem.contains(text), "{problem}");
    }

    /// A switchover whose link failed as soon as the sites had these roles.
    fn interrupted_at(roles: [Role; 2]) -> Self {
        let mut pair = Self::attached();
        pair.produce(EAST);
        pair.request(EAST, SWITCHOVER);
        pair.run_until(|pair| pair.roles() == roles);
        pair.set_link(false);
        pair
    }
}
