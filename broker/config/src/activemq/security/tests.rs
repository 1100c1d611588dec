//! Conversions of security settings, checked on the resulting TOML and report.

use std::fs;

use toml::Table;

use crate::activemq::{Context, XmlOptions, convert_bytes};

mod ldap;

const TLS: &str = r#"<sslContext><sslContext keyStore="file:/ks" keyStorePassword="hunter2" trustStore="file:/ts"/></sslContext>"#;
const PROPERTIES: &str = "org.apache.activemq.jaas.PropertiesLoginModule";
const GUEST: &str = "org.apache.activemq.jaas.GuestLoginModule";
const LDAP: &str = r#"org.apache.activemq.jaas.LDAPLoginModule sufficient connectionURL="ldap://a:1/dc=x ldap://b:1/dc=x" userBase="ou=people" userSearchMatching="uid={0}""#;
const REALM_FILE: &str = "security.HashLoginService' p:config='/realm'";
const JAAS: &str = r#"<plugins><jaasAuthenticationPlugin configuration="a"/></plugins>"#;

#[derive(Default)]
struct Case<'a> {
    broker: &'a str,
    beans: &'a str,
    /// In the directory `conf`, which results show as `CONF`.
    files: &'a [(&'a str, &'a str)],
    waive: &'a str,
}

struct Converted {
    keys: Table,
    report: String,
}

impl Case<'_> {
    fn convert(&self) -> Converted {
        let directory = tempfile::tempdir().unwrap();
        let conf = directory.path().join("conf");
        fs::create_dir_all(conf.join("jetty")).unwrap();
        for (name, text) in self.files {
            fs::write(conf.join(name), text).unwrap();
        }
        let context = Context {
            options: XmlOptions {
                waive: vec![self.waive.to_owned()],
                ..XmlOptions::default()
            },
            variables: |name| (name == "MASTER").then(|| "master".to_owned()),
            ..Context::isolated(true)
        };
        let xml = format!(
            "<beans>{}<broker>{}</broker></beans>",
            self.beans, self.broker
        );
        let conversion =
            convert_bytes(xml.as_bytes(), &conf.join("activemq.xml"), &context).unwrap();
        let shortened = |text: String| text.replace(conf.to_str().unwrap(), "CONF");
        assert!(!conversion.report().contains("hunter2"));
        Converted {
            keys: shortened(conversion.toml()).parse().unwrap(),
            report: shortened(conversion.report()),
        }
    }
}

impl Converted {
    /// The broker would start, with these keys among others.
    #[track_caller]
    fn has(&self, expected: &str) -> &Self {
        assert!(!self.keys.contains_key("unconverted"), "{}", self.report);
        for (key, value) in expected.parse::<Table>().unwrap() {
            assert_eq!(self.keys.get(&key), Some(&value), "{key}\n{}", self.report);
        }
        self
    }

    #[track_caller]
    fn lacks(&self, key: &str) -> &Self {
        assert_eq!(self.keys.get(key), None, "{key}");
        self
    }

    #[track_caller]
    fn says(&self, text: &str) -> &Self {
        assert!(self.report.contains(text), "{}", self.report);
        self
    }

    #[track_caller]
    fn stops(&self, text: &str) -> &Self {
        let is_cause = |line: &str| line.contains(text) && line.contains("(stops serve");
        assert!(self.report.lines().any(is_cause), "{}", self.report);
        self
    }
}

fn broker(broker: &str) -> Converted {
    Case {
        broker,
        ..Case::default()
    }
    .convert()
}

fn realm(modules: &str) -> Converted {
    let files = &[("login.config", &*format!("a {{\n{modules};\n}};"))];
    Case {
        broker: JAAS,
        files,
        ..Case::default()
    }
    .convert()
}

fn authorization(map: &str) -> Converted {
    broker(&format!(
        "<plugins><simpleAuthenticationPlugin/><authorizationPlugin><map>{map}</map></authorizationPlugin></plugins>"
    ))
}

fn connectors(uris: &[&str]) -> String {
    let each = uris
        .iter()
        .map(|uri| format!("<transportConnector uri='{uri}'/>"));
    format!(
        "<transportConnectors>{}</transportConnectors>",
        each.collect::<Vec<_>>().concat()
    )
}

