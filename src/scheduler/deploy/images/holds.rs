//! Keeps new images on their hosts. No project has them yet, so a host would remove them during a long build of another one.

use std::convert::Infallible;
use std::time::Duration;

use engines::images::hold;
use fleet_types::Image;
use parking_lot::Mutex;

use super::context::Context;

/// How often the images that are done are held again while others take longer.
pub(super) const HOLD_INTERVAL: Duration = Duration::from_mins(5);

/// Holds each image on its source, and on the hosts that have built it for further platforms.
pub(super) async fn keep_holding(context: &Context<'_>, done: &Mutex<Vec<Image>>) -> Infallible {
    loop {
        tokio::time::sleep(HOLD_INTERVAL).await;
        let images = done.lock().clone();
        for image in &images {
            let mut hosts = vec![image.source.as_str()];
            if image.digest.is_none() {
                hosts.extend(context.builders_besides(&image.source, image.platforms.clone()));
            }
            for host in hosts {
                let held = async { hold(&context.engines.connect(host).await?, image).await };
                if let Err(error) = held.await {
                    tracing::debug!(image.name, host, %error, "cannot hold an image");
                }
            }
        }
    }
}
