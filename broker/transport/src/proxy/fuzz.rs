//! The fuzz target for PROXY headers.

use super::{V2_BYTES_MAX, parse, refuse_header};

/// The parser decides within its limit, at the header's last byte, and in the same way however the input is split.
pub fn proxy_header(data: &[u8]) {
    let outcome = parse(data);
    let first = (0..=data.len()).find(|end| parse(&data[..*end]) != Ok(None));
    let Some(end) = first else {
        assert!(data.len() < V2_BYTES_MAX);
        return;
    };
    assert!(end <= V2_BYTES_MAX);
    assert_eq!(parse(&data[..end]), outcome);
    if let Ok(Some(header)) = outcome {
        assert_eq!(header.length, end);
        assert!(refuse_header(data).is_err());
    }
}
