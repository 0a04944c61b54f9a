//! Assigns CPUs to workloads.
//!
//! A workload with `cpuBind` gets dedicated CPUs: whole CPUs for the integer part of `cpus`, plus a
//! share of one more CPU for the fraction. Fractions of several workloads may share a CPU. All
//! other workloads run on the remaining CPUs, called the pool.

use std::collections::BTreeMap;

/// One whole CPU, in hundredths of a CPU.
const WHOLE_CPU: u32 = 100;

/// A workload's request for dedicated CPUs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExclusiveCpuRequest<'a, K> {
    /// Identifies the workload that requests dedicated CPUs.
    pub key: K,
    /// The amount of dedicated CPU requested, in thousandths of a CPU.
    pub cpus_milli: u32,
    /// The CPUs that the workload runs on now, such as `0-1,3`. The new assignment reuses these
    /// CPUs if possible.
    pub current_cpuset: Option<&'a str>,
}

/// The CPUs assigned to each workload, as cpuset lists such as `0-1,3`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CpuAssignment<K> {
    /// The cpuset of each workload that has dedicated CPUs.
    pub exclusive: BTreeMap<K, String>,
    /// The cpuset shared by all workloads without dedicated CPUs.
    pub pool: String,
}

/// Distributes `cpus` among `requests`. CPUs in `named` appear in some workload's explicit `cpuset`
/// and are assigned last. Returns `None` if there are too few CPUs, or if none would remain for the
/// shared pool.
pub fn assign<K: Ord + Clone>(
    cpus: &[u32],
    named: &[u32],
    requests: &[ExclusiveCpuRequest<'_, K>],
) -> Option<CpuAssignment<K>> {
    let mut free: BTreeMap<u32, u32> = cpus.iter().map(|cpu| (*cpu, WHOLE_CPU)).collect();
    let mut users: BTreeMap<u32, u32> = BTreeMap::new();
    for cpu in requests.iter().filter_map(|request| request.current_cpuset).flat_map(parse) {
        *users.entry(cpu).or_default() += 1;
    }
    let mut assigned = BTreeMap::new();
    // Assign CPUs first to the workloads that already have dedicated CPUs, so that a new workload
    // never pushes them onto other CPUs.
    let (mut first, last): (Vec<_>, Vec<_>) =
        requests.iter().partition(|request| request.current_cpuset.is_some());
    first.sort_by(|a, b| a.key.cmp(&b.key));
    for request in first.into_iter().chain(last) {
        let cpus = allocate(&mut free, &users, named, request)?;
        assigned.insert(request.key.clone(), format_cpuset(&cpus));
    }
    let pool: Vec<u32> =
        free.iter().filter(|(_, left)| **left == WHOLE_CPU).map(|(c, _)| *c).collect();
    (!pool.is_empty()).then(|| CpuAssignment { exclusive: assigned, pool: format_cpuset(&pool) })
}

/// Takes the dedicated CPUs for one workload out of `free`. Prefers the CPUs that the workload
/// already uses, then the highest-numbered ones. A fraction of a CPU goes on a CPU that is already
/// partly assigned, if it fits there.
fn allocate<K>(
    free: &mut BTreeMap<u32, u32>,
    users: &BTreeMap<u32, u32>,
    named: &[u32],
    request: &ExclusiveCpuRequest<'_, K>,
) -> Option<Vec<u32>> {
    let hundredths = request.cpus_milli.div_ceil(WHOLE_CPU / 10).max(1);
    let (whole, part) = (hundredths / WHOLE_CPU, hundredths % WHOLE_CPU);
    let current = request.current_cpuset.map(parse).unwrap_or_default();
    let mut taken = Vec::new();
    for _ in 0..whole {
        let all = free.iter().filter(|(_, left)| **left == WHOLE_CPU).map(|(cpu, _)| *cpu);
        // A workload cannot keep a CPU for its sole use if it currently shares that CPU with other
        // workloads.
        let is_sole_user = |cpu: &u32| current.contains(cpu) && users.get(cpu) == Some(&1);
        let rank =
            |cpu: &u32| (is_sole_user(cpu), !users.contains_key(cpu), !named.contains(cpu), *cpu);
        let best = all.max_by_key(rank)?;
        free.insert(best, 0);
        taken.push(best);
    }
    if part > 0 {
        let all = free.iter().filter(|(_, left)| **left >= part);
        let rank = |cpu: u32, left: u32| {
            (current.contains(&cpu), left < WHOLE_CPU, !named.contains(&cpu), cpu)
        };
        let (best, left) = all.map(|(c, l)| (*c, *l)).max_by_key(|(c, l)| rank(*c, *l))?;
        free.insert(best, left - part);
        taken.push(best);
    }
    taken.sort_unstable();
    Some(taken)
}

/// Parses a cpuset list such as `0-1,3` into CPU numbers, skipping malformed entries.
pub fn parse(text: &str) -> Vec<u32> {
    let ends = text.trim().split(',').filter_map(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some((first.parse::<u32>().ok()?, last.parse::<u32>().ok()?))
    });
    ends.flat_map(|(first, last)| first..=last.min(first.saturating_add(4_095))).collect()
}

