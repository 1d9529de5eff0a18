-- What the relations of relations.txt contain. Columns that a query leaves out have the default of their type, and
-- relations without a query are empty. `rows.relations` and `rows.columns` have the system's relations (owner 0) beside
-- the cubes of every set of tables, and the variable `tables` is the set of the connection.

-- relation pg_catalog.pg_am
FROM (VALUES (2, 'heap', 't'), (403, 'btree', 'i')) found(oid, amname, amtype)

-- relation pg_catalog.pg_attribute
SELECT relation AS attrelid, name AS attname, type AS atttypid, -1 AS attstattarget, length AS attlen, number AS attnum,
    (category = 'A')::INTEGER AS attndims, -1 AS attcacheoff, modifier AS atttypmod, by_value AS attbyval,
    alignment AS attalign, storage AS attstorage, true AS attislocal, collation_oid AS attcollation
FROM rows.columns WHERE owner IN (0, getvariable('tables')::INTEGER)

-- relation pg_catalog.pg_class
SELECT oid, name AS relname, namespace AS relnamespace, 10 AS relowner, CASE kind WHEN 'r' THEN 2 ELSE 0 END AS relam,
    oid AS relfilenode, -1 AS reltuples, 'p' AS relpersistence, kind AS relkind, width AS relnatts,
    true AS relispopulated, CASE namespace WHEN 2200 THEN 'd' ELSE 'n' END AS relreplident
FROM rows.relations WHERE owner IN (0, getvariable('tables')::INTEGER)

-- relation pg_catalog.pg_collation
SELECT *, 11 AS collnamespace, 10 AS collowner, true AS collisdeterministic, -1 AS collencoding
FROM (VALUES (100, 'default', 'd', NULL), (950, 'C', 'c', 'C'), (951, 'POSIX', 'c', 'POSIX'))
    found(oid, collname, collprovider, collcollate)

-- relation pg_catalog.pg_database
SELECT 5 AS oid, getvariable('database')::VARCHAR AS datname, 10 AS datdba, 6 AS encoding, 'c' AS datlocprovider,
    true AS datallowconn, -1 AS datconnlimit, 1663 AS dattablespace, 'C' AS datcollate, 'C' AS datctype

-- relation pg_catalog.pg_description
SELECT oid AS objoid, 1259 AS classoid, 0 AS objsubid, description
FROM rows.relations WHERE owner = getvariable('tables')::INTEGER AND description <> ''
UNION ALL
SELECT relation, 1259, number, description
FROM rows.columns WHERE owner = getvariable('tables')::INTEGER AND description <> ''

-- relation pg_catalog.pg_language
SELECT *, 10 AS lanowner FROM (VALUES (12, 'internal'), (13, 'c'), (14, 'sql')) found(oid, lanname)

-- relation pg_catalog.pg_namespace
SELECT *, 10 AS nspowner
FROM (VALUES (11, 'pg_catalog'), (99, 'pg_toast'), (2200, 'public'), (13207, 'information_schema')) found(oid, nspname)

-- relation pg_catalog.pg_proc
SELECT oid, proname, 11 AS pronamespace, 10 AS proowner, 12 AS prolang, 1 AS procost, 'f' AS prokind,
    true AS proisstrict, 'i' AS provolatile, 's' AS proparallel, pronargs, prorettype,
    proargtypes, proname AS prosrc
FROM rows.functions

-- relation pg_catalog.pg_range
FROM (VALUES (3904, 23, 4451), (3906, 1700, 4532), (3908, 1114, 4533), (3910, 1184, 4534), (3912, 1082, 4535),
    (3926, 20, 4536)) found(rngtypid, rngsubtype, rngmultitypid)

-- relation pg_catalog.pg_roles
SELECT getvariable('user')::VARCHAR AS rolname, true AS rolinherit, true AS rolcanlogin, -1 AS rolconnlimit,
    '********' AS rolpassword, 10 AS oid

