//! Fuzz target: a whole project, with its files in memory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::load::load_from;
use crate::{Error, Options, Project};

/// The fuzz target for Compose files and env files.
#[cfg(feature = "fuzz")]
pub const TARGETS: &[base::fuzz::Target] = &[base::fuzz::Target {
    name: "compose-project",
    about: "a Compose project: printed as YAML, it is loaded with the same variables and commands",
    memory: 512 * 1024 * 1024,
    run: check,
    seeds,
}];

/// The files, between which an input has null bytes.
const NAMES: [&str; 4] = ["compose.yaml", ".env", "sub/other.yaml", "compose.override.yaml"];

pub(crate) fn check(input: &[u8]) {
    let Ok(project) = load(input) else { return };
    project.to_json().expect("a project can be printed as JSON");
    let printed = project.to_yaml().expect("a project can be printed as YAML");
    // The printed file can exceed a limit, or name a file that isn't there.
    let Ok(again) = load(printed.as_bytes()) else { return };
    for (name, service) in &again.services {
        let first = &project.services[name];
        assert_eq!(service.environment, first.environment, "{printed}");
        assert_eq!(service.command, first.command, "{printed}");
    }
}

pub(crate) fn load(input: &[u8]) -> Result<Project, Error> {
    let folder = Path::new("/project");
    let texts = input.split(|byte| *byte == 0).map(<[u8]>::to_vec);
    let files: BTreeMap<PathBuf, _> = NAMES.iter().map(|n| folder.join(n)).zip(texts).collect();
    load_from(&files, &Options { current_dir: folder.to_owned(), ..Options::default() })
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "x-base: &base {image: 'web:${TAG:-1}', restart: no}\nservices:\n  web:\n    <<: *base\n    \
         command: sh -c \"echo $$A\" 2>x\n    ports: ['127.0.0.1:80-81:90-91/udp', 22:22]\n    \
         environment: {A: 0755, B: 2024-01-02, C: \"${D:+${E?no}}\\n\"}#c\n\
         \0D=1\nE=\"a\\n$D\"\n",
        "services:\n  web:\n    extends: {file: sub/other.yaml, service: db}\n    env_file: .env\n    \
         volumes: ['./a:/a:ro,z', data:/b]\n    mem_limit: 1.5g\n    depends_on: [db]\n\
         volumes: {data: }\ninclude: [sub/other.yaml]\n\0export A='b'\nC: d # e\n\0\
         services:\n  db:\n    build: .\n    healthcheck: {test: a, interval: 1m30s}\n\0\
         services:\n  web:\n    volumes: !reset []\n    environment: !override [X=1.10, Y]\n",
        "services:\n  a:\n    image: x\n    command: [a, -, \"b\\'\"]\n    environment:\n      \
         A: |\n        one\n         two\n      B: '1_000'\n      C: \"~ \\t$$\"\n---\nname: b\n",
    ];
    seeds.map(|seed| seed.as_bytes().to_vec()).to_vec()
}
