//! A headless Chromium, driven through WebDriver as a person would: by the texts of links, buttons and labels.

use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use base64::Engine as _;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::time::Instant;

use super::{setting, skip};

/// The name under which WebDriver returns an element.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";
const LIMIT: Duration = Duration::from_mins(1);
/// The browser talks to nothing but the pages of the test. Back loads a page again, as it does after a few minutes.
const FLAGS: [&str; 9] = [
    "--headless",
    "--disable-features=BackForwardCache",
    "--disable-gpu",
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--hide-scrollbars",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
];

/// Cancels a click that doesn't hit the first element of the XPath in `arguments[0]`. The driver clicks at the place
/// where it has last seen an element, and a live page may have moved another one there since.
const AIM: &str = "
    window.aim = arguments[0];
    window.guard ??= (event) => {
        if (!window.aim) return;
        const meant = document.evaluate(window.aim, document, null, XPathResult.FIRST_ORDERED_NODE_TYPE).singleNodeValue;
        if (meant?.contains(event.target)) {
            window.aim = null;
        } else {
            event.preventDefault();
            event.stopPropagation();
        }
    };
    addEventListener('click', window.guard, true)";

/// A screen.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Look {
    pub(crate) name: &'static str,
    scheme: &'static str,
    width: u32,
}

pub(crate) const LOOKS: [Look; 3] = [
    Look { name: "light", scheme: "light", width: 1280 },
    Look { name: "dark", scheme: "dark", width: 1280 },
    Look { name: "phone", scheme: "light", width: 390 },
];

pub(crate) struct Browser {
    driver: Child,
    session: String,
    runtime: Runtime,
    client: reqwest::Client,
    /// The source of axe-core.
    axe: String,
    _profile: TempDir,
}

fn on_path(program: &str) -> Option<PathBuf> {
    std::env::split_paths(&setting("PATH")?).map(|it| it.join(program)).find(|it| it.is_file())
}

