//! Names the holders of a key at which old shares may survive a change of shares or a destruction.

use serde_json::json;
use std::collections::BTreeSet;
use tally_cli_support::output::{CommandOutput, field};
use tally_client::{Client, ClientError, ExactBacking, NodeStatus};
use tally_domain::{Epoch, HsmLevel, KeyName, NodeName};

/// The holders that are not known to erase their shares.
#[derive(Default, serde::Serialize)]
pub struct Erasure {
    cannot_erase: BTreeSet<NodeName>,
    unknown: BTreeSet<NodeName>,
    /// Other nodes at the level `shares`. A key's record does not name the holders of earlier epochs.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    possible_former_holders: BTreeSet<NodeName>,
}

impl Erasure {
    pub fn at<'a>(holders: impl IntoIterator<Item = &'a NodeName>, status: &NodeStatus) -> Self {
        let mut erasure = Self::default();
        for holder in holders {
            let list = match status.hsm_levels.get(holder) {
                Some(HsmLevel::Full) => continue,
                Some(HsmLevel::Shares) => &mut erasure.cannot_erase,
                None => &mut erasure.unknown,
            };
            list.insert(holder.clone());
        }
        erasure
    }

    pub async fn of_key(client: &Client, key: &KeyName) -> Result<Self, ClientError> {
        let status = client.node_status().await?;
        Ok(match client.exact_key(key).await.map(|details| details.key.backing) {
            Ok(ExactBacking::Threshold { participants, epoch: Epoch(1), .. }) => Self::at(&participants, &status),
            Ok(ExactBacking::Threshold { participants, .. }) => {
                let others = Self::at(status.hsm_levels.keys().filter(|node| !participants.contains(node)), &status);
                Self { possible_former_holders: others.cannot_erase, ..Self::at(&participants, &status) }
            }
            Ok(_) => Self::default(),
            // The destruction may still succeed, and any node may be a holder.
            Err(_) => Self::at(status.info.peers.iter().map(|peer| &peer.node).chain([&status.info.node]), &status),
        })
    }

    pub fn add_to(&self, output: CommandOutput) -> CommandOutput {
        let unable = self.cannot_erase.iter().map(|node| format!("{node} {}", HsmLevel::CANNOT_ERASE));
        let unknown = self.unknown.iter().map(|node| format!("{node} may keep old shares: its HSM level is unknown"));
        let former = self.possible_former_holders.iter();
        let former = former.map(|node| format!("{node} may be a former holder, and {}", HsmLevel::CANNOT_ERASE));
        let lines: Vec<_> = unable.chain(unknown).chain(former).map(|line| field("warning", line)).collect();
        if lines.is_empty() {
            return output.with_members(json!({ "erasure": self }));
        }
        output.with_part("erasure", CommandOutput::success(lines.join("\n"), json!(self)))
    }
}
