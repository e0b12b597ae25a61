//! Tests of the bank statements, through a database.
