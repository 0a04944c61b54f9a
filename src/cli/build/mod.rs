//! Builds the images of a Compose project with the Docker or Podman on this machine, and sends them
//! to the device, or pushes them to their registry for a cluster.

mod builder;
mod transfer;

use std::collections::BTreeSet;

use self::builder::Builder;
use super::client::ApiError;
use super::context::Context;
use super::error::{CliError, Exit, Result};
use super::input::Manifests;
use super::scope::Scope;
use super::wait::task::wait_for_end_of_pull;
use crate::api::http::query::encode;
use crate::api::wire::{Accepted, ClusterNode, Image, List, TaskState};
use crate::compose::{Build, BuildPolicy};
use crate::domain::spec::image_ref;
use crate::limits;
use crate::registry::Platform;

/// The architectures that a node's report can add to a build.
const ARCHITECTURES: [&str; 5] = ["amd64", "arm64", "arm", "386", "riscv64"];

// The options of a command that deploys. This is not a doc comment, because clap would show that as
// help text.
#[derive(clap::Args, Clone, Copy, Default)]
pub(crate) struct BuildArgs {
    /// Build the images of Compose services, even those that the device has
    #[arg(long)]
    build: bool,
    /// Build no image, even if it is missing
    #[arg(long, conflicts_with = "build")]
    no_build: bool,
}

impl BuildArgs {
    /// Builds and delivers the images that a deploy of `manifests` needs.
    pub(crate) fn run(self, cx: &mut Context, manifests: &Manifests, scope: &Scope) -> Result {
        let all = manifests.project().map_or(&[][..], |project| &project.builds[..]);
        if self.no_build || all.is_empty() {
            return Ok(());
        }
        let (mut wanted, mut if_missing) = (Vec::new(), Vec::new());
        for build in all.iter().filter(|build| build.is_deployed) {
            match (build.policy, self.build) {
                (BuildPolicy::Never, true) if !scope.is_cluster() => cx.io.warn(&format!(
                    "{} is not built, because its pull_policy always pulls the image",
                    build.service
                )),
                (BuildPolicy::Always, _) | (_, true) => wanted.push(build),
                (BuildPolicy::Never, false) => {}
                (BuildPolicy::IfMissing | BuildPolicy::IfPullFails, false) => {
                    if_missing.push(build)
                }
            }
        }
        if !scope.is_cluster() && !if_missing.is_empty() {
            wanted.extend(missing(cx, if_missing)?);
        }
        if !wanted.is_empty() {
            // The agent would reject invalid manifests too, but only after a long build.
            manifests.validate(cx.io, scope, None)?;
        }
        deliver(cx, all, &wanted, &[], scope)
    }
}

/// Returns the builds whose image the device neither has nor can pull.
fn missing<'a>(cx: &mut Context, builds: Vec<&'a Build>) -> Result<Vec<&'a Build>> {
    cx.client.set_timeout_ms(limits::CLI_ENGINE_TIMEOUT_MS);
    let images = match cx.get::<List<Image>>("/v1/images") {
        // A deploy must work while the container engine is unreachable.
        Err(ApiError::Rejected(503 | 504, detail)) => {
            cx.io.warn(&format!("failed to look for images to build: {}", detail.message));
            return Ok(Vec::new());
        }
        images => images?.items,
    };
    let mut missing = Vec::new();
    for build in builds {
        let mut tags = images.iter().flat_map(|image| &image.tags);
        let is_present = tags.any(|tag| image_ref::is_same(tag, &build.image));
        if !(is_present || build.policy == BuildPolicy::IfPullFails && pull(cx, &build.image)?) {
            missing.push(build);
        }
    }
    Ok(missing)
}

/// Makes the agent pull `image`, and returns whether that has succeeded.
fn pull(cx: &mut Context, image: &str) -> Result<bool> {
    let accepted: Accepted = cx.post(&format!("/v1/images:pull?image={}", encode(image)), b"")?;
    let task = wait_for_end_of_pull(cx, image, accepted.task, "deploy")?;
    cx.io.note(&task.message);
    Ok(task.state == TaskState::Done)
}

/// Builds the images in `wanted` with the additional `options`, and sends or pushes them. Their
/// bases among `all` are built too, but stay on this machine.
pub(crate) fn deliver(
    cx: &mut Context,
    all: &[Build],
    wanted: &[&Build],
    options: &[String],
    scope: &Scope,
) -> Result {
    let Some(first) = wanted.first() else { return Ok(()) };
    let builds = in_order(all, wanted);
    for build in &builds {
        check(build, scope.is_cluster() && wanted.contains(build))?;
    }
    let builder = Builder::find(cx.io)?;
    cx.client.set_timeout_ms(limits::CLI_ENGINE_TIMEOUT_MS);
    let targets = match scope.is_cluster() {
        true => node_platforms(cx)?,
        false => vec![transfer::layers(cx, &first.image)?.platform],
    };
    for build in builds {
        let platforms = platforms(build, &targets, scope.is_cluster())?;
        cx.io.note(&format!("building {} for {}", build.image, platforms.join(", ")));
        if !wanted.contains(&build) {
            builder.build(build, &platforms, options)?;
        } else if scope.is_cluster() {
            builder.build_and_push(build, &platforms, options)?;
            cx.io.note(&format!("pushed {}", build.image));
        } else {
            builder.build(build, &platforms, options)?;
            transfer::send(cx, builder, &build.image)?;
        }
    }
    Ok(())
}

