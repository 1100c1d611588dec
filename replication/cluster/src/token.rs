//! The shared secret of a cluster, when one is set.

use std::sync::Arc;

use subtle::ConstantTimeEq;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use crate::incoming::Admission;
use crate::quiet::Quiet;

/// The name under which the token travels.
const TOKEN: &str = "replicamq-token";

const WRONG_TOKEN_LOGGED: &str = "refused a node with a wrong or missing security_token";
const WRONG_TOKEN_ANSWER: &str =
    "wrong or missing token: set the same security_token on every node";
const CLEAR_TEXT_LOGGED: &str =
    "refused a node that connected without TLS, because replication_tls = required";
const CLEAR_TEXT_ANSWER: &str =
    "it requires TLS between nodes: set replication_tls and a certificate on this node";

/// The token that we send; `None` when none is set.
pub(crate) type Token = Option<MetadataValue<Ascii>>;

/// Puts the token on a request.
pub(crate) fn sign<T>(token: &Token, mut request: Request<T>) -> Request<T> {
    if let Some(token) = token {
        request.metadata_mut().insert(TOKEN, token.clone());
    }
    request
}

/// Refuses requests without the right token, before anything of their body is read.
#[derive(Clone, Debug)]
pub(crate) struct TokenCheck {
    token: Token,
    /// Also accepted, while the token is being changed.
    secondary: Token,
    /// A request without any token is accepted, while a token is being added.
    is_optional: bool,
    requires_tls: bool,
    quiet: Arc<Quiet>,
}

impl TokenCheck {
    pub(crate) fn with_secondary(self, secondary: Token) -> Self {
        Self { secondary, ..self }
    }

    pub(crate) fn optional(self, is_optional: bool) -> Self {
        Self {
            is_optional,
            ..self
        }
    }

    /// Refuses requests in clear text, whatever their token.
    pub(crate) fn requiring_tls(self, requires_tls: bool) -> Self {
        Self {
            requires_tls,
            ..self
        }
    }

    pub(crate) fn replication(token: Token) -> Self {
        Self {
            token,
            secondary: None,
            is_optional: false,
            requires_tls: false,
            quiet: Arc::default(),
        }
    }

    fn admits(&self, metadata: &MetadataMap) -> bool {
        let Some(token) = &self.token else {
            return true;
        };
        let Some(given) = metadata.get(TOKEN).map(MetadataValue::as_encoded_bytes) else {
            return self.is_optional;
        };
        let mut accepted = std::iter::once(token).chain(&self.secondary);
        accepted.any(|token| token.as_encoded_bytes().ct_eq(given).into())
    }
}

impl Interceptor for TokenCheck {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        let admission = request.extensions().get::<Admission>();
        let lacks_tls = self.requires_tls && !admission.is_some_and(|admission| admission.is_tls);
        if !lacks_tls && self.admits(request.metadata()) {
            if let Some(admission) = admission {
                admission.grant();
            }
            return Ok(request);
        }
        let from = admission.map_or_else(|| request.remote_addr(), Admission::from);
        let from = from.map(|address| address.ip().to_string());
        let from = from.unwrap_or_default();
        let (logged, answer) = if lacks_tls {
            (CLEAR_TEXT_LOGGED, CLEAR_TEXT_ANSWER)
        } else {
            (WRONG_TOKEN_LOGGED, WRONG_TOKEN_ANSWER)
        };
        if self.quiet.allows(&from) {
            tracing::warn!(from, "{logged}");
        }
        Err(Status::unauthenticated(answer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(check: &mut TokenCheck, token: Option<&'static str>) -> Result<(), String> {
        let token = token.map(MetadataValue::from_static);
        check
            .call(sign(&token, Request::new(())))
            .map(|_| ())
            .map_err(|status| status.message().to_owned())
    }

    #[tokio::test]
    async fn a_wrong_or_missing_token_is_refused_with_the_remedy() {
        let mut check = TokenCheck::replication(Some(MetadataValue::from_static("right")));
        assert_eq!(answer(&mut check, Some("right")), Ok(()));
        for wrong in [None, Some("wrong"), Some("righ"), Some("rightly")] {
            let said = answer(&mut check, wrong).unwrap_err();
            assert!(said.contains("on every node"), "{said}");
        }
    }

    #[tokio::test]
    async fn an_optional_token_may_be_missing_but_not_wrong() {
        let token = Some(MetadataValue::from_static("right"));
        let mut check = TokenCheck::replication(token).optional(true);
        let given = [None, Some("right"), Some("wrong"), Some("")];
        let admitted = given.map(|token| answer(&mut check, token).is_ok());
        assert_eq!(admitted, [true, true, false, false]);
    }

    #[tokio::test]
    async fn without_a_token_everybody_is_admitted() {
        let mut check = TokenCheck::replication(None);
        assert_eq!(answer(&mut check, None), Ok(()));
        assert_eq!(answer(&mut check, Some("any")), Ok(()));
    }
}
