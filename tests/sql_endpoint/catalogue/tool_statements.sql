-- The forms in which tools read the catalogue, written after their published statements. Each has PostgreSQL's rows.

-- Metabase: tables
SELECT n.nspname AS "schema", c.relname AS "name", CASE c.relkind WHEN 'r' THEN 'TABLE' WHEN 'v' THEN 'VIEW' ELSE NULL END
    AS "type", d.description, NULLIF(stat.n_live_tup, 0) * 0 IS DISTINCT FROM 1 AS counted
FROM pg_catalog.pg_class AS c INNER JOIN pg_catalog.pg_namespace AS n ON c.relnamespace = n.oid
LEFT JOIN pg_catalog.pg_description AS d ON c.oid = d.objoid AND d.objsubid = 0 AND d.classoid = 'pg_class'::regclass
LEFT JOIN pg_stat_user_tables AS stat ON n.nspname = stat.schemaname AND c.relname = stat.relname
WHERE n.nspname !~ '^pg_' AND n.nspname <> 'information_schema' AND c.relkind in ('r', 'p', 'v', 'f', 'm')
ORDER BY "type" ASC, "schema" ASC, "name" ASC;

-- Metabase: columns
SELECT "c"."column_name" AS "name", CASE WHEN "c"."udt_schema" IN ('public', 'pg_catalog') THEN FORMAT('%s', "c"."udt_name")
    ELSE FORMAT('"%s"."%s"', "c"."udt_schema", "c"."udt_name") END AS "database-type",
    "c"."ordinal_position" - 1 AS "database-position", "c"."table_name" AS "table-name", "pk"."column_name" IS NOT NULL AS "pk?",
    COL_DESCRIPTION(CAST(CAST(FORMAT('%I.%I', CAST("c"."table_schema" AS TEXT), CAST("c"."table_name" AS TEXT)) AS REGCLASS)
        AS OID), "c"."ordinal_position") AS "field-comment",
    ("column_default" IS NULL OR LOWER("column_default") = 'null') AND "is_nullable" = 'NO'
        AND NOT ("column_default" LIKE '%nextval(%' OR "is_identity" <> 'NO') AS "database-required",
    "column_default" AS "database-default", "is_generated" = 'ALWAYS' AS "database-is-generated"
FROM "information_schema"."columns" AS "c"
LEFT JOIN (SELECT "tc"."table_name", "kc"."column_name" FROM "information_schema"."table_constraints" AS "tc"
    INNER JOIN "information_schema"."key_column_usage" AS "kc" ON "tc"."constraint_name" = "kc"."constraint_name"
    WHERE "tc"."constraint_type" = 'PRIMARY KEY') AS "pk"
    ON "c"."table_name" = "pk"."table_name" AND "c"."column_name" = "pk"."column_name"
WHERE c.table_schema !~ '^information_schema|catalog_history|pg_' AND "c"."table_schema" IN ('public')
UNION ALL
SELECT "pa"."attname", FORMAT('%s', "pt"."typname"), "pa"."attnum" - 1, "pc"."relname", FALSE,
    COL_DESCRIPTION("pc"."oid", "pa"."attnum"), FALSE, NULL, FALSE
FROM "pg_catalog"."pg_class" AS "pc" INNER JOIN "pg_catalog"."pg_attribute" AS "pa" ON "pa"."attrelid" = "pc"."oid"
INNER JOIN "pg_catalog"."pg_type" AS "pt" ON "pt"."oid" = "pa"."atttypid" WHERE "pc"."relkind" = 'm' AND "pa"."attnum" >= 1
ORDER BY "table-name" ASC, "database-position" ASC;

-- Metabase: rights
with rights as (select NULL as role, t.schemaname as schema, t.objectname as table,
    pg_catalog.has_any_column_privilege(current_user, '"' || replace(t.schemaname, '"', '""') || '"."' || t.objectname || '"',
        'select') as select
    from (select schemaname, tablename as objectname from pg_catalog.pg_tables
        union select schemaname, matviewname from pg_catalog.pg_matviews) t
    where t.schemaname = 'public' and pg_catalog.has_schema_privilege(current_user, t.schemaname, 'usage'))
select t.* from rights t;

-- Metabase: foreign keys and enums
SELECT f.relname, a.attname FROM pg_constraint c JOIN pg_class f ON c.conrelid = f.oid
JOIN pg_attribute a ON c.conrelid = a.attrelid WHERE c.contype = 'f'::char AND a.attnum = ANY(c.conkey)
UNION SELECT nspname, typname FROM pg_type t JOIN pg_namespace n ON n.oid = t.typnamespace
WHERE t.oid IN (SELECT DISTINCT enumtypid FROM pg_enum e);

-- Metabase: indexes
SELECT ct.relname, (information_schema._pg_expandarray(i.indkey)).n AS pos, PG_CATALOG.PG_GET_INDEXDEF(i.indexrelid, 1, FALSE)
FROM pg_class ct JOIN pg_index i ON ct.oid = i.indrelid
WHERE ct.relname = 'sales' AND PG_CATALOG.PG_GET_EXPR(i.indpred, i.indrelid) IS NULL;

