//! Creates a container, after all that it needs.

use std::collections::BTreeMap;
use std::time::Duration;

use base::time;
use bollard::models::{
    ContainerCreateBody, ContainerInspectResponse, NetworkConnectRequest, VolumeCreateRequest,
};
use bollard::query_parameters::{CreateContainerOptions, InspectImageOptions};
use engines::found;
use fleet_types::template::{Endpoint, NamedVolume, Template};
use fleet_types::{Placeholders, labels};
use host_data::pool;
use host_data::volumes::{Gate, Pooled, Seeds};
use tokio::time::sleep;

use super::engine::{Engine, Result, ask, failure, is_conflict};
use super::luggage::{bring_back, with_luggage};
use super::observe::{Observed, anonymous_volumes, label};
use super::request::Findings;
use super::runtime::Docker;
use super::{bindings, former, request, standby};
use crate::runtime::{Creation, RuntimeError};

/// How long a new network of the cluster may take to appear in the Engine.
const NETWORK_WAIT_MAX: Duration = Duration::from_secs(5);
const NETWORK_PAUSE: Duration = Duration::from_millis(25);

impl Docker {
    /// The first container after a restore gets the restored anonymous volumes, and the first after a move its own.
    pub(super) async fn create_container(&self, creation: Creation<'_>) -> Result<String> {
        let Creation { project, template, .. } = creation;
        let data = self.wait_for_gate(creation).await?;
        let data = data.as_ref();
        let is_pooled = data.is_some_and(|data| standby::has_anonymous_part(data, template));
        if is_pooled || creation.predecessor.is_some() {
            return self.create_with(creation, data, BTreeMap::new()).await;
        }
        let mut luggage = creation.luggage.map_or_default(|kept| kept.volumes.clone());
        if request::is_one_off(template) {
            return self.create_with(creation, data, luggage).await;
        }
        let seeds = Seeds::of(self.options.files.root(), project, request::service(template));
        let failed = |error| {
            RuntimeError::Failed(format!("can't use the list of restored volumes: {error}"))
        };
        let replica_seeds = seeds.of_replica(creation.number);
        let mut inherited = replica_seeds.read().map_err(failed)?;
        inherited.append(&mut seeds.read().map_err(failed)?);
        luggage.retain(|target, _| !inherited.contains_key(target));
        inherited.append(&mut luggage);
        let id = self.create_with(creation, data, inherited).await?;
        replica_seeds.remove().and(seeds.remove()).map(|()| id).map_err(failed)
    }

    async fn create_with(
        &self,
        creation: Creation<'_>,
        data: Option<&pool::Gate>,
        inherited: BTreeMap<String, String>,
    ) -> Result<String> {
        let Creation { project, instance, incarnation, number, template, .. } = creation;
        let engine = self.engine().await?;
        request::check_version(template, engine.api)?;
        let mut findings = Findings { inherited, ..self.find_image(&engine, template).await? };
        let mut name = instance.to_owned();
        let mut written = Vec::new();
        if let Some(id) = creation.predecessor {
            name = format!("{id:.12}_{instance}");
            let predecessor = self.inspect_own(&engine, id).await?;
            if let Some(predecessor) = &predecessor {
                bring_back(&engine, predecessor).await?;
                let notes = Observed::new(predecessor, 0).notes;
                (findings.inherited, written) = (notes.unmounted, notes.writable);
                findings.inherited.extend(anonymous_volumes(predecessor));
            }
        }
        Box::pin(inherit_former_volumes(&engine, creation, &mut findings.inherited)).await?;
        // In the pool, a replica finds its anonymous volumes by its number.
        if data.is_some_and(|data| standby::has_anonymous_part(data, template)) {
            findings.inherited.clear();
        }
        let placeholders = Placeholders {
            node_id: &self.options.node_id,
            node_name: &self.options.node_name,
            architecture: &engine.platform.architecture,
            service: request::service(template),
            project,
            instance,
            incarnation,
            number,
        };
        for endpoint in &template.endpoints {
            self.wait_for_network(&engine, endpoint).await?;
        }
        self.create_volumes(&engine, creation, data, &placeholders).await?;
        let folders = self.folders_of([project, instance, incarnation]);
        findings.sources = self.sources(&folders, project, template);
        // A changed original stays in use even if the new template comes from another machine.
        for file in written.iter().filter(|file| host_data::files::differs(&file.path, &file.hash))
        {
            let all = template.deliveries.iter().zip(&mut findings.sources);
            for (_, source) in all.filter(|(delivery, _)| delivery.name == file.name) {
                source.clone_from(&file.path);
            }
        }
        if let Some(data) = data {
            standby::prefer_originals(data, template, &mut findings.sources);
        }
        self.wait_for_files(&folders, project, template, &findings.sources).await?;
        let mut body = request::build(creation, &findings, &placeholders)?;
        if let Some(data) = data {
            Box::pin(standby::redirect(&engine, data, creation, &mut body)).await?;
        }
        self.bind_ports(template, &mut body);
        if template.uses_store {
            super::store_ports::grant(&mut body)?;
        }
        Box::pin(self.add_log_id(project, &mut body)).await;
        Box::pin(self.rotate_logs(&engine, &mut body)).await;
        self.deliver(&folders, project, template, (&findings.sources, false)).await?;
        let create = Box::pin(self.send_creation(&engine, creation, &name, body));
        let id = Box::pin(with_luggage(&engine, creation, &findings.inherited, create)).await?;
        self.touch(Some(&id));
        if let Some(created) = engine.inspect(&id).await? {
            join_networks(&engine, &created, template).await?;
        }
        Ok(id)
    }

