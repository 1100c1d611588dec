//! A Jolokia request, from the path of a GET or the JSON of a POST.

use std::collections::BTreeMap;
use std::sync::Arc;

use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};

use super::failure::Failure;
use super::name::ObjectName;
use super::path;

/// The attributes that one request may name.
const ATTRIBUTES_MAX: usize = 1_000;

const NO_WRITE: &str =
    "attributes are read-only: change the configuration file, and run replicamq reload";
const NO_PROXY: &str = "proxy requests are not supported: remove `target`";
const NO_JSONP: &str =
    "JSONP is not supported: remove `callback`, and add the page's site to admin_origins";

/// Processing parameters. Those in a request's `config` override those in the query.
#[derive(Debug, Clone, Default)]
pub(in crate::legacy) struct Options {
    query: Arc<BTreeMap<String, String>>,
    config: BTreeMap<String, String>,
}

impl Options {
    pub(super) fn of_query(query: &str) -> Self {
        Self {
            query: Arc::new(
                form_urlencoded::parse(query.as_bytes())
                    .into_owned()
                    .collect(),
            ),
            config: BTreeMap::new(),
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        let value = self.config.get(name).or_else(|| self.query.get(name));
        value.map(String::as_str)
    }

    pub(super) fn flag(&self, name: &str, default: bool) -> bool {
        self.get(name)
            .map_or(default, |value| value.eq_ignore_ascii_case("true"))
    }

    /// Zero, like a missing parameter, means no limit.
    pub(super) fn limit(&self, name: &str) -> usize {
        let limit = self.get(name).and_then(|value| value.parse().ok());
        limit.filter(|limit| *limit > 0).unwrap_or(usize::MAX)
    }

    /// A name in a response, as `canonicalNaming` asks.
    pub(super) fn spell(&self, name: &ObjectName) -> String {
        if self.flag("canonicalNaming", true) {
            name.canonical()
        } else {
            name.to_string()
        }
    }
}

/// The attributes to read. Only `One` is answered with a bare value.
#[derive(Debug, Clone)]
pub(super) enum Wanted {
    All,
    One(String),
    Several(Vec<String>),
}

impl Wanted {
    /// Empty for `All`.
    pub(super) fn names(&self) -> &[String] {
        match self {
            Self::All => &[],
            Self::One(name) => std::slice::from_ref(name),
            Self::Several(names) => names,
        }
    }
}

#[derive(Debug)]
pub(super) struct Call {
    pub(super) bean: ObjectName,
    /// A name, with or without a signature.
    pub(super) operation: String,
    pub(super) arguments: Vec<Value>,
}

#[derive(Debug)]
pub(super) enum Command {
    Read(ObjectName, Wanted),
    Write(ObjectName),
    Exec(Call),
    Search(ObjectName),
    List,
    Version,
}

impl Command {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Read(..) => "read",
            Self::Write(_) => "write",
            Self::Exec(_) => "exec",
            Self::Search(_) => "search",
            Self::List => "list",
            Self::Version => "version",
        }
    }
}

#[derive(Debug)]
pub(in crate::legacy) struct Request {
    pub(super) command: Command,
    /// The part of the value to return.
    pub(super) path: Vec<String>,
    pub(super) options: Options,
    /// Why the request is not performed.
    pub(super) refusal: Option<&'static str>,
}

impl Request {
    /// `path` is percent-encoded. The parameter `p` replaces it.
    pub(in crate::legacy) fn of_path(path: &str, options: &Options) -> Result<Self, Failure> {
        let decoded = percent_decode_str(path).decode_utf8_lossy();
        let mut segments = path::split(options.get("p").unwrap_or(&decoded)).into_iter();
        let kind = segments.next().unwrap_or_else(|| "version".to_owned());
        let mut request = json!({"type": kind});
        let kind = kind.to_ascii_lowercase();
        if !matches!(&*kind, "list" | "version") {
            request["mbean"] = segments.next().into();
        }
        if kind == "exec" {
            request["operation"] = segments.next().into();
            request["arguments"] = segments.by_ref().map(argument).collect();
        } else if kind == "read" {
            request["attribute"] = match segments.next() {
                Some(names) if names.contains(',') => names.split(',').collect(),
                name => name.into(),
            };
        }
        request["path"] = path::join(segments.as_slice()).into();
        Self::of_json(&request, options)
    }

