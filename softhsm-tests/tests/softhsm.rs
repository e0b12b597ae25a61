//! The suite on SoftHSM.

tally_softhsm_tests::suite!(tally_softhsm_tests::SoftHsm);

tally_softhsm_tests::suite!(tally_softhsm_tests::SoftHsm, devices:
    luna_in_fips_mode_supports_all_node_keys
    cloudhsm_supports_all_node_keys
    hsms_without_check_values_pair_only_with_each_other
);
tally_softhsm_tests::suite!(tally_softhsm_tests::SoftHsm, backups: luna_in_fips_mode_backs_up_and_restores_a_kek);
