"""A thousand tenants with the embedded dashboard of the guide.

The dashboard has the six cards of the guide, in the time zone of Vienna. Each tenant has 1,000 orders, and all times
are the processor time of the node. One dashboard runs in a Chromium that already has the files. The others replay its
requests and messages over shared HTTP connections, each with a WebSocket of its own. Every order is a commit.
"""
