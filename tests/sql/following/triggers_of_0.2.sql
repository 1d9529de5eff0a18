-- The statements of `follow("orders", key="id")` in version 0.2.
CREATE SCHEMA IF NOT EXISTS app_framework;
CREATE TABLE IF NOT EXISTS app_framework.changes (
    source text NOT NULL,
    key text, -- null stands for all rows, after TRUNCATE
    xid xid8 NOT NULL DEFAULT pg_current_xact_id()
);
CREATE INDEX IF NOT EXISTS changes_xid ON app_framework.changes (source, xid);
CREATE TABLE IF NOT EXISTS app_framework.ended_transactions (
    ended_before xid8 NOT NULL, -- all earlier transactions had ended at this time
    at timestamptz NOT NULL DEFAULT now(),
    is_removed boolean NOT NULL DEFAULT false -- whether their records were removed
);
CREATE OR REPLACE FUNCTION app_framework.record_change() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET datestyle = 'ISO' SET timezone = 'UTC' AS $$
DECLARE
    rows text := CASE tg_op
        WHEN 'INSERT' THEN 'SELECT %1$I::text AS key FROM after'
        WHEN 'DELETE' THEN 'SELECT %1$I::text AS key FROM before'
        ELSE 'SELECT %1$I::text AS key FROM before UNION SELECT %1$I::text FROM after'
    END;
BEGIN
    IF tg_op = 'TRUNCATE' THEN
        INSERT INTO app_framework.changes (source) VALUES (tg_argv[0]);
    ELSE
        EXECUTE format(
            'INSERT INTO app_framework.changes (source, key) SELECT %2$L, key FROM (' || rows || ') AS changed',
            tg_argv[1], tg_argv[0]
        );
    END IF;
    RETURN NULL;
END $$;
CREATE OR REPLACE TRIGGER follow_insert AFTER INSERT ON orders REFERENCING NEW TABLE AS after
FOR EACH STATEMENT EXECUTE FUNCTION app_framework.record_change('orders', 'id');
CREATE OR REPLACE TRIGGER follow_update AFTER UPDATE ON orders REFERENCING OLD TABLE AS before NEW TABLE AS after
FOR EACH STATEMENT EXECUTE FUNCTION app_framework.record_change('orders', 'id');
CREATE OR REPLACE TRIGGER follow_delete AFTER DELETE ON orders REFERENCING OLD TABLE AS before
FOR EACH STATEMENT EXECUTE FUNCTION app_framework.record_change('orders', 'id');
CREATE OR REPLACE TRIGGER follow_truncate AFTER TRUNCATE ON orders
FOR EACH STATEMENT EXECUTE FUNCTION app_framework.record_change('orders', 'id');
