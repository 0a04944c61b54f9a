//! Chooses the container engine for `engine: auto`, based on what was found at each candidate
//! socket.
//!
//! The choice is made once. The store remembers the kind of engine, and the agent never falls back
//! to another kind, however long the chosen engine is unreachable.

use crate::domain::ids::{EngineKind, StoreId};
use crate::domain::runtime::container::ContainerSummary;
use crate::domain::time::Millis;
use crate::limits;

/// A socket at which a container engine may be listening.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Candidate {
    /// Path of the Unix socket at which a container engine may be listening.
    pub socket: String,
    /// The engine that uses this socket by default. `None` if the socket was set in the config.
    pub default_engine: Option<EngineKind>,
    /// True if the engine is installed or the socket was set in the config, so an engine that does
    /// not respond may still start.
    pub expected: bool,
    /// The kind of engine that responded on the socket and whether it has this agent's containers,
    /// or the reason why the socket is unusable.
    pub found: Result<(EngineKind, Ownership), String>,
}

/// Whether an engine has containers that bargee created on this device.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Ownership {
    /// The engine has no bargee containers for this device.
    NoContainers,
    /// The engine has bargee containers for this device that were created with a different state
    /// store, possibly one that was lost.
    SameNode,
    /// The engine has containers that were created with this agent's store.
    SameStore,
}

impl Ownership {
    /// Determines whether an engine's `containers` include any that the agent with this `node` name
    /// and `store` ID created.
    pub(crate) fn of(containers: &[ContainerSummary], node: &str, store: &StoreId) -> Self {
        let classify = |container: &ContainerSummary| match &container.labels {
            labels if labels.node != node => Self::NoContainers,
            labels if labels.store != *store => Self::SameNode,
            _ => Self::SameStore,
        };
        containers.iter().map(classify).max().unwrap_or(Self::NoContainers)
    }
}

/// The inputs of engine detection other than the candidate sockets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DetectionContext {
    /// The container engine that the config names. `None` for `engine: auto`.
    pub configured: Option<EngineKind>,
    /// The container engine that auto-detection chose earlier, if any.
    pub known: Option<EngineKind>,
    /// True if the store has workloads, so some engine may have their containers.
    pub has_workloads: bool,
    /// How long engine detection has been running.
    pub waited: Millis,
}

/// The result of one round of engine detection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Detection {
    /// Engine detection chose the candidate socket with this index.
    Selected(usize),
    /// No engine was selected yet. The message says which sockets were tried and why none was
    /// chosen.
    Searching(String),
}

/// Selects an engine from `candidates`, which are in order of preference.
pub fn select_engine(candidates: &[Candidate], search: DetectionContext) -> Detection {
    let usable = candidates.iter().enumerate().filter_map(|(n, candidate)| match candidate.found {
        Ok((name, ownership)) if is_eligible(candidates, search.known, name, ownership) => {
            Some((n, ownership))
        }
        _ => None,
    });
    // Prefer an engine that has containers from this agent's store, then one that has other bargee
    // containers of this node. On a tie, choose the first candidate.
    if let Some((n, ownership)) = usable.rev().max_by_key(|(_, ownership)| *ownership) {
        let may_still_start =
            |candidate: &Candidate| candidate.expected && candidate.found.is_err();
        // If the store has workloads, engine detection waits for every engine that is still
        // starting, because any of them could have the containers. Otherwise it waits only for
        // engines that come earlier in the order of preference.
        let worth_waiting_for = if search.has_workloads { candidates } else { &candidates[..n] };
        let is_certain = search.known.is_some() || ownership == Ownership::SameStore;
        let timed_out = search.waited >= Millis(limits::ENGINE_SEARCH_MS);
        if is_certain || timed_out || !worth_waiting_for.iter().any(may_still_start) {
            return Detection::Selected(n);
        }
    }
    Detection::Searching(describe_search(candidates, search))
}

