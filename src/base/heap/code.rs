//! Finds the pages that are plain copies of the program's file, and unmaps them.

use std::ops::Range;

/// An entry of `/proc/self/smaps`.
struct Mapping<'a> {
    addresses: Range<usize>,
    is_writable: bool,
    device: &'a str,
    inode: &'a str,
    /// Whether no page differs from the file. The loader and debuggers also change pages that are read-only.
    is_unchanged: bool,
}

impl<'a> Mapping<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let mut fields = line.split_whitespace();
        let (start, end) = fields.next()?.split_once('-')?;
        let address = |text| usize::from_str_radix(text, 16).ok();
        Some(Self {
            addresses: address(start)?..address(end)?,
            is_writable: fields.next()?.contains('w'),
            device: fields.nth(1)?,
            inode: fields.next()?,
            is_unchanged: true,
        })
    }
}

pub(crate) fn release() {
    let Ok(listing) = std::fs::read("/proc/self/smaps") else { return };
    let own_address = release as *const () as usize;
    for addresses in file_copies(&String::from_utf8_lossy(&listing), own_address) {
        // SAFETY: the program's file stays mapped, and these pages have its content, which the next access
        // brings back. After a failure they simply stay.
        unsafe {
            libc::madvise(addresses.start as *mut _, addresses.len(), libc::MADV_DONTNEED);
        }
    }
}

/// The unchanged mappings of the file that is mapped at `code`, up to the one with that address. The linker
/// puts all data that the loader changes after it.
fn file_copies(listing: &str, code: usize) -> Vec<Range<usize>> {
    let mut mappings = Vec::new();
    for line in listing.lines() {
        if let Some(mapping) = Mapping::parse(line) {
            mappings.push(mapping);
        } else if let Some(("Anonymous" | "Swap", size)) = line.split_once(':')
            && let Some(mapping) = mappings.last_mut()
        {
            mapping.is_unchanged &= size.trim() == "0 kB";
        }
    }
    mappings.retain(|mapping| mapping.inode != "0" && mapping.addresses.start <= code);
    let Some(program) = mappings.iter().find(|mapping| mapping.addresses.contains(&code)) else {
        return Vec::new();
    };
    mappings
        .iter()
        .filter(|mapping| mapping.device == program.device && mapping.inode == program.inode)
        .filter(|mapping| mapping.is_unchanged && !mapping.is_writable)
        .map(|mapping| mapping.addresses.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unchanged_pages_of_the_program_are_released() {
        let listing = "\
            1000-2000 r-xp 0 fe:00 8 /lib/other.so\nAnonymous: 0 kB\n\
            2000-3000 r--p 0 fe:00 7 /bin/a b (deleted)\nAnonymous: 0 kB\nSwap: 0 kB\n\
            3000-4000 r--p 0 fe:00 7 /bin/a\nAnonymous: 4 kB\nSwap: 0 kB\n\
            4000-5000 r--p 0 fe:00 7 /bin/a\nAnonymous: 0 kB\nSwap: 4 kB\n\
            5000-6000 rw-p 0 fe:00 7 /bin/a\nAnonymous: 0 kB\n\
            6000-7000 r-xp 0 fe:00 7 /bin/a\nAnonymous: 0 kB\n\
            7000-8000 r--p 0 fe:00 7 /bin/a\nAnonymous: 0 kB\n\
            8000-9000 r-xp 0 00:00 0\nAnonymous: 0 kB\n";
        assert_eq!(file_copies(listing, 0x6800), [0x2000..0x3000, 0x6000..0x7000]);
        assert_eq!(file_copies(listing, 0x8800), [], "a program that has unpacked itself");
    }
}