/// Fails if `build` cannot succeed, so that no time is spent on the builds before it.
fn check(build: &Build, is_pushed: bool) -> Result {
    let failed =
        |cause: &str| CliError::failed(format!("failed to build {}: {cause}", build.service));
    if let Some(secret) = &build.missing_secret {
        return Err(failed(&format!("the secret {secret} has no value")).with_hint(
            "define it in the top-level secrets, with a file or a variable that is set",
        ));
    }
    if is_pushed && !build.image.contains('/') {
        let error = failed(&format!("the nodes cannot pull {} from a registry", build.image));
        return Err(CliError { exit: Exit::Usage, ..error }
            .with_hint("set the service's image to a name such as registry.example/shop/web"));
    }
    Ok(())
}

/// Returns `wanted` and their bases, each after those that its Dockerfile may refer to.
fn in_order<'a>(all: &'a [Build], wanted: &[&'a Build]) -> Vec<&'a Build> {
    let (mut ordered, mut seen) = (Vec::new(), BTreeSet::new());
    // The flag says that everything which comes before the build has been handled.
    let mut stack: Vec<_> = wanted.iter().rev().map(|build| (*build, false)).collect();
    while let Some((build, is_ready)) = stack.pop() {
        if is_ready {
            ordered.push(build);
        } else if seen.insert(&build.service) {
            let comes_first = |other: &&Build| {
                build.bases.contains(&other.service)
                    || build.dependencies.contains(&other.service) && wanted.contains(other)
            };
            stack.push((build, true));
            stack.extend(all.iter().rev().filter(comes_first).map(|other| (other, false)));
        }
    }
    ordered
}

fn node_platforms(cx: &mut Context) -> Result<Vec<String>> {
    let nodes = cx.get::<List<ClusterNode>>("/v1/cluster/nodes")?.items;
    let used = ARCHITECTURES.iter().filter(|it| nodes.iter().any(|node| node.architecture == **it));
    Ok(used.map(|architecture| format!("linux/{architecture}")).collect())
}

/// Returns the platforms to build for. `targets` are those of the device or the cluster's nodes.
fn platforms(build: &Build, targets: &[String], is_cluster: bool) -> Result<Vec<String>> {
    let architecture = |name: &str| Platform::parse(name).map(|platform| platform.architecture);
    let platforms = match (&build.platform, &build.platforms[..]) {
        (Some(platform), _) => vec![platform.clone()],
        (None, []) => targets.to_vec(),
        (None, listed) if is_cluster => listed.to_vec(),
        (None, listed) => {
            let is_listed =
                |it: &&String| listed.iter().any(|l| architecture(l) == architecture(it));
            targets.iter().filter(is_listed).cloned().collect()
        }
    };
    if platforms.is_empty() {
        let cause = match targets.first() {
            Some(target) => format!("build.platforms does not list the device's {target}"),
            None => "no node has reported its architecture; set build.platforms".to_owned(),
        };
        return Err(CliError::failed(format!("failed to build {}: {cause}", build.service)));
    }
    Ok(platforms)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn bases_are_built_first_and_dependencies_only_if_they_are_wanted() {
        let all =
            [("web", "base", "api db"), ("api", "base", ""), ("base", "web", ""), ("db", "", "")];
        let all = all.map(|(service, bases, dependencies)| Build {
            service: service.into(),
            bases: words(bases),
            dependencies: words(dependencies),
            ..Build::default()
        });
        let ordered = in_order(&all, &[&all[0], &all[1]]);
        assert_eq!(Vec::from_iter(ordered.iter().map(|it| &*it.service)), ["base", "api", "web"]);
    }

    #[test]
    fn device_gets_its_own_platform_and_a_cluster_all_listed_ones() {
        let choose = |platform: Option<&str>, listed, is_cluster| {
            let platform = platform.map(str::to_owned);
            let build = Build { platform, platforms: words(listed), ..Build::default() };
            platforms(&build, &words("linux/arm/v6"), is_cluster).ok().map(|all| all.join(" "))
        };
        assert_eq!(choose(None, "", false).unwrap(), "linux/arm/v6");
        assert_eq!(choose(None, "linux/amd64 linux/arm", false).unwrap(), "linux/arm/v6");
        assert_eq!(choose(None, "linux/amd64", false), None);
        assert_eq!(choose(None, "linux/amd64 linux/arm", true).unwrap(), "linux/amd64 linux/arm");
        assert_eq!(choose(Some("linux/386"), "linux/amd64", false).unwrap(), "linux/386");
    }
}