-- relation pg_catalog.pg_settings
SELECT CASE key WHEN 'timezone' THEN 'TimeZone' WHEN 'datestyle' THEN 'DateStyle' WHEN 'intervalstyle'
    THEN 'IntervalStyle' ELSE key END AS name, value AS setting, 'user' AS context, 'string' AS vartype, 'default' AS source, value AS boot_val,
    value AS reset_val
FROM (SELECT unnest(map_entries(getvariable('settings')::MAP(VARCHAR, VARCHAR)), recursive := true))

-- relation pg_catalog.pg_shadow
SELECT getvariable('user')::VARCHAR AS usename, 10 AS usesysid

-- relation pg_catalog.pg_stat_user_tables
SELECT oid AS relid, 'public' AS schemaname, name AS relname
FROM rows.relations WHERE owner = getvariable('tables')::INTEGER

-- relation pg_catalog.pg_tables
SELECT nspname AS schemaname, relname AS tablename, getvariable('user')::VARCHAR AS tableowner
FROM postgres.pg_class JOIN postgres.pg_namespace n ON n.oid = relnamespace WHERE relkind = 'r'

-- relation pg_catalog.pg_tablespace
FROM (VALUES (1663, 'pg_default', 10), (1664, 'pg_global', 10)) found(oid, spcname, spcowner)

-- relation pg_catalog.pg_timezone_abbrevs
SELECT unnest(['GMT', 'UTC']) AS abbrev, INTERVAL 0 SECOND AS utc_offset

-- relation pg_catalog.pg_timezone_names
SELECT name, timezone(name, now()) - timezone('UTC', now()) AS utc_offset, is_dst FROM system.main.pg_timezone_names()

-- relation pg_catalog.pg_type
SELECT * EXCLUDE (sql_name), 10 AS typowner, true AS typisdefined FROM rows.types

-- relation pg_catalog.pg_user
SELECT getvariable('user')::VARCHAR AS usename, 10 AS usesysid, '********' AS passwd

-- relation pg_catalog.pg_views
SELECT nspname AS schemaname, relname AS viewname, getvariable('user')::VARCHAR AS viewowner
FROM postgres.pg_class JOIN postgres.pg_namespace n ON n.oid = relnamespace WHERE relkind = 'v'

-- relation information_schema.character_sets
SELECT 'UTF8' AS character_set_name, 'UCS' AS character_repertoire, 'UTF8' AS form_of_use,
    getvariable('database')::VARCHAR AS default_collate_catalog

-- relation information_schema.columns
SELECT getvariable('database')::VARCHAR AS table_catalog, nspname AS table_schema, relname AS table_name,
    c.name AS column_name, number AS ordinal_position, 'YES' AS is_nullable,
    CASE WHEN category = 'A' THEN 'ARRAY' ELSE sql_name END AS data_type,
    CASE type WHEN 21 THEN 16 WHEN 23 THEN 32 WHEN 20 THEN 64 WHEN 700 THEN 24 WHEN 701 THEN 53
        WHEN 1700 THEN CASE WHEN modifier >= 4 THEN (modifier - 4) >> 16 END END AS numeric_precision,
    CASE WHEN type IN (20, 21, 23, 700, 701) THEN 2 WHEN type = 1700 THEN 10 END AS numeric_precision_radix,
    CASE WHEN type IN (20, 21, 23) THEN 0 WHEN type = 1700 AND modifier >= 4 THEN (modifier - 4) & 65535 END
        AS numeric_scale,
    CASE WHEN type = 1082 THEN 0 WHEN type IN (1083, 1114, 1184, 1186, 1266) THEN 6 END AS datetime_precision,
    getvariable('database')::VARCHAR AS udt_catalog, 'pg_catalog' AS udt_schema, typname AS udt_name,
    number::VARCHAR AS dtd_identifier, 'NO' AS is_self_referencing, 'NO' AS is_identity, 'NO' AS identity_cycle,
    'NEVER' AS is_generated, 'NO' AS is_updatable