/// Returns true if auto-detection may select this responding engine. An earlier choice rules out
/// other engines, and Docker's bundled containerd is skipped.
fn is_eligible(
    candidates: &[Candidate],
    known: Option<EngineKind>,
    name: EngineKind,
    ownership: Ownership,
) -> bool {
    if let Some(known) = known {
        return name == known;
    }
    // Docker ships its own containerd, which must not be mistaken for a standalone one.
    let is_docker = |candidate: &Candidate| match candidate.found {
        Ok((name, _)) => name == EngineKind::Docker,
        Err(_) => candidate.default_engine == Some(EngineKind::Docker) && candidate.expected,
    };
    name != EngineKind::Containerd
        || ownership == Ownership::SameStore
        || !candidates.iter().any(is_docker)
}

/// Describes what engine detection found at each candidate socket. The text only changes when the
/// findings change.
fn describe_search(candidates: &[Candidate], search: DetectionContext) -> String {
    let DetectionContext { configured, known, .. } = search;
    let prefix = match known {
        Some(known) => format!("looking for {}", known.as_str()),
        None => "looking for an engine".to_owned(),
    };
    let lines = candidates.iter().map(|candidate| {
        let (name, ownership) = match &candidate.found {
            Err(reason) => return reason.clone(),
            Ok((name, ownership)) => (*name, *ownership),
        };
        let answers = format!("{} responds on {}", name.as_str(), candidate.socket);
        if is_eligible(candidates, known, name, ownership) {
            let seconds = limits::ENGINE_SEARCH_MS / 1_000;
            format!("{answers} and will be used unless another engine appears within {seconds} s")
        } else if let (Some(_), Some(known)) = (configured, known) {
            let known = known.as_str();
            format!("{answers}; check that {known} is running and `engineUrl` lists its socket too")
        } else if known.is_some() {
            format!("{answers}; set `engine: {}` to migrate to it", name.as_str())
        } else {
            format!(
                "{answers}, but is skipped because Docker is installed and ships its own \
                 containerd"
            )
        }
    });
    format!("{prefix}: {}", lines.collect::<Vec<_>>().join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use EngineKind::{Containerd, Docker, Podman};

    const INITIAL: DetectionContext =
        DetectionContext { configured: None, known: None, has_workloads: false, waited: Millis(0) };
    const TIMED_OUT: DetectionContext =
        DetectionContext { waited: Millis(limits::ENGINE_SEARCH_MS), ..INITIAL };

    /// Returns a candidate socket for engine detection whose engine is neither installed nor
    /// responding.
    fn absent(name: EngineKind) -> Candidate {
        let reason = format!("no {}", name.as_str());
        let socket = format!("/{}", name.as_str());
        Candidate { socket, default_engine: Some(name), expected: false, found: Err(reason) }
    }

    /// Returns a candidate socket for engine detection whose engine is installed but not responding
    /// yet.
    fn installed(name: EngineKind) -> Candidate {
        Candidate { expected: true, ..absent(name) }
    }

    fn with_ownership(name: EngineKind, ownership: Ownership) -> Candidate {
        Candidate { found: Ok((name, ownership)), ..installed(name) }
    }

    fn responding(name: EngineKind) -> Candidate {
        with_ownership(name, Ownership::NoContainers)
    }

    /// Returns the index of the candidate socket that engine detection selects, if any.
    fn chosen(candidates: &[Candidate], search: DetectionContext) -> Option<usize> {
        match select_engine(candidates, search) {
            Detection::Selected(n) => Some(n),
            Detection::Searching(_) => None,
        }
    }

    #[test]
    fn only_engine_is_selected_immediately() {
        for name in EngineKind::ALL {
            let candidates =
                EngineKind::ALL.map(|one| if one == name { responding(one) } else { absent(one) });
            let expected = EngineKind::ALL.iter().position(|one| *one == name);
            assert_eq!(chosen(&candidates, INITIAL), expected, "{name:?}");
        }
        assert_eq!(chosen(&EngineKind::ALL.map(absent), TIMED_OUT), None);
    }

    #[test]
    fn prefers_first_engine_and_waits_while_it_may_still_start() {
        let both = [responding(Docker), responding(Podman), absent(Containerd)];
        assert_eq!(chosen(&both, INITIAL), Some(0));
        // Podman is installed but has no socket, as on a host that only uses its command line.
        assert_eq!(
            chosen(&[responding(Docker), installed(Podman), absent(Containerd)], INITIAL),
            Some(0)
        );
        let slow = [installed(Docker), responding(Podman), absent(Containerd)];
        assert_eq!(chosen(&slow, INITIAL), None);
        assert_eq!(chosen(&slow, TIMED_OUT), Some(1));
    }

    #[test]
    fn containerd_is_skipped_when_docker_is_installed() {
        for docker in [responding(Docker), installed(Docker)] {
            let responds = docker.found.is_ok();
            let candidates = [docker, absent(Podman), responding(Containerd)];
            assert_eq!(chosen(&candidates, TIMED_OUT), responds.then_some(0));
        }
        // Engine detection selects containerd even though Docker is installed, if containerd has
        // this agent's containers.
        let ours =
            [installed(Docker), absent(Podman), with_ownership(Containerd, Ownership::SameStore)];
        assert_eq!(chosen(&ours, INITIAL), Some(2));
    }

    #[test]
    fn engine_with_our_containers_is_selected() {
        let candidates =
            [responding(Docker), with_ownership(Podman, Ownership::SameStore), absent(Containerd)];
        assert_eq!(chosen(&candidates, INITIAL), Some(1));
        // The agent's store was lost, but Podman still has this node's containers, so Podman is
        // selected.
        let candidates =
            [responding(Docker), with_ownership(Podman, Ownership::SameNode), absent(Containerd)];
        assert_eq!(chosen(&candidates, INITIAL), Some(1));
        // The store has workloads but no recorded engine, so any engine that is still starting
        // could have their containers.
        let search = DetectionContext { has_workloads: true, ..INITIAL };
        let candidates = [responding(Docker), installed(Podman), absent(Containerd)];
        assert_eq!(chosen(&candidates, search), None);
        assert_eq!(
            chosen(&candidates, DetectionContext { has_workloads: true, ..TIMED_OUT }),
            Some(0)
        );
    }

    #[test]
    fn waits_for_previously_selected_engine_even_if_others_respond() {
        let known = |name| DetectionContext { known: Some(name), has_workloads: true, ..TIMED_OUT };
        let candidates = [installed(Docker), responding(Podman), absent(Containerd)];
        assert_eq!(chosen(&candidates, known(Docker)), None);
        assert_eq!(chosen(&candidates, known(Podman)), Some(1));
        let candidates = [responding(Docker), absent(Podman), responding(Containerd)];
        assert_eq!(chosen(&candidates, known(Containerd)), Some(2));
    }

    #[test]
    fn search_message_describes_each_candidate() {
        let candidates = [installed(Docker), responding(Podman), responding(Containerd)];
        let message = |search| match select_engine(&candidates, search) {
            Detection::Searching(text) => text,
            Detection::Selected(n) => panic!("unexpectedly selected candidate {n}"),
        };
        assert_eq!(
            message(INITIAL),
            "looking for an engine: no docker; podman responds on /podman and will be used \
             unless another engine appears within 60 s; containerd responds on /containerd, \
             but is skipped because Docker is installed and ships its own containerd"
        );
        assert_eq!(
            message(DetectionContext { known: Some(Docker), ..TIMED_OUT }),
            "looking for docker: no docker; podman responds on /podman; set `engine: podman` to \
             migrate to it; containerd responds on /containerd; set `engine: containerd` to \
             migrate to it"
        );
    }

    #[test]
    fn migration_asks_for_the_socket_of_the_old_engine() {
        let search = DetectionContext { configured: Some(Podman), known: Some(Docker), ..INITIAL };
        let message = "looking for docker: podman responds on /podman; check that docker is \
                       running and `engineUrl` lists its socket too";
        assert_eq!(
            select_engine(&[responding(Podman)], search),
            Detection::Searching(message.into())
        );
    }
}
