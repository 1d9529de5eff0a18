-- PostgreSQL's functions about its catalogue and the connection. They are in our schema `postgres`, and win against
-- functions of DuckDB with the same name.

CREATE MACRO postgres.setting(setting_name) AS
    map_extract_value(getvariable('settings')::MAP(VARCHAR, VARCHAR), lower(setting_name));
CREATE MACRO postgres.version() AS 'PostgreSQL ' || postgres.setting('server_version');
CREATE MACRO postgres.current_setting(setting_name) AS
    coalesce(postgres.setting(setting_name), error('There is no setting ' || setting_name || '.')),
    (setting_name, is_optional) AS postgres.setting(setting_name);
-- Nothing is changed: a setting can only be given the value that it has.
CREATE MACRO postgres.set_config(setting_name, new_value, is_local) AS
    CASE WHEN postgres.setting(setting_name) = new_value THEN new_value
    ELSE error('Change the setting ' || setting_name || ' with SET.') END;
CREATE MACRO postgres.current_user() AS getvariable('user')::VARCHAR;
CREATE MACRO postgres.session_user() AS getvariable('user')::VARCHAR;
CREATE MACRO postgres.current_role() AS getvariable('user')::VARCHAR;
CREATE MACRO postgres."user"() AS getvariable('user')::VARCHAR;
CREATE MACRO postgres.current_database() AS getvariable('database')::VARCHAR;
CREATE MACRO postgres.current_catalog() AS getvariable('database')::VARCHAR;
CREATE MACRO postgres.current_schema() AS 'public';
CREATE MACRO postgres.current_schemas(with_implicit) AS
    CASE WHEN with_implicit THEN ['pg_catalog', 'public'] ELSE ['public'] END;
CREATE MACRO postgres.pg_backend_pid() AS current_connection_id()::INTEGER;
CREATE MACRO postgres.pg_is_in_recovery() AS false;
-- Nothing is written, so there is one transaction number. Tools that read only what has changed since then read all.
CREATE MACRO postgres.txid_current() AS 3::BIGINT;
CREATE TABLE rows.start AS SELECT now() AS moment;
CREATE MACRO postgres.pg_postmaster_start_time() AS (SELECT any_value(moment) FROM rows.start);
CREATE MACRO postgres.pg_encoding_to_char(encoding) AS 'UTF8';
CREATE MACRO postgres.pg_char_to_encoding(encoding_name) AS 6;
CREATE MACRO postgres.getdatabaseencoding() AS 'UTF8';
CREATE MACRO postgres.pg_advisory_unlock_all() AS NULL::VARCHAR;
CREATE MACRO postgres.inet_server_addr() AS NULL::VARCHAR;
CREATE MACRO postgres.inet_server_port() AS NULL::INTEGER;
CREATE MACRO postgres.pg_my_temp_schema() AS 0::INTEGER;
CREATE MACRO postgres.pg_is_other_temp_schema(schema_oid) AS false;

-- Numbers of the catalogue and their names. The variables `types`, `relations`, `functions` and `schemas` have the names
-- by their numbers, `short_types` has those of types in pg_type. A name may have its schema before it and quotes around it.
CREATE MACRO postgres.last_name(written) AS replace(string_split(written::VARCHAR, '.')[-1], '"', '');
CREATE MACRO postgres.name_of(names, number) AS map_extract_value(names::MAP(INTEGER, VARCHAR), number::INTEGER);
CREATE MACRO postgres.number_of(names, name) AS
    map_keys(names::MAP(INTEGER, VARCHAR))[list_position(map_values(names::MAP(INTEGER, VARCHAR)), name)];
CREATE MACRO postgres.shown(names, number) AS
    CASE WHEN number = 0 THEN '-' ELSE coalesce(postgres.name_of(names, number), number::VARCHAR) END;
CREATE MACRO postgres.regclass(written) AS
    coalesce(try_cast(written AS INTEGER), postgres.number_of(getvariable('relations'), postgres.last_name(written)));
