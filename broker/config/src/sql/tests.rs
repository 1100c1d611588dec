//! Database URLs as the drivers' manuals and ActiveMQ's examples write them.

use std::path::Path;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::DatabaseTlsMode::{Disable, Prefer, Require, VerifyCa, VerifyFull};
use super::*;

fn url(text: &str) -> SqlUrl {
    text.parse().unwrap()
}

fn database(text: &str) -> Database {
    let database = url(text).database(None);
    database.unwrap_or_else(|error| panic!("{text}: {error:?}"))
}

#[test]
fn every_form_has_a_normal_form() {
    #[rustfmt::skip]
    let cases = [
        ("jdbc:mysql://localhost/activemq?relaxAutoCommit=true", "mysql://localhost:3306/activemq"),
        ("jdbc:mysql://db:3307/mq?useUnicode=true&amp;user=mq&", "mysql://mq@db:3307/mq"),
        (" JDBC:MySQL://db/Mq\n", "mysql://db:3306/Mq"),
        ("jdbc:mariadb:sequential://a,b:3307/mq", "mysql://a:3306,b:3307/mq"),
        ("jdbc:mysql:replication://a:1, b:2/mq", "mysql://a:1,b:2/mq"),
        ("mariadb://root@/mq?socket=/run/m.sock", "mysql://root@localhost:3306/mq?socket=/run/m.sock"),
        ("jdbc:postgresql:mq", "postgres://localhost:5432/mq"),
        ("jdbc:postgresql://[::1],[fe80::2]:6432/mq?targetServerType=primary", "postgres://[::1]:5432,[fe80::2]:6432/mq"),
        ("jdbc:postgresql://db/mq?currentSchema=a,b", "postgres://db:5432/mq?currentSchema=a%2Cb"),
        ("postgres://db/mq?options=-c%20search_path%3Da%20-c%20geqo%3Doff", "postgres://db:5432/mq?currentSchema=a"),
        ("postgresql:///mq?host=/run/pg&port=5433", "postgres://localhost:5433/mq?socket=/run/pg"),
        ("postgresql://%2Frun%2Fpg:5433/mq", "postgres://localhost:5433/mq?socket=/run/pg"),
        ("postgresql://?host=a,::1&port=1,2&dbname=mq", "postgres://a:1,[::1]:2/mq"),
        ("postgres://mq:secret@db/my%20mq", "postgres://mq:***@db:5432/my%20mq"),
        ("postgres://db/mq?sslcert=/c&sslkey=/k", "postgres://db:5432/mq?sslcert=/c&sslkey=/k"),
    ];
    for (text, normal) in cases {
        assert_eq!(url(text).to_string(), normal, "{text}");
    }
}

#[test]
fn a_password_is_decoded_as_its_driver_does() {
    for (text, password) in [
        ("postgres://mq:p%40ss+%2F@db/mq", "p@ss+/"),
        ("postgres://mq:p@s:s#@db/mq", "p@s:s#"),
        ("postgres://db/mq?password=a+b@c/d", "a+b@c/d"),
        ("jdbc:mariadb://db/mq?password=a+b%", "a+b%"),
        ("jdbc:mysql://db/mq?password=a+b%2B=;ssl=@", "a b+=;ssl=@"),
    ] {
        assert_eq!(database(text).password.unwrap().reveal(), password);
    }
}

