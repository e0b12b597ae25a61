//! JSON-RPC calls to EVM nodes and Bitcoin Core.