CREATE MACRO postgres.to_regclass(written) AS postgres.regclass(written);
CREATE MACRO postgres.regclass_name(written) AS postgres.shown(getvariable('relations'), postgres.regclass(written));
CREATE MACRO postgres.regtype(written) AS coalesce(try_cast(written AS INTEGER),
    postgres.number_of(getvariable('types'), written::VARCHAR),
    postgres.number_of(getvariable('short_types'), postgres.last_name(written)));
CREATE MACRO postgres.to_regtype(written) AS postgres.regtype(written);
CREATE MACRO postgres.regtype_name(written) AS postgres.shown(getvariable('types'), postgres.regtype(written));
CREATE MACRO postgres.regtype_names(type_oids) AS
    list_transform(type_oids, lambda each: postgres.name_of(getvariable('types'), each));
CREATE MACRO postgres.format_type(type_oid, modifier) AS CASE WHEN type_oid = 1700 AND modifier >= 4
    THEN 'numeric(' || ((modifier::INTEGER - 4) >> 16) || ',' || ((modifier::INTEGER - 4) & 65535) || ')'
    ELSE postgres.name_of(getvariable('types'), type_oid) END;
CREATE MACRO postgres.regproc(written) AS
    coalesce(try_cast(written AS INTEGER), postgres.number_of(getvariable('functions'), postgres.last_name(written)));
CREATE MACRO postgres.regproc_name(written) AS postgres.shown(getvariable('functions'), postgres.regproc(written));
CREATE MACRO postgres.regprocedure(written) AS postgres.regproc(string_split(written::VARCHAR, '(')[1]);
CREATE MACRO postgres.regprocedure_name(written) AS postgres.regproc_name(written);
CREATE MACRO postgres.regnamespace(written) AS
    coalesce(try_cast(written AS INTEGER), postgres.number_of(getvariable('schemas'), postgres.last_name(written)));
CREATE MACRO postgres.regnamespace_name(written) AS
    postgres.shown(getvariable('schemas'), postgres.regnamespace(written));
CREATE MACRO postgres.regrole(written) AS coalesce(try_cast(written AS INTEGER), 10::INTEGER);
CREATE MACRO postgres.regrole_name(written) AS getvariable('user')::VARCHAR;
CREATE MACRO postgres.pg_get_userbyid(role_oid) AS getvariable('user')::VARCHAR;

-- The sizes of types, from their numbers and modifiers. Cubes have no domains, so the type of a column is its true one.
CREATE MACRO postgres._pg_truetypid(attribute_row, type_row) AS struct_extract(attribute_row, 'atttypid');
CREATE MACRO postgres._pg_truetypmod(attribute_row, type_row) AS struct_extract(attribute_row, 'atttypmod');
CREATE MACRO postgres._pg_numeric_precision(type_oid, modifier) AS CASE type_oid WHEN 21 THEN 16 WHEN 23 THEN 32
    WHEN 20 THEN 64 WHEN 700 THEN 24 WHEN 701 THEN 53 WHEN 1700 THEN (nullif(modifier::INTEGER, -1) - 4) >> 16 END::INTEGER;
CREATE MACRO postgres._pg_numeric_precision_radix(type_oid, modifier) AS
    CASE WHEN type_oid IN (20, 21, 23, 700, 701) THEN 2 WHEN type_oid = 1700 THEN 10 END::INTEGER;
CREATE MACRO postgres._pg_numeric_scale(type_oid, modifier) AS CASE WHEN type_oid IN (20, 21, 23) THEN 0
    WHEN type_oid = 1700 THEN (nullif(modifier::INTEGER, -1) - 4) & 65535 END::INTEGER;
CREATE MACRO postgres._pg_datetime_precision(type_oid, modifier) AS CASE WHEN type_oid = 1082 THEN 0
    WHEN type_oid IN (1083, 1114, 1184, 1186, 1266) THEN least(modifier::INTEGER & 65535, 6) END::INTEGER;
CREATE MACRO postgres._pg_char_max_length(type_oid, modifier) AS nullif(modifier::INTEGER, -1)
    - CASE WHEN type_oid IN (1042, 1043) THEN 4 WHEN type_oid IN (1560, 1562) THEN 0 END::INTEGER;
