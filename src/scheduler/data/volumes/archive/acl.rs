//! Turns the text of an ACL, as `tar --acls` stores it, into the extended attribute of Linux.

/// `None` if the text is no ACL, or names a user or a group without its number.
pub(super) fn encode(text: &[u8]) -> Option<Vec<u8>> {
    const VERSION: u32 = 2;
    let lines = str::from_utf8(text).ok()?.split([',', '\n']);
    let lines = lines.filter_map(|line| line.split('#').next()).map(str::trim);
    let entries = lines.filter(|line| !line.is_empty()).map(entry);
    let mut entries = entries.collect::<Option<Vec<_>>>()?;
    entries.sort_unstable();
    let mut value = VERSION.to_le_bytes().to_vec();
    for (tag, id, rights) in entries {
        value.extend([&tag.to_le_bytes()[..], &rights.to_le_bytes(), &id.to_le_bytes()].concat());
    }
    Some(value)
}

/// The tag, the id and the rights of `user:1000:rw-`, or of `user:ada:rw-:1000`.
fn entry(line: &str) -> Option<(u16, u32, u16)> {
    let mut fields = line.split(':');
    let (kind, name, rights) = (fields.next()?, fields.next()?, fields.next()?);
    let tag = match (kind, name.is_empty()) {
        ("user", true) => 0x01,
        ("user", false) => 0x02,
        ("group", true) => 0x04,
        ("group", false) => 0x08,
        ("mask", true) => 0x10,
        ("other", true) => 0x20,
        _ => return None,
    };
    let id = if name.is_empty() { u32::MAX } else { fields.next().unwrap_or(name).parse().ok()? };
    let bit = |letter, bit: u16| if rights.contains(letter) { bit } else { 0 };
    Some((tag, id, bit('r', 4) | bit('w', 2) | bit('x', 1)))
}
