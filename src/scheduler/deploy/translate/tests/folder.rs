//! A project's folder with the kinds of files that services mount.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use fleet_types::template::Template;
use tempfile::TempDir;

use crate::translate::project::{Context, TranslateError, Translated, translate};

pub(super) struct Folder(pub(super) TempDir);

pub(super) fn at_home() -> Context {
    let (home, trees) = ("h1".to_owned(), Some([].into()));
    Context { is_folder_on_home: true, home, trees, ..Context::default() }
}

pub(super) fn on_laptop() -> Context {
    Context { is_folder_on_home: false, ..at_home() }
}

impl Folder {
    pub(super) fn new() -> Self {
        let folder = Self(tempfile::tempdir().unwrap());
        for name in ["conf/sub", "empty", "large"] {
            fs::create_dir_all(folder.0.path().join(name)).unwrap();
        }
        for name in ["app.conf", "conf/run.sh", "conf/sub/b", "password"] {
            folder.write(name, &format!("text of {name}"));
        }
        folder.write("seccomp.json", "{ \"defaultAction\": \"SCMP_ACT_ALLOW\" }");
        let path = |name| folder.0.path().join(name);
        fs::File::create(path("large/file")).unwrap().set_len(2 << 20).unwrap();
        fs::set_permissions(path("conf/run.sh"), fs::Permissions::from_mode(0o750)).unwrap();
        symlink("/etc/passwd", path("conf/link")).unwrap();
        folder
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    /// Loads a file whose service `a` has these keys, in line 3. `rest` follows it.
    pub(super) fn load(&self, keys: &str, rest: &str) -> compose::Project {
        self.write(
            "compose.yaml",
            &format!("name: p\nservices:\n  a: {{image: box, {keys}}}\n{rest}\n"),
        );
        let environment = [("TOKEN".to_owned(), "hush".to_owned())].into();
        let current_dir = self.0.path().to_owned();
        let loaded =
            compose::load(&compose::Options { current_dir, environment, ..Default::default() });
        loaded.unwrap_or_else(|error| panic!("{keys}: {error}"))
    }

    pub(super) fn translate(
        &self,
        keys: &str,
        rest: &str,
        context: &Context,
    ) -> Result<Translated, TranslateError> {
        translate(&self.load(keys, rest), context)
    }

    pub(super) fn template(&self, keys: &str, rest: &str) -> Template {
        let mut translated = self.translate(keys, rest, &at_home()).unwrap();
        translated.deployment.services.remove("a").unwrap().template
    }
}
