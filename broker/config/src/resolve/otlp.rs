//! The collector of the broker's spans.

use url::Url;

use super::Resolver;
use crate::Refusal;

impl Resolver {
    pub(super) fn otlp_endpoint(&self) -> Result<Option<String>, Refusal> {
        let text = match self.keys.otlp_endpoint.as_deref().map(str::trim) {
            None | Some("" | "none") => return Ok(None),
            Some("environment") => return Ok(Some(String::new())),
            Some(text) => text,
        };
        let Some(mut url) = Url::parse(text)
            .ok()
            .filter(|it| matches!(it.scheme(), "http" | "https"))
        else {
            let problem = "otlp_endpoint is not an HTTP or HTTPS URL".to_owned();
            return Err(self
                .refuse("otlp_endpoint", problem)
                .cure("use a URL such as http://collector:4318, or environment"));
        };
        if !url.path().ends_with("/v1/traces") {
            url.set_path(&format!("{}/v1/traces", url.path().trim_end_matches('/')));
        }
        Ok(Some(url.into()))
    }
}
