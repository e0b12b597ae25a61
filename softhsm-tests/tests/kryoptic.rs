//! The suite on Kryoptic.

tally_softhsm_tests::suite!(tally_softhsm_tests::Kryoptic);
