//! Freezing, having freezes lifted, and seeing which are in force.

use crate::answer::{self, FreezeInfo, Frozen, KeyBacking, KeyInfo, Unfrozen};
use crate::client::Client;
use crate::error::ClientError;
use crate::order::{Order, SealedIntent};
use crate::times::{FREEZE, LIFT, READ};
use std::collections::BTreeSet;
use tally_domain::freeze::{LIFTS_MAX, UnfreezeSpec};
use tally_domain::{FreezeName, KeyName, NodeName};
use tally_proto::v1;
use tally_proto::v1::freeze_service_client::FreezeServiceClient;

impl Client {
    /// Freezes at the first node that answers, which tells the others.
    ///
    /// # Errors
    /// [`ClientError`]; after [`ClientError::Deadline`] or [`ClientError::Unreachable`] it may still be frozen.
    pub async fn freeze(&self, intent: &SealedIntent) -> Result<Frozen, ClientError> {
        let request = v1::FreezeRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::FreezeRequest| async move { FreezeServiceClient::new(c).freeze(r).await };
        self.call(FREEZE, request, send, answer::frozen).await
    }

    /// The keys that a new freeze does not stop yet, because the nodes that have not heard of it are enough to use
    /// them. These nodes are told until they have it.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn not_yet_stopped(&self, frozen: &Frozen) -> Result<Vec<KeyName>, ClientError> {
        if frozen.told.waiting.is_empty() {
            return Ok(Vec::new());
        }
        let keys = match frozen.freeze.scope.key() {
            Some(key) => vec![self.key(key).await?],
            None => self.keys().await?,
        };
        let free = |node: &NodeName| frozen.told.waiting.contains(node);
        let usable = |key: &KeyInfo| match &key.backing {
            KeyBacking::Threshold { threshold, participants, .. } => {
                participants.iter().filter(|node| free(node)).count() >= usize::from(threshold.t())
            }
            KeyBacking::Hsm { home, .. } | KeyBacking::Kek { home, .. } => free(home),
        };
        Ok(keys.into_iter().filter(usable).map(|key| key.name).collect())
    }

    /// Has freezes lifted by a majority of nodes, together with their duplicates.
    ///
    /// After a failover, two nodes may have carried out one request to freeze. Their freezes are duplicates: they have
    /// the same scope and id. If the intent leaves a duplicate in force, this call signs a second request that lifts it.
    ///
    /// # Errors
    /// [`ClientError`]. The freezes may be lifted all the same; call it again with the same intent.
    pub async fn unfreeze(&self, intent: &SealedIntent) -> Result<Unfrozen, ClientError> {
        let mut unfrozen = self.lift(intent).await?;
        // No honest node lifts anything for other content.
        let Ok(spec) = UnfreezeSpec::from_bytes(&intent.intent().content) else { return Ok(unfrozen) };
        for some in duplicates(&spec, self.freezes().await?).chunks(LIFTS_MAX) {
            let order = Order::unfreeze(&spec.scope, some.iter().cloned().collect())?.note(&intent.intent().note);
            let more = self.lift(&self.seal(order)?).await?;
            unfrozen.lifted.extend(more.lifted);
            unfrozen.told = more.told;
        }
        Ok(unfrozen)
    }

    async fn lift(&self, intent: &SealedIntent) -> Result<Unfrozen, ClientError> {
        let request = v1::UnfreezeRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::UnfreezeRequest| async move { FreezeServiceClient::new(c).unfreeze(r).await };
        self.call(LIFT, request, send, answer::unfrozen).await
    }

    /// The freezes in force at the first node that answers.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn freezes(&self) -> Result<Vec<FreezeInfo>, ClientError> {
        let send = |c, r: v1::ListFreezesRequest| async move { FreezeServiceClient::new(c).list_freezes(r).await };
        self.call(READ, v1::ListFreezesRequest {}, send, |r| answer::freezes(r.freezes)).await
    }
}

/// The duplicates of the freezes that `spec` names. They are matched by the id, which is part of the name that gets
/// lifted. Matching by the listed intent digest would let one lying node have another request's freeze lifted.
fn duplicates(spec: &UnfreezeSpec, in_force: Vec<FreezeInfo>) -> Vec<FreezeName> {
    let ids: BTreeSet<_> = spec.lifts.iter().map(|name| name.id).collect();
    let names = in_force.into_iter().filter(|freeze| freeze.scope == spec.scope).map(|freeze| freeze.name);
    names.filter(|name| ids.contains(&name.id) && !spec.lifts.contains(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_domain::{Digest, FreezeId, Scope, UnixMillis};

    #[test]
    fn a_duplicate_has_the_id_and_scope_of_a_lifted_freeze_and_another_node() {
        let name = |by, id| FreezeName { by: NodeName::parse(by).unwrap(), id: FreezeId([id; 16]) };
        let listed = |name, scope| FreezeInfo { name, scope, time: UnixMillis(1), intent_digest: Digest([1; 32]) };
        let spec = UnfreezeSpec { scope: Scope::All, lifts: [name("node-2", 1)].into() };
        let in_force = vec![
            listed(name("node-1", 1), Scope::All),
            listed(name("node-1", 2), Scope::All),
            listed(name("node-2", 1), Scope::All),
            listed(name("node-3", 1), Scope::Key(KeyName::parse("hot").unwrap())),
        ];
        assert_eq!(duplicates(&spec, in_force), [name("node-1", 1)]);
    }
}
