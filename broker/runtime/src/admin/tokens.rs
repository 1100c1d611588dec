//! Token logins for the console and the HTTP routes.

use replicamq_config::Issuer;

use super::{AdminHandle, Caller, Source};
use crate::auth::{AuthorizationCode, LoginError, TokenLogin};

#[doc(hidden)]
impl AdminHandle {
    /// The message for a denied password, if it is a token.
    pub fn token_denial(&self, password: &str) -> Option<&'static str> {
        self.authenticator().token_denial(password)
    }

    /// `None` if the password is not a token.
    pub async fn verify_access_token(
        &self,
        password: &str,
        source: Source,
    ) -> Result<Option<TokenLogin>, LoginError> {
        if !self.authenticator().is_access_token(password) {
            return Ok(None);
        }
        let verified = self
            .authenticator()
            .log_in_with_token(password, Some(source.address.ip()));
        Ok(Some(verified.await?.1))
    }

    /// The URL of the provider's login page.
    pub async fn authorization_endpoint(
        &self,
        issuer: &Issuer,
        source: Source,
    ) -> Result<String, LoginError> {
        self.authenticator()
            .authorization_endpoint(issuer, source.address.ip())
            .await
    }

    /// Completes the authorization code flow.
    pub async fn log_in_with_code(
        &self,
        issuer: &Issuer,
        code: AuthorizationCode,
        source: Source,
    ) -> Result<TokenLogin, LoginError> {
        self.authenticator()
            .log_in_with_code(issuer, code, source.address.ip())
            .await
    }

    /// The present rights of a user who logged in with a token. `None` if that login has ended.
    pub async fn resume_token(&self, login: &TokenLogin, source: Source) -> Option<Caller> {
        self.shared.guard.resume_token(login, source).await
    }
}
