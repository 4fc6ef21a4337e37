//! Removes the images that Portolan has brought to an Engine, and that nothing has needed for a while.
//!
//! The delay protects an `up` under way, whose images no project has yet; see `marks`. It is measured by
//! this process alone, so no clock of another machine matters, and a restart only makes it longer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::time;
use bollard::Docker;
use bollard::models::ImageSummary;
use bollard::query_parameters::ListContainersOptions;
use engines::images;
use engines::images::{COPIES, ImageError, Mark, Purpose, inspect, steps_of};
use fleet_types::images::{KeptImages, name_hash};
use tokio::time::Instant;

type Images = BTreeMap<String, ImageSummary>;

/// The images that nothing needs, by id: each with its tags, and since when it has had these.
#[derive(Debug, Default)]
pub(crate) struct Sweeper(BTreeMap<String, (BTreeSet<String>, Instant)>);

impl Sweeper {
    /// `kept` must have been read before this call.
    pub(crate) async fn sweep(
        &mut self,
        docker: &Docker,
        kept: &KeptImages,
        delay: Duration,
    ) -> Result<(), ImageError> {
        let all = images::list(docker).await?;
        let options = ListContainersOptions { all: true, ..Default::default() };
        let containers = docker.list_containers(Some(options)).await?;
        let used = containers.into_iter().filter_map(|container| container.image_id).collect();
        let mut result = Ok(());
        for image in self.due(&all, &used, kept, delay) {
            let steps =
                image.repo_tags.iter().filter_map(|tag| Mark::parse(tag)).map(|mark| mark.steps);
            let steps = steps_of(&all, &image.id).take(steps.max().unwrap_or(0));
            let steps = steps.take_while(|step| !kept.has_bytes(&step.id));
            result = result.and(remove(docker, image, steps.collect()).await);
        }
        result
    }

    /// The images that have been unneeded and unchanged for `delay`. `used` has those of containers.
    fn due<'a>(
        &mut self,
        all: &'a Images,
        used: &BTreeSet<String>,
        kept: &KeptImages,
        delay: Duration,
    ) -> Vec<&'a ImageSummary> {
        let (mut before, mut due) = (std::mem::take(&mut self.0), Vec::new());
        let parents: BTreeSet<_> = all.values().map(|image| &image.parent_id).collect();
        let is_free =
            |image: &&ImageSummary| !used.contains(&image.id) && !parents.contains(&image.id);
        for image in all.values().filter(is_free).filter(|image| is_unneeded(image, kept)) {
            let tags = BTreeSet::from_iter(image.repo_tags.clone());
            let known = before.remove(&image.id).filter(|(seen, _)| *seen == tags);
            let since = known.map_or_else(time::now, |(_, since)| since);
            due.extend((since.elapsed() >= delay).then_some(image));
            self.0.insert(image.id.clone(), (tags, since));
        }
        due
    }
}

/// Whether an image is Portolan's alone, and no project needs it.
fn is_unneeded(image: &ImageSummary, kept: &KeptImages) -> bool {
    let marks: Vec<_> = image.repo_tags.iter().filter_map(|tag| Mark::parse(tag)).collect();
    let holds = |tag: &String| {
        if tag.starts_with(COPIES) {
            return kept.has_bytes(tag);
        }
        let name = name_hash(tag);
        let mut own = marks.iter().filter(|mark| mark.name == name).peekable();
        let is_of_user = own.peek().is_none() && Mark::parse(tag).is_none();
        is_of_user || kept.has_name(&name) && own.any(|mark| mark.purpose == Purpose::Source)
    };
    !marks.is_empty()
        && !image.repo_tags.iter().any(holds)
        && ![&image.id].into_iter().chain(&image.repo_digests).any(|name| kept.has_bytes(name))
}

