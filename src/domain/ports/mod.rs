//! Plans the host ports of all workloads together. `conflicts` rejects changes after which two
//! workloads would publish the same port. `handover` orders the stops and starts that move a port
//! from one workload to another.

mod conflicts;
mod handover;

pub(crate) use conflicts::{PortClaim, check_host_processes, find_conflict};
pub(crate) use handover::{
    PortGate, PortHandover, awaited_holders, is_current_port_taken, ports_to_check,
    retry_related_updates,
};
