//! Helpers for the tests of the conversion.

mod connectors;
mod policies;
mod reading;
mod samples;
mod stores;

use std::path::Path;

use super::{Context, Conversion, convert_bytes};
use crate::origin::Origins;
use crate::resolve::{Surroundings, resolve};
use crate::{Config, Refusal};

const PATH: &str = "/mq/conf/activemq.xml";

fn try_convert(xml: impl AsRef<[u8]>) -> Result<Conversion, String> {
    let converted = convert_bytes(xml.as_ref(), Path::new(PATH), &Context::isolated(false));
    converted.map_err(|refusal| refusal.to_string())
}

/// Converts the content of `<beans>`.
fn convert(beans: &str) -> Conversion {
    try_convert(format!("<beans>{beans}</beans>")).unwrap()
}

impl Conversion {
    fn table(&self) -> toml::Table {
        self.toml().parse().unwrap()
    }

    /// A top-level value, without quotes. Empty if the key is absent.
    fn value(&self, key: &str) -> String {
        match self.table().get(key) {
            Some(toml::Value::String(text)) => text.clone(),
            other => other.map(ToString::to_string).unwrap_or_default(),
        }
    }

    fn resolve(&self) -> Result<Config, Refusal> {
        let mut origins = Origins::default();
        let keys = self.keys(&mut origins)?;
        Ok(resolve(keys, origins, &Surroundings::here())?.config)
    }

    /// The configuration, which nothing in the report may stop.
    #[track_caller]
    fn config(&self) -> Config {
        assert_eq!(self.obstacles(), 0, "{}", self.report());
        self.resolve().unwrap()
    }

    #[track_caller]
    fn assert_reports(&self, text: &str) {
        assert!(
            self.report().contains(text),
            "no `{text}` in:\n{}",
            self.report()
        );
    }
}
