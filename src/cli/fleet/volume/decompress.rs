//! Removes the compression of an archive, which its first bytes show.
//!
//! gzip is built in. For the other formats, their own programs run, as in GNU tar.

use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read, Write};
use std::process::{Command, Stdio};

use flate2::bufread::GzDecoder;

use super::bar::{CHUNK_BYTES, copy};

/// Writes an archive without its compression. After an error, what was written must not be used.
pub(super) fn decompress(
    mut archive: impl BufRead + Send + 'static,
    to: &mut dyn Write,
) -> io::Result<()> {
    // A pipe may give these bytes one by one.
    let mut first = Vec::new();
    archive.by_ref().take(8).read_to_end(&mut first)?;
    let archive = Cursor::new(first.clone()).chain(archive);
    match first[..] {
        [0x1f, 0x8b, ..] => gunzip(archive, to),
        // The second form is a skippable frame, with which pzstd begins.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            run("zstd", "zstd", archive, to)
        }
        [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => run("xz", "xz-utils or xz", archive, to),
        [b'B', b'Z', b'h', _, b'1', b'A', b'Y', b'&'] => run("bzip2", "bzip2", archive, to),
        _ => copy(archive, to),
    }
}

/// A file may have several gzip streams. bsdtar fills up the last block with zeros when it writes to a pipe.
fn gunzip(mut archive: impl BufRead, to: &mut dyn Write) -> io::Result<()> {
    loop {
        let bytes = archive.fill_buf()?;
        if bytes.is_empty() {
            return Ok(());
        }
        let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
        archive.consume(zeros);
        if zeros == 0 {
            copy(BufReader::with_capacity(CHUNK_BYTES, GzDecoder::new(&mut archive)), &mut *to)?;
        }
    }
}

/// Passes the archive through a program, which prints its own reason if it fails.
fn run(
    program: &str,
    package: &str,
    archive: impl BufRead + Send + 'static,
    to: &mut dyn Write,
) -> io::Result<()> {
    let child =
        Command::new(program).arg("-dc").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut child = child.map_err(|error| {
        io::Error::other(format!(
            "the archive needs the program {program}, which can't be run: {error}; install the package \
             {package} on the machine of this command"
        ))
    })?;
    let (mut input, output) =
        child.stdin.take().zip(child.stdout.take()).ok_or(ErrorKind::BrokenPipe)?;
    let feeder = std::thread::Builder::new().spawn(move || copy(archive, &mut input));
    let copied = copy(BufReader::with_capacity(CHUNK_BYTES, output), to);
    if copied.is_err() {
        drop(child.kill()); // it may have ended already
    }
    let status = child.wait()?;
    let feeder = copied.and(feeder)?;
    if !status.success() {
        // The feeder is not awaited, because it may wait for standard input for ever.
        return Err(io::Error::other(format!("{program} can't decompress the archive ({status})")));
    }
    feeder.join().unwrap_or_else(|_panic| Err(io::Error::other("a thread has failed")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output(line: &str) -> Vec<u8> {
        Command::new("sh").args(["-c", line]).output().unwrap().stdout
    }

    fn decompressed(line: &str) -> io::Result<Vec<u8>> {
        let mut plain = Vec::new();
        decompress(Cursor::new(output(line)), &mut plain).map(|()| plain)
    }

    #[test]
    fn only_zeros_or_another_stream_may_follow_gzip() {
        let padded = "echo a | gzip; echo b | gzip; head -c 10000 /dev/zero";
        assert_eq!(decompressed(padded).unwrap(), b"a\nb\n");
        decompressed(&format!("{padded}; echo something else")).unwrap_err();
    }

    #[test]
    fn each_format_is_read_and_needs_its_last_byte() {
        for program in ["gzip", "zstd", "xz", "bzip2"] {
            if output(&format!("command -v {program}")).is_empty() {
                continue;
            }
            let line = format!("seq 100000 | {program} -1");
            assert_eq!(decompressed(&line).unwrap(), output("seq 100000"), "{program}");
            assert!(decompressed(&format!("{line} | head -c -1")).is_err(), "{program}");
        }
    }

    #[test]
    fn the_package_of_a_missing_program_is_named() {
        let error = run("/missing/xz", "xz-utils", io::empty(), &mut io::sink()).unwrap_err();
        assert!(error.to_string().contains("install the package xz-utils"), "{error}");
    }
}
