//! Runs Compose projects on all hosts.