    async fn send_creation(
        &self,
        engine: &Engine,
        creation: Creation<'_>,
        name: &str,
        body: ContainerCreateBody,
    ) -> Result<String> {
        let options = CreateContainerOptions { name: Some(name.to_owned()), ..Default::default() };
        let gate = Gate::of(self.options.files.root());
        let mut has_driver = false;
        for endpoint in &creation.template.endpoints {
            has_driver = has_driver
                || engine.client.inspect_network(&endpoint.network, None).await.is_ok_and(
                    |network| {
                        network
                            .id
                            .zip(self.options.overlay.as_ref())
                            .is_some_and(|(id, overlay)| overlay.has_engine_network(&id))
                    },
                );
        }
        match Box::pin(gate.create_container(&engine.client, options, body, has_driver)).await {
            Ok(created) => Ok(created.id),
            Err(error) => self.recover(engine, creation, name, error).await,
        }
    }

    async fn create_volumes(
        &self,
        engine: &Engine,
        creation: Creation<'_>,
        data: Option<&pool::Gate>,
        placeholders: &Placeholders<'_>,
    ) -> Result {
        let template = creation.template;
        let open = data.cloned().or_else(|| self.gate(creation.project));
        for (name, volume) in &template.volumes {
            let name = if template.has_placeholders { &placeholders.fill(name) } else { name };
            let bound = open.as_ref().and_then(|open| open.volume_options(name));
            let created = create_volume(engine, creation, name, volume, bound).await;
            self.touch(None);
            created?;
        }
        Ok(())
    }

    fn bind_ports(&self, template: &Template, body: &mut ContainerCreateBody) {
        let networks: Vec<_> =
            template.endpoints.iter().map(|endpoint| endpoint.network.as_str()).collect();
        let overlay = self.options.overlay.as_ref();
        if let Some(address) = overlay.and_then(|overlay| overlay.address_for_ports(&networks)) {
            bindings::set_default(body, address);
        }
    }

    /// Returns the container that an earlier attempt has created, or else cleans up and fails.
    async fn recover(
        &self,
        engine: &Engine,
        creation: Creation<'_>,
        name: &str,
        error: bollard::errors::Error,
    ) -> Result<String> {
        let identity = [creation.project, creation.instance, creation.incarnation];
        let names = [labels::PROJECT, labels::INSTANCE, labels::INCARNATION];
        let holder = engine.inspect(name).await?;
        let is_same = |found: &&ContainerInspectResponse| {
            self.is_own(found) && names.map(|name| label(found, name)) == identity.map(Some)
        };
        if let Some(id) = holder.as_ref().filter(is_same).and_then(|found| found.id.clone()) {
            return Ok(id);
        }
        let holder = holder.filter(|found| is_conflict(&error) && !self.is_own(found));
        let error = failure(error);
        // Without an answer, the container may still appear.
        if matches!(error, RuntimeError::Failed(_)) {
            self.remove_files(identity, Vec::new()).await?;
        }
        let Some(holder) = holder else { return Err(error) };
        // Under another name, a container of an earlier agent would go on running, and keep its ports.
        Err(RuntimeError::Failed(match former::describe(&holder, &self.options) {
            Some(former) => format!(
                "a container of an earlier agent has the name {name}; on that host, \"docker rm -f {}\" \
                 removes it, and keeps its volumes",
                former.id
            ),
            // Under another name, it would write to the same volumes, at the latest after the next boot.
            None if label(&holder, labels::COMPOSE_PROJECT) == Some(creation.project) => format!(
                "a container of Docker Compose has the name {name}; on that host, \
                 \"docker stop {name} && docker rm {name}\" removes it, and keeps its volumes"
            ),
            None => format!(
                "a container of another program has the name {name}; on that host, \
                 \"docker rename {name} {name}-old\" frees the name and keeps the container"
            ),
        }))
    }

    async fn find_image(&self, engine: &Engine, template: &Template) -> Result<Findings> {
        let missing =
            || RuntimeError::NoImage(format!("the host lacks the image {}", template.image.name));
        let image = self.image_reference(engine, template).await?.ok_or_else(missing)?;
        let described = ask(async {
            found(engine.client.inspect_image(&image, None::<InspectImageOptions>).await)
        })
        .await?;
        let described = described.ok_or_else(missing)?;
        Ok(Findings {
            api: engine.api,
            has_selinux: engine.has_selinux,
            image,
            image_id: described.id.unwrap_or_default(),
            image_check: described.config.as_ref().and_then(|config| config.healthcheck.clone()),
            image_volumes: described.config.and_then(|config| config.volumes).unwrap_or_default(),
            ..Findings::default()
        })
    }

