//! Persistence adapters, data sources and system usage.

use std::fs;
use std::path::Path;

use super::convert;
use crate::activemq::{Conversion, convert_broker};
use crate::value::Bytes;
use crate::{Dialect, Share, StoreKind, SyncMode};

fn with_adapter(adapter: &str, beans: &str) -> Conversion {
    convert(&format!(
        "<broker brokerName='b' dataDirectory='${{activemq.data}}'><persistenceAdapter>{adapter}</persistenceAdapter>
           <transportConnectors><transportConnector uri='tcp://0.0.0.0:61617'/></transportConnectors></broker>{beans}"
    ))
}

fn with_data_source(class: &str, properties: &str) -> Conversion {
    with_adapter(
        "<jdbcPersistenceAdapter dataSource='#ds'/>",
        &format!("<bean id='ds' class='{class}' {properties}/>"),
    )
}

#[test]
fn file_stores_become_a_shared_subdirectory() {
    for (adapter, directory) in [
        ("", "/mq/data/b/KahaDB"),
        ("<kahaDB/>", "/mq/data/b/KahaDB"),
        (
            "<kahaDB directory='./a' journalMaxFileLength='32mb'><locker><shared-file-locker/></locker></kahaDB>",
            "/mq/a",
        ),
        ("<levelDB directory='file:/a'/>", "/a"),
        (
            "<amqPersistenceAdapter directory='' maxFileLength=''/>",
            "/mq/data/b",
        ),
        (
            "<mKahaDB directory='/a'><filteredPersistenceAdapters/></mKahaDB>",
            "/a",
        ),
    ] {
        let config = with_adapter(adapter, "").config();
        assert_eq!(
            (config.store, config.directory),
            (StoreKind::Shared, Path::new(directory).join("replicamq"))
        );
    }
    assert_eq!(
        convert("<broker/>").config().directory,
        Path::new("/mq/activemq-data/localhost/KahaDB/replicamq")
    );
    for adapter in [
        "<bean class='com.example.Store'/>",
        "<kahaDB/><levelDB/>",
        "<kahaDB><locker><lease-database-locker/></locker></kahaDB>",
        "<kahaDB><locker><bean class='com.example.ZkLocker'/></locker></kahaDB>",
    ] {
        assert_eq!(with_adapter(adapter, "").obstacles(), 1, "{adapter}");
    }
}

#[test]
fn settings_that_clients_can_notice_are_not_called_tuning() {
    for (adapter, text) in [
        ("<kahaDB useLock='false'/>", "waits as a standby"),
        (
            "<kahaDB><locker><shared-file-locker failIfLocked='true'/></locker></kahaDB>",
            "waits as a standby",
        ),
        ("<kahaDB maxFailoverProducersToTrack='0'/>", "stored once"),
        (
            "<kahaDB purgeRecoveredXATransactionStrategy='COMMIT'/>",
            "survive a restart",
        ),
        (
            "<mKahaDB><filteredPersistenceAdapters><filteredKahaDB><usage/></filteredKahaDB></filteredPersistenceAdapters></mKahaDB>",
            "share one directory",
        ),
    ] {
        let conversion = with_adapter(adapter, "");
        conversion.assert_reports(text);
        assert_eq!(conversion.obstacles(), 0, "{adapter}");
    }
}

#[test]
fn activemqs_data_files_cause_a_warning() {
    for file in [
        "store/db.data",
        "store/queue#3a#2f#2fa/db.data",
        "store/dirty.index",
        "activemq-data/localhost/scheduler/scheduleDB.data",
    ] {
        let directory = tempfile::tempdir().unwrap();
        let report = || {
            convert_broker(
                "<persistenceAdapter><kahaDB directory='store'/></persistenceAdapter>",
                directory.path(),
            )
            .report()
        };
        let path = directory.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        assert!(!report().contains("data files"), "{file}");
        fs::write(path, "").unwrap();
        assert!(
            report().contains("contains ActiveMQ's data files"),
            "{file}"
        );
    }
}

