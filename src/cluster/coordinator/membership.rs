//! Creates a cluster's CA, lets devices join, and decides which connected nodes are members.

use std::sync::Arc;
use std::time::Duration;

use super::commit::commit;
use super::error::{ClusterError, NotServing};
use super::handle::Coordinator;
use crate::cluster::Platform;
use crate::cluster::pki::{self, PkiError};
use crate::cluster::store::{ClusterStore, ClusterStoreError};
use crate::domain::cluster::coordination::{Meta, SCHEMA_VERSION};
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::membership::{
    Authority, ClusterSettings, Der, Enrollment, EnrollmentVersion, JoinRequest, JoinResponse,
    JoinToken, Joined, Member, NodePeer, Refusal, RefusalReason, token_id,
};
use crate::domain::cluster::transaction::{Entry, Transaction};
use crate::domain::coordinator::admission::Proposal;
use crate::domain::coordinator::admission::join::{self, Applicant, NewMember};
use crate::domain::coordinator::admission::tokens::{self, TokenOptions};
use crate::domain::coordinator::trust::Trust;
use crate::domain::ids::NodeName;
use crate::domain::protocol::Rejection;
use crate::limits;

const LOST_DATA: NotServing = NotServing::Behind("the store has lost data");

/// Why `bargee cluster init` failed.
#[derive(Debug, thiserror::Error)]
pub enum InitError {
    /// The cluster store already has a CA.
    #[error("the cluster is already initialized")]
    AlreadyInitialized,
    /// A call to the cluster store failed.
    #[error(transparent)]
    Store(#[from] ClusterStoreError),
    /// The CA could not be created.
    #[error(transparent)]
    Pki(#[from] PkiError),
}

/// Creates a CA and stores it with `settings`. The store's other contents are kept. `identifier`
/// becomes the [`Authority::identifier`].
pub fn initialize(
    store: &dyn ClusterStore,
    platform: &dyn Platform,
    settings: ClusterSettings,
    identifier: String,
) -> Result<(), InitError> {
    let (id, current) = (platform.token(), pki::create_ca()?);
    let authority = Authority { id, identifier, revision: 1, current, next: None };
    let writes =
        vec![Entry::json(&Key::Authority, &authority), Entry::json(&Key::Settings, &settings)];
    let meta = Meta { schema: SCHEMA_VERSION, cluster: platform.token() };
    let (expected, meta) = (vec![Entry::absent(&Key::Meta)], Entry::json(&Key::Meta, &meta));
    store.commit(&Transaction { expected, writes: vec![meta] })?;
    let expected = vec![Entry::absent(&Key::Authority)];
    let is_created = store.commit(&Transaction { expected, writes })?;
    is_created.then_some(()).ok_or(InitError::AlreadyInitialized)
}

/// Whether a node with a valid certificate is a member of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Admission {
    /// The store lists the node with its key.
    Accepted {
        /// The member record, on which the node's lease and reports must be conditional.
        fence: Entry,
    },
    /// The node receives nothing until an operator approves it.
    Pending,
    /// The node's key is revoked, or its name belongs to another key.
    Refused(Refusal),
}

impl Coordinator {
    /// Returns the cluster's CAs from memory, also while the store is unreachable. Returns `None`
    /// before `bargee cluster init`.
    pub fn authority(&self) -> Option<Arc<Authority>> {
        self.shared.lock().trust.authority().cloned()
    }

