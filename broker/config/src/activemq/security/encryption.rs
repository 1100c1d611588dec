//! Decrypts properties with the Jasypt encryptor that the XML defines.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::activemq::document::Document;
use crate::activemq::output::Output;
use crate::activemq::tree::{Element, Node, Source};
use crate::jasypt::{ITERATIONS, Jasypt};

/// Each value costs a key derivation.
const ENCRYPTED_VALUES_MAX: usize = 10_000;

/// The values of `stringOutputType` that Jasypt takes for hexadecimal, in any case. All others mean Base64.
const HEXADECIMAL: [&str; 5] = ["hexadecimal", "hexadec", "hexa", "hex", "0x"];

#[derive(Debug)]
struct Encryptor {
    jasypt: Jasypt,
    decrypt: fn(&Jasypt, &str) -> Option<String>,
}

/// Decrypts `ENC(…)` properties for one Jasypt configurer.
#[derive(Debug)]
pub(in crate::activemq) struct Decryptor {
    encryptor: Result<Encryptor, String>,
    configurer: Source,
    /// By ciphertext. `None` if the decryption failed.
    plaintexts: RefCell<BTreeMap<String, Option<String>>>,
    /// The causes that are not yet reported, by property name.
    failures: RefCell<BTreeMap<String, String>>,
}

impl Decryptor {
    /// Dismisses Jasypt's beans. It runs before placeholders are replaced in the tree.
    pub(in crate::activemq) fn new(document: &Document, configurer: &Element) -> Self {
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
        Self {
            encryptor: encryptor(document, configurer),
            configurer: configurer.source(),
            plaintexts: RefCell::default(),
            failures: RefCell::default(),
        }
    }

    /// Returns an unencrypted value unchanged. `None` if the decryption fails, which `report` explains.
    pub(in crate::activemq) fn plaintext(&self, name: &str, value: &str) -> Option<String> {
        let Some(ciphertext) = Jasypt::ciphertext(value) else {
            return Some(value.to_owned());
        };
        let mut plaintexts = self.plaintexts.borrow_mut();
        let decrypted = match &self.encryptor {
            Ok(_) if plaintexts.len() >= ENCRYPTED_VALUES_MAX => {
                Err("there are too many encrypted values")
            }
            Ok(Encryptor { jasypt, decrypt }) => plaintexts
                .entry(ciphertext.to_owned())
                .or_insert_with(|| decrypt(jasypt, ciphertext))
                .clone()
                .ok_or("the password or the algorithm is wrong"),
            Err(cause) => Err(cause.as_str()),
        };
        if let Err(cause) = decrypted {
            self.failures
                .borrow_mut()
                .insert(name.to_owned(), cause.to_owned());
        }
        decrypted.ok()
    }

    pub(in crate::activemq) fn decrypt_all(&self, values: &mut BTreeMap<String, String>) {
        for (name, value) in values {
            // A property that refers to itself is undefined, so the ciphertext never serves as a password.
            *value = self
                .plaintext(name, value)
                .unwrap_or_else(|| format!("${{{name}}}"));
        }
    }

    /// Warns about the failures since the last call.
    pub(in crate::activemq) fn report(&self, out: &mut Output) {
        for (name, cause) in self.failures.take() {
            out.warning(
                &self.configurer,
                &format!("the property {name} cannot be decrypted: {cause}"),
            );
        }
    }
}

fn encryptor(document: &Document, configurer: &Element) -> Result<Encryptor, String> {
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
    let jasypt = Jasypt {
        algorithm: setting("algorithm")
            .map(|it| it.parse())
            .transpose()?
            .unwrap_or_default(),
        password: password.parse()?,
        iterations: iterations
            .unwrap_or(Ok(ITERATIONS))
            .map_err(|_| "keyObtentionIterations must be at most 65535")?,
    };
    let output = setting("stringOutputType").unwrap_or_default();
    let decrypt = if HEXADECIMAL.contains(&output.to_ascii_lowercase().as_str()) {
        Jasypt::decrypt_hexadecimal
    } else {
        Jasypt::decrypt
    };
    Ok(Encryptor { jasypt, decrypt })
}
