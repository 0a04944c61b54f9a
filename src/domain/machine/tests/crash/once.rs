//! The same where containers run once: what ended is removed before another one is made, and what
//! an update returns to is only what it was made from.

use super::*;

/// Every scenario on such an engine.
fn all() -> impl Iterator<Item = Trial> {
    let scenarios = SCENARIOS.iter().chain(PAIRS);
    scenarios.map(|scenario| Trial { once: true, ..Trial::of(scenario) })
}

#[test]
fn a_crash_at_any_point_loses_doubles_and_leaves_nothing() {
    for trial in all() {
        trial.check();
        let trials = at_every_point(&trial, &FEW, |trial| drop(trial.check()));
        assert!(trials > 10, "{trials} of {}", trial.scenario.name);
    }
}

/// The second deed is asked for at every moment of the first.
#[test]
fn a_deed_amid_another_loses_doubles_and_leaves_nothing() {
    for scenario in PAIRS {
        for pace in PACES {
            for at in 1.. {
                let trial = Trial { once: true, pace, meanwhile: Some(at), ..Trial::of(scenario) };
                if !trial.check().happened {
                    break;
                }
            }
        }
    }
}

#[test]
fn a_power_cut_at_any_point_loses_doubles_and_leaves_nothing() {
    for trial in all() {
        let trial = Trial { between: World::cut_power, ..trial };
        at_every_point(&trial, &[], |trial| drop(trial.check()));
    }
}

#[test]
#[ignore = "test.sh crash"]
fn a_call_of_unknown_outcome_loses_doubles_and_leaves_nothing() {
    let mut ways = Vec::new();
    for kind in [FaultKind::Timeout, FaultKind::Garbled] {
        ways.extend([Way::NotDone(kind), Way::Done(kind)]);
        ways.push(Way::DoneLater(kind, Due::In(10_000)));
    }
    for trial in all() {
        at_every_call(&trial, &ways, |trial| drop(trial.check()));
    }
}

#[test]
fn a_store_that_fails_or_stalls_loses_doubles_and_leaves_nothing() {
    let ways = [Way::Fails, Way::Stalls(20_000)];
    for trial in all() {
        at_every_call(&trial, &ways, |trial| drop(trial.check()));
    }
}
