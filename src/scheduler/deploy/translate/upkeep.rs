//! `x-autoscale`, `x-rebalance`, `x-heal` and `x-cron`. They are not in the template, so a change replaces no
//! container.

use base::time;
use fleet_types::{Autoscale, Cron, Restart, Timetable};
use serde::Deserialize;
use serde_json::Value;

use super::deploy::{find_extension, text};
use super::draft::{Draft, Result};

/// The highest target below a limit, in percent. Above it, no load could show that copies are missing.
const OF_LIMIT_MAX: u64 = 85;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenAutoscale {
    min: Option<Value>,
    max: Value,
    cpu: Option<Value>,
    memory: Option<Value>,
    connections: Option<Value>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenCron {
    schedule: String,
    timezone: Option<String>,
}

impl Draft<'_> {
    /// This needs the placement and the policies.
    pub(super) fn add_upkeep(&mut self) -> Result {
        if self.is_one_off() {
            return Ok(());
        }
        for name in self.service.depends_on.keys() {
            let project = self.project;
            let other = project.services.get(name).or_else(|| project.disabled_services.get(name));
            if other.is_some_and(|other| find_extension(other, "x-cron").is_some()) {
                return Err(self
                    .refuse("depends_on", &format!("it can't wait for {name}, which has x-cron")));
            }
        }
        self.record.upkeep.heals = self.choose("x-heal", "false", "true")?;
        let rebalances = self.choose("x-rebalance", "false", "true")?;
        self.record.upkeep.rebalances = self.extension("x-rebalance").map(|_| rebalances);
        if let Some((key, value)) = self.extension("x-cron") {
            let cron =
                self.cron(value).map_err(|why| self.refuse(&key, &format!("x-cron: {why}")))?;
            (self.record.cron, self.record.replicas) = (Some(cron), 0);
            let deploy = self.service.deploy.as_ref();
            if deploy.is_some_and(|deploy| {
                deploy.update_config.is_some() || deploy.rollback_config.is_some()
            }) {
                self.warn(&key, "with x-cron, update_config and rollback_config have no effect");
            }
        }
        if let Some((key, value)) = self.extension("x-autoscale") {
            let rule = self
                .autoscale(value)
                .map_err(|why| self.refuse(&key, &format!("x-autoscale: {why}")))?;
            (self.record.upkeep.autoscale, self.record.replicas) =
                (Some(rule), rule.bound(self.record.replicas));
            if !self.record.placement.ports.is_empty() {
                self.warn(
                    &key,
                    "with a fixed port, x-autoscale can add only one replica on each host",
                );
            }
        }
        self.add_backup()?;
        self.check_healing()?;
        match rebalances.then(|| self.why_immobile()).flatten() {
            Some(why) => {
                Err(self
                    .refuse("x-rebalance", &format!("x-rebalance can't move it, because {why}")))
            }
            None => Ok(()),
        }
    }

    fn check_healing(&mut self) -> Result {
        match &self.service.healthcheck {
            _ if !self.record.upkeep.heals => {}
            _ if self.record.cron.is_some() => {
                return Err(self.refuse("x-heal", "x-heal would start a run of x-cron twice"));
            }
            Some(check)
                if check.disable || check.test.first().is_some_and(|word| word == "NONE") =>
            {
                return Err(
                    self.refuse("x-heal", "x-heal needs a health check, and this one is disabled")
                );
            }
            Some(_) => {}
            None => self.warn("x-heal", "x-heal has no effect unless the image has a health check"),
        }
        Ok(())
    }

    /// Why the fleet can't add a copy wherever there is room.
    fn why_fixed(&self) -> Option<String> {
        let (record, placement) = (&self.record, &self.record.placement);
        let is_awaited = self.others().iter().any(|(_, other)| {
            let dependency = other.depends_on.get(self.name);
            dependency.is_some_and(|entry| {
                entry.condition == compose::Condition::ServiceCompletedSuccessfully
            })
        });
        let volume =
            placement.volumes.first().map(|name| format!("it has storage: the volume {name}"));
        let others = [
            (record.has_copy_volumes(), "it has storage: a volume for each replica"),
            (record.is_global, "it is global"),
            (record.cron.is_some(), "it has x-cron"),
            (is_awaited, "another service waits for its end"),
        ];
        let other = others.into_iter().find_map(|(holds, why)| holds.then_some(why));
        let stays = placement.stays.as_ref().map(|why| format!("it has storage: it {why}"));
        volume.or(stays).or_else(|| record.why_exclusive().or(other).map(str::to_owned))
    }

    fn why_immobile(&self) -> Option<String> {
        let (record, placement) = (&self.record, &self.record.placement);
        let others = [
            (placement.home.is_some(), "it needs the home host"),
            (!placement.with.is_empty(), "it stays with another service"),
            (placement.packs, "it has x-placement: pack"),
            (record.update.stops_first, "its update_config has stop-first"),
        ];
        self.why_fixed()
            .or_else(|| others.into_iter().find_map(|(holds, why)| holds.then(|| why.to_owned())))
    }

    fn autoscale(&self, value: &Value) -> std::result::Result<Autoscale, String> {
        let WrittenAutoscale { min, max, cpu, memory, connections } =
            WrittenAutoscale::deserialize(value)
                .map_err(|why| format!("write {{ min: 2, max: 20, cpu: 60% }}; {why}"))?;
        if let Some(why) = self.why_fixed() {
            return Err(format!("the number of its replicas can't follow the load, because {why}"));
        }
        let count = |name: &str, value: &Value| {
            let number = text(value).trim().parse::<u32>().ok().filter(|number| *number > 0);
            number.ok_or_else(|| format!("{name} must be a whole number from 1, not {value}"))
        };
        let (min, max) = (min.map_or(Ok(1), |value| count("min", &value))?, count("max", &max)?);
        if min > max {
            return Err(format!("min is {min}, which is more than max"));
        }
        if cpu.is_none() && memory.is_none() && connections.is_none() {
            return Err("it needs cpu, memory or connections".to_owned());
        }
        let setting = |key| self.host.get(key).and_then(Value::as_u64).filter(|number| *number > 0);
        let of_quota = setting("CpuQuota")
            .map(|quota| quota.saturating_mul(1000) / setting("CpuPeriod").unwrap_or(100_000));
        let millicpus_max = setting("NanoCpus").map(|nanos| nanos / 1_000_000).or(of_quota);
        let reserved = self.record.placement.reserved;
        let of_cpu = |value: Value| {
            let whole = millicpus_max
                .or(Some(reserved.millicpus).filter(|amount| *amount > 0))
                .unwrap_or(1000);
            let percent = percent(&value)
                .ok_or_else(|| format!("cpu must be a share such as 60%, not {value}"))?;
            below_limit("cpu", whole.saturating_mul(percent) / 100, millicpus_max)
        };
        let of_memory = |value: Value| {
            let whole = setting("Memory").or(Some(reserved.memory).filter(|amount| *amount > 0));
            let size =
                compose::Bytes::parse(&text(&value)).and_then(|bytes| u64::try_from(bytes.0).ok());
            let bytes = match (percent(&value), whole, size) {
                (Some(percent), Some(whole), _) => whole.saturating_mul(percent) / 100,
                (Some(_), None, _) => {
                    return Err(
                        "memory in % needs a limit or a reservation; or write a size such as 300m"
                            .to_owned(),
                    );
                }
                (None, _, Some(size)) if size >= 1 << 20 => size,
                (None, ..) => {
                    return Err(format!(
                        "memory must be a share such as 60%, or a size such as 300m, not {value}"
                    ));
                }
            };
            below_limit("memory", bytes, setting("Memory"))
        };
        Ok(Autoscale {
            min,
            max,
            millicpus: cpu.map(of_cpu).transpose()?,
            millicpus_max,
            memory: memory.map(of_memory).transpose()?,
            connections: connections
                .map(|value| count("connections", &value))
                .transpose()?
                .map(u64::from),
        })
    }

    fn cron(&self, value: &Value) -> std::result::Result<Cron, String> {
        let WrittenCron { schedule, timezone } = match value {
            Value::String(schedule) => WrittenCron { schedule: schedule.clone(), timezone: None },
            _ => WrittenCron::deserialize(value).map_err(|why| {
                format!("write \"0 3 * * *\", or {{ schedule, timezone }}; {why}")
            })?,
        };
        let record = &self.record;
        let obstacles = [
            (
                record.restart != Restart::Never,
                "a run never starts twice, so write restart: \"no\"",
            ),
            (
                record.container_name.is_some(),
                "each run has its own name, so remove container_name",
            ),
            (
                record.is_global || record.replicas != 1,
                "a run has one container, so remove the mode or the replicas",
            ),
            (!record.routes.is_empty(), "a job can't have x-ingress"),
        ];
        if let Some((_, why)) = obstacles.into_iter().find(|(holds, _)| *holds) {
            return Err(why.to_owned());
        }
        if schedule.contains("TZ=") {
            return Err(
                "write the time zone as in { schedule: \"0 3 * * *\", timezone: Europe/Berlin }"
                    .to_owned(),
            );
        }
        let cron = Cron { schedule, zone: timezone.unwrap_or_else(|| "UTC".to_owned()) };
        let next = Timetable::of(&cron).map_err(|why| why.to_string())?.after(time::wall_seconds());
        next.map(|_| cron.clone()).ok_or_else(|| format!("{:?} never comes", cron.schedule))
    }
}

/// Reads `60%`.
fn percent(value: &Value) -> Option<u64> {
    value.as_str()?.trim().strip_suffix('%')?.trim().parse().ok().filter(|percent| *percent > 0)
}

fn below_limit(name: &str, target: u64, limit: Option<u64>) -> std::result::Result<u64, String> {
    if limit.is_some_and(|limit| target > limit.saturating_mul(OF_LIMIT_MAX) / 100) {
        return Err(format!("{name} may be at most {OF_LIMIT_MAX}% of its limit"));
    }
    Ok(target.max(1))
}