CREATE MACRO postgres._pg_char_octet_length(type_oid, modifier) AS CASE WHEN type_oid IN (25, 1042, 1043)
    THEN coalesce(4 * postgres._pg_char_max_length(type_oid, modifier), 1 << 30) END::INTEGER;
CREATE MACRO postgres._pg_interval_type(type_oid, modifier) AS NULL::VARCHAR;

-- Comments
CREATE MACRO postgres.obj_description(object_oid) AS (SELECT any_value(found.description)
    FROM postgres.pg_description found WHERE found.objoid = object_oid AND found.objsubid = 0),
    (object_oid, catalog_name) AS (SELECT any_value(found.description)
    FROM postgres.pg_description found WHERE found.objoid = object_oid AND found.objsubid = 0
        AND catalog_name = 'pg_class');
CREATE MACRO postgres.col_description(table_oid, column_number) AS (SELECT any_value(found.description)
    FROM postgres.pg_description found WHERE found.objoid = table_oid AND found.objsubid = column_number);
CREATE MACRO postgres.shobj_description(object_oid, catalog_name) AS NULL::VARCHAR;

-- Rights: everybody reads all that is listed, and changes nothing.
CREATE MACRO postgres.reads(privilege) AS regexp_matches(privilege, '(^|,) *(select|usage|connect) *($|,)', 'i');
CREATE MACRO postgres.has_table_privilege(object, privilege) AS postgres.reads(privilege),
    (role, object, privilege) AS postgres.reads(privilege);
CREATE MACRO postgres.has_any_column_privilege(object, privilege) AS postgres.reads(privilege),
    (role, object, privilege) AS postgres.reads(privilege);
CREATE MACRO postgres.has_column_privilege(object, field, privilege) AS postgres.reads(privilege),
    (role, object, field, privilege) AS postgres.reads(privilege);
CREATE MACRO postgres.has_schema_privilege(object, privilege) AS postgres.reads(privilege),
    (role, object, privilege) AS postgres.reads(privilege);
CREATE MACRO postgres.has_database_privilege(object, privilege) AS postgres.reads(privilege),
    (role, object, privilege) AS postgres.reads(privilege);
CREATE MACRO postgres.has_function_privilege(object, privilege) AS false, (role, object, privilege) AS false;
CREATE MACRO postgres.has_sequence_privilege(object, privilege) AS false, (role, object, privilege) AS false;
CREATE MACRO postgres.pg_has_role(role, privilege) AS true, (member, role, privilege) AS true;

-- Names are visible without their schema, but for those of information_schema, which have the numbers before ours.
CREATE MACRO postgres.pg_table_is_visible(object_oid) AS object_oid NOT BETWEEN 13207 AND 16383;
CREATE MACRO postgres.pg_type_is_visible(object_oid) AS object_oid NOT BETWEEN 13207 AND 16383;
CREATE MACRO postgres.pg_function_is_visible(object_oid) AS object_oid IS NOT NULL;
CREATE MACRO postgres.pg_collation_is_visible(object_oid) AS object_oid IS NOT NULL;
CREATE MACRO postgres.pg_opfamily_is_visible(object_oid) AS object_oid IS NOT NULL;
CREATE MACRO postgres.pg_conversion_is_visible(object_oid) AS object_oid IS NOT NULL;
CREATE MACRO postgres.pg_ts_config_is_visible(object_oid) AS object_oid IS NOT NULL;
CREATE MACRO postgres.pg_operator_is_visible(object_oid) AS object_oid IS NOT NULL;
CREATE MACRO postgres.pg_opclass_is_visible(object_oid) AS object_oid IS NOT NULL;
CREATE MACRO postgres.pg_statistics_obj_is_visible(object_oid) AS object_oid IS NOT NULL;

-- Definitions of what cubes do not have: defaults, keys, indexes, triggers, partitions, views.
CREATE MACRO postgres.pg_get_expr(expression, relation_oid) AS NULL::VARCHAR,
    (expression, relation_oid, is_pretty) AS NULL::VARCHAR;
