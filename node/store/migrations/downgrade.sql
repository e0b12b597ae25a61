-- Undoes the migrations since the previous release, newest first. src/downgrade.rs names that release and its schema.

-- 0.4.0 does not compare these intents with the expiry mark, so their tombstones must stay. The actions are `sign`,
-- `search_token` and `show_token`.
DELETE FROM tombstone_expiry WHERE kind IN (SELECT id FROM tombstone_kind WHERE action IN (1, 44, 45));
