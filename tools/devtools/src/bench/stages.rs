//! The time spent in each stage of signing, as measured by the nodes.

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tally_cli_support::output::field;
use tally_client::Client;

/// Stages in the order in which a signature goes through them; other stages come last.
const ORDER: [&str; 10] =
    ["admit", "direct", "propose", "hello", "offline", "vote", "quorum", "combine", "exchange", "record"];

/// The name under which nodes report the stages of signing sessions.
const SIGN: &str = "sign";

/// The execution count and total duration of each stage, summed over all nodes. The map's key is the stage's position
/// in `ORDER`, and its name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stages(BTreeMap<(usize, String), (u64, Duration)>);

impl Stages {
    /// Reads the nodes' current counters. Skips nodes that are unreachable or do not report them.
    pub async fn fetch(client: &Client) -> Self {
        let mut all = Self::default();
        let count = client.endpoints().count();
        for node_client in (0..count).filter_map(|i| client.only(i)) {
            let Ok(node) = node_client.once().node().await else { continue };
            for stage in node.work.stages.into_iter().filter(|stage| stage.session == SIGN) {
                all.add(stage.stage, stage.count, stage.time);
            }
        }
        all
    }

    fn add(&mut self, stage: String, count: u64, time: Duration) {
        let position = ORDER.iter().position(|name| *name == stage).unwrap_or(ORDER.len());
        let total = self.0.entry((position, stage)).or_default();
        *total = (total.0.saturating_add(count), total.1.saturating_add(time));
    }

    /// Returns the increase since `before`.
    #[must_use]
    pub fn since(mut self, before: &Self) -> Self {
        for (stage, (count, time)) in &mut self.0 {
            if let Some((earlier_count, earlier_time)) = before.0.get(stage) {
                *count = count.saturating_sub(*earlier_count);
                *time = time.saturating_sub(*earlier_time);
            }
        }
        self.0.retain(|_, (count, _)| *count > 0);
        self
    }

    fn means(&self) -> impl Iterator<Item = (&str, u64, f64)> {
        let mean = |count: u64, time: Duration| time.as_secs_f64() * 1_000.0 / count.max(1) as f64;
        self.0.iter().map(move |((_, stage), (count, time))| (stage.as_str(), *count, mean(*count, *time)))
    }

    /// Formats one line per stage.
    pub fn lines(&self) -> Vec<String> {
        let line = |(stage, count, mean): (&str, u64, f64)| {
            field(&format!("stage {stage}"), format!("{mean:.2} ms on average, {count} times at all nodes"))
        };
        self.means().map(line).collect()
    }

    pub fn to_json(&self) -> Value {
        self.means().map(|(stage, count, mean)| json!({ "stage": stage, "count": count, "mean_ms": mean })).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stages_are_listed_in_order_with_deltas_since_the_earlier_sample() {
        let ms = Duration::from_millis;
        let mut before = Stages::default();
        let mut after = Stages::default();
        before.add("vote".into(), 2, ms(10));
        before.add("record".into(), 1, ms(1));
        // Two nodes.
        after.add("vote".into(), 4, ms(20));
        after.add("vote".into(), 2, ms(10));
        after.add("record".into(), 1, ms(1));
        after.add("another".into(), 1, ms(3));
        after.add("hello".into(), 2, ms(1));
        let since = after.since(&before);
        let means: Vec<_> = since.means().collect();
        assert_eq!(means, [("hello", 2, 0.5), ("vote", 4, 5.0), ("another", 1, 3.0)]);
        assert_eq!(since.to_json()[1], json!({ "stage": "vote", "count": 4, "mean_ms": 5.0 }));
        assert_eq!(since.lines().len(), 3);
    }
}