#[test]
fn tls_options_select_a_mode() {
    #[rustfmt::skip]
    let cases = [
        ("postgres", "", Require),
        ("postgres", "sslmode=allow", Prefer),
        ("postgres", "sslmode=disable&sslrootcert=/ca", Disable),
        ("postgres", "sslmode=require&channel_binding=prefer", Require),
        ("postgres", "sslmode=require&sslrootcert=/ca", VerifyCa),
        ("postgres", "sslrootcert=system", VerifyFull),
        ("postgres", "ssl=true", Require),
        ("jdbc:postgresql", "ssl=true", VerifyFull),
        ("jdbc:postgresql", "ssl", VerifyFull),
        ("jdbc:postgresql", "ssl=false", Require),
        ("jdbc:postgresql", "ssl=true&sslmode=require", Require),
        ("jdbc:postgresql", "ssl=true&sslfactory=org.postgresql.ssl.NonValidatingFactory", Require),
        ("mysql", "ssl-mode=VERIFY_IDENTITY", VerifyFull),
        ("jdbc:mysql", "sslMode=VERIFY_CA&enabledTLSProtocols=TLSv1.2", VerifyCa),
        ("jdbc:mysql", "useSSL=false&allowPublicKeyRetrieval=true&verifyServerCertificate=false", Disable),
        ("jdbc:mysql", "useSSL=true", Require),
        ("jdbc:mysql", "a=b&amp;requireSSL=true", Require),
        ("jdbc:mysql", "useSSL=true&verifyServerCertificate=true", VerifyCa),
        ("jdbc:mariadb", "useSsl=true", VerifyFull),
        ("jdbc:mariadb", "useSSL=true&trustServerCertificate=true", Require),
        ("jdbc:mariadb", "useSSL=true&disableSslHostnameVerification=true", VerifyCa),
        ("jdbc:mariadb", "sslMode=trust", Require),
        ("jdbc:mariadb", "serverSslCert=/ca.pem", VerifyFull),
    ];
    for (scheme, options, mode) in cases {
        let text = format!("{scheme}://db/mq?{options}");
        assert_eq!(database(&text).tls.mode, mode, "{text}");
    }
}

#[test]
fn only_a_server_on_this_machine_may_decline_tls_by_default() {
    for (text, mode) in [
        ("postgres://localhost/mq", Prefer),
        ("mysql://127.0.0.1,[::1]/mq", Prefer),
        ("jdbc:postgresql:mq", Prefer),
        ("postgres:///mq?host=/run/postgresql", Prefer),
        ("mysql://db/mq?socket=/run/mysqld.sock", Prefer),
        ("postgres://192.0.2.1/mq", Require),
        ("postgres://localhost,db/mq", Require),
        ("postgres://localhost/mq?host=db", Require),
        ("jdbc:mysql://db/mq", Require),
        ("mysql://db/mq?sslMode=PREFERRED", Prefer),
    ] {
        let parsed = database(text);
        assert_eq!(parsed.tls.mode, mode, "{text}");
        assert_eq!(SqlUrl::of(&parsed).database(None), Ok(parsed), "{text}");
    }
}

#[test]
fn a_configured_ca_is_always_used() {
    let ca = Path::new("/own.pem");
    let tls = |options: &str| {
        let database = url(&format!("postgres://db/mq?{options}")).database(Some(ca));
        database.map(|database| (database.tls.mode, database.tls.ca.unwrap()))
    };
    assert_eq!(tls("sslrootcert=/other"), Ok((VerifyFull, ca.into())));
    assert_eq!(tls("sslmode=require"), Ok((VerifyCa, ca.into())));
    assert!(tls("sslmode=disable").is_err() && tls("sslmode=prefer").is_err());
}

