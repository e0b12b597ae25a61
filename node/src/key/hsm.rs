//! Creates a key in this node's HSM: a signing key, a KEK or a token domain. The node admits the request, makes the key
//! on the token, records its name, and has a majority of nodes record the same name (`names` is their side).

use crate::disk::commit;
use crate::kek;
use crate::key::names;
use crate::log::history;
use crate::net::deadline;
use crate::node::hsm_keys::HsmHeld;
use crate::node::{Node, now};
use crate::request;
use crate::request::decisions;
use crate::vault;
use crate::wire;
use crate::wire::reply;
use futures_util::future::join_all;
use std::sync::Arc;
use tally_audit::event::Origin;
use tally_domain::Digest;
use tally_domain::boot::Statement;
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::ports::hsm::{HsmError, ObjectId};
use tally_domain::ports::store::Write;
use tally_domain::ports::store::tokens::VaultWrite;
use tally_domain::reason::Cause;
use tally_domain::{HsmKeyRecord, HsmScheme, KekNumber, Material, PublicKey, Reason, Refusal};
use tally_signer::admit::Opened;
use tally_signer::freeze::unless_frozen;
use tally_signer::hsm_key::{
    CreateHsmPermit, RequestedKey, activate_step, admit_create_hsm, complete_write, name_step,
};
use tally_signer::kek::{new_version, with_first_version};

/// How often the token is asked for one key. Making an RSA key may exceed the deadline of one operation. The node then
/// does not know whether the key was made; asking again finds it.
const TOKEN_TRIES_MAX: u32 = 5;

/// Creates a key for a client, or returns the one that the same intent has created already.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when the client wants the key at another node: this node then logs nothing.
pub async fn create(node: &Arc<Node>, opened: Opened, origin: Origin) -> Result<(HsmHeld, String), Refusal> {
    let intent = opened.intent();
    let _guard = node.inflight.take(&intent.tenant, intent.request_id).await;
    deadline::check()?;
    if request::stored_result(node, &opened)?.is_some() {
        let held = node.hsm_keys.get(&intent.key).ok_or(Reason::Tampered)?;
        return Ok((held, history::rule_of(node, &intent.tenant, intent.request_id)?));
    }
    let permit = admitted(node, &opened, origin.clone()).await?;
    let record = match node.hsm_keys.get(&intent.key) {
        Some(held) => (*held.record).clone(),
        None => named(node, &permit).await?,
    };
    let certificate = match certified(node, &opened, &record).await {
        Ok(certificate) => certificate,
        Err(refusal) if refusal.reason == Reason::KeyExists => {
            return Err(decisions::log_refusal(node, &opened, origin, refusal).await);
        }
        Err(refusal) => return Err(refusal),
    };
    let mut step = activate_step(&record, &certificate, &node.boot, now());
    step.writes.push(complete_write(&record, now()));
    commit(node, step).await?;
    tracing::info!(key = %record.name, algorithm = record.algorithm(), "key is active in the HSM");
    let held = node.hsm_keys.put(record, Some(certificate));
    let (node, told) = (node.clone(), held.clone());
    tokio::spawn(async move { names::spread_one(&node, &told).await });
    Ok((held, permit.rule().to_owned()))
}

/// Decides on the request at this node, and logs the decision. The name must be free, or that of this request's key.
async fn admitted(node: &Arc<Node>, opened: &Opened, origin: Origin) -> Result<CreateHsmPermit, Refusal> {
    let intent = opened.intent();
    let known = node.freezes.known();
    let own = |held: &HsmHeld| (&held.record.tenant, held.record.request_id) == (&intent.tenant, intent.request_id);
    let free = node.keys.get(&intent.key).is_none() && node.hsm_keys.get(&intent.key).is_none_or(|held| own(&held));
    let taken = (!free).then(|| Refusal::from(Reason::KeyExists));
    match admit_create_hsm(opened.clone(), taken, node.name(), &known, &node.bundle(), now()) {
        Ok(permit) => {
            let summary = permit.requested_key().to_string();
            decisions::log_permit(node, opened, origin, permit.rule(), &summary, Vec::new()).await?;
            Ok(permit)
        }
        Err(refusal) if refusal.reason == Reason::HomeNode => Err(refusal),
        Err(refusal) => Err(decisions::log_refusal(node, opened, origin, refusal).await),
    }
}

