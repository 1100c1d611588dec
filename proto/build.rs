//! Compiles the contracts with protox, so that nobody has to install protoc.

use std::error::Error;
use std::path::Path;

use tonic_prost_build::Builder;

fn main() -> Result<(), Box<dyn Error>> {
    let messages = [
        "replicamq/store/v1/batch.proto",
        "replicamq/store/v1/message.proto",
        "replicamq/archive/v1/archive.proto",
        "replicamq/management/v1/management.proto",
        "replicamq/site/v1/site.proto",
        "replicamq/site/v1/stream.proto",
    ];
    let services = [
        "replicamq/replication/v1/replication.proto",
        "replicamq/admin/v1/admin.proto",
        "replicamq/site_link/v1/link.proto",
    ];
    for file in messages.iter().chain(&services) {
        println!("cargo:rerun-if-changed={file}");
    }
    with_hashable_targets(tonic_prost_build::configure())
        .bytes(".")
        .boxed(".replicamq.store.v1.Message.external_body")
        .boxed(".replicamq.store.v1.Message.mqtt")
        .boxed(".replicamq.store.v1.Message.sent_by")
        .boxed(".replicamq.store.v1.Message.origin")
        .boxed(".replicamq.archive.v1.Record.kind.entry")
        .boxed(".replicamq.archive.v1.Target.mqtt_session")
        .boxed(".replicamq.site.v1.Message.kind.state")
        .build_client(false)
        .build_server(false)
        .compile_fds(protox::compile(messages, ["."])?)?;
    if std::env::var_os("CARGO_FEATURE_GRPC").is_some() {
        let mut builder = tonic_prost_build::configure()
            .bytes(".")
            .extern_path(".replicamq.archive.v1", "crate::archive::v1")
            .extern_path(".replicamq.management.v1", "crate::management::v1")
            .boxed("statistics")
            .message_attribute(".replicamq.admin.v1.SiteStatus", "#[derive(Eq)]")
            .message_attribute(".replicamq.admin.v1.EffectiveLimit", "#[derive(Eq, Hash)]")
            .message_attribute(".replicamq.admin.v1.BrokerTotals", "#[derive(Eq, Hash)]")
            .message_attribute(
                ".replicamq.admin.v1.ChangeHistoryResponse",
                "#[derive(Eq, Hash)]",
            )
            .extern_path(".replicamq.store.v1", "crate::store::v1");
        if std::env::var_os("CARGO_FEATURE_JSON").is_some() {
            builder = with_json(builder);
        }
        builder.compile_fds(protox::compile(services, ["."])?)?;
        let admin = Path::new(&std::env::var("OUT_DIR")?).join("replicamq.admin.v1.rs");
        std::fs::write(&admin, share_unary_calls(&std::fs::read_to_string(&admin)?))?;
    }
    Ok(())
}

/// Points the generated client and server at `src/unary.rs`. tonic's `codec_path` cannot, because it keeps the types.
fn share_unary_calls(generated: &str) -> String {
    const CODEC: &str = "let codec = tonic_prost::ProstCodec::default();";
    const CLIENT: &str = "self.inner.unary(req, path, codec)";
    const SERVER: &str = "grpc.unary(method, req)";
    assert!(
        [CODEC, CLIENT, SERVER]
            .iter()
            .all(|text| generated.contains(text)),
        "tonic generates different code: update share_unary_calls"
    );
    let mut methods = generated.split(CODEC);
    let mut shared = methods.next().unwrap_or_default().to_owned();
    for method in methods {
        if method.contains(SERVER) {
            shared += "let (codec, method) = crate::unary::serve(method);";
        } else if !method.contains(CLIENT) {
            shared += CODEC;
        }
        shared += &method.replace(CLIENT, "crate::unary::call(&mut self.inner, req, path)");
    }
    shared
}

/// `Eq` and `Hash` are public API here, but prost does not derive them for a message that contains a list of messages.
fn with_hashable_targets(builder: Builder) -> Builder {
    let names = [
        "MqttSessionState",
        "Target",
        "ExportRequest",
        "ListTargetsRequest",
    ];
    names.into_iter().fold(builder, |builder, name| {
        builder.message_attribute(
            format!(".replicamq.archive.v1.{name}"),
            "#[derive(Eq, Hash)]",
        )
    })
}

/// Gives the admin messages a JSON form, in which every field is optional and bytes are Base64.
fn with_json(builder: Builder) -> Builder {
    const ADMIN: &str = ".replicamq.admin.v1";
    let derive = "#[derive(serde::Serialize, serde::Deserialize, utoipa::ToSchema)]";
    builder
        .message_attribute(ADMIN, derive)
        .message_attribute(ADMIN, "#[serde(default, deny_unknown_fields)]")
        // Only the management beans read these.
        .field_attribute("statistics", "#[serde(skip)]")
        .field_attribute("implicitly_persistent", "#[serde(skip)]")
        .field_attribute(format!("{ADMIN}.SendRequest.submission"), "#[serde(skip)]")
        .field_attribute(format!("{ADMIN}.MqttSubscription.pattern"), "#[serde(skip)]")
        .field_attribute(format!("{ADMIN}.MqttSubscription.is_no_local"), "#[serde(skip)]")
        .field_attribute(
            format!("{ADMIN}.BackupResponse.data"),
            "#[serde(skip)]",
        )
        .field_attribute(format!("{ADMIN}.BodyPart.data"), "#[serde(skip)]")
        .field_attribute(
            format!("{ADMIN}.Body.data"),
            r#"#[serde(with = "crate::base64_text")] #[schema(value_type = String, format = Byte, default = "")]"#,
        )
}
