//! Encodings, malformed input, limits, placeholders, imports and waivers.

use std::fs;
use std::path::Path;

use super::{PATH, convert, try_convert};
use crate::activemq::{Context, Conversion, configuration_path, convert_bytes, is_xml};
use crate::file;
use crate::origin::Origins;

const CONFIGURER: &str = r#"<bean class="org.springframework.beans.factory.config.PropertyPlaceholderConfigurer">
    <property name="locations"><list><value>classpath:a.properties</value><value>file:${activemq.conf}/b.properties</value></list></property>
</bean>"#;

/// Converts the first of these files.
fn convert_files(files: &[(&str, &str)], context: &Context) -> Conversion {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    convert_bytes(
        files[0].1.as_bytes(),
        &directory.path().join(files[0].0),
        context,
    )
    .unwrap()
}

#[test]
fn every_encoding_gives_the_same_result() {
    let xml = |encoding: &str| {
        format!(
            "<?xml version='1.0' encoding='{encoding}'?>\r\n<!-- 注释 -->\r\n<broker\r\nbrokerName='队列'/>"
        )
    };
    let utf16 = |bom: &str, bytes: fn(u16) -> [u8; 2]| {
        let text = format!("{bom}{}", xml("UTF-16"));
        text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>()
    };
    let gbk = |declared| encoding_rs::GBK.encode(&xml(declared)).0.into_owned();
    for bytes in [
        xml("utf-8").into_bytes(),
        xml("UTF-16").into_bytes(),
        format!("\u{feff}{}", xml("GBK")).into_bytes(),
        utf16("\u{feff}", u16::to_le_bytes),
        utf16("\u{feff}", u16::to_be_bytes),
        utf16("", u16::to_le_bytes),
        utf16("", u16::to_be_bytes),
        gbk("GBK"),
        gbk("gb2312"),
    ] {
        assert!(is_xml(Path::new("configuration"), &bytes));
        let conversion = try_convert(&bytes).unwrap();
        assert_eq!(conversion.value("broker_name"), "队列");
        conversion.assert_reports("activemq.xml:4: <broker brokerName>");
    }
    assert!(
        try_convert(xml("EBCDIC-X"))
            .unwrap_err()
            .contains("is unknown")
    );
}

#[test]
fn an_undeclared_encoding_is_harmless_in_comments_and_refused_elsewhere() {
    for (encoding, name) in [
        (encoding_rs::WINDOWS_1252, "Aufträge"),
        (encoding_rs::WINDOWS_1252, "München"),
        (encoding_rs::WINDOWS_1251, "Заказы"),
        (encoding_rs::GBK, "队列"),
    ] {
        let convert = |declaration: &str, value: &str| {
            let xml = format!("{declaration}\n<!-- {name} -->\n<broker brokerName='{value}'/>");
            try_convert(encoding.encode(&xml).0).map(|it| it.value("broker_name"))
        };
        let own = format!("<?xml version='1.0' encoding='{}'?>", encoding.name());
        assert_eq!(convert(&own, name).unwrap(), name);
        for wrong in ["", "<?xml version='1.0' encoding='UTF-8'?>"] {
            assert_eq!(convert(wrong, "plain").unwrap(), "plain");
            let error = convert(wrong, name).unwrap_err();
            let expected = format!("{PATH}: line 3 is not valid UTF-8");
            assert!(error.starts_with(&expected), "{error}");
        }
    }
}

#[test]
fn quotes_around_the_value_of_a_placeholder_get_a_warning() {
    let xml = format!("<beans>{CONFIGURER}<broker brokerName='${{name}}'/></beans>");
    let files = [("activemq.xml", &*xml), ("a.properties", "name=\"a\"")];
    let conversion = convert_files(&files, &Context::isolated(true));
    assert_eq!(conversion.value("broker_name"), "\"a\"");
    conversion.assert_reports("a.properties: the quotes around the value of name");
}

#[test]
fn a_control_character_in_a_password_is_named() {
    let broker = "<broker><plugins><simpleAuthenticationPlugin><users>\n<authenticationUser username='a' password='${p}'/></users></simpleAuthenticationPlugin></plugins></broker>";
    let xml = format!("<beans>{CONFIGURER}{broker}</beans>");
    let files = [("activemq.xml", &*xml), ("a.properties", r"p=C:\temp")];
    let conversion = convert_files(&files, &Context::isolated(true));
    let error = conversion.resolve().unwrap_err().to_string();
    assert!(error.contains("activemq.xml:4: "), "{error}");
    assert!(error.contains("it has a tab (U+0009)"), "{error}");
    assert!(!error.contains("C:"), "{error}");
}