#[test]
fn replicated_leveldb_becomes_a_cluster() {
    let conversion = with_adapter(
        "<replicatedLevelDB directory='/a' replicas='5' bind='tcp://0.0.0.0:7' zkAddress='z1,z2:1' zkPassword='hunter2' zkPath='/p'
           zkSessionTmeout='3000' hostname='h' weight='2' sync='quorum_mem' securityToken='hunter2' logSize='1' container='c'/>",
        "",
    );
    let config = conversion.config();
    let cluster = config.cluster.unwrap();
    assert_eq!(
        (&*config.node, config.directory.to_str()),
        ("h-61617", Some("/a/replicamq"))
    );
    assert_eq!(
        (
            cluster.replicas,
            cluster.weight,
            &*cluster.zk_path,
            cluster.zk_servers.len()
        ),
        (5, 2, "/p", 2)
    );
    assert_eq!(cluster.replication.advertised.authority(), "h:7");
    assert_eq!(
        (
            cluster.zk_session_timeout.as_secs(),
            config.sync.to_string()
        ),
        (3, "quorum_mem".into())
    );
    assert_eq!(
        [cluster.zk_password, config.security_token].map(|it| it.unwrap().reveal().len()),
        [7, 7]
    );
    assert!(!conversion.report().contains("hunter2"));

    let defaults = with_adapter("<replicatedLevelDB zkPassword=''/>", "").config();
    assert_eq!(
        (defaults.sync, &*defaults.node),
        (SyncMode::QUORUM_DISK, "machine-61617")
    );
    assert_eq!(defaults.cluster.unwrap().zk_path, "/default");
    assert_eq!(
        with_adapter("<replicatedLevelDB zkAdress='z'/>", "").obstacles(),
        1
    );
}

#[test]
fn data_sources_of_pools_and_drivers_give_the_database() {
    let login = "p:user='u' p:password='hunter2'";
    let pool = "p:url='jdbc:mysql://h/d?relaxAutoCommit=true' p:username='u' p:password='hunter2' p:maxActive='9'";
    let hikari = "<bean id='ds' class='com.zaxxer.hikari.HikariDataSource'><constructor-arg ref='c'/></bean>
        <bean id='c' class='com.zaxxer.hikari.HikariConfig' p:dataSourceClassName='org.postgresql.ds.PGSimpleDataSource'>
          <property name='dataSourceProperties'><props><prop key='serverName'>h</prop><prop key='databaseName'>d</prop>
            <prop key='user'>u</prop><prop key='password'>hunter2</prop></props></property></bean>";
    for (conversion, dialect) in [
        (
            with_data_source("org.apache.commons.dbcp2.BasicDataSource", pool),
            Dialect::MySql,
        ),
        (
            with_data_source(
                "com.mchange.v2.c3p0.ComboPooledDataSource",
                &format!("p:jdbcUrl='jdbc:postgresql://h/d' {login}"),
            ),
            Dialect::Postgres,
        ),
        (
            with_data_source(
                "org.postgresql.ds.PGPoolingDataSource",
                &format!("p:serverName='h' p:databaseName='d' p:portNumber='0' {login}"),
            ),
            Dialect::Postgres,
        ),
        (
            with_adapter("<jdbcPersistenceAdapter dataSource='#ds'/>", hikari),
            Dialect::Postgres,
        ),
    ] {
        let sql = conversion.config().sql.unwrap();
        let database = sql.database;
        assert_eq!(
            (
                database.dialect,
                &*database.servers[0].host,
                &*database.name
            ),
            (dialect, "h", "d")
        );
        assert_eq!(
            (
                database.user.as_deref(),
                database.password.unwrap().reveal()
            ),
            (Some("u"), "hunter2")
        );
        assert_eq!((&*sql.table_prefix, sql.journal_interval), ("RMQ_", None));
        assert!(!conversion.report().contains("hunter2"));
    }
}