CREATE MACRO postgres.pg_get_constraintdef(object_oid) AS NULL::VARCHAR, (object_oid, is_pretty) AS NULL::VARCHAR;
CREATE MACRO postgres.pg_get_indexdef(object_oid) AS NULL::VARCHAR,
    (object_oid, column_number, is_pretty) AS NULL::VARCHAR;
CREATE MACRO postgres.pg_get_viewdef(object_oid) AS NULL::VARCHAR, (object_oid, is_pretty) AS NULL::VARCHAR;
CREATE MACRO postgres.pg_get_ruledef(object_oid) AS NULL::VARCHAR, (object_oid, is_pretty) AS NULL::VARCHAR;
CREATE MACRO postgres.pg_get_triggerdef(object_oid) AS NULL::VARCHAR, (object_oid, is_pretty) AS NULL::VARCHAR;
CREATE MACRO postgres.pg_get_functiondef(object_oid) AS NULL::VARCHAR;
CREATE MACRO postgres.pg_get_function_sqlbody(object_oid) AS NULL::VARCHAR;
CREATE MACRO postgres.pg_get_function_result(object_oid) AS NULL::VARCHAR;
CREATE MACRO postgres.pg_get_function_arguments(object_oid) AS NULL::VARCHAR;
CREATE MACRO postgres.pg_get_function_identity_arguments(object_oid) AS NULL::VARCHAR;
CREATE MACRO postgres.pg_get_partkeydef(object_oid) AS NULL::VARCHAR;
CREATE MACRO postgres.pg_get_partition_constraintdef(object_oid) AS NULL::VARCHAR;
CREATE MACRO postgres.pg_get_statisticsobjdef_columns(object_oid) AS NULL::VARCHAR;
CREATE MACRO postgres.pg_partition_ancestors(object_oid) AS unnest([]::INTEGER[]);
CREATE MACRO postgres.pg_available_extensions() AS TABLE
    SELECT ''::VARCHAR AS name, ''::VARCHAR AS default_version, ''::VARCHAR AS comment WHERE false;
CREATE MACRO postgres.pg_available_extension_versions() AS TABLE
    SELECT * EXCLUDE (installed) FROM postgres.pg_available_extension_versions;
CREATE MACRO postgres.pg_indexam_has_property(method_oid, property) AS NULL::BOOLEAN;
CREATE MACRO postgres.pg_relation_is_updatable(object_oid, with_triggers) AS 0::INTEGER;
CREATE MACRO postgres.pg_column_is_updatable(object_oid, column_number, with_triggers) AS false;
CREATE MACRO postgres.pg_get_serial_sequence(table_name, column_name) AS NULL::VARCHAR;
CREATE MACRO postgres.pg_index_column_has_property(object_oid, column_number, property) AS NULL::BOOLEAN;
CREATE MACRO postgres.pg_relation_is_publishable(object_oid) AS false;
CREATE MACRO postgres.pg_relation_size(object_oid) AS 0::BIGINT, (object_oid, part) AS 0::BIGINT;
CREATE MACRO postgres.pg_table_size(object_oid) AS 0::BIGINT;
CREATE MACRO postgres.pg_indexes_size(object_oid) AS 0::BIGINT;
CREATE MACRO postgres.pg_total_relation_size(object_oid) AS 0::BIGINT;
CREATE MACRO postgres.pg_database_size(object_oid) AS 0::BIGINT;
CREATE MACRO postgres.pg_tablespace_location(object_oid) AS '';
CREATE MACRO postgres.pg_stat_get_numscans(object_oid) AS 0::BIGINT;

-- Texts and arrays
-- A cast to text of a value whose type only DuckDB knows.
CREATE MACRO postgres.text(value) AS CASE WHEN typeof(value) IN ('DOUBLE', 'FLOAT')
    THEN regexp_replace(value::VARCHAR, '\.0$', '') ELSE value::VARCHAR END;