#[test]
fn malformed_xml_gets_its_line_and_cause() {
    for (content, line, cause) in [
        ("<a>\n</b>", 3, "</b> does not close <a> of line 2"),
        (
            "<a x='1'\n password='hunter2&b=2'/>",
            3,
            "password has a bare &",
        ),
        ("<a password='hunter2<'/>", 2, "write & as &amp;"),
        ("<a\n\n x=1/>", 4, "not in straight quotes"),
        ("<a x=“1”/>", 2, "a typographic quote"),
        ("<a\u{a0}x='1'/>", 2, "a no-break space"),
        ("<a x='1'\n x='2'/>", 3, "occurs twice"),
        (
            "<a x=\"1\" <!-- why --> y=\"2\"/>",
            2,
            "a comment cannot stand inside a tag",
        ),
        (
            "<aname=\"1\"/>",
            2,
            "put a space before the first attribute",
        ),
        ("\n<!-- open", 3, "a comment does not end"),
        ("<a x='1/>\n<b y='2'/>", 2, "no closing quote"),
        ("&nbsp;", 2, "unknown entity"),
        ("</broker>\n<broker>", 3, "a second root element"),
        ("</broker>\n\nx<broker>", 4, "text outside the root element"),
    ] {
        let error = try_convert(format!("<broker>\n{content}</broker>")).unwrap_err();
        assert!(
            error.starts_with(&format!("{PATH}:{line}: malformed XML")),
            "{content}: {error}"
        );
        assert!(
            error.contains(cause) && !error.contains("hunter2"),
            "{content}: {error}"
        );
    }
    assert!(
        try_convert("<beans>\n<broker>")
            .unwrap_err()
            .contains(":2: malformed XML: <broker> is never closed")
    );
    assert!(try_convert("").unwrap_err().contains("no root element"));
    assert!(try_convert("<beans/>").unwrap_err().contains("no <broker>"));
}

#[test]
fn entities_and_deep_nesting_are_refused() {
    let declared =
        "<!DOCTYPE broker [<!ENTITY name SYSTEM 'file:name.txt'>]><broker brokerName='&name;'/>";
    assert!(
        try_convert(declared)
            .unwrap_err()
            .contains("DTD declarations are not supported")
    );
    let named = "<!DOCTYPE beans SYSTEM 'spring-beans.dtd'><broker brokerName='&#x41;&lt;'/>";
    assert_eq!(try_convert(named).unwrap().value("broker_name"), "A<");
    assert!(
        try_convert("<a>".repeat(100_000))
            .unwrap_err()
            .contains("more than 64 deep")
    );
}

#[test]
fn placeholders_take_flags_then_files_then_the_environment_then_defaults() {
    let xml = format!(
        "<beans>{CONFIGURER}<broker brokerName='${{a}} ${{b}} ${{c}} ${{d}} ${{E}} ${{f:${{a}}!}} ${{${{g}}}} #{{h.i}} ${{HOSTNAME}}'/></beans>"
    );
    let mut context = Context::isolated(true);
    context.options.property = vec![("a".into(), "flag".into()), ("h.i".into(), "given".into())];
    context.variables = |name| match name {
        "ACTIVEMQ_OPTS" => Some("-Xmx1G -Dc=option -Dd=option".to_owned()),
        "E" => Some("variable".to_owned()),
        _ => None,
    };
    let first = (
        "a.properties",
        "# C:\\users\na=first\nb=first\nc = ${b}\\u00e9\ng: d",
    );
    let conversion = convert_files(
        &[("activemq.xml", &xml), first, ("b.properties", "b=second")],
        &context,
    );
    assert_eq!(
        conversion.config().broker_name.unwrap(),
        "flag second secondé option variable flag! option given machine"
    );

    let without_file = convert_files(&[("activemq.xml", &xml), first], &context);
    without_file.assert_reports("b.properties: No such file");
    assert_eq!(
        without_file.obstacles(),
        1,
        "a default stood in for an unreadable file"
    );
}

