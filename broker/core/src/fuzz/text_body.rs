//! Any bytes as a large text body: its conversion has the announced length, wherever the chunks end.

use bytes::Bytes;

use crate::message::survey::{Encoding, Survey};
use crate::message::text::{Conversion, Transcoder};

/// The first byte chooses the chunk size, and the rest is the body.
pub fn text_body(data: &[u8]) {
    let Some((size, body)) = data.split_first() else {
        return;
    };
    let chunks: Vec<&[u8]> = body.chunks(4 + usize::from(*size)).collect();
    for (encoding, conversion) in [
        (Encoding::Plain, Conversion::ToModifiedUtf8),
        (Encoding::JavaText, Conversion::ToUtf8),
    ] {
        let mut survey = Survey::new(Bytes::new(), encoding);
        let (mut transcoder, mut converted) = (Transcoder::new(conversion), Vec::new());
        for (index, chunk) in chunks.iter().enumerate() {
            let is_last = index + 1 == chunks.len();
            survey.add(chunk, is_last);
            transcoder.convert(chunk, is_last, &mut |piece| {
                converted.extend_from_slice(piece);
            });
        }
        let mut whole = Vec::new();
        Transcoder::new(conversion)
            .convert(body, true, &mut |piece| whole.extend_from_slice(piece));
        assert_eq!(converted, whole);

        let for_stomp = match encoding {
            Encoding::Plain => body,
            Encoding::JavaText => &converted,
        };
        assert_eq!(survey.body.is_utf8, str::from_utf8(for_stomp).is_ok());
        assert_eq!(survey.body.has_nul, for_stomp.contains(&0));
        if survey.body.is_utf8 || encoding == Encoding::JavaText {
            assert_eq!(survey.body.converted_length, converted.len() as u64);
        }
    }
}
