//! What the device has for its workloads: whether a declaration fits, and who runs on which
//! processors. How much is used is never stored, since it follows from what is declared.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Machine;
use super::asks::PendingChange;
use crate::domain::cores::{self, Bound};
use crate::domain::declared::Declared;
use crate::domain::effect::Refusal;
use crate::domain::event::Verb;
use crate::domain::lifecycle::Workload;
use crate::domain::names::Uid;
use crate::domain::record::Desired;

/// The condition that there are fewer processors than workloads should have for themselves.
const SHORT: &str = "processorsShort";

/// What the device has for its workloads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Capacity {
    /// The numbers of its processors.
    pub cpus: Vec<u32>,
    /// Memory in bytes that workloads may reserve together.
    pub memory_bytes: u64,
}

impl Machine {
    /// Whether the device has room for what is declared after `changes`. What was there before it
    /// lacked room is no reason to refuse what does not ask for more.
    pub(super) fn check_capacity(
        &self,
        changes: &[PendingChange],
        overcommit: bool,
    ) -> Result<(), Refusal> {
        let before = self.declared();
        let mut after = before.clone();
        for change in changes {
            match change {
                PendingChange::Insert(record) => {
                    after.insert(&record.uid, &record.declared);
                }
                PendingChange::Redeclare(uid, declared, _)
                | PendingChange::Limit(uid, declared) => {
                    after.insert(uid, declared);
                }
                PendingChange::Verb(uid, Verb::Remove | Verb::RemoveNow) => {
                    after.remove(uid);
                }
                _ => {}
            }
        }
        if after == before {
            return Ok(());
        }
        let is_new =
            |(uid, declared): &(&&Uid, &&Arc<Declared>)| before.get(**uid) != Some(declared);
        after.iter().filter(is_new).try_for_each(|(_, declared)| self.check_cpus(declared))?;
        if !overcommit {
            self.check_memory(reserved(&before), reserved(&after))?;
        }
        self.check_bound(&before, &after)
    }

    fn check_cpus(&self, declared: &Declared) -> Result<(), Refusal> {
        let resources = &declared.spec.resources;
        let wanted = cores::parse(resources.cpuset.as_deref().unwrap_or_default());
        if wanted.iter().any(|cpu| !self.capacity.cpus.contains(cpu)) {
            let (key, there) = (&declared.key, cores::text(&self.capacity.cpus));
            let wanted = cores::text(&wanted);
            return Err(Refusal::Manifest(format!(
                "{key}: spec.resources.cpuset is {wanted}, and this device has processors {there}"
            )));
        }
        let (there, wanted) = (self.capacity.cpus.len(), resources.cpus_milli);
        if wanted.is_none_or(|milli| milli.div_ceil(1_000) as usize <= there) {
            return Ok(());
        }
        let wanted = f64::from(wanted.unwrap_or_default()) / 1_000.0;
        let key = &declared.key;
        Err(Refusal::Manifest(format!(
            "{key}: spec.resources.cpus is {wanted}, and this device has {there} processors"
        )))
    }

    fn check_memory(&self, before: u64, after: u64) -> Result<(), Refusal> {
        let room = self.capacity.memory_bytes;
        if after <= room || after <= before {
            return Ok(());
        }
        let [after, before, room] = [after, before, room].map(|bytes| bytes.div_ceil(1 << 20));
        Err(Refusal::Conflict(format!(
            "memoryReservation of all workloads would be {after}Mi together, and this device has \
             {room}Mi for them ({before}Mi are reserved now); reserve less, or use `bargee deploy \
             --overcommit`"
        )))
    }

    fn check_bound(
        &self,
        before: &BTreeMap<&Uid, &Arc<Declared>>,
        after: &BTreeMap<&Uid, &Arc<Declared>>,
    ) -> Result<(), Refusal> {
        let bound = |all: &BTreeMap<&Uid, &Arc<Declared>>| {
            let all =
                all.iter().filter_map(|(uid, declared)| bound_milli(declared).zip(Some(*uid)));
            all.map(|(milli, uid)| Bound { key: uid.clone(), milli, now: self.runs_on(uid) })
                .collect::<Vec<_>>()
        };
        let wanted = bound(after);
        if wanted.is_empty() || wanted == bound(before) {
            return Ok(());
        }
        if cores::share(&self.capacity.cpus, &[], &wanted).is_some() {
            return Ok(());
        }
        let sum = |all: &[Bound<'_, Uid>]| {
            let milli: u64 = all.iter().map(|one| u64::from(one.milli)).sum();
            milli as f64 / 1_000.0
        };
        let (wanted, there) = (sum(&wanted), self.capacity.cpus.len());
        let names = after.values().filter(|declared| bound_milli(declared).is_some());
        let names = names.map(|declared| declared.key.to_string()).collect::<Vec<_>>().join(", ");
        Err(Refusal::Conflict(format!(
            "workloads with cpuBind ({names}) would have {wanted} of {there} processors for \
             themselves; a part of one keeps all of it from the others, and one has to be left for \
             the others: lower their cpus, or bind fewer"
        )))
    }

