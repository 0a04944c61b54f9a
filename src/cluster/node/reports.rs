//! Encodes a node's reports within the limits that coordinators enforce.

use std::collections::BTreeMap;

use crate::cluster::protocol::{INSTANCE_REPORT_PREFIX, NODE_REPORT_KEY, Piece, is_valid_report};
use crate::domain::cluster::transaction::{Value, encode};
use crate::domain::ids::InstanceId;
use crate::domain::report::{InstanceReport, NodeReport, UpdateState};
use crate::limits::{CLUSTER_REPORT_BYTES, CLUSTER_REPORT_MESSAGE_BYTES};
use crate::util::text::truncate;

/// The status that a node sends to its cluster, about itself and its instances.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Reports {
    /// The node's description of itself.
    pub node: NodeReport,
    /// The reports about the node's instances. Stored reports about other instances are deleted.
    pub instances: BTreeMap<InstanceId, InstanceReport>,
}

impl Reports {
    /// Encodes the reports for a transfer. The node report comes last, because it acknowledges the
    /// change that the instance reports describe.
    pub(super) fn into_pieces(self) -> Vec<Piece> {
        let instances = self.instances.into_iter().map(|(id, report)| {
            Piece::whole(format!("{INSTANCE_REPORT_PREFIX}{id}"), encode_instance(report))
        });
        let node = Piece::whole(NODE_REPORT_KEY.to_owned(), encode_node(self.node));
        let all = instances.chain([node]);
        all.filter(|piece| is_valid_report(&piece.key, piece.bytes.len())).collect()
    }
}

/// Encodes an instance report, without its details if coordinators would refuse it as too large.
fn encode_instance(mut report: InstanceReport) -> Value {
    if let Some(rejection) = &mut report.rejection {
        shorten(&mut rejection.message);
    }
    if let Some(UpdateState::Failed(message)) = report.status.as_mut().map(|it| &mut it.update) {
        shorten(message);
    }
    let value = encode(&report);
    match &mut report.status {
        Some(status) if value.len() > CLUSTER_REPORT_BYTES => status.details = Default::default(),
        _ => return value,
    }
    encode(&report)
}

/// Encodes a node report, and shortens its lists until coordinators accept its size. A host port
/// that is left out is harmless, because the node checks for port conflicts itself.
fn encode_node(mut report: NodeReport) -> Value {
    report.conditions.iter_mut().for_each(|condition| shorten(&mut condition.message));
    loop {
        let value = encode(&report);
        let ports = &mut report.other_sources.ports;
        if value.len() <= CLUSTER_REPORT_BYTES {
            return value;
        } else if !ports.is_empty() {
            ports.truncate(ports.len() / 2);
        } else if report.conditions.pop().is_none() {
            return value;
        }
    }
}

fn shorten(message: &mut String) {
    message.truncate(truncate(message, CLUSTER_REPORT_MESSAGE_BYTES).len());
}
