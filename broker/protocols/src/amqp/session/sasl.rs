//! Protocol headers and the SASL exchange (OASIS AMQP 1.0, sections 2.2 and 5.3).

use bytes::{Buf, BytesMut};
use replicamq_core::Difference;

use super::{Failure, Phase, Session};
use crate::amqp::descriptor;
use crate::amqp::error::{Error, condition};
use crate::amqp::fields::{Fields, required};
use crate::amqp::frame::{self, AMQP_HEADER, SASL_HEADER};
use crate::session::{Denied, Login};

const OK: u8 = 0;
const AUTH: u8 = 1;
const SYS_TEMP: u8 = 4;

impl Session {
    /// Returns false if the header is incomplete.
    pub(super) fn take_header(&mut self, input: &mut BytesMut, write: &mut BytesMut) -> bool {
        let Some(&header) = input.first_chunk() else {
            return false;
        };
        input.advance(header.len());
        let is_first = self.phase == Phase::Header;
        if header == AMQP_HEADER && is_first && self.config.amqp.requires_sasl {
            write.extend_from_slice(&SASL_HEADER);
            let text = "this connector requires SASL (wireFormat.allowNonSaslConnections)";
            self.shut(Error::new(condition::UNAUTHORIZED_ACCESS, text));
        } else if header == AMQP_HEADER {
            write.extend_from_slice(&AMQP_HEADER);
            self.phase = Phase::Opening;
        } else if header == SASL_HEADER && is_first {
            write.extend_from_slice(&SASL_HEADER);
            // Clients prefer EXTERNAL whenever it is offered, even without a certificate.
            let mechanisms = [
                self.logins.certificate.then_some("EXTERNAL"),
                Some("PLAIN"),
                self.logins.token.then_some("XOAUTH2"),
                Some("ANONYMOUS"),
            ];
            let mechanisms: Vec<_> = mechanisms.into_iter().flatten().collect();
            frame::put(write, 0, descriptor::SASL_MECHANISMS, |fields| {
                fields.symbols(&mechanisms);
            });
            self.phase = Phase::SaslInit;
        } else {
            let wants_sasl = is_first && header.starts_with(b"AMQP\x03");
            write.extend_from_slice(if wants_sasl {
                &SASL_HEADER
            } else {
                &AMQP_HEADER
            });
            let text = format!(
                "unsupported protocol header \"{}\": use a client for AMQP 1.0, not 0-9-1 or 0-10",
                header.escape_ascii()
            );
            self.shut(Error::new(condition::NOT_IMPLEMENTED, text));
        }
        true
    }

    pub(super) fn take_sasl(
        &mut self,
        code: u64,
        mut fields: Fields<'_>,
        write: &mut BytesMut,
    ) -> Result<(), Failure> {
        let mechanism = match (self.phase, code) {
            (Phase::SaslInit, descriptor::SASL_INIT) => {
                required(fields.text()?, "a mechanism in sasl-init")?
            }
            (Phase::SaslResponse, descriptor::SASL_RESPONSE) => "PLAIN",
            _ => {
                return Err(Failure::connection(
                    condition::ILLEGAL_STATE,
                    "unexpected SASL frame",
                ));
            }
        };
        let response = fields.binary()?.unwrap_or_default();
        let login = match mechanism {
            "PLAIN" if response.is_empty() && self.phase == Phase::SaslInit => {
                frame::put(write, 0, descriptor::SASL_CHALLENGE, |fields| {
                    fields.binary(&[]);
                });
                self.phase = Phase::SaslResponse;
                return Ok(());
            }
            "PLAIN" => plain(
                response,
                self.config.compatibility.selects(Difference::SaslIdentity),
            )
            .ok_or("the SASL PLAIN response is malformed or names two users"),
            "XOAUTH2" if self.logins.token => {
                xoauth2(response).ok_or("the SASL XOAUTH2 response has no bearer token")
            }
            "ANONYMOUS" => Ok(Login::new(None, None)),
            "EXTERNAL" if self.logins.certificate => Ok(Login::new(None, None)),
            "EXTERNAL" => Err("SASL EXTERNAL needs a client certificate that identifies a user"),
            _ => Err("unsupported SASL mechanism: use PLAIN, ANONYMOUS or EXTERNAL"),
        };
        let login =
            login.map_err(|text| Failure::connection(condition::UNAUTHORIZED_ACCESS, text))?;
        self.user = Some(login.user.clone());
        self.login = Some(login);
        self.phase = Phase::SaslCheck;
        Ok(())
    }

    /// The owner of the socket has not denied the login.
    pub(super) fn accept_login(&mut self, write: &mut BytesMut) {
        put_outcome(OK, write);
        self.phase = Phase::SecondHeader;
    }

    pub(super) fn deny_login(&mut self, denied: &Denied, write: &mut BytesMut) {
        let error = Error::new(condition::UNAUTHORIZED_ACCESS, denied.to_string());
        let is_temporary = matches!(denied, Denied::Throttled(_) | Denied::Unavailable(_));
        if self.phase == Phase::SaslCheck && is_temporary {
            put_outcome(SYS_TEMP, write);
            self.shut(error);
        } else {
            self.fail(error, write);
        }
    }
}

pub(super) fn put_failure(write: &mut BytesMut) {
    put_outcome(AUTH, write);
}

fn put_outcome(code: u8, write: &mut BytesMut) {
    frame::put(write, 0, descriptor::SASL_OUTCOME, |fields| {
        fields.ubyte(code);
    });
}

/// `user=NAME^Aauth=Bearer TOKEN^A^A`. The token decides the user.
fn xoauth2(response: &[u8]) -> Option<Login> {
    let mut fields = str::from_utf8(response).ok()?.split('\x01');
    let (scheme, token) = fields
        .find_map(|it| it.strip_prefix("auth="))?
        .split_once(' ')?;
    (scheme.eq_ignore_ascii_case("bearer") && !token.is_empty())
        .then(|| Login::new(None, Some(token)))
}

/// RFC 4616. A user cannot act as another one.
fn plain(response: &[u8], ignores_identity: bool) -> Option<Login> {
    let mut parts = str::from_utf8(response).ok()?.splitn(3, '\0');
    let (acts_as, user, password) = (parts.next()?, parts.next()?, parts.next()?);
    (ignores_identity || acts_as.is_empty() || acts_as == user)
        .then(|| Login::new(Some(user), Some(password)))
}