-- Excel: the sizes of columns, from whole rows
SELECT att.attname AS Name, att.attnum as Position, CASE WHEN att.attnotnull = 'f' THEN 'true' ELSE 'false' END as Nullable,
    (information_schema._pg_numeric_scale(information_schema._pg_truetypid(att.*, ty.*),
        information_schema._pg_truetypmod(att .*, ty.*)))::information_schema.cardinal_number AS Scale,
    information_schema._pg_datetime_precision(information_schema._pg_truetypid(att, ty),
        information_schema._pg_truetypmod(att, ty)) AS DatetimeLength
FROM pg_attribute att JOIN pg_type ty ON ty.oid=atttypid JOIN pg_class cl ON cl.oid=attrelid
WHERE attnum > 0 AND attisdropped IS FALSE AND cl.relname like E'sales' ORDER BY attnum;

-- Excel: columns
SELECT cl.relname as Table, att.attname AS Name, att.attidentity as IdentityMode, et.typname, cs.relname AS sername,
    CAST(pg_get_expr(def.adbin, def.adrelid) AS varchar) as DefaultValue,
    (SELECT count(1) FROM pg_type t2 WHERE t2.typname=ty.typname) > 1 AS isdup,
    exists(select null from pg_constraint k where k.conrelid = cl.oid and att.attnum = ANY (k.conkey)) as iskey
FROM pg_attribute att JOIN pg_type ty ON ty.oid=atttypid JOIN pg_class cl ON cl.oid=attrelid AND cl.relkind = 'r'
LEFT OUTER JOIN pg_type et ON et.oid=ty.typelem LEFT OUTER JOIN pg_attrdef def ON adrelid=attrelid AND adnum=attnum
LEFT OUTER JOIN (pg_depend JOIN pg_class cs ON objid=cs.oid AND cs.relkind='S' AND classid='pg_class'::regclass::oid)
    ON refobjid=attrelid AND refobjsubid=attnum
WHERE attnum > 0 AND cl.relname like E'sales' AND att.attname like '%' ORDER BY attnum;

-- Excel: types
SELECT typname as name, t.oid as oid, typtype as Type, typelem FROM pg_type t
WHERE t.oid::varchar like '1007' and typtype::varchar like E'b' and pg_get_userbyid(typowner)::varchar like E'%';

-- Excel: the sizes of all types
SELECT t, m, information_schema._pg_numeric_precision(t::oid, m), information_schema._pg_numeric_scale(t::oid, m),
    information_schema._pg_numeric_precision_radix(t::oid, m), information_schema._pg_datetime_precision(t::oid, m),
    information_schema._pg_char_max_length(t::oid, m), information_schema._pg_char_octet_length(t::oid, m)
FROM (VALUES (16, -1), (20, -1), (21, -1), (23, -1), (25, -1), (700, -1), (701, -1), (1043, -1), (1043, 14), (1082, -1),
    (1083, -1), (1114, 3), (1184, -1), (1186, -1), (1560, 8), (1700, -1), (1700, 655366)) v (t, m);

-- Excel: Power Query
select TABLE_SCHEMA, TABLE_NAME, COLUMN_NAME, ORDINAL_POSITION, IS_NULLABLE,
    case when (data_type like '%unsigned%') then DATA_TYPE || ' unsigned' else DATA_TYPE end as DATA_TYPE,
    (select character_set_name from INFORMATION_SCHEMA.character_sets)
from INFORMATION_SCHEMA.columns where TABLE_SCHEMA = 'public' and TABLE_NAME = 'sales' order by ORDINAL_POSITION;

-- Excel: the types that its driver Npgsql loads
SELECT ns.nspname, a.typname, a.oid, a.typbasetype, CASE WHEN pg_proc.proname='array_recv' THEN 'a' ELSE a.typtype END AS type,
    CASE WHEN pg_proc.proname='array_recv' THEN a.typelem WHEN a.typtype='r' THEN rngsubtype ELSE 0 END AS elemoid,
    CASE WHEN pg_proc.proname IN ('array_recv','oidvectorrecv') THEN 3 WHEN a.typtype='r' THEN 2 ELSE 0 END AS ord
FROM pg_type AS a JOIN pg_namespace AS ns ON (ns.oid = a.typnamespace) JOIN pg_proc ON pg_proc.oid = a.typreceive
LEFT OUTER JOIN pg_class AS cls ON (cls.oid = a.typrelid) LEFT OUTER JOIN pg_range ON (pg_range.rngtypid = a.oid)
WHERE a.typname IN ('int8', '_int8', 'numeric', 'daterange', 'void') /* a few of each kind */;

-- QuickSight: the product
SELECT implementation_info_name, character_value, version() LIKE 'PostgreSQL %' AS named
FROM INFORMATION_SCHEMA.SQL_IMPLEMENTATION_INFO WHERE implementation_info_id IN ('17', '94');

