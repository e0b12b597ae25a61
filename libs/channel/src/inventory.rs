//! Calls for the console's views of keys, cards and the node.
