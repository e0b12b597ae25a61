//! Every job of a node, through `hsmd`, on imitations of devices and of their single habits: `p11fault` in front of
//! SoftHSM. Each imitation has its own process, so that one test can use several makes.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "tests fail loudly")]

mod devices;
mod doctor;
mod habits;
mod imitation;
mod jobs;
mod keys;
mod profiles;
mod random;
mod restore;
mod settings;
