//! Which engine it is where the config says `auto`: decided from what was found at each place.
//!
//! The choice is made once. The store remembers the kind, and from then on no other one is taken,
//! however long that one is away.

use super::names::EngineKind;
use super::time::Millis;
use crate::limits;

/// A place where an engine may be.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Candidate {
    /// Its socket.
    pub socket: String,
    /// The engine that has its socket there if nobody says otherwise; `None`: the config names the
    /// place.
    pub default_engine: Option<EngineKind>,
    /// That engine is installed, or the config names the place: what is not there may come yet.
    pub expected: bool,
    /// What answers there and what it has, or why it is of no use.
    pub found: Result<(EngineKind, Ownership), String>,
}

/// Whose containers an engine has.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Ownership {
    /// None of bargee's for this device.
    NoContainers,
    /// Those of another store for this device: one that was lost, it may be.
    SameNode,
    /// Those of this store.
    SameStore,
}

/// What is known apart from the places.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DetectionContext {
    /// The engine that was chosen before.
    pub known: Option<EngineKind>,
    /// The store has workloads, so an engine may have their containers.
    pub has_workloads: bool,
    /// How long it was looked for already.
    pub waited: Millis,
}

/// What follows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Detection {
    /// It is the one at this place, by its number.
    Selected(usize),
    /// It is looked for further; what was tried, and why it is not that.
    Searching(String),
}

/// Chooses among `places`, of which the first is preferred.
pub fn select_engine(candidates: &[Candidate], search: DetectionContext) -> Detection {
    let usable = candidates.iter().enumerate().filter_map(|(n, candidate)| match candidate.found {
        Ok((name, ownership)) if is_eligible(candidates, search.known, name, ownership) => {
            Some((n, ownership))
        }
        _ => None,
    });
    // Of those that have the same, the first one.
    if let Some((n, ownership)) = usable.rev().max_by_key(|(_, ownership)| *ownership) {
        let may_still_start =
            |candidate: &Candidate| candidate.expected && candidate.found.is_err();
        // Any of them may turn out to have the containers; else only what is preferred matters.
        let worth_waiting_for = if search.has_workloads { candidates } else { &candidates[..n] };
        let is_certain = search.known.is_some() || ownership == Ownership::SameStore;
        let timed_out = search.waited >= Millis(limits::ENGINE_SEARCH_MS);
        if is_certain || timed_out || !worth_waiting_for.iter().any(may_still_start) {
            return Detection::Selected(n);
        }
    }
    Detection::Searching(describe_search(candidates, search.known))
}

/// Whether an engine that answers may be chosen.
fn is_eligible(
    candidates: &[Candidate],
    known: Option<EngineKind>,
    name: EngineKind,
    ownership: Ownership,
) -> bool {
    if let Some(known) = known {
        return name == known;
    }
    // Docker brings a containerd of its own.
    let is_docker = |candidate: &Candidate| match candidate.found {
        Ok((name, _)) => name == EngineKind::Docker,
        Err(_) => candidate.default_engine == Some(EngineKind::Docker) && candidate.expected,
    };
    name != EngineKind::Containerd
        || ownership == Ownership::SameStore
        || !candidates.iter().any(is_docker)
}

/// What was found at each place, in words that stay the same while that does.
fn describe_search(candidates: &[Candidate], known: Option<EngineKind>) -> String {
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
        } else if known.is_some() {
            format!("{answers}; set `engine: {}` to migrate to it", name.as_str())
        } else {
            format!("{answers}, but is skipped because Docker is installed and ships its own")
        }
    });
    format!("{prefix}: {}", lines.collect::<Vec<_>>().join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use EngineKind::{Containerd, Docker, Podman};

    const INITIAL: DetectionContext =
        DetectionContext { known: None, has_workloads: false, waited: Millis(0) };
    const TIMED_OUT: DetectionContext =
        DetectionContext { waited: Millis(limits::ENGINE_SEARCH_MS), ..INITIAL };

    /// Nothing there, nothing installed.
    fn absent(name: EngineKind) -> Candidate {
        let reason = format!("no {}", name.as_str());
        let socket = format!("/{}", name.as_str());
        Candidate { socket, default_engine: Some(name), expected: false, found: Err(reason) }
    }

    /// Installed, and not there yet.
    fn installed(name: EngineKind) -> Candidate {
        Candidate { expected: true, ..absent(name) }
    }

    fn with_ownership(name: EngineKind, ownership: Ownership) -> Candidate {
        Candidate { found: Ok((name, ownership)), ..installed(name) }
    }

    fn responding(name: EngineKind) -> Candidate {
        with_ownership(name, Ownership::NoContainers)
    }

    /// The number of the place that is chosen.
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
        // Podman is installed without its socket, as where only its command is used.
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
        // But for one that has our containers.
        let ours =
            [installed(Docker), absent(Podman), with_ownership(Containerd, Ownership::SameStore)];
        assert_eq!(chosen(&ours, INITIAL), Some(2));
    }

    #[test]
    fn engine_with_our_containers_is_selected() {
        let candidates =
            [responding(Docker), with_ownership(Podman, Ownership::SameStore), absent(Containerd)];
        assert_eq!(chosen(&candidates, INITIAL), Some(1));
        // The store was lost, and what it made is on Podman.
        let candidates =
            [responding(Docker), with_ownership(Podman, Ownership::SameNode), absent(Containerd)];
        assert_eq!(chosen(&candidates, INITIAL), Some(1));
        // The store has workloads, and forgot where: any that may come could have them.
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
             unless another engine appears within 60 s; containerd responds on /containerd, but \
             is skipped because Docker is installed and ships its own"
        );
        assert_eq!(
            message(DetectionContext { known: Some(Docker), ..TIMED_OUT }),
            "looking for docker: no docker; podman responds on /podman; set `engine: podman` to \
             migrate to it; containerd responds on /containerd; set `engine: containerd` to \
             migrate to it"
        );
    }
}
