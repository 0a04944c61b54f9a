//! Serializes the dependency conditions (such as `running` or `healthy`) that a workload meets, for
//! the cluster store.
//!
//! Older agents cannot parse a list that contains the condition `started`, but they ignore unknown
//! fields. `started` is therefore a separate field, so that a cluster can be upgraded node by node.

use std::collections::BTreeSet;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::domain::spec::Condition;

#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
struct Stored {
    met: BTreeSet<Condition>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    started: bool,
}

pub fn serialize<S: Serializer>(
    conditions: &BTreeSet<Condition>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let mut met = conditions.clone();
    let started = met.remove(&Condition::Started);
    Stored { met, started }.serialize(serializer)
}

pub fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeSet<Condition>, D::Error> {
    let Stored { mut met, started } = Stored::deserialize(deserializer)?;
    met.extend(started.then_some(Condition::Started));
    Ok(met)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::cluster::assignment::RemoteDependency;

    #[test]
    fn started_is_stored_outside_the_list_that_older_agents_read() {
        let met = [Condition::Running, Condition::Started].into();
        let state = RemoteDependency { met, state: "s".to_owned() };
        let json = r#"{"met":["running"],"started":true,"state":"s"}"#;
        assert_eq!(serde_json::to_string(&state).unwrap(), json);
        assert_eq!(serde_json::from_str::<RemoteDependency>(json).unwrap(), state);
    }
}
