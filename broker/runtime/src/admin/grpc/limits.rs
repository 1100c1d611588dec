//! Reads the message of a gRPC call within the memory budget, before it is decoded. No call streams its requests.

use std::time::Duration;

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use tonic::Status;

use super::REQUEST_BYTES_MAX;
use crate::admin::budget::{self, Upload, UploadError};

/// A compression flag and the length.
const PREFIX_BYTES: usize = 5;

/// An element of a repeated field can take two bytes on the wire, and a hundred when it is decoded.
const FIELDS_MAX: usize = 250_000;

/// The number of the field `SendRequest.body`, which holds the entries of a map.
const SEND_BODY: u32 = 3;

const READ_TIMEOUT: Duration = Duration::from_mins(5);

pub(super) async fn enforce(request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    let upload = Upload::up_to(PREFIX_BYTES + REQUEST_BYTES_MAX).length_prefixed(framed_length);
    let nested = parts.uri.path().ends_with("/Send").then_some(SEND_BODY);
    let read = budget::timeout(READ_TIMEOUT, upload.read(&parts.headers, body)).await;
    let refusal = match read {
        Some(Ok(content)) => {
            if count_fields(content.get(PREFIX_BYTES..).unwrap_or_default(), nested) <= FIELDS_MAX {
                return next.run(Request::from_parts(parts, content.into())).await;
            }
            Status::invalid_argument(format!(
                "the request has more than {FIELDS_MAX} properties or entries: split it"
            ))
        }
        Some(Err(error @ UploadError::TooLarge(_))) => Status::out_of_range(error.to_string()),
        Some(Err(error)) => Status::unavailable(error.to_string()),
        None => Status::deadline_exceeded("the request did not arrive within 5 minutes"),
    };
    refusal.into_http()
}

fn framed_length(content: &[u8]) -> Option<usize> {
    let [_, length @ ..] = *content.first_chunk::<PREFIX_BYTES>()?;
    Some(PREFIX_BYTES.saturating_add(u32::from_be_bytes(length) as usize))
}

/// Counts the fields of a message and of its field `nested`. Stops beyond the limit, and where the decoder will fail.
fn count_fields(mut message: &[u8], nested: Option<u32>) -> usize {
    let mut count = 0;
    while count <= FIELDS_MAX
        && let Ok((number, wire_type)) = decode_key(&mut message)
    {
        let start = message;
        if skip_field(wire_type, number, &mut message, DecodeContext::default()).is_err() {
            break;
        }
        count += 1;
        let mut value = &start[..start.len() - message.len()];
        if nested == Some(number)
            && wire_type == WireType::LengthDelimited
            && decode_varint(&mut value).is_ok()
        {
            count += count_fields(value, None);
        }
    }
    count
}
