-- A token's row names the page of the backup that has it. Tokens are random, so each tree that is ordered by them costs
-- a new card a page of the write-ahead log; `backup_row` was a fourth such tree. It keeps buckets and imports.
ALTER TABLE token ADD COLUMN backup_page INTEGER;
UPDATE token SET backup_page = r.page FROM backup_row r WHERE r.kind = 1 AND r.domain = token.domain AND r.name = token.token;
DELETE FROM backup_row WHERE kind = 1;
CREATE INDEX token_by_backup_page ON token (domain, backup_page) WHERE backup_page IS NOT NULL;