    /// Decides from the store, not from the view, whether `peer` is a member. A node that the store
    /// does not list is recorded as waiting for approval.
    pub fn admit(&self, peer: &NodePeer) -> Result<Admission, ClusterError> {
        let key = peer.key.fingerprint();
        if self.trust().is_revoked(&key) {
            return Ok(Admission::Refused(join::revoked()));
        }
        let _in_flight = self.begin_request()?;
        let (shared, member_key) = (&*self.shared, Key::Member(peer.name.clone()));
        for _ in 0..limits::CLUSTER_COMMIT_ATTEMPTS {
            let fence = shared.get(&member_key)?;
            let revocation = shared.get(&Key::Revoked(key.clone()))?;
            if revocation.value.is_some() {
                return Ok(Admission::Refused(join::revoked()));
            }
            if let Some(value) = &fence.value {
                let member: Option<Member> = serde_json::from_slice(value).ok();
                return Ok(match member.filter(|member| member.key == key) {
                    Some(member) if member.approved => Admission::Accepted { fence },
                    Some(_) => Admission::Pending,
                    None => Admission::Refused(join::name_taken(&peer.name)),
                });
            }
            let (authority, listed) =
                self.read(|view| (view.entry(&Key::Authority), view.member_with_key(&key)))?;
            // A certificate from before a restore must not give a key a second name, which would
            // outlast the removal of the first.
            if let Some((name, _)) = listed.filter(|(name, _)| *name != peer.name) {
                return Ok(Admission::Refused(join::joined_as(&name)));
            }
            // The store must have the CA that the node's certificate was checked against.
            if authority.value.is_some() != self.authority().is_some() {
                return Err(LOST_DATA.into());
            }
            let member = Member { key: key.clone(), approved: false, token: None };
            let writes = vec![Entry::json(&member_key, &member)];
            let expected = vec![fence, revocation, authority];
            if shared.store.commit(&Transaction { expected, writes })? {
                log::info!(
                    "cluster: node {} is not listed, and is waiting for approval",
                    peer.name
                );
                return Ok(Admission::Pending);
            }
        }
        Err(shared.distrust_view().into())
    }

    /// Lets the device that has the private key of `public_key` join with a token. Repeating a join
    /// changes nothing.
    pub fn join(&self, request: &JoinRequest, public_key: &Der) -> JoinResponse {
        let key = public_key.fingerprint();
        let applicant = Applicant { name: &request.name, key: &key, secret: Some(&request.secret) };
        let now_ms = self.shared.platform.now().wall_ms;
        // A bad token is refused from memory, so that it delays no other request.
        let planned = self.read(|view| join::plan(view, applicant, now_ms)).map_err(unavailable)?;
        if let Err(refusal) = planned {
            let is_final = match refusal.reason {
                RefusalReason::UnknownToken => !self.is_token_stored(&request.secret)?,
                RefusalReason::NameTaken | RefusalReason::NameReserved => false,
                _ => true,
            };
            if is_final {
                return Err(refusal);
            }
        }
        self.commit_join(applicant, public_key)
    }

    /// Lets the coordinator's own device join without a token, or approves it if it is pending.
    pub fn join_local(&self, name: &NodeName, public_key: &Der) -> JoinResponse {
        let key = public_key.fingerprint();
        self.commit_join(Applicant { name, key: &key, secret: None }, public_key)
    }

    /// Returns a new enrollment if the one that the node has lacks the current CAs or addresses.
    pub fn enrollment_for(&self, peer: &NodePeer, has: &EnrollmentVersion) -> Option<Enrollment> {
        let trust = self.trust();
        let current = EnrollmentVersion::of(trust.authority()?, trust.addresses());
        if *has == current || has.authority > current.authority {
            return None;
        }
        enroll(&trust, &peer.name, &peer.key).ok()
    }

    /// Records which CAs a node has stored, so that a rotation knows when it can end.
    pub fn record_enrollment(
        &self,
        peer: &NodePeer,
        has: &EnrollmentVersion,
    ) -> Result<(), ClusterError> {
        let key = Key::Enrolled(peer.name.clone());
        if self.read(|view| view.get::<u64>(&key))?.unwrap_or(0) == has.authority {
            return Ok(());
        }
        let fence = self.shared.get(&Key::Member(peer.name.clone()))?;
        let member = fence.value.as_ref().and_then(|value| serde_json::from_slice(value).ok());
        if member.is_some_and(|member: Member| member.key == peer.key.fingerprint()) {
            let writes = vec![Entry::json(&key, &has.authority)];
            self.shared.commit(&Transaction { expected: vec![fence], writes })?;
        }
        Ok(())
    }

