//! Database URLs.

use std::path::Path;

use crate::{DatabaseTlsMode, Secret, SqlUrl};

/// A URL is refused with a remedy, or its normal form names the same database and hides the password.
pub fn sql_url(data: &[u8]) {
    let Ok(url) = String::from_utf8_lossy(data).parse::<SqlUrl>();
    for ca in [None, Some(Path::new("/ca.pem"))] {
        let mut database = match url.database(ca) {
            Ok(database) => database,
            Err(error) => {
                assert!(!error.problem.is_empty() && !error.hint.is_empty());
                continue;
            }
        };
        assert!(!database.name.is_empty() && !database.servers.is_empty());
        let verifies = [DatabaseTlsMode::VerifyCa, DatabaseTlsMode::VerifyFull];
        assert!(database.tls.ca.is_none() || verifies.contains(&database.tls.mode));
        assert!(ca.is_none() || database.tls.ca.as_deref() == ca);

        let normal = SqlUrl::of(&database);
        assert_eq!(normal.database(ca).as_ref(), Ok(&database));
        let Ok(shown) = normal.to_string().parse::<SqlUrl>();
        database.password = database.password.and("***".parse::<Secret>().ok());
        assert_eq!(shown.database(ca), Ok(database));
    }
}

#[test]
fn the_corpus_of_database_urls_passes() {
    replicamq_fuzzing::replay("sql_url", sql_url);
}