-- QuickSight: limits
SELECT sizing_id, sizing_name, supported_value FROM INFORMATION_SCHEMA.SQL_SIZING
WHERE sizing_id = 34 or sizing_id IN (30, 31, 32, 35, 100, 107, 10005);

-- QuickSight: schemas
SELECT nspname AS schema_name FROM pg_namespace WHERE has_schema_privilege(current_user, nspname, 'USAGE') = TRUE
    AND nspname NOT IN ('pg_catalog', 'information_schema') AND nspname NOT LIKE 'pg_toast%' AND nspname NOT LIKE 'pg_temp_%';

-- QuickSight: keys
SELECT NULL::text AS PKTABLE_CAT, a.attname, pos.n AS KEY_SEQ, (i.keys).n
FROM pg_catalog.pg_attribute a, pg_catalog.pg_constraint con, pg_catalog.generate_series(1, 32) pos(n),
    (SELECT indrelid, information_schema._pg_expandarray(indkey) AS keys FROM pg_catalog.pg_index) i
WHERE a.attnum = con.confkey[pos.n] AND con.contype = 'f' AND a.attnum = (i.keys).x AND a.attrelid = i.indrelid;

-- DataGrip: the server
select round(extract(epoch from pg_postmaster_start_time() at time zone 'UTC')) > 0 as started,
    case when pg_catalog.pg_is_in_recovery() then null else (pg_catalog.txid_current() % 4294967296)::varchar::bigint end > 0
        as has_transaction, current_schemas(false) as schemas;

-- DataGrip: locks
select L.transactionid::varchar::bigint from pg_catalog.pg_locks L where L.transactionid is not null and pid < 0
order by pg_catalog.age(L.transactionid) desc limit 1;

-- DataGrip: time zones
select name, is_dst from pg_catalog.pg_timezone_names where name in ('Asia/Tokyo', 'UTC')
union distinct select abbrev as name, is_dst from pg_catalog.pg_timezone_abbrevs where abbrev = 'UTC';

-- DataGrip: schemas
select N.xmin::varchar::bigint > 0 as state_number, nspname as name from pg_catalog.pg_namespace N
order by case when nspname = pg_catalog.current_schema() then -1::bigint else N.oid::bigint end;

-- DataGrip: changed tables
select T.relname, pg_catalog.translate(relkind, 'rmvpfS', 'rmvrfS') as kind, T.relacl as acl, xmin is not null as known,
    (select pg_catalog.array_agg(inhparent::bigint order by inhseqno)::varchar from pg_catalog.pg_inherits
        where T.oid = inhrelid) as ancestors, pg_catalog.pg_get_partkeydef(T.oid), pg_catalog.pg_get_expr(T.relpartbound, T.oid)
from pg_catalog.pg_class T where relnamespace = 2200::oid and relkind in ('r'::"char", 'v')
    and pg_catalog.age(T.xmin) <= coalesce(nullif(greatest(pg_catalog.age('3'::varchar::xid), -1), -1), 2147483647);

-- DataGrip: extensions
select extname, array(select unnest from unnest(versions) where unnest > extversion) as updates from pg_catalog.pg_extension E
left join (select name, array_agg(version) as versions from pg_available_extension_versions() group by name) V
    on E.extname = V.name where extname <> 'plpgsql';

-- DataGrip: routines
with routines as (select proname, prolang as lang_oid, proargtypes::int[] as in_types, proallargtypes::int[] as all_types,
    array_length(proargtypes, 1), pg_catalog.pg_get_function_sqlbody(oid) from pg_catalog.pg_proc where pronamespace = 2200)
select * from routines natural join (select oid as lang_oid, lanname from pg_catalog.pg_language) languages;

-- DataGrip: types of arguments
select pg_catalog.format_type(type_id, null) from (select distinct unnest(proargtypes) as type_id from pg_proc
    where pronamespace = 2200 union select aggtranstype::oid from pg_aggregate where aggfnoid::oid = 0) t;

-- DataGrip: operators
select oprcode::oid, oprcode::varchar, oprcom::regoper::varchar, oprleft::regtype::varchar, oprcode::regproc::text
from pg_catalog.pg_operator where oprnamespace = 2200::oid;

-- DataGrip: columns of indexes
select k, i.indkey[k-1], chr(27) || pg_catalog.pg_get_indexdef(i.indexrelid, k::int, true), amcanorder
from pg_catalog.pg_index i join pg_catalog.pg_class c on c.oid = i.indexrelid
cross join unnest(i.indkey) with ordinality u(u, k)
cross join pg_catalog.pg_indexam_has_property(c.relam, 'can_order') amcanorder where c.relnamespace = 2200::oid;

-- DataGrip: constraints
select conname, conexclop::int[], array(select unnest::regoper::varchar from unnest(conexclop)) as operators
from pg_catalog.pg_constraint where connamespace = 2200::oid;

-- DataGrip: rights
select T.spcacl as acl from pg_catalog.pg_tablespace T union all select T.lanacl from pg_catalog.pg_language T
where lanname = 'sql';
