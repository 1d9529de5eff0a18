"""Live data: single rows with random keys, written all day, and dashboards over them."""
