//! The fuzz target for the rewriter of `:authority`.

use base::fuzz::{Input, Target};

use super::authority::{
    AuthorityRewriter, HEADERS, HUFFMAN_X, PREFACE_BYTES, SERVICE_PREFIX, SPELLED_NAME,
};

/// Rewrites the frames of a connection. The first byte of an input chooses the size of the reads.
pub const TARGET: Target = Target {
    name: "http-authority",
    about: "frames of HTTP/2: only headers of etcd's clients change, however the bytes arrive",
    memory: 1024 * 1024,
    run: check,
    seeds,
};

fn rewritten(frames: &[u8], step: usize) -> Vec<u8> {
    let mut bytes = [&[0; PREFACE_BYTES][..], frames].concat();
    let mut rewriter = AuthorityRewriter::new();
    bytes.chunks_mut(step).for_each(|chunk| rewriter.rewrite(chunk));
    bytes.split_off(PREFACE_BYTES)
}

fn check(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let step = usize::from(input.byte()) + 1;
    let frames = input.rest();
    let output = rewritten(frames, usize::MAX);
    assert_eq!(rewritten(frames, step), output, "the size of the reads has no effect");
    let (mut before, mut after, mut names_etcd) = (Input::new(frames), Input::new(&output), false);
    while !before.is_empty() {
        let head = before.take(9);
        assert_eq!(after.take(9), head, "the head of a frame stays");
        let &[high, middle, low, kind, ..] = head else { return };
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        let payload = before.take(length);
        for sign in [SERVICE_PREFIX, SPELLED_NAME] {
            names_etcd |= payload.windows(sign.len()).any(|part| part == sign);
        }
        for (old, new) in payload.iter().zip(after.take(length)) {
            let is_allowed = names_etcd && kind == HEADERS && [b'X', HUFFMAN_X].contains(new);
            assert!(old == new || is_allowed, "only headers of etcd's clients become letters");
        }
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let connection = |path: &[u8]| {
        let parts: [&[u8]; 7] = [
            &[6],
            &[0, 0, 17, HEADERS, 4, 0, 0, 0, 1, 0x83, 0x86, 0x45, 0x89],
            path,
            &[0x41, 2, b'/', b'/'],
            &[0, 0, 3, 0, 1, 0, 0, 0, 1, 0x41, 1, 7],
            &[0, 0, 135, HEADERS, 4, 0, 0, 0, 3, 0xff, 1, 0x41, 0xff, 3],
            &[9; 130],
        ];
        parts.concat()
    };
    vec![connection(SERVICE_PREFIX), connection(&[0x60; 9])]
}
