//! The sentinels of a `RedisReplication`, configured inline or by a separate `RedisSentinel`.

use super::super::fields::Fields;
use super::super::{ManifestError, RelatedObjects, monitored, scheduling, settings};
use super::{config, environment, pods};
use crate::group::{Group, SERVER_CONTAINER, SecretKey, Shape};
use kube::core::DynamicObject;

/// Fields of sentinels, their names in `sentinel.conf`, and their defaults in `OpsTree`'s CRDs.
const SETTINGS: [(&str, &str, &str); 3] = [
    ("downAfterMilliseconds", "down-after-milliseconds", "5000"),
    ("failoverTimeout", "failover-timeout", "10000"),
    ("parallelSyncs", "parallel-syncs", "1"),
];
/// The options of `sentinel.conf` that take no group name.
const GLOBAL: [&str; 7] = [
    "announce-hostnames",
    "announce-ip",
    "announce-port",
    "deny-scripts-reconfig",
    "resolve-hostnames",
    "sentinel-pass",
    "sentinel-user",
];

pub(super) fn read(
    fields: &mut Fields,
    group: &mut Group,
    related: &RelatedObjects,
) -> Result<(), ManifestError> {
    let servers = fields.count("clusterSize")?.unwrap_or(3);
    let mut desired = 0;
    if fields.has("sentinel") {
        desired = fields.count("sentinel.size")?.unwrap_or(3);
        group.sentinel_service = format!("{}-s-hl", group.owner.name);
        read_settings(fields, "sentinel", desired, group, related)?;
        image(fields, "sentinel")?;
        let password = super::password(fields, "sentinel.redisSecret")?;
        require_password(fields, "sentinel.redisSecret", password.as_ref(), group)?;
        // The sidecars and init containers of the servers do not run with a sentinel.
        let mut pod = group.pod.clone();
        pod.containers.retain(|container| container.name == SERVER_CONTAINER);
        pod.init_containers = None;
        pod.security_context =
            fields.part("sentinel.podSecurityContext")?.or(pod.security_context.take());
        pods::placed(fields, "sentinel.", &mut pod)?;
        group.other_pod = Some(pod);
    }
    let mut objects = related.objects.iter();
    if let Some(object) = objects.find(|object| monitored(object) == Some(&group.owner.name)) {
        desired = read_sentinel_object(object, group, related)?;
    }
    group.shape = Shape::replicated(servers, desired);
    Ok(())
}

/// Applies a `RedisSentinel` to the group, and returns the desired number of sentinels.
fn read_sentinel_object(
    object: &DynamicObject,
    group: &mut Group,
    related: &RelatedObjects,
) -> Result<u16, ManifestError> {
    let name = object.metadata.name.clone().unwrap_or_default();
    let mut fields = Fields::of(object, &format!("RedisSentinel {name}: spec"));
    let size = fields.count("clusterSize")?.unwrap_or(3);
    group.sentinel_service = crate::group::service_name(format!("{name}-sentinel"));
    fields.take("redisSentinelConfig.redisReplicationName");
    // Sentinels authenticate to the servers as the internal user.
    fields.take("redisSentinelConfig.redisReplicationPassword");
    let path = "kubernetesConfig.redisSecret";
    let password = environment::password(&fields)?.or(super::password(&mut fields, path)?);
    require_password(&fields, path, password.as_ref(), group)?;
    if super::tls(&mut fields)?.is_some_and(|tls| group.tls.as_ref() != Some(&tls)) {
        let reason = "sentinels use the certificates of the servers; give the RedisReplication the same TLS field";
        return Err(fields.refused("TLS", reason));
    }
    let named = fields.text("redisSentinelConfig.masterGroupName")?;
    group.sentinel_name = named.unwrap_or_else(|| "myMaster".into());
    fields.agrees("redisSentinelConfig.redisPort", group.port);
    read_settings(&mut fields, "redisSentinelConfig", size, group, related)?;
    image(&mut fields, "kubernetesConfig")?;
    let resources = fields.part("kubernetesConfig.resources")?;
    let mut pod = pods::common(&mut fields, "volumeMount")?;
    pods::placed(&mut fields, "", &mut pod)?;
    scheduling::server(&mut pod).resources = resources;
    group.other_pod = Some(pod);
    fields.finish(group)?;
    Ok(size)
}

/// Makes the sentinels require their password for every command. It has to be the password of the servers.
fn require_password(
    fields: &Fields,
    path: &str,
    password: Option<&SecretKey>,
    group: &mut Group,
) -> Result<(), ManifestError> {
    if password.is_none() {
        return Ok(());
    }
    if password != group.password.as_ref() {
        let reason = "sentinels use the password of the servers; name the same secret and key as the RedisReplication";
        return Err(fields.refused(path, reason));
    }
    group.settings.push(("sentinel-open-discovery".into(), "no".into()));
    Ok(())
}

fn read_settings(
    fields: &mut Fields,
    path: &str,
    size: u16,
    group: &mut Group,
    related: &RelatedObjects,
) -> Result<(), ManifestError> {
    for (field, setting, default) in SETTINGS {
        let value = fields.text(&format!("{path}.{field}"))?;
        group.sentinel_settings.push((setting.into(), value.unwrap_or_else(|| default.into())));
    }
    let file = format!("{path}.additionalSentinelConfig");
    let lines = config::additional(fields, &file, related)?
        .into_iter()
        .map(|(name, value)| without_group(name, value))
        .collect();
    let lines = settings::allowed(fields, &file, lines)?;
    for (name, value) in settings::for_sentinels(fields, &file, lines)? {
        if GLOBAL.contains(&name.as_str()) || name == "monitor" {
            fields.unserved(&format!("{file}.{name}"));
        } else {
            group.sentinel_settings.push((name, value));
        }
    }
    // The quorum is always a majority, and host names are announced because pod addresses change.
    fields.agrees(&format!("{path}.quorum"), size / 2 + 1);
    fields.agrees(&format!("{path}.resolveHostnames"), "yes");
    fields.agrees(&format!("{path}.announceHostnames"), "yes");
    Ok(())
}

/// Converts `sentinel OPTION GROUP VALUE` to `OPTION VALUE`.
fn without_group(name: String, value: String) -> (String, String) {
    let mut words = value.split_whitespace();
    let Some(option) = words.next().filter(|_| name.eq_ignore_ascii_case("sentinel")) else {
        return (name, value);
    };
    let option = option.to_ascii_lowercase();
    let rest: Vec<&str> = words.skip(usize::from(!GLOBAL.contains(&option.as_str()))).collect();
    (option, rest.join(" "))
}

/// Consumes the image fields. Sentinels run in the image of the servers.
fn image(fields: &mut Fields, path: &str) -> Result<(), ManifestError> {
    super::super::image(fields, &format!("{path}.image"))?;
    fields.text(&format!("{path}.imagePullPolicy"))?;
    Ok(())
}
