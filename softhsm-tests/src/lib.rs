//! The HSM adapter's test suite, run against each kind of PKCS#11 module ([`Kind`]):
//! - logins, identity keys and sealing keys: [`conformance`];
//! - signing keys that are stored whole in the HSM: [`resident`];
//! - KEKs ([`keks`]), keys of token domains ([`vaults`]), and key backups ([`backups`]);
//! - a primary HSM with a standby: [`pair`], [`pair_vaults`];
//! - the module's own algorithms ([`vectors`], [`mod@wycheproof`]) and enforcement of key attributes ([`attributes`]);
//! - each fault (error, hang, lost reply, wrong data) in each call: [`matrix`], [`signing_faults`], [`pair_faults`];
//! - an HSM that hangs, disappears or is re-initialised: [`outages`];
//! - keys and PINs that other processes change: [`others`];
//! - the number of searches for keys: [`lookups`];
//! - two vendors' modules in one process: [`both`];
//! - emulations of Thales Luna 7 and AWS CloudHSM, with SoftHSM only: [`devices`], and `tests/imitations`.
//!
//! To add a module, implement [`Kind`] and add a file in `tests/` with `tally_softhsm_tests::suite!(TheKind);`.
//!
//! Every test runs in its own process, because a module's configuration, login and memory are per process.
//! [`process::alone`] starts that process. The suite touches only the HSMs that it creates. In test names, a prefix
//! such as `s_4_2` refers to a requirement in docs/internals/requirements.md, and a foreign ciphertext is one that
//! another key encrypted.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::string_slice,
    reason = "tests fail loudly"
)]

pub mod attributes;
pub mod backups;
pub mod both;
pub mod conformance;
pub mod devices;
pub mod faults;
pub mod keks;
pub mod kind;
pub mod lookups;
pub mod matrix;
pub mod others;
pub mod outages;
pub mod pair;
pub mod pair_faults;
pub mod pair_vaults;
pub mod process;
pub mod resident;
pub mod signing_faults;
pub mod vaults;
pub mod vectors;
pub mod wycheproof;

pub use kind::{Kind, Kryoptic, SoftHsm};