impl Browser {
    /// `None`, after saying so, if a program is missing.
    pub(crate) fn start(test: &str) -> Option<Self> {
        let axe = crate::real_clients::peers()
            .join("node/axe-core@4.14.1/node_modules/axe-core/axe.min.js");
        let found = (on_path("chromium"), on_path("chromedriver"), std::fs::read_to_string(axe));
        let (Some(chromium), Some(driver), Ok(axe)) = found else {
            skip(test, "chromium, chromedriver or axe-core is missing");
            return None;
        };
        let mut command = Command::new(driver);
        command.arg("--port=0").stdout(Stdio::piped()).stderr(Stdio::null()).process_group(0);
        let mut driver = command.spawn().unwrap();
        let mut lines = BufReader::new(driver.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
        let port = lines
            .find_map(|line| Some(line.split_once("successfully on port ")?.1.replace('.', "")));
        let profile = TempDir::with_prefix("portolan-browser-").unwrap();
        let mut flags = FLAGS.map(str::to_owned).to_vec();
        flags.push(format!("--user-data-dir={}", profile.path().display()));
        flags.extend(rustix::process::geteuid().is_root().then(|| "--no-sandbox".to_owned()));
        let mut browser = Self {
            driver,
            session: format!("http://127.0.0.1:{}/session", port.unwrap()),
            runtime: tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap(),
            client: base::http_client::builder().build().unwrap(),
            axe,
            _profile: profile,
        };
        let options = json!({"goog:chromeOptions": {"binary": chromium, "args": flags},
            "goog:loggingPrefs": {"browser": "SEVERE"}});
        let made = browser.post("", &json!({"capabilities": {"alwaysMatch": options}}));
        browser.session = format!("{}/{}", browser.session, made["sessionId"].as_str().unwrap());
        browser.set(LOOKS[0]);
        Some(browser)
    }

    fn try_post(&self, path: &str, body: &Value) -> Result<Value, Value> {
        let request = self.client.post(format!("{}{path}", self.session)).body(body.to_string());
        let text = self.runtime.block_on(async { request.send().await?.text().await }).unwrap();
        let value = serde_json::from_str::<Value>(&text).unwrap()["value"].take();
        if value.get("error").is_some() { Err(value["message"].clone()) } else { Ok(value) }
    }

    #[track_caller]
    fn post(&self, path: &str, body: &Value) -> Value {
        self.try_post(path, body).unwrap()
    }

    fn devtools(&self, command: &str, parameters: &Value) -> Value {
        self.post("/goog/cdp/execute", &json!({"cmd": command, "params": parameters}))
    }

    /// Runs the body of a function in the page.
    #[track_caller]
    pub(crate) fn script(&self, body: &str) -> Value {
        self.post("/execute/sync", &json!({"script": body, "args": []}))
    }

    pub(crate) fn set(&self, look: Look) {
        let feature = json!({"name": "prefers-color-scheme", "value": look.scheme});
        self.devtools("Emulation.setEmulatedMedia", &json!({"features": [feature]}));
        let screen =
            json!({"width": look.width, "height": 760, "deviceScaleFactor": 1, "mobile": false});
        self.devtools("Emulation.setDeviceMetricsOverride", &screen);
    }

    pub(crate) fn open(&self, url: &str) {
        self.post("/url", &json!({"url": url}));
    }

    /// Presses the Back button.
    pub(crate) fn back(&self) -> &Self {
        self.post("/back", &json!({}));
        self
    }

    /// What a person can read.
    pub(crate) fn text(&self) -> String {
        let read = self.try_post(
            "/execute/sync",
            &json!({"script": "return document.body.innerText", "args": []}),
        );
        read.unwrap_or_default().as_str().unwrap_or_default().to_owned()
    }

    #[track_caller]
    fn until<T>(&self, what: &str, probe: impl Fn() -> Option<T>) -> T {
        let began = Instant::now();
        loop {
            if let Some(found) = probe() {
                return found;
            }
            assert!(began.elapsed() < LIMIT, "the page has no {what}:\n{}", self.text());
            self.runtime.block_on(async { tokio::time::sleep(Duration::from_millis(50)).await });
        }
    }

    /// Waits until the page has a text, without loading it anew.
    #[track_caller]
    pub(crate) fn see(&self, text: &str) -> &Self {
        self.until(text, || self.text().contains(text).then_some(self))
    }

    /// The path of the first element of an XPath.
    fn find(&self, xpath: &str) -> Option<String> {
        let found = self.try_post("/element", &json!({"using": "xpath", "value": xpath})).ok()?;
        Some(format!("/element/{}", found[ELEMENT].as_str()?))
    }

    /// Does something with the first element of an XPath, as soon as there is one.
    #[track_caller]
    fn act(&self, xpath: &str, action: &str, body: &Value) -> &Self {
        self.until(xpath, || {
            self.try_post(&format!("{}/{action}", self.find(xpath)?), body).ok().map(|_| self)
        })
    }

    /// Clicks the first element of an XPath, as soon as there is one. A click that misses it has no effect, and is repeated.
    #[track_caller]
    fn click_at(&self, xpath: &str) -> &Self {
        let run =
            |script| self.try_post("/execute/sync", &json!({"script": script, "args": [xpath]}));
        self.until(xpath, || {
            let element = self.find(xpath)?;
            run(AIM).ok()?;
            self.try_post(&format!("{element}/click"), &json!({})).ok()?;
            // After a hit there may be another page, which has no aim either.
            let has_missed = run("return Boolean(window.aim)") == Ok(json!(true));
            (!has_missed).then_some(self)
        })
    }

    /// Clicks the first link or button with this text.
    #[track_caller]
    pub(crate) fn click(&self, text: &str) -> &Self {
        self.click_at(&format!(
            "(//a|//button)[normalize-space()='{text}' or @aria-label='{text}']"
        ))
    }

    /// Clicks the link in the line of a list that has this text.
    #[track_caller]
    pub(crate) fn click_beside(&self, text: &str) -> &Self {
        self.click_at(&format!("//li[contains(., '{text}')]/a"))
    }

    /// Replaces the text of the field with this label. `\u{e007}` is the key Enter.
    #[track_caller]
    pub(crate) fn fill(&self, label: &str, text: &str) -> &Self {
        let field = format!("//*[@aria-label='{label}' or @id=//label[.='{label}']/@for]");
        self.act(&field, "clear", &json!({})).act(&field, "value", &json!({"text": text}))
    }

    /// Presses Tab until the link with this text has the focus, and then Enter.
    #[track_caller]
    pub(crate) fn tab_to(&self, text: &str) -> &Self {
        let press = |key: &str| {
            let keys = json!([{"type": "keyDown", "value": key}, {"type": "keyUp", "value": key}]);
            self.post(
                "/actions",
                &json!({"actions": [{"type": "key", "id": "keys", "actions": keys}]}),
            );
        };
        self.until(text, || {
            press("\u{e004}");
            (self.script("return document.activeElement.textContent") == text).then_some(())
        });
        press("\u{e007}");
        self
    }

    /// Asserts for each look that axe-core finds nothing and that the page fits the screen. With
    /// `PORTOLAN_SCREENSHOTS`, saves pictures in that folder.
    #[track_caller]
    pub(crate) fn examine(&self, name: &str) {
        self.script(&self.axe);
        for look in LOOKS.into_iter().rev() {
            self.set(look);
            let found = self.script(
                "const wide = document.documentElement.scrollWidth > innerWidth ? ['it is too wide'] : [];
                 await Promise.all([...document.images].map(it => it.decode()));
                 const found = await axe.run({resultTypes: ['violations'], preload: false});
                 return wide.concat(found.violations.map(it => `${it.id}: ${it.nodes[0].html} ${it.nodes[0].failureSummary}`))",
            );
            if let Some(folder) = setting("PORTOLAN_SCREENSHOTS") {
                self.save(&Path::new(&folder).join(format!("{name}-{}.png", look.name)), look);
            }
            assert_eq!(found, json!([]), "{name}, {}", look.name);
        }
        let log = self.post("/se/log", &json!({"type": "browser"})).to_string();
        assert!(!log.contains("Content Security") && !log.contains("Uncaught"), "{name}: {log}");
    }

    fn save(&self, file: &Path, look: Look) {
        let height = self.script("return Math.min(document.documentElement.scrollHeight, 1500)");
        let clip = json!({"x": 0, "y": 0, "width": look.width, "height": height, "scale": 1});
        let shot = self.devtools(
            "Page.captureScreenshot",
            &json!({"clip": clip, "captureBeyondViewport": true}),
        );
        let bytes =
            base64::engine::general_purpose::STANDARD.decode(shot["data"].as_str().unwrap());
        std::fs::write(file, bytes.unwrap()).unwrap();
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let group = rustix::process::Pid::from_child(&self.driver);
        rustix::process::kill_process_group(group, rustix::process::Signal::KILL).unwrap();
        self.driver.wait().unwrap();
    }
}