#[test]
fn simple_users_keep_their_exact_passwords_and_the_last_of_a_name_wins() {
    broker(
        r#"<plugins><simpleAuthenticationPlugin anonymousAccessAllowed="true" anonymousGroup="all"><users>
        <authenticationUser username="a" password="old" groups="admins"/>
        <authenticationUser userName="a" password=" hunter2&quot;" groups="x, y"/>
        <authenticationUser username="b" password=""/>
        </users></simpleAuthenticationPlugin></plugins>"#,
    )
    .has("anonymous_access = true\nanonymous_group = 'all'\nadmin_login = true\nuser = [{name = 'a', password = ' hunter2\"', groups = ['x', 'y']}]")
    .says("cannot log in");
}

#[test]
fn plugins_without_users_or_rules_admit_nobody() {
    broker("<plugins><simpleAuthenticationPlugin/></plugins>").has("client_login = true");
    broker("<plugins><authorizationPlugin/></plugins>")
        .has("client_login = true\npermission = [{queue = '>', admin = []}]");
}

#[test]
fn lists_default_entries_and_temporary_destinations_become_rules() {
    authorization(
        r#"<authorizationMap><authorizationEntries><authorizationEntry queue="a.>, topic://b" read="x,*"/></authorizationEntries>
        <defaultEntry><authorizationEntry admin="y"/></defaultEntry>
        <tempDestinationAuthorizationEntry><tempDestinationAuthorizationEntry write="z"/></tempDestinationAuthorizationEntry>
        </authorizationMap>"#,
    )
    .has("permission = [
        {queue = 'a.>', read = ['x', '*'], write = [], admin = []},
        {topic = 'b', read = ['x', '*'], write = [], admin = []},
        {queue = '>', topic = '>', read = [], write = [], admin = ['y']},
        {temporary = true, read = [], write = ['z'], admin = []}]");
}

#[test]
fn rules_that_would_change_their_meaning_stop_the_broker() {
    let entry = |map: &str, entry: &str| {
        authorization(&format!(
            "<authorizationMap {map}><authorizationEntries><authorizationEntry {entry} read='x'/></authorizationEntries></authorizationMap>"
        ))
    };
    entry("", "queue='a' topic='b'").stops("only one of queue and topic");
    entry(
        "groupClass='org.apache.activemq.jaas.UserPrincipal'",
        "queue='a'",
    )
    .stops("groupClass");
    authorization("<cachedLDAPAuthorizationMap/>").stops("--waive cachedLDAPAuthorizationMap");
}

#[test]
fn a_missing_login_config_stops_the_broker_until_its_plugin_is_waived() {
    broker(JAAS).stops("CONF/login.config");
    let waive = "jaasAuthenticationPlugin";
    Case {
        broker: JAAS,
        waive,
        ..Case::default()
    }
    .convert()
    .has("client_login = false");
    realm("a.B needed").stops("login.config:2");
}

#[test]
fn only_modules_that_can_admit_a_user_alone_are_used() {
    let users =
        format!("{PROPERTIES} required org.apache.activemq.jaas.properties.user=u baseDir=\"/b\"");
    realm(&format!("{GUEST} sufficient credentialsInvalidate=true; {users}"))
        .has("users_properties = '/b/u'\nanonymous_access = true\nanonymous_user = 'guest'\nanonymous_group = 'guests'");
    realm(&format!("{GUEST} sufficient; {users}"))
        .has("")
        .lacks("users_properties");
    realm(&format!("{users}; {GUEST} sufficient"))
        .has("")
        .lacks("anonymous_access");
    realm(&format!("{users}; {GUEST} required")).stops("two required modules");
    realm(&format!("{users} strict=true")).stops("<PropertiesLoginModule strict>");
    realm("com.example.OtpModule required").stops("--waive OtpModule");
}

#[test]
fn ldap_searches_keep_their_scope_and_the_dn_of_the_url() {
    let groups = r#"roleName=cn roleBase="ou=groups" roleSearchMatching="(member={0})" roleSearchSubtree=true"#;
    realm(&format!("{LDAP} {groups} connectionUsername=\"cn=m\" connectionPassword=hunter2 userRoleName=memberOf"))
        .has("ldap_url = 'ldap://a:1,ldap://b:1'\nldap_user_base = 'ou=people,dc=x'\nldap_user_subtree = false\nldap_group_base = 'ou=groups,dc=x'\nldap_group_subtree = true\nldap_bind_password = 'hunter2'")
        .lacks("ldap_user_group_attribute");
    realm(&format!("{LDAP} connectionPassword=\"${{ldap.password}}\"")).stops("ldap.password");
    let login = format!("a {{ {PROPERTIES} sufficient; {LDAP}; }};");
    let files = &[
        ("login.config", &*login),
        ("user", "a=1"),
        ("group", "admins=a,gone"),
    ];
    Case {
        broker: JAAS,
        files,
        ..Case::default()
    }
    .convert()
    .stops("\"gone\"");
}