#[test]
fn an_undefined_placeholder_is_never_used_literally() {
    let conversion = convert(
        "<broker useJmx='${jmx}'><networkConnectors>\n<networkConnector uri='static:(tcp://b:1)' userName='#{user()}' password='${bridge.password}'/></networkConnectors></broker>",
    );
    assert_eq!(conversion.obstacles(), 2, "{}", conversion.report());
    conversion.assert_reports(":2: <networkConnector password>: ${bridge.password} is undefined");
    conversion.assert_reports("#{user()} is not evaluated");
    let table = conversion.table();
    assert_eq!(
        table["network"][0]
            .as_table()
            .unwrap()
            .keys()
            .collect::<Vec<_>>(),
        ["uri"]
    );
    let refusal = file::parse(
        &conversion.toml(),
        Path::new("out.toml"),
        &mut Origins::default(),
    );
    assert!(
        refusal
            .unwrap_err()
            .to_string()
            .contains("were not converted")
    );
}

#[test]
fn properties_that_refer_to_each_other_end_with_an_error() {
    let xml = format!(
        "<beans>{CONFIGURER}<broker brokerName='${{p0}}' dataDirectory='${{own}}'/></beans>"
    );
    let levels =
        (0..12).map(|level| format!("p{level}={}\n", format!("${{p{}}}", level + 1).repeat(50)));
    let properties = levels.collect::<Vec<_>>().concat() + "p12=x\nown=${own}";
    let conversion = convert_files(
        &[("activemq.xml", &xml), ("a.properties", &properties)],
        &Context::isolated(true),
    );
    conversion.assert_reports("${own} is undefined or refers to itself");
    assert_eq!(conversion.value("broker_name"), "");
}

#[test]
fn the_installation_is_found_from_the_file_or_the_environment() {
    let xml = "<broker brokerName='${activemq.home} ${activemq.base} ${activemq.conf} ${activemq.data}'/>";
    let name = |path: &str, context: &Context| {
        convert_bytes(xml.as_bytes(), Path::new(path), context)
            .unwrap()
            .value("broker_name")
    };
    let mut context = Context::isolated(false);
    assert_eq!(name("/a/conf/x.xml", &context), "/a /a /a/conf /a/data");
    assert_eq!(name("/a/x.xml", &context), "/a /a /a /a/data");
    context.variables = |name| (name == "ACTIVEMQ_HOME").then(|| "/home".to_owned());
    assert_eq!(name("/a/x.xml", &context), "/home /home /a /home/data");
    context.directory = Some("/volume".into());
    assert_eq!(name("/a/x.xml", &context), "/home /home /a /volume");
    context.options.property = vec![("activemq.data".into(), "/given".into())];
    assert_eq!(name("/a/x.xml", &context), "/home /home /a /given");
}

#[test]
fn imports_are_local_relative_and_read_once() {
    let main = "<beans><import resource='parts/broker.xml'/><import resource='jetty.xml'/></beans>";
    let broker =
        "<beans><import resource='../activemq.xml'/>\n<broker brokerName='imported'/></beans>";
    let context = Context::isolated(true);
    let conversion = convert_files(
        &[("activemq.xml", main), ("parts/broker.xml", broker)],
        &context,
    );
    assert_eq!(conversion.config().broker_name.unwrap(), "imported");
    conversion.assert_reports("broker.xml:2: <broker brokerName>");
    conversion.assert_reports("jetty.xml: No such file");
    for (resource, reason) in [
        ("camel.xml", "camel.xml: "),
        ("http://127.0.0.1:1/a.xml", "not a URL"),
        ("a/*.xml", "or a pattern"),
    ] {
        let conversion = convert(&format!("<broker/><import resource='{resource}'/>"));
        conversion.assert_reports(reason);
        conversion.assert_reports("stops serve without --waive import");
    }
}

#[test]
fn unknown_input_stops_the_broker_unless_it_is_harmless_or_waived() {
    let xml = "<beans><broker newTuning='1'><plugins><bean class='com.example.Audit'/><statisticsBrokerPlugin/></plugins></broker>
        <camelContext><route/></camelContext><bean class='com.example.broker'/></beans>";
    let obstacles = |waive: &[&str]| {
        let mut context = Context::isolated(false);
        context.options.waive = waive.iter().map(ToString::to_string).collect();
        let conversion = convert_bytes(xml.as_bytes(), Path::new(PATH), &context).unwrap();
        conversion.assert_reports("<broker newTuning>: there is no equivalent\n");
        conversion.obstacles()
    };
    assert_eq!(obstacles(&[]), 3);
    assert_eq!(obstacles(&["Audit", "plugins", "route"]), 2);
    assert_eq!(obstacles(&["Audit", "camelContext", "bean"]), 0);
}

