//! The connections between simulated nodes and coordinators. As with TCP, a lost packet delays the
//! messages behind it, and a connection can die with or without either end noticing.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use bargee::cluster::coordinator::Coordinator;
use bargee::cluster::node::{self, Dialer};
use bargee::cluster::session::{Input, Session};
use bargee::domain::cluster::membership::NodePeer;
use bargee::domain::ids::NodeName;
use bargee::limits;
use crossbeam_channel::{Sender, unbounded};
use parking_lot::Mutex;

use super::Cluster;
use super::actors::MAX_OVERDUE_TICKS;
use super::connection::{Connection, Process};

/// The messages on their way in one direction, each with its earliest time of arrival. `None`
/// closes the connection.
type Pipe = VecDeque<(u64, Option<Vec<u8>>)>;

/// One connection between a node and a coordinator.
pub struct Socket {
    node: Connection,
    to_coordinator: Mutex<Pipe>,
    to_node: Mutex<Pipe>,
    node_inbox: Mutex<Option<Sender<Vec<u8>>>>,
    /// True if nothing that is sent from now on arrives, as after a change of IP address.
    is_dead: AtomicBool,
}

impl Socket {
    fn send(&self, cluster: &Cluster, pipe: &Mutex<Pipe>, message: Option<Vec<u8>>) {
        assert!(message.as_ref().is_none_or(|it| it.len() <= limits::CLUSTER_MESSAGE_BYTES));
        let mut delay_ms = 1;
        if cluster.has_faults.load(Relaxed) {
            delay_ms = [1, 20, 200, 1_000][(cluster.scenario.seed / 2 % 4) as usize];
        }
        if cluster.has_fault(40) {
            delay_ms += cluster.random_duration_ms() / 4;
        }
        if cluster.has_fault(400) {
            cluster.log(self.fail(cluster));
        }
        if !self.is_dead.load(Relaxed) {
            pipe.lock().push_back((cluster.now_ms() + delay_ms, message));
        }
    }

    fn receive(&self, cluster: &Cluster, pipe: &Mutex<Pipe>) -> Option<Option<Vec<u8>>> {
        let is_due = self.arrival_ms(cluster, pipe)? <= cluster.now_ms();
        is_due.then(|| pipe.lock().pop_front().unwrap().1)
    }

    fn arrival_ms(&self, cluster: &Cluster, pipe: &Mutex<Pipe>) -> Option<u64> {
        pipe.lock().front().map(|(at_ms, _)| *at_ms).filter(|_| !self.node.is_partitioned(cluster))
    }

    /// Returns when the next message arrives at either end, unless it waits to be read already.
    pub fn next_arrival_ms(&self, cluster: &Cluster) -> Option<u64> {
        let pipes = [&self.to_coordinator, &self.to_node].into_iter();
        let arrivals = pipes.filter_map(|pipe| self.arrival_ms(cluster, pipe));
        arrivals.filter(|at_ms| *at_ms > cluster.now_ms()).min()
    }

    /// Passes the messages that have arrived on to the node, and wakes it.
    pub fn deliver_to_node(&self, cluster: &Cluster) {
        while let Some(message) = self.receive(cluster, &self.to_node) {
            let mut inbox = self.node_inbox.lock();
            match (message, &*inbox) {
                (Some(message), Some(inbox)) => drop(inbox.send(message)),
                _ => *inbox = None,
            }
            self.node.wake();
        }
    }

    /// Makes the connection lose all further messages.
    pub fn go_silent(&self) {
        self.is_dead.store(true, Relaxed);
    }

    /// Ends the connection. Each end may notice that, and may still get the messages on their way.
    pub fn fail(&self, cluster: &Cluster) -> String {
        self.go_silent();
        for pipe in [&self.to_coordinator, &self.to_node] {
            let mut pipe = pipe.lock();
            let kept = cluster.below(pipe.len() as u64 + 1) as usize;
            pipe.truncate(kept);
            pipe.extend((cluster.below(3) > 0).then_some((0, None)));
        }
        format!("the connection of {} fails", self.node.name())
    }
}

/// The node's end of a [`Socket`]. Dropping it closes the connection.
struct NodeEnd(Weak<Cluster>, Arc<Socket>);

