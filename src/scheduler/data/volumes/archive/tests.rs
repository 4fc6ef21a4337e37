//! Archives against GNU tar, and archives that are hostile or damaged.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use engines::volumes::{Upload, UserRange};
use rustix::fs::XattrFlags;
use tar::{EntryType, Header};
use tempfile::{TempDir, tempdir};

use super::acl;
use super::entry::{ACCESS_ACL, DEFAULT_ACL, Result};
use super::owners::Owners;
use super::pack::{Reading, pack, pack_for};
use super::unpack::{unpack, unpack_upload};

const TREE: &str = r#"
    long=$(printf 'n%.0s' $(seq 200)); mkdir -p a/b "$long/$long" shared
    seq 100000 >a/numbers; : >empty; echo x >"$long/$long/$long"; echo y >$'a/\xff\n\xfe'
    ln a/numbers a/b/again; ln "$long/$long/$long" linked; ln -s ../numbers a/b/near; ln -s "$long/$long" far
    mkfifo a/pipe; echo z >shared/earlier; echo s >tool
    truncate -s 20G holes; truncate -s 1M only-holes
    for at in $(seq 30); do echo $at | dd of=holes bs=1M seek=$((at * 300)) conv=notrunc status=none; done
    if [ $(id -u) = 0 ]; then chown -h 999:3000000 . tool a/b/near a/b; fi
    chmod 6755 tool; chmod 1770 shared; chmod 700 .
    touch -d 1960-01-01 empty; touch -h -d '2001-02-03 04:05:06.789' a/b/near a/b
"#;
const LISTING: &str = r"find . -printf '%p %y %m %U %G %n %l %T@ ' \( -type f -printf '%s\n' -o -printf '\n' \) |
    sort; find . -type f -size -2000k -exec cksum {} + | sort; dd if=holes bs=1M skip=9000 count=1 status=none | cksum
    [ $(du -sm . | cut -f1) -lt 5 ]";
const GNU_TAR: &str = "tar --numeric-owner --xattrs --xattrs-include='*'";
const ACL: &[u8] = b"user::rwx\nuser:655370:r--\ngroup::r-x,mask::rwx\nother::---\n";

