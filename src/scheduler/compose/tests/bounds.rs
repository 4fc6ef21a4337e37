//! Inputs that would take endless time or memory are refused.

use super::helpers::{load, load_with, options, web};
use crate::limits::FILE_BYTES_MAX;
use crate::{Error, Options};

fn lines(count: usize, line: impl Fn(usize, usize) -> String) -> String {
    (1..=count).map(|n| line(n, n - 1) + "\n").collect()
}

#[test]
fn expansions_and_nesting_are_limited() {
    let aliases = lines(9, |n, m| format!("x-{n}: &a{n} [{}]", format!("*a{m},").repeat(9)));
    let wrapped = lines(99, |n, m| format!("x-{n}: &a{n} [*a{m}]"));
    let long = format!("x-0: &a0 {}\nx-1: [{}]", "a".repeat(100_000), "*a0,".repeat(1000));
    let chain = lines(99, |n, m| format!("  s{m:02}: {{extends: s{n:02}}}"));
    for (text, expected) in [
        (format!("x-0: &a0 a\n{aliases}"), "more than 200000 values"),
        (long, "more than 64 MiB of text"),
        (format!("x-0: &a0 a\n{wrapped}"), "values are nested deeper"),
        (format!("x-a: {}{}", "[".repeat(99), "]".repeat(99)), "values are nested deeper"),
        (format!("x-a: {}{}", "${A:-".repeat(99), "}".repeat(99)), "variables are nested deeper"),
        (format!("services:\n{chain}"), "`extends` is nested deeper"),
        ("#".repeat(FILE_BYTES_MAX + 1), "larger than 4 MiB"),
    ] {
        let error = load(&text).unwrap_err().to_string();
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn variables_that_double_each_other_are_limited() {
    let doubling = format!("V0=ab\n{}", lines(60, |n, m| format!("V{n}=$V{m}$V{m}")));
    let error = load_with(&[("compose.yaml", &web("")), (".env", &doubling)], &options());
    assert!(error.unwrap_err().to_string().contains("MiB of text"));
}

#[test]
fn includes_that_are_deep_or_that_double_are_limited() {
    for (count, copies, expected) in [(99, 1, "`include` is nested"), (30, 2, "10000 files")] {
        let file = |n: usize| {
            (format!("{n}"), format!("include: [{}]", format!("'{}',", n + 1).repeat(copies)))
        };
        let mut files: Vec<_> = (0..count).map(file).collect();
        files.push((count.to_string(), String::new()));
        let files: Vec<_> = files.iter().map(|(name, text)| (&**name, &**text)).collect();
        let error = load_with(&files, &Options { files: vec!["0".into()], ..options() });
        assert!(error.unwrap_err().to_string().contains(expected), "{expected}");
    }
}

#[test]
fn devices_and_pipes_are_refused_without_being_read() {
    let folder = tempfile::tempdir().unwrap();
    let pipe = folder.path().join("pipe");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let load = |env_file: &std::path::Path| -> Result<_, Error> {
        let (files, stdin) = (vec!["-".into()], Some(web("")));
        crate::load(&Options { files, stdin, env_files: vec![env_file.into()], ..options() })
    };
    for path in [pipe.as_path(), "/dev/zero".as_ref()] {
        assert!(load(path).unwrap_err().to_string().contains("a pipe or a device"));
    }
    load("/dev/null".as_ref()).unwrap();
}
