//! Every key, once: its name in a file, its flag, its variable, and what it means.
#![expect(clippy::doc_markdown, reason = "these comments are what --help prints")]

mod columns;

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

pub(crate) use self::columns::Change;
pub use self::columns::{Digest, Setting, UnderDefinitions};
use super::address::{Address, Connector, HostName, NodeName, ZkAddress, ZkPath};
use super::admin::Names;
use super::authentication::AnonymousFallback;
use super::broker_name::BrokerName;
use super::clients::{ClientAuth, WebOrigins};
use super::compatibility::Mode;
use super::connector::ClientConnector;
use super::endpoint::{Endpoint, List};
use super::gateways::PushTarget;
use super::links::TlsMode;
use super::network::DiscoveryUri;
use super::policy::Table;
use super::proxies::Proxies;
use super::site::{SiteAddress, SiteName, SiteRole, SiteTls};
use super::sql::{SqlUrl, TablePrefix};
use super::store::StoreKind;
use super::value::{Bytes, Factor, Interval, LogFormat, Secret, Share, SyncMode};

/// Makes of a table of keys the struct that clap and TOML both fill, and [`SETTINGS`].
///
/// The last three columns of every row are its [`Change`], [`UnderDefinitions`] and [`Digest`].
macro_rules! keys {
    (
        $( $heading:literal { $(
            $(#[doc = $doc:literal])+
            $name:ident: $type:ty, $variable:literal, $value:literal, $change:ident, $defined:ident, $digest:ident $(($place:literal))?;
        )+ } )+
        tables { $(
            $(#[doc = $table_doc:literal])+
            $table:ident: $table_type:ty, $table_change:ident, $table_defined:ident, $table_digest:ident $(($table_place:literal))?;
        )+ }
    ) => {
        /// What one source (flags and variables, or a file) says; `None` where it says nothing.
        #[derive(Debug, Clone, Default, clap::Args, Serialize, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub struct Keys {
            $( $(
                $(#[doc = $doc])+
                #[arg(long, env = $variable, hide_env_values = true, value_name = $value, help_heading = $heading)]
                #[serde(default, deserialize_with = "super::quoted::optional")]
                pub $name: Option<$type>,
            )+ )+
            $(
                $(#[doc = $table_doc])+
                #[arg(skip)]
                #[serde(default, skip_serializing)]
                pub $table: Vec<$table_type>,
            )+
        }

        /// Every key's name and variable, in the order of the table.
        pub const KEYS: &[(&str, &str)] = &[$( $( (stringify!($name), $variable), )+ )+];

        /// Every key and then every table, in the order of their rows.
        pub const SETTINGS: &[Setting] = &[
            $( $( Setting {
                name: stringify!($name),
                change: Change::$change,
                under_definitions: UnderDefinitions::$defined,
                digest: Digest::$digest $(($place))?,
            }, )+ )+
            $( Setting {
                name: stringify!($table),
                change: Change::$table_change,
                under_definitions: UnderDefinitions::$table_defined,
                digest: Digest::$table_digest $(($table_place))?,
            }, )+
        ];

        impl Keys {
            /// What this source says, and where it says nothing, what the other one does.
            pub(super) fn or(self, other: Self) -> Self {
                Self {
                    $( $( $name: self.$name.or(other.$name), )+ )+
                    $( $table: [self.$table, other.$table].concat(), )+
                }
            }
        }
    };
}

keys! {
    "Node" {
        /// Host name or IP address at which other nodes and clients reach this machine [default: the machine's host name]
        hostname: HostName, "REPLICAMQ_HOSTNAME", "NAME", Restart, Kept, NoDigest;
        /// Name of this node in the cluster; it is recorded in the data directory and cannot be changed later [default: the hostname, or HOSTNAME-PORT with the first client port for the shared and sql stores; a standalone broker keeps the name that its directory records]
        node: NodeName, "REPLICAMQ_NODE", "NAME", Restart, Kept, NoDigest;
        /// Name of the broker, which clients see; use the same value on every node [default: zk_path with dots for slashes, the last component of shared_directory, the name of the SQL database, or else the node name]
        broker_name: BrokerName, "REPLICAMQ_BROKER_NAME", "NAME", Restart, Kept, NoDigest;
        /// Where messages are kept: replicated (in the data directory, and on the other nodes of a cluster), memory (no files; everything is lost when the broker stops), shared (in shared_directory) or sql (in the database at sql_url) [default: replicated]
        store: StoreKind, "REPLICAMQ_STORE", "KIND", Restart, Kept, NoDigest;
        /// Data directory of the replicated store or the SQL journal, created if it is missing; with store = shared, the broker only records there which store it has used; ~ and environment variables are expanded [default: replicamq/NODE, replicamq/standalone without zk_address, replicamq/shared or replicamq/sql-journal, in $XDG_DATA_HOME or ~/.local/share]
        directory: PathBuf, "REPLICAMQ_DIRECTORY", "DIR", Restart, Kept, NoDigest;
        /// Log filter: a level (off, error, warn, info, debug or trace), target=level pairs, or both, comma-separated [default: info,zookeeper_client=error]
        log: String, "REPLICAMQ_LOG", "FILTER", Reload, Kept, NoDigest;
        /// Log format: text or json [default: text]
        log_format: LogFormat, "REPLICAMQ_LOG_FORMAT", "FORMAT", Restart, Kept, NoDigest;
        /// Send spans of sampled messages to this OTLP/HTTP collector, such as `http://collector:4318`; `environment` takes it from the `OTEL_` variables [default: none]
        otlp_endpoint: String, "REPLICAMQ_OTLP_ENDPOINT", "URL", Restart, Kept, NoDigest;
        /// Whose behaviour applies where ReplicaMQ and ActiveMQ Classic differ: replicamq or activemq; use the same value on every node [default: replicamq]
        compatibility: Mode, "REPLICAMQ_COMPATIBILITY", "MODE", Restart, Kept, NoDigest;
        /// Whether each message gets the authenticated user name of its sender as JMSXUserID: true or false [default: false]
        populate_jmsx_user_id: bool, "REPLICAMQ_POPULATE_JMSX_USER_ID", "BOOL", Restart, Kept, Rules(2);
    }
    "Connectors" {
        /// Listen addresses for JMS and other OpenWire clients, comma-separated, or none; the schemes are tcp://, ssl:// (TLS), http://, https:// and udp:// [default: tcp://127.0.0.1:61616]
        openwire: List<ClientConnector>, "REPLICAMQ_OPENWIRE", "URI,…", Restart, Kept, NoDigest;
        /// Listen addresses for STOMP clients, comma-separated, or none; the schemes are tcp://, ssl:// (TLS), ws:// and wss:// (WebSocket) [default: tcp://127.0.0.1:61613]
        stomp: List<ClientConnector>, "REPLICAMQ_STOMP", "URI,…", Restart, Kept, NoDigest;
        /// Listen addresses for AMQP 1.0 clients, comma-separated, or none; the schemes are those of stomp, and the usual port is 5672 [default: none]
        amqp: List<ClientConnector>, "REPLICAMQ_AMQP", "URI,…", Restart, Kept, NoDigest;
        /// Listen addresses for MQTT clients, comma-separated, or none; the schemes are those of stomp, and the usual port is 1883 [default: none]
        mqtt: List<ClientConnector>, "REPLICAMQ_MQTT", "URI,…", Restart, Kept, NoDigest;
        /// Listen addresses for XMPP clients, comma-separated, or none; tcp:// requires STARTTLS if the broker has a certificate, ssl:// starts with TLS, and the usual port is 5222 [default: none]
        xmpp: List<ClientConnector>, "REPLICAMQ_XMPP", "URI,…", Restart, Kept, NoDigest;
        /// Listen addresses for WS-Notification (SOAP) clients, comma-separated, or none; the schemes are http:// and https:// [default: none]
        ws_notification: List<ClientConnector>, "REPLICAMQ_WS_NOTIFICATION", "URI,…", Restart, Kept, NoDigest;
        /// URLs to which WS-Notification may push messages, comma-separated, or none; each also allows the paths below it [default: none]
        ws_notification_push_allow: List<PushTarget>, "REPLICAMQ_WS_NOTIFICATION_PUSH_ALLOW", "URL,…", Restart, Kept, NoDigest;
        /// Listen address of the web console, the HTTP APIs and the gRPC API that the admin commands use, or none; https:// or ssl:// enables TLS [default: tcp://127.0.0.1:8161]
        admin: Connector, "REPLICAMQ_ADMIN", "URI", Restart, Kept, NoDigest;
        /// Addresses advertised to OpenWire clients, one for each address in openwire and in the same order [default: openwire, with hostname in place of 0.0.0.0]
        advertise_openwire: List<Endpoint>, "REPLICAMQ_ADVERTISE_OPENWIRE", "URI,…", Restart, Kept, NoDigest;
        /// Whether OpenWire clients that use a failover: URI, and AMQP clients, are sent the advertised addresses of all nodes: true or false [default: true in a cluster and for brokers that share a directory or database]
        update_cluster_clients: bool, "REPLICAMQ_UPDATE_CLUSTER_CLIENTS", "BOOL", Restart, Kept, NoDigest;
        /// Where the master announces its first OpenWire address to other brokers and to clients: multicast://GROUP or zookeeper:/PATH
        discovery_uri: DiscoveryUri, "REPLICAMQ_DISCOVERY_URI", "URI", Restart, Kept, NoDigest;
        /// Addresses advertised for STOMP clients, one for each address in stomp and in the same order [default: stomp, with hostname in place of 0.0.0.0]
        advertise_stomp: List<Endpoint>, "REPLICAMQ_ADVERTISE_STOMP", "URI,…", Restart, Kept, NoDigest;
        /// Addresses advertised to AMQP clients, one for each address in amqp and in the same order [default: amqp, with hostname in place of 0.0.0.0]
        advertise_amqp: List<Endpoint>, "REPLICAMQ_ADVERTISE_AMQP", "URI,…", Restart, Kept, NoDigest;
        /// Addresses advertised for MQTT clients, one for each address in mqtt and in the same order [default: mqtt, with hostname in place of 0.0.0.0]
        advertise_mqtt: List<Endpoint>, "REPLICAMQ_ADVERTISE_MQTT", "URI,…", Restart, Kept, NoDigest;
        /// Address at which other nodes reach this node's admin API [default: admin, with hostname in place of 0.0.0.0]
        advertise_admin: Address, "REPLICAMQ_ADVERTISE_ADMIN", "URI", Restart, Kept, NoDigest;
        /// IP addresses or networks of the load balancers that start their connections to the TCP connectors and the admin port with a PROXY protocol header, comma-separated [default: none]
        proxy_protocol: Proxies, "REPLICAMQ_PROXY_PROTOCOL", "CIDR,…", Restart, Kept, NoDigest;
        /// Read the PROXY protocol on second ports, whose numbers are higher by this offset, instead of on the configured ports [default: 0]
        proxy_port_offset: u32, "REPLICAMQ_PROXY_PORT_OFFSET", "N", Restart, Kept, NoDigest;
        /// Origins allowed to open WebSocket connections in addition to the connector's own host, comma-separated, such as `https://shop.example.com`; * allows any origin
        web_origins: WebOrigins, "REPLICAMQ_WEB_ORIGINS", "ORIGIN,…", Restart, Kept, NoDigest;
        /// PEM file with the server certificate for ssl://, wss:// and https://, followed by any intermediate certificates; a renewed certificate takes effect without a restart
        tls_certificate: PathBuf, "REPLICAMQ_TLS_CERTIFICATE", "FILE", Restart, Kept, NoDigest;
        /// PEM file with the unencrypted private key for tls_certificate
        tls_key: PathBuf, "REPLICAMQ_TLS_KEY", "FILE", Restart, Kept, NoDigest;
        /// PEM file with a second server certificate, for clients that ask for one of its host names (SNI)
        tls_sni_certificate: PathBuf, "REPLICAMQ_TLS_SNI_CERTIFICATE", "FILE", Restart, Kept, NoDigest;
        /// PEM file with the unencrypted private key for tls_sni_certificate
        tls_sni_key: PathBuf, "REPLICAMQ_TLS_SNI_KEY", "FILE", Restart, Kept, NoDigest;
        /// PEM file with the CA certificates used to verify client certificates
        tls_client_ca: PathBuf, "REPLICAMQ_TLS_CLIENT_CA", "FILE", Restart, Kept, NoDigest;
        /// PEM or DER file with the revocation lists of the CAs that sign client certificates
        tls_client_crl: PathBuf, "REPLICAMQ_TLS_CLIENT_CRL", "FILE", Restart, Kept, NoDigest;
        /// Whether TLS clients must present a certificate: none (not requested), want (optional) or need (required) [default: need with tls_client_ca, otherwise none]
        tls_client_auth: ClientAuth, "REPLICAMQ_TLS_CLIENT_AUTH", "HOW", Restart, Kept, NoDigest;
        /// JKS or PKCS #12 key store, as an alternative to tls_certificate and tls_key; network connectors also present its certificate
        tls_keystore: PathBuf, "REPLICAMQ_TLS_KEYSTORE", "FILE", Restart, Kept, NoDigest;
        /// Password of tls_keystore
        tls_keystore_password: Secret, "REPLICAMQ_TLS_KEYSTORE_PASSWORD", "SECRET", Restart, Kept, NoDigest;
        /// File containing the password of tls_keystore, as an alternative to tls_keystore_password
        tls_keystore_password_file: PathBuf, "REPLICAMQ_TLS_KEYSTORE_PASSWORD_FILE", "FILE", Restart, Kept, NoDigest;
        /// Entry of tls_keystore to use [default: the first private key in alphabetical order]
        tls_key_alias: String, "REPLICAMQ_TLS_KEY_ALIAS", "NAME", Restart, Kept, NoDigest;
        /// Password of the private key in a JKS key store [default: the password of the store]
        tls_key_password: Secret, "REPLICAMQ_TLS_KEY_PASSWORD", "SECRET", Restart, Kept, NoDigest;
        /// File containing the password of the private key, as an alternative to tls_key_password
        tls_key_password_file: PathBuf, "REPLICAMQ_TLS_KEY_PASSWORD_FILE", "FILE", Restart, Kept, NoDigest;
        /// JKS or PKCS #12 trust store that verifies the brokers that network connectors dial, and client certificates if tls_client_auth is want or need
        tls_truststore: PathBuf, "REPLICAMQ_TLS_TRUSTSTORE", "FILE", Restart, Kept, NoDigest;
        /// Password of tls_truststore; a JKS store can be read without it
        tls_truststore_password: Secret, "REPLICAMQ_TLS_TRUSTSTORE_PASSWORD", "SECRET", Restart, Kept, NoDigest;
        /// File containing the password of tls_truststore, as an alternative to tls_truststore_password
        tls_truststore_password_file: PathBuf, "REPLICAMQ_TLS_TRUSTSTORE_PASSWORD_FILE", "FILE", Restart, Kept, NoDigest;
    }
    "Authentication" {
        /// File of users allowed to connect, one line each as printed by `replicamq hash-password`; changes take effect without a restart; without any source of users, clients are not authenticated
        users_file: PathBuf, "REPLICAMQ_USERS_FILE", "FILE", Reload, Replaced, NoDigest;
        /// Whether clients without a user name and password may connect when authentication is on: true or false [default: false]
        anonymous_access: bool, "REPLICAMQ_ANONYMOUS_ACCESS", "BOOL", Reload, Replaced, Users(1);
        /// User name of the clients that anonymous_access admits [default: anonymous]
        anonymous_user: String, "REPLICAMQ_ANONYMOUS_USER", "NAME", Reload, Replaced, UsersIfSet(9);
        /// Group of the clients that anonymous_access admits [default: anonymous]
        anonymous_group: String, "REPLICAMQ_ANONYMOUS_GROUP", "GROUP", Reload, Replaced, UsersIfSet(10);
        /// When anonymous_access also admits a client whose credentials identify no user: never, no_password (it sent only a name) or always [default: never]
        anonymous_fallback: AnonymousFallback, "REPLICAMQ_ANONYMOUS_FALLBACK", "WHEN", Reload, Replaced, UsersIfSet(11);
        /// Whether clients must log in, unless the definitions have users or require_login; a client port beyond loopback needs this key or users; true without users rejects all clients, except through anonymous_access: true or false [default: true with a source of users]
        client_login: bool, "REPLICAMQ_CLIENT_LOGIN", "BOOL", Reload, Replaced, NoDigest;
        /// File of the first definitions (users, rules and policies), which the master enforces and stores if the store has none
        definitions_file: PathBuf, "REPLICAMQ_DEFINITIONS_FILE", "FILE", Restart, Kept, NoDigest;
        /// ActiveMQ's users.properties, with user=password lines
        users_properties: PathBuf, "REPLICAMQ_USERS_PROPERTIES", "FILE", Reload, Replaced, NoDigest;
        /// ActiveMQ's groups.properties, with group=user,user lines; it adds groups to the users of every source
        groups_properties: PathBuf, "REPLICAMQ_GROUPS_PROPERTIES", "FILE", Reload, Replaced, NoDigest;
        /// Algorithm that decrypts ENC(…) passwords in users_properties and admin_users_properties, such as PBEWithMD5AndDES; if unset, they are rejected
        jasypt_algorithm: String, "REPLICAMQ_JASYPT_ALGORITHM", "NAME", Reload, Kept, NoDigest;
        /// File containing the password for jasypt_algorithm [default: the environment variable ACTIVEMQ_ENCRYPTION_PASSWORD]
        jasypt_password_file: PathBuf, "REPLICAMQ_JASYPT_PASSWORD_FILE", "FILE", Reload, Kept, NoDigest;
        /// Whether a client certificate logs its holder in, under the subject's CN unless certificate_users is set: true or false [default: true with certificate_users, otherwise false]
        certificate_login: bool, "REPLICAMQ_CERTIFICATE_LOGIN", "BOOL", Reload, Kept, NoDigest;
        /// File of user=DN lines that maps the subjects of client certificates to users, as for ActiveMQ's TextFileCertificateLoginModule
        certificate_users: PathBuf, "REPLICAMQ_CERTIFICATE_USERS", "FILE", Reload, Kept, NoDigest;
        /// File of group=user,user lines for users who log in with a certificate; they then get no groups from other sources
        certificate_groups: PathBuf, "REPLICAMQ_CERTIFICATE_GROUPS", "FILE", Reload, Replaced, NoDigest;
        /// Whether a client whose certificate identifies no user may log in with a password or anonymously: true or false [default: true]
        certificate_fallback: bool, "REPLICAMQ_CERTIFICATE_FALLBACK", "BOOL", Reload, Kept, UsersIfSet(12);
        /// Whether properties files are read exactly as ActiveMQ reads them, as ISO 8859-1 and with blanks as part of names and subjects: true or false [default: false]
        strict_properties: bool, "REPLICAMQ_STRICT_PROPERTIES", "BOOL", Reload, Kept, NoDigest;
        /// Number of different wrong passwords per minute for one user from one address, after which further logins are refused; 0 means no limit [default: 10]
        login_failures_max: u32, "REPLICAMQ_LOGIN_FAILURES_MAX", "COUNT", Reload, Kept, NoDigest;
        /// LDAP servers that verify passwords, comma-separated, as ldaps://HOST:PORT or ldap://HOST:PORT
        ldap_url: String, "REPLICAMQ_LDAP_URL", "URL,…", Reload, Kept, NoDigest;
        /// Whether ldap:// connections are upgraded with StartTLS: true or false [default: false]
        ldap_start_tls: bool, "REPLICAMQ_LDAP_START_TLS", "BOOL", Reload, Kept, NoDigest;
        /// PEM file with the CA certificates used to verify the LDAP servers [default: the system's CA certificates]
        ldap_ca: PathBuf, "REPLICAMQ_LDAP_CA", "FILE", Reload, Kept, NoDigest;
        /// JKS or PKCS #12 trust store used to verify the LDAP servers, unless ldap_ca is set
        ldap_truststore: PathBuf, "REPLICAMQ_LDAP_TRUSTSTORE", "FILE", Reload, Kept, NoDigest;
        /// Password of ldap_truststore; a JKS store can be read without it
        ldap_truststore_password: Secret, "REPLICAMQ_LDAP_TRUSTSTORE_PASSWORD", "SECRET", Reload, Kept, NoDigest;
        /// File containing the password of ldap_truststore, as an alternative to ldap_truststore_password
        ldap_truststore_password_file: PathBuf, "REPLICAMQ_LDAP_TRUSTSTORE_PASSWORD_FILE", "FILE", Reload, Kept, NoDigest;
        /// Account that searches for users and groups; if unset, searches are anonymous
        ldap_bind_dn: String, "REPLICAMQ_LDAP_BIND_DN", "DN", Reload, Kept, NoDigest;
        /// Password of ldap_bind_dn
        ldap_bind_password: Secret, "REPLICAMQ_LDAP_BIND_PASSWORD", "SECRET", Reload, Kept, NoDigest;
        /// File containing the password of ldap_bind_dn, as an alternative to ldap_bind_password
        ldap_bind_password_file: PathBuf, "REPLICAMQ_LDAP_BIND_PASSWORD_FILE", "FILE", Reload, Kept, NoDigest;
        /// Entry below which users are searched
        ldap_user_base: String, "REPLICAMQ_LDAP_USER_BASE", "DN", Reload, Kept, Users(2);
        /// Whether users are searched at any depth below ldap_user_base, instead of one level: true or false [default: true]
        ldap_user_subtree: bool, "REPLICAMQ_LDAP_USER_SUBTREE", "BOOL", Reload, Kept, UsersIfSet(13);
        /// Filter that finds a user's entry; {0} stands for the user name [default: (uid={0})]
        ldap_user_filter: String, "REPLICAMQ_LDAP_USER_FILTER", "FILTER", Reload, Kept, Users(3);
        /// Attribute of a user's entry that lists groups, such as memberOf
        ldap_user_group_attribute: String, "REPLICAMQ_LDAP_USER_GROUP_ATTRIBUTE", "NAME", Reload, Kept, Users(4);
        /// Whether a DN in ldap_user_group_attribute stands for the group named by its first value, instead of for no group: true or false [default: true]
        ldap_dn_groups: bool, "REPLICAMQ_LDAP_DN_GROUPS", "BOOL", Reload, Kept, UsersIfSet(15);
        /// Entry below which groups are searched; if unset, there is no group search
        ldap_group_base: String, "REPLICAMQ_LDAP_GROUP_BASE", "DN", Reload, Kept, Users(5);
        /// Whether groups are searched at any depth below ldap_group_base, instead of one level: true or false [default: true]
        ldap_group_subtree: bool, "REPLICAMQ_LDAP_GROUP_SUBTREE", "BOOL", Reload, Kept, UsersIfSet(14);
        /// Filter that finds a user's groups; {0} stands for the user's DN and {1} for the user name [default: (member={0})]
        ldap_group_filter: String, "REPLICAMQ_LDAP_GROUP_FILTER", "FILTER", Reload, Kept, Users(6);
        /// Filter that finds the groups that contain a group; {0} stands for that group's DN; if unset, groups are not nested
        ldap_nested_group_filter: String, "REPLICAMQ_LDAP_NESTED_GROUP_FILTER", "FILTER", Reload, Kept, Users(7);
        /// Attribute that holds a group's name [default: cn]
        ldap_group_attribute: String, "REPLICAMQ_LDAP_GROUP_ATTRIBUTE", "NAME", Reload, Kept, Users(8);
        /// Time allowed for one login at one LDAP server, 100ms to 1m [default: 5s]
        ldap_timeout: Interval, "REPLICAMQ_LDAP_TIMEOUT", "TIME", Reload, Kept, NoDigest;
    }
    "Administration" {
        /// Groups whose members may do everything on the admin port, comma-separated
        admin_groups: Names, "REPLICAMQ_ADMIN_GROUPS", "GROUP,…", Reload, Replaced, Rules(3);
        /// Groups whose members may read, send, move and delete messages and close connections on the admin port, comma-separated
        operator_groups: Names, "REPLICAMQ_OPERATOR_GROUPS", "GROUP,…", Reload, Replaced, Rules(4);
        /// Groups whose members are operators of only those destinations on which permission rules give them `admin`, comma-separated
        team_groups: Names, "REPLICAMQ_TEAM_GROUPS", "GROUP,…", Reload, Replaced, RulesIfSet(6);
        /// Groups whose members may view the broker on the admin port, without message bodies, comma-separated
        monitor_groups: Names, "REPLICAMQ_MONITOR_GROUPS", "GROUP,…", Reload, Replaced, Rules(5);
        /// Jetty's jetty-realm.properties, with users who may log in only on the admin port; other users then have no role
        admin_realm: PathBuf, "REPLICAMQ_ADMIN_REALM", "FILE", Reload, Replaced, NoDigest;
        /// File of user=password lines, with users who may log in only on the admin port; other users then have no role
        admin_users_properties: PathBuf, "REPLICAMQ_ADMIN_USERS_PROPERTIES", "FILE", Reload, Replaced, NoDigest;
        /// File of group=user,user lines for the users of admin_users_properties
        admin_groups_properties: PathBuf, "REPLICAMQ_ADMIN_GROUPS_PROPERTIES", "FILE", Reload, Replaced, NoDigest;
        /// Whether gRPC admin calls from loopback need a login even if there is no security token; other calls always need one: true or false [default: true with roles or permission rules]
        admin_login: bool, "REPLICAMQ_ADMIN_LOGIN", "BOOL", Reload, Kept, NoDigest;
        /// Whether admin_login also turns on when stored definitions make clients log in: true or false [default: false]
        admin_login_with_users: bool, "REPLICAMQ_ADMIN_LOGIN_WITH_USERS", "BOOL", Restart, Kept, NoDigest;
        /// Whether the security token is also the password of the user admin: true or false [default: true]
        admin_token_login: bool, "REPLICAMQ_ADMIN_TOKEN_LOGIN", "BOOL", Reload, Kept, NoDigest;
        /// Host names under which HTTP clients may reach the admin port besides hostname and IP addresses, comma-separated; * allows any name [default: *, or none if admin is a loopback address]
        admin_hosts: Names, "REPLICAMQ_ADMIN_HOSTS", "NAME,…", Restart, Kept, NoDigest;
        /// Jolokia operations that nobody may run, each as `OPERATION` or `MBEAN_PATTERN#OPERATION`, with `*` as a wildcard; use an array if a pattern has commas
        jolokia_deny: Names, "REPLICAMQ_JOLOKIA_DENY", "OPERATION,…", Restart, Kept, NoDigest;
        /// Origins of other web pages that may call the HTTP APIs, comma-separated, such as `https://hawtio.example.com`
        admin_origins: WebOrigins, "REPLICAMQ_ADMIN_ORIGINS", "ORIGIN,…", Restart, Kept, NoDigest;
        /// PEM file with the CA certificates used to verify admin ports with TLS, when this node forwards a request and in admin commands with --config [default: replication_tls_ca, or the system trust store]
        admin_tls_ca: PathBuf, "REPLICAMQ_ADMIN_TLS_CA", "FILE", Restart, Kept, NoDigest;
        /// Maximum number of concurrent connections to the admin port, 16 to 100000 [default: 1000]
        admin_connections_max: u32, "REPLICAMQ_ADMIN_CONNECTIONS_MAX", "COUNT", Restart, Kept, NoDigest;
        /// Maximum number of destinations that have their own series in /metrics; the others are summed [default: 500]
        metrics_destinations_max: u32, "REPLICAMQ_METRICS_DESTINATIONS_MAX", "COUNT", Restart, Kept, NoDigest;
    }
    "Cluster" {
        /// ZooKeeper servers, comma-separated; if unset, the broker runs standalone
        zk_address: ZkAddress, "REPLICAMQ_ZK_ADDRESS", "HOST:PORT,…", Restart, Kept, NoDigest;
        /// ZooKeeper path for the cluster's znodes; each cluster needs its own [default: /replicamq]
        zk_path: ZkPath, "REPLICAMQ_ZK_PATH", "PATH", Restart, Kept, NoDigest;
        /// Password that restricts access to the cluster's znodes; it must be the same on every node and set before the first start
        zk_password: Secret, "REPLICAMQ_ZK_PASSWORD", "SECRET", Restart, Kept, NoDigest;
        /// File containing the ZooKeeper password, as an alternative to zk_password
        zk_password_file: PathBuf, "REPLICAMQ_ZK_PASSWORD_FILE", "FILE", Restart, Kept, NoDigest;
        /// PEM file with the CA certificates used to verify the ZooKeeper servers; if set, ZooKeeper is reached over TLS
        zk_tls_ca: PathBuf, "REPLICAMQ_ZK_TLS_CA", "FILE", Restart, Kept, NoDigest;
        /// PEM file with the client certificate for ZooKeeper servers that request one
        zk_tls_certificate: PathBuf, "REPLICAMQ_ZK_TLS_CERTIFICATE", "FILE", Restart, Kept, NoDigest;
        /// PEM file with the unencrypted private key for zk_tls_certificate
        zk_tls_key: PathBuf, "REPLICAMQ_ZK_TLS_KEY", "FILE", Restart, Kept, NoDigest;
        /// User name for the SASL DIGEST-MD5 login to ZooKeeper
        zk_sasl_user: String, "REPLICAMQ_ZK_SASL_USER", "NAME", Restart, Kept, NoDigest;
        /// Password of zk_sasl_user
        zk_sasl_password: Secret, "REPLICAMQ_ZK_SASL_PASSWORD", "SECRET", Restart, Kept, NoDigest;
        /// File containing the password of zk_sasl_user, as an alternative to zk_sasl_password
        zk_sasl_password_file: PathBuf, "REPLICAMQ_ZK_SASL_PASSWORD_FILE", "FILE", Restart, Kept, NoDigest;
        /// Time after which ZooKeeper expires the session of an unresponsive node; failover does not wait for it [default: 6s]
        zk_session_timeout: Interval, "REPLICAMQ_ZK_SESSION_TIMEOUT", "TIME", Restart, Kept, NoDigest;
        /// Number of nodes in the cluster, 1 to 9, the same on every node; a majority of them is a quorum; `replicamq cluster add` and `remove` override it [default: 3; with members, the size of the existing cluster, or else the number of members]
        replicas: u32, "REPLICAMQ_REPLICAS", "COUNT", Restart, Kept, NoDigest;
        /// Names of all nodes of the cluster, comma-separated; a node with an empty directory then founds a cluster only after all of them have reported that they are empty [default: none, so it founds one whenever ZooKeeper has none]
        members: Names, "REPLICAMQ_MEMBERS", "NAME,…", Restart, Kept, NoDigest;
        /// Listen address for replication between nodes; port 0 selects a free port, which the other nodes learn from ZooKeeper [default: tcp://0.0.0.0:61619, or `tcp://[::]:61619` if the advertised address is IPv6 only]
        bind: Address, "REPLICAMQ_BIND", "URI", Restart, Kept, NoDigest;
        /// Address at which other nodes reach this node for replication [default: bind, with hostname in place of 0.0.0.0]
        advertise_replication: Address, "REPLICAMQ_ADVERTISE_REPLICATION", "URI", Restart, Kept, NoDigest;
        /// Mutual TLS between nodes: off, optional (used with every node that supports it; for a rolling change) or required [default: required with replication_tls_ca, otherwise off]
        replication_tls: TlsMode, "REPLICAMQ_REPLICATION_TLS", "MODE", Restart, Kept, NoDigest;
        /// PEM file with the CA certificates used to verify other nodes
        replication_tls_ca: PathBuf, "REPLICAMQ_REPLICATION_TLS_CA", "FILE", Restart, Kept, NoDigest;
        /// PEM file with the certificate that this node presents to other nodes, both as a server and as a client [default: tls_certificate]
        replication_tls_certificate: PathBuf, "REPLICAMQ_REPLICATION_TLS_CERTIFICATE", "FILE", Restart, Kept, NoDigest;
        /// PEM file with the unencrypted private key for replication_tls_certificate [default: tls_key]
        replication_tls_key: PathBuf, "REPLICAMQ_REPLICATION_TLS_KEY", "FILE", Restart, Kept, NoDigest;
        /// Election priority: among nodes that are equally up to date, the one with the highest weight becomes master [default: 1]
        weight: u32, "REPLICAMQ_WEIGHT", "NUMBER", Restart, Kept, NoDigest;
        /// Where a persistent message must be stored before its send is confirmed: quorum_disk, quorum_mem, or a comma-separated combination of local_mem, local_disk, remote_mem and remote_disk [default: quorum_disk]
        sync: SyncMode, "REPLICAMQ_SYNC", "MODE", Restart, Kept, NoDigest;
        /// Shared secret that authenticates nodes to each other and admin commands to nodes; it must be the same on every node
        security_token: Secret, "REPLICAMQ_SECURITY_TOKEN", "SECRET", Restart, Kept, NoDigest;
        /// File containing the security token, as an alternative to security_token
        security_token_file: PathBuf, "REPLICAMQ_SECURITY_TOKEN_FILE", "FILE", Restart, Kept, NoDigest;
        /// Second token that is accepted but never sent, for changing security_token in rolling restarts
        secondary_token: Secret, "REPLICAMQ_SECONDARY_TOKEN", "SECRET", Restart, Kept, NoDigest;
        /// File containing the second token, as an alternative to secondary_token
        secondary_token_file: PathBuf, "REPLICAMQ_SECONDARY_TOKEN_FILE", "FILE", Restart, Kept, NoDigest;
        /// Whether nodes that send no security token may replicate and forward admin calls, for adding a token in rolling restarts; a wrong token is always refused: true or false [default: false]
        accept_peers_without_token: bool, "REPLICAMQ_ACCEPT_PEERS_WITHOUT_TOKEN", "BOOL", Restart, Kept, NoDigest;
        /// Maximum interval between heartbeats from the master to the replicas; must be shorter than lease [default: 50ms]
        heartbeat: Interval, "REPLICAMQ_HEARTBEAT", "TIME", Restart, Kept, NoDigest;
        /// Time without contact with a quorum after which the master stops serving clients; must be shorter than suspicion; for the shared and sql stores, the time without a renewal of the lock, 500ms to 1h [default: 500ms; 5s for shared, 1500ms for sql]
        lease: Interval, "REPLICAMQ_LEASE", "TIME", Restart, Kept, NoDigest;
        /// Time without contact with the master after which a replica allows a new election; must be longer than lease [default: 800ms]
        suspicion: Interval, "REPLICAMQ_SUSPICION", "TIME", Restart, Kept, NoDigest;
    }
    "Standby site" {
        /// Name of this node's site, which enables replication with a second site; use the same value on every node of a site, and another at the other site
        site_name: SiteName, "REPLICAMQ_SITE_NAME", "NAME", Restart, Kept, NoDigest;
        /// Initial role of this site: primary or standby; after the first start, the stored role applies, which `replicamq site` changes
        site_role: SiteRole, "REPLICAMQ_SITE_ROLE", "ROLE", Restart, Kept, NoDigest;
        /// Listen address for the link between sites, or none if this site only dials [default: tcp://0.0.0.0:61620]
        site_bind: List<SiteAddress>, "REPLICAMQ_SITE_BIND", "URI", Restart, Kept, NoDigest;
        /// Addresses of all nodes of the other site or of a TCP load balancer in front of them, comma-separated, or none if this site only listens; an omitted port is 61620 [default: none]
        site_peers: List<SiteAddress>, "REPLICAMQ_SITE_PEERS", "HOST:PORT,…", Restart, Kept, NoDigest;
        /// Shared secret that authenticates the sites to each other; it must be the same on every node of both sites
        site_token: Secret, "REPLICAMQ_SITE_TOKEN", "SECRET", Restart, Kept, NoDigest;
        /// File containing the site token, as an alternative to site_token
        site_token_file: PathBuf, "REPLICAMQ_SITE_TOKEN_FILE", "FILE", Restart, Kept, NoDigest;
        /// Second site token that is accepted but never sent, for changing site_token in rolling restarts
        site_secondary_token: Secret, "REPLICAMQ_SITE_SECONDARY_TOKEN", "SECRET", Restart, Kept, NoDigest;
        /// File containing the second site token, as an alternative to site_secondary_token
        site_secondary_token_file: PathBuf, "REPLICAMQ_SITE_SECONDARY_TOKEN_FILE", "FILE", Restart, Kept, NoDigest;
        /// Mutual TLS between sites: required or off [default: required]
        site_tls: SiteTls, "REPLICAMQ_SITE_TLS", "MODE", Restart, Kept, NoDigest;
        /// PEM file with the CA certificates used to verify the other site
        site_tls_ca: PathBuf, "REPLICAMQ_SITE_TLS_CA", "FILE", Restart, Kept, NoDigest;
        /// PEM file with the certificate that this node presents to the other site, both as a server and as a client [default: replication_tls_certificate, or tls_certificate]
        site_tls_certificate: PathBuf, "REPLICAMQ_SITE_TLS_CERTIFICATE", "FILE", Restart, Kept, NoDigest;
        /// PEM file with the unencrypted private key for site_tls_certificate [default: replication_tls_key, or tls_key]
        site_tls_key: PathBuf, "REPLICAMQ_SITE_TLS_KEY", "FILE", Restart, Kept, NoDigest;
        /// Name that the other site's certificates must contain when this node dials [default: the host in site_peers]
        site_tls_server_name: HostName, "REPLICAMQ_SITE_TLS_SERVER_NAME", "NAME", Restart, Kept, NoDigest;
        /// Whether a restarted primary site refuses clients until it reaches the other site or an operator runs `replicamq site resume`: true or false [default: true once it has a standby site]
        site_wait_for_peer: bool, "REPLICAMQ_SITE_WAIT_FOR_PEER", "BOOL", Restart, Kept, NoDigest;
    }
    "Shared directory and SQL database" {
        /// Directory that all brokers mount, for store = shared; the broker that holds its lock is master
        shared_directory: PathBuf, "REPLICAMQ_SHARED_DIRECTORY", "DIR", Restart, Kept, NoDigest;
        /// Database for store = sql, as postgres://HOST:PORT/NAME, mysql://HOST:PORT/NAME or a JDBC URL; several hosts are tried in order, and the sslmode option selects TLS, which is required beyond loopback by default
        sql_url: SqlUrl, "REPLICAMQ_SQL_URL", "URL", Restart, Kept, NoDigest;
        /// User name for the database [default: the user in sql_url]
        sql_user: String, "REPLICAMQ_SQL_USER", "NAME", Restart, Kept, NoDigest;
        /// Password of sql_user [default: the password in sql_url]
        sql_password: Secret, "REPLICAMQ_SQL_PASSWORD", "SECRET", Restart, Kept, NoDigest;
        /// File containing the password of sql_user, as an alternative to sql_password
        sql_password_file: PathBuf, "REPLICAMQ_SQL_PASSWORD_FILE", "FILE", Restart, Kept, NoDigest;
        /// PEM file with the CA certificates used to verify the database server; it implies sslmode=verify-full unless sql_url sets a mode [default: the system's CA certificates]
        sql_tls_ca: PathBuf, "REPLICAMQ_SQL_TLS_CA", "FILE", Restart, Kept, NoDigest;
        /// Prefix of the table names, up to 30 letters, digits and underscores, so that several groups of brokers can use one database
        sql_table_prefix: TablePrefix, "REPLICAMQ_SQL_TABLE_PREFIX", "PREFIX", Restart, Kept, NoDigest;
        /// Whether missing tables are created at startup: true or false; `replicamq sql schema` prints their DDL [default: true]
        sql_create_tables: bool, "REPLICAMQ_SQL_CREATE_TABLES", "BOOL", Restart, Kept, NoDigest;
        /// Whether sends are confirmed from a journal in directory and written to the database later, which allows only one broker: true or false [default: false]
        sql_journal: bool, "REPLICAMQ_SQL_JOURNAL", "BOOL", Restart, Kept, NoDigest;
        /// Time for which changes stay in the journal before they are written to the database, 10ms to 1h [default: 5s]
        sql_journal_interval: Interval, "REPLICAMQ_SQL_JOURNAL_INTERVAL", "TIME", Restart, Kept, NoDigest;
    }
    "Limits" {
        /// Maximum size of a client frame, and therefore of a message, 1KiB to 512MiB [default: 128MiB]
        frame_bytes_max: Bytes, "REPLICAMQ_FRAME_BYTES_MAX", "BYTES", Restart, Kept, NoDigest;
        /// Maximum size to which a compressed JMS body is inflated for a consumer of another protocol, 1KiB to 512MiB [default: half of connection_bytes_max, from 32MiB to 100MiB]
        inflated_bytes_max: Bytes, "REPLICAMQ_INFLATED_BYTES_MAX", "BYTES", Restart, Kept, NoDigest;
        /// Maximum number of concurrent client connections across all connectors; the open file limit may lower it [default: 100000]
        connections_max: u32, "REPLICAMQ_CONNECTIONS_MAX", "COUNT", Restart, Kept, NoDigest;
        /// Threads for the sockets, TLS and codecs of client connections, 0 to 64; with 0 they run on the node's thread [default: 0 with up to 3 cores, otherwise half of the cores, at most 8]
        io_threads: u32, "REPLICAMQ_IO_THREADS", "COUNT", Restart, Kept, NoDigest;
        /// Time allowed between opening a connection and sending the CONNECT frame, 1s to 10m [default: 30s]
        connect_timeout: Interval, "REPLICAMQ_CONNECT_TIMEOUT", "TIME", Restart, Kept, NoDigest;
        /// Number of heartbeat intervals, 1 to 100, after which a silent STOMP client is disconnected; fractions such as 1.5 are allowed [default: 2]
        heart_beat_grace: Factor, "REPLICAMQ_HEART_BEAT_GRACE", "FACTOR", Restart, Kept, NoDigest;
        /// Number of recent persistent sends remembered for duplicate detection, 1024 to 16777216; each uses 40 to 60 bytes of memory [default: 400000]
        duplicate_window: u32, "REPLICAMQ_DUPLICATE_WINDOW", "COUNT", Restart, Kept, NoDigest;
        /// Maximum number of queues and topics, 1 to 1000000; by default, empty and unused ones are deleted after ten minutes, or when a new one needs their place [default: 250000]
        destinations_max: u32, "REPLICAMQ_DESTINATIONS_MAX", "COUNT", Restart, Kept, NoDigest;
        /// Maximum number of durable subscriptions, active or inactive, and separately of persistent MQTT sessions, 1 to 1000000 [default: 250000]
        durables_max: u32, "REPLICAMQ_DURABLES_MAX", "COUNT", Restart, Kept, NoDigest;
        /// Maximum number of temporary queues and topics of one connection, 1 to 1000000 [default: 50000]
        connection_temporaries_max: u32, "REPLICAMQ_CONNECTION_TEMPORARIES_MAX", "COUNT", Restart, Kept, NoDigest;
        /// Maximum total size of retained MQTT messages, which are held in memory and in the store, 64KiB to 64GiB [default: 256MiB]
        mqtt_retained_bytes_max: Bytes, "REPLICAMQ_MQTT_RETAINED_BYTES_MAX", "BYTES", Restart, Kept, NoDigest;
        /// Maximum length of a selector, 1KiB to 256KiB [default: 128KiB]
        selector_bytes_max: Bytes, "REPLICAMQ_SELECTOR_BYTES_MAX", "BYTES", Restart, Kept, NoDigest;
        /// Maximum number of messages sent in one transaction [default: 1000000]
        transaction_messages_max: u32, "REPLICAMQ_TRANSACTION_MESSAGES_MAX", "COUNT", Restart, Kept, NoDigest;
        /// Maximum total size of the messages sent in one transaction [default: 1GiB]
        transaction_bytes_max: Bytes, "REPLICAMQ_TRANSACTION_BYTES_MAX", "BYTES", Restart, Kept, NoDigest;
        /// Maximum number of messages acknowledged in one transaction, 20000 to 300000 [default: 131072]
        transaction_acks_max: u32, "REPLICAMQ_TRANSACTION_ACKS_MAX", "COUNT", Restart, Kept, NoDigest;
        /// Memory for everything that client connections hold, at least 32MiB; a quarter is reserved for incoming messages and the rest for deliveries [default: 256MiB]
        connection_bytes_max: Bytes, "REPLICAMQ_CONNECTION_BYTES_MAX", "BYTES", Restart, Kept, NoDigest;
        /// Memory for messages, as a size (at least 16MiB) or a percentage of the memory available to the process; half holds non-persistent messages, which overflow to the store, and half caches messages that are next for delivery [default: 128MiB]
        memory_bytes_max: Share, "REPLICAMQ_MEMORY_BYTES_MAX", "SIZE", Restart, Kept, NoDigest;
        /// Maximum total size of stored messages, as a size or a percentage of the disk (of memory, for the memory store; the sql store takes only a size); producers block at the limit; 0 means no limit, which the memory store does not allow [default: 40%; 25% for the memory store, 0 for sql]
        store_bytes_max: Share, "REPLICAMQ_STORE_BYTES_MAX", "SIZE", Restart, Kept, NoDigest;
        /// Store usage, as a size or a percentage like store_bytes_max, at which non-persistent messages stop overflowing to the store and their producers block; with compatibility activemq, only those messages count, and they do not count towards store_bytes_max; 0 means that only store_bytes_max applies [default: 0]
        temp_bytes_max: Share, "REPLICAMQ_TEMP_BYTES_MAX", "SIZE", Restart, Kept, NoDigest;
        /// Size of each segment file of the replication log, at least 1MiB; reduced to 1/64 of the disk if that is less [default: 64MiB]
        log_segment_bytes: Bytes, "REPLICAMQ_LOG_SEGMENT_BYTES", "BYTES", Restart, Kept, NoDigest;
        /// Amount of replication log kept so that replicas can catch up; a replica that is further behind resynchronizes from a snapshot; the default is reduced to 1/16 of the disk if that is less [default: 1GiB]
        log_retention_bytes: Bytes, "REPLICAMQ_LOG_RETENTION_BYTES", "BYTES", Restart, Kept, NoDigest;
        /// Time, at least 1m, for which a replication log segment is kept after the next one is started, even if log_retention_bytes is not reached [default: 7d]
        log_retention_age: Interval, "REPLICAMQ_LOG_RETENTION_AGE", "TIME", Restart, Kept, NoDigest;
        /// Maximum bytes per second for sending a snapshot to another node, at least 64KiB, to limit the impact on clients; it is exceeded while their writes would outrun the snapshot; 0 means no limit [default: 64MiB]
        snapshot_rate: Bytes, "REPLICAMQ_SNAPSHOT_RATE", "BYTES", Restart, Kept, NoDigest;
        /// Maximum bytes per second read by the hourly scrub, which checks all stored data for corruption; 0 disables scrubbing [default: 4MiB]
        scrub_rate: Bytes, "REPLICAMQ_SCRUB_RATE", "BYTES", Restart, Kept, NoDigest;
    }
    tables {
        /// Rules for destinations. Only a file has them.
        policy: Table, Reload, Replaced, Policies(1);
        /// Permission rules. Only a file has them.
        permission: super::permission::Table, Reload, Replaced, Rules(1);
        /// Quotas. Only a file has them.
        quota: super::quota::Table, Reload, Replaced, NoDigest;
        /// Users. Only a file has them.
        user: super::user_table::Table, Reload, Replaced, NoDigest;
        /// Issuers of tokens. Only a file has them.
        issuer: super::issuer::Table, Reload, Kept, NoDigest;
        /// Network connectors. Only a file has them.
        network: super::network::table::Table, Restart, Kept, NoDigest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_is_its_key_in_capitals() {
        for (name, variable) in KEYS {
            assert_eq!(*variable, format!("REPLICAMQ_{}", name.to_uppercase()));
        }
    }

    #[test]
    fn what_the_first_source_says_wins() {
        let first = Keys {
            weight: Some(2),
            ..Keys::default()
        };
        let second = Keys {
            weight: Some(3),
            replicas: Some(5),
            ..Keys::default()
        };
        let both = first.or(second);
        assert_eq!(
            (both.weight, both.replicas, both.sync),
            (Some(2), Some(5), None)
        );
    }
}
