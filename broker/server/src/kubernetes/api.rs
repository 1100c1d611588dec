//! Blocking requests to the Kubernetes API, within one namespace.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{env, fmt};

use anyhow::{Context, anyhow};
use replicamq_config::{Address, comments, read_text};
use replicamq_transport::tls::service::authorities;
use serde_json::Value;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use ureq::http::{Response, StatusCode};
use ureq::tls::{Certificate, TlsConfig};
use ureq::{Agent, Body, RequestBuilder};

const TIMEOUT: Duration = Duration::from_secs(10);
const FILE_BYTES_MAX: u64 = 1 << 20;
const NAME_BYTES_MAX: usize = 253;

/// A response whose status is not a success.
#[derive(Debug)]
struct Rejection {
    status: StatusCode,
    message: String,
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {:.500}", self.status, self.message)
    }
}

impl std::error::Error for Rejection {}

/// The status with which the server rejected a request, if that is the cause of the error.
pub(super) fn status(error: &anyhow::Error) -> Option<StatusCode> {
    error.downcast_ref::<Rejection>().map(|it| it.status)
}

/// Accepts the name of a Kubernetes object, which needs no escaping in a URL.
pub(super) fn object_name(text: &str) -> Result<String, String> {
    let is_letter = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_label = |label: &str| {
        label.starts_with(is_letter)
            && label.ends_with(is_letter)
            && label.chars().all(|c| is_letter(c) || c == '-')
    };
    if text.len() <= NAME_BYTES_MAX && text.split('.').all(is_label) {
        return Ok(text.to_owned());
    }
    Err("a Kubernetes name has lowercase letters and digits, with - or . between them".to_owned())
}

/// Paths are relative to the namespace, such as `secrets/NAME`.
pub(super) struct Api {
    agent: Agent,
    server: String,
    pub(super) namespace: String,
    token_file: PathBuf,
}

impl Api {
    pub(super) fn in_pod(account: &Path) -> anyhow::Result<Self> {
        let variable = |name: &str| {
            let value = env::var(name).ok();
            value.with_context(|| format!("{name} is not set: run this command in a pod"))
        };
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let port = variable("KUBERNETES_SERVICE_PORT")?.parse();
        let port = port.context("KUBERNETES_SERVICE_PORT is not a port")?;
        let namespace = read(&account.join("namespace"))?;
        let roots = authorities(Some(&account.join("ca.crt")))?;
        let roots = roots
            .iter()
            .map(|der| Certificate::from_der(der).to_owned());
        let tls = TlsConfig::builder()
            .root_certs(roots.into())
            .unversioned_rustls_crypto_provider(Arc::new(aws_lc_rs::default_provider()));
        let config = Agent::config_builder()
            .timeout_global(Some(TIMEOUT))
            .max_redirects(0)
            .http_status_as_error(false)
            .proxy(None)
            .user_agent("replicamq")
            .accept("application/json")
            .tls_config(tls.build());
        Ok(Self {
            agent: config.build().new_agent(),
            server: Address::new(&host, port).authority(),
            namespace,
            token_file: account.join("token"),
        })
    }

    /// `None` if the object does not exist.
    pub(super) fn get(&self, path: &str) -> anyhow::Result<Option<Value>> {
        let request = self.authorized(self.agent.get(self.url(path)))?;
        match body(request.call()) {
            Err(error) if status(&error) == Some(StatusCode::NOT_FOUND) => Ok(None),
            result => result
                .map(Some)
                .with_context(|| format!("cannot get {path}")),
        }
    }

    pub(super) fn list(&self, path: &str, selector: &str) -> anyhow::Result<Vec<Value>> {
        let request = self.authorized(self.agent.get(self.url(path)))?;
        let list = body(request.query("labelSelector", selector).call());
        let list = list.with_context(|| format!("cannot list {path}"))?;
        Ok(list["items"].as_array().cloned().unwrap_or_default())
    }

    pub(super) fn create(&self, path: &str, object: &Value) -> anyhow::Result<()> {
        let request = self.authorized(self.agent.post(self.url(path)))?;
        let response = body(request.send(object.to_string()));
        response
            .map(drop)
            .with_context(|| format!("cannot create {path}"))
    }

    /// Fails with a conflict if the object has changed since it was read.
    pub(super) fn update(&self, path: &str, object: &Value) -> anyhow::Result<()> {
        let request = self.authorized(self.agent.put(self.url(path)))?;
        let response = body(request.send(object.to_string()));
        response
            .map(drop)
            .with_context(|| format!("cannot update {path}"))
    }

    fn url(&self, path: &str) -> String {
        let group = if path.starts_with("statefulsets/") {
            "apis/apps"
        } else {
            "api"
        };
        format!(
            "https://{}/{group}/v1/namespaces/{}/{path}",
            self.server, self.namespace
        )
    }

    /// The token is read for each request, because the kubelet rotates it.
    fn authorized<B>(&self, request: RequestBuilder<B>) -> anyhow::Result<RequestBuilder<B>> {
        Ok(request
            .header(
                "authorization",
                format!("Bearer {}", read(&self.token_file)?),
            )
            .header("content-type", "application/json"))
    }
}

fn read(path: &Path) -> anyhow::Result<String> {
    let text = read_text(path, FILE_BYTES_MAX, comments::none).map_err(|error| {
        let path = path.display();
        anyhow!("cannot read {path} ({error}): the pod needs automountServiceAccountToken")
    })?;
    Ok(text.trim().to_owned())
}

fn body(response: Result<Response<Body>, ureq::Error>) -> anyhow::Result<Value> {
    let mut response = response.context("no response from the Kubernetes API")?;
    let (status, text) = (response.status(), response.body_mut().read_to_string()?);
    let document = serde_json::from_str::<Value>(&text).ok();
    if status.is_success() {
        return document
            .filter(Value::is_object)
            .context("the response is not a JSON object");
    }
    let document = document.unwrap_or_default();
    let message = document["message"].as_str().unwrap_or(&text).to_owned();
    Err(Rejection { status, message }.into())
}
