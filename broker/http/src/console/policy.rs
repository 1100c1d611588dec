//! The limits and the effective policy on the page of a destination.

use askama::Template;
use replicamq_config::effective_policy;
use replicamq_proto::admin::v1 as wire;

use super::link::Link;
use super::{Context, definitions, format};

#[derive(Template)]
#[template(path = "parts/policy.html")]
pub(super) struct PolicyCards<'a> {
    cx: &'a Context,
    limits: Vec<wire::EffectiveLimit>,
    settings: Vec<wire::EffectiveSetting>,
    has_defaults: bool,
}

impl<'a> PolicyCards<'a> {
    /// `None` if the master runs a release that reports no policy.
    pub(super) fn new(
        cx: &'a Context,
        limits: Vec<wire::EffectiveLimit>,
        mut settings: Vec<wire::EffectiveSetting>,
    ) -> Option<Self> {
        let (is_reported, has_defaults) =
            (!settings.is_empty(), cx.here.query.has("defaults", "1"));
        settings.retain(|one| has_defaults || one.source != "default");
        is_reported.then_some(Self {
            cx,
            limits,
            settings,
            has_defaults,
        })
    }

    fn access_link(&self) -> Link {
        let here = &self.cx.here;
        Link::to("explain").with(
            "destination",
            format!("/{}/{}", here.page(), here.get("name")),
        )
    }
}
