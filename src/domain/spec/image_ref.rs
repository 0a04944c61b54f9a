//! Splits image references into registry host and repository path, following the rules of Docker.

/// Returns the registry host of an image reference, or Docker Hub if the reference has none.
pub fn host_of(image: &str) -> &str {
    match image.split_once('/') {
        Some((first, _)) if first.contains(['.', ':']) || first == "localhost" => first,
        _ => DOCKER_HUB,
    }
}

/// Returns the repository path of an image reference, without registry host, tag and digest.
pub fn path_of(image: &str) -> String {
    let name = image.split_once('@').map_or(image, |(name, _)| name);
    let path = name.strip_prefix(host_of(image)).and_then(|rest| rest.strip_prefix('/'));
    let path = path.unwrap_or(name);
    let path = path.split_once(':').map_or(path, |(path, _)| path);
    match host_of(image) {
        DOCKER_HUB if !path.contains('/') => format!("library/{path}"),
        _ => path.to_owned(),
    }
}

/// The host name of Docker Hub in image references.
pub const DOCKER_HUB: &str = "docker.io";