#[test]
fn spring_notation_means_the_same_as_xbean_notation() {
    let spring = convert(
        "<bean id='store' class='org.apache.activemq.store.kahadb.KahaDBPersistenceAdapter' p:directory='/store'/>
         <bean class='org.apache.activemq.broker.BrokerService' init-method='start'>
           <property name='brokerName'><value> b </value></property>
           <property name='persistenceAdapter' ref='store'/>
           <property name='transportConnectors'><list>
             <bean class='org.apache.activemq.broker.TransportConnector'><property name='uri' value='tcp://a:1'/></bean>
           </list></property>
         </bean>",
    );
    let xbean = convert(
        "<amq:broker brokerName='b'><amq:persistenceAdapter><amq:kahaDB directory='/store'/></amq:persistenceAdapter>
           <amq:transportConnectors><amq:transportConnector uri='tcp://a:1'/></amq:transportConnectors></amq:broker>",
    );
    assert_eq!(spring.table(), xbean.table());
    assert_eq!(spring.config().directory, Path::new("/store/replicamq"));
}

#[test]
fn text_from_the_file_stays_text() {
    let conversion = convert(
        "<broker dataDirectory='/a&#10;store = \"memory\"&#27;\\'><plugins><bean class='a&#10;weight = 1'/></plugins></broker>",
    );
    assert!(
        conversion
            .value("shared_directory")
            .starts_with("/a\nstore = \"memory\"\u{1b}\\/")
    );
    assert_eq!(
        (conversion.value("store"), conversion.value("weight")),
        ("shared".into(), String::new())
    );
    conversion.assert_reports("a\\nweight = 1");
}

#[test]
fn xbean_uris_name_files() {
    for (argument, path) in [
        ("xbean:file:///a/b.xml", "/a/b.xml"),
        ("xbean:file:conf/b.xml?validate=false", "conf/b.xml"),
        ("xbean:/a/b.xml", "/a/b.xml"),
        ("xbean:classpath:Cargo.toml", "Cargo.toml"),
        ("a?b.xml", "a?b.xml"),
    ] {
        assert_eq!(configuration_path(Path::new(argument)), Path::new(path));
    }
    assert!(is_xml(Path::new("a.xml"), b"") && !is_xml(Path::new("a.xml"), b"weight = 1"));
    assert!(!is_xml(Path::new("a.toml"), b""));
}

#[test]
fn a_tool_needs_only_the_placeholders_that_locate_the_broker() {
    let load = |directory: &str, port: &str| {
        let xml = format!(
            "<beans><broker><persistenceAdapter><kahaDB directory='{directory}'/></persistenceAdapter>
               <networkConnectors><networkConnector uri='${{x.peers}}'/></networkConnectors>
               <plugins><bean class='a.Audit'/><simpleAuthenticationPlugin><users>
                 <authenticationUser username='${{x.user}}' password='${{x.password}}' groups='g'/>
               </users></simpleAuthenticationPlugin></plugins></broker>
             <bean class='org.apache.activemq.web.WebConsolePort' p:host='127.0.0.1' p:port='{port}'/></beans>"
        );
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, xml).unwrap();
        crate::load_file(file.path()).map_err(|refusal| refusal.to_string())
    };
    assert_eq!(load("/a", "7").unwrap().admin.unwrap().bind.port, 7);
    assert!(
        load("${x.data}", "7")
            .unwrap_err()
            .contains("${x.data} is undefined")
    );
    assert!(
        load("/a", "${x.port}")
            .unwrap_err()
            .contains("${x.port} is undefined")
    );
}

#[test]
fn a_password_that_looks_like_a_placeholder_stays_out_of_the_report() {
    let conversion = convert(
        "<broker><persistenceAdapter><replicatedLevelDB zkPassword='a${hunter2}'/></persistenceAdapter></broker>",
    );
    assert!(conversion.obstacles() == 1 && !conversion.report().contains("hunter2"));
}
