//! An `activemq.xml` with its imports and properties files loaded and its placeholders replaced.
//!
//! Only local files are read; no URL is ever fetched.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::configurer::{self, is_configurer_name};
use super::output::Output;
use super::properties::{Properties, SYNTAXES_MAX, property_values};
use super::syntax::{DELIMITER_BYTES_MAX, Syntax};
use super::tree::{Attribute, Element, Node, Source};
use super::{Context, parse, security, spring};
use crate::refusal::Refusal;
use crate::text::{decode_properties, decode_xml, is_quoted, read_bytes};

/// Of one file.
pub(crate) const FILE_BYTES_MAX: u64 = 4 << 20;
pub(super) const IMPORTS_MAX: usize = 64;
/// Of all attribute values after substitution.
const VALUES_BYTES_MAX: usize = 64 << 20;

#[derive(Debug)]
pub(crate) struct Document {
    /// The top-level definitions of the main file and of its imports, including the broker.
    pub(crate) beans: Vec<Element>,
    /// The index in `beans` of the last definition with each id.
    ids: BTreeMap<String, usize>,
    properties: Properties,
    pub(crate) context: Context,
    imported: Vec<PathBuf>,
}

impl Document {
    pub(super) fn load(
        bytes: &[u8],
        path: &Path,
        context: &Context,
        out: &mut Output,
    ) -> Result<Self, Refusal> {
        let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let mut document = Self {
            beans: Vec::new(),
            ids: BTreeMap::new(),
            properties: Properties::new(context, &absolute),
            context: context.clone(),
            imported: vec![absolute.canonicalize().unwrap_or(absolute)],
        };
        document.add(parse_bytes(bytes, path)?, out)?;
        let ids = document.beans.iter().enumerate();
        let ids = ids.filter_map(|(index, bean)| Some((bean.id.clone()?, index)));
        document.ids = ids.collect();
        document.load_properties(out);
        let mut budget = VALUES_BYTES_MAX;
        for bean in &mut document.beans {
            substitute_all(bean, &document.properties, &mut budget, out)?;
        }
        if let Some(decryptor) = &document.properties.decryptor {
            decryptor.report(out);
        }
        // A default, such as a password's, must not silently replace a value from an unreadable file.
        if document.properties.used_default.get() {
            out.require_missing_files(is_configurer_name);
        }
        Ok(document)
    }

    fn add(&mut self, element: Element, out: &mut Output) -> Result<(), Refusal> {
        match element.name.as_str() {
            "beans" if element.peek("profile").is_some() => {
                out.blocking(&element, "Spring profiles are not evaluated");
            }
            "beans" => {
                for child in element.children {
                    self.add(child, out)?;
                }
            }
            "import" => self.import(&element, out)?,
            _ => self.beans.push(element),
        }
        Ok(())
    }

    fn import(&mut self, import: &Element, out: &mut Output) -> Result<(), Refusal> {
        let written = import.peek("resource").map_or("", Attribute::text);
        let resource = self.properties.substitute(written);
        if let Some(name) = resource.unresolved.first() {
            out.undefined(import, name);
            return Ok(());
        }
        if is_remote(&resource.text) || resource.text.contains('*') {
            out.blocking(
                import,
                "only a single local file can be imported, not a URL or a pattern",
            );
            return Ok(());
        }
        let path = if resource.text.starts_with("file:") || resource.text.starts_with("classpath:")
        {
            self.resource(&resource.text)
        } else {
            let directory = import.place.file.parent().unwrap_or(Path::new(""));
            directory.join(&resource.text)
        };
        let identity = path.canonicalize().unwrap_or_else(|_| path.clone());
        if self.imported.contains(&identity) {
            out.no_effect(import, "the file is already imported");
            return Ok(());
        }
        if self.imported.len() > IMPORTS_MAX {
            let problem = format!("there are more than {IMPORTS_MAX} imports");
            return Err(Refusal::new(import.place.to_string(), problem));
        }
        self.imported.push(identity);
        match self.read(&path) {
            Ok(bytes) => return self.add(parse_bytes(&bytes, &path)?, out),
            // The console's configuration is optional: without it the console stays on the loopback interface.
            Err(cause) if is_jetty(&path) => out.missing_optional(import, &path, &cause),
            Err(cause) => out.missing(import, &path, &cause),
        }
        Ok(())
    }

