//! The limits and the expiry of clients, with connections to an embedded broker.

use replicamq::Broker;

use super::*;

fn identity(user: &str, api: Api, number: usize) -> Identity {
    let key = Key {
        user: user.to_owned(),
        api,
        cookie: None,
        client_id: number.to_string(),
    };
    Identity {
        key,
        new_cookie: None,
    }
}

struct Fixture {
    clients: Clients,
    connection: Connection,
    principal: Arc<Principal>,
    _broker: Broker,
}

impl Fixture {
    async fn new() -> Self {
        let broker = Broker::builder().memory().start().await.unwrap();
        Self {
            clients: Clients::default(),
            connection: broker.connect().await.unwrap(),
            principal: Arc::new(Principal::user("shop", ["orders"])),
            _broker: broker,
        }
    }

    fn add(&self, identity: &Identity) -> Result<Arc<Client>, HttpError> {
        let client = Client::new(self.connection.clone());
        self.clients.insert(identity, &self.principal, client)
    }

    fn has(&self, identity: &Identity) -> bool {
        self.clients.entries().contains_key(&identity.key)
    }
}

#[tokio::test]
async fn idle_clients_expire_and_busy_ones_stay() {
    let fixture = Fixture::new().await;
    let all = [(Api::Rest, 1), (Api::Ajax, 1), (Api::Ajax, 2)]
        .map(|(api, number)| identity("shop", api, number));
    fixture.add(&all[0]).unwrap();
    fixture.add(&all[1]).unwrap();
    let _busy = fixture.add(&all[2]).unwrap();
    let after = |minutes| {
        fixture
            .clients
            .expire(Instant::now() + Duration::from_mins(minutes));
        all.each_ref().map(|one| fixture.has(one))
    };
    assert_eq!(after(1), [true, true, true]);
    assert_eq!(after(3), [true, false, true]);
    assert_eq!(after(31), [false, false, true]);
}

#[tokio::test]
async fn a_client_ends_when_its_users_groups_change() {
    let fixture = Fixture::new().await;
    let one = identity("shop", Api::Rest, 1);
    fixture.add(&one).unwrap();
    assert!(
        fixture
            .clients
            .resume(&one.key, &fixture.principal)
            .is_some()
    );
    let demoted = Principal::user("shop", ["guests"]);
    assert!(fixture.clients.resume(&one.key, &demoted).is_none());
    assert!(!fixture.has(&one));
}

#[tokio::test]
async fn one_user_cannot_take_every_slot() {
    let fixture = Fixture::new().await;
    let admitted = |user| {
        (0..1_000_000)
            .take_while(|number| fixture.add(&identity(user, Api::Rest, *number)).is_ok())
            .count()
    };
    assert_eq!(admitted("first"), CLIENTS_OF_USER_MAX);
    assert_eq!(admitted("second"), CLIENTS_MAX - CLIENTS_OF_USER_MAX);
    assert_eq!(admitted("third"), 0);
}

#[tokio::test]
async fn clients_that_ignore_their_cookie_replace_each_other() {
    let fixture = Fixture::new().await;
    let lasting = identity("shop", Api::Rest, 0);
    fixture.add(&lasting).unwrap();
    for number in 1..=2 * UNCLAIMED_MAX {
        let mut one = identity("shop", Api::Rest, number);
        one.new_cookie = Some(HeaderValue::from_static("cookie"));
        fixture.add(&one).unwrap();
    }
    assert!(fixture.has(&lasting));
    assert_eq!(fixture.clients.entries().len(), UNCLAIMED_MAX + 1);
}
