SELECT country, count(*) / sum(count(*)) OVER () FROM sales GROUP BY 1
SELECT sum(units::float) / count(*), sum(CASE WHEN online THEN 1 ELSE 0 END) / count(*) FROM sales
SELECT avg(x) FROM (SELECT day, sum(CASE WHEN country = 'AT' THEN revenue ELSE 0 END) AS x FROM sales GROUP BY 1) g
SELECT sum(CASE WHEN online THEN revenue WHEN qty > 3 THEN -revenue ELSE price END), sum(units * price) FROM sales
SELECT sum(1), count(NULL), min(2), sum(coalesce(revenue, 0)), coalesce(sum(qty), 0.5) FROM sales WHERE 1 = 0
SELECT 'x', count(*) FROM sales WHERE country = 'XX' GROUP BY 1
SELECT plan, count(*) FROM (SELECT 2024 AS plan, city FROM sales) x GROUP BY ROLLUP (plan)
SELECT country, online, grouping(country, online), count(DISTINCT customers), max(day) FROM sales GROUP BY CUBE (1, 2)
SELECT count(*) FROM sales WHERE qty > 99 GROUP BY GROUPING SETS ((), (city), ())
SELECT round(max(price) / 10, 2), CAST(avg(price) AS integer), round(min(discount) + 3) FROM sales WHERE price = 9.95
SELECT count(*) FROM sales WHERE NOT (NOT (country = 'AT' OR country IS NULL)) AND qty NOT IN (2.5, 3)
SELECT count(*) FROM sales WHERE country NOT IN (SELECT country FROM sales WHERE qty > 99)
SELECT count(*) FROM sales WHERE day >= '20240201' AND price > '2.50' AND placed < '2024-06-01 00:00:00+05'
WITH sales (city, country) AS (SELECT country, city FROM sales) SELECT count(DISTINCT city) FROM sales
WITH top AS (SELECT city FROM sales GROUP BY 1 HAVING count(*) > 18) SELECT sum(units) FROM sales WHERE city IN (TABLE top)
SELECT count(*) FROM (SELECT upper(city) AS city FROM sales) t WHERE city IN (SELECT city FROM sales)
SELECT * FROM (SELECT day, qty + 1 AS more FROM sales ORDER BY day, 2) t LIMIT 3
SELECT count(*) FROM sales s WHERE NOT EXISTS (SELECT 1 FROM targets t WHERE t.country = s.country AND t.year = 2024)
SELECT count(*) FROM sales WHERE (country, qty) NOT IN (SELECT country, 2 FROM targets GROUP BY 1)
SELECT city, (SELECT max(n) FROM (VALUES (1), (5)) v (n) WHERE n < length(s.city)) FROM sales s GROUP BY city
SELECT DISTINCT ON (country) country, city FROM sales ORDER BY country, city
SELECT (paid AT TIME ZONE '+05')::date, initcap(min(product)), string_agg(DISTINCT city, '/' ORDER BY city) FROM sales GROUP BY 1
SELECT initcap(product), extract(year FROM age(TIMESTAMP '2025-06-01', placed)), stddev(qty) FROM sales GROUP BY 1, 2
SELECT * FROM (SELECT country, count(*) FROM sales GROUP BY 1) a FULL JOIN (SELECT year, country FROM targets) b USING (country)
SELECT year FROM targets UNION ALL SELECT NULL UNION ALL SELECT 0.5 UNION ALL SELECT '7'
WITH RECURSIVE r (n, total) AS (SELECT 1, 0.5 UNION ALL SELECT n + 1, total + n FROM r WHERE n < 4) SELECT * FROM r
SELECT qty, sum(count(*)) OVER (ORDER BY qty RANGE 2 PRECEDING), avg(price)::numeric(10, 1)::text FROM sales GROUP BY 1
SELECT price / 3, price / 3 + 1, count(*) FROM sales GROUP BY price / 3
SELECT count(*) FILTER (WHERE false), sum(revenue) FILTER (WHERE true), count(*) FROM sales WHERE qty < 99999999999999999999