#[test]
fn the_dual_plugin_accepts_only_certificates_over_tls() {
    let login = format!(
        "activemq-domain {{ {PROPERTIES} required; }}; activemq-ssl-domain {{ org.apache.activemq.jaas.TextFileCertificateLoginModule required org.apache.activemq.jaas.textfiledn.group=g; }};"
    );
    let ports = connectors(&["ssl://127.0.0.1:1?wantClientAuth=true"]);
    let broker = &format!("{TLS}{ports}<plugins><jaasDualAuthenticationPlugin/></plugins>");
    Case { broker, files: &[("login.config", &login)], ..Case::default() }
        .convert()
        .has("tls_client_auth = 'need'\ncertificate_fallback = false\ncertificate_groups = 'CONF/g'\ngroups_properties = 'CONF/group'");
}

#[test]
fn each_connector_keeps_its_tls_options() {
    let convert = |uris: &[&str]| broker(&format!("{TLS}{}", connectors(uris)));
    convert(&["ssl://127.0.0.1:1", "tcp://127.0.0.1:2?needClientAuth=true"])
        .has("tls_keystore = '/ks'\ntls_keystore_password = 'hunter2'\ntls_truststore = '/ts'")
        .lacks("tls_client_auth")
        .says("/ks: No such file");
    convert(&[
        "ssl://127.0.0.1:1",
        "stomp+nio+ssl://127.0.0.1:2?transport.needClientAuth=true",
    ])
    .has("tls_client_auth = 'want'\nopenwire = 'ssl://127.0.0.1:1?wantClientAuth=false'\nstomp = 'ssl://127.0.0.1:2?needClientAuth=true'");
    convert(&["ssl://127.0.0.1:1?needClientAuth=true"]).has("tls_client_auth = 'need'");
    let listing = |list| {
        convert(&[&format!(
            "ssl://127.0.0.1:1?transport.enabledProtocols={list}"
        )])
    };
    listing("TLSv1.3,TLSv1.1").has("openwire = 'ssl://127.0.0.1:1?enabledProtocols=TLSv1.3'");
    listing("TLSv1.2%2CTLSv1.3").has("openwire = 'ssl://127.0.0.1:1'");
    listing("TLSv1,TLSv1.1").stops("neither TLSv1.2 nor TLSv1.3");
    broker(&TLS.replace("trustStore=", "crlPath='crl' trustStore=")).stops("revocation");
}

#[test]
fn an_encrypted_property_is_decrypted_or_undefined() {
    let convert = |variable: &str, output: &str, ciphertext: &str| {
        let beans = &format!(
            r#"<bean id="c" class="org.jasypt.encryption.pbe.config.EnvironmentStringPBEConfig"><property name="passwordEnvName" value="{variable}"/></bean>
            <bean id="e" class="org.jasypt.encryption.pbe.StandardPBEStringEncryptor"><property name="config" ref="c"/>{output}</bean>
            <bean class="org.jasypt.spring4.properties.EncryptablePropertyPlaceholderConfigurer"><constructor-arg ref="e"/><property name="location" value="classpath:p"/></bean>"#
        );
        let broker = "<plugins><simpleAuthenticationPlugin><users><authenticationUser username='a' password='${a.password}'/></users></simpleAuthenticationPlugin></plugins>";
        let files = &[("p", &*format!("a.password=ENC({ciphertext})"))];
        Case {
            broker,
            beans,
            files,
            waive: "",
        }
        .convert()
    };
    let base64 = "/iWzlhgnePZ+4vD1vvy65SYNuDA3UAG6";
    let user = "user = [{name = 'a', password = 'pässword 1'}]";
    convert("MASTER", "", base64).has(user);
    let output = r#"<property name="stringOutputType" value="hexadecimal"/>"#;
    convert(
        "MASTER",
        output,
        "FE25B396182778F67EE2F0F5BEFCBAE5260DB830375001BA",
    )
    .has(user);
    let undefined = convert("UNSET", "", base64);
    undefined
        .stops("--property a.password=")
        .says("UNSET is not set");
    assert_eq!(undefined.keys["user"][0].get("password"), None);
}

