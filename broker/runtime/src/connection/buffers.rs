//! Keeps an idle connection free of buffers. The connections of a thread share one spare buffer for output.

use std::cell::Cell;

use bytes::BytesMut;

/// Input up to this length is moved out of the read buffer. A session keeps slices of its input, such as a message's
/// body, and each would otherwise keep the entire buffer allocated.
const SMALL_INPUT_BYTES: usize = 4 << 10;

/// A larger output buffer is freed once it is empty.
const OUTPUT_KEEP_BYTES: usize = 256 << 10;

thread_local! {
    static SPARE_OUTPUT: Cell<BytesMut> = Cell::new(BytesMut::new());
}

/// Replaces a mostly empty read buffer with one that fits its contents.
pub(super) fn fit_input(input: &mut BytesMut) {
    if input.len() <= SMALL_INPUT_BYTES && input.capacity() > SMALL_INPUT_BYTES {
        *input = BytesMut::from(&input[..]);
    }
}

/// Gives a connection without output the spare buffer.
pub(super) fn borrow_output(output: &mut BytesMut) {
    if output.capacity() == 0 {
        *output = SPARE_OUTPUT.take();
    }
}

/// Takes an empty output buffer from its connection, and keeps it as the spare if it is the larger one.
pub(super) fn release_output(output: &mut BytesMut) {
    if !output.is_empty() {
        return;
    }
    let mut buffer = std::mem::take(output);
    // Written bytes do not count toward `capacity` until they are reclaimed.
    _ = buffer.try_reclaim(buffer.capacity() + 1);
    if (1..=OUTPUT_KEEP_BYTES).contains(&buffer.capacity()) {
        let spare = SPARE_OUTPUT.take();
        SPARE_OUTPUT.set(if buffer.capacity() > spare.capacity() {
            buffer
        } else {
            spare
        });
    }
}

#[cfg(test)]
mod tests {
    use bytes::Buf;

    use super::*;

    fn written(bytes: usize) -> BytesMut {
        let mut buffer = BytesMut::zeroed(bytes);
        buffer.advance(bytes);
        buffer
    }

    #[test]
    fn the_largest_output_buffer_within_the_limit_passes_to_the_next_connection() {
        for bytes in [100, 50_000, 200, OUTPUT_KEEP_BYTES + 1] {
            let mut output = written(bytes);
            release_output(&mut output);
            assert!(!output.try_reclaim(1));
        }
        let (mut first, mut second) = (BytesMut::new(), BytesMut::new());
        borrow_output(&mut first);
        borrow_output(&mut second);
        assert_eq!((first.capacity(), second.capacity()), (50_000, 0));
        first.extend_from_slice(b"unwritten");
        release_output(&mut first);
        assert_eq!(first, "unwritten");
    }

    #[test]
    fn small_input_leaves_the_read_buffer() {
        let mut input = BytesMut::with_capacity(16 << 10);
        input.extend_from_slice(b"frame");
        fit_input(&mut input);
        assert_eq!((&input[..], input.capacity()), (&b"frame"[..], 5));
    }
}
