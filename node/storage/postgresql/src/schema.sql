-- The tables and functions of a store's metadata and uploads, as one transaction. Every statement may run again.
-- The registry replaces @schema@ by the name in `cacheDriver.schema`.
--
-- Functions are called in one round trip, and the server keeps their plans for each connection, also
-- behind pgbouncer. Processes of an older release call them too: one that does something else gets
-- another name.

-- Only one process at a time may create them.
SELECT pg_advisory_xact_lock(2053731378, hashtext('@schema@'));

DO $$
BEGIN
  -- CREATE SCHEMA IF NOT EXISTS would need a right that is not needed if there is one.
  IF to_regnamespace('@schema@') IS NULL THEN
    CREATE SCHEMA @schema@;
  END IF;
END
$$;

-- The version of these tables, and the oldest release that can use them, by its own version.
CREATE TABLE IF NOT EXISTS @schema@.tables_version (
  only_row boolean PRIMARY KEY DEFAULT true CHECK (only_row),
  version integer NOT NULL,
  oldest_reader integer NOT NULL
);

CREATE TABLE IF NOT EXISTS @schema@.metadata (
  key bytea PRIMARY KEY,
  version bigint NOT NULL,
  value bytea NOT NULL
);

-- The outcomes of the last changes, so that a change whose response was lost can be retried.
CREATE TABLE IF NOT EXISTS @schema@.outcomes (
  attempt uuid PRIMARY KEY,
  was_committed boolean NOT NULL,
  at timestamptz NOT NULL DEFAULT now()
);

-- Uploads in progress. `session` says how far one is. `attempt` is the last change of the row, so that
-- one whose response was lost can be retried.
CREATE TABLE IF NOT EXISTS @schema@.uploads (
  id uuid PRIMARY KEY,
  revision bigint NOT NULL,
  session bytea NOT NULL,
  attempt uuid NOT NULL,
  saved timestamptz NOT NULL DEFAULT now()
);

-- Fails on a standby, and on a server that was the primary before another one was promoted. Each
-- promotion begins a timeline. Some managed services have none: then `timeline` is 0.
CREATE OR REPLACE FUNCTION @schema@.expect_primary(timeline integer) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
  IF pg_is_in_recovery() THEN
    RAISE EXCEPTION 'this server is a standby' USING ERRCODE = 'read_only_sql_transaction';
  END IF;
  IF timeline > 0 AND timeline <> ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::integer THEN
    RAISE EXCEPTION 'another server was promoted' USING ERRCODE = 'read_only_sql_transaction';
  END IF;
END
$$;

-- The rows of these keys, in no order.
CREATE OR REPLACE FUNCTION @schema@.read_rows(timeline integer, keys bytea[])
RETURNS TABLE (key bytea, version bigint, value bytea)
LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
  PERFORM @schema@.expect_primary(timeline);
  RETURN QUERY SELECT m.key, m.version, m.value FROM @schema@.metadata m WHERE m.key = ANY (keys);
END
$$;

-- The first rows from one key up to another one, in order. The settings make the server read no
-- others, also while its statistics are old.
CREATE OR REPLACE FUNCTION @schema@.list_rows(timeline integer, first bytea, before bytea, most bigint)
RETURNS TABLE (key bytea, version bigint, value bytea)
LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off AS $$
BEGIN
  PERFORM @schema@.expect_primary(timeline);
  RETURN QUERY SELECT m.key, m.version, m.value FROM @schema@.metadata m
    WHERE m.key >= first AND m.key < before ORDER BY m.key LIMIT most;
END
$$;

-- The keys of the same rows.
CREATE OR REPLACE FUNCTION @schema@.list_keys(timeline integer, first bytea, before bytea, most bigint)
RETURNS TABLE (key bytea)
LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off AS $$
BEGIN
  PERFORM @schema@.expect_primary(timeline);
  RETURN QUERY SELECT m.key FROM @schema@.metadata m
    WHERE m.key >= first AND m.key < before ORDER BY m.key LIMIT most;
END
$$;

-- Changes rows if all conditions hold, and returns whether they did. The arrays have an element for
-- each row, in the order of their keys. `expected` is the row's version, -1 if it must not exist, -2
-- if it must exist in any version, or NULL. `contents` is the new value, or NULL if the row goes.
--
-- Each row that a condition is about stays locked until the commit, also an absent one. So changes
-- have the same results as if they were made one after another.
CREATE OR REPLACE FUNCTION @schema@.change_rows(
  timeline integer, this_attempt uuid, keys bytea[], expected bigint[], contents bytea[], new_version bigint
) RETURNS boolean
LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
  known boolean;
  found_keys bytea[];
  found_versions bigint[];
  absent bytea[];
  wanted bigint;
  written bigint;