#[test]
fn the_security_options_of_a_data_source_are_kept_or_stop_the_broker() {
    let with = |properties| {
        with_data_source(
            "a.DataSource",
            &format!("p:url='jdbc:postgresql://h/d' {properties}"),
        )
    };
    assert_eq!(
        with("p:sslMode='require'").value("sql_url"),
        "jdbc:postgresql://h/d?sslMode=require"
    );
    assert_eq!(
        with("p:connectionProperties='a=1; ssl=true'").value("sql_url"),
        "jdbc:postgresql://h/d?a=1&ssl=true"
    );
    assert_eq!(
        with("").value("sql_url"),
        "jdbc:postgresql://h/d?sslmode=prefer"
    );
    assert_eq!(with("p:sslfactory='com.example.Factory'").obstacles(), 1);
}

#[test]
fn other_databases_are_reported() {
    let oracle = with_data_source(
        "a.BasicDataSource",
        "p:url='jdbc:oracle:thin:scott/hunter2@h:1521:d'",
    );
    oracle.assert_reports("Oracle is not supported");
    assert!(oracle.obstacles() == 1 && !oracle.toml().contains("hunter2"));
    let derby = with_data_source(
        "org.apache.derby.jdbc.EmbeddedDataSource",
        "p:databaseName='d'",
    );
    assert_eq!(derby.config().store, StoreKind::Shared);
    derby.assert_reports("Derby is Java code");
    with_adapter("<jdbcPersistenceAdapter dataSource='#other'/>", "")
        .assert_reports("no bean has this id (stops serve)");
}

#[test]
fn jdbc_settings_and_the_journal_are_translated() {
    let source = "<bean id='ds' class='a.DataSource' p:url='jdbc:mysql://h/d'/>";
    let config = with_adapter(
        "<jdbcPersistenceAdapter dataSource='#ds' createTablesOnStartup='false'><statements><statements tablePrefix='EAST_'/></statements>
           <locker><lease-database-locker lockAcquireSleepInterval='10000'/></locker></jdbcPersistenceAdapter>",
        source,
    )
    .config();
    let sql = config.sql.unwrap();
    assert_eq!(
        (
            &*sql.table_prefix,
            sql.creates_tables,
            config.intervals.lease.as_secs()
        ),
        ("RMQ_EAST_", false, 10)
    );
    let factory = |attributes| {
        let adapter = format!(
            "<journalPersistenceAdapterFactory dataSource='#ds' dataDirectory='/j' {attributes}/>"
        );
        convert(&format!(
            "<broker><persistenceFactory>{adapter}</persistenceFactory></broker>{source}"
        ))
        .config()
    };
    let journaled = factory("journalLogFiles='4'");
    assert!(journaled.uses_directory() && journaled.directory == Path::new("/j/replicamq"));
    assert!(!factory("useJournal='false'").uses_directory());
}

#[test]
fn system_usage_limits_the_chosen_store() {
    let limits = |attributes: &str, memory: &str| {
        let limits = convert(&format!(
            "<broker {attributes}><persistenceAdapter><kahaDB/></persistenceAdapter><systemUsage><systemUsage>
               <memoryUsage><memoryUsage {memory}/></memoryUsage><storeUsage><storeUsage limit='2 gb'/></storeUsage>
               <tempUsage><tempUsage percentLimit='5'/></tempUsage></systemUsage></systemUsage></broker>"
        ))
        .config()
        .limits;
        (
            limits.memory_bytes_max,
            limits.store_bytes_max,
            limits.temp_bytes_max,
        )
    };
    let mebibytes = |count: u64| Share::Bytes(Bytes(count << 20));
    assert_eq!(
        limits("", "percentOfJvmHeap='50'"),
        (mebibytes(512), mebibytes(2048), Share::Percent(5))
    );
    assert_eq!(limits("", "limit='1 mb'").0, mebibytes(16));
    assert_eq!(
        limits("persistent='false'", "limit='64mb'").1,
        mebibytes(64)
    );
}

#[test]
fn either_attribute_turns_the_cleanup_of_durable_subscriptions_off() {
    for (schedule, timeout, is_on) in [(500, 2000, true), (-1, 2000, false), (500, -1, false)] {
        let conversion = convert(&format!(
            "<broker offlineDurableSubscriberTaskSchedule='{schedule}' offlineDurableSubscriberTimeout='{timeout}'/>"
        ));
        assert_eq!(conversion.toml().contains("forget_durable_after"), is_on);
    }
}
