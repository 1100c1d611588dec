//! The result of an action. It reaches the next page in a signed cookie, so a link cannot forge it.

use axum::http::{HeaderMap, HeaderName, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use hmac::{Hmac, Mac};
use replicamq::host::AdminHandle;
use serde::{Deserialize, Serialize};
use sha2::Sha256;

use super::link::Link;
use super::text;
use crate::guard::{cookie_mac, cookie_value};

const COOKIE: &str = "replicamq-outcome";

/// Browsers drop a cookie of more than 4096 bytes, and Base64 adds a third.
const JSON_BYTES_MAX: usize = 2_800;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Outcome {
    /// Whether everything that was requested was done.
    pub(super) is_complete: bool,
    pub(super) lines: Vec<String>,
    /// The link that restores deleted messages from history.
    #[serde(default)]
    pub(super) undo: Option<String>,
}

impl Outcome {
    pub(super) fn new(is_complete: bool, line: String) -> Self {
        Self {
            is_complete,
            lines: vec![line],
            undo: None,
        }
    }

    pub(super) fn cut_short(mut self, reason: &str) -> Self {
        self.is_complete = false;
        self.lines.push(reason.to_owned());
        self
    }

    pub(super) fn redirect(mut self, admin: &AdminHandle, next: &Link) -> Response {
        self.undo.take_if(|link| link.len() > JSON_BYTES_MAX / 2);
        let mut chars_max = JSON_BYTES_MAX;
        let json = loop {
            let json = serde_json::to_vec(&self).expect("plain values");
            if json.len() <= JSON_BYTES_MAX {
                break json;
            }
            chars_max = chars_max * 3 / 4;
            self.lines.truncate(chars_max);
            for line in &mut self.lines {
                *line = text::shortened(line, chars_max);
            }
        };
        let signature = BASE64.encode(mac(admin, &json).finalize().into_bytes());
        let value = format!("{}.{signature}", BASE64.encode(json));
        (set_cookie(&value, 60), next.redirect()).into_response()
    }

    pub(super) fn read(admin: &AdminHandle, headers: &HeaderMap) -> Option<Self> {
        let value = cookie_value(headers, COOKIE)?;
        let (json, signature) = value.split_once('.')?;
        let (json, signature) = (BASE64.decode(json).ok()?, BASE64.decode(signature).ok()?);
        mac(admin, &json).verify_slice(&signature).ok()?;
        serde_json::from_slice(&json).ok()
    }

    pub(super) fn removal() -> [(HeaderName, String); 1] {
        set_cookie("", 0)
    }
}

fn set_cookie(value: &str, seconds: u32) -> [(HeaderName, String); 1] {
    let cookie =
        format!("{COOKIE}={value}; Path=/admin; Max-Age={seconds}; HttpOnly; SameSite=Lax");
    [(header::SET_COOKIE, cookie)]
}

/// The prefix contains a space, which the payload of a session never does.
fn mac(admin: &AdminHandle, json: &[u8]) -> Hmac<Sha256> {
    cookie_mac(admin)
        .chain_update("outcome ")
        .chain_update(json)
}