/// Makes the key on the token, and records its name at this node.
async fn named(node: &Arc<Node>, permit: &CreateHsmPermit) -> Result<HsmKeyRecord, Refusal> {
    match permit.requested_key() {
        RequestedKey::Signing(spec) => {
            let public_key = signing_key(node, permit.object(), spec.scheme).await?;
            let record = permit.record(Material::Signing(public_key), &node.boot)?;
            commit(node, name_step(permit.opened(), &record, &node.boot, now())).await?;
            node.hsm_keys.put(record.clone(), None);
            Ok(record)
        }
        RequestedKey::Kek { .. } => {
            let (id, made) = kek::on_token(node).await?;
            let record = permit.record(Material::Kek { id, check_value: made.check_value }, &node.boot)?;
            let version = new_version(KekNumber::FIRST, id, &made, now());
            let step = name_step(permit.opened(), &record, &node.boot, now());
            let transfer = made.transfer.clone();
            let step = with_first_version(step, permit.opened(), &version, transfer, &node.boot, now());
            commit(node, step).await?;
            node.keks.put(&record.name, version, made.transfer);
            node.hsm_keys.put(record.clone(), None);
            Ok(record)
        }
        RequestedKey::Tokens(checked) => {
            let record =
                permit.record(Material::Tokens { spec: Digest::of(&checked.spec().to_bytes()) }, &node.boot)?;
            let new = vault::first_keys(node, checked, &record.name, now()).await?;
            let mut step = name_step(permit.opened(), &record, &node.boot, now());
            step.writes.push(Write::Vault(VaultWrite::PutDomain(new)));
            commit(node, unless_frozen(step, &record.name)).await?;
            node.hsm_keys.put(record.clone(), None);
            Ok(record)
        }
    }
}

async fn signing_key(node: &Arc<Node>, id: ObjectId, scheme: HsmScheme) -> Result<PublicKey, Refusal> {
    let mut outcome = Err(HsmError::Busy);
    for _ in 0..TOKEN_TRIES_MAX {
        outcome = node.hsm.create_signing_key(id, scheme).await;
        if !matches!(outcome, Err(HsmError::Deadline { .. })) {
            break;
        }
    }
    outcome.map_err(|e| reply::of_hsm(&e))
}

/// Collects the signed statements of a majority of nodes, this one included, that the name is this key's.
async fn certified(node: &Arc<Node>, opened: &Opened, record: &HsmKeyRecord) -> Result<HsmKeyCertificate, Refusal> {
    let bundle = node.bundle();
    let roster = bundle.roster();
    let own = record.sign(node.boot.key(), node.boot.cert());
    let request = names::request(opened.envelope(), std::slice::from_ref(&own));
    let peers = node.peers.by_reachability();
    let answers = join_all(peers.iter().map(|peer| {
        let request = request.clone();
        node.peers.ask(peer, |mut p| async move { p.announce_key(request).await })
    }))
    .await;
    let mut statements: Vec<Statement> = vec![own];
    let mut refused = None;
    for (peer, answer) in peers.iter().zip(answers) {
        let answer = answer.and_then(|a| {
            let statement = wire::statement_in(a.statement.unwrap_or_default());
            let believed = HsmKeyRecord::open(&statement, roster).is_ok_and(|(by, r)| by == *peer && r == *record);
            if believed {
                Ok(statement)
            } else {
                Err(Refusal::new(Reason::ProtocolViolation).with("node", peer.as_str()))
            }
        });
        match answer {
            Ok(statement) => statements.push(statement),
            Err(refusal) if refusal.reason == Reason::KeyExists => refused = Some(refusal),
            Err(refusal) => {
                tracing::warn!(peer = %peer, reason = refusal.reason.as_str(), "the peer does not sign the key's name");
            }
        }
    }
    let needed = roster.majority();
    match (statements.len() >= needed, refused) {
        (true, _) => Ok(HsmKeyCertificate { statements }),
        (false, Some(taken)) => Err(taken),
        (false, None) => {
            Err(Refusal::new(Reason::Participants).because(Cause::TooFew { needed, available: statements.len() }))
        }
    }
}