/// Formats ascending CPU numbers as a cpuset list such as `0-1,3`.
pub fn format_cpuset(cpus: &[u32]) -> String {
    let mut ranges: Vec<(u32, u32)> = Vec::new();
    for cpu in cpus {
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == *cpu => *last = *cpu,
            _ => ranges.push((*cpu, *cpu)),
        }
    }
    let parts = ranges.iter().map(|(first, last)| match first == last {
        true => first.to_string(),
        false => format!("{first}-{last}"),
    });
    parts.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn request(key: u8, milli: u32, current: Option<&str>) -> ExclusiveCpuRequest<'_, u8> {
        ExclusiveCpuRequest { key, cpus_milli: milli, current_cpuset: current }
    }

    fn assignment(
        cpus: &str,
        all: &[ExclusiveCpuRequest<'_, u8>],
    ) -> Option<(Vec<String>, String)> {
        let shares = assign(&parse(cpus), &[], all)?;
        Some((shares.exclusive.into_values().collect(), shares.pool))
    }

    #[test]
    fn whole_cpus_are_dedicated_and_fractions_share_a_cpu() {
        let some = |own: &[&str], pool: &str| {
            Some((own.iter().map(|own| (*own).to_owned()).collect(), pool.to_owned()))
        };
        assert_eq!(assignment("0-3", &[]), some(&[], "0-3"));
        assert_eq!(assignment("0-3", &[request(1, 1_000, None)]), some(&["3"], "0-2"));
        let halves = [request(1, 1_500, None), request(2, 500, None)];
        assert_eq!(assignment("0-3", &halves), some(&["2-3", "2"], "0-1"));
        // A request for 0.29 CPUs takes 29 hundredths, and the smallest share is one hundredth.
        let parts = [request(1, 290, None), request(2, 710, None), request(3, 1, None)];
        assert_eq!(assignment("0-3", &parts), some(&["3", "3", "2"], "0-1"));
        // Requests for dedicated CPUs are rejected if they would leave no CPU for the other
        // workloads.
        assert_eq!(assignment("0-1", &[request(1, 2_000, None)]), None);
        assert_eq!(assignment("0-1", &[request(1, 1_001, None)]), None);
        assert_eq!(assignment("0", &[request(1, 10, None)]), None);
    }

    #[test]
    fn workload_keeps_its_current_cpus() {
        let all = [request(9, 1_000, Some("1")), request(1, 1_000, None)];
        let (own, pool) = assignment("0-3", &all).unwrap();
        assert_eq!((own, &*pool), (vec!["3".to_owned(), "1".to_owned()], "0,2"));
        // The workload's current CPU no longer exists, for example after a hardware change.
        assert_eq!(assignment("0-1", &[request(1, 1_000, Some("7"))]).unwrap().0, ["1"]);
    }

    #[test]
    fn cpusets_round_trip() {
        for set in ["0", "0-3", "0-1,3,5-6"] {
            assert_eq!(format_cpuset(&parse(set)), set);
        }
        assert_eq!(parse("a,3-1,,2\n"), [2]);
    }

    proptest! {
        /// Checks CPU assignment on up to 64 CPUs: each workload gets exactly what it requested, no
        /// CPU is oversubscribed, the shared pool is never empty, and repeating the assignment
        /// changes nothing.
        #[test]
        fn assignment_is_stable_and_never_oversubscribed(
            cpus in 1_u32..=64,
            wanted in proptest::collection::vec(1_u32..6_000, 0..12),
        ) {
            let cpus: Vec<u32> = (0..cpus).collect();
            let all: Vec<_> = (0_u32..)
                .zip(&wanted)
                .map(|(key, milli)| ExclusiveCpuRequest {
                    key,
                    cpus_milli: *milli,
                    current_cpuset: None,
                })
                .collect();
            let Some(shares) = assign(&cpus, &[], &all) else { return Ok(()) };
            let mut used = BTreeMap::<u32, u32>::new();
            for (key, milli) in (0_u32..).zip(&wanted) {
                let hundredths = milli.div_ceil(10);
                let own = parse(&shares.exclusive[&key]);
                prop_assert_eq!(own.len(), hundredths.div_ceil(100) as usize);
                // Count the workloads on each CPU. Workloads that request a fraction of a CPU may
                // share one.
                for cpu in &own {
                    *used.entry(*cpu).or_default() += 1;
                }
            }
            let pool = parse(&shares.pool);
            prop_assert!(!pool.is_empty() && pool.iter().all(|cpu| !used.contains_key(cpu)));
            let total: u32 = wanted.iter().map(|milli| milli.div_ceil(10)).sum();
            prop_assert!(total <= (cpus.len() - pool.len()) as u32 * 100);
            let again: Vec<_> = (0_u32..)
                .zip(&wanted)
                .map(|(key, milli)| ExclusiveCpuRequest {
                    key,
                    cpus_milli: *milli,
                    current_cpuset: Some(&*shares.exclusive[&key]),
                })
                .collect();
            prop_assert_eq!(assign(&cpus, &[], &again), Some(shares.clone()));
        }
    }
}