fn shell(folder: &Path, line: &str) -> Vec<u8> {
    let mut bash = Command::new("bash");
    let output = bash.args(["-ec", line]).env("LC_ALL", "C").current_dir(folder).output().unwrap();
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

fn tree() -> TempDir {
    let folder = tempdir().unwrap();
    shell(folder.path(), TREE);
    let acl = acl::encode(ACL).unwrap();
    let attributes: [(_, &[u8], &[u8]); 3] = [
        ("a/numbers", b"user.a=b%", b"line\nfeed\0"),
        ("shared", ACCESS_ACL, &acl),
        ("shared", DEFAULT_ACL, &acl),
    ];
    for (path, name, value) in attributes {
        rustix::fs::setxattr(folder.path().join(path), name, value, XattrFlags::empty()).unwrap();
    }
    folder
}

/// All that matters of a folder, as other programs see it.
fn listing(folder: &Path) -> String {
    let mut text = shell(folder, LISTING).escape_ascii().to_string().replace("\\n", "\n");
    for path in ["a/numbers", "shared", "shared/earlier"] {
        for name in [b"user.a=b%", ACCESS_ACL, DEFAULT_ACL] {
            let mut value = [0; 64];
            let length = rustix::fs::getxattr(folder.join(path), name, &mut value[..]).unwrap_or(0);
            text.push_str(&value[..length].escape_ascii().to_string());
            text.push('\n');
        }
    }
    text
}

fn digest(folder: &Path) -> [u8; 32] {
    let packed = pack(&File::open(folder).unwrap(), std::io::sink(), Reading::FromDisk);
    packed.unwrap().digest.unwrap()
}

fn packed(folder: &Path) -> Vec<u8> {
    let mut archive = Vec::new();
    pack(&File::open(folder).unwrap(), &mut archive, Reading::Plain).unwrap();
    archive
}

fn unpacked(archive: &[u8], is_trusted: bool) -> Result<TempDir> {
    let folder = tempdir().unwrap();
    unpack(archive, &File::open(folder.path()).unwrap(), is_trusted).map(|()| folder)
}

#[test]
fn a_folder_comes_back_unchanged_also_through_gnu_tar() {
    let (source, scratch) = (tree(), tempdir().unwrap());
    let (expected, archive) = (listing(source.path()), packed(source.path()));
    assert!(archive.len() < 2 << 20 && expected.contains("line\\nfeed"), "{expected}");
    let copy = unpacked(&archive, false).unwrap();
    assert_eq!(listing(copy.path()), expected);
    assert_eq!(digest(copy.path()), digest(source.path()));

    std::fs::write(scratch.path().join("own.tar"), &archive).unwrap();
    shell(scratch.path(), &format!("mkdir out; {GNU_TAR} -xpf own.tar -C out"));
    // GNU tar lets a folder's default ACL pass to the files that it extracts.
    let _maybe = rustix::fs::removexattr(scratch.path().join("out/shared/earlier"), ACCESS_ACL);
    assert_eq!(listing(&scratch.path().join("out")), expected);

    let theirs = shell(source.path(), &format!("{GNU_TAR} -cS --format=posix ."));
    assert_eq!(listing(unpacked(&theirs, false).unwrap().path()), expected);
    let with_text = unpacked(&shell(source.path(), "tar -c --acls shared"), false).unwrap();
    let (mut value, shared) = ([0; 64], with_text.path().join("shared"));
    let length = rustix::fs::getxattr(shared, DEFAULT_ACL, &mut value[..]).unwrap();
    assert_eq!(value[..length], acl::encode(ACL).unwrap());
    let classic = unpacked(&shell(source.path(), "tar -cS --format=gnu *"), false).unwrap();
    let content = "cksum a/b/near far/n* linked only-holes; stat -c '%s %Y' holes empty";
    assert_eq!(shell(classic.path(), content), shell(source.path(), content));
}

#[test]
fn the_digest_sees_each_change_but_not_where_holes_are() {
    let folder = tempdir().unwrap();
    let after = |line: &str| {
        shell(folder.path(), &format!("{line}; touch -h -d 2001-01-01 . *"));
        digest(folder.path())
    };
    let first = after("truncate -s 600K f; echo x >>f; truncate -s 1M f; ln -s a l");
    assert_eq!(after("cp --sparse=never f g; mv g f"), first);
    let mut seen = vec![first];
    for line in [
        "truncate -s 0 f; truncate -s 604K f; echo x >>f; truncate -s 1M f",
        "printf y | dd of=f conv=notrunc status=none",
        "truncate -s 2M f",
        "chmod u+s f",
        "mv f g",
        "ln -sf b l",
        "ln g h",
    ] {
        let next = after(line);
        assert!(!seen.contains(&next), "{line}");
        seen.push(next);
    }
}

/// Each entry is `TYPE PATH [TARGET]`, with the type as its header has it.
fn archive(entries: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for entry in entries.split(", ") {
        let (words, mut header) = (entry.split(' ').collect::<Vec<_>>(), Header::new_gnu());
        header.set_entry_type(EntryType::new(words[0].as_bytes()[0]));
        header.as_old_mut().name[..words[1].len()].copy_from_slice(words[1].as_bytes());
        header.set_link_name_literal(words.get(2).unwrap_or(&"")).unwrap();
        header.set_mode(0o755);
        header.set_uid(rustix::process::geteuid().as_raw().into());
        header.set_gid(rustix::process::getegid().as_raw().into());
        header.set_size(if words[0] == "L" { 1 << 32 } else { 0 });
        header.set_device_major(1).and_then(|()| header.set_device_minor(3)).unwrap();
        header.set_cksum();
        bytes.extend(header.as_bytes());
    }
    [bytes, vec![0; 1024]].concat()
}

#[test]
fn nothing_is_written_outside_the_volume() {
    let around = tempdir().unwrap();
    shell(around.path(), "echo kept >secret; chmod 600 secret");
    let state = || shell(around.path(), "ls; cat secret; stat -c '%a %h %Y' secret");
    let absolute = format!("0 {}/new", around.path().display());
    // The last column says whether trust lets it pass.
    for (entries, error, may_pass) in [
        ("0 ../new", "leads outside", false),
        ("0 a/../../secret", "leads outside", false),
        (&absolute, "leads outside", false),
        ("5 ..", "leads outside", false),
        ("2 . ..", "leads outside", false),
        ("1 a ../secret", "leads outside", false),
        ("2 a .., 0 a/new", "the link \"a\" leads outside", false),
        ("2 a .., 5 a", "the link \"a\" leads outside", false),
        ("2 a .., 1 b a/secret", "the link \"a\" leads outside", false),
        ("5 a, 2 b a, 0 b/c", "is below a link", false),
        ("L name", "too long", false),
        ("2 a /etc", "the link \"a\" leads outside", true),
        ("2 a ../secret, 0 a", "the link \"a\" leads outside", true),
        ("2 a ../secret, 1 b a", "the link \"a\" leads outside", true),
        ("2 a ., 2 b a/..", "the link \"b\" leads outside", true),
        ("2 d/a ../x, 1 b d/a", "the link \"b\" leads outside", true),
    ] {
        for is_trusted in [false, true] {
            shell(around.path(), "rm -rf volume; mkdir volume");
            let (before, root) = (state(), File::open(around.path().join("volume")).unwrap());
            let result = unpack(&archive(entries)[..], &root, is_trusted);
            assert_eq!(result.is_ok(), is_trusted && may_pass, "{entries}: {result:?}");
            assert!(is_trusted || result.unwrap_err().to_string().contains(error), "{entries}");
            assert_eq!(state(), before, "{entries}");
        }
    }
    let device = unpacked(&archive("3 null"), false).unwrap_err().to_string();
    assert!(device.contains("is a device"), "{device}");
}

#[test]
fn a_backup_names_the_link_that_a_restore_would_refuse() {
    let folder = tempdir().unwrap();
    shell(folder.path(), "ln -s /run/mysqld/mysqld.sock mysql.sock");
    let mut archive = Vec::new();
    let packed = pack(&File::open(folder.path()).unwrap(), &mut archive, Reading::Plain).unwrap();
    assert_eq!(packed.needs_trust.as_deref(), Some("\"mysql.sock\""));
    unpacked(&archive, false).unwrap_err();
    assert_eq!(digest(unpacked(&archive, true).unwrap().path()), digest(folder.path()));
}

#[test]
fn an_archive_that_is_cut_off_or_damaged_is_refused() {
    let folder = tempdir().unwrap();
    shell(folder.path(), "seq 300 >a; truncate -s 1M b; echo x >>b");
    let (whole, error) =
        (packed(folder.path()), |archive: &[u8]| unpacked(archive, false).unwrap_err());
    for length in (0..whole.len()).step_by(256) {
        assert_eq!(error(&whole[..length]).to_string(), "the archive is cut off", "{length}");
    }
    assert!(error(&[0; 10240]).to_string().contains("no entries"));
    assert!(error(&whole.repeat(2)).to_string().contains("data after its end"));
    assert!(error(&[b'x'; 10240]).to_string().contains("no tar archive"));
    let map = whole.windows(10).position(|window| window == b"2\n1048576\n").unwrap();
    let mut beyond = whole.clone();
    beyond[map + 2] = b'9';
    assert!(error(&beyond).to_string().contains("sparse file"));
}

#[test]
fn a_top_folder_is_reported_or_removed_and_no_entry_is_dropped() {
    for (entries, folder, expected) in [
        ("5 d/, 0 d/a", "", "Some(\"d\") d d/a\n"),
        ("5 v/d/, 5 v/d/e/", "", "Some(\"v/d\") v v/d v/d/e\n"),
        ("5 ./, 0 ./d/a", "", "None d d/a\n"),
        ("0 d/a, 0 b", "", "None b d d/a\n"),
        ("5 d/, 0 d/a, 1 d/b d/a", "d", "None a b\n"),
        ("5 ./, 5 ./v/, 0 ./v/d/a", "/v/d/", "None a\n"),
        ("0 d/a, 0 dd/a", "d", "\"dd/a\" is not in the folder"),
        ("0 d/a, 5 e/", "d", "\"e/\" is not in the folder"),
        ("0 d/a, 1 d/b a", "d", "\"a\" is not in the folder"),
        ("0 d", "d", "\"d\" is not in the folder"),
        ("0 d/../a", "d", "leads outside"),
        ("2 d/a ../b", "d", "leads outside"),
        ("5 ./", "d", "has no folder"),
    ] {
        let volume = tempdir().unwrap();
        let root = File::open(volume.path()).unwrap();
        let upload = Upload { folder: folder.to_owned(), ..Upload::default() };
        let result = unpack_upload(&archive(entries)[..], &root, &upload, None);
        let files = shell(volume.path(), "find . -printf '%P\\n' | sort | xargs");
        let outcome = match result {
            Ok(only) => format!("{only:?} {}", String::from_utf8_lossy(&files)),
            Err(error) => error.to_string(),
        };
        assert!(outcome.contains(expected), "{entries}: {outcome}");
    }
}

#[test]
fn a_restore_translates_from_the_range_that_the_archive_names() {
    let (source, copy) = (tempdir().unwrap(), tempdir().unwrap());
    shell(source.path(), "echo x >a");
    let (uid, gid) = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
    let own = UserRange { uid, gid, is_split: false };
    let owners = Owners::new(own, UserRange { uid: 300_000, gid: 400_000, is_split: false });
    let (root, mut archive) = (File::open(source.path()).unwrap(), Vec::new());
    pack_for(owners.unwrap(), &root, &mut archive, Reading::Plain).unwrap();
    let root = File::open(copy.path()).unwrap();
    unpack_upload(&archive[..], &root, &Upload::default(), Some(own)).unwrap();
    assert_eq!(digest(copy.path()), digest(source.path()));
    std::fs::write(copy.path().join("own.tar"), &archive).unwrap();
    assert_eq!(shell(copy.path(), "tar -tf own.tar 2>&1"), b"./\n./a\n");
}
