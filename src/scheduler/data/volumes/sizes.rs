//! Measures the named volumes now and then, for `status` and the web interface.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::thread::JoinHandle;
use std::time::Duration;

use base::time;
use tokio::time::Instant;

use super::archive::measure;
use super::pooled::Pooled;

/// The first pause between two measurements. It doubles up to the longest, because each looks at all files.
const PAUSE_MIN: Duration = Duration::from_mins(1);
const PAUSE_MAX: Duration = Duration::from_hours(6);

/// Measures the sizes of volumes in the background.
#[derive(Debug, Default)]
pub struct Sizes {
    known: BTreeMap<String, u64>,
    /// For each volume: when it is measured next, and the pause after that.
    due: BTreeMap<String, (Instant, Duration)>,
    measuring: Option<JoinHandle<Vec<(String, u64)>>>,
}

impl Sizes {
    /// Returns the known bytes of these volumes in the Engine's folder `root`, without waiting for a measurement.
    pub fn of<T>(&mut self, root: &Path, volumes: &BTreeMap<String, T>) -> BTreeMap<String, u64> {
        if let Some(thread) = self.measuring.take_if(|thread| thread.is_finished()) {
            self.known.extend(thread.join().unwrap_or_default());
        }
        self.known.retain(|name, _| volumes.contains_key(name));
        self.due.retain(|name, _| volumes.contains_key(name));
        let (now, folder, mut names) = (time::now(), root.join("volumes"), Vec::new());
        for name in volumes.keys().filter(|_| self.measuring.is_none()) {
            let (at, pause) =
                self.due.entry(name.clone()).or_insert((now + PAUSE_MIN / 6, PAUSE_MIN));
            if *at <= now {
                (*at, *pause) = (now + *pause, PAUSE_MAX.min(*pause * 2));
                names.push(name.clone());
            }
        }
        if !names.is_empty() {
            let sizes = names
                .into_iter()
                .filter_map(move |name| size(&folder.join(&name)).map(|bytes| (name, bytes)));
            self.measuring = std::thread::Builder::new().spawn(|| sizes.collect()).ok();
        }
        self.known.clone()
    }
}

/// `None` if the data is elsewhere, as on a file server. The size has two digits, so that the host's record seldom changes.
fn size(volume: &Path) -> Option<u64> {
    let folder = match std::fs::read(volume.join("opts.json")) {
        Ok(options) => {
            let options: serde_json::Value = serde_json::from_slice(&options).ok()?;
            Pooled::at(Path::new(options["MountDevice"].as_str()?))?.path().to_owned()
        }
        Err(_) => volume.join("_data"),
    };
    let bytes = measure(&File::open(folder).ok()?).ok()?;
    Some(bytes.next_multiple_of(10_u64.pow(bytes.max(10).ilog10() - 1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_volume_is_measured_unless_its_data_is_elsewhere() {
        let (root, mut sizes) = (tempfile::tempdir().unwrap(), Sizes::default());
        for (volume, file) in [("plain", "_data/rows"), ("remote", "opts.json")] {
            let folder = root.path().join("volumes").join(volume);
            std::fs::create_dir_all(folder.join("_data")).unwrap();
            std::fs::write(folder.join(file), vec![1; 1_030_000]).unwrap();
        }
        let [pooled, device] = ["volumes/pooled", "delivered-standby/shop/volumes/pooled"]
            .map(|name| root.path().join(name));
        for folder in [&pooled, &device] {
            std::fs::create_dir_all(folder).unwrap();
        }
        std::fs::write(device.join("rows"), vec![1; 2_030_000]).unwrap();
        let options = serde_json::json!({ "MountDevice": device }).to_string();
        std::fs::write(pooled.join("opts.json"), options).unwrap();

        let volumes = ["plain", "pooled", "remote"].map(|name| (name.to_owned(), ())).into();
        assert!(sizes.of(root.path(), &volumes).is_empty());
        tokio::time::advance(PAUSE_MIN).await;
        sizes.of(root.path(), &volumes);
        while !sizes.measuring.as_ref().unwrap().is_finished() {
            std::thread::yield_now();
        }
        let expected = [("plain".to_owned(), 1_100_000), ("pooled".to_owned(), 2_100_000)];
        assert_eq!(sizes.of(root.path(), &volumes), expected.into());
    }
}
