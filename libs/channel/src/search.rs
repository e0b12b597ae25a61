//! Calls for the search index.
