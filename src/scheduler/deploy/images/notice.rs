//! What the user reads while images are pulled, built and copied, and files are sent.

/// A point in the work on an image that tools follow. A dry run reports the beginning of what it would do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Milestone {
    Pulling,
    Pulled,
    Building,
    Built,
    Pushed,
    Removing,
}

/// One line of progress.
#[derive(Clone, Copy, Debug)]
pub enum Notice<'a> {
    /// Something happens to an image.
    Step {
        /// The image's name.
        image: &'a str,
        /// The point that the work has reached. `None` for any other remark.
        milestone: Option<Milestone>,
        /// What happens.
        text: &'a str,
    },
    /// A build has printed a line.
    Output {
        /// The service whose image is built.
        service: &'a str,
        /// The line, without control characters.
        line: &'a str,
    },
    /// Something happens to a path of the project.
    Path {
        /// The path, as the Compose file has it.
        name: &'a str,
        /// What happens.
        text: &'a str,
    },
    /// A deployment changes a service.
    Service {
        /// The service.
        name: &'a str,
        /// What changes.
        text: &'a str,
    },
    /// Something is wrong, but the command goes on.
    Warning(&'a str),
}

impl std::fmt::Display for Notice<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Step { image, text, .. } => write!(f, "Image {image}: {text}"),
            Self::Output { service, line } => write!(f, "{service} | {line}"),
            Self::Path { name, text } => write!(f, "{name}: {text}"),
            Self::Service { name, text } => write!(f, "Service {name}: {text}"),
            Self::Warning(text) => write!(f, "Warning: {text}"),
        }
    }
}
