//! The program that a node starts.

fn main() {}