/// Every test of the suite, for one kind of module. To be used once in a file of `tests/`, outside any module.
#[macro_export]
macro_rules! suite {
    ($kind:ty) => {
        $crate::suite!($kind, conformance:
            s_4_1_sealed_data_round_trips
            large_share_uses_a_data_key_and_the_old_format_still_decrypts
            s_4_2_modified_or_foreign_ciphertext_is_an_integrity_error
            sealing_keys_are_created_once_and_destroyed_permanently
            identity_key_is_created_once_and_its_signatures_verify
            hsm_capabilities_match_its_profile
            s_4_4_keys_are_single_purpose_and_not_extractable
            s_4_4_key_with_wrong_attributes_is_rejected
            s_4_5_a_wrong_pin_is_tried_once
            lost_login_is_renewed_transparently
            serial_number_selects_between_hsms_with_the_same_label
            invalid_module_or_settings_are_named_in_the_error
            s_4_5_spy_module_is_rejected_in_production
            expired_deadline_is_reported_as_not_started
            concurrent_encryption_works_while_keys_are_created_and_destroyed
            keys_persist_across_a_shutdown
        );
        $crate::suite!($kind, resident:
            every_scheme_signs_and_other_libraries_verify
            retried_creation_returns_the_same_key_and_rejects_another_scheme
            unsupported_scheme_is_reported_as_not_offered
            missing_signing_key_is_reported_as_not_found
            destroying_a_signing_key_removes_only_its_key_pair
            s_4_4_signing_keys_are_single_purpose_and_not_extractable
            s_4_4_signing_key_with_wrong_attributes_is_rejected
        );
        $crate::suite!($kind, keks:
            kek_wrap_unwrap_and_rewrap_round_trip
            data_keys_are_generated_in_the_hsm_and_returned_wrapped
            s_4_2_modified_blob_is_an_integrity_error_and_not_an_hsm_fault
            missing_or_destroyed_kek_is_reported_as_not_found
            keks_and_sealing_keys_are_not_interchangeable
            s_4_3_ivs_are_unique_across_keys_and_restarts
            s_4_4_keks_are_single_purpose_and_not_extractable
        );
        $crate::suite!($kind, vaults:
            fingerprints_depend_only_on_input_and_key
            rows_decrypt_only_with_their_own_key_and_aad
            destroyed_or_discarded_data_keys_are_removed_from_all_sessions
            s_4_4_token_domain_keys_are_single_purpose_and_not_extractable
        );
        $crate::suite!($kind, vectors: gcm_matches_the_mcgrew_viega_vectors);
        $crate::suite!($kind, wycheproof:
            gcm_matches_wycheproof_vectors
            aes_kw_matches_wycheproof_vectors
            hmac_matches_wycheproof_vectors
            cmac_matches_wycheproof_vectors
            ecdsa_p256_matches_wycheproof_vectors
            ecdsa_secp256k1_matches_wycheproof_vectors
            ed25519_matches_wycheproof_vectors
            rsa_pss_matches_wycheproof_vectors
        );
        $crate::suite!($kind, outages:
            hung_call_times_out_and_other_calls_are_served
            sessions_closed_under_concurrent_calls_are_reopened
            calls_fail_immediately_when_all_workers_hang
            breaker_opens_on_hsm_failure_and_closes_on_recovery
            s_4_5_pin_rejected_at_a_later_login_is_not_retried
            s_4_5_external_pin_change_affects_only_new_logins
            s_4_6_adapter_reconnects_after_an_hsm_outage
            reinitialised_hsm_is_rejected
            connection_faults_are_reported_and_a_retry_succeeds
        );
        $crate::suite!($kind, attributes:
            s_4_4_key_protection_attributes_cannot_be_weakened
            s_4_4_key_value_cannot_be_read
            s_4_4_key_usage_attributes_are_enforced
            s_4_4_allowed_mechanisms_are_enforced
            modified_or_truncated_blob_does_not_unwrap
        );
        $crate::suite!($kind, others:
            externally_deleted_keys_are_not_found_and_the_hsm_stays_usable
            externally_deleted_identity_key_makes_the_hsm_unusable
            s_4_5_externally_locked_pin_keeps_the_login_and_is_tried_once
            s_4_5_externally_changed_pin_is_tried_once_after_a_lost_login
            forked_child_is_rejected_and_its_parent_is_unaffected
        );
        $crate::suite!($kind, pair:
            replicated_kek_works_on_both_hsms
            s_4_4_replicated_keys_are_not_extractable
            key_check_value_matches_a_known_answer
            s_4_2_modified_transfer_is_an_integrity_error_and_not_an_hsm_fault
            unpaired_hsms_are_rejected_with_a_reason
            node_starts_without_its_standby_and_reports_it
            failover_under_load_loses_only_calls_that_had_started
            creation_and_signing_never_fail_over
            kek_destruction_succeeds_only_when_both_hsms_confirm
        );
        $crate::suite!($kind, pair_vaults:
            replicated_token_domain_keys_work_on_both_hsms
            s_4_4_replicated_token_domain_keys_are_not_extractable
            modified_domain_key_is_rejected_and_destruction_needs_both_hsms
        );
        $crate::suite!($kind, backups:
            secret_keys_are_restored_from_backups_on_both_hsms
            signing_key_is_restored_on_another_hsm_or_reported_as_not_exportable
            failed_creation_leaves_no_extractable_key
            imported_key_is_tested_stored_and_restored_like_a_generated_one
        );
        $crate::suite!($kind, pair_faults:
            every_transfer_fault_gives_a_typed_error_and_recovers
            interrupted_pairing_can_be_retried
        );
        $crate::suite!($kind, lookups: using_every_key_needs_a_constant_number_of_searches);
        $crate::suite!($kind, matrix: every_call_fault_gives_a_typed_error_and_recovers);
        $crate::suite!($kind, signing_faults: every_signing_key_fault_gives_a_typed_error_and_recovers);
    };
    ($kind:ty, $module:ident: $($name:ident)*) => {
        $(
            #[test]
            fn $name() {
                $crate::process::alone::<$kind>(stringify!($name), $crate::$module::$name::<$kind>);
            }
        )*
    };
}
