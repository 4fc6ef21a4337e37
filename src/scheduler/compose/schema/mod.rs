//! A loaded project, as typed values.
//!
//! Fields are named as the keys of a Compose file. Short forms are expanded, defaults are filled
//! in, and paths are absolute. An empty text, a zero and `false` mean that a key is absent, except
//! where the field is an `Option`. Serializing a value gives the JSON of `docker compose config`.
//!
//! Each structure is declared once, with the macro of `record`. That declaration is also its
//! decoder and its part of the table of keys. Start reading at `project`.

mod build;
mod deploy;
mod mounts;
mod parts;
mod place;
mod project;
mod record;
mod resources;
mod service;
mod units;

pub use build::{Build, Develop, SshKey, Watch};
pub use deploy::{
    Deploy, DeviceRequest, DiscreteResource, GenericResource, Limits, Placement, Preference,
    Reservations, Resources, RestartPolicy, UpdateConfig,
};
pub use mounts::{
    BindOptions, Device, FileReference, ImageOptions, Mount, MountType, TmpfsOptions, VolumeOptions,
};
pub use parts::{
    BlkioConfig, Condition, CredentialSpec, Dependency, EnvFile, Healthcheck, Hook, Logging, Port,
    Provider, ServiceModel, ServiceNetwork, ThrottleDevice, Ulimit, WeightDevice,
};
pub use place::{Place, Places, Warning};
pub use project::Project;
pub use resources::{Config, Ipam, IpamPool, Model, Network, Secret, Volume};
pub use service::Service;
pub use units::{Bytes, Duration, Extensions, FileMode, Mapping, Variables};
