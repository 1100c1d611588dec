//! Keeps an idle connection free of buffers. The connections of a thread share one spare buffer for each direction.

use std::cell::Cell;

use bytes::BytesMut;

use super::READ_BYTES;

/// Input up to this length is moved out of the read buffer. A session keeps slices of its input, such as a message's
/// body, and each would otherwise keep the entire buffer allocated.
const SMALL_INPUT_BYTES: usize = 4 << 10;

/// A larger output buffer is freed once it is empty.
const OUTPUT_KEEP_BYTES: usize = 256 << 10;

thread_local! {
    static SPARE_INPUT: Cell<BytesMut> = Cell::new(BytesMut::new());
    static SPARE_OUTPUT: Cell<BytesMut> = Cell::new(BytesMut::new());
}

/// Gives a connection without unread input the spare read buffer, until [`fit_input`].
pub(super) fn borrow_input(input: &mut BytesMut) {
    if input.is_empty() {
        *input = SPARE_INPUT.take();
    }
}

/// Makes space for the rest of a large frame or chunk. A session asks for a little more once it has parsed the headers,
/// and growing again would copy the body.
pub(super) fn reserve_frame(input: &mut BytesMut, missing_bytes: usize) {
    if input.capacity() - input.len() < missing_bytes {
        input.reserve(missing_bytes + SMALL_INPUT_BYTES);
    }
}

/// Replaces a mostly empty read buffer with one that fits its contents.
pub(super) fn fit_input(input: &mut BytesMut) {
    if input.len() <= SMALL_INPUT_BYTES && input.capacity() > SMALL_INPUT_BYTES {
        let fitted = BytesMut::from(&input[..]);
        let mut buffer = std::mem::replace(input, fitted);
        if buffer.capacity() == READ_BYTES {
            buffer.clear();
            SPARE_INPUT.set(buffer);
        }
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
        let mut next = BytesMut::new();
        borrow_input(&mut next);
        assert_eq!((next.len(), next.capacity()), (0, READ_BYTES));
    }
}