#[test]
fn an_undecodable_jolokia_policy_stops_the_broker() {
    let converted = Case {
        beans: &jetty(REALM_FILE, ""),
        files: &[("jolokia-access.xml", "<restrict>\n\0</restrict>")],
        ..Case::default()
    }
    .convert();
    converted.stops("CONF/jolokia-access.xml: line 2 has a NUL");
}

/// The Spring layout, with this login service and these further beans.
fn jetty(service: &str, more: &str) -> String {
    let mapping = |paths: &str, roles: &str| {
        format!(
            "<bean class='org.eclipse.jetty.security.ConstraintMapping' p:pathSpec='{paths}'><property name='constraint'><bean class='org.eclipse.jetty.util.security.Constraint' p:roles='{roles}' p:authenticate='true'/></property></bean>"
        )
    };
    format!(
        r##"<bean class='org.eclipse.jetty.{service}/>{}{}{more}
        <bean class="org.apache.activemq.web.WebConsolePort" p:host="0.0.0.0" p:port="9161"/>
        <bean id="Server" class="org.eclipse.jetty.server.Server"/>
        <bean class="org.springframework.beans.factory.config.MethodInvokingFactoryBean" p:targetObject-ref="Server"><property name="arguments"><list>
        <bean class="org.eclipse.jetty.server.ServerConnector" p:host="#{{systemProperties['jetty.host']}}" p:port="#{{systemProperties['jetty.port']}}"><constructor-arg ref="Server"/></bean>
        </list></property></bean>"##,
        mapping("/,*.jsp", "user,admin"),
        mapping("*.action", "admin"),
    )
}

#[test]
fn jetty_gives_the_console_its_address_users_and_roles() {
    let convert = |more: &str| {
        let beans = &jetty(
            "security.HashLoginService' p:config='${activemq.conf}/realm'",
            more,
        );
        Case {
            beans,
            ..Case::default()
        }
        .convert()
    };
    convert("")
        .has("admin = 'tcp://0.0.0.0:9161'\nadmin_realm = 'CONF/realm'\nadmin_groups = 'admin'\nmonitor_groups = 'user'")
        .has("client_login = false");
    convert("<bean class='org.eclipse.jetty.server.handler.InetAccessHandler'/>")
        .has("admin = 'tcp://127.0.0.1:9161'");
    let secure = "<bean id='f' class='org.eclipse.jetty.util.ssl.SslContextFactory$Server' p:keyStorePath='/ks' p:keyStorePassword='OBF:1v2j1uum1xtv1zej1zer1xtn1uvk1v1v'/>
        <bean class='org.eclipse.jetty.server.ServerConnector' p:port='8443'><constructor-arg ref='f'/></bean>";
    convert(secure).has(
        "admin = 'https://0.0.0.0:8443'\ntls_keystore = '/ks'\ntls_keystore_password = 'password'",
    );
    convert(&secure.replace("8443", "${https.port}")).stops("https.port");
    convert("<bean class='org.eclipse.jetty.server.handler.HandlerList'><property name='handler'><bean class='com.example.Sso'/></property></bean>").stops("com.example.Sso");
}

#[test]
fn messaging_users_get_roles_only_if_the_console_shares_their_realm() {
    let convert = |broker, service: &str| {
        let files = &[("login.config", &*format!("a {{ {PROPERTIES} required; }};"))];
        Case {
            broker,
            beans: &jetty(service, ""),
            files,
            waive: "JDBCLoginService",
        }
        .convert()
    };
    let jaas = "jaas.JAASLoginService' p:loginModuleName='a'";
    convert(JAAS, jaas)
        .has("admin_groups = 'admin'")
        .lacks("admin_users_properties");
    convert("", jaas)
        .has("admin_users_properties = 'CONF/user'")
        .lacks("users_properties");
    convert(JAAS, "security.JDBCLoginService'")
        .has("admin_login = true")
        .lacks("admin_groups");
}