CREATE MACRO postgres.array_text(items) AS '{' || array_to_string(list_transform(items, lambda "#item": CASE
    WHEN "#item" IS NULL THEN 'NULL' WHEN typeof("#item") = 'BOOLEAN' THEN left("#item"::VARCHAR, 1)
    WHEN regexp_matches("#item"::VARCHAR, '(?i)^(null)?$|[\s{},"\\]')
    THEN '"' || regexp_replace("#item"::VARCHAR, '["\\]', '\\\0', 'g') || '"' ELSE postgres.text("#item") END), ',') || '}';
CREATE MACRO postgres.vector_text(items) AS array_to_string(items, ' ');
-- Expressions of cubes have initcap too, so it has no schema.
CREATE MACRO initcap(written) AS list_aggregate(list_transform(regexp_extract_all(written, '[\pL\pN]+|[^\pL\pN]+|^$'),
    lambda "#word": upper(left("#word", 1)) || lower(substring("#word", 2))), 'string_agg', '');
CREATE MACRO postgres.quote_ident(written) AS CASE WHEN regexp_full_match(written, '[a-z_][a-z0-9_$]*')
    AND written NOT IN (SELECT keyword_name FROM duckdb_keywords() WHERE keyword_category = 'reserved')
    AND NOT regexp_full_match(written, 'user|session_user|current_.*|localtime.*') THEN written
    ELSE '"' || replace(written, '"', '""') || '"' END;
CREATE MACRO postgres.quote_literal(written) AS '''' || replace(written::VARCHAR, '''', '''''') || '''';
CREATE MACRO postgres.parse_ident(written) AS
    list_transform(string_split(written, '.'), lambda part: replace(part, '"', ''));
CREATE MACRO postgres.array_lower(items, dimension) AS CASE WHEN len(items) > 0 AND dimension = 1 THEN 1 END;
CREATE MACRO postgres.array_upper(items, dimension) AS CASE WHEN len(items) > 0 AND dimension = 1 THEN len(items) END;
CREATE MACRO postgres.array_length(items, dimension) AS CASE WHEN len(items) > 0 AND dimension = 1 THEN len(items) END;
CREATE MACRO postgres.pg_size_pretty(size) AS size || ' bytes';
CREATE MACRO postgres._pg_expandarray(items) AS
    unnest(list_transform(items, lambda item, place: {'x': item, 'n': place::INTEGER}));


-- Words that have to be quoted as names, for the parser that reads statements
CREATE MACRO postgres.pg_get_keywords() AS TABLE
    SELECT keyword_name AS word, CASE keyword_category WHEN 'reserved' THEN 'R' WHEN 'column_name' THEN 'C'
        WHEN 'type_function' THEN 'T' ELSE 'U' END AS catcode, true AS barelabel, keyword_category AS catdesc,
        'can be bare label' AS baredesc
    FROM duckdb_keywords();

-- Checks of sizes that are known only when a statement runs. A list passes the value on, so it is computed once.
CREATE MACRO postgres.limited_count(value, most, reason) AS list_transform([value],
    lambda "#count": CASE WHEN "#count"::DOUBLE > most THEN error(reason) ELSE "#count" END)[1];
CREATE MACRO postgres.limited_bytes(value, most, reason) AS list_transform([value],
    lambda "#value": CASE WHEN strlen("#value"::VARCHAR) > most THEN error(reason) ELSE "#value" END)[1];
CREATE MACRO postgres.series_places(texts) AS list_transform(texts, lambda "#text": coalesce(
    try_cast("#text" AS DOUBLE), epoch(try_cast("#text" AS TIMESTAMPTZ)), epoch(try_cast("#text" AS INTERVAL))));
CREATE MACRO postgres.limited_series(value, most, reason, low, high, step) AS CASE WHEN list_transform(
    [postgres.series_places([low::VARCHAR, high::VARCHAR, step::VARCHAR])],
    lambda "#p": ("#p"[2] - "#p"[1]) / nullif("#p"[3], 0) >= most)[1] THEN error(reason) ELSE value END;
