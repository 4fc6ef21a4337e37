//! Fuzz targets: packets, the first message of a connection, and encrypted records.

use std::io;
use std::sync::{Arc, LazyLock};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::FutureExt as _;
use snow::StatelessTransportState;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::keyring::Keyring;
use super::primitives::Primitives;
use super::records::{DecryptingReader, EncryptingWriter};
use super::streams::Streams;
use crate::fuzz::{Input, SlowReader, Target, pieces};

/// The parsers of input from peers that may have no key.
pub const TARGETS: &[Target] = &[
    Target {
        name: "seal-packet",
        about: "a packet: it is decrypted only if it was encrypted with a key and not changed",
        memory: 1024 * 1024,
        run: packet,
        seeds: packet_seeds,
    },
    Target {
        name: "seal-records",
        about: "records of a connection: the reader gets what was written, or an error",
        memory: 2 * 1024 * 1024,
        run: records,
        seeds: record_seeds,
    },
    Target {
        name: "seal-hello",
        about: "the first message of a connection: a peer without a key is refused",
        memory: 1024 * 1024,
        run: hello,
        seeds: hello_seeds,
    },
];

const LABEL: &[u8] = b"fuzz";

static RING: LazyLock<Keyring> = LazyLock::new(|| ring(1, 2));
/// Nothing is ever encrypted with these keys, so no input can be a valid packet for them. An input
/// can be a valid packet for the keys of [`RING`], because the fuzzer may see packets that this
/// process encrypted with them.
static UNUSED: LazyLock<Keyring> = LazyLock::new(|| ring(3, 4));

fn ring(first: u8, second: u8) -> Keyring {
    let key = |of: u8| STANDARD.encode([of; 32]);
    let ring = Keyring::load(Some(&key(first)), None).expect("the key is valid");
    ring.install(&key(second)).expect("the key is valid");
    ring
}

/// Changes some of the bytes, as `input` determines. Returns whether `bytes` are different
/// afterwards.
fn change(bytes: &mut Vec<u8>, input: &mut Input<'_>) -> bool {
    let before = bytes.clone();
    let at = usize::from(input.number()) % (bytes.len() + 1);
    match input.byte() % 3 {
        0 => {}
        1 => bytes.truncate(at),
        _ => {
            let change = input.take(8);
            bytes.iter_mut().skip(at).zip(change).for_each(|(byte, change)| *byte ^= change);
        }
    }
    *bytes != before
}

fn packet(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let plain = input.piece();
    let mut sealed = RING.seal(plain, LABEL);
    let same = !change(&mut sealed, &mut input);
    let opened = RING.unseal(&sealed, LABEL);
    assert_eq!(opened.is_ok(), same, "only an unchanged packet is decrypted");
    assert!(opened.is_err() || opened.is_ok_and(|opened| opened == plain), "the text is the same");
    assert!(RING.unseal(&sealed, b"else").is_err(), "the label differs");
    // The input may be a valid packet for these keys, so only the absence of panics is checked.
    drop(RING.unseal(bytes, LABEL));
    assert!(UNUSED.unseal(bytes, LABEL).is_err(), "a packet from a peer without a key is refused");
}

fn packet_seeds() -> Vec<Vec<u8>> {
    let seed = |change: &[u8]| [pieces(&["hello"]), change.to_vec()].concat();
    let marked = RING.seal(b"", LABEL);
    vec![
        seed(&[0, 0, 0]),
        seed(&[0, 9, 1]),
        seed(&[0, 12, 2, 1]),
        seed(&[0, 2, 2, 3, 4]),
        // Only the header with the id of a key.
        marked.iter().copied().take(7).collect(),
    ]
}

/// The ciphers of both peers after the handshake.
type Ends = [Arc<StatelessTransportState>; 2];

static CIPHERS: LazyLock<Ends> = LazyLock::new(shake_hands);
/// The ciphers of another connection. Nothing is ever written to it, so no input can be a valid
/// record for it.
static SILENT: LazyLock<Ends> = LazyLock::new(shake_hands);

