//! `docker`: what the agent does with the Docker of this host. `ls` has the table of its commands.

mod ls;
mod networks;

pub(super) use ls::Docker;
