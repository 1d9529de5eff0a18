"""Analytics in the pages of other sites: the JavaScript client, and dashboards in a frame."""