    fn load_properties(&mut self, out: &mut Output) {
        let beans = std::mem::take(&mut self.beans);
        let mut encrypted = Vec::new();
        let mut configurers: Vec<_> = beans.iter().enumerate().collect();
        configurers.retain(|(_, bean)| is_configurer_name(&bean.name));
        configurers.sort_by_key(|(_, bean)| configurer::order(bean));
        for (index, bean) in configurers {
            let Some(scope) = Syntax::of(bean).and_then(|it| self.properties.register(it)) else {
                let reason = format!(
                    "placeholder delimiters must have 1 to {DELIMITER_BYTES_MAX} bytes, in at most {SYNTAXES_MAX} combinations"
                );
                out.blocking(bean, &reason);
                continue;
            };
            self.properties.prefers_system |= configurer::prefers_system(bean);
            // As in Spring, the first configurer that knows a property wins.
            let mut values = self.read_configurer(bean, out);
            let files = &mut self.properties.scopes[scope].files;
            values.retain(|name, _| !files.contains_key(name));
            if bean.name.to_ascii_lowercase().starts_with("encryptable") {
                encrypted.push((index, scope, values.clone()));
            }
            files.append(&mut values);
            configurer::report(bean, out);
        }
        self.beans = beans;
        for (index, scope, mut values) in encrypted {
            let decryptor = security::Decryptor::new(self, &self.beans[index]);
            decryptor.decrypt_all(&mut values);
            decryptor.report(out);
            self.properties.scopes[scope].files.append(&mut values);
            self.properties.decryptor.get_or_insert(decryptor);
        }
    }

    fn read_configurer(&self, bean: &Element, out: &mut Output) -> BTreeMap<String, String> {
        let mut values = BTreeMap::new();
        let nested = bean
            .children
            .iter()
            .filter(|it| it.name.starts_with("location"));
        let nested = nested
            .flat_map(|it| &it.children)
            .map(|it| it.peek("value"));
        let locations = [bean.peek("location"), bean.peek("locations")].into_iter();
        for location in locations.chain(nested).flatten() {
            let source = Source {
                place: location.place.clone(),
                ..bean.source()
            };
            for resource in self.substitute(location.text()).split(',') {
                if is_remote(resource) {
                    out.unsupported(&source, "properties are read from local files only");
                    continue;
                }
                let path = self.resource(resource);
                let text = self.read_properties(&path, &source, out);
                match text.map(|text| property_values(&text)) {
                    Ok(Ok(mut read)) => {
                        out.applied(&source, &format!("properties from {}", path.display()));
                        for (name, _) in read.iter().filter(|(_, value)| is_quoted(value)) {
                            let path = path.display();
                            let problem = format!(
                                "{path}: the quotes around the value of {name} count as part of it"
                            );
                            out.warning(&source, &problem);
                        }
                        values.append(&mut read);
                    }
                    Ok(Err(error)) => {
                        let problem = format!("{}: {}", path.display(), error.with_hint());
                        out.invalid(&source, &problem);
                    }
                    // A property that is needed and undefined is reported where it is used.
                    Err(cause) => out.missing_optional(&source, &path, &cause),
                }
            }
        }
        configurer::properties(bean, values, out)
    }

