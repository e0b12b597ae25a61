//! Demo step: freezing a key.

use super::sign;
use super::tour::{StepReport, Tour};
use anyhow::{Context as _, bail, ensure};
use tally_client::{ClientError, RequestParams};
use tally_domain::{Reason, Scope};

/// Freezes a key at one node and checks that another refuses to sign. Then unfreezes it by majority and signs again.
pub async fn run(tour: &Tour) -> StepReport {
    let client = tour.client()?;
    let hot = tour.hot_key()?;
    let scope = Scope::Key(hot.name.clone());
    let second_node = client.pinned(1).context("there is no second node")?;
    let frozen = second_node.freeze(&client.sign_intent(RequestParams::freeze(&scope)?.note("demo"))?).await?;
    let frozen_by = &frozen.freeze.name.by;
    ensure!(frozen.told.waiting.is_empty(), "{:?} have not acknowledged the freeze", frozen.told.waiting);

    let params = RequestParams::sign_evm(hot.name.clone(), "eip155:1", sign::usdc_transfer(9, 10)?);
    let intent = client.sign_intent(params)?;
    let refused = match client.sign(&intent).await {
        Err(ClientError::Refused(refused)) => refused,
        Err(other) => return Err(other).context("expected FROZEN"),
        Ok(_) => bail!("a frozen key signed"),
    };
    ensure!(
        refused.reason == Reason::Frozen,
        "expected FROZEN, but the request was refused with {}",
        refused.reason.as_str()
    );
    ensure!(client.key(&hot.name).await?.state == "frozen", "the key is not shown as frozen");
    let mut lines = vec![format!(
        "{scope} is frozen by {frozen_by}, {} other nodes acknowledge it; node-1 responds DENIED {}",
        frozen.told.acknowledged.len(),
        refused.reason.as_str()
    )];
    // Other keys are not affected.
    sign::message(tour).await?;

    let freezes_to_lift = client.with_duplicates(&frozen.freeze).await?;
    let lifted =
        client.unfreeze(&client.sign_intent(RequestParams::unfreeze(&scope, freezes_to_lift)?.note("demo"))?).await?;
    ensure!(lifted.signers >= 2, "only {} nodes voted to lift the freeze", lifted.signers);
    lines.push(format!("lifted by the votes of {} nodes", lifted.signers));
    let signed = client.sign(&intent).await?;
    lines.extend(sign::verify_permitted(tour, "the same request", &intent, &signed)?);
    Ok(lines)
}
