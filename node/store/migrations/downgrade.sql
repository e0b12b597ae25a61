-- Undoes the migrations since the previous release, newest first. src/downgrade.rs names that release and its schema.

DROP TABLE kept_key;
DROP TABLE bundle_round;