#[test]
fn the_modular_jetty_layout_is_read_from_its_properties() {
    let security = r#"<!DOCTYPE Configure PUBLIC "-//Jetty//Configure//EN" "configure.dtd"><Configure>
        <New class="org.eclipse.jetty.security.jaas.JAASLoginService"><Set name="loginModuleName">a</Set></New>
        <Call name="put"><Arg>/admin/*</Arg><Arg><Array><Item>admins</Item></Array></Arg></Call>
        <Call name="put"><Arg>/*</Arg><Arg><Array><Item>users</Item><Item>admins</Item></Array></Arg></Call></Configure>"#;
    let files = &[
        ("login.config", &*format!("a {{ {PROPERTIES} required; }};")),
        (
            "jetty-spring.properties",
            "jettyXmlFiles=jetty.xml,jetty-security.xml\njetty.http.host=::1\njetty.http.port=9161",
        ),
        ("jetty/jetty-security.xml", security),
    ];
    let beans = "<bean class='org.apache.activemq.spring.jetty.JettyServerBean'/>";
    Case {
        beans,
        files,
        ..Case::default()
    }
    .convert()
    .has(
        "admin = 'tcp://[::1]:9161'\nadmin_groups = 'admins'\nadmin_users_properties = 'CONF/user'",
    )
    .lacks("monitor_groups");
}

#[test]
fn the_jetty_system_properties_override_the_port_bean() {
    let context = Context {
        variables: |name| (name == "ACTIVEMQ_OPTS").then(|| "-Djetty.host=127.0.0.1".to_owned()),
        ..Context::isolated(false)
    };
    let xml = format!("<beans>{}<broker/></beans>", jetty(REALM_FILE, ""));
    let conversion = convert_bytes(xml.as_bytes(), "/mq/a.xml".as_ref(), &context);
    let toml = conversion.unwrap().toml();
    assert!(toml.contains(r#"admin = "tcp://127.0.0.1:9161""#), "{toml}");
}

#[test]
fn the_console_is_no_way_around_client_certificates() {
    let convert = |uris: &[&str]| {
        let users = "<users><authenticationUser username='a' password='b'/></users>";
        let broker = &format!(
            "{TLS}{}<plugins><simpleAuthenticationPlugin>{users}</simpleAuthenticationPlugin></plugins>",
            connectors(uris)
        );
        Case {
            broker,
            beans: &jetty(REALM_FILE, ""),
            ..Case::default()
        }
        .convert()
    };
    let strict = "ssl://127.0.0.1:1?needClientAuth=true";
    convert(&[strict]).has("admin = 'tcp://127.0.0.1:9161'");
    convert(&[strict, "tcp://127.0.0.1:2"]).has("admin = 'tcp://0.0.0.0:9161'");
    convert(&[&format!("{strict}&amp;transport.verifyHostName=true")]).stops("verifyHostName");
}

#[test]
fn plugins_behind_an_expression_or_an_undefined_placeholder_stop_the_broker() {
    for value in ["#{T(a.B).plugins()}", "${plugins}"] {
        let xml = format!("<beans><broker plugins='{value}'/></beans>");
        let conversion = convert_bytes(
            xml.as_bytes(),
            "/mq/a.xml".as_ref(),
            &Context::isolated(false),
        );
        assert_eq!(conversion.unwrap().obstacles(), 1, "{value}");
    }
}

#[test]
fn a_password_that_resembles_a_placeholder_stays_out_of_the_report() {
    realm(&format!("{LDAP} connectionPassword=\"a${{hunter2}}\"")).stops("the password contains");
    broker(
        "<persistenceAdapter><replicatedLevelDB securityToken='a${hunter2}'/></persistenceAdapter>",
    )
    .stops("the password contains");
    let secure = "<bean class='org.eclipse.jetty.server.ssl.SslSocketConnector' p:keystore='/ks' p:password='a#{hunter2}'/>";
    Case {
        beans: &jetty(REALM_FILE, secure),
        ..Case::default()
    }
    .convert()
    .stops("the password contains");
}

#[test]
fn waiving_a_custom_module_leaves_the_required_one_after_it_in_force() {
    let login = format!("a {{ com.example.Otp required; {PROPERTIES} required; }};");
    let convert = |waive| {
        Case {
            broker: JAAS,
            files: &[("login.config", &login)],
            waive,
            beans: "",
        }
        .convert()
    };
    convert("").stops("--waive Otp");
    convert("Otp").has("users_properties = 'CONF/user'");
}