    /// What is declared and not on its way out.
    fn declared(&self) -> BTreeMap<&Uid, &Arc<Declared>> {
        let kept = self.workloads.iter().filter(|(_, w)| w.record.desired != Desired::Deleted);
        kept.map(|(uid, w)| (uid, &w.record.declared)).collect()
    }

    fn runs_on(&self, uid: &Uid) -> Option<&str> {
        let w = self.workloads.get(uid).filter(|w| w.is_bound())?;
        let given = w.record.current.as_ref().and_then(|made| made.given.limits.cpuset.as_deref());
        w.links.cores.as_deref().or(given)
    }

    /// The processors that manifests name in their `cpuset`.
    fn named_cpus(&self) -> Vec<u32> {
        let all = self.workloads.values().map(|w| &w.record.declared.spec.resources);
        all.filter_map(|resources| resources.cpuset.as_deref()).flat_map(cores::parse).collect()
    }

    /// Says of each workload on which processors it runs, and marks those for which that changed.
    pub(super) fn share_cores(&mut self) {
        let all: Vec<_> = self.workloads.iter().filter(|(_, w)| w.is_bound()).collect();
        if all.is_empty() && !self.shares_cores {
            self.conditions.remove(SHORT);
            return;
        }
        let bound = |leaving: bool| {
            let all = all.iter().filter(|(_, w)| leaving || w.record.desired != Desired::Deleted);
            let all = all.filter_map(|(uid, w)| bound_milli(&w.record.declared).zip(Some(*uid)));
            all.map(|(milli, uid)| Bound { key: uid.clone(), milli, now: self.runs_on(uid) })
                .collect::<Vec<_>>()
        };
        // Who is on its way out keeps its own until it is gone, unless they are needed. Where even
        // then there are not enough, as with fewer processors than before, nobody has his own.
        let named = self.named_cpus();
        let share = |leaving| cores::share(&self.capacity.cpus, &named, &bound(leaving));
        let shares = share(true).or_else(|| share(false));
        let shares = shares.filter(|_| !all.is_empty());
        self.shares_cores = shares.is_some();
        if self.shares_cores || all.is_empty() {
            self.conditions.remove(SHORT);
        } else {
            let text = "workloads with cpuBind would have more processors for themselves than can \
                        be spared, so that nobody has his own; `bargee node resources` lists them";
            self.conditions.insert(SHORT, text.to_owned());
        }
        let pool: Option<Arc<str>> = shares.as_ref().map(|shares| shares.pool.as_str().into());
        let own = shares.map(|shares| shares.bound).unwrap_or_default();
        let mut moved = Vec::new();
        let everywhere: Arc<str> = cores::text(&self.capacity.cpus).into();
        for (uid, w) in &mut self.workloads {
            let cores = own.get(uid).map(|own| own.as_str().into()).or_else(|| pool.clone());
            // What is declared may run everywhere again. A version before it has its own limits,
            // the processors among them to which it was kept.
            let current = w.record.current.as_ref();
            let is_older = current.is_some_and(|current| current.spec_hash != w.wanted_hash);
            let cores = cores.or_else(|| is_older.then(|| everywhere.clone()));
            if w.links.cores != cores {
                w.links.cores = cores;
                moved.push(uid.clone());
            }
        }
        moved.iter().for_each(|uid| self.mark(uid));
    }
}

impl Workload {
    /// It has processors of its own.
    pub fn is_bound(&self) -> bool {
        bound_milli(&self.record.declared).is_some()
    }
}

fn bound_milli(declared: &Declared) -> Option<u32> {
    let resources = &declared.spec.resources;
    resources.cpus_milli.filter(|_| resources.cpu_bind)
}

fn reserved(all: &BTreeMap<&Uid, &Arc<Declared>>) -> u64 {
    let each = all.values().filter_map(|one| one.spec.resources.memory_reservation_bytes);
    each.fold(0, u64::saturating_add)
}
