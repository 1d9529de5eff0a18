"""NYC Ops, a sample application over the flights out of New York in 2013. README.md is its tour."""