#[test]
fn a_refusal_names_the_cause_but_not_the_password() {
    #[rustfmt::skip]
    let cases = [
        ("jdbc:oracle:thin:mq/hunter2@localhost:1521:AMQDB", "Oracle is not supported"),
        ("jdbc:sqlserver://db;password=hunter2", "SQL Server is not supported"),
        ("jdbc:derby:data", "Derby is not supported"),
        ("jdbc:h2:mem:mq", "H2 is not supported"),
        ("host=db password=hunter2", "must start with"),
        ("mysql:mq", "`//` is missing"),
        ("mysql://mq:hunter2@db", "names no database"),
        ("mysql://mq:hunter2?@db/mq", "`@` and then `/`"),
        ("mysql://mq:1/hunter2@db/mq", "database name contains"),
        ("mysql://mq:hunter2/mq", "host or port"),
        ("mysql://a,,b/mq", "host or port"),
        ("mysql://db:0/mq", "host or port"),
        ("mysql://db/mq;password=hunter2", "put `?`"),
        ("mysql://db/mq?user=mq;password=hunter2", "put `&`"),
        ("mysql://db/mq?a=b?useSSL=true", "put `&`"),
        ("mysql://db/mq?password=hunter2%00", "control character"),
        ("mysql://db/mq?useSSL=maybe", "true or false"),
        ("mysql://db/mq?useSSL=false&requireSSL=true", "both disabled and required"),
        ("mysql://db/mq?requireSSL", "needs a value"),
        ("mysql://db/mq?sslMode=strict", "mode is unknown"),
        ("mysql://db/mq?trustCertificateKeyStorePassword=hunter2", "Java key stores"),
        ("mysql://db/mq?enabledTLSProtocols=TLSv1.3", "`enabledTLSProtocols` is not supported"),
        ("mysql://localhost/mq?allowPublicKeyRetrieval=false", "sslMode=REQUIRED"),
        ("mysql://db/mq?serverSslCert=classpath:ca.pem", "PEM file"),
        ("postgres://db/mq?sslcert=/c.pem&sslkey=/k.p12", "PEM file"),
        ("postgres://db/mq?sslcert=/c.pem", "only one of"),
        ("postgres://db/mq?sslpassword=hunter2", "`sslpassword` is not supported"),
        ("postgres://db/mq?channel_binding=require", "`channel_binding` is not supported"),
        ("postgres://db/mq?sslfactory=com.example.Pinned", "Java class"),
        ("postgres://a,b,c/mq?port=1,2", "hosts and ports differ"),
    ];
    for (text, expected) in cases {
        let error = url(text).database(None).expect_err(text);
        let shown = format!("{}; {} {:?}", error.problem, error.hint, url(text));
        assert!(shown.contains(expected), "{text}: {shown}");
        assert!(!shown.contains("hunter2"), "{text}: {shown}");
    }
}

#[test]
fn random_urls_read_back_from_their_normal_form() {
    #[rustfmt::skip]
    const PIECES: [&str; 30] = [
        "a", "db", "é", "1", ":", "@", "/", "?", "&", "&amp;", "=", ",", ";", "+", " ", "%", "%2F", "%40", "%3B", "[::1]",
        "&host=", "&port=", "&user=", "&password=", "&socket=", "&schema=", "&sslrootcert=", "&sslmode=require", "&ssl",
        "&sslcert=c&sslkey=",
    ];
    let schemes = ["postgres://", "jdbc:postgresql:", "jdbc:mariadb://"];
    let mut random = StdRng::seed_from_u64(1);
    let mut accepted = 0;
    for _ in 0..20_000 {
        let mut text = (*schemes.choose(&mut random).unwrap()).to_owned();
        for separator in ["/mq", "?", ""] {
            for _ in 0..random.random_range(0..4) {
                text.push_str(PIECES.choose(&mut random).unwrap());
            }
            text.push_str(separator);
        }
        accepted += usize::from(url(&text).database(None).is_ok());
        crate::fuzz::sql_url(text.as_bytes());
    }
    assert!(accepted > 500, "{accepted}");
}

#[test]
fn an_unescaped_password_is_read_exactly_or_refused_and_never_shown() {
    let mut random = StdRng::seed_from_u64(2);
    let pieces = [
        "1", "x", ":", "@", "/", "?", "#", "&", "=", ";", ",", "[", " ",
    ];
    for _ in 0..20_000 {
        let mut noise = || -> String {
            let count = random.random_range(0..4);
            (0..count)
                .map(|_| *pieces.choose(&mut random).unwrap())
                .collect()
        };
        let password = format!("{}hunter2{}", noise(), noise());
        let url = url(&format!("postgres://mq:{password}@db/mq"));
        let result = url.database(None);
        assert!(
            !format!("{url} {result:?}").contains("hunter2"),
            "{password}"
        );
        if let Ok(database) = result {
            assert_eq!(database.password, password.parse().ok(), "{password}");
        }
    }
}
