//! Stores the large body of an imported message chunk by chunk, before the message arrives.

use replicamq_proto::archive::v1::{Entry, ImportBodyRequest};
use replicamq_proto::store::v1::Message;

use super::{unfit, unfit_message};
use crate::api::admin::{IMPORT_BODY_BYTES_MAX, is_chunkable};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::keyspace::body::CHUNK_BYTES;
use crate::message::survey::Encoding;
use crate::message::view::MessageView;
use crate::state::import::Upload;

/// Uploads in progress.
const UPLOADS_MAX: usize = 256;

/// The data of one request.
const PART_BYTES_MAX: usize = 16 * CHUNK_BYTES;

impl Broker {
    /// Stores a part of a body, or ignores it if it is a retry. Returns false if the preceding parts are missing.
    pub(in crate::broker::admin::request) fn import_body(
        &mut self,
        part: &ImportBodyRequest,
    ) -> Result<bool, Refusal> {
        let bytes = part.data.len();
        if part.upload == 0 || bytes > PART_BYTES_MAX || !bytes.is_multiple_of(CHUNK_BYTES) {
            return Err(unfit(format!(
                "an upload needs a number, and parts that are multiples of {CHUNK_BYTES} bytes up to {PART_BYTES_MAX}"
            )));
        }
        check_length(part.offset.saturating_add(bytes as u64))?;
        self.check_overdraft()?;
        let mut upload = match self.admin.imports.uploads.remove(&part.upload) {
            Some(upload) if upload.survey.body.length >= part.offset => upload,
            None if part.offset == 0 => self.begin_upload(part.is_java_text)?,
            Some(_) | None => return Ok(false),
        };
        if upload.survey.body.length == part.offset {
            for chunk in part.data.chunks(CHUNK_BYTES) {
                self.put_chunk(&mut upload.survey, chunk, false);
            }
        }
        upload.used_ms = self.now_ms;
        self.admin.imports.uploads.insert(part.upload, upload);
        Ok(true)
    }

    fn begin_upload(&mut self, is_java_text: bool) -> Result<Upload, Refusal> {
        if self.admin.imports.uploads.len() >= UPLOADS_MAX {
            return Err(Refusal::LimitReached {
                what: "the number of large messages that are being imported",
                limit: UPLOADS_MAX as u64,
                cure: "wait for other imports to finish",
            });
        }
        let encoding = if is_java_text {
            Encoding::JavaText
        } else {
            Encoding::Plain
        };
        Ok(Upload {
            survey: self.begin_body(encoding),
            encoding,
            used_ms: self.now_ms,
        })
    }

    /// Checks that an entry can complete an upload. Returns false if the upload is unknown; 0 means no upload.
    pub(super) fn resume_upload(&mut self, number: u64, entry: &Entry) -> Result<bool, Refusal> {
        let (Some(upload), Some(message)) =
            (self.admin.imports.uploads.get_mut(&number), &entry.message)
        else {
            return Ok(number == 0);
        };
        upload.used_ms = self.now_ms;
        if !is_chunkable(message)
            || message.body.is_empty()
            || MessageView::new(message).chunk_encoding() != upload.encoding
        {
            return Err(unfit_message(message, "does not match its upload"));
        }
        check_length(upload.survey.body.length + message.body.len() as u64)?;
        Ok(true)
    }

    /// Joins a message to its upload, if it has one, and gives it an id if it has none.
    pub(super) fn with_body(&mut self, mut message: Message, upload: u64) -> Message {
        if let Some(upload) = self.admin.imports.uploads.remove(&upload) {
            self.finish_body(upload.survey, &mut message);
        }
        self.detach_encoded_body(&mut message);
        if message.id.is_empty() {
            message.id = self.next_message_id();
        }
        message
    }
}

fn check_length(length: u64) -> Result<(), Refusal> {
    if length <= IMPORT_BODY_BYTES_MAX {
        return Ok(());
    }
    Err(Refusal::LimitReached {
        what: "the size of an imported message's body",
        limit: IMPORT_BODY_BYTES_MAX,
        cure: "consume this message at its source",
    })
}