impl NodeEnd {
    fn send(&self, message: Option<Vec<u8>>) {
        if let Some(cluster) = self.0.upgrade() {
            self.1.node.count_call();
            self.1.send(&cluster, &self.1.to_coordinator, message);
        }
    }
}

impl Drop for NodeEnd {
    fn drop(&mut self) {
        self.send(None);
    }
}

/// Connects the node with this index to a random coordinator, as a load balancer would.
pub struct SimDialer(pub Weak<Cluster>, pub usize);

impl Dialer for SimDialer {
    fn dial(&mut self) -> Result<node::Connection, String> {
        let cluster = self.0.upgrade().unwrap();
        let (node, coordinator) = (&cluster.nodes[self.1], cluster.pick(&cluster.coordinators));
        let running = coordinator.running().filter(|_| !node.connection.is_partitioned(&cluster));
        let (process, handle) = running.ok_or("simulated fault")?;
        cluster.log(format!("  {} connects to {}", node.name, coordinator.connection.name()));
        let (inbox, incoming) = unbounded();
        let socket = Arc::new(Socket {
            node: node.connection.clone(),
            to_coordinator: Mutex::default(),
            to_node: Mutex::default(),
            node_inbox: Mutex::new(Some(inbox)),
            is_dead: AtomicBool::new(false),
        });
        *node.socket.lock() = Some(socket.clone());
        let address = format!("{}:{}", node.name, cluster.now_ms());
        let peer = NodePeer { name: node.name.clone(), key: node.key.lock().clone(), address };
        let served = ServedNode::new(process, handle, peer, socket.clone());
        coordinator.sessions.lock().push(Arc::new(served));
        let end = NodeEnd(self.0.clone(), socket);
        let send = move |message: Vec<u8>| {
            end.send(Some(message));
            true
        };
        Ok(node::Connection { incoming, send: Box::new(send) })
    }
}

/// A coordinator's end of a [`Socket`]. Like the real one, it ticks its session only for a message,
/// at its deadline, or when the node's keys have changed.
pub struct ServedNode {
    pub name: NodeName,
    pub socket: Arc<Socket>,
    pub is_woken: AtomicBool,
    pub is_closed: AtomicBool,
    process: Arc<Process>,
    /// The session, its deadline, and how many ticks in a row have returned a past deadline.
    session: Mutex<(Session, u64, u32)>,
}

impl ServedNode {
    fn new(
        process: Arc<Process>,
        handle: Coordinator,
        peer: NodePeer,
        socket: Arc<Socket>,
    ) -> Self {
        let (name, (is_woken, is_closed)) = (peer.name.clone(), Default::default());
        let session = Mutex::new((Session::new(handle, peer), 0, 0));
        Self { name, socket, is_woken, is_closed, process, session }
    }

    /// Ticks the session if that is due, and returns true if it did.
    pub fn run(&self, cluster: &Cluster) -> bool {
        let socket = &*self.socket;
        if !self.process.is_alive() && !self.is_closed.swap(true, Relaxed) {
            cluster.log(socket.fail(cluster));
        }
        let guard = self.session.try_lock().filter(|_| !self.is_closed.load(Relaxed));
        let Some(mut guard) = guard else { return false };
        let (session, deadline_ms, overdue_ticks) = &mut *guard;
        let (mut inputs, mut has_ended) = (Vec::new(), false);
        while let Some(message) = socket.receive(cluster, &socket.to_coordinator) {
            has_ended |= message.is_none();
            inputs.extend(message.map(Input::Message));
        }
        let is_woken = self.is_woken.swap(false, Relaxed) || !inputs.is_empty();
        if !is_woken && !has_ended && cluster.now_ms() < *deadline_ms {
            return false;
        }
        let output = session.tick(inputs);
        *deadline_ms = output.deadline.0;
        *overdue_ticks = if *deadline_ms <= cluster.now_ms() { *overdue_ticks + 1 } else { 0 };
        assert!(*overdue_ticks < MAX_OVERDUE_TICKS, "the session of {} is busy", self.name);
        if self.process.is_alive() {
            let messages = output.messages.into_iter().map(Some);
            for message in messages.chain(output.close.then_some(None)) {
                socket.send(cluster, &socket.to_node, message);
            }
            self.is_closed.store(output.close || has_ended, Relaxed);
        }
        true
    }
}
