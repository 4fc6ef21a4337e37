//! Limits, reservations and devices.

use std::collections::BTreeMap;

use compose::{
    BlkioConfig, Device, DeviceRequest, Limits, Reservations, Resources, ThrottleDevice, Ulimit,
    WeightDevice,
};
use serde_json::json;

use super::draft::{Draft, object};

#[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
pub(super) fn nano_cpus(cpus: f64) -> i64 {
    (cpus * 1e9).round() as i64
}

impl Draft<'_> {
    pub(super) fn add_limits(
        &mut self,
        ulimits: &BTreeMap<String, Ulimit>,
        blkio: Option<&BlkioConfig>,
    ) {
        for (name, limit) in ulimits {
            self.push(
                "Ulimits",
                json!({ "Name": name, "Soft": limit.soft(), "Hard": limit.hard() }),
            );
        }
        let Some(BlkioConfig {
            weight,
            weight_device,
            device_read_bps,
            device_read_iops,
            device_write_bps,
            device_write_iops,
        }) = blkio
        else {
            return;
        };
        self.host.extend(object! { "BlkioWeight": weight });
        for WeightDevice { path, weight } in weight_device {
            self.push("BlkioWeightDevice", json!({ "Path": path, "Weight": weight }));
            self.use_host(format!("limits the device {path}"));
        }
        for (list, devices) in [
            ("BlkioDeviceReadBps", device_read_bps),
            ("BlkioDeviceReadIOps", device_read_iops),
            ("BlkioDeviceWriteBps", device_write_bps),
            ("BlkioDeviceWriteIOps", device_write_iops),
        ] {
            for ThrottleDevice { path, rate } in devices {
                self.push(list, json!({ "Path": path, "Rate": rate.0 }));
                self.use_host(format!("limits the device {path}"));
            }
        }
    }

    /// `deploy.resources` wins over the older keys, such as `mem_limit`.
    pub(super) fn add_resources(&mut self, resources: Option<&Resources>) {
        let Resources { limits, reservations } = resources.cloned().unwrap_or_default();
        let Limits { cpus, memory, pids } = limits.unwrap_or_default();
        self.host
            .extend(object! { "NanoCpus": nano_cpus(cpus), "Memory": memory.0, "PidsLimit": pids });
        // `unsupported` refuses generic resources.
        let Reservations { cpus, memory, devices, generic_resources: _ } =
            reservations.unwrap_or_default();
        self.host.extend(object! { "MemoryReservation": memory.0 });
        let memory = if memory.0 == 0 { self.service.mem_reservation } else { memory };
        let reserved = &mut self.record.placement.reserved;
        reserved.memory = u64::try_from(memory.0).unwrap_or(0);
        reserved.millicpus = u64::try_from(nano_cpus(cpus) / 1_000_000).unwrap_or(0);
        for request in &devices {
            self.request_devices(request, None);
        }
    }

    pub(super) fn add_devices(&mut self, devices: &[Device], gpus: &[DeviceRequest]) {
        let mut by_name = Vec::new();
        for Device { source, target, permissions } in devices {
            self.use_host(format!("uses the device {source}"));
            // A name of the Container Device Interface looks like `vendor.com/class=name`.
            if !source.starts_with('/') && source.contains('=') {
                by_name.push(source);
                continue;
            }
            let device = object! {
                "PathOnHost": source,
                "PathInContainer": if target.is_empty() { source } else { target },
                "CgroupPermissions": if permissions.is_empty() { "rwm" } else { permissions },
            };
            self.push("Devices", device);
        }
        if !by_name.is_empty() {
            self.push("DeviceRequests", object! { "Driver": "cdi", "DeviceIDs": by_name });
        }
        for request in gpus {
            self.request_devices(request, Some("gpu"));
        }
    }

    fn request_devices(&mut self, request: &DeviceRequest, implied: Option<&str>) {
        let DeviceRequest { capabilities, driver, count, device_ids, options } = request;
        let capabilities: Vec<_> = capabilities.iter().map(String::as_str).chain(implied).collect();
        let what = if capabilities.contains(&"gpu") { "a GPU" } else { "a device" };
        self.use_host(format!("uses {what}"));
        let request = object! {
            "Driver": driver,
            "Count": count,
            "DeviceIDs": device_ids,
            "Capabilities": [capabilities],
            "Options": options,
        };
        self.push("DeviceRequests", request);
    }
}