    /// Reads a file that the XML refers to. The error is the cause, for `Output::missing`.
    pub(crate) fn read(&self, path: &Path) -> Result<Vec<u8>, String> {
        if !self.context.reads_files {
            return Err("files are not read".to_owned());
        }
        // Opening a FIFO would block.
        if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
            return Err("it is not a regular file".to_owned());
        }
        read_bytes(path, FILE_BYTES_MAX).map_err(|error| error.to_string())
    }

    /// Reads the text of a Java properties file. A doubt about its encoding is reported on `user`.
    pub(crate) fn read_properties(
        &self,
        path: &Path,
        user: &Source,
        out: &mut Output,
    ) -> Result<String, String> {
        let decoded = decode_properties(&self.read(path)?);
        let (text, warning) = decoded.map_err(|error| error.with_hint())?;
        if let Some(warning) = warning {
            out.warning(user, &format!("{}: {warning}", path.display()));
        }
        Ok(text)
    }

    /// Reads an XML file that is not a Spring import, normalized and with placeholders replaced.
    pub(crate) fn read_xml(&self, path: &Path, out: &mut Output) -> Result<Element, String> {
        let bytes = self.read(path)?;
        let mut root = parse_bytes(&bytes, path).map_err(|error| error.to_string())?;
        let mut budget = VALUES_BYTES_MAX;
        let done = substitute_all(&mut root, &self.properties, &mut budget, out);
        done.map(|()| root).map_err(|error| error.to_string())
    }

    /// A placeholder's value or a Java system property, such as `activemq.conf` or `javax.net.ssl.keyStore`.
    pub(crate) fn property(&self, name: &str) -> Option<String> {
        self.properties
            .get(name)
            .map(|value| self.substitute(&value))
    }

    /// A property that was set with `-D`. Properties files do not count.
    pub(crate) fn system_property(&self, name: &str) -> Option<String> {
        self.properties.system_property(name)
    }

    /// Replaces the placeholders in text from another file. Undefined ones remain.
    pub(crate) fn substitute(&self, text: &str) -> String {
        self.properties.substitute(text).text
    }

    /// The absolute path of a Spring resource: `file:…`, `classpath:…` or a plain path. A relative path is looked up
    /// in `activemq.base` and then in `activemq.conf`, which stands for the class path.
    pub(crate) fn resource(&self, text: &str) -> PathBuf {
        let text = text.trim().trim_end_matches('/');
        let conf = PathBuf::from(self.property("activemq.conf").unwrap_or_default());
        if let Some(name) = text.strip_prefix("classpath:") {
            return conf.join(name.trim_start_matches('/'));
        }
        let in_base = self.directory(text);
        if text.starts_with("file:") || self.context.reads_files && in_base.exists() {
            in_base
        } else {
            conf.join(text).components().collect()
        }
    }

    /// The absolute path of a directory. A relative path starts at `activemq.base`.
    pub(crate) fn directory(&self, text: &str) -> PathBuf {
        let base = PathBuf::from(self.property("activemq.base").unwrap_or_default());
        let text = text.trim();
        let path = base.join(text.strip_prefix("file:").unwrap_or(text));
        path.components().collect()
    }

    /// The top-level bean with this id, which may start with `#`. Marks nothing.
    pub(crate) fn bean(&self, id: &str) -> Option<&Element> {
        let index = self.ids.get(id.trim().trim_start_matches('#'))?;
        self.beans.get(*index)
    }

    /// The objects of a property of `parent`: those nested in `<property>`, and those that `<ref bean="id"/>` or
    /// `property="#id"` refer to. The wrappers are marked as read, but the objects are not. A reference to an
    /// unknown bean stays unread and is therefore reported.
    pub(crate) fn objects<'d>(&'d self, parent: &'d Element, property: &str) -> Vec<&'d Element> {
        let mut objects = Vec::new();
        if let Some(ids) = parent.peek(property) {
            let beans: Option<Vec<_>> = ids.text().split(',').map(|id| self.bean(id)).collect();
            if let Some(beans) = beans {
                ids.dismiss();
                objects = beans;
            }
        }
        for object in parent.all(property).flat_map(|it| &it.children) {
            let id = object.peek("bean").or(object.peek("local"));
            let target = id
                .filter(|_| object.name == "ref")
                .and_then(|id| self.bean(id.text()));
            if target.is_some() {
                object.dismiss();
            }
            objects.push(target.unwrap_or(object));
        }
        let items = objects
            .into_iter()
            .flat_map(|object| match object.name.as_str() {
                "list" | "set" => object.accept().children.iter().collect(),
                _ => vec![object],
            });
        items.collect()
    }

    /// The `objects` with this element name, marked as read. For example, `named(broker, "plugins", "redeliveryPlugin")`.
    pub(crate) fn named<'d>(
        &'d self,
        parent: &'d Element,
        property: &str,
        name: &str,
    ) -> Vec<&'d Element> {
        let objects = self.objects(parent, property).into_iter();
        objects
            .filter(|it| it.name == name)
            .map(Element::accept)
            .collect()
    }

    /// The first of `named`. Others with that name stay unread.
    pub(crate) fn first<'d>(
        &'d self,
        parent: &'d Element,
        property: &str,
        name: &str,
    ) -> Option<&'d Element> {
        let mut objects = self.objects(parent, property).into_iter();
        objects.find(|it| it.name == name).map(Element::accept)
    }
}

fn parse_bytes(bytes: &[u8], path: &Path) -> Result<Element, Refusal> {
    let text = decode_xml(bytes).map_err(|error| {
        Refusal::new(path.display().to_string(), error.to_string())
            .cure("save it as UTF-8, or name its encoding in the <?xml …?> declaration")
    })?;
    let mut root = parse::parse(&text, path)?;
    spring::normalize(&mut root);
    Ok(root)
}

fn substitute_all(
    element: &mut Element,
    properties: &Properties,
    budget: &mut usize,
    out: &mut Output,
) -> Result<(), Refusal> {
    for attribute in &mut element.attributes {
        let result = properties.substitute_attribute(&attribute.value);
        *budget = budget.checked_sub(result.text.len()).ok_or_else(|| {
            let problem = format!("the placeholders expand to more than {VALUES_BYTES_MAX} bytes");
            Refusal::new(attribute.place.to_string(), problem)
        })?;
        out.unresolved.extend(result.unresolved.iter().cloned());
        (attribute.value, attribute.unresolved) = (result.text, result.unresolved);
    }
    let mut children = element.children.iter_mut();
    children.try_for_each(|child| substitute_all(child, properties, budget, out))
}

fn is_remote(resource: &str) -> bool {
    let resource = resource.trim();
    resource.contains("://") && !resource.starts_with("file:") || resource.starts_with("jar:")
}

pub(crate) fn is_jetty(path: &Path) -> bool {
    path.file_name()
        .is_some_and(|name| name.to_string_lossy().contains("jetty"))
}