    pub(in crate::legacy) fn of_json(request: &Value, options: &Options) -> Result<Self, Failure> {
        let request = request.as_object();
        let request = request.ok_or_else(|| Failure::invalid("A request must be a JSON object"))?;
        let command = command(request)?;
        let mut options = options.clone();
        let config = request.get("config").and_then(Value::as_object);
        let config = config.into_iter().flatten();
        options
            .config
            .extend(config.map(|(name, value)| (name.clone(), text_of(value))));
        let refusal = if request
            .get("target")
            .is_some_and(|target| !target.is_null())
        {
            Some(NO_PROXY)
        } else if options.get("callback").is_some() {
            Some(NO_JSONP)
        } else {
            matches!(command, Command::Write(_)).then_some(NO_WRITE)
        };
        let path = path::split(request.get("path").and_then(Value::as_str).unwrap_or(""));
        Ok(Self {
            command,
            path,
            options,
            refusal,
        })
    }

    /// The field `request` of the response.
    pub(in crate::legacy) fn echo(&self) -> Value {
        let mut echo = json!({"type": self.command.name()});
        match &self.command {
            Command::Read(name, wanted) => {
                echo["mbean"] = name.canonical().into();
                match wanted.names() {
                    [] => {}
                    [name] => echo["attribute"] = json!(name),
                    names => echo["attribute"] = json!(names),
                }
            }
            Command::Search(name) if !name.is_pattern() => {
                echo["mbean"] = self.options.spell(name).into();
            }
            Command::Search(name) | Command::Write(name) => echo["mbean"] = name.canonical().into(),
            Command::Exec(call) => {
                echo["mbean"] = call.bean.canonical().into();
                echo["operation"] = json!(call.operation);
                let mut arguments = call.arguments.clone();
                if let [_, _, .., password] = &mut *arguments
                    && call.operation.starts_with("sendTextMessage")
                {
                    *password = "***".into();
                }
                if let [properties, ..] = &mut *arguments
                    && call.operation.starts_with("sendTextMessageWithProperties")
                    && text_of(properties).contains("password=")
                {
                    *properties = "***".into();
                }
                if !arguments.is_empty() {
                    echo["arguments"] = arguments.into();
                }
            }
            Command::List | Command::Version => {}
        }
        if !self.path.is_empty() {
            echo["path"] = path::join(&self.path).into();
        }
        echo
    }
}

fn command(request: &Map<String, Value>) -> Result<Command, Failure> {
    let required = |field: &str| {
        let text = request.get(field).and_then(Value::as_str);
        text.ok_or_else(|| Failure::invalid(format!("No {field} given")))
    };
    let name = || {
        let invalid = |reason| Failure::invalid(format!("Invalid object name. {reason}"));
        ObjectName::parse(required("mbean")?).map_err(invalid)
    };
    Ok(match &*required("type")?.to_ascii_lowercase() {
        "read" => Command::Read(name()?, wanted(request.get("attribute"))?),
        "write" => Command::Write(name()?),
        "search" => Command::Search(name()?),
        "exec" => Command::Exec(Call {
            bean: name()?,
            operation: required("operation")?.to_owned(),
            arguments: match request.get("arguments") {
                None | Some(Value::Null) => Vec::new(),
                Some(Value::Array(arguments)) => arguments.clone(),
                Some(_) => return Err(Failure::invalid("The arguments must be an array")),
            },
        }),
        "list" => Command::List,
        "version" => Command::Version,
        other => {
            return Err(Failure::invalid(format!(
                "No type with name '{other}' exists"
            )));
        }
    })
}

fn wanted(attribute: Option<&Value>) -> Result<Wanted, Failure> {
    Ok(match attribute.unwrap_or(&Value::Null) {
        Value::Array(names) if names.len() > ATTRIBUTES_MAX => {
            return Err(Failure::invalid(format!(
                "At most {ATTRIBUTES_MAX} attributes can be named"
            )));
        }
        Value::Array(names) if names.iter().all(Value::is_null) => Wanted::All,
        Value::Array(names) => Wanted::Several(names.iter().map(text_of).collect()),
        name => Some(text_of(name))
            .filter(|name| !name.is_empty())
            .map_or(Wanted::All, Wanted::One),
    })
}

/// An argument in a path, where null and the empty string have notations of their own.
fn argument(segment: String) -> Value {
    match &*segment {
        "[null]" => Value::Null,
        "\"\"" => "".into(),
        _ => segment.into(),
    }
}

/// A string without its quotes, nothing for null, and otherwise the JSON text.
pub(super) fn text_of(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}
