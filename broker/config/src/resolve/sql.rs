//! Resolves the `sql_` keys.

use super::Resolver;
use crate::keys::Keys;
use crate::refusal::Refusal;
use crate::value::{Bytes, Interval, Share};
use crate::{Database, Sql, SqlUrl, StoreKind};

const JOURNAL_INTERVAL: Interval = Interval::from_ms(5_000);
const JOURNAL_INTERVAL_MIN: Interval = Interval::from_ms(10);
const JOURNAL_INTERVAL_MAX: Interval = Interval::from_ms(3_600_000);

/// The first `sql_` key that is set.
pub(super) fn first_key(keys: &Keys) -> Option<&'static str> {
    let all = [
        ("sql_url", keys.sql_url.is_some()),
        ("sql_user", keys.sql_user.is_some()),
        ("sql_password", keys.sql_password.is_some()),
        ("sql_password_file", keys.sql_password_file.is_some()),
        ("sql_table_prefix", keys.sql_table_prefix.is_some()),
        ("sql_create_tables", keys.sql_create_tables.is_some()),
        ("sql_tls_ca", keys.sql_tls_ca.is_some()),
        ("sql_journal", keys.sql_journal.is_some()),
        ("sql_journal_interval", keys.sql_journal_interval.is_some()),
    ];
    all.into_iter()
        .find_map(|(key, is_set)| is_set.then_some(key))
}

impl Resolver {
    /// Must run after paths are expanded, and before the limits get their defaults.
    pub(super) fn sql(&mut self, store: StoreKind) -> Result<Option<Sql>, Refusal> {
        if store != StoreKind::Sql {
            return Ok(None);
        }
        self.database_limits()?;
        let prefix = self.keys.sql_table_prefix.clone().unwrap_or_default();
        Ok(Some(Sql {
            database: self.database()?,
            table_prefix: prefix.as_str().to_owned(),
            creates_tables: *self.keys.sql_create_tables.get_or_insert(true),
            journal_interval: self.journal_interval()?.map(|interval| interval.0),
        }))
    }

    fn database(&mut self) -> Result<Database, Refusal> {
        let Some(url) = &self.keys.sql_url else {
            let problem = "store = \"sql\" requires sql_url, which is not set";
            return Err(self
                .refuse("store", problem.to_owned())
                .cure("set sql_url, such as \"postgres://db.example.com/activemq\""));
        };
        let ca = self.keys.sql_tls_ca.as_deref();
        let mut database = url.database(ca).map_err(|error| {
            self.refuse("sql_url", format!("invalid sql_url: {}", error.problem))
                .cure(error.hint)
        })?;
        self.keys.sql_url = Some(SqlUrl::of(&database));
        let user = self.keys.sql_user.as_deref().map(str::trim);
        if user.is_some_and(|user| user.is_empty() || user.contains(char::is_control)) {
            let problem = "sql_user is empty or contains a control character";
            return Err(self
                .refuse("sql_user", problem.to_owned())
                .cure("set a user name, or remove the key"));
        }
        database.user = self.agreed("sql_user", user.map(str::to_owned), database.user)?;
        let password = self.secret("sql_password", "sql_password_file")?;
        let key = match self.keys.sql_password {
            Some(_) => "sql_password",
            None => "sql_password_file",
        };
        database.password = self.agreed(key, password, database.password)?;
        Ok(database)
    }

    /// A credential from its own key or from the URL. If both have it, they must agree.
    fn agreed<T: PartialEq>(
        &self,
        key: &str,
        own: Option<T>,
        in_url: Option<T>,
    ) -> Result<Option<T>, Refusal> {
        if own.is_some() && in_url.is_some() && own != in_url {
            return Err(self
                .refuse(key, format!("{key} differs from the value in sql_url"))
                .cure("remove one of them"));
        }
        Ok(own.or(in_url))
    }

    fn journal_interval(&mut self) -> Result<Option<Interval>, Refusal> {
        let key = "sql_journal_interval";
        if !*self.keys.sql_journal.get_or_insert(false) {
            if self.keys.sql_journal_interval.is_none() {
                return Ok(None);
            }
            return Err(self
                .refuse(key, format!("{key} applies only with sql_journal = true"))
                .cure(&format!("set sql_journal = true, or remove {key}")));
        }
        self.within(
            (key, |keys| &mut keys.sql_journal_interval),
            JOURNAL_INTERVAL,
            JOURNAL_INTERVAL_MIN..=JOURNAL_INTERVAL_MAX,
        )
        .map(Some)
    }

    /// The broker cannot know a database's capacity, so there is no limit by default.
    fn database_limits(&mut self) -> Result<(), Refusal> {
        let no_limit = Share::Bytes(Bytes(0));
        let store = *self.keys.store_bytes_max.get_or_insert(no_limit);
        let temp = *self.keys.temp_bytes_max.get_or_insert(no_limit);
        for (key, share) in [("store_bytes_max", store), ("temp_bytes_max", temp)] {
            if matches!(share, Share::Percent(_)) {
                let problem =
                    format!("{key} = {share} is a percentage, but a database has no known size");
                return Err(self
                    .refuse(key, problem)
                    .cure("use a size such as \"50GiB\", or 0 for no limit"));
            }
        }
        Ok(())
    }
}
