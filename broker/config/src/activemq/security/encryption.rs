//! Decrypts properties with the Jasypt encryptor that the XML defines.

use std::collections::BTreeMap;

use crate::activemq::document::Document;
use crate::activemq::output::Output;
use crate::activemq::tree::{Element, Node};
use crate::jasypt::{ITERATIONS, Jasypt};

/// Each value costs a key derivation.
const ENCRYPTED_VALUES_MAX: usize = 10_000;

/// Decrypts the `ENC(…)` values that a Jasypt `configurer` loaded. It runs before placeholders are replaced in the tree.
pub(in crate::activemq) fn decrypt_properties(
    document: &Document,
    configurer: &Element,
    values: &mut BTreeMap<String, String>,
    out: &mut Output,
) {
    let is_jasypt = |bean: &&Element| {
        bean.class
            .as_ref()
            .is_some_and(|it| it.starts_with("org.jasypt."))
    };
    document
        .beans
        .iter()
        .filter(is_jasypt)
        .for_each(Node::dismiss);
    let encryptor = encryptor(document, configurer);
    let encrypted = values
        .iter_mut()
        .filter(|(_, value)| Jasypt::ciphertext(value).is_some());
    for (count, (name, value)) in encrypted.enumerate() {
        let ciphertext = Jasypt::ciphertext(value).unwrap_or_default();
        let decrypted = match &encryptor {
            Ok(_) if count >= ENCRYPTED_VALUES_MAX => Err("there are too many encrypted values"),
            Ok(jasypt) => jasypt
                .decrypt(ciphertext)
                .ok_or("the password or the algorithm is wrong"),
            Err(cause) => Err(cause.as_str()),
        };
        *value = decrypted.unwrap_or_else(|cause| {
            out.warning(
                configurer,
                &format!("the property {name} cannot be decrypted: {cause}"),
            );
            // A property that refers to itself is undefined, so the ciphertext never serves as a password.
            format!("${{{name}}}")
        });
    }
}

fn encryptor(document: &Document, configurer: &Element) -> Result<Jasypt, String> {
    let arguments = configurer
        .all("constructor-arg")
        .flat_map(Element::descendants);
    let mut candidates = arguments.filter_map(|it| match it.peek("ref").or(it.peek("bean")) {
        Some(id) => document.bean(id.text()),
        None => Some(it),
    });
    let encryptor = candidates.find(|it| it.name.ends_with("PBEStringEncryptor"));
    let encryptor = encryptor.ok_or("its encryptor is not a StandardPBEStringEncryptor")?;
    let config = document.objects(encryptor, "config").pop();
    let setting = |name| {
        let attribute = encryptor.peek(name).or_else(|| config?.peek(name))?;
        Some(document.substitute(&attribute.value))
    };
    let password = match (
        setting("password"),
        setting("passwordEnvName"),
        setting("passwordSysPropertyName"),
    ) {
        (Some(password), ..) => password,
        (_, Some(name), _) => (document.context.variables)(&name)
            .ok_or_else(|| format!("the environment variable {name} is not set"))?,
        (.., Some(name)) => document
            .property(&name)
            .ok_or_else(|| format!("the property {name} is not set"))?,
        _ => return Err("the encryptor has no password".to_owned()),
    };
    let iterations = setting("keyObtentionIterations").map(|it| it.trim().parse());
    Ok(Jasypt {
        algorithm: setting("algorithm")
            .map(|it| it.parse())
            .transpose()?
            .unwrap_or_default(),
        password: password.parse()?,
        iterations: iterations
            .unwrap_or(Ok(ITERATIONS))
            .map_err(|_| "keyObtentionIterations must be at most 65535")?,
    })
}