    /// Creates a join token. The store keeps only the hash of its secret.
    pub fn create_join_token(&self, options: &TokenOptions) -> Result<JoinToken, ClusterError> {
        let _in_flight = self.begin_request()?;
        let mut created = None;
        commit(&self.shared, &mut |view, inputs| {
            let (proposal, token) = tokens::create(view, options, inputs)?;
            created = Some(token);
            Ok(proposal)
        })?;
        created.ok_or(NotServing::Starting.into())
    }

    fn trust(&self) -> Arc<Trust> {
        Arc::clone(&self.shared.lock().trust)
    }

    /// Returns true if the store has a token that the view lacks, because another coordinator has
    /// just created it. Only a secret that looks like one of this cluster's costs a call.
    fn is_token_stored(&self, secret: &str) -> Result<bool, Refusal> {
        let prefix = self.authority().map(|authority| tokens::secret_prefix(&authority));
        if !prefix.is_some_and(|prefix| secret.starts_with(&prefix)) {
            return Ok(false);
        }
        let stored = self.shared.get(&Key::JoinToken(token_id(secret))).map_err(unavailable)?;
        Ok(stored.value.is_some())
    }

    fn commit_join(&self, applicant: Applicant, public_key: &Der) -> JoinResponse {
        let _in_flight = self.begin_request().map_err(unavailable)?;
        let wait = Duration::from_millis(limits::CLUSTER_REQUEST_WAIT_MS);
        let turn = self.shared.joining.try_lock_for(wait);
        let turn = turn.ok_or_else(|| unavailable("too many devices are joining"))?;
        let trust = self.trust();
        // Issuing a certificate first rejects a key that cannot have one before anything changes.
        enroll(&trust, applicant.name, public_key)?;
        let mut outcome = Err(unavailable(LOST_DATA));
        let committed = commit(&self.shared, &mut |view, inputs| {
            // A restored store may have tokens that were used up, and lack revocations.
            if trust.has_lost(view) {
                return Err(Rejection::Busy(LOST_DATA.to_string()));
            }
            let (proposal, member) = match join::plan(view, applicant, inputs.now_ms) {
                Ok((proposal, member)) => (proposal, Ok(member)),
                Err(refusal) => (Proposal::default(), Err(refusal)),
            };
            outcome = member;
            Ok(proposal)
        });
        drop(turn);
        committed.map_err(unavailable)?;
        let NewMember { name, approved, was_member } = outcome?;
        if !was_member {
            log::info!("cluster: node {name} has joined with key {}", applicant.key);
        }
        Ok(Joined { enrollment: enroll(&self.trust(), &name, public_key)?, approved, was_member })
    }
}

/// Issues a certificate for `name`, and adds everything else that the node needs to connect.
fn enroll(trust: &Trust, name: &NodeName, public_key: &Der) -> Result<Enrollment, Refusal> {
    let authority = trust.authority();
    let authority =
        authority.ok_or_else(|| unavailable("`bargee cluster init` has not been run"))?;
    let certificate = pki::issue_node(authority.newest(), name, public_key)
        .map_err(|error| Refusal { reason: RefusalReason::Protocol, message: error.to_string() })?;
    Ok(Enrollment {
        name: name.clone(),
        certificate,
        authorities: authority.trusted().map(|ca| ca.certificate.clone()).collect(),
        addresses: trust.addresses().to_vec(),
        identifier: authority.identifier.clone(),
        version: EnrollmentVersion::of(authority, trust.addresses()),
    })
}

fn unavailable(cause: impl std::fmt::Display) -> Refusal {
    let message = format!("the coordinator cannot accept nodes at the moment: {cause}");
    Refusal { reason: RefusalReason::Unavailable, message }
}
