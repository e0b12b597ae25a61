//! `tally-helper`, which does for a node everything that neither decides nor signs.