    async fn wait_for_network(&self, engine: &Engine, endpoint: &Endpoint) -> Result {
        let (name, deadline) = (&endpoint.network, time::now() + NETWORK_WAIT_MAX);
        let overlay = self.options.overlay.as_ref();
        loop {
            let network =
                ask(async { found(engine.client.inspect_network(name, None).await) }).await?;
            let why = match network.and_then(|network| network.driver) {
                Some(driver) if driver == overlay::DRIVER => return Ok(()),
                Some(_) if endpoint.is_external || overlay.is_none() => return Ok(()),
                Some(_) => format!("a network of this host alone has the name {name}; remove it"),
                None => format!("the host's Docker Engine has no network {name}"),
            };
            if overlay.is_none() || time::now() >= deadline {
                return Err(RuntimeError::Failed(why));
            }
            sleep(NETWORK_PAUSE).await;
        }
    }
}

/// Adds the anonymous volumes that a removed container has left, for the paths that have none yet.
async fn inherit_former_volumes(
    engine: &Engine,
    creation: Creation<'_>,
    inherited: &mut BTreeMap<String, String>,
) -> Result {
    for (target, name) in creation.former_volumes {
        if inherited.contains_key(target) {
            continue;
        }

        if ask(async { found(engine.client.inspect_volume(name).await) }).await?.is_some() {
            inherited.insert(target.clone(), name.clone());
        } else {
            tracing::warn!(
                instance = creation.instance,
                path = target,
                "a container starts with a new anonymous volume, because the old one was deleted"
            );
        }
    }
    Ok(())
}

/// `bound` has the options of a volume whose data is in the pool.
async fn create_volume(
    engine: &Engine,
    creation: Creation<'_>,
    name: &str,
    volume: &NamedVolume,
    bound: Option<BTreeMap<String, String>>,
) -> Result {
    let NamedVolume { is_external, driver, options, labels: own } = volume.clone();
    let is_part = bound.is_some();
    let options = bound.unwrap_or(options);
    if let Some(old) = ask(async { found(engine.client.inspect_volume(name).await) }).await? {
        if is_part && !matches!(Pooled::of(&old.options), Some(Pooled::Live { .. })) {
            return Err(RuntimeError::Failed(format!(
                "the volume {name} was created anew outside of x-standby, so it lacks the project's data; \
                 on that host, \"docker volume rm {name}\" deletes it, and the data comes back"
            )));
        }
        let is_protected = options.is_empty() && engines::volumes::is_unprunable(&old.options);
        let is_same = (is_protected
            || old.options.into_iter().collect::<BTreeMap<_, _>>() == options)
            && (driver.is_empty() || driver == old.driver);
        if !is_same && !is_external {
            tracing::warn!(name, "a volume keeps the driver and options with which it was created");
        }
        return Ok(());
    } else if is_external {
        return Err(RuntimeError::Failed(format!("the host lacks the external volume {name}")));
    }
    // With a device, a new volume leads to the same place as the old one.
    if !is_part && !options.contains_key("device") {
        creation.allow_new_volume(name)?;
    }

    let version = (labels::COMPOSE_VERSION.to_owned(), labels::REFERENCE_VERSION.to_owned());
    let declared = (labels::DECLARED.to_owned(), "true".to_owned());
    let labels_declared = (labels::LABELS_DECLARED.to_owned(), "true".to_owned());
    let request = VolumeCreateRequest {
        name: Some(name.to_owned()),
        driver: Some(driver),
        driver_opts: Some(options.into_iter().collect()),
        labels: Some(own.into_iter().chain([version, declared, labels_declared]).collect()),
        cluster_volume_spec: None,
    };
    engine.client.create_volume(request).await.map(drop).map_err(failure)
}

/// Joins the networks that an older Engine did not take in the request.
pub(super) async fn join_networks(
    engine: &Engine,
    container: &ContainerInspectResponse,
    template: &Template,
) -> Result {
    let joined =
        container.network_settings.as_ref().and_then(|settings| settings.networks.as_ref());
    let is_missing =
        |endpoint: &&Endpoint| joined.is_none_or(|all| !all.contains_key(&endpoint.network));
    let instance = label(container, labels::INSTANCE).unwrap_or_default();
    let number = label(container, labels::COMPOSE_NUMBER).unwrap_or("1");
    for endpoint in template.endpoints.iter().skip(1).filter(is_missing) {
        let request = NetworkConnectRequest {
            container: container.id.clone().unwrap_or_default(),
            endpoint_config: Some(request::endpoint(endpoint, instance, number)?),
        };
        engine.client.connect_network(&endpoint.network, request).await.map_err(failure)?;
    }
    Ok(())
}