BEGIN
  PERFORM @schema@.expect_primary(timeline);
  -- An acknowledged change must be on disk, here and on synchronous standbys.
  IF current_setting('synchronous_commit') NOT IN ('on', 'remote_apply') THEN
    PERFORM set_config('synchronous_commit', 'on', true);
  END IF;

  -- This waits for an earlier attempt that is still in progress.
  INSERT INTO @schema@.outcomes (attempt, was_committed) VALUES (this_attempt, true) ON CONFLICT DO NOTHING;
  IF NOT FOUND THEN
    -- Standbys may lack the earlier attempt. The commit of this write waits until they have both.
    UPDATE @schema@.outcomes SET at = now() WHERE attempt = this_attempt RETURNING was_committed INTO known;
    RETURN known;
  END IF;

  -- All changes lock rows in the order of keys, so that none waits for one that waits for it.
  SELECT array_agg(l.key), array_agg(l.version) INTO found_keys, found_versions FROM (
    SELECT m.key, m.version FROM @schema@.metadata m WHERE m.key = ANY (keys) ORDER BY m.key FOR UPDATE
  ) l;
  IF EXISTS (
    SELECT FROM unnest(keys, expected) c (key, expected)
      LEFT JOIN unnest(found_keys, found_versions) f (key, version) ON f.key = c.key
      WHERE CASE c.expected
        WHEN -1 THEN f.key IS NOT NULL
        WHEN -2 THEN f.key IS NULL
        ELSE c.expected IS NOT NULL AND f.version IS DISTINCT FROM c.expected
      END
  ) THEN
    UPDATE @schema@.outcomes SET was_committed = false WHERE attempt = this_attempt;
    RETURN false;
  END IF;

  -- A row that must not exist is written too if it shall go, so that no other change can create it
  -- before the commit.
  absent := ARRAY(SELECT c.key FROM unnest(keys, expected) c (key, expected) WHERE c.expected = -1);
  SELECT count(*) INTO wanted FROM unnest(expected, contents) c (expected, value)
    WHERE c.value IS NOT NULL OR c.expected = -1;
  INSERT INTO @schema@.metadata AS m (key, version, value)
    SELECT c.key, new_version, coalesce(c.value, '') FROM unnest(keys, expected, contents) c (key, expected, value)
      WHERE c.value IS NOT NULL OR c.expected = -1 ORDER BY c.key
    ON CONFLICT (key) DO UPDATE SET version = excluded.version, value = excluded.value WHERE m.key <> ALL (absent);
  GET DIAGNOSTICS written = ROW_COUNT;
  IF written < wanted THEN
    RAISE EXCEPTION 'another change has just created a row' USING ERRCODE = 'serialization_failure';
  END IF;
  DELETE FROM @schema@.metadata m
    WHERE m.key = ANY (ARRAY(SELECT c.key FROM unnest(keys, contents) c (key, value) WHERE c.value IS NULL));
  RETURN true;
END
$$;

-- Saves the session of an upload if the stored one has the revision `previous`, or, for NULL, if none
-- is stored. Returns whether it did.
CREATE OR REPLACE FUNCTION @schema@.save_upload(
  timeline integer, this_attempt uuid, upload uuid, previous bigint, new_revision bigint, new_session bytea
) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
  PERFORM @schema@.expect_primary(timeline);
  -- Both wait for an earlier attempt that is still in progress.
  IF previous IS NULL THEN
    INSERT INTO @schema@.uploads (id, revision, session, attempt)
      VALUES (upload, new_revision, new_session, this_attempt) ON CONFLICT DO NOTHING;
  ELSE
    UPDATE @schema@.uploads u
      SET revision = new_revision, session = new_session, attempt = this_attempt, saved = now()
      WHERE u.id = upload AND u.revision = previous;
  END IF;
  IF NOT FOUND THEN
    -- Standbys may lack an earlier attempt. The commit of this write waits until they have both.
    UPDATE @schema@.uploads u SET saved = now() WHERE u.id = upload AND u.attempt = this_attempt;
  END IF;
  RETURN FOUND;
END
$$;

-- The session of an upload, if there is one.
CREATE OR REPLACE FUNCTION @schema@.load_upload(timeline integer, upload uuid) RETURNS TABLE (session bytea)
LANGUAGE plpgsql AS $$
BEGIN
  PERFORM @schema@.expect_primary(timeline);
  RETURN QUERY SELECT u.session FROM @schema@.uploads u WHERE u.id = upload;
END
$$;

-- All uploads, and how long ago each was saved, in milliseconds.
CREATE OR REPLACE FUNCTION @schema@.list_uploads(timeline integer) RETURNS TABLE (id uuid, age bigint)
LANGUAGE plpgsql AS $$
BEGIN
  PERFORM @schema@.expect_primary(timeline);
  RETURN QUERY SELECT u.id, (extract(epoch FROM now() - u.saved) * 1000)::bigint FROM @schema@.uploads u;
END
$$;

-- Removes the session of an upload, if there is one.
CREATE OR REPLACE FUNCTION @schema@.remove_upload(timeline integer, upload uuid) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
  PERFORM @schema@.expect_primary(timeline);
  DELETE FROM @schema@.uploads u WHERE u.id = upload;
  RETURN FOUND;
END
$$;

INSERT INTO @schema@.tables_version AS t (version, oldest_reader) VALUES (2, 1)
  ON CONFLICT (only_row) DO UPDATE SET version = excluded.version, oldest_reader = excluded.oldest_reader
  WHERE t.version < excluded.version;