fn shake_hands() -> Ends {
    let build = || {
        let pattern = "Noise_NN_25519_AESGCM_SHA256".parse().expect("a pattern");
        snow::Builder::with_resolver(pattern, Box::new(Primitives))
    };
    let mut one = build().build_initiator().expect("it needs no key");
    let mut two = build().build_responder().expect("it needs no key");
    let (mut message, mut none) = ([0; 256], [0; 256]);
    for turn in 0..2 {
        let (from, to) = if turn == 0 { (&mut one, &mut two) } else { (&mut two, &mut one) };
        let length = from.write_message(&[], &mut message).expect("it is this side's turn");
        to.read_message(&message[..length], &mut none).expect("nobody changed it");
    }
    [one, two].map(|side| Arc::new(side.into_stateless_transport_mode().expect("it is done")))
}

fn records(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let (step, count) = (usize::from(input.byte()) * 16, input.byte() % 8);
    let (mut sealed, mut written) = (Vec::new(), Vec::new());
    let mut writer = EncryptingWriter::new(&mut sealed, Arc::clone(&CIPHERS[0]));
    for _ in 0..count {
        let plain = input.piece();
        writer.write_all(plain).now_or_never().expect("memory").expect("memory takes all");
        written.extend_from_slice(plain);
    }
    let same = !change(&mut sealed, &mut input);
    let mut read = Vec::new();
    let mut reader = DecryptingReader::new(SlowReader::new(&sealed, step), Arc::clone(&CIPHERS[1]));
    let ended = reader.read_to_end(&mut read).now_or_never().expect("all bytes are there");
    assert!(written.starts_with(&read), "the reader gets only what was written");
    assert!(!same || (ended.is_ok() && read == written), "unchanged data are received");
    // If the data end between two records, this reader reports no error. The caller notices that
    // data are missing.
    assert!(same || ended.is_err() || read.len() < written.len(), "a change is detected");
    let mut read = Vec::new();
    let mut reader =
        DecryptingReader::new(SlowReader::new(input.rest(), step), Arc::clone(&SILENT[1]));
    let ended = reader.read_to_end(&mut read).now_or_never().expect("all bytes are there");
    assert!(read.is_empty(), "data from a peer without a key are refused: {ended:?}");
}

fn record_seeds() -> Vec<Vec<u8>> {
    let seed = |step: u8, change: &[u8], behind: &[u8]| {
        let records = pieces(&["one", "", "two and more"]);
        [&[step, 3][..], &records, change, behind].concat()
    };
    vec![
        seed(0, &[0, 0, 0], &[0, 5, 1, 2, 3, 4, 5]),
        seed(1, &[0, 21, 1], &[0, 16, 0, 0]),
        seed(2, &[0, 2, 2, 1], &[255, 255]),
        seed(0, &[0, 0, 2, 0, 200], &[0, 0, 0, 0]),
    ]
}

fn hello(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let keys = RING.snapshot();
    let mut id = input.take(4).try_into().unwrap_or(keys[0].id);
    if input.byte() & 1 == 0 {
        id = keys[0].id;
    }
    let mut message = [0; super::streams::MESSAGE_BYTES];
    let taken = input.take(message.len());
    message[..taken.len()].copy_from_slice(taken);
    let streams = Streams::new(RING.clone(), "fuzz");
    let answered: io::Result<_> = streams.read_first_message(&keys, id, &message);
    assert!(answered.is_err(), "a peer without a key is refused");
}

fn hello_seeds() -> Vec<Vec<u8>> {
    let mut low_order = vec![0, 0, 0, 0, 0];
    low_order.extend_from_slice(&[0; 48]);
    let mut one = low_order.clone();
    one[5] = 1;
    vec![low_order, one, vec![1, 2, 3, 4, 1], [vec![0; 5], vec![0xff; 48]].concat()]
}
