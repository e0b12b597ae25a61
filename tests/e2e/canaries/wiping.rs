//! Searches the whole memory of a running node for the secrets that a refresh must end.

use super::{memory, share};
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::secrets::Secrets;
use crate::harness::wait::wait_for;
use crate::presignatures::{permit_refresh, wait_pool_filled};
use k256::Scalar;
use k256::elliptic_curve::PrimeField as _;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

const DELTA: &str = "Δ";
const ECDSA_SHARE: &str = "the ECDSA share";
const ED25519_SHARE: &str = "the Ed25519 share";

/// Every run of 8 bytes of some secrets, in both byte orders, with the secret's name. A copy of 16 bytes has such a run
/// at an aligned address.
#[derive(Default)]
struct Wanted(BTreeMap<u64, &'static str>);

impl Wanted {
    fn add(&mut self, name: &'static str, secret: &[u8]) {
        for run in secret.windows(8) {
            let word = u64::from_ne_bytes(run.try_into().unwrap());
            self.0.extend([(word, name), (word.swap_bytes(), name)]);
        }
    }

    /// Recognises the engine's draws by their lengths and order (sections 8.1 and 8.4 of the specification). They appear
    /// only if each comes from the operating system, so this also shows that no generator has a seed for them.
    fn add_draws(&mut self, file: &Path) {
        let records = std::fs::read(file).unwrap();
        let threads = draws_by_thread(&records);
        let windows = |count| threads.values().flat_map(move |draws| draws.windows(count));
        let has_lengths = |draws: &[&[u8]], lengths: &[usize]| Vec::from_iter(draws.iter().map(|d| d.len())) == lengths;
        let pairing = [[32, 16].as_slice(), &[32; 257]].concat();
        for draws in windows(pairing.len()).filter(|draws| has_lengths(draws, &pairing)) {
            self.add("the base OTs' secret a", draws[0]);
            self.add(DELTA, draws[1]);
        }
        let presignatures = Vec::from_iter(windows(5).filter(|draws| has_lengths(draws, &[32, 32, 32, 80, 32])));
        assert!(presignatures.len() >= 2, "the nonces were not drawn from the operating system");
        for draws in presignatures {
            self.add("the randomness of k", draws[0]);
            self.add("the randomness of φ", draws[1]);
            self.add("Bob's choices", draws[3]);
            self.add("Alice's mask", draws[4]);
        }
    }

    /// Adds each value that the first node may have dealt in a refresh, whichever draw was its line's slope.
    fn add_dealings(&mut self, share: &[u8], records: &[u8]) {
        let scalar = |bytes: &[u8]| Scalar::from_repr(<[u8; 32]>::try_from(bytes).ok()?.into()).into_option();
        let [two, three] = [2_u32, 3].map(Scalar::from);
        let lagrange_coefficients = [two, three, three * two.invert().unwrap()];
        for slope in draws_by_thread(records).into_values().flatten().filter_map(scalar) {
            for at_zero in lagrange_coefficients.map(|weight| weight * scalar(share).unwrap()) {
                self.add("the value dealt to node 2", &(at_zero + slope * two).to_bytes());
                self.add("the value dealt to node 3", &(at_zero + slope * three).to_bytes());
            }
        }
    }

    fn find_in(&self, memory: &[u8]) -> BTreeSet<&'static str> {
        let pages = memory.chunks(4096).filter(|page| **page != [0; 4096]);
        let words = pages.flat_map(|page| page.as_chunks().0).map(|word| u64::from_ne_bytes(*word));
        words.filter(|word| *word != 0).filter_map(|word| self.0.get(&word).copied()).collect()
    }
}

fn draws_by_thread(mut records: &[u8]) -> BTreeMap<&[u8], Vec<&[u8]>> {
    let mut threads = BTreeMap::<_, Vec<_>>::new();
    while let Some((header, after)) = records.split_first_chunk::<8>()
        && let length = u32::from_ne_bytes(*header.last_chunk().unwrap())
        && let Some((draw, after)) = after.split_at_checked(length as usize)
    {
        threads.entry(&header[..4]).or_default().push(draw);
        records = after;
    }
    threads
}

/// Starts the first node, and returns the file in which its random numbers are recorded.
async fn launch_with_recorded_draws(cluster: &mut Cluster) -> PathBuf {
    let [source, library, draws] = ["draws.c", "draws.so", "draws"].map(|name| cluster.dir.path().join(name));
    std::fs::write(&source, include_str!("draws.c")).unwrap();
    let compiled = Command::new("cc").args(["-shared", "-fPIC", "-Wl,-z,now", "-o"]).args([&library, &source]).status();
    assert!(compiled.unwrap().success());
    cluster.launch(0, &[("LD_PRELOAD", library.to_str().unwrap()), ("TALLY_DRAWS", draws.to_str().unwrap())]);
    cluster.wait_serving(0).await;
    draws
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_1_a_refresh_leaves_no_old_share_pairing_or_randomness_in_a_nodes_memory() {
    let mut cluster = Cluster::prepare(3);
    permit_refresh(&cluster);
    cluster.enable_presignatures();
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    create_hot(&cluster.at(0)).await;
    create_fast(&cluster.at(0)).await;
    cluster.stop(0);
    let mut wanted = Wanted::default();
    let (_, stored) = share(&cluster, 0, "hot", &mut Secrets::default()).await;
    let ecdsa_share = *stored.last_chunk::<32>().unwrap();
    wanted.add(ECDSA_SHARE, &ecdsa_share);
    let (record, stored) = share(&cluster, 0, "fast", &mut Secrets::default()).await;
    // FROST stores a share just before its public share.
    let end = stored.windows(32).rposition(|bytes| bytes == record.public_shares[0]).unwrap();
    wanted.add(ED25519_SHARE, &stored[end - 32..end]);

    // Each key signs once in a session, and once directly with a presignature.
    let draws = launch_with_recorded_draws(&mut cluster).await;
    for nonce in 0..2 {
        for (name, request) in [("hot", pay(nonce, 1)), ("fast", message_params("before the refresh"))] {
            sign(&cluster.at(0), request).await.unwrap();
            wait_pool_filled(&cluster, name).await;
        }
    }
    wanted.add_draws(&draws);
    let Some(before) = memory(cluster.pid(0)) else {
        // Only root can read the memory of a process that is not dumpable.
        return assert!(!rustix::process::geteuid().is_root());
    };
    let in_use = wanted.find_in(&before);
    assert!(in_use.is_superset(&[DELTA, ECDSA_SHARE, ED25519_SHARE].into()), "the search finds only {in_use:?}");

    // A frozen key makes no presignatures, which would replace the pairing anyway.
    cluster.run_text(0, "tally freeze --key hot");
    cluster.run_text(0, "tally key refresh fast");
    cluster.run_text(0, "tally key refresh hot");
    wanted.add_dealings(&ecdsa_share, &std::fs::read(&draws).unwrap());
    let search = async || Some(wanted.find_in(&memory(cluster.pid(0))?)).filter(|found| !found.contains(DELTA));
    assert_eq!(wait_for("the old pairings leave the memory", search).await, BTreeSet::new());
}