FROM rows.columns c JOIN rows.types t ON t.oid = type JOIN postgres.pg_class r ON r.oid = relation
    JOIN postgres.pg_namespace n ON n.oid = relnamespace
WHERE owner IN (0, getvariable('tables')::INTEGER)

-- relation information_schema.enabled_roles
SELECT getvariable('user')::VARCHAR AS role_name

-- relation information_schema.information_schema_catalog_name
SELECT getvariable('database')::VARCHAR AS catalog_name

-- relation information_schema.schemata
SELECT getvariable('database')::VARCHAR AS catalog_name, nspname AS schema_name,
    getvariable('user')::VARCHAR AS schema_owner FROM postgres.pg_namespace

-- relation information_schema.sql_implementation_info
FROM (VALUES ('2', 'DATA SOURCE NAME', NULL, ''), ('13', 'SERVER NAME', NULL, ''), ('17', 'DBMS NAME', NULL, 'PostgreSQL'),
    ('18', 'DBMS VERSION', NULL, left((getvariable('settings')::MAP(VARCHAR, VARCHAR))['server_version_num'], 2) || '.00.0000'),
    ('23', 'CURSOR COMMIT BEHAVIOR', 1, NULL), ('26', 'DEFAULT TRANSACTION ISOLATION', 2, NULL),
    ('28', 'IDENTIFIER CASE', 3, NULL), ('46', 'TRANSACTION CAPABLE', 2, NULL), ('85', 'NULL COLLATION', 0, NULL),
    ('94', 'SPECIAL CHARACTERS', NULL, ''), ('10003', 'CATALOG NAME', NULL, 'Y'),
    ('10004', 'COLLATING SEQUENCE', NULL, 'ucs_basic'))
    found(implementation_info_id, implementation_info_name, integer_value, character_value)

-- relation information_schema.sql_sizing
SELECT sizing_id, 'MAXIMUM ' || what AS sizing_name, supported_value
FROM (VALUES (1, 'CONCURRENT ACTIVITIES', 0), (30, 'COLUMN NAME LENGTH', 63), (31, 'CURSOR NAME LENGTH', 63),
    (32, 'SCHEMA NAME LENGTH', 63), (34, 'CATALOG NAME LENGTH', 63), (35, 'TABLE NAME LENGTH', 63),
    (97, 'COLUMNS IN GROUP BY', 0), (99, 'COLUMNS IN ORDER BY', 0), (100, 'COLUMNS IN SELECT', 1664),
    (101, 'COLUMNS IN TABLE', 1600), (106, 'TABLES IN SELECT', 0), (107, 'USER NAME LENGTH', 63),
    (10005, 'IDENTIFIER LENGTH', 63), (20000, 'STATEMENT OCTETS', 0), (25004, 'SESSION USER LENGTH', 63),
    (25005, 'SYSTEM USER LENGTH', 63)) found(sizing_id, what, supported_value)

-- relation information_schema.tables
SELECT getvariable('database')::VARCHAR AS table_catalog, nspname AS table_schema, relname AS table_name,
    CASE relkind WHEN 'r' THEN 'BASE TABLE' ELSE 'VIEW' END AS table_type, 'NO' AS is_insertable_into, 'NO' AS is_typed
FROM postgres.pg_class JOIN postgres.pg_namespace n ON n.oid = relnamespace

-- relation information_schema.table_privileges
SELECT getvariable('user')::VARCHAR AS grantor, getvariable('user')::VARCHAR AS grantee, table_catalog, table_schema,
    table_name, 'SELECT' AS privilege_type, 'NO' AS is_grantable, 'YES' AS with_hierarchy FROM information.tables

-- relation information_schema.views
SELECT table_catalog, table_schema, table_name, 'NONE' AS check_option, 'NO' AS is_updatable,
    'NO' AS is_insertable_into, 'NO' AS is_trigger_updatable, 'NO' AS is_trigger_deletable,
    'NO' AS is_trigger_insertable_into
FROM information.tables WHERE table_type = 'VIEW'
