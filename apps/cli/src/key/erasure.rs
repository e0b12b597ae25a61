//! Names the holders of a key at which old shares may survive a change of shares or a destruction.

use serde_json::json;
use std::collections::BTreeSet;
use tally_cli_support::output::{CommandOutput, field};
use tally_client::{Client, ClientError, ExactBacking, NodeStatus};
use tally_domain::{HsmLevel, KeyName, NodeName};

/// The holders that are not known to erase their shares.
#[derive(Default, serde::Serialize)]
pub struct Erasure {
    cannot_erase: BTreeSet<NodeName>,
    unknown: BTreeSet<NodeName>,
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
            Ok(ExactBacking::Threshold { participants, .. }) => Self::at(&participants, &status),
            Ok(_) => Self::default(),
            // The destruction may still succeed, and any node may be a holder.
            Err(_) => Self::at(status.info.peers.iter().map(|peer| &peer.node).chain([&status.info.node]), &status),
        })
    }

    pub fn add_to(&self, output: CommandOutput) -> CommandOutput {
        let unable = self.cannot_erase.iter().map(|node| format!("{node} {}", HsmLevel::CANNOT_ERASE));
        let unknown = self.unknown.iter().map(|node| format!("{node} may keep old shares: its HSM level is unknown"));
        let lines: Vec<_> = unable.chain(unknown).map(|line| field("warning", line)).collect();
        if lines.is_empty() {
            return output.with_members(json!({ "erasure": self }));
        }
        output.with_part("erasure", CommandOutput::success(lines.join("\n"), json!(self)))
    }
}
