-- In the style of Tableau
SELECT CAST("sales"."country" AS TEXT) AS "country", SUM("sales"."revenue") AS "sum:revenue:ok" FROM "public"."sales" "sales" GROUP BY 1
SELECT CAST(TRUNC(EXTRACT(YEAR FROM "sales"."day")) AS INTEGER) AS "yr:day:ok", SUM(1) AS "cnt" FROM "public"."sales" "sales" GROUP BY 1
SELECT SUM("sales"."revenue") AS "s" FROM "public"."sales" "sales" HAVING (COUNT(1) > 0)
SELECT DATE_TRUNC( 'MONTH', CAST("sales"."day" AS TIMESTAMP) ) AS "tmn", SUM(CAST(1 AS BIGINT)) AS n FROM "public"."sales" "sales" GROUP BY 1
SELECT (1 + CAST(EXTRACT(DOW FROM "sales"."day") AS INTEGER)) AS "wd", COUNT(DISTINCT "sales"."customers") AS c FROM sales GROUP BY 1
SELECT CAST(FLOOR((7 + EXTRACT(DOY FROM "sales"."day") - 1 + EXTRACT(DOW FROM DATE_TRUNC('YEAR', "sales"."day"))) / 7) AS INTEGER) AS "wk", SUM(units) FROM sales GROUP BY 1
SELECT (CAST(DATE_TRUNC( 'DAY', CAST("sales"."placed" AS DATE) ) AS DATE) + (-EXTRACT(DOW FROM "sales"."placed") * INTERVAL '1 DAY')) AS "twk", SUM(units) FROM sales GROUP BY 1
SELECT (CASE WHEN SUM(units) = 0 THEN NULL ELSE CAST(SUM(revenue) AS DOUBLE PRECISION) / SUM(units) END) AS "r" FROM sales GROUP BY country
SELECT (CASE WHEN qty = 0 THEN NULL ELSE CAST(price AS DOUBLE PRECISION) / qty END) AS "r", count(*) FROM sales GROUP BY 1
SELECT city FROM sales WHERE (STRPOS(CAST(LOWER(CAST(city AS TEXT)) AS TEXT),CAST('ie' AS TEXT)) > 0) GROUP BY 1 ORDER BY 1 ASC NULLS FIRST
SELECT city FROM sales WHERE (SUBSTR(RTRIM(CAST(city AS TEXT)), (CASE WHEN LENGTH(RTRIM(city)) - LENGTH('en') < 0 THEN 1 ELSE LENGTH(RTRIM(city)) - LENGTH('en') + 1 END), LENGTH('en')) = 'en') GROUP BY 1
SELECT CAST(FLOOR(price / 10.0) AS BIGINT) AS bin, COUNT(1) FROM sales GROUP BY 1
SELECT s.city, SUM(s.revenue) FROM sales s INNER JOIN (SELECT city, SUM(revenue) AS "$__alias__0" FROM sales GROUP BY 1 ORDER BY 2 DESC NULLS LAST, 1 ASC NULLS FIRST LIMIT 3) "t0" ON (s.city IS NOT DISTINCT FROM "t0"."city") GROUP BY 1
SELECT s.city, SUM(s.revenue), MIN(t0.total) FROM sales s INNER JOIN (SELECT country, SUM(revenue) AS total FROM sales GROUP BY 1) t0 ON (s.country IS NOT DISTINCT FROM t0.country) GROUP BY 1
SELECT s.city, SUM(s.revenue) FROM sales s CROSS JOIN (SELECT MAX(day) AS m FROM sales HAVING (COUNT(1) > 0)) t0 WHERE s.day = t0.m GROUP BY 1
SELECT s.city, SUM(s.revenue) FROM sales s INNER JOIN (SELECT city FROM sales GROUP BY 1 HAVING SUM(units) > 300) t0 ON ((s.city = t0.city) OR ((s.city IS NULL) AND (t0.city IS NULL))) GROUP BY 1
SELECT ((EXTRACT(YEAR FROM day) * 100) + EXTRACT(MONTH FROM day)) AS my, SUM(revenue) FROM sales GROUP BY 1
SELECT (EXTRACT(EPOCH FROM (CAST(paid AS TIMESTAMP) - CAST(placed AS TIMESTAMP))) / (60.0 * 60 * 24)) AS d, COUNT(*) FROM sales GROUP BY 1
SELECT MIN(day) AS a, MAX(day) AS b, COUNT(day) AS c, SUM(CASE WHEN day IS NULL THEN 1 ELSE 0 END) d FROM sales HAVING COUNT(1) > 0
SELECT TO_CHAR(day, 'FMMonth') m, TO_CHAR(day, 'TMMonth') t, count(*) FROM sales GROUP BY 1, 2
SELECT (CASE WHEN online THEN 1 WHEN NOT online THEN 0 ELSE NULL END) o, count(*) FROM sales GROUP BY 1
SELECT (CAST('1900-01-01' AS DATE) + qty * INTERVAL '1 DAY') d, count(*) FROM sales GROUP BY 1
SELECT CAST(TO_TIMESTAMP(CAST(day AS TEXT), 'YYYY-MM-DD') AS DATE) d, count(*) FROM sales GROUP BY 1
-- In the style of Power BI
select "rows"."country" as "country", sum(cast("rows"."units" as decimal)) as "a0" from (select "_"."country", "_"."units" from "public"."sales" "_" where "_"."city" in ('Wien','Oslo')) "rows" group by "country" limit 1000001
select "_"."country", "_"."a0" from (select "rows"."country" as "country", sum("rows"."revenue") as "a0" from "public"."sales" "rows" group by "country") "_" where not "_"."a0" is null limit 1000001
select count(distinct("rows"."city")) + max(case when "rows"."city" is null then 1 else 0 end) as "a0" from "public"."sales" "rows"
select "_"."city" from (select "city" from "public"."sales" "$Table" group by "city") "_" order by "_"."city" limit 101
select sum("units") from sales "_" where "_"."day" < timestamp '2024-06-01 00:00:00' and "_"."day" >= timestamp '2024-01-01 00:00:00'
select count(1) from sales "_" where (case when "_"."city" is not null then "_"."city" else '' end) like '%e%' escape '\'
select count(1) from sales "_" where cast("_"."qty" as decimal) = cast(3 as decimal) or cast("_"."price" as double precision) > 1.5E1
select count(*) from sales where character_length(city) > 4 and position('e' in city) - 1 >= 0
select o.country, sum(o.revenue) from sales o left outer join targets t on o.country = t.country group by 1
-- In the style of Metabase
SELECT CAST("public"."sales"."placed" AS date) AS "placed", COUNT(*) AS "count" FROM "public"."sales" GROUP BY CAST("public"."sales"."placed" AS date) ORDER BY CAST("public"."sales"."placed" AS date) ASC
SELECT (DATE_TRUNC('week', ("public"."sales"."placed" + INTERVAL '1 day')) + INTERVAL '-1 day') AS "w", SUM("public"."sales"."revenue") FROM "public"."sales" GROUP BY (DATE_TRUNC('week', ("public"."sales"."placed" + INTERVAL '1 day')) + INTERVAL '-1 day')
SELECT COALESCE(NULLIF(((CAST(extract(isodow from day) AS integer) + 1) % 7), 0), 7) d, count(*) FROM sales GROUP BY 1
SELECT FLOOR(((price - -20.0) / 20.0)) * 20.0 + -20.0 AS price, COUNT(*) FROM sales GROUP BY FLOOR(((price - -20.0) / 20.0)) * 20.0 + -20.0
SELECT CAST(SUM(CASE WHEN country = 'AT' THEN 1 ELSE 0.0 END) AS float) / NULLIF(CAST(COUNT(*) AS float), 0.0) AS share FROM sales
SELECT day, SUM(SUM(revenue)) OVER (ORDER BY day ASC ROWS UNBOUNDED PRECEDING) FROM sales GROUP BY day
SELECT count(*) FROM sales WHERE placed >= DATE_TRUNC('month', (NOW() + INTERVAL '-36 month')) AND placed < DATE_TRUNC('month', NOW())
SELECT SUBSTRING("public"."sales"."city", 1, 1234) AS "substring1", qty FROM "public"."sales" LIMIT 10000
SELECT PERCENTILE_CONT(0.5) WITHIN GROUP (ORDER BY price), STDDEV_POP(qty), VAR_POP(price) FROM sales
SELECT CEIL(CAST(extract(doy from DATE_TRUNC('week', day)) AS integer) / 7.0) w, count(*) FROM sales GROUP BY 1
SELECT CAST(extract(year from AGE(DATE_TRUNC('day', paid), DATE_TRUNC('day', placed))) AS integer) y, count(*) FROM sales GROUP BY 1
SELECT TIMEZONE('America/Los_Angeles', TIMEZONE('UTC', placed)) t, count(*) FROM sales GROUP BY 1
SELECT TRUE AS "_" FROM "public"."sales" WHERE 1 <> 1 LIMIT 0
SELECT MAKE_TIME(CAST(extract(hour from placed) AS integer), 0, 0.0) h, count(*) FROM sales GROUP BY 1
SELECT substring(city FROM '[A-Z]\w+') x, count(*) FROM sales GROUP BY 1
-- In the style of Superset, Grafana
SELECT DATE_TRUNC('hour', placed) + INTERVAL '5 minutes' * FLOOR(EXTRACT(MINUTE FROM placed) / 5) AS t, sum(revenue) AS "SUM(revenue)" FROM public.sales GROUP BY 1 ORDER BY "SUM(revenue)" DESC LIMIT 10000
SELECT count(*) FROM sales WHERE day >= TO_DATE('2024-01-01', 'YYYY-MM-DD') AND placed < TO_TIMESTAMP('2024-06-01 00:00:00.000000', 'YYYY-MM-DD HH24:MI:SS.US')
SELECT (timestamp 'epoch' + qty * interval '1 second') t, count(*) FROM sales GROUP BY 1
SELECT COUNT(*) AS rowcount FROM (SELECT city AS city, sum(revenue) FROM sales GROUP BY city) AS rowcount_qry
SELECT floor(extract(epoch from placed)/86400)*86400 AS "time", avg(rating) FROM sales WHERE placed BETWEEN '2024-01-01T00:00:00Z' AND '2024-06-30T23:59:59.999Z' GROUP BY 1 ORDER BY 1
SELECT city AS __text, city AS __value FROM sales GROUP BY city
-- In the style of Looker, Looker Studio
SELECT (TO_CHAR(DATE_TRUNC('month', placed AT TIME ZONE 'UTC' AT TIME ZONE 'America/New_York'), 'YYYY-MM')) m, COALESCE(SUM(revenue), 0) FROM sales GROUP BY (DATE_TRUNC('month', placed AT TIME ZONE 'UTC' AT TIME ZONE 'America/New_York')) ORDER BY 1 DESC FETCH NEXT 500 ROWS ONLY
SELECT count(*) FROM sales WHERE ((placed) >= ((SELECT (DATE_TRUNC('day', CURRENT_TIMESTAMP) + (-1500 || ' day')::INTERVAL))) AND placed < (SELECT ((DATE_TRUNC('day', CURRENT_TIMESTAMP) + (1 || ' day')::INTERVAL))))
SELECT (EXTRACT(YEAR FROM day)::integer) y, (MOD(EXTRACT(DOW FROM day)::integer - 1 + 7, 7)) d, count(*) FROM sales GROUP BY 1, 2
SELECT CASE WHEN price < 0 THEN 'Below 0' WHEN price >= 0 AND price < 10 THEN '0 to 9' ELSE 'Undefined' END t, COUNT(CASE WHEN (country = 'AT') THEN 1 ELSE NULL END) FROM sales GROUP BY 1
SELECT * FROM (SELECT *, DENSE_RANK() OVER (ORDER BY z___min_rank) as z___pivot_row_rank FROM (SELECT *, MIN(z___rank) OVER (PARTITION BY city) as z___min_rank FROM (SELECT *, RANK() OVER (ORDER BY r DESC, city) AS z___rank FROM (SELECT city, product, sum(revenue) r FROM sales GROUP BY 1, 2) ww) bb) aa) xx WHERE z___pivot_row_rank <= 5
SELECT TO_CHAR(placed, 'YYYYMMDDHH24') qt_a, TO_CHAR(day, 'IYYYIW') b, TO_CHAR(day, 'YYYYQ') c, COUNT(1) FROM (SELECT * FROM sales) AS t GROUP BY qt_a, b, c
-- In the style of dbt
with source as (select * from "public"."sales"), renamed as (select country as c, day as d, revenue as amount from source), final as (select c, sum(amount) t from renamed group by 1) select * from final
select count(*) as failures, count(*) != 0 as should_warn from (select city from sales where city is null) dbt_internal_test
select city as unique_field, count(*) as n_records from sales where city is not null group by city having count(*) > 1
with child as (select country as from_field from sales where country is not null), parent as (select country as to_field from targets) select from_field from child left join parent on child.from_field = parent.to_field where parent.to_field is null
select md5(cast(coalesce(cast(country as TEXT), '_null_') || '-' || coalesce(cast(day as TEXT), '_null_') as TEXT)) k, sum(units) from sales group by 1
select ((date_part('year', (paid)::date) - date_part('year', (placed)::date)) * 12 + date_part('month', (paid)::date) - date_part('month', (placed)::date)) m, count(*) from sales group by 1
select day + ((interval '1 month') * (qty)) d, count(*) from sales group by 1
select cast(sum(revenue) as numeric(28,6)) / nullif(cast(sum(units) as numeric(28,6)), 0) from sales
select (sum(revenue) / 100)::numeric(16, 2) from sales
-- Analysts
SELECT DISTINCT ON (country) country, city, sum(revenue) FROM sales GROUP BY 1, 2 ORDER BY country, sum(revenue) DESC
SELECT country, city, sum(revenue), rank() OVER w FROM sales GROUP BY 1, 2 WINDOW w AS (PARTITION BY country ORDER BY sum(revenue) DESC)
SELECT country, round(100.0 * count(*) / sum(count(*)) OVER (), 1) || '%' FROM sales GROUP BY 1
SELECT country, to_char(sum(revenue), 'FM$999,999.00'), to_char(sum(units), '999G999') FROM sales GROUP BY 1
SELECT to_char(100.0 * count(*) FILTER (WHERE online) / count(*), 'FM990.0%'), to_char(sum(revenue), '999,999.99') FROM sales
SELECT to_char(day, 'FMDDth Month YYYY'), to_char(day, 'Day, DD Mon'), count(*) FROM sales GROUP BY 1, 2
SELECT to_char(max(paid) - min(paid), 'DD HH24:MI') FROM sales
SELECT justify_interval(max(placed) - min(placed)), justify_days(interval '35 days'), justify_hours(interval '50 hours') FROM sales
SELECT mode() WITHIN GROUP (ORDER BY qty) FROM sales
SELECT percentile_disc(0.9) WITHIN GROUP (ORDER BY price DESC) FROM sales
SELECT corr(qty, price), regr_slope(price, qty) FROM sales
SELECT country, string_agg(DISTINCT city, ', '), array_agg(DISTINCT city ORDER BY city) FROM sales GROUP BY 1
SELECT country, string_agg(city, ', ' ORDER BY city) FROM sales GROUP BY 1
SELECT country, (array_agg(city ORDER BY day DESC NULLS LAST, city))[1] FROM sales GROUP BY 1
SELECT count(DISTINCT (country, city)) FROM sales
SELECT count(*) FROM sales WHERE city LIKE ANY (ARRAY['W%', 'O%'])
SELECT count(*) FROM sales WHERE city ILIKE ANY ('{w%,o%}') AND city NOT LIKE ALL (ARRAY['%x', '%o'])
SELECT count(*) FROM sales WHERE day > 'today'::date - 2000 AND placed < 'now' AND day <> 'yesterday'
SELECT count(*) FROM sales WHERE placed::time BETWEEN '09:00' AND '17:00'
SELECT count(*) FROM sales WHERE day < 'infinity' AND online = 't' AND online IS NOT UNKNOWN AND city NOTNULL
SELECT c.country, t.* FROM (SELECT DISTINCT country FROM sales) c, LATERAL (SELECT city, sum(revenue) r FROM sales s WHERE s.country = c.country GROUP BY 1 ORDER BY 2 DESC LIMIT 1) t
SELECT country, sum(revenue), (SELECT sum(target) FROM targets t WHERE t.country = s.country) FROM sales s GROUP BY 1
SELECT d::date, count(s.day) FROM generate_series('2024-01-01'::date, '2024-01-10', '1 day') d LEFT JOIN sales s ON s.day = d::date GROUP BY 1
SELECT v.area, sum(revenue) FROM sales JOIN (VALUES ('AT', 'EU'), ('NO', 'EU'), ('US', 'NA')) v(code, area) ON v.code = country GROUP BY 1
WITH p AS (SELECT DATE '2024-01-01' AS a, DATE '2024-06-30' AS b) SELECT country, sum(revenue) FROM sales, p WHERE day BETWEEN p.a AND p.b GROUP BY 1
WITH firsts AS (SELECT city, min(day) f FROM sales GROUP BY 1) SELECT date_trunc('month', f), count(*), sum(units) FROM sales JOIN firsts USING (city) GROUP BY 1
SELECT day, sum(sum(units)) OVER (ORDER BY day RANGE BETWEEN INTERVAL '7 days' PRECEDING AND CURRENT ROW) FROM sales GROUP BY 1
SELECT qty, sum(count(*)) OVER (ORDER BY qty GROUPS BETWEEN 1 PRECEDING AND 1 FOLLOWING EXCLUDE CURRENT ROW) FROM sales GROUP BY 1
SELECT coalesce(country, 'Total'), sum(revenue) FROM sales GROUP BY ROLLUP (country) ORDER BY grouping(country), 1
SELECT json_build_object('c', country, 'r', sum(revenue))::text FROM sales GROUP BY country
SELECT (regexp_match(product, '(\d+)'))[1]::int, count(*) FROM sales GROUP BY 1
SELECT (string_to_array(city, ' '))[1], count(*) FROM sales GROUP BY 1
SELECT split_part(city, ' ', -1), repeat('*', (count(*) / 5)::int) FROM sales GROUP BY 1
SELECT sum(online::int), avg(online::int), avg(CASE WHEN online THEN 1.0 ELSE 0 END) FROM sales
SELECT sum(qty * price), sum(qty * price * (1 - discount)), sum(units * price) / sum(units) FROM sales
SELECT num_nonnulls(country, city), count(*) FROM sales GROUP BY 1
SELECT regexp_count(city, 'e'), regexp_like(city, '^w', 'i'), regexp_substr(city, '[aeiou]+'), count(*) FROM sales GROUP BY 1, 2, 3
SELECT city, count(*) FROM sales GROUP BY city ORDER BY city COLLATE "C" LIMIT ALL
SELECT count(*) FILTER (WHERE qty > 3)::numeric / count(*) FROM sales
SELECT max(day) - min(day) + 1, age(max(day), min(day)), (max(placed) - min(placed)) / 7 FROM sales
-- Errors, and values that DuckDB computes differently
SELECT coalesce(price, 0)::text, count(*) FROM sales GROUP BY 1
SELECT concat(CASE WHEN online THEN price ELSE -1.5 END, 'x'), count(*) FROM sales GROUP BY 1
SELECT (coalesce(sum(revenue), 0) * 2)::text, greatest(1.5, 0.25)::text FROM sales WHERE qty > 99
SELECT 10 / qty, count(*) FROM sales GROUP BY 1
SELECT count(*) FROM sales WHERE price / qty > 1
SELECT count(*) FROM sales WHERE 10 % qty = 1
SELECT count(*) FROM sales WHERE qty <> 0 AND 10 / qty > 1
SELECT sum(price / qty) FROM sales WHERE qty <> 0
SELECT sum(price / qty) FILTER (WHERE qty <> 0), sum(CASE WHEN qty <> 0 THEN price / qty END) FROM sales
SELECT sum(price / discount) FROM sales
SELECT 10 / qty FROM sales
SELECT sum(revenue) / 0 FROM sales
SELECT sum(weight) / 0, 1 FROM sales
SELECT ln(qty), count(*) FROM sales GROUP BY 1
SELECT sqrt(discount), count(*) FROM sales GROUP BY 1
SELECT power(discount, 0.5), count(*) FROM sales GROUP BY 1
SELECT power(discount, -1), count(*) FROM sales GROUP BY 1
SELECT exp(qty * 100), count(*) FROM sales GROUP BY 1
SELECT city::int, count(*) FROM sales GROUP BY 1
SELECT x::int FROM (VALUES ('1.5')) v(x)
SELECT 2147483647 + 1
SELECT sum(revenue)::numeric(4,2) FROM sales
SELECT round(123456789012.78 / 2, 2), round(123456789012345 / 5.0), (1e14 / 8)::numeric(20, 0)
SELECT '12345678901234567890.123'::text::numeric, x::numeric FROM (VALUES ('12345678901234567890.123')) v(x)
SELECT 'a'::char(3), 'a'::char(3) || 'b', length('a '::char(3)), 'a '::char(3) = 'a'::char(3), concat('a'::char(3), 'b')
SELECT country::char(5), count(*) FROM sales WHERE country::char(5) = 'AT ' GROUP BY 1
SELECT substring('abcd' FROM 'a|ab|abc'), regexp_replace('abcd', 'a|ab', 'X'), regexp_replace('abc', 'x*', '-', 'g')
SELECT upper('straße'), lower('İ'), initcap('o''hare new-york éa'), reverse('é'), length('👨‍👩‍👧'), left('é', 1)
SELECT 1e15::float8::text, 1e-5::float8::text, 123456789012345678::float8::text, 0.1::float4::text, 'NaN'::float8::text, (-0.0::float8)::text, 1e6::float4::text
SELECT interval '1.5 days', interval '1 month' / 7, interval '1 day' * 1.5, interval '1-2', interval 'P1Y2M', interval '1 day' = interval '24 hours'
SELECT interval '1.5 months', interval '1 mon 2 hrs', interval '1' year, interval '90' minute, '1:30'::interval, interval '2 days ago', interval '1.5 years'
SELECT extract(epoch FROM interval '1 year'), extract(epoch FROM interval '13 months'), date_part('epoch', interval '1 year')
SELECT age(timestamp '2024-03-31', timestamp '2024-02-29'), age(timestamp '2024-01-31', timestamp '2024-03-01'), age(date '2024-03-01', date '2023-01-31')
SELECT to_date('24-1-5', 'YY-MM-DD'), to_date('69', 'YY'), to_date('2024-W05', 'IYYY-"W"IW'), to_date('5 January 2024', 'DD Month YYYY')
SELECT to_date('03', 'MM'), to_date('2024/01/05', 'YYYY-MM-DD'), to_timestamp('10:00:01.5', 'HH24:MI:SS.MS')
SELECT to_date('2024-01-05 10:00', 'YYYY-MM-DD'), to_date('jan 5 2024', 'mon dd yyyy')
SELECT timestamptz '2024-10-27 02:30', timestamptz '2024-03-31 02:30', (timestamptz '2024-01-01 00:00+00')::text, timestamp '2024-10-27 02:30' AT TIME ZONE 'Europe/Vienna' -- Europe/Vienna
SELECT paid::text, count(*) FROM sales GROUP BY 1 -- Asia/Kolkata
SELECT timestamptz '2024-01-01 10:00 PST', timestamptz '2024-01-01 10:00 Europe/Vienna', timestamp '2024-01-01 10:00 PM', timestamp '2024-01-01 10:00 Europe/Vienna', timestamptz '2024-07-01 10:00 CET'
SELECT x::timestamp, x::date FROM (VALUES ('2024-01-01 23:00:00-05')) v(x)
SELECT ARRAY[1,2]::text, ARRAY['a b', NULL]::text, ROW(1, 'a b')::text, concat(ARRAY[1,2])
SELECT (1, NULL) IS NULL, (NULL, NULL) IS NULL, (1, NULL) IS NOT NULL, (1, NULL) < (1, 2), (1, 2) < (2, NULL)
SELECT (SELECT city FROM sales GROUP BY 1)
SELECT count(*) FROM sales WHERE (country, city) NOT IN (SELECT country, city FROM sales WHERE qty = 3 GROUP BY 1, 2)
SELECT count(*) FROM sales WHERE (country, city) IN (SELECT country, max(city) FROM sales GROUP BY 1)
SELECT 2.5::float8::int, 3.5::float8::int, 2.5::int, round(2.5::float8), (-0.4)::int, round(-0.4), round(-0.4::float8)
SELECT lpad('abc', -1, 'x'), substr('abc', 2, -1)
SELECT width_bucket(5, 10, 0, 5), width_bucket(10, 0, 10, 5), div(-7, 2), log(100), log(2, 8), cbrt(27), 5 / 2 * 2.0
SELECT greatest(NULL, 1), concat(NULL), concat_ws(NULL, 'a'), 'a' || NULL, nullif(1, 1.0), array_to_string(ARRAY['a', NULL], ',')
SELECT stddev(qty), variance(qty) FROM sales WHERE qty = 3
SELECT 'a' < 'B', 'é' > 'z', min(city), max(city) FROM sales
SELECT city FROM sales GROUP BY 1 ORDER BY 1 LIMIT NULL OFFSET NULL
SELECT date '2024-01-31' + interval '1 month', date '2024-01-01' - 1, time '23:00' + interval '2 hours', time '10:00' - time '09:00', date '2024-01-01' + time '10:00'
SELECT to_char(date '2024-01-05', 'FMDD.FMMM.YY'), to_char(date '2024-01-05', 'yyyy-mm-dd'), to_char(date '2024-01-05', 'Week WW'), to_char(1234.5, '9999'), to_char(0.5, '9.99'), to_char(-0.001, '0.00')
SELECT lag(qty, 1, 0.5) OVER (ORDER BY qty), nth_value(qty, 2) OVER (ORDER BY qty) FROM sales GROUP BY qty
-- Joins, correlated subqueries, and more of all kinds
SELECT avg(paid - placed), max(paid - placed), sum(paid - placed) FROM sales
SELECT age(day, DATE '2023-01-01'), sum(revenue), max(peak), count(*) FROM sales GROUP BY 1
SELECT DISTINCT paid - placed FROM sales
SELECT pg_typeof(sum(revenue))::text, pg_typeof(avg(qty))::text, pg_typeof(max(day))::text, pg_typeof(ARRAY[1])::text FROM sales
SELECT json_build_object('c', country, 'r', sum(revenue), 'd', min(day), 'n', json_build_object('a', true))::text FROM sales GROUP BY country
SELECT 'a'::char(3), 'a'::char(3) LIKE 'a', upper('a'::char(3)), 'a'::char(3) IN ('a ', 'b'), coalesce('a'::char(3), 'b'), 'a'::char(3)::text, 'a'::char(3) = 'a '::text, 'abc'::char(2), 'a '::char(2)::char(4)
SELECT to_date('24-1-5', 'YY-MM-DD'), to_date('69', 'YY'), to_date('5 January 2024', 'DD Month YYYY'), to_date('jan 5 2024', 'mon dd yyyy'), to_date('2024-01-05 10:00', 'YYYY-MM-DD'), to_date('20240105', 'YYYYMMDD'), to_timestamp('2024-01-05T10:00:01.25', 'YYYY-MM-DD"T"HH24:MI:SS.US'), to_timestamp('01/05/2024 03:04 pm', 'MM/DD/YYYY HH12:MI am')
SELECT to_date('2024-W05', 'IYYY-"W"IW')
SELECT to_date('2024-05', 'IYYY-IW'), to_date('2024 100', 'YYYY DDD')
SELECT to_char(to_date(extract(month FROM day)::text, 'MM'), 'Month'), count(*) FROM sales GROUP BY 1
SELECT to_timestamp('10:30', 'HH24:MI')::time, to_date('03', 'MM')
SELECT to_timestamp('10:30', 'HH24:MI')::time -- Europe/Vienna
SELECT to_timestamp('10:30', 'HH24:MI')::time, to_char(to_timestamp('03', 'MM'), 'Mon') -- America/New_York
SELECT to_timestamp(x, 'HH24:MI:SS.MS')::time FROM (VALUES ('10:00:01.5'), ('10:00:01.25')) v(x)
SELECT to_timestamp(x, 'YYYY-MM-DD HH24:MI:SS.US') FROM (VALUES ('2024-01-01 10:00:01.5')) v(x)
SELECT ARRAY[1,2]::text, ARRAY['a b', NULL, '', 'x"y', 'null']::text, concat(ARRAY[true]), ARRAY[1.5::float8, 2]::text, ARRAY[]::int[]::text, (ARRAY[1,2,3])[-1], (ARRAY[1,2,3])[0:2]
SELECT array_agg(DISTINCT qty ORDER BY qty)::text, array_agg(DISTINCT day ORDER BY day)::text, array_agg(DISTINCT placed ORDER BY placed)::text FROM sales
SELECT (ARRAY[1,2,3])[-1:2], (ARRAY[1,2,3])[2:-1], (ARRAY[1,2,3])[2:]
SELECT city ~ '\mYork', city ~ '\yZ\y', city ~ '\yrich\y', city ~* '\ynew\y', city ~ '^[[:alpha:]]+$', city ~ '^[\w]+$' FROM sales GROUP BY city
SELECT to_char(avg(rating), '0.00'), to_char(sum(revenue), 'S999999D9'), to_char(-sum(revenue), '$999,999.00'), to_char(0.125::float8, '0.00'), to_char(-0.001::float8, '0.00'), to_char(sum(units), 'FM999,999'), to_char(5, '00'), to_char(count(*), '999') FROM sales
SELECT to_char(paid, 'YYYY-MM-DD"T"HH24:MI:SSOF'), to_char(placed, 'OF'), count(*) FROM sales GROUP BY 1, 2
SELECT to_char(paid, 'HH24:MI OF'), to_char(placed, 'OF'), to_char(day, 'OF'), extract(timezone FROM paid), count(*) FROM sales GROUP BY 1, 2, 3, 4 -- Asia/Kolkata
SELECT (0.00001::float8)::numeric::text, 1e15::float8::numeric::text, 100::float8::numeric::text, 0::float8::numeric::text, (1/3.0::float8)::numeric::text, 1234567.5::float4::text, 1e7::float4::text, 1234567890123456::float8::text, 100::float8::text, 1e100::float8::text, 1e20::float8::text
SELECT 1234567.5::float4::numeric, 0.1::float4::numeric
SELECT time '3:04 PM', timestamp '2024-01-01 12:30 am', timestamptz '2024-01-01 10:00 UTC', timestamptz '2024-01-01 10:00 GMT', timestamptz '2024-01-01T10:00:00Z', date '2024-01-01 BC', timestamp '0044-03-15 10:00 BC'
SELECT x::int, x::bigint + 1 FROM (VALUES (' 12 '), ('-3'), ('+4'), (NULL)) v(x)
SELECT x::bool FROM (VALUES ('yes'), ('0'), ('t')) v(x)
SELECT interval '1.5 days', interval '1 month' / 7, interval '1 day' * 1.5, interval '1-2', interval 'P1Y2M3DT4H', interval '1 day' / 3, interval '10 days' / 7, interval '1 month' * 0.3
SELECT interval '-1 day 02:00', interval '1 day -02:00', interval '5', interval '1 d', interval '2 h 30 m', interval '1.5' hour, interval '1.5 weeks'
SELECT -2 ^ 2, 2 ^ 3 ^ 2, -7 / 2, -7 % 3, 1 + 2 || 'a', 2 * 3 ^ 2, NOT 1 = 2 IS TRUE
SELECT '2024-01-01 10:00:00.567'::timestamp(2), '2024-01-01 10:00:00.5678'::timestamp(4)
SELECT '2024-01-01 10:00:00.6+00'::timestamptz(0)
SELECT date_trunc('second', current_timestamp(0)) = current_timestamp(0)
SELECT sum(s.revenue), sum(t.target), count(*) FROM sales s JOIN targets t ON s.country = t.country AND t.year = extract(year FROM s.day)
SELECT t.country, sum(s.revenue), count(*), count(s.city), sum(1) FROM targets t LEFT JOIN sales s ON s.country = t.country WHERE s.city IS NULL OR s.qty > 2 GROUP BY 1
SELECT t.country, count(*) FROM targets t LEFT JOIN sales s ON s.country = t.country WHERE s.country IS NULL GROUP BY 1
SELECT a.city, b.city, sum(a.units) FROM sales a JOIN sales b ON a.day = b.day AND a.city < b.city GROUP BY 1, 2
SELECT s.city, max(s.peak), max(CASE WHEN online THEN s.peak ELSE 0 END), count(DISTINCT s.qty) FROM sales s, (SELECT 1) x GROUP BY 1
SELECT count(*), sum(revenue) FROM sales s, (SELECT 1) x WHERE qty > 99
SELECT max(x.a) FROM sales s, (SELECT 1 a) x WHERE qty > 99
SELECT s.city, s.day, t.year FROM sales s JOIN targets t USING (country)
SELECT city, sum(revenue) FROM sales s WHERE day = (SELECT max(day) FROM sales t WHERE t.city = s.city) GROUP BY 1
SELECT city, day FROM sales s WHERE NOT EXISTS (SELECT 1 FROM sales t WHERE t.city = s.city AND t.day > s.day)
SELECT country, sum(revenue), (SELECT count(*) FROM sales t WHERE t.country = s.country AND online) FROM sales s GROUP BY 1
SELECT (SELECT max(s.qty)) FROM sales s
SELECT country, city, sum(revenue), rank() OVER (PARTITION BY country ORDER BY sum(revenue)) FROM sales NATURAL JOIN (SELECT 'AT' AS country) x GROUP BY ROLLUP (1, 2)
WITH s AS (SELECT * FROM sales WHERE qty > 0) SELECT t.year, sum(s.revenue) FROM s JOIN targets t USING (country) GROUP BY 1
SELECT src.city, sum(src.revenue) FROM (SELECT city, country, revenue FROM sales) src LEFT JOIN (SELECT country FROM targets GROUP BY 1) t ON src.country = t.country GROUP BY 1
SELECT sum(r) FROM (SELECT s.revenue r FROM sales s JOIN targets t USING (country)) x
SELECT w, sum(units) FROM sales, unnest(string_to_array(product, ' ')) w GROUP BY 1
SELECT DISTINCT unnest(string_to_array(product, ' ')) FROM sales
SELECT 10 / qty, count(*) FROM sales WHERE qty <> 0 GROUP BY 1
SELECT count(*) FROM sales WHERE qty = 0 OR 10 / qty > 1
SELECT count(*) FROM sales WHERE CASE WHEN discount = 0 THEN false ELSE price / discount > 1 END
SELECT ln(qty), sqrt(price), count(*) FROM sales WHERE qty > 0 AND price > 0 GROUP BY 1, 2
SELECT coalesce(price / nullif(qty, 0), 1 / discount) > 1, count(*) FROM sales GROUP BY 1
SELECT count(*) FILTER (WHERE 1 / qty > 0) FROM sales
SELECT city FROM sales WHERE 1 / qty > 0
SELECT city FROM sales WHERE qty + 0 <> 0 AND 1 / qty > 0
SELECT sum(revenue / 0) FROM sales
SELECT sum(revenue * (1 / discount)) FROM sales
SELECT count(*) FROM sales WHERE div(price, qty) > 1
SELECT count(*) FROM sales WHERE width_bucket(price, 0, qty, 3) > 1
SELECT count(*) FROM sales WHERE day < 'infinity' AND placed > '-infinity' AND paid < 'infinity' AND day BETWEEN '-infinity' AND 'today'
SELECT coalesce(price, 0)::text, (coalesce(price, 0) * coalesce(qty, 1.5))::text, least(price, 2.5, qty)::text, nullif(qty, 2.5)::text, (-abs(coalesce(price, 1)))::text FROM sales
SELECT CASE WHEN online THEN price END || ' EUR', coalesce(sum(revenue), 0) || ' EUR', round(sum(coalesce(revenue, 0)), 2) || '' FROM sales GROUP BY 1
SELECT max(city) LIKE ANY (ARRAY[]::text[]) FROM sales
SELECT justify_interval(interval '1 mon -1 hour'), justify_hours(interval '1 day -1 hour'), justify_days(interval '1 mon -1 day'), to_char(interval '-3 days -04:05:06', 'DD HH24:MI:SS'), to_char(interval '100 hours', 'HH24:MI')
SELECT (1, 2) <= (1, 2), (1, NULL) >= (0, 1), (1, NULL) IS DISTINCT FROM (1, NULL), (NULL, 1) < (1, 2)
SELECT count(*) FROM sales WHERE (day, city) > ('2024-03-01', 'Graz')
SELECT mode() WITHIN GROUP (ORDER BY x) FROM (VALUES (3), (1), (3), (1)) v(x)
SELECT date_bin('1 day', timestamp '2024-01-01 10:00', timestamp '2025-01-01 03:00'), extract(week FROM date '2021-01-03'), date_trunc('decade', date '2024-01-01')
SELECT sum(revenue) FROM sales GROUP BY ()
SELECT count(*) FROM sales HAVING max(qty) = ANY (ARRAY[]::int[])
WITH s AS (SELECT * FROM sales WHERE qty > 0), t AS (SELECT * FROM targets), j AS (SELECT s.city, t.year, s.revenue * 2 AS r, t.target FROM s LEFT JOIN t ON s.country = t.country), k AS (SELECT * FROM j WHERE year > 2023) SELECT city, sum(r), sum(target), count(*) FROM k GROUP BY 1
WITH s AS (SELECT city, day, units FROM sales WHERE online) SELECT a.city, sum(a.units), sum(b.units) FROM s a LEFT JOIN s b ON a.day = b.day + 1 GROUP BY 1
SELECT t.country, sum(s.revenue), count(*) FROM targets t LEFT JOIN ((SELECT country, revenue FROM sales WHERE qty > 3) s JOIN (VALUES ('AT'), ('NO')) v(c) ON v.c = s.country) ON t.country = s.country GROUP BY 1
SELECT count(*), max(city) FROM (SELECT * FROM sales s JOIN (SELECT 1 a) t ON true) x
SELECT avg(r) FROM (SELECT city, sum(revenue) r FROM (SELECT * FROM sales s, (SELECT 1 a) t) x GROUP BY 1) y
SELECT sum(sum(revenue)) OVER () FROM (SELECT * FROM sales s, (SELECT 1 a) t) x GROUP BY city
SELECT l.n, sum(l.revenue) FROM (VALUES (1), (2)) v(q), LATERAL (SELECT q AS n, revenue FROM sales WHERE qty = v.q) l GROUP BY 1
SELECT substr(city, 1, length(city) - 5), count(*) FROM sales GROUP BY 1
SELECT power(qty, 0.5), count(*) FROM sales WHERE qty >= 0 GROUP BY 1
SELECT country, avg(paid - placed) FROM sales GROUP BY 1
SELECT avg(age(day, DATE '2020-02-03')), avg(placed - TIMESTAMP '2020-01-01') FROM sales GROUP BY city
SELECT t::text, t IS NULL FROM (SELECT city, city || '"', '' AS e, online, day, count(*) FROM sales GROUP BY 1, 4, 5) t
SELECT paid - INTERVAL '-1 day 22:30', paid - INTERVAL '1 day 2 hours', count(*) FROM sales GROUP BY 1, 2 -- America/New_York
SELECT TIMESTAMPTZ '2024-03-31 12:00' - INTERVAL '1 month 1 day', INTERVAL '-1 month 3 days' + TIMESTAMPTZ '2024-03-30 02:30', TIMESTAMP '2024-03-31' - INTERVAL '1 month 1 day' -- Europe/Vienna
SELECT count(*) FROM sales WHERE paid > TIMESTAMPTZ '2024-11-04 01:30' - INTERVAL '1 day 30 minutes' -- America/New_York
SELECT t, t + INTERVAL '1 day', t - INTERVAL '1 day 1 hour', t + INTERVAL '1:30', t + NULL::interval FROM generate_series(TIMESTAMPTZ '2024-11-02 00:00', '2024-11-04 05:00', INTERVAL '30 minutes') t -- America/New_York
SELECT date_trunc('hour', paid), date_trunc('minute', paid, 'America/New_York'), count(*) FROM sales GROUP BY 1, 2 -- Europe/Vienna
SELECT count(*) FROM sales WHERE price * qty / 1.19 <> price * qty / 1.19 + 0
SELECT count(DISTINCT abs(price * qty / nullif(price * qty * 1.19, 0))) FROM sales
SELECT sum(revenue / 1.19 * 2) FROM sales
SELECT sum(s.revenue / 1.19), sum(s.revenue / t.year) FROM sales s JOIN targets t ON s.country = t.country
