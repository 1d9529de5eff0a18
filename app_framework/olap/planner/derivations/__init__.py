"""The measures that the planner derives where a calculation needs other periods or members than its cells have."""