/// Takes an image's names away. A mark goes last, so an image that stays is still known as brought.
async fn remove(
    docker: &Docker,
    image: &ImageSummary,
    steps: Vec<&ImageSummary>,
) -> Result<(), ImageError> {
    let (own, names): (Vec<_>, Vec<_>) =
        image.repo_tags.iter().partition(|tag| Mark::parse(tag).is_some());
    // containerd's store lists a digest for each tag. To remove that would remove a new mark too.
    let digests =
        image.repo_digests.iter().filter(|digest| !digest.starts_with("portolan.invalid/"));
    for name in names.into_iter().chain(digests).chain(own) {
        // A command may have moved the name meanwhile, or marked the image again.
        let Some(now) = inspect(docker, name).await? else { continue };
        let is_new = |tag| !image.repo_tags.contains(tag) && !image.repo_digests.contains(tag);
        let has_new_tag = now.repo_tags.iter().flatten().any(is_new);
        if now.id.as_ref() != Some(&image.id) || has_new_tag {
            return Ok(());
        }
        images::remove(docker, name).await?;
    }
    tracing::info!(image.id, tags = ?image.repo_tags, "removed an image that no project needs");
    for step in steps {
        let is_nameless = inspect(docker, &step.id)
            .await?
            .is_some_and(|found| found.repo_tags.is_none_or(|all| all.is_empty()));
        // The Engine refuses a step that another image or a container has too.
        if !is_nameless || images::remove(docker, &step.id).await.is_err() {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use fleet_types::Image;

    use super::*;

    const DELAY: Duration = Duration::from_hours(1);

    fn mark(name: &str, purpose: Purpose) -> String {
        Mark { name: name_hash(name), purpose, steps: 0 }.new_tag()
    }

    fn image(id: &str, tags: &[&str]) -> ImageSummary {
        let repo_tags = tags.iter().map(|tag| (*tag).to_owned()).collect();
        ImageSummary { id: format!("sha256:{id}"), repo_tags, ..ImageSummary::default() }
    }

    #[test]
    fn only_an_image_that_is_portolans_alone_and_not_kept_is_unneeded() {
        let mut kept = KeptImages::default();
        let digest = Some("docker.io/library/web@sha256:d1".to_owned());
        kept.add(&Image { id: "sha256:a1".to_owned(), digest, ..Image::default() });
        kept.add_name("web");
        let (copy, source) =
            (&mark("docker.io/library/web", Purpose::Copy), &mark("web", Purpose::Source));
        let pulled =
            ImageSummary { repo_digests: vec!["web@sha256:d1".into()], ..image("b2", &[copy]) };
        for (case, image, expected) in [
            ("brought", image("b2", &[copy]), true),
            ("with a stale name", image("b2", &[copy, "web:latest"]), true),
            ("its name has moved on", image("b2", &[source]), true),
            ("of an old name", image("b2", &[&mark("web:1", Purpose::Source), "web:1"]), true),
            ("a copy with another id", image("b2", &[copy, "portolan.invalid/copy:c3"]), true),
            ("there before", image("b2", &["web:latest"]), false),
            ("there before without a name", image("b2", &[]), false),
            ("tagged by a user", image("b2", &[copy, "web:mine"]), false),
            ("waits for the next up", image("b2", &[source, "web:latest"]), false),
            ("kept by its id", image("a1", &[copy]), false),
            ("kept by its digest", pulled, false),
            ("a copy of a kept one", image("b2", &[copy, "portolan.invalid/copy:a1"]), false),
        ] {
            assert_eq!(is_unneeded(&image, &kept), expected, "{case}");
        }
        kept.is_incomplete = true;
        assert!(!is_unneeded(&image("b2", &[copy]), &kept));
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_mark_or_a_container_restarts_the_delay() {
        let (mut sweeper, first) = (Sweeper::default(), mark("web", Purpose::Copy));
        let mut is_due_later = async |tag: &str, used: &[&str]| {
            tokio::time::advance(DELAY / 2).await;
            let all = [("sha256:a1".to_owned(), image("a1", &[tag]))].into();
            let used = used.iter().map(|id| (*id).to_owned()).collect();
            !sweeper.due(&all, &used, &KeptImages::default(), DELAY).is_empty()
        };
        let second = mark("web", Purpose::Copy);
        for (tag, used, expected) in [
            (&first, &[][..], false),
            (&first, &[], false),
            (&second, &[], false),
            (&second, &[], false),
            (&second, &["sha256:a1"], false),
            (&second, &[], false),
            (&second, &[], false),
            (&second, &[], true),
        ] {
            assert_eq!(is_due_later(tag, used).await, expected);
        }
    }
}
